//! The errors of controller commands.

use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};
use storage_fs::invariant::Violation;

/// A Kafka error code with Kafka's message. The message is `None` if Kafka sends none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{code:?}: {}", message.as_deref().unwrap_or("no further message"))]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: Some(message.into()) }
    }

    /// Creates an error without a message.
    pub fn bare(code: ErrorCode) -> Self {
        ApiError { code, message: None }
    }

    /// Creates an `INVALID_REQUEST` error.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self::bare(code)
    }
}

impl From<Violation> for ApiError {
    fn from(violation: Violation) -> Self {
        Self::new(ErrorCode::UnknownServerError, violation.to_string())
    }
}

/// The reason that a command has no outcome. An [`ApiError`] is a result and is part of the outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ControllerError {
    /// The node that received the command is not the leader. From [`crate::ControllerHandle::submit`], no leader was
    /// found.
    #[error("no active controller is available")]
    NotController { leader: Option<BrokerId> },
    #[error("the controller did not confirm the change, so it may or may not take effect")]
    OutcomeUnknown,
    #[error(
        "the metadata disk is nearly full, so the change was rejected. To free space, delete \
         topics, lower their retention or delete other files"
    )]
    NoSpace,
    #[error(
        "The total record(s) size of {bytes} exceeds the maximum allowed batch size of {max}; \
         split the request into smaller ones"
    )]
    TooLarge { bytes: usize, max: usize },
    /// The controller of this node has stopped, so no later command can succeed.
    #[error("the controller has stopped: {0}")]
    Stopped(Arc<str>),
    #[error("internal controller error: {0}")]
    Internal(String),
}
