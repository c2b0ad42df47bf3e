//! Deletes the committed part of a segment that ends above the high watermark, to free space on a full disk.
//!
//! If all disks of a partition are full, its followers cannot fetch the last records, so the high watermark never
//! reaches the end of their segment. These records are therefore copied to a new segment, and the old one is deleted.
//!
//! | step | on disk | startup after a crash |
//! |---|---|---|
//! | 1 | the `.log.tail` file, its producer snapshot and the directory are fsynced | deletes it, because an earlier segment exists |
//! | 2 | the old `.log` file is removed; directory fsynced | renames it |
//! | 3 | the `.tail` suffix is removed; directory fsynced | nothing to do |

use std::io;
use std::sync::Arc;

use protocol_codec::Offset;

use super::deleted_files::remove_segment;
use super::recover::saved_tail::copy_range;
use super::retention::RetentionError;
use super::{Log, producers};
use crate::data_dirs::reserve::{self, AppendPriority, retry_with_reserve};
use crate::files::names::{self, LOG_SUFFIX, TAIL_SUFFIX};
use crate::fs::remove_if_exists;
use crate::segment::Segment;

/// The part of the first segment that retention would delete if it were a segment.
#[derive(Debug)]
pub(super) struct ExpiredPrefix {
    pub(super) segment: Arc<Segment>,
    /// The offset and the position of the first batch that stays.
    pub(super) end_offset: Offset,
    pub(super) position: u64,
    /// The number of truncations of the log at the time of the selection.
    pub(super) truncations: u64,
}

impl Log {
    /// Deletes `prefix` if the rest of its segment fits into the remaining space. Returns whether it did.
    pub(super) fn delete_prefix(
        self: &Arc<Self>,
        prefix: &ExpiredPrefix,
    ) -> Result<bool, RetentionError> {
        let old = &prefix.segment;
        let bytes = old.size().saturating_sub(prefix.position);
        let fits = || reserve::admit(self.fs(), self.dir(), AppendPriority::Coordination, bytes);
        if bytes >= prefix.position || !self.fits_with_reserve(fits) {
            return Ok(false);
        }
        let mut writer = self.lock_to_write()?;
        if Arc::ptr_eq(&writer.active, old) {
            self.roll_locked(&mut writer);
        }
        drop(writer);
        if self.flush().is_err() {
            return Ok(self.check_writable().map(|()| false)?);
        }
        let _maintenance = self.maintenance_lock.lock();
        let writer = self.lock_to_write()?;
        let is_current = writer.durability.truncations() == prefix.truncations
            && self.segments.load().first().is_some_and(|first| Arc::ptr_eq(first, old));
        drop(writer);
        if !is_current {
            return Ok(false);
        }
        self.persist_remote_epochs().map_err(|source| self.retention_error(source))?;
        old.pin(self.fs())?;
        self.write_tail(prefix)?;
        self.switch_to_tail(prefix).map_err(|source| {
            // The state of the files is unknown.
            self.dir().take_offline(&format!("cannot replace {old}: {source}"));
            self.retention_error(source)
        })?;
        Ok(true)
    }

    fn fits_with_reserve(&self, fits: impl Fn() -> bool) -> bool {
        fits() || {
            reserve::release(self.fs(), self.dir());
            fits()
        }
    }

    /// Step 1.
    fn write_tail(&self, prefix: &ExpiredPrefix) -> Result<(), RetentionError> {
        let ExpiredPrefix { segment, end_offset, position, .. } = prefix;
        let (fs, dir) = (self.fs(), self.path());
        let state = producers::state_before(fs, dir, std::slice::from_ref(segment), *end_offset)?;
        let file = segment.file(fs)?;
        let path = names::path(dir, *end_offset, TAIL_SUFFIX);
        let written = copy_range(fs, &*file, *position, segment.size(), &path)
            .and_then(|()| self.persist_state(*end_offset, Some(&state)));
        written.map_err(|source| {
            // A later deletion of the old segment would make startup adopt the file.
            let removed = remove_if_exists(fs, &path).and_then(|()| fs.sync_dir(dir));
            self.retention_error(removed.err().unwrap_or(source))
        })
    }

    /// Steps 2 and 3.
    fn switch_to_tail(&self, prefix: &ExpiredPrefix) -> io::Result<()> {
        let (fs, dir) = (self.fs(), self.path());
        let (old, base) = (&prefix.segment, prefix.end_offset);
        let _checksums_guard = self.dir().sealed().invalidate(fs, dir, |it| it < base)?;
        fs.remove_file(&old.path(LOG_SUFFIX))?;
        fs.sync_dir(dir)?;
        let (from, to) = (names::path(dir, base, TAIL_SUFFIX), names::path(dir, base, LOG_SUFFIX));
        retry_with_reserve(fs, self.dir(), || fs.rename(&from, &to))?;
        fs.sync_dir(dir)?;
        let tail = Arc::new(Segment::existing(fs, Arc::clone(self.segment_dir()), base)?);
        // Build all indexes before any is written, because a missing transaction index would then count as empty.
        self.ensure_txn_index(std::slice::from_ref(&tail), 0).map_err(io::Error::other)?;
        drop(tail.indexes(fs).map_err(io::Error::other)?);

        let mut writer = self.lock_writer();
        self.move_start(&mut writer, |offsets| offsets.advance_local(base));
        let segments = self.segment_list();
        let later = segments.iter().skip(1).cloned();
        self.segments.store(Arc::new([Arc::clone(&tail)].into_iter().chain(later).collect()));
        writer.replacements += 1;
        drop(writer);
        self.make_start_durable(|offsets| offsets.on_removal_synced(base));
        tracing::info!(
            log = %self.topic_partition, segment = %old,
            "Deleting a segment whose uncommitted records from offset {base} on were moved to a new one"
        );
        remove_segment(fs, old)?;
        if let Err((error, operation)) = self.seal(&[tail]) {
            // Missing indexes are rebuilt.
            self.dir().handle_write_error(&error, &operation);
        }
        Ok(())
    }
}
