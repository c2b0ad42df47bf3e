//! The format of backups.
//!
//! ```text
//! backup := magic "BNBKUP" (6), format u16 (2), length u64, JSON (length bytes), attachment, crc32c u32 of all before it
//! ```
//!
//! All integers are little-endian. The attachment of a metadata backup is a snapshot of the image. That of a schedule
//! partition is the value of a progress record, followed by record batches. That of a feature's topic is the feature's
//! data. Other backups have none.

use std::collections::BTreeMap;

use broker_schedule::format::Progress;
use bytes::Bytes;
use controller::MetadataImage;
use controller::encoding::RecordError;
use controller::image::features::BARNABAS_VERSION;
use controller::raft::snapshot::{self, SnapshotError};
use controller::state::features::supported_level;
use protocol_codec::Uuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::RestoreError;

const MAGIC: &[u8; 6] = b"BNBKUP";
const FORMAT: u16 = 2;

/// Broker defaults by the name of their topic config.
pub(crate) type TopicDefaults = BTreeMap<String, String>;

/// The topic ID, the partition index and the high watermark of partitions.
pub(crate) type HighWatermarks = Vec<(Uuid, i32, i64)>;

/// The configs of the broker that wrote a metadata backup.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetadataHeader {
    pub(crate) topic_defaults: TopicDefaults,
    /// The time between two ownership checks.
    pub(crate) owner_check_interval_ms: u64,
}

/// Encodes a metadata backup.
pub(crate) fn encode_metadata(
    image: &MetadataImage,
    header: &MetadataHeader,
) -> Result<Bytes, RestoreError> {
    encode_with(header, &snapshot::encode(image))
}

/// Decodes the metadata backup with this key.
///
/// The backup's level of `barnabas.version` is the version of the whole bucket. At a higher level, the bucket may have
/// objects that this release would overlook, because it skips the keys that it cannot parse.
pub(crate) fn decode_metadata(
    key: &str,
    bytes: &[u8],
) -> Result<(MetadataImage, MetadataHeader), RestoreError> {
    let (header, attachment): (MetadataHeader, _) = split(key, bytes)?;
    let newer = |reason| RestoreError::NewerRelease { key: key.to_owned(), reason };
    let image = snapshot::decode(attachment).map_err(|error| match error {
        SnapshotError::OtherFormat(format) => newer(format!("its snapshot has format {format}")),
        SnapshotError::Record(RecordError::NewerRecord(reason)) => newer(reason),
        other => corrupt(key, other.to_string()),
    })?;
    let level = image.features.level(BARNABAS_VERSION);
    let max = supported_level(BARNABAS_VERSION);
    if level > max {
        return Err(newer(format!(
            "it has {BARNABAS_VERSION} {level}, but this release supports it up to level {max}"
        )));
    }
    Ok((image, header))
}

/// Encodes a backup of offsets.
pub(crate) fn encode(value: &impl Serialize) -> Result<Bytes, RestoreError> {
    encode_with(value, &[])
}

/// Decodes the backup of offsets with this key.
pub(crate) fn decode<T: DeserializeOwned>(key: &str, bytes: &[u8]) -> Result<T, RestoreError> {
    split(key, bytes).map(|(value, _)| value)
}

#[derive(Serialize, Deserialize)]
struct ScheduleHeader {
    progress_bytes: usize,
}

/// Encodes one part of the backup of a schedule partition.
pub(crate) fn encode_schedule(progress: &[u8], batches: &[u8]) -> Result<Bytes, RestoreError> {
    encode_with(&ScheduleHeader { progress_bytes: progress.len() }, &[progress, batches].concat())
}

/// Returns the progress and the record batches of the part with this key.
pub(crate) fn decode_schedule(key: &str, bytes: &Bytes) -> Result<(Progress, Bytes), RestoreError> {
    let (header, attachment): (ScheduleHeader, _) = split(key, bytes)?;
    let parts = attachment.split_at_checked(header.progress_bytes);
    let (progress, batches) = parts.ok_or_else(|| corrupt(key, "it is truncated".to_owned()))?;
    let progress = Progress::decode(progress).map_err(|error| corrupt(key, error.to_string()))?;
    Ok((progress, bytes.slice_ref(batches)))
}

