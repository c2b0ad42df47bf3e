//! SCRAM credential commands. Passwords never reach the controller: the handling broker derives the keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::security::ScramCredential;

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
