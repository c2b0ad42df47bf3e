//! Maps the errors of the storage, replication and controller layers to Kafka's error codes.

use broker_config::alter::AlterConfigError;
use controller::ControllerError;
use protocol_codec::{ErrorCode, StrBytes};
use storage::producer_state::ProducerStateError;
use storage::{
    AppendError, DeleteRecordsError, MoveLogError, NotDurable, ReadError, SegmentError, Unwritable,
};

/// An error that maps to a Kafka error code.
pub trait ToErrorCode {
    /// Returns the error code for the response.
    fn error_code(&self) -> ErrorCode;
}

impl ToErrorCode for AppendError {
    fn error_code(&self) -> ErrorCode {
        match self {
            AppendError::NotLeader { .. } | AppendError::Unwritable(Unwritable::DirHung { .. }) => {
                ErrorCode::NotLeaderOrFollower
            }
            AppendError::Producer(error) => error.error_code(),
            AppendError::Unverified(_) => ErrorCode::InvalidTxnState,
            AppendError::StateLimit(_) => ErrorCode::NotEnoughReplicas,
            AppendError::BatchTooLarge { .. } => ErrorCode::MessageTooLarge,
            AppendError::BatchLargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            AppendError::Marker(_) => ErrorCode::InvalidRecord,
            AppendError::OffsetsExhausted(_)
            | AppendError::NoSpace { .. }
            | AppendError::FollowerFull
            | AppendError::Unwritable(_)
            | AppendError::Write { .. }
            | AppendError::Segment(_)
            | AppendError::NotFlushed(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToErrorCode for ProducerStateError {
    fn error_code(&self) -> ErrorCode {
        match self {
            ProducerStateError::OutOfOrderSequence { .. }
            | ProducerStateError::NewEpochNotAtZero { .. } => ErrorCode::OutOfOrderSequenceNumber,
            ProducerStateError::SequenceReused { .. } => ErrorCode::UnknownProducerId,
            ProducerStateError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerStateError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            ProducerStateError::StaleMarker { .. } => ErrorCode::DuplicateSequenceNumber,
            ProducerStateError::TransactionCoordinatorFenced { .. } => {
                ErrorCode::TransactionCoordinatorFenced
            }
        }
    }
}

impl ToErrorCode for MoveLogError {
    fn error_code(&self) -> ErrorCode {
        match self {
            MoveLogError::NameTooLong => ErrorCode::InvalidTopicException,
            MoveLogError::UnknownDir(_) => ErrorCode::LogDirNotFound,
            MoveLogError::Cordoned(_) => ErrorCode::InvalidReplicaAssignment,
            MoveLogError::NotHosted => ErrorCode::ReplicaNotAvailable,
            MoveLogError::DirUnavailable(_)
            | MoveLogError::LogUnavailable
            | MoveLogError::NoSpace { .. }
            | MoveLogError::Io { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToErrorCode for NotDurable {
    fn error_code(&self) -> ErrorCode {
        match self {
            NotDurable::Unwritable(_) => ErrorCode::KafkaStorageError,
            NotDurable::NotLeader => ErrorCode::NotLeaderOrFollower,
        }
    }
}

impl ToErrorCode for ReadError {
    fn error_code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Remote { .. } => ErrorCode::OffsetMovedToTieredStorage,
            ReadError::Segment(error) => error.error_code(),
        }
    }
}

impl ToErrorCode for SegmentError {
    fn error_code(&self) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}

impl ToErrorCode for DeleteRecordsError {
    fn error_code(&self) -> ErrorCode {
        match self {
            DeleteRecordsError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            // Tiering was enabled during the request, so a retry succeeds.
            DeleteRecordsError::Tiered => ErrorCode::NotLeaderOrFollower,
            DeleteRecordsError::Unwritable(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// Kafka's message for `UNKNOWN_TOPIC_OR_PARTITION`, for responses that have a message field.
pub const NOT_HOSTED: &str = "This server does not host this topic-partition.";

/// Returns Kafka's message for an error code, or `None` for a code that Kafka usually sends without one. Clients then
/// show their own description of the code.
pub fn default_message(code: ErrorCode) -> Option<StrBytes> {
    let message = match code {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::UnknownTopicOrPartition => NOT_HOSTED,
        _ => return None,
    };
    Some(StrBytes::from_static(message))
}

impl ToErrorCode for AlterConfigError {
    fn error_code(&self) -> ErrorCode {
        match self {
            AlterConfigError::InvalidConfig(_) => ErrorCode::InvalidConfig,
            AlterConfigError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        }
    }
}

impl ToErrorCode for ControllerError {
    fn error_code(&self) -> ErrorCode {
        match self {
            ControllerError::NotController { .. } => ErrorCode::NotController,
            // The change may or may not have been applied. The client finds out by retrying.
            ControllerError::OutcomeUnknown => ErrorCode::RequestTimedOut,
            ControllerError::NoSpace => ErrorCode::KafkaStorageError,
            ControllerError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            ControllerError::Stopped(_) => ErrorCode::NotController,
            ControllerError::Internal(_) => ErrorCode::UnknownServerError,
        }
    }
}
