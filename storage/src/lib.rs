//! One machine's partition logs on one machine's disks, in Kafka's own bytes and file names.
//!
//! A row of rooms, lowest first; each uses only those above it in this table:
//!
//! | room | is |
//! |---|---|
//! | [`fs`] | the disk seam: real, in memory, faulty |
//! | [`files`] | the small files of a log directory and of a partition's: names, bytes |
//! | [`data_dirs`] | a node's directories: locked, checked, formatted; the health of each |
//! | `segment` | batches in a file, its indexes, the descriptors that are kept open |
//! | [`journal`] | the redo journal of a log directory: many small durable appends for one sync |
//! | [`log`] | one partition's log: append, read, roll, sync, recover, truncate, retention |
//! | `cleaner` | compaction of one log |
//! | [`log_manager`] | all logs of a node, over its log directories |
//! | [`inspect`] | looking at files without trusting them, and repairing them |
//!
//! Small things that all of them may use: [`TopicPartition`], [`random_id`], `delay` (by a clock that may
//! be set), `isolate` (a panic ends one piece of work, not its thread).
//!
//! Invariants of the crate:
//!
//! - Nothing here knows of the network, of async, or of a clock: the time is a parameter.
//! - Every access to a disk goes through [`fs::Fs`] and [`fs::File`].
//! - Bytes that come from a disk are never trusted: damage is an error that names file and
//!   position, never a panic and never a silent cut in the middle of acknowledged data.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic))]
#![deny(clippy::todo, clippy::unimplemented)]

mod cleaner;
pub mod data_dirs;
mod delay;
pub mod files;
pub mod fs;
pub mod inspect;
mod isolate;
pub mod journal;
pub mod log;
pub mod log_manager;
#[cfg(test)]
mod proofs;
pub mod random_id;
mod segment;
pub mod topic_partition;

pub use cleaner::{CleanerConfig, CleanerStatus};
pub use data_dirs::log_dir::LogDir;
pub use data_dirs::{DataDirs, DataDirsConfig, DataDirsError, LockedDirs, MetadataHome};
pub use inspect::scrub::{ScrubConfig, Scrubber};
pub use isolate::attempt;
pub use journal::JournalError;
pub use log::Log;
pub use log::append::{AppendError, Appended, RequiredAcks};
pub use log::config::{CleanupPolicy, CompressionType, LogConfig, TimestampType};
pub use log::high_watermark::{Committed, Durable, NotDurable};
pub use log::producer_state::admission::Admission;
pub use log::producer_state::verification::{Verification, VerificationGuard, Verifications};
pub use log::producer_state::{
    MarkerAttempt, MarkerFence, MarkerTarget, ProducerBatch, TransactionVersion,
};
pub use log::read::{FileRegion, ReadError, Slices};
pub use log::together::together;
pub use log::transactions::{CommittedRead, EndTransaction};
pub use log_manager::cleaner_threads::CleanerClock;
pub use log_manager::{
    CreateLogError, LogManager, LogManagerConfig, Placement, RecoveryReport, TickReport, Truncation,
};
pub use segment::SegmentError;
pub use segment::index::txn::AbortedTxn;
pub use topic_partition::TopicPartition;
