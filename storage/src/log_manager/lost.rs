//! Detects partitions whose directory is missing although a checkpoint shows that it held durable records, for example
//! after a disk repair, an incomplete restore or a manual deletion. Kafka recreates such partitions at offset 0. Here
//! they stay offline until another replica is known to have the records, the directory is restored, or `barnabas storage
//! repair` drops their checkpoint entries.
//!
//! A checkpoint entry can also predate the deletion of its topic. A deleted partition is therefore durably removed from
//! the checkpoints before its renamed directory is removed ([`ManagedDir::remove`]) and before its name is
//! reused. An entry with neither a directory nor a renamed one thus means data loss. Only partitions that were in the
//! metadata before this startup are reported as lost ([`LogManager::check_not_lost`]). Other entries are dropped, but
//! only after [`LogManager::end_loss_checks`], because the node may restart before it has received the metadata.

use std::collections::{BTreeMap, HashMap, HashSet};

use protocol_codec::{Offset, Uuid};

use super::create::CreateLogError;
use super::dir_names::{SubdirKind, classify};
use super::{FailedLog, LogManager, LogTable, ManagedDir, Placement};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    self, OffsetEntry, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::fs::DirEntry;

/// The checkpoint entry of a missing partition directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointedOffset {
    /// The checkpoint's file name.
    pub(crate) checkpoint: &'static str,
    pub(crate) end: Offset,
}

/// Returns the partitions that had records according to `checkpoints`, but have no directory among the `entries` of the
/// log directory. Deleted and stray partitions are excluded.
pub(crate) fn missing_partition_dirs(
    entries: &[DirEntry],
    checkpoints: &[(&'static str, &HashMap<TopicPartition, Offset>)],
) -> BTreeMap<TopicPartition, CheckpointedOffset> {
    let mut present = HashSet::new();
    for entry in entries.iter().filter(|entry| entry.is_dir) {
        let renamed = || TopicPartition::from_dir_name(entry.name.rsplit_once('.')?.0);
        present.extend(match classify(&entry.name) {
            SubdirKind::Partition(partition) => Some(partition),
            SubdirKind::Deleted | SubdirKind::StrayOrFuture => renamed(),
            SubdirKind::Ignored | SubdirKind::Unknown => None,
        });
    }
    let mut missing = BTreeMap::new();
    for (checkpoint, offsets) in checkpoints {
        for (partition, end) in offsets.iter().filter(|(_, end)| **end > Offset::ZERO) {
            if !present.contains(partition) {
                missing
                    .entry(partition.clone())
                    .or_insert(CheckpointedOffset { checkpoint, end: *end });
            }
        }
    }
    missing
}

/// A missing partition directory.
#[derive(Clone, Debug)]
pub(super) struct LostLog {
    /// The state of the log if the metadata confirms the loss.
    pub(super) failed: FailedLog,
    /// The checkpoint entry that shows the loss, or `None` if the log has moved to another log directory.
    pub(super) entry: Option<OffsetEntry>,
}

impl ManagedDir {
    /// Returns the missing partition directories, once for each checkpoint, because these may name different topic IDs.
    pub(super) fn lost_logs(&self, entries: &[DirEntry]) -> Vec<(TopicPartition, LostLog)> {
        let checkpoints = self.log_dir().checkpoints().lock();
        let mut lost = Vec::new();
        for name in [RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT] {
            let Some(offsets) = checkpoints.get(name) else { continue };
            let ends = offsets::without_ids(offsets);
            for (partition, missing) in missing_partition_dirs(entries, &[(name, &ends)]) {
                let reason = format!(
                    "the directory is missing, but {name} shows that the records before offset \
                     {} were durable: if no other replica repairs it, restore the directory, or run \
                     `barnabas storage repair {}` to restart the log at offset 0",
                    missing.end,
                    self.path().display()
                );
                let failed = FailedLog { is_damaged: true, ..self.failed_log(&partition, reason) };
                let entry = offsets.get(&partition).copied();
                lost.push((partition, LostLog { failed, entry }));
            }
        }
        lost
    }
}

impl LogTable {
    /// Records a missing partition unless another log directory has it. Call this after all logs are loaded.
    pub(super) fn add_lost(&mut self, partition: TopicPartition, lost: LostLog) {
        if !self.contains(&partition) {
            self.unchecked_losses.extend(lost.entry.map(|_| partition.clone()));
            self.lost.entry(partition).or_default().push(lost);
        }
    }
}

impl LogManager {
    /// Lets the checkpoints drop the missing partitions that [`LogManager::check_not_lost`] has not reported. Call this
    /// once all partitions that were in the metadata before this startup have been checked.
    pub fn end_loss_checks(&self) {
        if !self.logs.read().unchecked_losses.is_empty() {
            self.logs.write().unchecked_losses.clear();
        }
    }

    /// Checks that the directory of a partition is not missing. Call this only for partitions that were in the metadata
    /// before this startup.
    ///
    /// # Errors
    /// `Failed` if the directory is missing. The log counts as failed from then on.
    pub fn check_not_lost(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
    ) -> Result<(), CreateLogError> {
        let mut logs = self.logs.write();
        let applies = |LostLog { failed, entry }: &&LostLog| {
            let stored_in = self.dirs[failed.dir].directory_id.map(Placement::In);
            (placement == Placement::Any || stored_in == Some(placement))
                && entry.is_none_or(|entry| entry.offset_for(Some(topic_id)).is_some())
        };
        let found = logs.lost.get(partition).into_iter().flatten().find(applies);
        let Some(LostLog { failed, .. }) = found.cloned() else { return Ok(()) };
        logs.lost.remove(partition);
        logs.unchecked_losses.remove(partition);
        logs.failed.insert(partition.clone(), failed.clone());
        let FailedLog { path, reason, .. } = failed;
        Err(CreateLogError::Failed { partition: partition.clone(), path, reason })
    }
}
