//! Inspection, verification and repair of log directories.
//!
//! Files of any size are read sequentially through a window. Only a repair writes or locks anything, so the other tools
//! can run next to a broker. Corruption is reported and never causes a panic.
//!
//! | module | purpose |
//! |---|---|
//! | `file_kind` | identifies a file by its name |
//! | [`batches`] | reads `.log` files and metadata snapshots |
//! | [`index_entries`] | reads `.index`, `.timeindex` and `.txnindex` files |
//! | [`verify`] | `barnabas log verify`: checks every byte of a directory |
//! | [`scrub`] | checks sealed files slowly inside a running broker |
//! | [`repair`] | `barnabas storage repair`: truncates corrupt logs and saves the removed bytes |
//! | [`info`] | `barnabas storage info`: summarizes a directory |
//! | [`survey`], [`batch_file`], [`kafka_metadata`] | read a Kafka directory for an import |

pub mod batch_file;
pub mod batches;
mod file_kind;
pub mod index_entries;
pub mod info;
pub mod kafka_metadata;
pub mod repair;
pub mod scrub;
pub mod survey;
pub mod verify;

pub use file_kind::FileKind;
pub(crate) use file_kind::{OFFSET_CHECKPOINTS, list_log_dir, list_logs};
