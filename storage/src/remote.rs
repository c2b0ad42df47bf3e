//! The formats of tiered storage. This module performs no I/O.
//!
//! A remote segment consists of Kafka record batches and a footer, and is stored as parts of [`PART_BYTES`]:
//!
//! ```text
//! record batches | index and aborted transactions | producer snapshot
//! ```
//!
//! A [`Manifest`] lists the remote segments of one partition. Objects are immutable, and their contents are untrusted:
//! decoding verifies a checksum, and allocates no more than a small multiple of the input size.
//!
//! | file | contents |
//! |---|---|
//! | `envelope.rs` | the header with the format version and the checksum |
//! | `segment.rs` | the description of a remote segment, and the mapping of its bytes to parts |
//! | `manifest.rs` | the segments and leader epochs of a partition |
//! | `footer.rs` | the index of a segment: lookups and block checksums |
//! | `builder.rs` | building a footer from record batches |

mod builder;
mod envelope;
mod footer;
mod manifest;
mod segment;
#[cfg(test)]
mod tests;

pub use builder::FooterBuilder;
pub use envelope::FormatError;
pub use footer::{Block, Footer, find_timestamp};
pub use manifest::Manifest;
pub use segment::{BLOCK_BYTES, PART_BYTES, PartRange, RemoteSegment, part_ranges};
pub use storage_types::object_key::{
    ObjectId, ObjectKey, ObjectKind, TOPICS_PREFIX, partition_prefix, topic_prefix,
};
