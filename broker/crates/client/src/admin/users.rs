//! Users who log in with a password that the cluster keeps (SCRAM).

use std::num::NonZeroU32;

use broker_common::salt;
use broker_common::scram::ScramMechanism;
use protocol_codec::messages::alter_user_scram_credentials::{
    self, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol_codec::messages::describe_user_scram_credentials::{self, UserName};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, To, check};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct User {
    pub name: String,
    pub credentials: Vec<Credential>,
}

/// That he has a password for a mechanism; the password itself nobody knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Credential {
    pub mechanism: String,
    pub iterations: i32,
}

/// All users, or this one. Nobody: he has no password.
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
    // Who is asked for and is not there comes with an error of his own.
    let found = cluster.persist(ask).await?.into_iter().filter(|one| one.error_code == 0);
    let user = |one: describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
        let mut credentials: Vec<_> = one.credential_infos.iter().map(credential).collect();
        // Apache Kafka has them in any order.
        credentials.sort_by(|one, other| one.mechanism.cmp(&other.mechanism));
        User { name: one.user.to_string(), credentials }
    };
    let mut users: Vec<User> = found.map(user).collect();
    users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(users)
}

/// Gives a user a password for a mechanism. It is salted here: the cluster never sees it.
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
        // More than any cluster takes, if it does not fit.
        iterations: i32::try_from(iterations.get()).unwrap_or(i32::MAX),
        salt: salt.into_bytes().into(),
        salted_password: salted_password.into(),
    };
    alter(cluster, vec![upsertion], Vec::new()).await
}

/// Takes his password for a mechanism from a user.
pub async fn remove_password(
    cluster: &Cluster,
    name: &str,
    mechanism: ScramMechanism,
) -> Result<(), ClusterError> {
    let deletion = ScramCredentialDeletion { name: name.into(), mechanism: mechanism.code() };
    alter(cluster, Vec::new(), vec![deletion]).await
}

/// One change at a time: Kafka lets a user be changed only once by a request.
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
