//! What users log in with by SCRAM. A password never comes here: who takes the request makes its keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::security::ScramCredential;

/// The number of SCRAM-SHA-256 in requests and records.
pub const SCRAM_SHA_256: i8 = 1;

/// The number of SCRAM-SHA-512.
pub const SCRAM_SHA_512: i8 = 2;

/// Fewer are guessed too quickly, more cost a login too much. Both numbers are Kafka's.
pub const SCRAM_ITERATIONS_MIN: i32 = 4096;
pub const SCRAM_ITERATIONS_MAX: i32 = 16384;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterUserScramCredentials {
    pub deletions: Vec<ScramDeletion>,
    /// To be set, whether the user has one or not.
    pub upsertions: Vec<ScramCredential>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramDeletion {
    pub user: Arc<str>,
    pub mechanism: i8,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserResult {
    pub user: Arc<str>,
    pub result: Result<(), ApiError>,
}
