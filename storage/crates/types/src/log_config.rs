//! The typed topic configs of one log.
//!
//! Fields are named after Kafka's topic configs, and `Default` has the defaults of Kafka 4.4. The code that parses
//! configs validates their ranges.

use protocol_codec::records::{Compression, TimestampType};

use crate::policy::{Compaction, Opaque};

/// The topic configs that the log engine uses. Times are in milliseconds and sizes in bytes. A value of -1 means no
/// limit only for the configs where Kafka defines it so.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// A segment is rolled before it grows past this size.
    pub segment_bytes: i32,
    /// A segment is rolled when its records span more than this time.
    pub segment_ms: i64,
    /// Maximum random time subtracted from `segment_ms`, so that logs do not all roll at once. `None` means that
    /// the operator has set no value, so the log chooses one.
    pub segment_jitter_ms: Option<i64>,
    /// The largest size of an index file.
    pub segment_index_bytes: i32,
    /// Approximate number of bytes between index entries.
    pub index_interval_bytes: i32,
    /// Segments whose newest record is older than this are deleted; -1: never.
    pub retention_ms: i64,
    /// Oldest segments are deleted while the log is larger than this; -1: never.
    pub retention_bytes: i64,
    /// A deleted segment's files stay on disk under another name for this long.
    pub file_delete_delay_ms: i64,
    /// The largest record batch that is accepted from a producer.
    pub max_message_bytes: i32,
    /// Whether writers must add no records. Transaction markers and copies of other logs are still appended.
    pub barnabas_read_only: bool,
    pub durability: Durability,
    /// Whether `barnabas.replication.transport` is `bucket`. The engine does not use it.
    pub uses_bucket_transport: bool,
    /// The log is fsynced after this many messages.
    pub flush_messages: i64,
    /// The log is fsynced when a message has been unflushed for this long.
    pub flush_ms: i64,
    pub cleanup_policy: CleanupPolicy,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub delete_retention_ms: i64,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub max_decompressed_message_bytes: i32,
    pub compression_type: CompressionType,
    pub compression_gzip_level: i32,
    pub compression_zstd_level: i32,
    /// `None` unless `min.insync.replicas` is set, because its default depends on the number of replicas.
    pub min_insync_replicas: Option<usize>,
    pub unclean_leader_election_enable: bool,
    /// Sealed segments are uploaded to the bucket (KIP-405).
    pub remote_storage_enable: bool,
    /// Uploads stop, but the remote records stay readable (KIP-950).
    pub remote_log_copy_disable: bool,
    /// Disabling `remote_storage_enable` deletes the remote records (KIP-950).
    pub remote_log_delete_on_disable: bool,
    /// Uploaded segments whose newest record is older than this are deleted locally; -1: never; -2: `retention_ms`.
    pub local_retention_ms: i64,
    /// Uploaded segments are deleted locally while the log is larger than this; -1: never; -2: `retention_bytes`.
    pub local_retention_bytes: i64,
    /// An upload may wait until the segment's newest record is this old; -1: the local retention time (KIP-1241).
    pub remote_copy_lag_ms: i64,
    /// An upload may wait until this many bytes follow the segment; -1: the local retention size (KIP-1241).
    pub remote_copy_lag_bytes: i64,
    /// `barnabas.tier.max.lag.ms`: a tiered log rolls its active segment at this age; -1: never.
    pub tier_max_lag_ms: i64,
    /// An active segment that is older than `segment_ms` is rolled even without an append, so that it can be compacted.
    pub rolls_when_idle: bool,
    pub compaction: Compaction,
    /// The additional checks of the Produce handler, or `None` if there are none. The engine does not use them.
    pub produce_checks: Option<Opaque>,
}

