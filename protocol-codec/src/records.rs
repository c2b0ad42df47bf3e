//! Record batches: the unit that producers send, logs store and consumers fetch.
//!
//! Only message format v2 (magic 2, KIP-98) is stored. Kafka 4.0 removed the older formats.
//!
//! | module | contents |
//! |---|---|
//! | [`header`] | the 61-byte batch header and its CRC-32C |
//! | [`batch`] | zero-copy batches, and splitting a buffer into batches |
//! | [`lookup`] | reading the records of any batch, and searching by timestamp |
//! | [`record`] | uncompressed records |
//! | [`builder`] | building a batch |
//! | [`compression`] | compression, and decompression in bounded memory |
//! | [`control`] | control batches, including transaction markers |
//! | [`legacy`] | converting the formats 0 and 1 that older brokers serve |
//! | [`stream`] | iterating over records of any size in bounded memory |
//! | [`validate`] | validation of produced batches |
//! | [`validated`] | a batch that may be appended |
//! | [`varint`] | the variable-length integers of records |
//!
//! This module does no I/O, reads no clock and retains only the slice of input that it was given. Every length and
//! count is checked against the remaining bytes before use.

pub mod batch;
pub mod builder;
pub mod compression;
pub mod control;
pub mod header;
pub mod legacy;
pub mod lookup;
pub mod record;
pub mod stream;
pub mod validate;
pub mod validated;
pub mod varint;

pub use batch::{Batch, BatchView, SplitError, split_batches};
pub use builder::{BatchBuilder, BuildError};
pub use header::{Attributes, BATCH_OVERHEAD, BatchError, BatchHeader, Compression, LOG_OVERHEAD};
pub use header::{TimestampType, crc32c};
pub use lookup::{PlainRecords, TimestampAndOffset};
pub use record::{Header, Headers, MalformedRecord, RecordIter, RecordView};
pub use stream::ReadError;
pub use validate::{
    CompressedCheck, ProduceRules, RecordError, RejectedRecord, RejectionReason, validate_produce,
    validate_produce_copying,
};
pub use validated::ValidatedBatch;
