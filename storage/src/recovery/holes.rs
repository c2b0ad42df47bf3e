//! Patches a log that has failed to open. Its intact batches after the damage can be the only copy of their records.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use protocol_codec::Offset;

use super::{EPOCHS_BYTES_MAX, OpenLogParams, file_names, segment_bases};
use crate::files::damaged::{JOURNAL_LOST_FILE, remove_bad_blocks};
use crate::files::names::{self, LOG_SUFFIX};
use crate::fs::{Fs, OpenMode, read_file};
use crate::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::partition_dir::rewrite::overwrite_file;
use crate::repair::patch::PatchTarget;
use crate::segment::health::{Damage, DamageKind};
use crate::segment::intact::IntactBatches;

/// Damaged batches that precede intact ones, in a log that has failed to open.
#[derive(Clone, Debug)]
pub struct Hole {
    path: PathBuf,
    damage: Damage,
}

impl Hole {
    /// Returns the offset of the first missing record.
    pub fn offset(&self) -> Offset {
        self.damage.offsets.start
    }

    /// Returns the first hole in the segments that recovery reads.
    pub(crate) fn find(fs: &dyn Fs, open: &OpenLogParams) -> io::Result<Option<Self>> {
        let names = if fs.exists(&open.path)? { file_names(fs, &open.path)? } else { Vec::new() };
        // No patch can make such a log open, and every log in its directory would be read.
        if names.iter().any(|name| name == JOURNAL_LOST_FILE) {
            return Ok(None);
        }
        let bases = segment_bases(&names);
        let first = bases.partition_point(|base| *base < open.recovery_point).saturating_sub(1);
        for (index, base) in bases.iter().enumerate().skip(first) {
            let path = names::path(&open.path, *base, LOG_SUFFIX);
            if let Some(damage) = find_damage(fs, &path, *base, bases.get(index + 1).copied())? {
                return Ok(Some(Self { path, damage }));
            }
        }
        Ok(None)
    }

    /// Writes the batches among `records` that belong into the hole, and returns whether there were any.
    pub(crate) fn patch(
        &self,
        fs: &dyn Fs,
        open: &OpenLogParams,
        records: &Bytes,
    ) -> io::Result<bool> {
        let epochs = read_file(fs, &open.path.join(LEADER_EPOCH_CHECKPOINT), EPOCHS_BYTES_MAX);
        let epochs = epochs.ok().and_then(|bytes| LeaderEpochCache::decode(&bytes).ok());
        let file = fs.open(&self.path, OpenMode::ReadWrite)?;
        let target = PatchTarget {
            file: &*file,
            damage: &self.damage,
            epochs: &epochs.unwrap_or_default(),
            log_start_offset: open.log_start_offset,
            has_checksum: false,
            // After the recovery point, the leader epochs may be those from before a truncation.
            is_ambiguous: open.config.cleanup_policy.compact
                || open.first_dirty_offset.is_some()
                || self.offset() >= open.recovery_point,
        };
        let patch = match target.select_batches(records) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return remove_bad_blocks(fs, &self.path).map(|()| true);
            }
            patch => patch?,
        };
        if patch.has_changes {
            overwrite_file(fs, (&self.path, &*file), self.damage.positions.start, &patch.bytes)?;
            file.sync_data()?;
            fs.sync_dir(&open.path)?;
        }
        Ok(patch.has_changes)
    }
}

/// Returns the first invalid bytes of a segment file, unless they are the end of the log.
fn find_damage(
    fs: &dyn Fs,
    path: &Path,
    base: Offset,
    next_base: Option<Offset>,
) -> io::Result<Option<Damage>> {
    let size = fs.metadata(path)?.len;
    let file = fs.open(path, OpenMode::Read)?;
    let mut batches = IntactBatches::new(file, base, 0..size);
    let mut position = 0;
    let mut offset = base;
    let end = loop {
        match batches.next_in_order()? {
            Some(batch) if batch.position == position => {
                position = batch.end();
                offset = Offset(batch.header.next_offset());
            }
            Some(batch) => break Some((batch.position, Offset(batch.header.base_offset))),
            None => break next_base.filter(|_| position < size).map(|next| (u64::MAX, next)),
        }
    };
    Ok(end.map(|(end_position, end_offset)| Damage {
        positions: position..end_position,
        offsets: offset..end_offset,
        next: (position, offset),
        kind: DamageKind::Invalid,
        reason: "the bytes are not valid batches".to_owned(),
    }))
}
