//! The clean shutdown marker `.kafka_cleanshutdown` in each log directory.
//!
//! It means that all data was fsynced, so recovery can be skipped. The format is Kafka's:
//! `{"version":0,"brokerEpoch":N}`. The epoch proves to the controller that the last shutdown was clean (KIP-966). The
//! marker is durably deleted before any append.

use std::io;
use std::path::Path;

use crate::files::if_exists;
use crate::fs::{Fs, read_file, replace_file};

/// The file name of the marker.
pub const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
const FILE_BYTES_MAX: u64 = 4096;

/// The contents of a clean shutdown marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch at shutdown. Older Kafka versions do not record it.
    pub broker_epoch: Option<i64>,
}

/// Writes the marker. Everything else in `dir` must already be durable.
///
/// # Errors
/// Returns any I/O error.
pub fn write(fs: &dyn Fs, dir: &Path, broker_epoch: i64) -> io::Result<()> {
    let content = format!(r#"{{"version":0,"brokerEpoch":{broker_epoch}}}"#);
    replace_file(fs, &dir.join(CLEAN_SHUTDOWN_FILE), content.as_bytes())
}

/// Reads the marker of `dir`, if any. Unparsable content is ignored, because older Kafka markers are empty.
///
/// # Errors
/// Fails if the marker exists but cannot be read.
pub fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<CleanShutdown>> {
    let file = match if_exists(read_file(fs, &dir.join(CLEAN_SHUTDOWN_FILE), FILE_BYTES_MAX)) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(Vec::new()),
        file => file?,
    };
    Ok(file.map(|bytes| CleanShutdown { broker_epoch: parse_broker_epoch(&bytes) }))
}

/// Durably deletes the marker of `dir`, if any.
///
/// # Errors
/// Returns any I/O error.
pub fn remove(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    if_exists(fs.remove_file(&dir.join(CLEAN_SHUTDOWN_FILE)))?.map_or(Ok(()), |()| fs.sync_dir(dir))
}

fn parse_broker_epoch(json: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(json).ok()?;
    let (_, value) = text.split_once(r#""brokerEpoch""#)?;
    let value = value.trim_start().strip_prefix(':')?.trim_start();
    let is_number = |c: char| c.is_ascii_digit() || c == '-';
    let end = value.find(|c| !is_number(c)).unwrap_or(value.len());
    value.get(..end)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    #[test]
    fn writes_reads_and_removes_marker() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        assert_eq!(read(&fs, dir).unwrap(), None);
        write(&fs, dir, 42).unwrap();
        fs.crash();
        assert_eq!(read(&fs, dir).unwrap(), Some(CleanShutdown { broker_epoch: Some(42) }));
        remove(&fs, dir).unwrap();
        remove(&fs, dir).unwrap();
        fs.crash();
        assert_eq!(read(&fs, dir).unwrap(), None);
    }

    #[test]
    fn parses_kafka_marker() {
        let epoch = |json: &str| parse_broker_epoch(json.as_bytes());
        assert_eq!(epoch(r#"{"version":0,"brokerEpoch":42}"#), Some(42));
        assert_eq!(epoch(r#"{ "brokerEpoch" : -1 , "other": [1] }"#), Some(-1));
        for other in ["", "{}", r#"{"brokerEpoch":null}"#, r#"{"brokerEpoch":}"#, "\u{0}"] {
            assert_eq!(epoch(other), None, "{other:?}");
        }
        assert_eq!(parse_broker_epoch(&[0xff]), None);
    }
}
