//! The file `barnabas-start-offsets`, with the offsets that must be durable before a log relies on them.
//!
//! docs/reference/file-formats.md specifies the format. Nothing else reveals a value that is too low, so the file exists
//! twice.

use std::io;
use std::path::Path;

use protocol_codec::Offset;

use crate::files::envelope::{Envelope, FileError};
use crate::fs::{Fs, replace_file};
use crate::log::Log;
use crate::log::recover::{OpenLogError, OpenLogParams};

/// The name of the file. A log that was never compacted has none.
pub(crate) const START_OFFSETS_FILE: &str = "barnabas-start-offsets";

/// The names of the file `barnabas-start-offsets` and its copy. Both are durable before the log relies on their contents.
pub const START_OFFSETS_FILES: [&str; 2] = [START_OFFSETS_FILE, "barnabas-start-offsets-copy"];

const FORMAT: Envelope = Envelope { name: START_OFFSETS_FILE, version: 1, bytes_max: 4096 };

/// The contents of [`START_OFFSETS_FILE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredOffsets {
    /// The offset below which compaction may have removed tombstones and markers. See `removal_offset.rs`.
    pub(crate) removal: Offset,
    /// The offset up to which compaction may have left gaps between segments. See `compacted_offset.rs`.
    pub(crate) compacted: Offset,
}

impl StoredOffsets {
    /// The offsets of a log that needs no file.
    pub(crate) const NONE: Self = Self { removal: Offset::ZERO, compacted: Offset::ZERO };

    /// Returns the contents of the file.
    pub(crate) fn encode(self) -> Vec<u8> {
        FORMAT.wrap(format!("removal {}\ncompacted {}\n", self.removal, self.compacted))
    }

    fn read(fs: &dyn Fs, path: &Path) -> Result<Self, FileError> {
        Self::parse(&FORMAT.read(fs, path)?.unwrap_or_default())
    }

    fn parse(body: &str) -> Result<Self, FileError> {
        let field = |prefix: &str| {
            let offset = body.lines().find_map(|line| line.strip_prefix(prefix)?.parse().ok());
            offset.and_then(Offset::from_wire).ok_or_else(|| FileError::malformed(body))
        };
        Ok(Self { removal: field("removal ")?, compacted: field("compacted ")? })
    }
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
            Err(FileError::Corrupt(_)) => {
                tracing::warn!(path = %path.display(), "Replacing a corrupt file of start offsets");
                fallback.removal = Offset::MAX;
            }
            Err(FileError::Newer { version, supported }) => {
                return Err(OpenLogError::NewerFormat { path, version, supported });
            }
            Err(FileError::Io(source)) => return Err(OpenLogError::Io { path, source }),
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

    fn decode(file: &[u8]) -> Result<StoredOffsets, FileError> {
        StoredOffsets::parse(FORMAT.text(file)?)
    }

    #[test]
    fn decodes_what_it_encodes_and_detects_every_flipped_bit() {
        let some = StoredOffsets { removal: Offset(1200), compacted: Offset(1500) };
        for stored in [some, StoredOffsets::NONE, StoredOffsets { removal: Offset::MAX, ..some }] {
            let bytes = stored.encode();
            assert_eq!(decode(&bytes).unwrap(), stored);
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(matches!(decode(&flipped), Err(FileError::Corrupt(_))), "{bit}");
            }
        }
    }

    #[test]
    fn rejects_a_newer_version() {
        let newer = Envelope { version: 2, ..FORMAT }.wrap("removal 1\n");
        assert!(matches!(decode(&newer), Err(FileError::Newer { version: 2, .. })));
    }
}
