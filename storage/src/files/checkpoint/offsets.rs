//! Offset checkpoint files of a log directory, with one `topic partition offset` line per partition.
//!
//! A file with entries ends with their checksum, because a changed digit would skip recovery or compaction, or would delete,
//! revive or commit records. The checksum has the form of an entry, which Kafka ignores, and drops when it rewrites the file.
//!
//! The topic IDs have that form too. Without them, an old copy of a file would apply to a new topic with the same name.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::{io, iter};

use protocol_codec::topic_partition::{TopicPartition, is_legal_topic_name};
use protocol_codec::{Offset, Uuid};
use thiserror::Error;

use super::{CheckpointError, CheckpointReader, CheckpointWriter};
use crate::files::partition_metadata::{self, is_same_topic};
use crate::fs::{Fs, read_file, replace_file};

/// The recovery points: the offset up to which each log has been flushed.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// The high watermarks, written by the broker's replication code.
pub const REPLICATION_CHECKPOINT: &str = "replication-offset-checkpoint";
/// The log start offsets that lie inside a log's first segment.
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
/// The first dirty offset of each compacted log.
pub const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";

/// The beginning of the line with the checksum. No topic can have this name.
const CHECKSUM_PREFIX: &str = "barnabas:crc32c 0 ";
/// The text before and after a topic ID, which applies to the entries up to the next such line.
const TOPIC_ID_PREFIX: &str = "barnabas:topic-id:";
const TOPIC_ID_SUFFIX: &str = " 0 0";

/// Enough for half a million topics with the longest names.
const FILE_BYTES_MAX: u64 = 160 << 20;

/// An error reading a checkpoint file.
#[derive(Debug, Error)]
pub enum ReadCheckpointError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Corrupt(#[from] CheckpointError),
}

/// The offset of one partition in a checkpoint file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub(crate) offset: Offset,
    /// Zero if Kafka wrote the entry, or if the log had no topic ID.
    topic_id: Uuid,
}

impl OffsetEntry {
    pub(crate) fn new(offset: Offset, topic_id: Option<Uuid>) -> Self {
        Self { offset, topic_id: topic_id.unwrap_or_default() }
    }

    /// Returns the offset, unless it is known to belong to a topic other than `topic_id`. A log with a damaged ID keeps
    /// its offsets, because recovery would otherwise truncate it at the first gap that compaction has left.
    pub(crate) fn offset_for(&self, topic_id: Option<Uuid>) -> Option<Offset> {
        let applies =
            self.topic_id.is_zero() || topic_id.is_none_or(|id| is_same_topic(id, self.topic_id));
        applies.then_some(self.offset)
    }
}

/// The contents of a checkpoint file.
pub(crate) type Offsets = BTreeMap<TopicPartition, OffsetEntry>;

/// Serializes `offsets` as a checkpoint file.
fn encode(offsets: &Offsets) -> Vec<u8> {
    let ids = || offsets.values().map(|entry| entry.topic_id);
    let id_changes = || ids().zip(iter::once(Uuid::ZERO).chain(ids())).map(|(id, last)| id != last);
    let id_lines = id_changes().filter(|has_new_id| *has_new_id).count();
    let has_checksum = !offsets.is_empty();
    let mut writer = CheckpointWriter::new(offsets.len() + id_lines + usize::from(has_checksum));
    let mut crc = 0;
    for ((partition, OffsetEntry { offset, topic_id }), has_new_id) in
        offsets.iter().zip(id_changes())
    {
        if has_new_id {
            writer.line(format_args!("{TOPIC_ID_PREFIX}{topic_id}{TOPIC_ID_SUFFIX}"));
            crc = crc32c::crc32c_append(crc, topic_id.as_bytes());
        }
        writer.line(format_args!("{} {} {offset}", partition.topic, partition.partition));
        crc = extend_checksum(crc, partition, *offset);
    }
    if has_checksum {
        writer.line(format_args!("{CHECKSUM_PREFIX}{crc}"));
    }
    writer.finish()
}

fn extend_checksum(crc: u32, partition: &TopicPartition, offset: Offset) -> u32 {
    let fields: [&[u8]; 3] =
        [partition.topic.as_bytes(), &partition.partition.to_be_bytes(), &offset.0.to_be_bytes()];
    fields.into_iter().fold(crc, crc32c::crc32c_append)
}

/// Parses the offsets in a file written by Barnabas or Kafka. The last line for a partition wins.
///
/// # Errors
/// Fails if the header or any line is malformed, or if the file has a checksum that does not match.
pub fn decode(file: &[u8]) -> Result<HashMap<TopicPartition, Offset>, CheckpointError> {
    Ok(without_ids(&decode_entries(file)?))
}

pub(crate) fn without_ids(offsets: &Offsets) -> HashMap<TopicPartition, Offset> {
    offsets.iter().map(|(partition, entry)| (partition.clone(), entry.offset)).collect()
}

fn decode_entries(file: &[u8]) -> Result<Offsets, CheckpointError> {
    let mut reader = CheckpointReader::new(file)?;
    let mut offsets = Offsets::new();
    let mut computed = 0;
    let mut topic_id = Uuid::ZERO;
    while let Some(line) = reader.line()? {
        if let Some(stored) = line.text.strip_prefix(CHECKSUM_PREFIX) {
            let stored = stored.parse().map_err(|_| line.malformed())?;
            if stored != computed {
                return Err(CheckpointError::Checksum { stored, computed });
            }
        } else if let Some(rest) = line.text.strip_prefix(TOPIC_ID_PREFIX) {
            let id = rest.strip_suffix(TOPIC_ID_SUFFIX).and_then(|id| id.parse().ok());
            topic_id = id.ok_or_else(|| line.malformed())?;
            computed = crc32c::crc32c_append(computed, topic_id.as_bytes());
        } else {
            let (partition, offset) = parse(line.text).ok_or_else(|| line.malformed())?;
            computed = extend_checksum(computed, &partition, offset);
            offsets.insert(partition, OffsetEntry { offset, topic_id });
        }
    }
    Ok(offsets)
}

