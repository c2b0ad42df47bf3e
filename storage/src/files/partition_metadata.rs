//! The `partition.metadata` file, which stores the topic ID in a partition directory.
//!
//! A recreated topic has a new ID, which makes stale directories detectable. The format is Kafka's version 0: two
//! lines, without a final newline.
//!
//! The file is written when the directory is created. It is fsynced before any record is acknowledged as durable, unless
//! journal replay would restore it. After that replay, a directory with a missing or blank file and no recovery point
//! therefore holds no durably acknowledged records, and may belong to any earlier topic of that name.

use std::io;
use std::path::Path;

use protocol_codec::Uuid;
use thiserror::Error;

use crate::files::if_exists;
use crate::fs::{Fs, OpenMode, read_file, read_salvaged, replace_file, rewrite_at, write_whole};

/// The name of the file.
pub const PARTITION_METADATA_FILE: &str = "partition.metadata";
const FILE_BYTES_MAX: u64 = 4096;
/// Two random IDs never differ in as few bytes as one damaged character of the file changes.
const DAMAGED_ID_BYTES_MAX: usize = 2;

/// An error reading a `partition.metadata` file.
#[derive(Debug, Error)]
pub enum PartitionMetadataError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is empty or all zeros: it was never written, or was lost in a power failure.
    #[error("blank")]
    Blank,
    #[error("malformed: '{text}'")]
    Malformed { text: String },
    #[error("unsupported version {version}, expected 0")]
    UnknownVersion { version: i32 },
}

/// Returns the contents of the file for a topic.
pub fn encode(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Parses the topic ID from the contents of the file.
///
/// # Errors
/// Fails if the file is blank or malformed, or its version is not 0.
pub fn decode(file: &[u8]) -> Result<Uuid, PartitionMetadataError> {
    if file.iter().all(|byte| *byte == 0) {
        return Err(PartitionMetadataError::Blank);
    }
    let text = String::from_utf8_lossy(file);
    let malformed = || PartitionMetadataError::Malformed { text: text.chars().take(80).collect() };
    let mut lines = text.lines();
    let version = lines.next().and_then(|line| line.strip_prefix("version:"));
    let version = version.and_then(|value| value.trim().parse().ok()).ok_or_else(malformed)?;
    if version != 0 {
        return Err(PartitionMetadataError::UnknownVersion { version });
    }
    let topic_id = lines.next().and_then(|line| line.strip_prefix("topic_id:"));
    topic_id
        .and_then(|value| value.trim().parse().ok())
        .filter(|id: &Uuid| !id.is_zero())
        .ok_or_else(malformed)
}

/// Returns whether `found` is `expected` or a damaged form of it, and not the ID of another topic.
pub fn is_same_topic(found: Uuid, expected: Uuid) -> bool {
    let pairs = found.as_bytes().iter().zip(expected.as_bytes());
    pairs.filter(|(found, expected)| found != expected).count() <= DAMAGED_ID_BYTES_MAX
}

/// Reads the topic ID of the partition directory `dir`. Returns `None` if the file is missing.
///
/// # Errors
/// An I/O error, or an error of [`decode`].
pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Option<Uuid>, PartitionMetadataError> {
    let file = if_exists(read_file(fs, &dir.join(PARTITION_METADATA_FILE), FILE_BYTES_MAX))?;
    file.as_deref().map(decode).transpose()
}

/// Writes the file without an fsync. The partition's first flush calls [`sync`].
///
/// # Errors
/// Returns any I/O error.
pub fn write(fs: &dyn Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    let file = fs.open(&dir.join(PARTITION_METADATA_FILE), OpenMode::Create)?;
    write_whole(&*file, encode(topic_id).as_bytes())
}

/// Writes the `topic_id` that was read from the file again, without an fsync. See [`rewrite_at`].
///
/// # Errors
/// Returns any I/O error.
pub fn rewrite(fs: &dyn Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    let file = fs.open(&dir.join(PARTITION_METADATA_FILE), OpenMode::ReadWrite)?;
    rewrite_at(&*file, encode(topic_id).as_bytes(), 0)
}

/// Durably writes the file, for a directory that may already hold durable records.
///
/// # Errors
/// Returns any I/O error.
pub fn adopt(fs: &dyn Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    replace_file(fs, &dir.join(PARTITION_METADATA_FILE), encode(topic_id).as_bytes())
}

/// Fsyncs the file if it exists. If it is blank, writes `topic_id` to it: the kernel forgets the write error of a closed
/// file when it evicts the file.
///
/// # Errors
/// Returns any other I/O error.
pub fn sync(fs: &dyn Fs, dir: &Path, topic_id: Option<Uuid>) -> io::Result<()> {
    let opened = fs.open(&dir.join(PARTITION_METADATA_FILE), OpenMode::ReadWrite);
    let Some(file) = if_exists(opened)? else { return Ok(()) };
    if let Some(topic_id) = topic_id {
        let mut first = [0];
        read_salvaged(&*file, &mut first, 0)?;
        if first == [0] {
            write_whole(&*file, encode(topic_id).as_bytes())?;
        }
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    const KAFKA_FILE: &str = "version: 0\ntopic_id: f9rIx6RvQ4WlvTczMyPI7A";

    #[test]
    fn matches_kafka_format() {
        let fs = MemFs::new();
        let dir = Path::new("/logs/t-0");
        fs.create_dir_all(dir).unwrap();
        assert!(read(&fs, dir).unwrap().is_none());
        let id = decode(KAFKA_FILE.as_bytes()).unwrap();
        assert_eq!(encode(id), KAFKA_FILE);
        sync(&fs, dir, None).unwrap();
        write(&fs, dir, id).unwrap();
        assert_eq!(read(&fs, dir).unwrap(), Some(id));
    }

    #[test]
    fn reports_corruption() {
        for blank in ["", "\u{0}\u{0}"] {
            assert!(matches!(decode(blank.as_bytes()), Err(PartitionMetadataError::Blank)));
        }
        for bad in [
            "version: 0",
            "version: 0\ntopic_id: x",
            "topic_id: f9rIx6RvQ4WlvTczMyPI7A",
            "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA",
            "\u{0}version: 0",
        ] {
            assert!(
                matches!(decode(bad.as_bytes()), Err(PartitionMetadataError::Malformed { .. })),
                "{bad:?}"
            );
        }
        assert!(matches!(
            decode(b"version: 1\ntopic_id: f9rIx6RvQ4WlvTczMyPI7A"),
            Err(PartitionMetadataError::UnknownVersion { version: 1 })
        ));
    }
}
