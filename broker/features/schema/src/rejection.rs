//! The reasons for which a schema, a change of a schema or a payload is rejected.

use std::fmt;

/// The most incompatibilities that one comparison reports.
pub(crate) const INCOMPATIBILITIES_MAX: usize = 20;

/// A schema that is malformed or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// The reason why a payload does not pass validation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPayload {
    /// It does not match its schema.
    #[error("{0}")]
    Mismatch(String),
    /// Checking it exceeds a limit, so it may be valid.
    #[error("{0}")]
    Undecided(String),
}

/// The `compatibilityPolicy` of a subject, which affects only JSON Schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Strict,
    /// Assumes that documents have only the properties that their schema lists, and that readers ignore other properties.
    Lenient,
}

/// A reason why a reader's schema cannot read all data of a writer's schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The location of the field or type, such as `/address/city`.
    pub path: String,
    /// The name of the rule, such as `TYPE_MISMATCH`.
    pub rule: &'static str,
    pub message: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.rule, self.path, self.message)
    }
}
