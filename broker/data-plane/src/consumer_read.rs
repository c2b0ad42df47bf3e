//! Reads records for consumers and share groups from the local log or from tiered storage.

use std::sync::Arc;
use std::task::{Poll, Waker};

use broker_replication::Partition;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::partition_data::PartitionData;
use broker_tier::Tier;
use broker_tier::read::{RemoteFetch, RemoteRead, RemoteReadError};
use node_common::principal::Principal;
use protocol_codec::{ErrorCode, Offset};
use storage::{Log, ReadError, SegmentError, repair};

/// The position and the limits of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerRead {
    pub(crate) offset: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) read_committed: bool,
    /// Whether the first batch is returned even if it exceeds `max_bytes`.
    pub(crate) min_one_batch: bool,
    /// The cache memory that the earlier partitions of the response hold.
    pub(crate) held_bytes: u64,
}

/// The origin of the records of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Local,
    /// The cache of tiered storage, of which the records hold this many bytes.
    Remote {
        held_bytes: u64,
    },
    /// The records are not downloaded yet. The partition's waiters are woken when they are.
    Pending,
}

/// The reason that a read failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConsumerReadError {
    #[error(transparent)]
    Local(#[from] ReadError),
    /// An inspection has found and logged damage in the only replica. Nothing repairs it, so the application must see the
    /// error. Until then the client retries, because the inspection may only have to rebuild an index.
    #[error(transparent)]
    Corrupt(SegmentError),
    /// The error has already been logged.
    #[error(transparent)]
    Remote(#[from] RemoteReadError),
    #[error("the records are in tiered storage, but barnabas.tier.url is not set on this broker")]
    NoBucket,
}

impl ToErrorCode for ConsumerReadError {
    fn error_code(&self) -> ErrorCode {
        match self {
            ConsumerReadError::Local(error) => error.error_code(),
            ConsumerReadError::Corrupt(_) => ErrorCode::CorruptMessage,
            ConsumerReadError::Remote(_) | ConsumerReadError::NoBucket => {
                ErrorCode::KafkaStorageError
            }
        }
    }
}

impl ConsumerRead {
    /// Reads from either tier of `log`, which belongs to `partition`. It never waits for the object store.
    /// Remote records are charged to `principal`.
    ///
    /// # Errors
    /// The offset is out of range, a segment or an object cannot be read, or `tier` is needed and is `None`.
    pub(crate) fn run(
        self,
        partition: &Arc<Partition>,
        log: &Log,
        tier: Option<&Arc<Tier>>,
        principal: &Principal,
    ) -> Result<(PartitionData, Source), ConsumerReadError> {
        let Self { mut offset, max_bytes, read_committed, min_one_batch, held_bytes } = self;
        let _active = (offset < log.high_watermark()).then(|| log.dir().io().start_read());
        loop {
            let local_log_start_offset =
                match PartitionData::read(log, offset, max_bytes, read_committed, min_one_batch) {
                    Err(ReadError::Remote { local_log_start_offset, .. }) => local_log_start_offset,
                    Err(ReadError::Segment(error @ SegmentError::Corrupt { .. }))
                        if !partition.has_followers()
                            && !repair::damaged_offsets(log).is_empty() =>
                    {
                        return Err(ConsumerReadError::Corrupt(error));
                    }
                    local => return Ok((local?, Source::Local)),
                };
            let tier = tier.ok_or(ConsumerReadError::NoBucket)?;
            let data = PartitionData::without_records(log);
            let fetch = RemoteFetch {
                owner: tier.reader().owner(principal),
                partition: (partition.topic_id(), partition.topic_partition().partition),
                offset,
                upper_bound: if read_committed {
                    data.last_stable_offset
                } else {
                    data.high_watermark
                },
                local_log_start_offset,
                max_bytes,
                min_one_batch,
                read_committed,
                held_bytes,
            };
            let image = tier.image();
            let pointer = image.tier.pointer(fetch.partition);
            match tier.reader().read(&pointer, &fetch, &Waker::from(partition.clone()))? {
                Poll::Pending => return Ok((data, Source::Pending)),
                Poll::Ready(RemoteRead::Records(records)) => {
                    let source = Source::Remote { held_bytes: records.held_bytes };
                    let slices = records.slices;
                    let mut aborted = records.aborted;
                    if read_committed {
                        image.tier.add_aborted(
                            fetch.partition,
                            offset..fetch.upper_bound,
                            &mut aborted,
                        );
                    }
                    return Ok((PartitionData { slices, aborted, ..data }, source));
                }
                Poll::Ready(RemoteRead::ContinuesAt(next)) => {
                    offset = next.min(log.log_end_offset())
                }
                Poll::Ready(RemoteRead::Deleted) => {
                    let log_start_offset = pointer.start_offset;
                    let log_end_offset = log.log_end_offset();
                    return Err(ReadError::OffsetOutOfRange {
                        offset,
                        log_start_offset,
                        log_end_offset,
                    }
                    .into());
                }
            }
        }
    }
}
