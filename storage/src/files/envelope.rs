//! The envelope of Barnabas's small files, which gives each of them a version and a checksum.
//!
//! ```text
//! barnabas-start-offsets 1
//! <body>
//! crc 6687373f
//! ```
//!
//! The first line has the name and the version of the format. The body can have any bytes. The last 13 bytes have the
//! CRC-32C of all earlier ones. Every version keeps this layout, so a damaged version is never mistaken for a newer one.

use std::path::Path;
use std::{io, str};

use thiserror::Error;

use crate::files::if_exists;
use crate::fs::{Fs, read_file};

const TRAILER_BYTES: usize = "crc 00000000\n".len();

/// An error reading a small file. The caller adds the path.
#[derive(Debug, Error)]
pub enum FileError {
    /// The disk has failed, so the contents are unknown.
    #[error(transparent)]
    Io(io::Error),
    /// The file is malformed or too large, fails its checksum, or has a bad block.
    #[error("{0}")]
    Corrupt(String),
    /// The file is intact, and a newer release has written it.
    #[error("unsupported version {version}, expected at most {supported}")]
    Newer { version: u32, supported: u32 },
}

impl FileError {
    /// Returns the error for a line that cannot be parsed.
    pub fn malformed(line: &str) -> Self {
        Self::Corrupt(format!("malformed line '{line:.80}'"))
    }
}

impl From<io::Error> for FileError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Self::Corrupt(error.to_string()),
            _ => Self::Io(error),
        }
    }
}

/// The format of one kind of file.
#[derive(Clone, Copy, Debug)]
pub struct Envelope {
    /// The first word of the file.
    pub name: &'static str,
    /// The version that this release reads and writes.
    pub version: u32,
    /// A larger file counts as corrupt, so this must leave space for the fields of later versions.
    pub bytes_max: u64,
}

impl Envelope {
    /// Returns the contents of a file with this `body`.
    pub fn wrap(&self, body: impl AsRef<[u8]>) -> Vec<u8> {
        let mut file = format!("{} {}\n", self.name, self.version).into_bytes();
        file.extend_from_slice(body.as_ref());
        file.extend(trailer(&file).into_bytes());
        file
    }

    /// Verifies the contents of a file, and returns its body.
    ///
    /// # Errors
    /// The file is `Corrupt` or `Newer`.
    pub fn body<'a>(&self, file: &'a [u8]) -> Result<&'a [u8], FileError> {
        let (covered, stored) = file.split_at(file.len().saturating_sub(TRAILER_BYTES));
        let computed = trailer(covered);
        if stored != computed.as_bytes() {
            return Err(FileError::Corrupt(format!(
                "checksum mismatch: the file ends with '{}', expected '{}'",
                stored.trim_ascii_end().escape_ascii(),
                computed.trim_end()
            )));
        }
        let mut parts = covered.splitn(2, |byte| *byte == b'\n');
        let header = String::from_utf8_lossy(parts.next().unwrap_or_default());
        let version = header.strip_prefix(self.name).and_then(|rest| rest.strip_prefix(' '));
        match version.and_then(|digits| digits.parse().ok()).zip(parts.next()) {
            Some((version, body)) if version == self.version => Ok(body),
            Some((version, _)) if version > self.version => {
                Err(FileError::Newer { version, supported: self.version })
            }
            _ => Err(FileError::malformed(&header)),
        }
    }

    /// Like [`Self::body`], for a body that is text.
    ///
    /// # Errors
    /// The file is `Corrupt` or `Newer`.
    pub fn text<'a>(&self, file: &'a [u8]) -> Result<&'a str, FileError> {
        str::from_utf8(self.body(file)?).map_err(|error| FileError::Corrupt(error.to_string()))
    }

    /// Returns the text in the file at `path`, or `None` if the file does not exist.
    ///
    /// # Errors
    /// The file is unreadable, corrupt or newer.
    pub fn read(&self, fs: &dyn Fs, path: &Path) -> Result<Option<String>, FileError> {
        let Some(file) = if_exists(read_file(fs, path, self.bytes_max))? else { return Ok(None) };
        Ok(Some(self.text(&file)?.to_owned()))
    }
}

fn trailer(covered: &[u8]) -> String {
    format!("crc {:08x}\n", crc32c::crc32c(covered))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, replace_file};

    const FORMAT: Envelope = Envelope { name: "barnabas-start-offsets", version: 1, bytes_max: 99 };

    #[test]
    fn matches_the_documented_format() {
        let file = b"barnabas-start-offsets 1\nremoval 1200\ncompacted 1500\ncrc 6687373f\n";
        assert_eq!(FORMAT.wrap("removal 1200\ncompacted 1500\n"), file);
        for body in [&b""[..], b"\n\xffcrc 00000000\n"] {
            assert_eq!(FORMAT.body(&FORMAT.wrap(body)).unwrap(), body);
        }
    }

    #[test]
    fn every_flipped_bit_and_truncation_is_corruption() {
        let good = FORMAT.wrap("body\n");
        for bit in 0..good.len() * 8 {
            let mut flipped = good.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            for damaged in [&flipped[..], &good[..bit / 8]] {
                assert!(matches!(FORMAT.body(damaged), Err(FileError::Corrupt(_))), "bit {bit}");
            }
        }
    }

    #[test]
    fn distinguishes_missing_newer_foreign_and_oversized_files() {
        let fs = MemFs::new();
        let path = Path::new("/file");
        assert!(matches!(FORMAT.read(&fs, path), Ok(None)));
        let read = |file: Vec<u8>| {
            replace_file(&fs, path, &file).unwrap();
            FORMAT.read(&fs, path)
        };
        let newer = read(Envelope { version: 2, ..FORMAT }.wrap(""));
        assert!(matches!(newer, Err(FileError::Newer { version: 2, supported: 1 })));
        let foreign = read(Envelope { name: "barnabas-sealed", ..FORMAT }.wrap(""));
        assert!(matches!(foreign, Err(FileError::Corrupt(_))));
        assert!(matches!(read(FORMAT.wrap([b'x'; 99])), Err(FileError::Corrupt(_))));
    }
}
