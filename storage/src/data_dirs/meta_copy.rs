//! The file `barnabas-meta-copy`, a second copy of `meta.properties` with a checksum.
//!
//! Kafka's format has no checksum, so a flipped bit can look like the ID of another cluster, node or directory. An
//! intact copy therefore takes precedence. Each directory has its own, because the others cannot identify its owner.
//!
//! The body of its [`Envelope`] has the bytes of `meta.properties`. Each file is written only while the other one is
//! valid, so the writes are in place and usually need no free space.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::files::envelope::Envelope;
use crate::files::meta_properties::META_PROPERTIES_FILE;
use crate::fs::{Fs, OpenMode, is_out_of_space, read_file, write_whole};

/// The name of the file.
pub const META_COPY_FILE: &str = "barnabas-meta-copy";

/// Twice the limit of `meta.properties`, which leaves space for the envelope.
const FORMAT: Envelope = Envelope { name: META_COPY_FILE, version: 1, bytes_max: 128 << 10 };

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
        Ok(match FORMAT.body(&bytes) {
            Ok(contents) => Self::Intact(contents.to_vec()),
            Err(_) if bytes.is_empty() => Self::Missing,
            Err(_) => Self::Damaged,
        })
    }
}

/// Returns whether `meta.properties` differs from an intact copy.
pub(crate) fn differs(fs: &dyn Fs, dir: &Path) -> bool {
    let Ok(MetaCopy::Intact(contents)) = MetaCopy::read(fs, dir) else { return false };
    read_or_empty(fs, &dir.join(META_PROPERTIES_FILE)).is_ok_and(|found| found != contents)
}

/// Returns whether the copy is intact in the format from before release 0.1.0, which had the checksum in its first line.
pub(super) fn is_of_earlier_build(fs: &dyn Fs, dir: &Path) -> bool {
    let bytes = read_or_empty(fs, &dir.join(META_COPY_FILE)).unwrap_or_default();
    bytes.splitn(2, |byte| *byte == b'\n').nth(1).is_some_and(|contents| {
        bytes.starts_with(format!("{META_COPY_FILE} 1 {}\n", crc32c::crc32c(contents)).as_bytes())
    })
}

/// Writes the copy of a complete `meta.properties`. The next fsync of `dir` makes its name durable.
pub(super) fn write(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let contents = read_file(fs, &dir.join(META_PROPERTIES_FILE), FORMAT.bytes_max)?;
    overwrite(fs, &dir.join(META_COPY_FILE), &FORMAT.wrap(contents))
}

/// Repairs `meta.properties` unless it has the `contents` of an intact copy, and returns whether it differed.
pub(super) fn restore(fs: &dyn Fs, dir: &Path, contents: &[u8]) -> io::Result<bool> {
    let path = dir.join(META_PROPERTIES_FILE);
    if read_or_empty(fs, &path)? == contents {
        return Ok(false);
    }
    tracing::warn!(
        path = %path.display(),
        "Repairing meta.properties from {META_COPY_FILE}. To edit the file, delete that copy first"
    );
    overwrite(fs, &path, contents).map(|()| true)
}

/// Returns no bytes for a file that is missing or too large.
fn read_or_empty(fs: &dyn Fs, path: &Path) -> io::Result<Vec<u8>> {
    match read_file(fs, path, FORMAT.bytes_max) {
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
