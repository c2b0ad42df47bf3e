//! The error that a Produce response reports for a rejected batch.

use broker_component::Rejection;
use broker_replication::Partition;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::partition::PartitionError;
use protocol_codec::messages::produce::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use protocol_codec::records::{RecordError, RejectedRecord};
use protocol_codec::{ErrorCode, Offset, StrBytes};
use storage::{AppendError, Log, TopicPartition};

/// The reason that one batch was rejected.
pub(super) struct BatchRejection {
    pub(super) code: ErrorCode,
    message: Option<String>,
    record_errors: Vec<BatchIndexAndErrorMessage>,
    log_start_offset: Option<Offset>,
}

impl BatchRejection {
    /// Lists at most `errors_left` invalid records, and subtracts their number from it.
    pub(super) fn from_record_error(
        error: &RecordError,
        partition: &TopicPartition,
        errors_left: &mut usize,
    ) -> Self {
        let to_error = |record: &RejectedRecord| BatchIndexAndErrorMessage {
            batch_index: record.batch_index,
            batch_index_error_message: Some(StrBytes::from(record.message(partition))),
        };
        let records = error.rejected_records().iter().take(*errors_left);
        let record_errors: Vec<_> = records.map(to_error).collect();
        *errors_left -= record_errors.len();
        Self { message: error.message(partition), record_errors, ..Self::from(error.code()) }
    }

    pub(super) fn with_message(self, message: String) -> Self {
        Self { message: Some(message), ..self }
    }

    /// Adds the log start offset, except for the errors where Kafka omits it.
    pub(super) fn with_log_start(self, log: &Log) -> Self {
        let log_start_offset = match self.code {
            ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::CorruptMessage
            | ErrorCode::KafkaStorageError => None,
            _ => Some(log.log_start_offset()),
        };
        Self { log_start_offset, ..self }
    }

    pub(super) fn write_to(self, partition: &mut PartitionProduceResponse) {
        set_error(partition, self.code, self.message);
        partition.record_errors = self.record_errors;
        partition.log_start_offset = Offset::to_wire(self.log_start_offset);
    }
}

impl From<ErrorCode> for BatchRejection {
    fn from(code: ErrorCode) -> Self {
        let record_errors = Vec::new();
        Self { code, message: None, record_errors, log_start_offset: None }
    }
}

impl From<Rejection> for BatchRejection {
    fn from(Rejection { code, record_index, message }: Rejection) -> Self {
        let to_error = |batch_index| BatchIndexAndErrorMessage {
            batch_index,
            batch_index_error_message: Some(StrBytes::from(message.clone())),
        };
        let record_errors = record_index.into_iter().map(to_error).collect();
        Self { record_errors, ..Self::from(code).with_message(message) }
    }
}

impl From<PartitionError> for BatchRejection {
    fn from(error: PartitionError) -> Self {
        error.error_code().into()
    }
}

/// Converts an append error for the client. Storage errors are also logged.
pub(super) fn append_rejection(partition: &Partition, error: &AppendError) -> BatchRejection {
    let code = error.error_code();
    if code == ErrorCode::KafkaStorageError {
        tracing::error!(partition = %partition.topic_partition(), "Append failed: {error}");
    }
    code.into()
}

pub(super) fn empty_response(index: i32) -> PartitionProduceResponse {
    PartitionProduceResponse { index, base_offset: -1, ..Default::default() }
}

pub(super) fn set_error(
    partition: &mut PartitionProduceResponse,
    code: ErrorCode,
    message: Option<String>,
) {
    partition.error_code = code.into();
    partition.base_offset = -1;
    partition.log_append_time_ms = -1;
    partition.log_start_offset = -1;
    partition.error_message = message.map(StrBytes::from);
}
