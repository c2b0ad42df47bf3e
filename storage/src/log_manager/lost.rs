//! Detects partitions whose directory is missing although a checkpoint shows that it held durable records, for example
//! after a disk repair, an incomplete restore or a manual deletion. Kafka recreates such partitions at offset 0. Here
//! they stay offline until another replica is known to have the records, the directory is restored, or `barnabas storage
//! repair` drops their checkpoint entries.
//!
//! A checkpoint entry can also predate the deletion of its topic. A deleted partition is therefore durably removed from
//! the checkpoints before its renamed directory is removed ([`ManagedDir::remove`]) and before its name is
//! reused. An entry without a directory thus means data loss, unless a renamed directory has the entry's topic ID.
//! Only partitions that were in the metadata before this startup are reported as lost ([`LogManager::check_not_lost`]).
//! Other entries are dropped, but only after [`LogManager::end_loss_checks`], because the node may restart before it has
//! received the metadata.
//!
//! The lack of an entry proves nothing by itself. See [`RecoveryReport::may_hide_lost_logs`].
//!
//! [`RecoveryReport::may_hide_lost_logs`]: super::report::RecoveryReport::may_hide_lost_logs

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::Path;

use protocol_codec::{Offset, Uuid};

use super::create::CreateLogError;
use super::dir_names::{SubdirKind, classify};
use super::{FailedLog, LogManager, LogTable, ManagedDir, Placement};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    self, OffsetEntry, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::envelope::FileError;
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::fs::{DirEntry, Fs};

/// The checkpoint entry of a missing partition directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointedOffset {
    /// The checkpoint's file name.
    pub(crate) checkpoint: &'static str,
    pub(crate) end: Offset,
}

/// Returns the partitions that had records according to `checkpoints`, but have no directory among the `entries` of the
/// log directory `dir`. A log that was renamed, as for its deletion, is not missing.
pub(crate) fn missing_partition_dirs(
    fs: &dyn Fs,
    dir: &Path,
    entries: &[DirEntry],
    checkpoints: &[(&'static str, &HashMap<TopicPartition, Offset>)],
) -> io::Result<BTreeMap<TopicPartition, CheckpointedOffset>> {
    let mut present = HashSet::new();
    let mut renamed: HashMap<TopicPartition, Vec<&str>> = HashMap::new();
    for DirEntry { name, .. } in entries.iter().filter(|entry| entry.is_dir) {
        match classify(name) {
            SubdirKind::Partition(partition) => _ = present.insert(partition),
            SubdirKind::Deleted | SubdirKind::StrayOrFuture => {
                let original = name.rsplit_once('.').map(|(original, _)| original);
                if let Some(partition) = original.and_then(TopicPartition::from_dir_name) {
                    renamed.entry(partition).or_default().push(name);
                }
            }
            SubdirKind::Ignored | SubdirKind::Unknown => {}
        }
    }
    let mut missing = BTreeMap::new();
    for (checkpoint, ends) in checkpoints {
        let is_absent = |(partition, end): &(&TopicPartition, &Offset)| {
            **end > Offset::ZERO && !present.contains(*partition)
        };
        let absent: Vec<_> = ends.iter().filter(is_absent).collect();
        if absent.is_empty() {
            continue;
        }
        let stored = match offsets::read_entries(fs, dir, checkpoint) {
            Err(FileError::Io(error)) => return Err(error),
            stored => stored.unwrap_or_default(),
        };
        for (partition, end) in absent {
            let names = renamed.get(partition).map_or(&[][..], Vec::as_slice);
            if !has_log_of(fs, dir, names, stored.get(partition))? {
                missing
                    .entry(partition.clone())
                    .or_insert(CheckpointedOffset { checkpoint, end: *end });
            }
        }
    }
    Ok(missing)
}

/// Returns whether one of the directories `names` has the topic ID of `entry`. That of an earlier topic with the same name
/// does not account for a missing log.
fn has_log_of(
    fs: &dyn Fs,
    dir: &Path,
    names: &[&str],
    entry: Option<&OffsetEntry>,
) -> io::Result<bool> {
    for name in names {
        match partition_metadata::read(fs, &dir.join(name)) {
            Err(PartitionMetadataError::Io(error)) => return Err(error),
            Ok(id @ Some(_)) if entry.is_none_or(|it| it.offset_for(id).is_some()) => {
                return Ok(true);
            }
            _ => {}
        }
    }
    Ok(false)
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
    pub(super) fn lost_logs(
        &self,
        entries: &[DirEntry],
    ) -> io::Result<Vec<(TopicPartition, LostLog)>> {
        let checkpoints = self.log_dir().checkpoints().lock();
        let mut lost = Vec::new();
        for name in [RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT] {
            let Some(offsets) = checkpoints.get(name) else { continue };
            let ends = offsets::without_ids(offsets);
            for (partition, missing) in
                missing_partition_dirs(self.fs(), self.path(), entries, &[(name, &ends)])?
            {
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
        Ok(lost)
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
