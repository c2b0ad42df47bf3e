//! How the coordinators read and write their internal topics, and how long requests to them may take.

use std::time::Duration;

use protocol_codec::records::Compression;

use super::error::ConfigError;
use super::reader::Reader;

/// The read size while loading, unless it is configured. Kafka's default is 5 MiB.
const LOAD_BUFFER_BYTES: usize = 1 << 20;

/// The configs of the group, transaction and share coordinators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorsConfig {
    pub offsets_log: CoordinatorLogConfig,
    pub transaction_log: CoordinatorLogConfig,
    pub share_log: CoordinatorLogConfig,
    /// `share.coordinator.write.timeout.ms`
    pub share_write_timeout: Duration,
    pub add_partitions: AddPartitionsRetry,
    /// `barnabas.state.max.bytes`. `None` means the default, which depends on the memory.
    pub state_max_bytes: Option<u64>,
}

const STATE_MAX_BYTES: &str = "barnabas.state.max.bytes";

/// The configs of one internal topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorLogConfig {
    pub compression: Compression,
    /// The bytes that are read at a time while a partition is loaded. A larger batch is still read whole.
    pub load_buffer_bytes: usize,
}

/// How a partition leader retries adding a partition to a transaction. `None` means that the key is not set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddPartitionsRetry {
    /// `add.partitions.to.txn.retry.backoff.ms`
    pub backoff: Option<Duration>,
    /// `add.partitions.to.txn.retry.backoff.max.ms`, which despite its name limits all attempts together.
    pub timeout: Option<Duration>,
}

impl CoordinatorsConfig {
    /// # Errors
    /// A compression codec is unknown, or the limit for state is 0.
    pub(super) fn read(read: &Reader<'_>) -> Result<Self, ConfigError> {
        let codec = |key: &str| {
            let codec = u8::try_from(read.number(key)).ok().and_then(Compression::from_id);
            let reason =
                "the codec is unknown; use 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)";
            codec.ok_or_else(|| read.rejected(key, reason))
        };
        let log = |compression, buffer_key: &str| {
            let bytes = read.explicit(buffer_key).and_then(|bytes| usize::try_from(bytes).ok());
            CoordinatorLogConfig {
                compression,
                load_buffer_bytes: bytes.unwrap_or(LOAD_BUFFER_BYTES),
            }
        };
        let state_max_bytes = u64::try_from(read.number(STATE_MAX_BYTES)).ok();
        if state_max_bytes == Some(0) {
            let reason =
                "no producer or group would fit; use a positive size, or -1 for the default";
            return Err(read.rejected(STATE_MAX_BYTES, reason));
        }
        Ok(Self {
            offsets_log: log(codec("offsets.topic.compression.codec")?, "offsets.load.buffer.size"),
            transaction_log: log(Compression::None, "transaction.state.log.load.buffer.size"),
            share_log: log(
                codec("share.coordinator.state.topic.compression.codec")?,
                "share.coordinator.load.buffer.size",
            ),
            share_write_timeout: read.millis("share.coordinator.write.timeout.ms"),
            state_max_bytes,
            add_partitions: AddPartitionsRetry {
                backoff: read.explicit_millis("add.partitions.to.txn.retry.backoff.ms"),
                timeout: read.explicit_millis("add.partitions.to.txn.retry.backoff.max.ms"),
            },
        })
    }
}
