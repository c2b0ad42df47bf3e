//! The reasons for which a schema, a change of a schema or a payload is rejected.

use std::fmt;

/// The most incompatibilities that one comparison reports.
pub(crate) const INCOMPATIBILITIES_MAX: usize = 20;

/// A schema that is malformed or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// A payload that does not match its schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPayload(pub String);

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
