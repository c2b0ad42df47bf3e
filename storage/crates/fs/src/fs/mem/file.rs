//! An in-memory file: its visible contents, its durable contents, and the changes in between.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{LogicalClock, Survivors, Unsynced};
use crate::fs::File;

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;

#[derive(Debug)]
pub(super) struct MemFile {
    clock: LogicalClock,
    content: Mutex<Content>,
}

/// An open file. As on Linux, its next fsync reports the write errors that no fsync had reported when it was opened.
#[derive(Debug)]
struct Descriptor {
    file: Arc<MemFile>,
    reported_errors: AtomicU64,
}

#[derive(Debug, Default)]
struct Content {
    live: Vec<u8>,
    synced: Vec<u8>,
    /// The changes that turn `synced` into `live`, oldest first, except for the bytes of failed writebacks.
    changes: Vec<FileChange>,
    /// The number of failed writebacks.
    write_errors: u64,
    /// The number of them that any fsync has reported.
    reported_errors: u64,
    /// The bytes that cannot be read until one of them is written or truncated.
    bad_block: Option<Range<usize>>,
}

/// One write or length change.
#[derive(Debug)]
struct FileChange {
    at: u64,
    position: usize,
    /// The written bytes. For a truncation, zeros for the removed range.
    bytes: Vec<u8>,
    len_before: usize,
    len_after: usize,
}

impl MemFile {
    pub(super) fn new(clock: LogicalClock) -> Self {
        Self { clock, content: Mutex::default() }
    }

    pub(super) fn size(&self) -> u64 {
        self.content.lock().live.len() as u64
    }

    /// Forgets that the written bytes are unsynced. Changes of the length still reach the disk, as on ext4.
    pub(super) fn fail_writeback(&self) {
        let Content { changes, write_errors, .. } = &mut *self.content.lock();
        for write in changes.iter_mut().filter(|change| change.len_after >= change.len_before) {
            *write_errors += u64::from(!write.bytes.is_empty());
            write.bytes.clear();
        }
    }

    pub(super) fn break_block(&self, block: Range<usize>) {
        self.content.lock().bad_block = Some(block);
    }

    pub(super) fn discard_write_error(&self) {
        let mut content = self.content.lock();
        content.reported_errors = content.write_errors;
    }

    pub(super) fn open(self: Arc<Self>) -> Arc<dyn File> {
        let reported_errors = AtomicU64::new(self.content.lock().reported_errors);
        Arc::new(Descriptor { file: self, reported_errors })
    }

    pub(super) fn evict(&self) {
        let mut content = self.content.lock();
        content.live = content.after_power_failure(Path::new(""), &mut |_, times| times.len());
    }

    /// Returns a copy of the file as a power failure would leave it.
    pub(super) fn after_power_failure(&self, path: &Path, survivors: &mut Survivors<'_>) -> Self {
        let surviving = self.content.lock().after_power_failure(path, survivors);
        let bad_block = self.content.lock().bad_block.clone();
        let content =
            Content { live: surviving.clone(), synced: surviving, bad_block, ..Content::default() };
        Self { clock: self.clock.clone(), content: Mutex::new(content) }
    }
}

impl Content {
    fn change(&mut self, change: FileChange) {
        let end = change.position + change.bytes.len();
        self.bad_block.take_if(|bad| change.position < bad.end && bad.start < end);
        self.live.resize(self.live.len().max(change.len_after), 0);
        change.apply(&mut self.live, 0..usize::MAX);
        self.live.truncate(change.len_after);
        self.changes.push(change);
    }

    fn sync(&mut self) {
        for change in self.changes.drain(..) {
            self.synced.resize(self.synced.len().max(change.len_after), 0);
            change.apply(&mut self.synced, 0..usize::MAX);
            self.synced.truncate(change.len_after);
        }
    }

