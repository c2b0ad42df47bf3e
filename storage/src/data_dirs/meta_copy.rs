//! The file `barnabas-meta-copy`, a second copy of `meta.properties` with a checksum.
//!
//! Kafka's format has no checksum, so a flipped bit can look like the ID of another cluster, node or directory. An
//! intact copy therefore takes precedence. Each directory has its own, because the others cannot identify its owner.
//!
//! The first line is `barnabas-meta-copy 1 CRC`, and the bytes of `meta.properties` follow. Each file is written only
//! while the other one is valid, so the writes are in place and usually need no free space.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::meta_file;
use crate::fs::{Fs, OpenMode, is_out_of_space, read_file, write_whole};

/// The name of the file.
pub const META_COPY_FILE: &str = "barnabas-meta-copy";

/// Twice the limit of `meta.properties`, which leaves space for the first line.
const FILE_BYTES_MAX: u64 = 128 << 10;

/// The state of the copy in one directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MetaCopy {
    /// Holds the bytes of `meta.properties`.
    Intact(Vec<u8>),
    /// The file does not exist or was never written.
    Missing,
    Damaged,
}

impl MetaCopy {
    pub(super) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Self> {
        let bytes = read_or_empty(fs, &dir.join(META_COPY_FILE))?;
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        Ok(match parts.nth(1) {
            Some(contents) if encode(contents) == bytes => Self::Intact(contents.to_vec()),
            _ if bytes.is_empty() => Self::Missing,
            _ => Self::Damaged,
        })
    }
}

/// Returns whether `meta.properties` differs from an intact copy.
pub(crate) fn differs(fs: &dyn Fs, dir: &Path) -> bool {
    let Ok(MetaCopy::Intact(contents)) = MetaCopy::read(fs, dir) else { return false };
    read_or_empty(fs, &meta_file(dir)).is_ok_and(|found| found != contents)
}

/// Writes the copy of a complete `meta.properties`. The next fsync of `dir` makes its name durable.
pub(super) fn write(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let contents = read_file(fs, &meta_file(dir), FILE_BYTES_MAX)?;
    overwrite(fs, &dir.join(META_COPY_FILE), &encode(&contents))
}

/// Repairs `meta.properties` unless it has the `contents` of an intact copy, and returns whether it differed.
pub(super) fn restore(fs: &dyn Fs, dir: &Path, contents: &[u8]) -> io::Result<bool> {
    let path = meta_file(dir);
    if read_or_empty(fs, &path)? == contents {
        return Ok(false);
    }
    tracing::warn!(
        path = %path.display(),
        "Repairing meta.properties from {META_COPY_FILE}. To edit the file, delete that copy first"
    );
    overwrite(fs, &path, contents).map(|()| true)
}

fn encode(contents: &[u8]) -> Vec<u8> {
    [format!("{META_COPY_FILE} 1 {}\n", crc32c::crc32c(contents)).as_bytes(), contents].concat()
}

/// Returns no bytes for a file that is missing or too large.
fn read_or_empty(fs: &dyn Fs, path: &Path) -> io::Result<Vec<u8>> {
    match read_file(fs, path, FILE_BYTES_MAX) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
            Ok(Vec::new())
        }
        read => read,
    }
}

/// A full disk is no error, because the node must start to free space.
fn overwrite(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    // The format options in `meta.properties` can contain SCRAM keys.
    let file = fs.open(path, OpenMode::CreatePrivate);
    match file.and_then(|file| write_whole(&*file, bytes).and_then(|()| file.sync_data())) {
        Err(error) if is_out_of_space(&error) => {
            tracing::warn!(path = %path.display(), %error, "Cannot write the file. The next startup tries again");
            Ok(())
        }
        written => written,
    }
}
