//! SCRAM credential commands. Passwords never reach the controller: the handling broker derives the keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::security::ScramCredential;

/// The mechanism ID of SCRAM-SHA-256 in requests and records.
pub const SCRAM_SHA_256: i8 = 1;

/// The mechanism ID of SCRAM-SHA-512 in requests and records.
pub const SCRAM_SHA_512: i8 = 2;

/// Kafka's minimum iteration count. Fewer iterations make passwords too easy to guess.
pub const SCRAM_ITERATIONS_MIN: i32 = 4096;
/// Kafka's maximum iteration count. More iterations make authentication too expensive.
pub const SCRAM_ITERATIONS_MAX: i32 = 16384;

/// An AlterUserScramCredentials request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterUserScramCredentials {
    pub deletions: Vec<ScramDeletion>,
    /// The credentials to create or replace.
    pub upsertions: Vec<ScramCredential>,
}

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
