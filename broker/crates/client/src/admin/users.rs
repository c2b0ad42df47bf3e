//! Manages SCRAM users.

use std::num::NonZeroU32;

use broker_common::salt;
use broker_common::scram::ScramMechanism;
use protocol_codec::messages::alter_user_scram_credentials::{
    self, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol_codec::messages::describe_user_scram_credentials::{self, UserName};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, To, check};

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
pub async fn list(cluster: &Cluster, name: Option<&str>) -> Result<Vec<User>, ClusterError> {
    let users = name.map(|name| vec![UserName { name: name.into() }]);
    let request = describe_user_scram_credentials::Request { users };
    let ask = || async {
        let answer = cluster.ask(To::Any, &request).await?;
        check(answer.error_code, answer.error_message.as_deref())?;
        Ok(answer.results)
    };
    let credential = |one: &describe_user_scram_credentials::CredentialInfo| Credential {
        mechanism: ScramMechanism::from_code(one.mechanism)
            .map_or("UNKNOWN", ScramMechanism::name)
            .to_owned(),
        iterations: one.iterations,
    };
    // An unknown user is returned with a per-user error code.
    let found = cluster.persist(ask).await?.into_iter().filter(|one| one.error_code == 0);
    let user = |one: describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
        let mut credentials: Vec<_> = one.credential_infos.iter().map(credential).collect();
        // Apache Kafka returns the credentials in arbitrary order.
        credentials.sort_by(|one, other| one.mechanism.cmp(&other.mechanism));
        User { name: one.user.to_string(), credentials }
    };
    let mut users: Vec<User> = found.map(user).collect();
    users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(users)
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

/// Sends one change, because Kafka allows only one per user in a request.
async fn alter(
    cluster: &Cluster,
    upsertions: Vec<ScramCredentialUpsertion>,
    deletions: Vec<ScramCredentialDeletion>,
) -> Result<(), ClusterError> {
    let request = alter_user_scram_credentials::Request { deletions, upsertions };
    let ask = || async {
        let answer = cluster.ask(To::Controller, &request).await?;
        let mut all = answer.results.iter();
        all.try_for_each(|one| check(one.error_code, one.error_message.as_deref()))
    };
    cluster.persist(ask).await
}
