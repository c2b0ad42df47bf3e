//! Describes log directories for DescribeLogDirs, and monitors their free space and responsiveness.

use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol_codec::{Offset, Uuid};

use super::{LogManager, ManagedDir};
use crate::TopicPartition;
use crate::data_dirs::reserve;
use crate::fs::DiskSpace;
use crate::fs::watch::DiskMonitor;

/// Space is low below this many bytes or 5% of the disk, whichever is smaller.
const LOW_SPACE_BYTES: u64 = 4 << 30;

/// A log directory and its logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    pub path: PathBuf,
    pub directory_id: Option<Uuid>,
    /// The reason why the directory is offline. `logs` is then empty.
    pub offline_reason: Option<String>,
    /// Its disk does not respond.
    pub is_hung: bool,
    /// It rejects the records of producers for lack of space.
    pub is_full: bool,
    /// It is in `cordoned.log.dirs`.
    pub is_cordoned: bool,
    /// Size of its file system in bytes, -1 if unknown.
    pub total_bytes: i64,
    /// Bytes available to an unprivileged user, or -1 if unknown.
    pub usable_bytes: i64,
    /// Sorted by partition.
    pub logs: Vec<LogDescription>,
}

/// A log in a [`LogDirDescription`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDescription {
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    /// Total size of the segments in bytes.
    pub size: u64,
    pub log_end_offset: Offset,
    /// Set for the copy of a log that is moving into this directory: the estimated number of offsets that it lacks.
    pub future_lag: Option<i64>,
}

impl LogManager {
    /// Describes all log directories, in configuration order.
    pub fn describe_dirs(&self) -> Vec<LogDirDescription> {
        let mut described: Vec<_> = self.dirs.iter().map(ManagedDir::describe).collect();
        let logs = self.logs.read();
        for (partition, entry) in &logs.by_partition {
            described[entry.dir].logs.push(LogDescription {
                partition: partition.clone(),
                topic_id: entry.topic_id,
                size: entry.log.size(),
                log_end_offset: entry.log.log_end_offset(),
                future_lag: None,
            });
        }
        for (partition, log_move) in &logs.moves.by_partition {
            let end_offset = Offset(log_move.end_offset.load(Ordering::Relaxed));
            described[log_move.destination].logs.push(LogDescription {
                partition: partition.clone(),
                topic_id: Some(log_move.topic_id),
                size: log_move.copied_bytes.load(Ordering::Relaxed),
                log_end_offset: end_offset,
                future_lag: Some((log_move.log.log_end_offset() - end_offset).max(0)),
            });
        }
        drop(logs);
        for dir in &mut described {
            dir.logs.retain(|_| dir.offline_reason.is_none());
            dir.logs.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        }
        described
    }

    /// Returns the disk space of each log directory as of the last periodic check, without accessing a disk. Offline
    /// and hung directories are omitted.
    pub fn last_known_space(&self) -> impl Iterator<Item = (&Path, DiskSpace)> {
        let working = self.dirs.iter().filter(|dir| dir.is_working());
        working.filter_map(|dir| Some((dir.path(), (*dir.last_space.lock())?)))
    }

    /// Returns the monitor that marks a log directory as hung after `timeout` without progress. Its probe writes and
    /// fsyncs one byte.
    pub fn disk_monitor(&self, timeout: Duration) -> DiskMonitor {
        let mut monitor = DiskMonitor::default();
        for dir in &self.dirs {
            let fs = Arc::clone(&dir.context.fs);
            let log_dir = Arc::clone(dir.log_dir());
            let probe = Arc::new(move || {
                if let Err(error) = reserve::probe(&*fs, &log_dir) {
                    log_dir.handle_write_error(&error, "probe write");
                }
            });
            monitor.add(dir.path(), Arc::clone(dir.log_dir().io()), timeout, probe);
        }
        monitor
    }
}

impl ManagedDir {
    fn describe(&self) -> LogDirDescription {
        let bytes = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        let space = self.is_working().then(|| self.fs().space(self.path()).ok()).flatten();
        LogDirDescription {
            path: self.path().to_owned(),
            directory_id: self.directory_id,
            offline_reason: self.log_dir().offline_reason(),
            is_hung: self.log_dir().is_hung(),
            is_full: self.log_dir().is_full(),
            is_cordoned: self.log_dir().is_cordoned(),
            total_bytes: space.map_or(-1, |space| bytes(space.total)),
            usable_bytes: space.map_or(-1, |space| bytes(space.usable)),
            logs: Vec::new(),
        }
    }

    /// Warns about low disk space, and resumes appends if a full directory has space again.
    pub(super) fn check_disk_space(&self) {
        if !self.is_online() {
            return;
        }
        if !self.awaits_replay()
            && let Err(error) = reserve::maintain(self.fs(), self.log_dir())
        {
            tracing::debug!(%error, "Failed to check or recreate barnabas-reserve, which reserves disk space");
        }
        let space = self.fs().space(self.path()).ok();
        let was_low = mem::replace(&mut *self.last_space.lock(), space).is_some_and(is_low);
        if let Some(space) = space.filter(|space| is_low(*space) && !was_low) {
            tracing::warn!(
                dir = %self.path().display(),
                usable_bytes = space.usable,
                total_bytes = space.total,
                "Log directory is low on space: appends will be rejected when it is full"
            );
        }
    }
}

/// Returns the free space below which a disk is low on space.
pub(super) fn low_space_bytes(space: DiskSpace) -> u64 {
    LOW_SPACE_BYTES.min(space.total / 20)
}

fn is_low(space: DiskSpace) -> bool {
    space.usable < low_space_bytes(space)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_space_threshold_is_five_percent_with_a_cap() {
        let low = |total, usable| is_low(DiskSpace { total, usable });
        assert!(low(1_000, 49) && !low(1_000, 50));
        assert!(low(1 << 42, LOW_SPACE_BYTES - 1) && !low(1 << 42, LOW_SPACE_BYTES));
    }
}
