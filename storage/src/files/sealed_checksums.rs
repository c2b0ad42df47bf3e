//! The `barnabas-sealed` file of a partition: the size and CRC-32C of every file of its sealed segments. Kafka ignores
//! this file.
//!
//! Kafka's batch checksum excludes the base offset, the length and the leader epoch, and indexes have none. These
//! checksums cover every byte.
//!
//! ```text
//! barnabas-sealed 1
//! 00000000000000000000.log 1048576 89abcdef
//! 00000000000000000000.index 2048 01234567
//! crc 76543210
//! ```
//!
//! The first and the last line are the [`Envelope`].
//!
//! A background thread computes the checksums after a segment is sealed (see [`crate::inspect::scrub`]). A file without
//! an entry is not covered, which is allowed; a stale entry is not. Therefore:
//!
//! - Code that changes or replaces a sealed file first durably removes its entry ([`SealedFiles::invalidate`]),
//!   and holds the guard until the log's segment list is updated.
//! - An entry is added under the same lock, and only if the segment is still in the log and still sealed.
//! - Retention removes the entries first too, because an entry without a file reveals a lost segment. On a full disk the
//!   file is overwritten in place, or else removed.
//! - Recovery first rebuilds the indexes and then replaces their entries. A crash in between makes it repeat both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{io, mem};

use protocol_codec::Offset;
use thiserror::Error;

use crate::TopicPartition;
use crate::files::envelope::{Envelope, FileError};
use crate::files::if_exists;
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES, base_offset, path};
use crate::fs::size_and_crc;
use crate::fs::{Fs, OpenMode, is_out_of_space, replace_file, write_whole};
use crate::lock::{IoMutex, Mutex, MutexGuard, rank};

/// The name of the file in a partition directory.
pub const SEALED_CHECKSUMS_FILE: &str = "barnabas-sealed";
const FORMAT: Envelope = Envelope { name: SEALED_CHECKSUMS_FILE, version: 1, bytes_max: 256 << 20 };

/// The size and checksum of a sealed file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileChecksum {
    pub bytes: u64,
    /// CRC-32C of the whole file.
    pub crc: u32,
}

/// The checksums of one partition's sealed files, by file name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealedChecksums {
    files: BTreeMap<String, FileChecksum>,
}

/// A segment whose file is missing from the middle of a log.
#[derive(Clone, Copy, Debug, Error)]
#[error("the next segment, {base:020}.log, is missing")]
pub(crate) struct LostSegment {
    pub(crate) base: Offset,
    /// The base offset of the previous segment, with which the intact part of the log ends.
    pub(crate) previous: Offset,
    pub(crate) previous_bytes: u64,
}

impl SealedChecksums {
    /// Reads the checksums of the partition directory `dir`. A missing file has none.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid.
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Self, FileError> {
        Self::parse(&FORMAT.read(fs, &dir.join(SEALED_CHECKSUMS_FILE))?.unwrap_or_default())
    }

