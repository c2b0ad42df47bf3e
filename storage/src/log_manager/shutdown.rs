//! Clean shutdown: makes all logs durable, then writes the clean shutdown marker.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{LogManager, ManagedDir};
use crate::commit::target::SyncTarget;
use crate::files::checkpoint::offsets::{self, Offsets, RECOVERY_POINT_CHECKPOINT};
use crate::files::clean_shutdown;
use crate::log::{CloseError, Log};
use crate::threads::for_each;

/// Minimum number of threads per log directory that fsync and close logs. They mostly wait for the disk, and the file
/// system batches concurrent fsyncs.
const SYNC_THREADS_MIN: usize = 32;
/// The minimum when the whole file system is synced at the end. The threads are then CPU-bound.
const WRITE_THREADS_MIN: usize = 4;

impl LogManager {
    /// Stops background work, fsyncs and closes all logs and writes the checkpoints. Later appends fail.
    ///
    /// Each log directory where this succeeds gets a clean shutdown marker with `broker_epoch`. Returns whether all
    /// did.
    pub fn close(&self, broker_epoch: i64) -> bool {
        self.stop_moves();
        self.stop_cleaner();
        let ticker = self.ticker.lock().take();
        drop(ticker);
        self.dirs.iter().for_each(|dir| dir.expire_leftovers(None));
        {
            // Setting the flag under this lock prevents new logs from being created.
            let _logs = self.logs.write();
            if self.shared.closed.swap(true, Ordering::AcqRel) {
                return false;
            }
        }
        // A concurrent config change may have restarted the cleaner.
        self.stop_cleaner();
        let workers = self.shared.config.recovery_threads_per_data_dir;
        let closed = for_each(self.dirs.iter().collect(), self.dirs.len(), |dir| {
            let logs = self.logs.read().logs_in(dir.index).cloned().collect();
            close_logs(dir, logs, workers).then_some(dir.index)
        });
        // Stop the fsync threads, which have no work left. The map lock is not held, because their callbacks may need
        // it.
        for dir in &self.dirs {
            let threads = dir.sync_threads.lock().take();
            drop(threads);
        }
        let mut all_clean = true;
        for dir in &self.dirs {
            let clean = closed.contains(&Some(dir.index)) && dir.mark_clean(broker_epoch);
            if !clean {
                tracing::warn!(
                    dir = %dir.path().display(),
                    "Log directory was not shut down cleanly and will be recovered at the next startup"
                );
            }
            all_clean &= clean;
        }
        all_clean
    }
}

impl ManagedDir {
    /// Writes the checkpoints and then the clean shutdown marker, and returns whether that succeeded. A directory with
    /// a failed log gets no marker, so that the log is recovered again. That includes a closed log that still has its name.
    fn mark_clean(&self, broker_epoch: i64) -> bool {
        let path = self.path();
        let any_failed = self.logs.read().failed.values().any(|log| log.dir == self.index);
        let awaits_rename = self.log_dir().unpurged().lock().values().any(|it| it.rename.is_some());
        if any_failed || awaits_rename || !self.write_checkpoints() || !self.close_journal() {
            return false;
        }
        self.store_arrival_limits();
        write_empty_recovery_points(self)
            .and_then(|()| offsets::export_durably(self.fs(), path))
            .and_then(|()| clean_shutdown::write(self.fs(), path, broker_epoch))
            .inspect_err(|error| {
                self.log_dir().handle_write_error(error, "write of the clean shutdown marker");
            })
            .is_ok()
    }
}

/// Writes the checkpoint of the recovery points although no log has one, as the proof that all logs are empty.
fn write_empty_recovery_points(dir: &ManagedDir) -> io::Result<()> {
    let name = RECOVERY_POINT_CHECKPOINT;
    let is_empty = dir.log_dir().checkpoints().lock().get(name).is_none_or(Offsets::is_empty);
    if is_empty && !dir.fs().exists(&offsets::copy_path(dir.path(), name))? {
        offsets::write(dir.fs(), dir.path(), name, &Offsets::new())?;
    }
    Ok(())
}

/// Closes all logs of a log directory and returns whether that succeeded.
fn close_logs(dir: &ManagedDir, logs: Vec<Arc<Log>>, threads: usize) -> bool {
    let count = logs.len();
    if !dir.should_sync_filesystem(count) {
        let threads = threads.max(SYNC_THREADS_MIN);
        let closed = for_each(logs, threads, |log| ok_or_log(&log, log.close()).is_some());
        return closed.into_iter().filter(|is_closed| *is_closed).count() == count;
    }
    let threads = threads.max(WRITE_THREADS_MIN);
    let closing =
        for_each(logs, threads, |log| ok_or_log(&log, log.begin_close()).map(|plan| (log, plan)));
    let closing: Vec<_> = closing.into_iter().flatten().collect();
    let all_closing = closing.len() == count;
    let synced = dir.sync_filesystem();
    for (log, plan) in closing {
        match plan {
            Some(plan) if synced => log.end_close(plan),
            Some(_) => drop(log.fail(None)),
            None => {}
        }
    }
    all_closing && synced
}

/// Logs the error if a step of closing a log failed.
fn ok_or_log<T>(log: &Log, closed: Result<T, CloseError>) -> Option<T> {
    closed
        .inspect_err(|error| {
            tracing::error!(log = %log.topic_partition(), %error, "Log was not closed cleanly");
        })
        .ok()
}