#[derive(Serialize, Deserialize)]
struct TopicHeader {
    end_offset: i64,
}

/// Encodes the backup of a feature's topic.
pub(crate) fn encode_topic(end_offset: i64, data: &[u8]) -> Result<Bytes, RestoreError> {
    encode_with(&TopicHeader { end_offset }, data)
}

/// Returns the end offset and the data of the backup of a feature's topic with this key.
pub(crate) fn decode_topic(key: &str, bytes: &Bytes) -> Result<(i64, Bytes), RestoreError> {
    let (header, data): (TopicHeader, _) = split(key, bytes)?;
    Ok((header.end_offset, bytes.slice_ref(data)))
}

fn encode_with(value: &impl Serialize, attachment: &[u8]) -> Result<Bytes, RestoreError> {
    let json =
        serde_json::to_vec(value).map_err(|error| RestoreError::Internal(error.to_string()))?;
    let format = FORMAT.to_le_bytes();
    let length = (json.len() as u64).to_le_bytes();
    let mut out = [&MAGIC[..], &format[..], &length[..], &json[..], attachment].concat();
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_le_bytes());
    Ok(out.into())
}

fn split<'a, T: DeserializeOwned>(
    key: &str,
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), RestoreError> {
    let truncated = || corrupt(key, format!("it is truncated at {} bytes", bytes.len()));
    let (body, stored) = bytes.split_last_chunk::<4>().ok_or_else(truncated)?;
    let stored = u32::from_le_bytes(*stored);
    let computed = crc32c::crc32c(body);
    if stored != computed {
        return Err(corrupt(
            key,
            format!("its checksum is {computed:08x} but should be {stored:08x}"),
        ));
    }
    let rest = body
        .strip_prefix(MAGIC)
        .ok_or_else(|| corrupt(key, "it is not a Barnabas backup".to_owned()))?;
    let (format, rest) = rest.split_first_chunk::<2>().ok_or_else(truncated)?;
    let format = u16::from_le_bytes(*format);
    if format != FORMAT {
        return Err(RestoreError::OtherFormat {
            key: key.to_owned(),
            found: format,
            expected: FORMAT,
        });
    }
    let (length, rest) = rest.split_first_chunk::<8>().ok_or_else(truncated)?;
    let length = usize::try_from(u64::from_le_bytes(*length)).map_err(|_| truncated())?;
    let (json, attachment) = rest.split_at_checked(length).ok_or_else(truncated)?;
    Ok((serde_json::from_slice(json).map_err(|error| corrupt(key, error.to_string()))?, attachment))
}

fn corrupt(key: &str, reason: String) -> RestoreError {
    RestoreError::Corrupt { key: key.to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let defaults = TopicDefaults::from([("retention.ms".to_owned(), "-1".to_owned())]);
        let image = MetadataImage { cluster_id: Some("c".into()), ..MetadataImage::default() };
        let header = MetadataHeader { topic_defaults: defaults, owner_check_interval_ms: 1 };
        let bytes = encode_metadata(&image, &header).unwrap();
        assert_eq!(decode_metadata("k", &bytes).unwrap(), (image, header));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_metadata("k", &flipped).is_err(), "bit {bit}");
            assert!(decode_metadata("k", &bytes[..bit / 8]).is_err(), "length {}", bit / 8);
        }
    }

    #[test]
    fn other_formats_are_rejected() {
        let mut bytes = encode(&1).unwrap().to_vec();
        bytes.truncate(bytes.len() - 4);
        bytes[MAGIC.len()] = 3;
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        let error = decode::<i32>("k", &bytes).unwrap_err().to_string();
        assert!(error.contains("has format 3, but this release reads format 2"), "{error}");
    }
}