    /// Durably replaces the file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn write(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        replace_file(fs, &dir.join(SEALED_CHECKSUMS_FILE), &self.encode())
    }

    /// Returns the checksum of the file `name`.
    pub fn get(&self, name: &str) -> Option<FileChecksum> {
        self.files.get(name).copied()
    }

    /// Returns the recorded size of the `.log` file of the segment at `base`.
    pub(crate) fn log_bytes(&self, base: Offset) -> Option<u64> {
        self.get(&format!("{base:020}{LOG_SUFFIX}")).map(|checksum| checksum.bytes)
    }

    /// Returns the base offsets of the recorded segments that have records, in ascending order.
    pub(crate) fn segments(&self) -> impl Iterator<Item = Offset> {
        self.iter()
            .filter(|(_, it)| it.bytes > 0)
            .filter_map(|(name, _)| base_offset(name, LOG_SUFFIX))
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns the file names and checksums, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, FileChecksum)> {
        self.files.iter().map(|(name, checksum)| (name.as_str(), *checksum))
    }

    /// Adds or replaces the checksum of the file `name`.
    pub fn set(&mut self, name: String, checksum: FileChecksum) {
        self.files.insert(name, checksum);
    }

    /// Replaces the entries of the indexes of the segment at `base` with the checksums of the files in `dir`. Returns
    /// whether they differed. The entry of the `.log` file stays, so that it still reveals earlier damage.
    pub(crate) fn refresh_indexes(
        &mut self,
        fs: &dyn Fs,
        dir: &Path,
        base: Offset,
    ) -> io::Result<bool> {
        let name = |suffix: &str| format!("{base:020}{suffix}");
        let Some(of_log) = self.get(&name(LOG_SUFFIX)) else { return Ok(false) };
        let current = BTreeMap::from_iter(checksum_segment_with(fs, dir, base, Some(of_log))?);
        let recorded = SEGMENT_SUFFIXES.iter().filter_map(|it| self.files.remove_entry(&name(it)));
        let has_changed = BTreeMap::from_iter(recorded) != current;
        self.files.extend(current);
        Ok(has_changed)
    }

    /// Retains the entries whose segment base offset satisfies `keep`. Returns whether any were removed.
    pub fn retain(&mut self, keep: impl Fn(Offset) -> bool) -> bool {
        let before = self.files.len();
        self.files.retain(|name, _| segment_of(name).is_some_and(&keep));
        self.files.len() < before
    }

    /// Returns the first segment that is missing between two of the sorted `bases`, although it has an entry or an index
    /// among the file `names`. `size_of` returns the size of the segment at an index, and is called only for one that
    /// precedes a missing segment.
    ///
    /// An entry counts only if the previous segment still has its recorded size. Otherwise the entries may be older than a
    /// compaction that has merged both segments.
    pub(crate) fn find_lost_segment(
        &self,
        names: &[impl AsRef<str>],
        bases: &[Offset],
        log_start: Offset,
        size_of: impl Fn(usize) -> Option<u64>,
    ) -> Option<LostSegment> {
        let locate = |base: Offset| {
            let index = bases.binary_search(&base).err()?.checked_sub(1)?;
            bases.get(index + 1).filter(|next| **next > log_start)?;
            Some(LostSegment {
                base,
                previous: *bases.get(index)?,
                previous_bytes: size_of(index)?,
            })
        };
        let is_unmerged =
            |lost: &LostSegment| self.log_bytes(lost.previous) == Some(lost.previous_bytes);
        let recorded = self.segments().filter_map(locate).filter(is_unmerged);
        let indexed = names.iter().filter_map(|name| locate(segment_of(name.as_ref())?));
        recorded.chain(indexed).min_by_key(|lost| lost.base)
    }

    /// Returns the contents of the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut text = String::new();
        for (name, checksum) in &self.files {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{name} {} {:08x}", checksum.bytes, checksum.crc);
        }
        FORMAT.wrap(text)
    }

    /// Parses a file written by [`Self::encode`].
    ///
    /// # Errors
    /// Fails if the file is malformed, has a newer version or fails its checksum.
    pub fn decode(file: &[u8]) -> Result<Self, FileError> {
        Self::parse(FORMAT.text(file)?)
    }

    fn parse(body: &str) -> Result<Self, FileError> {
        let entry = |line| parse_entry(line).ok_or_else(|| FileError::malformed(line));
        Ok(Self { files: body.lines().map(entry).collect::<Result<_, _>>()? })
    }
}

fn parse_entry(line: &str) -> Option<(String, FileChecksum)> {
    let (name, rest) = line.split_once(' ')?;
    let (bytes, crc) = rest.split_once(' ')?;
    let checksum =
        FileChecksum { bytes: bytes.parse().ok()?, crc: u32::from_str_radix(crc, 16).ok()? };
    segment_of(name).map(|_| (name.to_owned(), checksum))
}

/// Returns the base offset of the segment that a file belongs to.
pub(crate) fn segment_of(name: &str) -> Option<Offset> {
    SEGMENT_SUFFIXES.iter().find_map(|suffix| base_offset(name, suffix))
}

/// Computes the current checksum of a file.
pub(crate) fn checksum_file(fs: &dyn Fs, path: &Path) -> io::Result<FileChecksum> {
    let (bytes, crc) = size_and_crc(&*fs.open(path, OpenMode::Read)?, &|_| true)?;
    Ok(FileChecksum { bytes, crc })
}

