//! The encoding of metadata records, on disk and between controllers.
//!
//! ```text
//! entry := format u8 (2), kind u8 (0: records, 1: voters), record*
//! ```
//!
//! Each record is one MessagePack value that serde derives from [`MetadataRecord`], with the names of its variants and
//! fields. A reader rejects a name that it does not know, because a node that skipped it would diverge from the others.

use std::sync::Arc;

use serde::Deserialize;

use crate::image::record::MetadataRecord;
use crate::image::voters::VoterSet;

const FORMAT: u8 = 2;

/// The header of an ordinary entry.
const RECORDS_HEADER: [u8; 2] = [FORMAT, 0];

/// The header of an entry that changes the voters. Raft must act on such an entry.
const VOTERS_HEADER: [u8; 2] = [FORMAT, 1];

/// An error while decoding a log entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error(
        "the entry has format {0}, but this release reads format {FORMAT}; run the release that wrote it"
    )]
    OtherFormat(u8),
    #[error("a record was written by a newer release ({0}); upgrade this node")]
    NewerRecord(String),
    #[error("the entry is corrupt: {0}")]
    Corrupt(String),
}

impl From<rmp_serde::decode::Error> for RecordError {
    fn from(error: rmp_serde::decode::Error) -> Self {
        match error {
            // The value is valid MessagePack, but not a record that this release knows.
            rmp_serde::decode::Error::Syntax(reason) => Self::NewerRecord(reason),
            other => Self::Corrupt(other.to_string()),
        }
    }
}

/// Encodes records as a log entry.
pub fn encode_entry(records: &[MetadataRecord]) -> Vec<u8> {
    let mut out = RECORDS_HEADER.to_vec();
    for record in records {
        encode_record(record, &mut out);
    }
    out
}

/// Decodes the records of a log entry.
///
/// # Errors
/// [`RecordError`] if the entry is corrupt or requires another release.
pub fn decode_entry(bytes: &[u8]) -> Result<Vec<MetadataRecord>, RecordError> {
    decode_records(strip_header(bytes, RECORDS_HEADER)?).collect()
}

/// Encodes an entry that sets the members of the quorum.
pub(crate) fn encode_voters_entry(voters: &Arc<VoterSet>) -> Vec<u8> {
    let mut out = VOTERS_HEADER.to_vec();
    encode_record(&MetadataRecord::Voters(voters.clone()), &mut out);
    out
}

/// Returns whether `bytes` is an entry that changes the voters.
pub(crate) fn is_voters_entry(bytes: &[u8]) -> bool {
    bytes.starts_with(&VOTERS_HEADER)
}

/// Decodes the quorum members from an entry that changes the voters.
///
/// # Errors
/// [`RecordError`] if the entry is of another kind, is corrupt or requires another release.
pub fn decode_voters_entry(bytes: &[u8]) -> Result<Arc<VoterSet>, RecordError> {
    match decode_records(strip_header(bytes, VOTERS_HEADER)?).next().transpose()? {
        Some(MetadataRecord::Voters(voters)) if !voters.is_empty() => Ok(voters),
        _ => Err(RecordError::Corrupt("it changes the voters, but lists none".to_owned())),
    }
}

fn strip_header(entry: &[u8], header: [u8; 2]) -> Result<&[u8], RecordError> {
    match entry.first() {
        Some(&format) if format != FORMAT => Err(RecordError::OtherFormat(format)),
        Some(_) | None => entry
            .strip_prefix(&header)
            .ok_or_else(|| RecordError::Corrupt(format!("it does not start with {header:?}"))),
    }
}

/// Appends one record to a sequence of records.
#[expect(clippy::expect_used, reason = "records are plain data, and writing to a Vec cannot fail")]
pub(crate) fn encode_record(record: &MetadataRecord, out: &mut Vec<u8>) {
    rmp_serde::encode::write_named(out, record).expect("a record is serializable");
}

/// Decodes a sequence of records that has no header. The items after an error are meaningless.
pub(crate) fn decode_records(
    mut bytes: &[u8],
) -> impl Iterator<Item = Result<MetadataRecord, RecordError>> {
    std::iter::from_fn(move || (!bytes.is_empty()).then(|| decode_record(&mut bytes)))
}

fn decode_record(bytes: &mut &[u8]) -> Result<MetadataRecord, RecordError> {
    Ok(MetadataRecord::deserialize(&mut rmp_serde::Deserializer::new(bytes))?)
}

#[cfg(test)]
mod tests;
