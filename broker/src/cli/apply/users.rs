//! Compares the users of a file with those of the cluster. No API returns a password, so a SCRAM login verifies it.

use std::num::NonZeroU32;

use broker_admin::users::{self, DEFAULT_ITERATIONS, User};
use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError};
use broker_config::SaslIdentity;
use node_common::sasl_mechanism::SaslMechanism;
use node_common::scram::ScramMechanism;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::{api_versions, sasl_handshake};

use super::change::{Change, PasswordChange, PasswordReason};
use super::file::{DesiredUser, Passwords, Problem};
use super::plan::Plan;

type Credentials = Vec<(ScramMechanism, NonZeroU32)>;

pub(super) async fn plan(
    cluster: &Cluster,
    desired: &[(u64, DesiredUser)],
    passwords: Passwords,
    plan: &mut Plan,
) -> Result<(), ClusterError> {
    if desired.is_empty() {
        return Ok(());
    }
    let current = users::list(cluster, None).await?;
    // The response lists the enabled mechanisms, even if the requested one is not among them.
    let request = sasl_handshake::Request { mechanism: SaslMechanism::ScramSha512.name().into() };
    let enabled = cluster.connect_to_seed_as(None).call(1, &request).await?.mechanisms;
    let for_login = |scram: ScramMechanism| {
        SaslMechanism::from_name(scram.name())
            .filter(|_| enabled.iter().any(|name| **name == *scram.name()))
    };
    for (line, user) in desired {
        let old =
            current.iter().find(|known| known.name == user.name).map(stored).unwrap_or_default();
        if passwords != Passwords::All && !old.is_empty() {
            continue;
        }
        let mut credentials = credentials(user, &old);
        let has_same_parameters = credentials.iter().all(|credential| old.contains(credential));
        let password = match &user.password {
            _ if passwords == Passwords::Unneeded => {
                plan.changes.push(Change::MissingUser(user.name.clone()));
                continue;
            }
            Ok(Some(password)) => password,
            Ok(None) if has_same_parameters => continue,
            missing => {
                let reason = missing
                    .as_ref()
                    .err()
                    .map_or("set password_file or password_env", String::as_str);
                let message = format!("user {} needs new credentials; {reason}", user.name);
                plan.problems.push(Problem { line: *line, message });
                continue;
            }
        };
        let logins: Vec<SaslMechanism> =
            old.iter().filter_map(|(scram, _)| for_login(*scram)).collect();
        let reason = if old.is_empty() {
            PasswordReason::NewUser
        } else if !has_same_parameters
            || is_rejected(cluster, &user.name, password, &logins).await?
        {
            PasswordReason::Differs
        } else if logins.is_empty() {
            PasswordReason::Unverified
        } else {
            continue;
        };
        // A credential that can be verified is written last, so that the next run detects an interrupted change.
        credentials.order_by_key(|(scram, _)| for_login(*scram).is_some());
        let user = user.name.clone();
        let password = password.clone();
        plan.changes.push(Change::SetPassword(PasswordChange {
            user,
            password,
            credentials,
            reason,
        }));
    }
    Ok(())
}

fn stored(user: &User) -> Credentials {
    let parsed = user.credentials.iter().filter_map(|credential| {
        let iterations = u32::try_from(credential.iterations).ok().and_then(NonZeroU32::new);
        ScramMechanism::from_name(&credential.mechanism).zip(iterations)
    });
    parsed.collect()
}

/// Includes the existing mechanisms that the file omits, because they would otherwise keep the old password.
fn credentials(user: &DesiredUser, old: &[(ScramMechanism, NonZeroU32)]) -> Credentials {
    let needs_all = old.is_empty() && user.mechanisms.is_empty();
    let credential = |mechanism: ScramMechanism| {
        let existing =
            old.iter().find(|(known, _)| *known == mechanism).map(|(_, iterations)| *iterations);
        let is_needed = needs_all || existing.is_some() || user.mechanisms.contains(&mechanism);
        is_needed.then_some((mechanism, user.iterations.or(existing).unwrap_or(DEFAULT_ITERATIONS)))
    };
    ScramMechanism::ALL.into_iter().filter_map(credential).collect()
}

/// Returns whether the broker rejects the password with any of the mechanisms.
async fn is_rejected(
    cluster: &Cluster,
    user: &str,
    password: &str,
    mechanisms: &[SaslMechanism],
) -> Result<bool, ClusterError> {
    for &mechanism in mechanisms {
        let client = cluster.connect_to_seed_as(Some(SaslIdentity {
            mechanism,
            user: user.to_owned(),
            password: password.to_owned(),
            is_delegation_token: false,
            oauth: None,
            kerberos: None,
        }));
        // A client authenticates before its first request.
        match client.call(0, &api_versions::Request::default()).await {
            Ok(_) => {}
            Err(ClientError::Unreachable { reason, .. })
                if reason.contains("authentication as ") =>
            {
                return Ok(true);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(false)
}