/// Computes the checksums of a segment's existing files.
///
/// # Errors
/// Fails if one of them cannot be read.
pub fn checksum_segment(
    fs: &dyn Fs,
    dir: &Path,
    base: Offset,
) -> io::Result<Vec<(String, FileChecksum)>> {
    checksum_segment_with(fs, dir, base, None)
}

/// Like [`checksum_segment`], but does not read the `.log` file if its checksum is given.
pub(crate) fn checksum_segment_with(
    fs: &dyn Fs,
    dir: &Path,
    base: Offset,
    of_log: Option<FileChecksum>,
) -> io::Result<Vec<(String, FileChecksum)>> {
    let mut checksums = Vec::new();
    for suffix in SEGMENT_SUFFIXES {
        let path = path(dir, base, suffix);
        let known = of_log.filter(|_| suffix == LOG_SUFFIX);
        let checksum = if_exists(known.map_or_else(|| checksum_file(fs, &path), Ok))?;
        checksums.extend(checksum.map(|checksum| (format!("{base:020}{suffix}"), checksum)));
    }
    Ok(checksums)
}

/// State shared between the logs of one log directory and its scrubber.
#[derive(Debug, Default)]
pub(crate) struct SealedFiles {
    /// Held while writing `barnabas-sealed` or changing a file that it covers; both are rare and brief.
    lock: IoMutex<(), rank::SealedChecksums>,
    /// Base offsets of the sealed segments that have no checksums yet.
    pending: Mutex<BTreeMap<TopicPartition, Vec<Offset>>>,
    /// Files that were found to be corrupt.
    corrupt: Mutex<BTreeSet<PathBuf>>,
}

impl SealedFiles {
    pub(crate) fn lock(&self) -> MutexGuard<'_, (), rank::SealedChecksums> {
        self.lock.lock()
    }

    /// Removes the entries of the segments in `dir` whose base offset satisfies `is_changed`, before their files
    /// change. The caller holds the guard until the log uses the new files. An invalid checksum file is reset.
    pub(crate) fn invalidate(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        is_changed: impl Fn(Offset) -> bool,
    ) -> io::Result<MutexGuard<'_, (), rank::SealedChecksums>> {
        let guard = self.lock();
        invalidate(fs, dir, is_changed)?;
        Ok(guard)
    }

    /// Queues newly sealed segments for checksumming, without any I/O.
    pub(crate) fn on_sealed(
        &self,
        partition: &TopicPartition,
        bases: impl Iterator<Item = Offset>,
    ) {
        self.pending.lock().entry(partition.clone()).or_default().extend(bases);
    }

    pub(crate) fn take_pending(&self) -> BTreeMap<TopicPartition, Vec<Offset>> {
        mem::take(&mut *self.pending.lock())
    }

    /// Records a corrupt file. Returns whether it is new.
    pub(crate) fn record_corrupt(&self, file: &Path) -> bool {
        self.corrupt.lock().insert(file.to_owned())
    }

    /// Drops the corrupt files that no longer exist.
    pub(crate) fn retain_corrupt(&self, exists: impl Fn(&Path) -> bool) {
        self.corrupt.lock().retain(|file| exists(file));
    }

    pub(crate) fn corrupt_files(&self) -> usize {
        self.corrupt.lock().len()
    }
}

/// Like [`SealedFiles::invalidate`], without the lock, for a log that is being opened and is not shared yet.
pub(crate) fn invalidate(
    fs: &dyn Fs,
    dir: &Path,
    is_changed: impl Fn(Offset) -> bool,
) -> io::Result<()> {
    let path = dir.join(SEALED_CHECKSUMS_FILE);
    let remaining = match SealedChecksums::read(fs, dir) {
        Ok(mut checksums) => checksums.retain(|base| !is_changed(base)).then_some(checksums),
        Err(FileError::Io(error)) => return Err(error),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "Rebuilding the checksums of sealed files");
            Some(SealedChecksums::default())
        }
    };
    remaining.map_or(Ok(()), |remaining| replace(fs, dir, &remaining))
}

