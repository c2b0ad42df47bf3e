//! The file `barnabas-start-offsets`, with the offsets that must be durable before a log relies on them.
//!
//! docs/reference/file-formats.md specifies the format. Nothing else reveals a value that is too low, so the file exists
//! twice.

use std::io;
use std::path::Path;

use protocol_codec::Offset;

use crate::fs::{Fs, read_file, replace_file};
use crate::log::Log;
use crate::log::recover::{OpenLogError, OpenLogParams};

/// The name of the file. A log that was never compacted has none.
pub(crate) const START_OFFSETS_FILE: &str = "barnabas-start-offsets";

/// The names of the file `barnabas-start-offsets` and its copy. Both are durable before the log relies on their contents.
pub const START_OFFSETS_FILES: [&str; 2] = [START_OFFSETS_FILE, "barnabas-start-offsets-copy"];

const VERSION: u32 = 1;

/// Leaves room for the fields of later versions, which must not be mistaken for corruption.
const FILE_BYTES_MAX: u64 = 4096;

/// The contents of [`START_OFFSETS_FILE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredOffsets {
    /// The offset below which compaction may have removed tombstones and markers. See `removal_offset.rs`.
    pub(crate) removal: Offset,
    /// The offset up to which compaction may have left gaps between segments. See `compacted_offset.rs`.
    pub(crate) compacted: Offset,
}

/// An error reading [`START_OFFSETS_FILE`].
#[derive(Debug)]
enum ReadError {
    Io(io::Error),
    Corrupt,
    NewerVersion(u32),
}

impl StoredOffsets {
    /// The offsets of a log that needs no file.
    pub(crate) const NONE: Self = Self { removal: Offset::ZERO, compacted: Offset::ZERO };

    /// Returns the contents of the file.
    pub(crate) fn encode(self) -> Vec<u8> {
        let Self { removal, compacted } = self;
        with_checksum(&format!(
            "{START_OFFSETS_FILE} {VERSION}\nremoval {removal}\ncompacted {compacted}\n"
        ))
    }

    fn read(fs: &dyn Fs, path: &Path) -> Result<Self, ReadError> {
        match read_file(fs, path, FILE_BYTES_MAX) {
            Ok(bytes) => Self::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(ReadError::Corrupt),
            Err(error) => Err(ReadError::Io(error)),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, ReadError> {
        let text = std::str::from_utf8(bytes).map_err(|_| ReadError::Corrupt)?;
        let lines = text.rsplit_once("crc ").map(|(lines, _)| lines);
        let lines =
            lines.filter(|lines| with_checksum(lines) == bytes).ok_or(ReadError::Corrupt)?;
        let field = |name: &str| {
            let value = lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            value.ok_or(ReadError::Corrupt)
        };
        let offset = |digits: &str| {
            digits.parse().ok().and_then(Offset::from_wire).ok_or(ReadError::Corrupt)
        };
        match field(START_OFFSETS_FILE)?.parse() {
            Ok(VERSION) => {}
            Ok(version) if version > VERSION => return Err(ReadError::NewerVersion(version)),
            _ => return Err(ReadError::Corrupt),
        }
        Ok(Self { removal: offset(field("removal")?)?, compacted: offset(field("compacted")?)? })
    }
}

fn with_checksum(lines: &str) -> Vec<u8> {
    format!("{lines}crc {:08x}\n", crc32c::crc32c(lines.as_bytes())).into_bytes()
}

/// Returns the offsets of a log that is being opened, and whose directory has the files `names`. The second value is
/// true if one of the two files is missing, corrupt or outdated.
pub(in crate::log) fn load(
    fs: &dyn Fs,
    open: &OpenLogParams,
    names: &[String],
) -> Result<(StoredOffsets, bool), OpenLogError> {
    let mut valid = Vec::new();
    // Kafka compacts a log without writing the files.
    let first_dirty = open.first_dirty_offset.unwrap_or_default();
    let mut fallback = StoredOffsets { removal: first_dirty, compacted: first_dirty };
    for name in names.iter().filter(|name| START_OFFSETS_FILES.contains(&name.as_str())) {
        let path = open.path.join(name);
        match StoredOffsets::read(fs, &path) {
            Ok(stored) => valid.push(stored),
            Err(ReadError::Corrupt) => {
                tracing::warn!(path = %path.display(), "Replacing a corrupt file of start offsets");
                fallback.removal = Offset::MAX;
            }
            Err(ReadError::NewerVersion(version)) => {
                return Err(OpenLogError::NewerFormat { path, version, supported: VERSION });
            }
            Err(ReadError::Io(source)) => return Err(OpenLogError::Io { path, source }),
        }
    }
    let highest = valid.iter().copied().reduce(|first, second| StoredOffsets {
        removal: first.removal.max(second.removal),
        compacted: first.compacted.max(second.compacted),
    });
    Ok(match highest {
        Some(highest) => (highest, valid != [highest; 2]),
        None => (fallback, fallback != StoredOffsets::NONE),
    })
}

impl Log {
    /// Writes both files with the current values. The caller is opening the log.
    pub(in crate::log) fn rewrite_stored_offsets(&self) {
        if let Err(error) = self.store_offsets(self.start.get().stored()) {
            self.handle_store_error(&error);
        }
    }

    pub(in crate::log) fn handle_store_error(&self, error: &io::Error) {
        let path = self.path().join(START_OFFSETS_FILE);
        self.dir().handle_write_error(error, &format!("write of {}", path.display()));
    }

    /// Writes both files, and then applies them. The caller holds `maintenance_lock`, which excludes a move and the deletion.
    pub(in crate::log) fn store_offsets(&self, stored: StoredOffsets) -> io::Result<()> {
        for name in START_OFFSETS_FILES {
            replace_file(self.fs(), &self.path().join(name), &stored.encode())?;
        }
        self.start.update(|offsets| offsets.on_stored(stored));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_what_it_encodes_and_detects_every_flipped_bit() {
        let some = StoredOffsets { removal: Offset(1200), compacted: Offset(1500) };
        for stored in [some, StoredOffsets::NONE, StoredOffsets { removal: Offset::MAX, ..some }] {
            let bytes = stored.encode();
            assert_eq!(StoredOffsets::decode(&bytes).unwrap(), stored);
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(
                    matches!(StoredOffsets::decode(&flipped), Err(ReadError::Corrupt)),
                    "{bit}"
                );
            }
        }
    }

    #[test]
    fn rejects_a_newer_version() {
        let newer = with_checksum("barnabas-start-offsets 2\nremoval 1\n");
        assert!(matches!(StoredOffsets::decode(&newer), Err(ReadError::NewerVersion(2))));
    }
}
