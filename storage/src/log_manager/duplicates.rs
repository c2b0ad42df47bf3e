//! Chooses between two logs of one partition in different log directories.
//!
//! A log in an offline directory cannot be deleted. If the broker receives a replica with the same name in the meantime,
//! it finds both logs after the disk is repaired.

use protocol_codec::{Offset, Uuid};

use super::dir_names::stray_name;
use super::{CreateLogError, LogEntry, LogManager, Placement};
use crate::TopicPartition;
use crate::log::Log;

impl LogManager {
    /// Registers the log that the metadata names, and renames the other one as a stray. The partition stays offline if
    /// the other log is ahead, because the metadata may be stale.
    pub(super) fn resolve_duplicates(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
    ) -> Result<(), CreateLogError> {
        if !self.logs.read().duplicates.contains_key(partition) {
            return Ok(());
        }
        let found = self.logs.write().duplicates.remove(partition);
        let Some([first, second]) = found else { return Ok(()) };
        let dir_of = |entry: &LogEntry| {
            self.dirs.get(entry.dir).filter(|dir| dir.is_online() && !dir.log_dir().is_hung())
        };
        let is_assigned = |entry: &LogEntry| {
            let directory_id = dir_of(entry).and_then(|dir| dir.directory_id);
            entry.topic_id == Some(topic_id) && directory_id.map(Placement::In) == Some(placement)
        };
        let (kept, other) = if is_assigned(&first) { (first, second) } else { (second, first) };
        let is_obsolete =
            other.topic_id.is_some_and(|id| id != topic_id) || !is_ahead(&other.log, &kept.log);
        let Some(dir) = dir_of(&other).filter(|_| is_assigned(&kept) && is_obsolete) else {
            return Ok(());
        };
        other.log.mark_deleted();
        match dir.rename(other.log.path(), |id| stray_name(partition, id)) {
            Ok(Some(path)) => tracing::warn!(
                %partition, path = %path.display(),
                "Renamed the older of two logs as a stray; delete it to free its space"
            ),
            Ok(None) => return Ok(()),
            Err(error) => {
                tracing::error!(%partition, %error, "Cannot rename the older of two logs");
                return Ok(());
            }
        }
        let mut logs = self.logs.write();
        if logs.failed.remove(partition).is_some() {
            logs.insert(partition.clone(), kept);
        }
        drop(logs);
        self.purge_earlier_log(partition, topic_id, other.dir)
    }
}

/// Returns whether `log` ends at a higher offset or in a later leader epoch than `other`.
fn is_ahead(log: &Log, other: &Log) -> bool {
    let last_epoch = |log: &Log| log.epoch_for_offset(Offset(log.log_end_offset().0 - 1));
    log.log_end_offset() > other.log_end_offset() || last_epoch(log) > last_epoch(other)
}
