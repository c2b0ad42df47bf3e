//! Resumes the journal replay and the recovery of logs for which startup had no space, while other log directories serve.
//!
//! A log that waits counts as damaged, because those are reopened once their disk has space. All logs of a directory wait
//! for its replay. Until then the directory counts as full, and renames, checkpoints and purges wait as they do on a full disk.
//! A new log thus gets no files there, no move completes, and a shutdown is unclean, so the replay stays valid.
//!
//! A late replay closes the journal, and the logs fsync their own files until the next startup.

use super::dir_names::is_future;
use super::{LogManager, ManagedDir, Reopening};
use crate::TopicPartition;
use crate::data_dirs::log_dir::{LogDir, is_transient};
use crate::data_dirs::reserve;
use crate::journal::{Journal, JournalError, JournalStartup};

pub(super) fn log_replay(dir: &LogDir, started: &JournalStartup) {
    if started.segments > 0 {
        tracing::info!(
            dir = %dir.path().display(),
            segments = started.segments,
            bytes_written = started.bytes_written,
            "Replayed the journal"
        );
    }
}

/// Takes the directories offline if each one is short of space or has failed, so that the whole startup is repeated.
pub(super) fn fail_unless_one_is_usable(dirs: &[ManagedDir]) {
    if dirs.iter().all(|dir| !dir.is_online() || dir.space_shortage.get().is_some()) {
        for dir in dirs {
            if let Some(reason) = dir.space_shortage.get() {
                dir.log_dir().take_offline(reason);
            }
        }
    }
}

impl ManagedDir {
    pub(super) fn awaits_replay(&self) -> bool {
        self.durable_ends.get().is_none()
    }

    /// Repeats a replay that has lacked space. Returns whether the directory needs none any more.
    pub(super) fn finish_replay(&self) -> bool {
        if !self.awaits_replay() {
            return true;
        }
        let dir = self.log_dir();
        // An attempt reads the whole journal. One that fails uses up the free space, so the next one waits for more.
        if !self.is_working() || !reserve::can_write_small_files(self.fs(), dir) {
            return false;
        }
        match Journal::start(&self.context.fs, dir, false, None) {
            Ok(started) => {
                log_replay(dir, &started);
                tracing::info!(dir = %self.path().display(), "The log directory has no journal until the next startup");
                self.durable_ends.get_or_init(|| started.durable_ends);
            }
            Err(JournalError::Io { source, .. })
                if is_transient(&source) && !dir.io().has_failed_fsync() => {}
            Err(error) => dir.take_offline(&error.to_string()),
        }
        !self.awaits_replay()
    }
}

impl LogManager {
    /// Returns whether a log counts as damaged only because its recovery, or the last rename of its move, has not run yet.
    /// It may have committed records that all other replicas lack.
    pub fn may_be_intact(&self, partition: &TopicPartition) -> bool {
        let logs = self.logs.read();
        let failed = logs.failed.get(partition);
        failed.is_some_and(|it| it.is_damaged && (it.awaits_recovery || is_future(&it.path)))
    }

    /// Returns whether startup had no space to find out if the log of `partition` is intact.
    pub(super) fn awaits_recovery(&self, partition: &TopicPartition) -> bool {
        self.logs.read().failed.get(partition).is_some_and(|failed| failed.awaits_recovery)
    }

    /// Loads such a log as startup would have. Returns whether its partition has stopped being failed.
    pub(super) fn recover_postponed(&self, dir: &ManagedDir, request: &Reopening) -> bool {
        let partition = &request.partition;
        let loaded = dir.load_postponed(partition, &request.config, request.now_ms);
        let mut logs = self.logs.write();
        // The topic may have been deleted during a hang.
        if logs.failed.remove(partition).is_none() {
            drop(logs);
            if let Ok(Some(entry)) = loaded {
                entry.log.mark_deleted();
            }
            return false;
        }
        match loaded {
            Ok(Some(entry)) => {
                entry.log.set_changed(false);
                logs.insert(entry);
                drop(logs);
                dir.remove_redundant_start_offsets();
                true
            }
            Ok(None) => true,
            Err(failed) => {
                tracing::error!(%partition, reason = failed.reason, "Log could not be opened");
                logs.failed.insert(partition.clone(), failed);
                false
            }
        }
    }
}
