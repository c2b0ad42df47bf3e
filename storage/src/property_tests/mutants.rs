//! Mutation tests, which check that the property tests detect broken guarantees. Each mutant is a file system that
//! misbehaves in one way. That is equivalent to storage code that omits or delays the operation.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::power::{Power, PowerTrigger};
use super::power_cuts::{Outage, outage, survive};
use super::runner::{Cases, try_property};
use super::steps::Weights;
use super::world::World;
use crate::fs::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode};

/// The way in which a mutant file system misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FsMutation {
    /// Skips the fsync of files whose path contains this string.
    SkipFsync(&'static str),
    SkipDirFsync,
    /// Skips directory fsyncs from the start of a segment swap until the old segments are removed.
    SkipDirFsyncDuringSwap,
    DropLastByte(&'static str),
    WrongWritePosition,
    SkipTruncate,
    SkipRemove(&'static str),
    SkipRename(&'static str),
    RenameBeforeFsync,
    TruncateOnOpen,
    FlipReadBit,
    HideLastSegment,
    /// Reads the file that has the name now, instead of the file that was opened.
    ReadByName,
}

#[derive(Clone, Debug)]
pub(super) struct MutantFs {
    pub(super) inner: Arc<dyn Fs>,
    pub(super) mutation: FsMutation,
}

fn path_contains(path: &Path, part: &str) -> bool {
    path.to_string_lossy().contains(part)
}

impl Fs for MutantFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inner = self.inner.open(path, mode)?;
        if self.mutation == FsMutation::TruncateOnOpen && mode == OpenMode::ReadWrite {
            inner.set_len(0)?;
        }
        let fs = Arc::clone(&self.inner);
        Ok(Arc::new(MutantFile { inner, fs, path: path.to_owned(), mutation: self.mutation }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.mutation {
            FsMutation::SkipRename(part) if path_contains(to, part) => Ok(()),
            _ => self.inner.rename(from, to),
        }
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        match self.mutation {
            FsMutation::SkipRemove(part) if path_contains(path, part) => Ok(()),
            _ => self.inner.remove_file(path),
        }
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = self.inner.list(path)?;
        if self.mutation == FsMutation::HideLastSegment
            && let Some(at) = entries.iter().rposition(|entry| entry.name.ends_with(".log"))
        {
            entries.remove(at);
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let is_swap = |entry: &DirEntry| {
            [".swap", ".deleted"].iter().any(|suffix| entry.name.ends_with(suffix))
        };
        match self.mutation {
            FsMutation::SkipDirFsync => Ok(()),
            FsMutation::SkipDirFsyncDuringSwap if self.inner.list(path)?.iter().any(is_swap) => {
                Ok(())
            }
            _ => self.inner.sync_dir(path),
        }
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.inner.space(path)
    }
}

#[derive(Debug)]
struct MutantFile {
    inner: Arc<dyn File>,
    fs: Arc<dyn Fs>,
    path: PathBuf,
    mutation: FsMutation,
}

impl File for MutantFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let mut bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        let reported = bytes.len();
        let mut position = position;
        match self.mutation {
            FsMutation::DropLastByte(part) if path_contains(&self.path, part) => {
                bytes.pop();
            }
            FsMutation::WrongWritePosition if path_contains(&self.path, ".log") => position ^= 1,
            _ => {}
        }
        self.inner.write_at(&[IoSlice::new(&bytes)], position)?;
        Ok(reported)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if self.mutation == FsMutation::ReadByName {
            return self.fs.open(&self.path, OpenMode::Read)?.read_at(buf, position);
        }
        let read = self.inner.read_at(buf, position)?;
        if self.mutation == FsMutation::FlipReadBit
            && read > 70
            && path_contains(&self.path, ".log")
        {
            buf[70] ^= 1;
        }
        Ok(read)
    }

    fn sync_data(&self) -> io::Result<()> {
        match self.mutation {
            FsMutation::SkipFsync(part) if path_contains(&self.path, part) => Ok(()),
            // A `.tmp` file is renamed next.
            FsMutation::RenameBeforeFsync if path_contains(&self.path, ".tmp") => Ok(()),
            _ => self.inner.sync_data(),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        match self.mutation {
            FsMutation::SkipTruncate if path_contains(&self.path, ".log") => Ok(()),
            _ => self.inner.set_len(len),
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// Asserts that the power failure tests fail on a file system with this mutation.
fn assert_caught(mutation: FsMutation) {
    let property = move |outage: Outage| {
        let layer = move |inner: Arc<dyn Fs>| Arc::new(MutantFs { inner, mutation }) as Arc<dyn Fs>;
        let power =
            Power::until(PowerTrigger { at: outage.at, paths: &[], is_done: outage.is_done });
        survive(&mut World::with(&["/a"], &layer, power), &outage);
    };
    let cases = Cases { short: 20_000, long: 20_000 };
    let proven =
        try_property(&format!("{mutation:?}"), cases, || outage(Weights::EVEN, 300), property);
    assert!(proven.is_err(), "{mutation:?} was not detected");
}

#[test]
fn catches_ack_before_fsync() {
    assert_caught(FsMutation::SkipFsync(""));
}

#[test]
fn catches_missing_segment_fsync() {
    assert_caught(FsMutation::SkipFsync(".log"));
}

#[test]
fn catches_missing_directory_fsync() {
    assert_caught(FsMutation::SkipDirFsync);
}

#[test]
fn catches_rename_before_fsync() {
    assert_caught(FsMutation::RenameBeforeFsync);
}

#[test]
fn catches_short_writes() {
    assert_caught(FsMutation::DropLastByte(".log"));
}

#[test]
fn catches_writes_at_wrong_position() {
    assert_caught(FsMutation::WrongWritePosition);
}

#[test]
fn catches_untruncated_torn_tail() {
    assert_caught(FsMutation::SkipTruncate);
}

#[test]
fn catches_unremoved_segments() {
    assert_caught(FsMutation::SkipRemove(".log"));
}

#[test]
fn catches_stale_clean_shutdown_marker() {
    assert_caught(FsMutation::SkipRemove("cleanshutdown"));
}

#[test]
fn catches_unrenamed_deleted_partitions() {
    assert_caught(FsMutation::SkipRename("-delete"));
}

#[test]
fn catches_truncation_on_open() {
    assert_caught(FsMutation::TruncateOnOpen);
}

#[test]
fn catches_flipped_bits_in_reads() {
    assert_caught(FsMutation::FlipReadBit);
}

#[test]
fn catches_overlooked_segment() {
    assert_caught(FsMutation::HideLastSegment);
}
