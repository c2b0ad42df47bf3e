//! Repairs the files of a segment in place.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;
use std::{io, slice};

use super::PartitionDir;
use super::saved_tail::SavedTail;
use crate::files::damaged;
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};
use crate::fs::{File, Fs, OpenMode, write_all_at};
use crate::segment::Segment;
use crate::segment_change::ChangeError;

/// The action in the errors of a repair.
pub(crate) const REPAIR: &str = "repair";

/// Overwrites the segment file at `path` from `start` on, and sets the old bytes aside. The caller fsyncs the file and
/// its directory.
pub(crate) fn overwrite_file(
    fs: &dyn Fs,
    (path, file): (&Path, &dyn File),
    start: u64,
    bytes: &[u8],
) -> io::Result<()> {
    let end = fs.metadata(path)?.len.min(start + bytes.len() as u64);
    if start < end {
        let mut saved = SavedTail::unlimited();
        saved.copy(fs, path, file, start, end)?;
        for path in saved.into_files() {
            damaged::set_aside(fs, &path)?;
        }
    }
    write_all_at(file, &mut [IoSlice::new(bytes)], start)
}

impl PartitionDir<'_> {
    /// Pads the file of `segment` to its size. Only a segment that `is_sealed` may get a new file.
    pub(crate) fn restore_length(&self, segment: &Segment, is_sealed: bool) -> io::Result<()> {
        let path = segment.path(LOG_SUFFIX);
        match self.fs().metadata(&path) {
            Ok(found) if found.len >= segment.size() => return Ok(()),
            Ok(_) => {}
            // An unsealed segment must keep its open file, because only an fsync of that file makes its bytes durable.
            Err(error) if error.kind() == io::ErrorKind::NotFound && is_sealed => segment.reopen(),
            Err(error) => return Err(error),
        }
        self.fs().open(&path, OpenMode::Create)?.set_len(segment.size())
    }

    /// Writes the indexes of a sealed segment again, and records the checksums of its files.
    pub(crate) fn reseal(&self, segment: &Arc<Segment>) -> Result<(), ChangeError> {
        let failed = |error| self.postponed(REPAIR, error);
        segment.remove_index_files(self.fs()).map_err(failed)?;
        self.seal(slice::from_ref(segment)).map_err(|(error, _)| failed(error))?;
        let computed = checksum_segment(self.fs(), self.path(), segment.base_offset());
        let computed = computed.map_err(|error| segment.io_error(error))?;
        let _guard = self.log_dir().sealed().lock();
        let mut checksums = SealedChecksums::read(self.fs(), self.path()).unwrap_or_default();
        checksums.retain(|base| base != segment.base_offset());
        computed.into_iter().for_each(|(name, checksum)| checksums.set(name, checksum));
        checksums.write(self.fs(), self.path()).map_err(failed)
    }
}
