//! Offset checkpoint files of a log directory, with one `topic partition offset` line per partition.
//!
//! A file with entries ends with their checksum, because a changed digit would skip recovery or compaction, or would delete,
//! revive or commit records. The checksum has the form of an entry, which Kafka ignores, and drops when it rewrites the file.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use protocol_codec::Offset;
use protocol_codec::topic_partition::{TopicPartition, is_legal_topic_name};
use thiserror::Error;

use super::{CheckpointError, CheckpointReader, CheckpointWriter};
use crate::fs::{Fs, read_file, replace_file};

/// The recovery points: the offset up to which each log has been flushed.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// The high watermarks, written by the broker's replication code.
pub const REPLICATION_CHECKPOINT: &str = "replication-offset-checkpoint";
/// The log start offsets that lie inside a log's first segment.
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
/// The offsets below which all replicas may delete their records. Kafka has no such file.
pub const CONFIRMED_START_CHECKPOINT: &str = "barnabas-confirmed-start-checkpoint";
/// The first dirty offset of each compacted log.
pub const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";

/// The beginning of the line with the checksum. No topic can have this name.
const CHECKSUM_PREFIX: &str = "barnabas:crc32c 0 ";

/// Enough for half a million lines with the longest topic names.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// An error reading a checkpoint file.
#[derive(Debug, Error)]
pub enum ReadCheckpointError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Corrupt(#[from] CheckpointError),
}

/// Serializes `offsets` as a checkpoint file.
fn encode(offsets: &BTreeMap<TopicPartition, Offset>) -> Vec<u8> {
    let has_checksum = !offsets.is_empty();
    let mut writer = CheckpointWriter::new(offsets.len() + usize::from(has_checksum));
    let mut crc = 0;
    for (partition, offset) in offsets {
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

/// Parses a file written by [`write()`] or Kafka. The last line for a partition wins.
///
/// # Errors
/// Fails if the header or any line is malformed, or if the file has a checksum that does not match.
pub fn decode(file: &[u8]) -> Result<HashMap<TopicPartition, Offset>, CheckpointError> {
    let mut reader = CheckpointReader::new(file)?;
    let mut offsets = HashMap::new();
    let mut computed = 0;
    while let Some(line) = reader.line()? {
        if let Some(stored) = line.text.strip_prefix(CHECKSUM_PREFIX) {
            let stored = stored.parse().map_err(|_| line.malformed())?;
            if stored != computed {
                return Err(CheckpointError::Checksum { stored, computed });
            }
        } else {
            let (partition, offset) = parse(line.text).ok_or_else(|| line.malformed())?;
            computed = extend_checksum(computed, &partition, offset);
            offsets.insert(partition, offset);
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

/// Reads the checkpoint `name` in the log directory `dir`. A missing file has no offsets.
///
/// # Errors
/// Fails if the file is unreadable or corrupt.
pub fn read(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
) -> Result<HashMap<TopicPartition, Offset>, ReadCheckpointError> {
    match read_file(fs, &dir.join(name), FILE_BYTES_MAX) {
        Ok(bytes) => Ok(decode(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(HashMap::new()),
        Err(error) => Err(error.into()),
    }
}

/// Atomically and durably replaces the checkpoint `name` in the log directory `dir`.
///
/// # Errors
/// Returns any I/O error.
pub fn write(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
    offsets: &BTreeMap<TopicPartition, Offset>,
) -> io::Result<()> {
    replace_file(fs, &dir.join(name), &encode(offsets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    fn offsets(pairs: &[(&str, i32, i64)]) -> BTreeMap<TopicPartition, Offset> {
        pairs.iter().map(|&(t, p, offset)| (TopicPartition::new(t, p), Offset(offset))).collect()
    }

    #[test]
    fn matches_kafka_format() {
        let some = offsets(&[("orders", 0, 42), ("__consumer_offsets", 49, i64::MAX)]);
        let lines = format!("__consumer_offsets 49 {}\norders 0 42\n", i64::MAX);
        assert!(encode(&some).starts_with(format!("0\n3\n{lines}{CHECKSUM_PREFIX}").as_bytes()));
        let text = format!("0\n2\n{lines}");
        assert_eq!(decode(text.as_bytes()).unwrap(), some.into_iter().collect());
        assert_eq!(encode(&BTreeMap::new()), b"0\n0\n");
        assert_eq!(decode(b"").unwrap(), HashMap::new(), "Kafka creates empty files");
    }

    #[test]
    fn no_flipped_bit_changes_an_offset() {
        let intact = encode(&offsets(&[("orders", 0, 42)]));
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(found) = decode(&bytes) {
                assert_eq!(found[&TopicPartition::new("orders", 0)], Offset(42), "bit {bit}");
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
        assert_eq!(
            read(&fs, dir, LOG_START_CHECKPOINT).unwrap().into_iter().collect::<BTreeMap<_, _>>(),
            some
        );
    }
}
