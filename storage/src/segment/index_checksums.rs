//! The checksums of the active segment's index files after a clean shutdown, in the format of `barnabas-sealed`.
//!
//! Startup reads only the batches after the last entry of the offset index, so nothing else would reveal a wrong entry
//! before it, or a missing transaction index. A lost or outdated file costs at most a rebuild of the indexes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::Segment;
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES, TXN_INDEX_SUFFIX};
use crate::files::sealed_checksums::{SealedChecksums, checksum_file};
use crate::fs::{File, Fs, OpenMode, is_out_of_space, read_file, write_whole};

/// The file's name in the partition directory.
pub(crate) const INDEX_CHECKSUMS_FILE: &str = "barnabas-active-checksums";

/// The file has at most three entries.
const FILE_BYTES_MAX: u64 = 4096;

impl Segment {
    /// Writes the indexes of the active segment and their checksums for a clean shutdown. Returns the files for the
    /// caller to fsync.
    pub(crate) fn write_last_indexes(&self, fs: &dyn Fs) -> io::Result<Vec<Arc<dyn File>>> {
        let mut files = self.write_indexes(fs)?.unwrap_or_default();
        let has_offsets = self.indexes.read().offsets.len() > 0;
        // Without such entries, startup reads the whole segment.
        if files.is_empty() || !has_offsets && self.aborted_len() == 0 {
            // The checksums of an earlier shutdown would make the indexes look damaged.
            if fs.exists(&self.checksums_path())? {
                fs.remove_file(&self.checksums_path())?;
            }
            return Ok(files);
        }
        let mut checksums = SealedChecksums::default();
        for suffix in SEGMENT_SUFFIXES.into_iter().filter(|suffix| *suffix != LOG_SUFFIX) {
            match checksum_file(fs, &self.path(suffix)) {
                Ok(checksum) => {
                    checksums.set(format!("{:020}{suffix}", self.base_offset), checksum)
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let written = fs
            .open(&self.checksums_path(), OpenMode::Create)
            .and_then(|file| write_whole(&*file, &checksums.encode()).map(|()| file));
        match written {
            Ok(file) => files.push(file),
            // A full disk must not make the shutdown unclean.
            Err(error) if is_out_of_space(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(files)
    }

    /// Removes the index files of the active segment if they differ from their checksums, so that they are rebuilt.
    /// Call it only after a clean shutdown that has left the file with the checksums.
    pub(crate) fn verify_last_indexes(&self, fs: &dyn Fs) -> io::Result<()> {
        let checksums = match read_file(fs, &self.checksums_path(), FILE_BYTES_MAX) {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
            read => read.ok().and_then(|it| SealedChecksums::decode(&it).ok()).unwrap_or_default(),
        };
        let differs =
            |suffix: &&str| self.matches_checksum(fs, &checksums, suffix, &|_| true) == Some(false);
        if let Some(path) = SEGMENT_SUFFIXES.into_iter().find(differs).map(|it| self.path(it)) {
            tracing::warn!(path = %path.display(), "An index is missing or differs from its checksum");
            self.remove_index_files(fs)?;
            return fs.remove_file(&self.checksums_path());
        }
        // The next shutdown must checksum these entries, and not a file that has changed meanwhile.
        self.recorded_checksum(&checksums, TXN_INDEX_SUFFIX)
            .map_or(Ok(()), |_| self.pin_aborted(fs))
    }

    fn checksums_path(&self) -> PathBuf {
        self.path(LOG_SUFFIX).with_file_name(INDEX_CHECKSUMS_FILE)
    }
}
