//! Encoding and decoding of Kafka's binary protocol. This crate does no I/O, reads no clock and applies no policy.
//!
//! | module | contents |
//! |---|---|
//! | [`wire`] | primitive types, lengths, arrays and tagged fields; the memory budget of a request |
//! | [`api_key`], [`error_code`] | the tables of API keys and error codes |
//! | [`codes`] | other protocol constants |
//! | [`frame`], [`header`] | framing, and request and response headers |
//! | [`messages`] | every request and response, generated from `schema/api/*.txt` |
//! | [`coordinator_records`] | the records of the internal topics, generated from `schema/` |
//! | [`metadata_records`] | the records of Kafka's metadata log, generated from `schema/cluster_metadata/` |
//! | [`data`] | structures inside byte fields and control records, generated from `schema/data/` |
//! | [`json`] | JSON output for file dumps |
//! | [`records`] | record batches |
//! | [`topic_partition`] | the names of topics and partitions |
//!
//! Invariants: no input causes a panic, every length and count is checked against the remaining bytes before use, and
//! no request allocates more than [`wire::allocation_limit`].

#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]

pub mod api_key;
pub mod codes;
pub mod coordinator_records;
pub mod data;
pub mod error_code;
pub mod frame;
pub mod header;
mod ids;
pub mod json;
pub mod messages;
pub mod metadata_records;
pub mod records;
#[cfg(feature = "serde")]
mod serde_impls;
mod string;
pub mod topic_partition;
mod uuid;
pub mod wire;

pub use api_key::ApiKey;
pub use error_code::ErrorCode;
pub use ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
pub use string::StrBytes;
pub use topic_partition::TopicPartition;
pub use uuid::{ParseUuidError, Uuid};
