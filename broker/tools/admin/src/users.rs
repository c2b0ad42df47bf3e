//! Manages SCRAM users.

use std::num::NonZeroU32;

use broker_client::access;
use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};
use node_common::salt;
use node_common::scram::ScramMechanism;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::alter_user_scram_credentials::{
    self, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol_codec::messages::describe_user_scram_credentials;
use serde::Serialize;

/// The hash iterations of a new credential. Kafka's tools use the same default.
pub const DEFAULT_ITERATIONS: NonZeroU32 =
    NonZeroU32::new(ScramMechanism::ITERATIONS_MIN).expect("the minimum is not zero");

/// A user with SCRAM credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct User {
    pub name: String,
    pub credentials: Vec<Credential>,
}

/// The parameters of a SCRAM credential. The password cannot be retrieved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Credential {
    pub mechanism: String,
    pub iterations: i32,
}

/// Lists all users, or only the named one. The result is empty if that user has no credentials.
///
/// # Errors
/// The DescribeUserScramCredentials request fails.
pub fn list<'a>(cluster: &'a Cluster, name: Option<&'a str>) -> ClusterFuture<'a, Vec<User>> {
    Box::pin(async move {
        let credential = |entry: &describe_user_scram_credentials::CredentialInfo| Credential {
            mechanism: ScramMechanism::from_code(entry.mechanism)
                .map_or("UNKNOWN", ScramMechanism::name)
                .to_owned(),
            iterations: entry.iterations,
        };
        let found = cluster.retry(|| access::scram_users(cluster, name)).await?.into_iter();
        let user = |entry: describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
            let mut credentials: Vec<_> = entry.credential_infos.iter().map(credential).collect();
            // Apache Kafka returns the credentials in arbitrary order.
            credentials.order_by(|a, b| a.mechanism.cmp(&b.mechanism));
            User { name: entry.user.to_string(), credentials }
        };
        let mut users: Vec<User> = found.map(user).collect();
        users.order_by(|a, b| a.name.cmp(&b.name));
        Ok(users)
    })
}

/// Sets a user's password for a mechanism. The password is salted locally and never sent to the cluster.
///
/// # Errors
/// The AlterUserScramCredentials request fails.
pub async fn set_password(
    cluster: &Cluster,
    name: &str,
    mechanism: ScramMechanism,
    iterations: NonZeroU32,
    password: &str,
) -> Result<(), ClusterError> {
    let salt = salt::random();
    let salted_password = mechanism.salted_password(password, salt.as_bytes(), iterations);
    let upsertion = ScramCredentialUpsertion {
        name: name.into(),
        mechanism: mechanism.code(),
        // On overflow, send a value that every cluster rejects.
        iterations: i32::try_from(iterations.get()).unwrap_or(i32::MAX),
        salt: salt.into_bytes().into(),
        salted_password: salted_password.into(),
    };
    alter(cluster, vec![upsertion], Vec::new()).await
}

/// Deletes a user's credential for a mechanism.
///
/// # Errors
/// The AlterUserScramCredentials request fails.
pub async fn remove_password(
    cluster: &Cluster,
    name: &str,
    mechanism: ScramMechanism,
) -> Result<(), ClusterError> {
    let deletion = ScramCredentialDeletion { name: name.into(), mechanism: mechanism.code() };
    alter(cluster, Vec::new(), vec![deletion]).await
}

/// Sets a new password for every mechanism that the user has, and keeps the iteration counts.
///
/// # Errors
/// An AlterUserScramCredentials request fails. Other mechanisms may already have the new password.
pub async fn change_password(
    cluster: &Cluster,
    user: &User,
    password: &str,
) -> Result<(), ClusterError> {
    for entry in &user.credentials {
        let mechanism = ScramMechanism::from_name(&entry.mechanism);
        let iterations = u32::try_from(entry.iterations).ok().and_then(NonZeroU32::new);
        if let (Some(mechanism), Some(iterations)) = (mechanism, iterations) {
            set_password(cluster, &user.name, mechanism, iterations, password).await?;
        }
    }
    Ok(())
}

/// Deletes all credentials of a user. The controller then deletes its allow ACLs, unless it must keep them.
///
/// # Errors
/// An AlterUserScramCredentials request fails. Other credentials may have been deleted.
pub async fn remove(cluster: &Cluster, user: &User) -> Result<(), ClusterError> {
    for entry in &user.credentials {
        if let Some(mechanism) = ScramMechanism::from_name(&entry.mechanism) {
            remove_password(cluster, &user.name, mechanism).await?;
        }
    }
    Ok(())
}

/// Sends one change, because Kafka allows only one per user in a request.
fn alter(
    cluster: &Cluster,
    upsertions: Vec<ScramCredentialUpsertion>,
    deletions: Vec<ScramCredentialDeletion>,
) -> ClusterFuture<'_, ()> {
    Box::pin(async move {
        let request = alter_user_scram_credentials::Request { deletions, upsertions };
        let attempt = || async {
            let response = cluster.send(SendTo::Controller, &request).await?;
            let mut all = response.results.iter();
            all.try_for_each(|entry| check(entry.error_code, entry.error_message.as_deref()))
        };
        cluster.retry(attempt).await
    })
}
