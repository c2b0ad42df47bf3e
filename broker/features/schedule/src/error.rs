//! The reasons why a partition cannot deliver its records. All of them are retried, and no record is dropped.

use std::io;
use std::sync::Arc;

use protocol_codec::{ErrorCode, Offset};
use storage::ReadError;

/// The reason why delivery is blocked. The message is shown to operators.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    #[error("the target topic {0} does not exist: create it with the same number of partitions")]
    NoTarget(Arc<str>),
    #[error("the target topic {0} has no partition {1}: add partitions to it")]
    NoTargetPartition(Arc<str>, i32),
    #[error("the target partition {0}-{1} has no leader: start one of its replicas")]
    NoTargetLeader(Arc<str>, i32),
    #[error("the target topic {0} is a schedule topic: recreate {0} as an ordinary topic")]
    TargetIsSchedule(Arc<str>),
    #[error(
        "the write to the target topic {0} failed with {1}: check its in-sync replicas and its disks"
    )]
    Rejected(Arc<str>, ErrorCode),
    #[error(
        "the record at offset {0} cannot be delivered, because {1}. Alternatively, cancel the record"
    )]
    Undeliverable(Offset, String),
    #[error("cannot write the progress record to the schedule topic: {0}")]
    Progress(String),
    #[error("cannot write the records of the backup to the schedule topic: {0}")]
    Replay(String),
    #[error(
        "the records from offset {0} on wait for a transaction that has been open for over a minute: \
         find it with barnabas txn list"
    )]
    OpenTransaction(Offset),
    #[error("the batch in the progress record is corrupt: {0}")]
    InvalidBatch(String),
    #[error("cannot read the schedule topic: {0}")]
    Read(#[from] ReadError),
    #[error("cannot read the schedule topic: {0}")]
    Io(#[from] io::Error),
    #[error(
        "the schedule topic is corrupt at offset {0}: {1}. Elect another replica as the leader"
    )]
    Corrupt(Offset, String),
}

impl DeliveryError {
    pub(crate) fn corrupt(offset: Offset, error: impl ToString) -> Self {
        Self::Corrupt(offset, error.to_string())
    }
}