impl LogConfig {
    /// Returns the codec and the level of `compression.type`, or `None` if batches keep the codec of their writer.
    #[inline]
    pub fn compression(&self) -> Option<(Compression, Option<i32>)> {
        match self.compression_type {
            CompressionType::Producer => None,
            CompressionType::Uncompressed => Some((Compression::None, None)),
            CompressionType::Gzip => Some((Compression::Gzip, Some(self.compression_gzip_level))),
            CompressionType::Snappy => Some((Compression::Snappy, None)),
            CompressionType::Lz4 => Some((Compression::Lz4, None)),
            CompressionType::Zstd => Some((Compression::Zstd, Some(self.compression_zstd_level))),
        }
    }

    /// Returns `local.retention.ms`, with -2 resolved to `retention.ms`.
    pub fn effective_local_retention_ms(&self) -> i64 {
        if self.local_retention_ms == -2 { self.retention_ms } else { self.local_retention_ms }
    }

    /// Returns `local.retention.bytes`, with -2 resolved to `retention.bytes`.
    pub fn effective_local_retention_bytes(&self) -> i64 {
        if self.local_retention_bytes == -2 {
            self.retention_bytes
        } else {
            self.local_retention_bytes
        }
    }

    /// Returns `remote.copy.lag.ms`, with -1 resolved to the local retention time, which may itself be -1.
    pub fn effective_copy_lag_ms(&self) -> i64 {
        match self.remote_copy_lag_ms {
            -1 => self.effective_local_retention_ms(),
            lag_ms => lag_ms,
        }
    }

    /// Returns `remote.copy.lag.bytes`, with -1 resolved to the local retention size, which may itself be -1.
    pub fn effective_copy_lag_bytes(&self) -> i64 {
        match self.remote_copy_lag_bytes {
            -1 => self.effective_local_retention_bytes(),
            lag_bytes => lag_bytes,
        }
    }
}

/// The guarantee of an `acks=all` response (`barnabas.durability`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The records are in the page cache of every in-sync replica, as in Kafka.
    Kafka,
    /// The records survive a power failure of any one machine.
    FsyncIfAlone,
    /// Every in-sync replica except a slow one has fsynced the records, so they survive a power failure of all machines.
    Fsync,
}

/// `cleanup.policy`. Both `delete` and `compact` may be set, or, since Kafka 4.4, neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// `compression.type` of a topic: keep the producer's compression, or recompress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl LogConfig {
    /// Returns how long a record may wait for an fsync. With [`Durability::Fsync`], even one that no producer waits for is
    /// on the disk within a second, unless `flush.ms` is set.
    #[inline]
    pub fn flush_delay_ms(&self) -> i64 {
        const HALF_A_SECOND: i64 = 500;
        match (self.durability, self.flush_ms) {
            (Durability::Fsync, i64::MAX) => HALF_A_SECOND,
            (_, flush_ms) => flush_ms,
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            segment_jitter_ms: None,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * 24 * 60 * 60 * 1000,
            retention_bytes: -1,
            file_delete_delay_ms: 60_000,
            max_message_bytes: (1 << 20) + 12,
            barnabas_read_only: false,
            uses_bucket_transport: false,
            // The broker's table of configs replaces this with `Fsync`.
            durability: Durability::FsyncIfAlone,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            cleanup_policy: CleanupPolicy { delete: true, compact: false },
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 60 * 60 * 1000,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: 60 * 60 * 1000,
            max_decompressed_message_bytes: i32::MAX - 8,
            compression_type: CompressionType::Producer,
            compression_gzip_level: -1,
            compression_zstd_level: 3,
            min_insync_replicas: None,
            unclean_leader_election_enable: false,
            remote_storage_enable: false,
            remote_log_copy_disable: false,
            remote_log_delete_on_disable: false,
            local_retention_ms: -2,
            local_retention_bytes: -2,
            remote_copy_lag_ms: 0,
            remote_copy_lag_bytes: -1,
            tier_max_lag_ms: 60 * 60 * 1000,
            rolls_when_idle: false,
            compaction: Compaction::ByKey,
            produce_checks: None,
        }
    }
}
