//! Local storage of partition logs, in Kafka's file formats and directory layout.
//!
//! The modules are layered. Each uses only those listed before it:
//!
//! | module | purpose |
//! |---|---|
//! | [`fs`] | the file system abstraction, from the `storage-fs` crate |
//! | [`files`] | names and formats of the small files in log and partition directories |
//! | [`data_dirs`] | locking, validation, formatting and health of a node's directories |
//! | `segment` | a file of batches, its indexes, and the cache of open files |
//! | [`journal`] | the redo journal, which makes many small appends durable with one fsync |
//! | [`log`] | one partition's log: append, read, roll, flush, recovery, truncation, retention |
//! | [`remote`] | the formats of tiered storage: object keys, manifests and footers |
//! | `cleaner` | compaction of one log |
//! | [`log_manager`] | all logs of a node, across its log directories |
//! | [`inspect`] | inspection, verification and repair of files |
//!
//! All of them may use the utilities [`TopicPartition`], [`platform`], [`random_id`], [`RateLimiter`], `delay`,
//! `isolate`, `lazy_box` and `threads`.
//!
//! Invariants of the crate:
//!
//! - The crate uses no network or async runtime. The current time is a parameter, and a clock only times disk work.
//! - All disk access goes through [`fs::Fs`] and [`fs::File`].
//! - Data read from disk is untrusted. Corruption is an error with a file and position, never a panic or a silent
//!   truncation of acknowledged data.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic))]
#![deny(clippy::todo, clippy::unimplemented)]

mod cleaner;
pub mod data_dirs;
mod delay;
pub mod files;
pub mod inspect;
pub mod journal;
mod lazy_box;
pub mod leader_epoch_cache;
pub mod log;
pub mod log_manager;
pub mod producer_state;
#[cfg(test)]
mod property_tests;
pub mod random_id;
mod rate_limiter;
pub mod remote;
mod segment;
mod threads;

pub use cleaner::key_hash::KeyHasher;
pub use cleaner::stream::{
    DirtyRange, FilteredBatches, KeyMapper, StreamError, StreamFilter, group_remote_segments,
};
pub use cleaner::{CleanerStatus, usable_cleaner_threads};
pub use clock_reading::ClockReading;
pub use data_dirs::log_dir::LogDir;
pub use data_dirs::{DataDirs, DataDirsConfig, DataDirsError, LockedDirs, MetadataLocation};
pub use fs::FileRegion;
pub use inspect::scrub::{ScrubConfig, Scrubber};
pub use isolate::catch_panic;
pub use journal::JournalError;
pub use log::append::{AppendError, AppendInfo, AppendTime, RequiredAcks};
pub use log::deferred_wakes::{wake_or_defer, with_deferred_wakes};
pub use log::export::{Export, LocalSegment};
pub use log::group_commit::{GroupCommitScope, with_group_commit};
pub use log::job::LogJob;
pub use log::lost_markers::UploadedTransaction;
pub use log::read::{LogSlices, ReadError};
pub use log::repair::unopened::Hole;
pub use log::repair::{RepairLogError, Repaired};
pub use log::replication_view::ReplicationView;
pub use log::start::file::START_OFFSETS_FILES;
pub use log::tiering::{RemoteAgreement, RemoteRange};
pub use log::transactions::{CommittedRead, EndTransaction};
pub use log::waiters::{AdvancedOffset, Durable, NotDurable};
pub use log::{CommitLimit, Log};
pub use log_manager::cleaner_threads::CleanerClock;
pub use log_manager::{
    AllowedLoss, CreateLogError, LogManager, LogManagerConfig, MoveLogError, Placement,
    RecoveryReport, Reopening, TickReport, Truncation,
};
pub use producer_state::admission::{Admission, Occupancy, ProducerCharge};
pub use producer_state::eviction::ProducerCount;
pub use producer_state::verification::{Verification, VerificationGuard, Verifications};
pub use producer_state::{
    MarkerAttempt, MarkerFence, MarkerTarget, ProducerBatch, TransactionVersion,
};
pub use protocol_codec::TopicPartition;
pub use rate_limiter::RateLimiter;
pub use segment::SegmentError;
pub use storage_fs::detached::spawn_detached;
pub use storage_fs::ensure_invariant;
pub use storage_fs::invariant::Violation;
use storage_fs::{clock_reading, isolate};
pub use storage_fs::{fs, platform};
pub use storage_types::{
    AbortedTxn, CleanerConfig, CleanupPolicy, Compaction, CompactionFilter, CompressionType,
    Durability, IsObsolete, LogConfig, Opaque, TimestampType,
};
