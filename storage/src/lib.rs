//! Local storage of partition logs, in Kafka's file formats and directory layout.
//!
//! The modules are layered. Each uses only those of earlier layers and of its own, without a cycle:
//!
//! | layer | module | purpose |
//! |---|---|---|
//! | files | [`fs`] | the file system abstraction, from the `storage-fs` crate |
//! | | [`files`] | names and formats of the small files in log and partition directories |
//! | | [`data_dirs`] | locking, validation, formatting and health of a node's directories |
//! | | [`leader_epoch_cache`], [`producer_state`] | the state that derives from the batches |
//! | | `segment` | a file of batches, its indexes, its reader and verifier, and the cache of open files |
//! | | `producers` | producer snapshots, and replaying the log to rebuild the producer state |
//! | | [`journal`] | the redo journal, which makes many small appends durable with one fsync |
//! | parts of a log | `log_state` | its state in memory |
//! | | [`commit`] | the group commit of a log directory, and its threads |
//! | | `segment_change`, `append_rules` | the descriptions of a change and of an append |
//! | | `partition_dir` | the order in which its files are written and removed, and full disks |
//! | | `log_segments` | reading |
//! | the log | [`log`] | the owner of these parts and of all their locks: append, read, roll, flush, and applying a change |
//! | its siblings | [`lag`], [`page_cache`], [`timestamps`], [`transactions`], [`mirroring`] | lookups |
//! | | [`truncation`], [`tiering`], [`retention`] | the changes, each computed from the segments |
//! | | [`remote`] | the formats of tiered storage: object keys, manifests and footers |
//! | | `cleaner`, [`repair`] | the changes that rewrite segments |
//! | | `checkpoint`, [`recovery`] | saving the state of a log, and loading it |
//! | | `idle_producers`, `log_copy` | evicting producers; copying a log to another log directory |
//! | a node | [`log_manager`] | all logs, across the log directories |
//! | | [`inspect`] | inspection, verification and repair of files |
//!
//! All of them may use the utilities [`TopicPartition`], [`platform`], [`random_id`], [`RateLimiter`], `delay`,
//! `isolate`, `lazy_box`, [`lock`] and `threads`.
//!
//! Invariants of the crate:
//!
//! - The crate uses no network or async runtime. The current time is a parameter, and a clock only times disk work.
//! - All disk access goes through [`fs::Fs`] and [`fs::File`].
//! - Data read from disk is untrusted. Corruption is an error with a file and position, never a panic or a silent
//!   truncation of acknowledged data.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic))]
#![deny(clippy::todo, clippy::unimplemented)]

mod append_rules;
mod checkpoint;
mod cleaner;
pub mod commit;
pub mod data_dirs;
mod delay;
pub mod files;
mod idle_producers;
pub mod inspect;
pub mod journal;
pub mod lag;
mod lazy_box;
pub mod leader_epoch_cache;
pub mod lock;
pub mod log;
mod log_copy;
pub mod log_manager;
mod log_segments;
mod log_state;
pub mod mirroring;
pub mod page_cache;
mod partition_dir;
pub mod producer_state;
mod producers;
#[cfg(test)]
mod property_tests;
pub mod random_id;
mod rate_limiter;
pub mod recovery;
pub mod remote;
pub mod repair;
pub mod retention;
mod segment;
mod segment_change;
mod threads;
pub mod tiering;
pub mod timestamps;
pub mod transactions;
pub mod truncation;

pub use append_rules::error::{AppendError, FollowerAppendError};
pub use append_rules::fetched::FollowerAppendInfo;
pub use append_rules::{AppendInfo, AppendTime, EndTransaction, RequiredAcks};
pub use cleaner::key_hash::KeyHasher;
pub use cleaner::stream::{
    DirtyRange, FilteredBatches, KeyMapper, StreamError, StreamFilter, group_remote_segments,
};
pub use cleaner::{CleanerStatus, may_be_compacted, usable_cleaner_threads};
pub use clock_reading::ClockReading;
pub use commit::deferred_wakes::{wake_or_defer, with_deferred_wakes};
pub use commit::scope::{GroupCommitScope, with_group_commit};
pub use data_dirs::log_dir::LogDir;
pub use data_dirs::{DataDirs, DataDirsConfig, DataDirsError, LockedDirs, MetadataLocation};
pub use fs::FileRegion;
pub use inspect::scrub::{ScrubConfig, Scrubber};
pub use isolate::catch_panic;
pub use journal::JournalError;
pub use log::{CloseError, DeleteRecordsError, Log, LogJob};
pub use log_manager::{
    AllowedLoss, CleanerClock, CreateLogError, LogManager, LogManagerConfig, MoveLogError,
    Placement, RecoveryReport, Reopening, TickReport, Truncation,
};
pub use log_segments::transactions::CommittedRead;
pub use log_segments::{LogSlices, ReadError};
pub use log_state::commit_state::CommitLimit;
pub use log_state::lifecycle::Unwritable;
pub use log_state::start_offsets::RemoteRange;
pub use log_state::stored_offsets::START_OFFSETS_FILES;
pub use log_state::views::ReplicationView;
pub use log_state::waiters::{
    AdvancedOffset, Durable, DurableCallback, NotDurable, OffsetListener,
};
pub use partition_dir::location::LogContext;
pub use producer_state::admission::{Admission, Occupancy};
pub use producer_state::eviction::ProducerCount;
pub use producer_state::verification::{Verification, VerificationGuard, Verifications};
pub use producer_state::{
    MarkerAttempt, MarkerFence, MarkerTarget, ProducerBatch, ProducerCharge, TransactionVersion,
};
pub use protocol_codec::TopicPartition;
pub use rate_limiter::RateLimiter;
pub use recovery::holes::Hole;
pub use repair::Repaired;
pub use segment::SegmentError;
pub use segment::open_files::OpenFiles;
pub use segment::read_ahead::ReadAhead;
pub use segment_change::ChangeError;
pub use storage_fs::detached::spawn_detached;
pub use storage_fs::ensure_invariant;
pub use storage_fs::invariant::Violation;
use storage_fs::{clock_reading, isolate};

pub use storage_fs::{fs, platform, privacy};
pub use storage_types::{
    AbortedTxn, CleanerConfig, CleanupPolicy, Compaction, CompactionFilter, CompressionType,
    Durability, IsObsolete, LogConfig, Opaque, TimestampType,
};
pub use tiering::{Export, LocalSegment, RemoteAgreement, UploadedTransaction};