fn parse(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut words = line.split_ascii_whitespace();
    let topic = words.next().filter(|topic| is_legal_topic_name(topic))?;
    let partition: i32 = words.next()?.parse().ok().filter(|partition| *partition >= 0)?;
    let offset = Offset::from_wire(words.next()?.parse().ok()?)?;
    words.next().is_none().then(|| (TopicPartition::new(topic, partition), offset))
}

/// Reads the checkpoint `name` in the log directory `dir`, without the offsets whose partition directory belongs to
/// another topic. A missing file has no offsets.
///
/// # Errors
/// Fails if the file is unreadable or corrupt.
pub fn read(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
) -> Result<HashMap<TopicPartition, Offset>, ReadCheckpointError> {
    let applicable = read_entries(fs, dir, name)?.into_iter().filter_map(|(partition, entry)| {
        let topic_id = partition_metadata::read(fs, &dir.join(partition.dir_name()));
        Some((partition, entry.offset_for(topic_id.unwrap_or_default())?))
    });
    Ok(applicable.collect())
}

/// Like [`read`], but returns all entries with their topic IDs, and reads no other file.
pub(crate) fn read_entries(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
) -> Result<Offsets, ReadCheckpointError> {
    match read_file(fs, &dir.join(name), FILE_BYTES_MAX) {
        Ok(bytes) => Ok(decode_entries(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Offsets::new()),
        Err(error) => Err(error.into()),
    }
}

/// Atomically and durably replaces the checkpoint `name` in the log directory `dir`.
///
/// # Errors
/// Returns any I/O error.
pub(crate) fn write(fs: &dyn Fs, dir: &Path, name: &str, offsets: &Offsets) -> io::Result<()> {
    replace_file(fs, &dir.join(name), &encode(offsets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    fn offsets(pairs: &[(&str, i32, i64)]) -> Offsets {
        let entry = |offset| OffsetEntry::new(Offset(offset), None);
        pairs.iter().map(|&(t, p, offset)| (TopicPartition::new(t, p), entry(offset))).collect()
    }

    fn with_topic_ids() -> Offsets {
        let mut some = offsets(&[("t", 0, 42), ("t", 1, 7), ("t", 2, 8)]);
        some.values_mut().take(2).for_each(|entry| entry.topic_id = Uuid::ONE);
        some
    }

    #[test]
    fn a_topic_id_applies_until_the_next_one() {
        let file = encode(&with_topic_ids());
        let lines = "0\n6\nbarnabas:topic-id:AAAAAAAAAAAAAAAAAAAAAQ 0 0\nt 0 42\nt 1 7\n\
                     barnabas:topic-id:AAAAAAAAAAAAAAAAAAAAAA 0 0\nt 2 8\nbarnabas:crc32c 0 ";
        assert!(file.starts_with(lines.as_bytes()));
        assert_eq!(decode_entries(&file), Ok(with_topic_ids()));
    }

    #[test]
    fn matches_kafka_format() {
        let some = offsets(&[("orders", 0, 42), ("__consumer_offsets", 49, i64::MAX)]);
        let lines = format!("__consumer_offsets 49 {}\norders 0 42\n", i64::MAX);
        assert!(encode(&some).starts_with(format!("0\n3\n{lines}{CHECKSUM_PREFIX}").as_bytes()));
        let text = format!("0\n2\n{lines}");
        assert_eq!(decode_entries(text.as_bytes()), Ok(some));
        assert_eq!(encode(&BTreeMap::new()), b"0\n0\n");
        assert_eq!(decode(b"").unwrap(), HashMap::new(), "Kafka creates empty files");
    }

    #[test]
    fn no_flipped_bit_changes_an_entry() {
        let intact = encode(&with_topic_ids());
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(mut found) = decode_entries(&bytes) {
                // A flipped colon turns the checksum into the entry of another topic.
                found.retain(|partition, _| !partition.topic.ends_with("crc32c"));
                assert_eq!(found, with_topic_ids(), "bit {bit}");
            }
        }
    }

    #[test]
    fn rejects_malformed_files() {
        for bad in [
            "0\n",
            "1\n1\nt 0 0\n",
            "0\n18446744073709551615\nt 0 0\n",
            "0\n99999999999999999999999\n",
            "0\n-1\n",
            "0\n0\nt 0 0\n",
            "0\n1\nt 0\n",
            "0\n1\nt 0 0 0\n",
            "0\n1\nt -1 0\n",
            "0\n1\nt 0 -1\n",
            "0\n1\nt 0 9223372036854775808\n",
            "0\n1\n../t 0 0\n",
            "0\n1\n\n",
        ] {
            assert!(decode(bad.as_bytes()).is_err(), "{bad:?}");
        }
        assert_eq!(decode(b"0\n1\n\xff 0 0\n"), Err(CheckpointError::NotText));
        let long = format!("0\n1\n{}\n", "x".repeat(100_000));
        let error = decode(long.as_bytes()).unwrap_err().to_string();
        assert!(error.len() < 200, "{error}");
    }

    #[test]
    fn a_missing_file_has_no_offsets() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        assert!(read(&fs, dir, LOG_START_CHECKPOINT).unwrap().is_empty());
        let some = offsets(&[("t", 0, 1)]);
        write(&fs, dir, LOG_START_CHECKPOINT, &some).unwrap();
        fs.crash();
        assert_eq!(read_entries(&fs, dir, LOG_START_CHECKPOINT).unwrap(), some);
    }
}