    fn after_power_failure(&self, path: &Path, survivors: &mut Survivors<'_>) -> Vec<u8> {
        if self.changes.is_empty() {
            return self.synced.clone();
        }
        let mut surviving = self.synced.clone();
        let len = self.surviving_len(path, survivors);
        surviving.resize(surviving.len().max(len), 0);
        for (sector, changes) in self.changes_by_sector() {
            let position = sector * SECTOR_BYTES;
            let times: Vec<u64> = changes.iter().map(|change| change.at).collect();
            let unsynced = Unsynced::Sector { file: path, position: position as u64 };
            let applied = survivors(unsynced, &times);
            for change in changes.into_iter().take(applied) {
                change.apply(&mut surviving, position..position + SECTOR_BYTES);
            }
        }
        surviving.truncate(len);
        surviving
    }

    fn surviving_len(&self, path: &Path, survivors: &mut Survivors<'_>) -> usize {
        let resized = |change: &&FileChange| change.len_before != change.len_after;
        let changes: Vec<&FileChange> = self.changes.iter().filter(resized).collect();
        if changes.is_empty() {
            return self.synced.len();
        }
        let times: Vec<u64> = changes.iter().map(|change| change.at).collect();
        let applied = survivors(Unsynced::Length { file: path }, &times);
        let last = changes.into_iter().take(applied).next_back();
        last.map_or(self.synced.len(), |change| change.len_after)
    }

    fn changes_by_sector(&self) -> BTreeMap<usize, Vec<&FileChange>> {
        let mut sectors: BTreeMap<usize, Vec<&FileChange>> = BTreeMap::new();
        for change in self.changes.iter().filter(|change| !change.bytes.is_empty()) {
            let last = (change.position + change.bytes.len() - 1) / SECTOR_BYTES;
            for sector in change.position / SECTOR_BYTES..=last {
                sectors.entry(sector).or_default().push(change);
            }
        }
        sectors
    }
}

impl FileChange {
    /// Applies the part of the change that lies within both `range` and `target`.
    fn apply(&self, target: &mut [u8], range: Range<usize>) {
        let start = self.position.max(range.start);
        let end = (self.position + self.bytes.len()).min(range.end).min(target.len());
        if start >= end {
            return;
        }
        let source = self.bytes.get(start - self.position..end - self.position);
        if let Some((target, source)) = target.get_mut(start..end).zip(source) {
            target.copy_from_slice(source);
        }
    }
}

impl File for Descriptor {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let position = position as usize;
        let mut bytes = Vec::new();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let written = bytes.len();
        let mut content = self.file.content.lock();
        let len_before = content.live.len();
        let len_after = len_before.max(position + written);
        let at = self.file.clock.next();
        content.change(FileChange { at, position, bytes, len_before, len_after });
        Ok(written)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let content = self.file.content.lock();
        let rest = content.live.get(position as usize..).unwrap_or_default();
        let start = position as usize;
        let mut len = rest.len().min(buf.len());
        // Like Linux, return the bytes before a bad block, and fail only at the block itself.
        match &content.bad_block {
            Some(bad) if len > 0 && bad.contains(&start) => {
                return Err(rustix::io::Errno::IO.into());
            }
            Some(bad) if start < bad.start => len = len.min(bad.start - start),
            _ => {}
        }
        if let Some((to, from)) = buf.get_mut(..len).zip(rest.get(..len)) {
            to.copy_from_slice(from);
        }
        Ok(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut content = self.file.content.lock();
        content.reported_errors = content.write_errors;
        if self.reported_errors.swap(content.write_errors, Ordering::Relaxed) < content.write_errors
        {
            return Err(rustix::io::Errno::IO.into());
        }
        content.sync();
        Ok(())
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        self.file.evict();
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut content = self.file.content.lock();
        let len_before = content.live.len();
        let len_after = len as usize;
        if len_before != len_after {
            let at = self.file.clock.next();
            let position = len_after;
            let bytes = vec![0; len_before.saturating_sub(len_after)];
            content.change(FileChange { at, position, bytes, len_before, len_after });
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.size())
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
