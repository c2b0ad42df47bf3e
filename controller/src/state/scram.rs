//! AlterUserScramCredentials. As in Kafka, each user succeeds or fails independently, and a request can change each
//! user only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_common::scram::{
    SCRAM_ITERATIONS_MAX, SCRAM_ITERATIONS_MIN, SCRAM_SHA_256, SCRAM_SHA_512,
};
use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use super::{Decide, Decision, Flags, RECORDS_PER_USER_OP_MAX, acls, delegation_tokens};
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::security::ScramCredential;

/// The maximum salt size. Kafka's tools send about 20 bytes. The salt is sent to clients before they authenticate.
const SALT_BYTES_MAX: usize = 1024;

/// Identifies a SCRAM credential to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramDeletion {
    pub user: Arc<str>,
    pub mechanism: i8,
}

/// The result of altering the SCRAM credentials of one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramUserResult {
    pub user: Arc<str>,
    pub result: Result<(), ApiError>,
}

/// The record or error for each user.
type UserChanges = BTreeMap<Arc<str>, Result<MetadataRecord, ApiError>>;

/// An AlterUserScramCredentials request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterUserScramCredentials {
    pub deletions: Vec<ScramDeletion>,
    /// The credentials to create or replace.
    pub upsertions: Vec<ScramCredential>,
}

impl Decide for AlterUserScramCredentials {
    type Outcome = Vec<ScramUserResult>;

    fn flags(&self) -> Flags {
        Flags::ACCESS
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        self.upsertions.is_empty()
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let mut changes = UserChanges::new();
        for deletion in &self.deletions {
            add_change(&mut changes, &deletion.user, || delete(image, deletion));
        }
        for credential in &self.upsertions {
            add_change(&mut changes, &credential.user, || set(credential));
        }
        if changes.len() > RECORDS_PER_USER_OP_MAX {
            let message = format!("A request can change at most {RECORDS_PER_USER_OP_MAX} users");
            let result = Err(ApiError::new(ErrorCode::PolicyViolation, message));
            return changes
                .into_keys()
                .map(|user| ScramUserResult { user, result: result.clone() })
                .collect();
        }
        // A user that keeps a credential for the other mechanism is not deleted.
        let deleted: BTreeSet<&str> = changes
            .iter()
            .filter(|(_, result)| {
                matches!(result, Ok(MetadataRecord::RemoveUserScramCredential { .. }))
            })
            .map(|(user, _)| &**user)
            .filter(|user| image.scram.for_user(user).count() == 1)
            .collect();
        if !deleted.is_empty() {
            delegation_tokens::remove_for_users(image, &deleted, out);
            acls::remove_for_users(image, &deleted, context.rules, out);
        }
        let mut to_result = |(user, result): (_, Result<_, _>)| {
            let result = result.map(|record| out.push(record));
            ScramUserResult { user, result }
        };
        changes.into_iter().map(&mut to_result).collect()
    }
}

/// Records the change for a user. A second change is a duplicate error, unless the first already failed.
fn add_change(
    changes: &mut UserChanges,
    user: &Arc<str>,
    change: impl FnOnce() -> Result<MetadataRecord, ApiError>,
) {
    match changes.get_mut(user) {
        None => {
            changes.insert(user.clone(), change());
        }
        Some(result) if result.is_ok() => {
            *result = Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            ));
        }
        Some(_) => {}
    }
}

fn delete(image: &MetadataImage, deletion: &ScramDeletion) -> Result<MetadataRecord, ApiError> {
    let ScramDeletion { ref user, mechanism } = *deletion;
    check_user(user, mechanism)?;
    if image.scram.get(user, mechanism).is_none() {
        return Err(ApiError::new(
            ErrorCode::ResourceNotFound,
            "Attempt to delete a user credential that does not exist",
        ));
    }
    Ok(MetadataRecord::RemoveUserScramCredential { user: user.clone(), mechanism })
}

fn set(credential: &ScramCredential) -> Result<MetadataRecord, ApiError> {
    check_user(&credential.user, credential.mechanism)?;
    let reject = |message| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    if credential.salt.len() > SALT_BYTES_MAX {
        return reject("Salt is too long");
    }
    match credential.iterations {
        ..SCRAM_ITERATIONS_MIN => reject("Too few iterations"),
        SCRAM_ITERATIONS_MIN..=SCRAM_ITERATIONS_MAX => {
            Ok(MetadataRecord::UserScramCredential(credential.clone()))
        }
        _ => reject("Too many iterations"),
    }
}

fn check_user(user: &str, mechanism: i8) -> Result<(), ApiError> {
    if user.is_empty() {
        let message = "Username must not be empty";
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    }
    if !matches!(mechanism, SCRAM_SHA_256 | SCRAM_SHA_512) {
        let message = "Unknown SCRAM mechanism";
        return Err(ApiError::new(ErrorCode::UnsupportedSaslMechanism, message));
    }
    Ok(())
}
