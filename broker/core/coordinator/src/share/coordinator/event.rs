//! The requests and responses of the share coordinator.

use controller::ApiError;

use super::record::ShareStateRecord;
use super::stamp::Stamp;
use crate::runtime::Token;
use crate::share::key::ShareKey;
use crate::share::state::PersistedState;

/// A request for one share partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    pub token: Token,
    pub key: ShareKey,
    pub request: StateRequest,
    /// `None` if the sender does not stamp its requests. Only Kafka's epochs are checked then.
    pub stamp: Option<Stamp>,
}

/// An operation on a share partition's state.
#[derive(Debug, Clone, PartialEq)]
pub enum StateRequest {
    /// Creates or resets the state. A start offset of -1 means `share.auto.offset.reset`.
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Like `Initialize`, for a start offset that a mirror has copied from another cluster.
    Copy {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Reads the full state for a new partition leader.
    Read {
        leader_epoch: i32,
    },
    Write {
        state_epoch: i32,
        leader_epoch: i32,
        state: PersistedState,
    },
    Summarize,
    Delete,
}

/// The response to a [`StateRequest`].
#[derive(Debug, Clone, PartialEq)]
pub enum StateResponse {
    Done(Result<(), ApiError>),
    /// The state epoch and the state.
    State(Result<(i32, PersistedState), ApiError>),
    Summary(Result<StateSummary, ApiError>),
}

impl StateRequest {
    /// Builds the error response for this request.
    pub(super) fn error_response(&self, error: ApiError) -> StateResponse {
        match self {
            StateRequest::Read { .. } => StateResponse::State(Err(error)),
            StateRequest::Summarize => StateResponse::Summary(Err(error)),
            StateRequest::Initialize { .. }
            | StateRequest::Copy { .. }
            | StateRequest::Write { .. }
            | StateRequest::Delete => StateResponse::Done(Err(error)),
        }
    }
}

/// The progress of a share group in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The leader epoch of the last write, or -1 if no leader has written the state.
    pub written_epoch: i32,
    /// -1 if the start offset is not set yet.
    pub start_offset: i64,
    /// The number of completed records after the start offset, or -1 if unknown.
    pub complete_count: i32,
    /// The start offset of the last [`StateRequest::Copy`], or -1.
    pub last_copy: i64,
}

/// The outcome of one event of the share coordinator.
pub type Outcome = crate::runtime::EventOutcome<ShareStateRecord, StateResponse>;
