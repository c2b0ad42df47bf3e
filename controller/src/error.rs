//! The errors of controller commands.

use std::sync::Arc;

use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

/// A Kafka error with the message that Kafka gives; `None` where it gives none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{code:?}: {}", message.as_deref().unwrap_or("no further message"))]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: Some(message.into()) }
    }

    /// An error that Kafka sends without a message of its own.
    pub fn bare(code: ErrorCode) -> Self {
        ApiError { code, message: None }
    }
}

/// Why a command got no answer. [`crate::ApiError`]s are answers and come inside an [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ControllerError {
    /// From a node that was asked to decide: it does not lead. From [`ControllerHandle::submit`]: nobody
    /// was found who does.
    #[error("no active controller is available")]
    NotController { leader: Option<i32> },
    #[error(
        "leadership was lost before the change was committed; the change may or may not take effect"
    )]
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
    #[error("the controller has stopped: {0}")]
    Stopped(Arc<str>),
    #[error("internal controller error: {0}")]
    Internal(String),
}