/// Durably replaces the outdated checksums of `dir`, or removes them if a full disk prevents that.
pub(crate) fn replace(fs: &dyn Fs, dir: &Path, checksums: &SealedChecksums) -> io::Result<()> {
    let path = dir.join(SEALED_CHECKSUMS_FILE);
    let written = match checksums.write(fs, dir) {
        // Shorter contents fit into the blocks of the file. A torn write fails its CRC, which resets the file.
        Err(error) if is_out_of_space(&error) => {
            fs.open(&path, OpenMode::ReadWrite).and_then(|file| {
                write_whole(&*file, &checksums.encode()).and_then(|()| file.sync_data())
            })
        }
        written => written,
    };
    match written {
        Err(error) if is_out_of_space(&error) => {
            tracing::warn!(
                path = %path.display(),
                "Removing the checksums of sealed files because the disk is full: a later scrub recreates them"
            );
            fs.remove_file(&path).and_then(|()| fs.sync_dir(dir))
        }
        written => written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    fn sample() -> SealedChecksums {
        let mut checksums = SealedChecksums::default();
        checksums.set(
            "00000000000000000000.log".to_owned(),
            FileChecksum { bytes: 100, crc: 0x89ab_cdef },
        );
        checksums.set("00000000000000000000.index".to_owned(), FileChecksum { bytes: 0, crc: 0 });
        checksums.set("00000000000000000007.log".to_owned(), FileChecksum { bytes: 5, crc: 1 });
        checksums
    }

    #[test]
    fn only_an_unexplained_gap_is_a_lost_segment() {
        let mut checksums = SealedChecksums::default();
        for base in [0, 10, 20] {
            checksums.set(format!("{base:020}.log"), FileChecksum { bytes: 5, crc: 0 });
        }
        let lost = |bases: [i64; 2], start: i64, size: u64| {
            checksums
                .find_lost_segment(
                    &[SEALED_CHECKSUMS_FILE],
                    &bases.map(Offset),
                    Offset(start),
                    |_| Some(size),
                )
                .map(|lost| lost.base.0)
        };
        assert_eq!(lost([0, 20], 19, 5), Some(10));
        assert_eq!(lost([20, 30], 0, 5), None, "deleted by retention");
        assert_eq!(lost([0, 20], 20, 5), None, "below the log start offset");
        assert_eq!(lost([0, 10], 0, 5), None, "truncated");
        assert_eq!(lost([0, 20], 0, 9), None, "merged into the previous segment");
    }

    #[test]
    fn the_file_is_plain_text() {
        let text = String::from_utf8(sample().encode()).unwrap();
        let expected = "barnabas-sealed 1\n\
            00000000000000000000.index 0 00000000\n\
            00000000000000000000.log 100 89abcdef\n\
            00000000000000000007.log 5 00000001\n\
            crc ";
        assert_eq!(text.get(..expected.len()), Some(expected));
        assert_eq!(SealedChecksums::decode(text.as_bytes()).unwrap(), sample());
    }

    #[test]
    fn detects_every_bit_flip_and_truncation() {
        let good = sample().encode();
        for len in 0..good.len() {
            assert!(SealedChecksums::decode(&good[..len]).is_err(), "{len}");
        }
        for at in 0..good.len() {
            for bit in 0..8 {
                let mut bytes = good.clone();
                bytes[at] ^= 1 << bit;
                assert!(SealedChecksums::decode(&bytes).is_err(), "byte {at} bit {bit}");
            }
        }
        let newer = Envelope { version: 2, ..FORMAT }.wrap("?");
        let newer = SealedChecksums::decode(&newer).unwrap_err();
        assert!(newer.to_string().contains("version 2"), "{newer}");
    }

    #[test]
    fn invalidation_is_durable() {
        let fs = MemFs::new();
        let dir = Path::new("/t-0");
        fs.create_dir_all(dir).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        let sealed = SealedFiles::default();
        drop(sealed.invalidate(&fs, dir, |_| true).unwrap());
        assert!(!fs.exists(&dir.join(SEALED_CHECKSUMS_FILE)).unwrap(), "nothing to invalidate");
        sample().write(&fs, dir).unwrap();
        drop(sealed.invalidate(&fs, dir, |base| base >= Offset(7)).unwrap());
        fs.crash();
        let checksums = SealedChecksums::read(&fs, dir).unwrap();
        assert_eq!(checksums.get("00000000000000000007.log"), None);
        assert_eq!(checksums.iter().count(), 2);
    }
}
