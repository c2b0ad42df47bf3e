//! The configs and identifiers that the storage engine shares with the metadata and the config parser.
//!
//! They are separate from `storage`, which re-exports them, so that a change to the engine does not rebuild the
//! controller and the crates above it.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod aborted_txn;
mod cleaner_config;
mod log_config;
pub mod object_key;
mod policy;

pub use aborted_txn::AbortedTxn;
pub use cleaner_config::CleanerConfig;
pub use log_config::{CleanupPolicy, CompressionType, Durability, LogConfig};
pub use policy::{Compaction, CompactionFilter, IsObsolete, Opaque};
pub use protocol_codec::records::TimestampType;
