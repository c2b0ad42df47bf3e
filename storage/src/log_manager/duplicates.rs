//! Chooses between two logs of one partition in different log directories.
//!
//! A log in an offline directory cannot be deleted. If the broker receives a replica with the same name in the meantime,
//! it finds both logs after the disk is repaired.

use std::sync::Arc;

use protocol_codec::{Offset, Uuid};

use super::delete::Disposal;
use super::{LogEntry, LogManager, Placement};
use crate::TopicPartition;
use crate::log::Log;

impl LogManager {
    /// If `partition` has two logs, registers the one that the metadata names, and renames the other one as a stray.
    ///
    /// The metadata may be stale. The partition therefore stays offline if the other log is ahead, or belongs to another
    /// topic for which `was_deleted` is false, or if one of the log directories is hung.
    pub fn resolve_duplicates(
        self: &Arc<Self>,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
        was_deleted: impl Fn(Uuid) -> bool,
    ) {
        let copies = self.logs.read().duplicates.get(partition).cloned();
        let Some([Ok(first), Ok(second)]) = copies.as_deref() else { return };
        let is_assigned = |entry: &LogEntry| {
            let dir = &self.dirs[entry.dir];
            entry.topic_id == Some(topic_id)
                && dir.is_working()
                && dir.directory_id.map(Placement::In) == Some(placement)
        };
        let (kept, other) = if is_assigned(first) { (first, second) } else { (second, first) };
        let is_obsolete = match other.topic_id {
            Some(id) if id == topic_id => !is_ahead(&other.log, &kept.log),
            id => id.is_some_and(was_deleted),
        };
        if is_assigned(kept) && is_obsolete && self.dirs[other.dir].is_working() {
            let manager = Arc::clone(self);
            let pair = [kept.clone(), other.clone()];
            other.log.run_job(move |_| manager.discard_duplicate(topic_id, pair));
        }
    }

    /// Returns whether `partition` is offline because it has several logs.
    pub fn has_duplicates(&self, partition: &TopicPartition) -> bool {
        self.logs.read().duplicates.contains_key(partition)
    }

    /// Renames `other` as a stray, and registers `kept` if that succeeds or only waits for space.
    fn discard_duplicate(&self, topic_id: Uuid, [kept, other]: [LogEntry; 2]) {
        let partition = other.log.topic_partition();
        let dir = &self.dirs[other.dir];
        let renamed = dir.rename_or_postpone(partition, other.log.path(), Disposal::Stray);
        match renamed.inspect_err(|error| tracing::error!(%partition, "{error}")) {
            Ok(Some(path)) => tracing::warn!(
                %partition, path = %path.display(),
                "Renamed the older of two logs as a stray, which is deleted after seven days"
            ),
            Ok(None) if dir.log_dir().postponed_rename(partition).is_some() => {}
            Ok(None) | Err(_) => return,
        }
        other.log.mark_deleted();
        let mut logs = self.logs.write();
        // The topic may have been deleted during a hang.
        if logs.duplicates.remove(partition).is_some() {
            logs.failed.remove(partition);
            // A tick may have dropped the unregistered log from the changed logs. Claiming it adds it again.
            kept.log.set_changed(false);
            logs.insert(kept);
        }
        drop(logs);
        // The creation of a later log repeats this.
        if !dir.purge_earlier_log(partition, topic_id) {
            tracing::warn!(%partition, "Cannot remove the entries of a stray log");
        }
    }
}

/// Returns whether `log` ends at a higher offset or in a later leader epoch than `other`.
fn is_ahead(log: &Log, other: &Log) -> bool {
    let last_epoch = |log: &Log| log.epoch_for_offset(Offset(log.log_end_offset().0 - 1));
    log.log_end_offset() > other.log_end_offset() || last_epoch(log) > last_epoch(other)
}
