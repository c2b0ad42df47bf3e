//! The changes to a log's files, other than appends, that the broker can request.
//!
//! They are methods of [`LogJob`], which only [`Log::run_job`] hands out. Such a change therefore cannot block its
//! caller on a hung disk, and cannot be overtaken by a later one. See docs/internals/hung-disks.md.

use std::ops::Deref;
use std::sync::Arc;

use super::Log;
use crate::data_dirs::log_dir::LogDir;

/// A log during one job of its log directory. It has all methods of [`Log`], and those that truncate or reset it.
#[derive(Clone, Copy, Debug)]
pub struct LogJob<'a>(&'a Arc<Log>);

impl Deref for LogJob<'_> {
    type Target = Arc<Log>;

    fn deref(&self) -> &Arc<Log> {
        self.0
    }
}

impl Log {
    /// Runs `job` on another thread, after the earlier jobs of the log directory, and returns its result.
    ///
    /// Returns `None` if `job` panics, or as soon as the directory is hung. In the second case `job` still runs, before
    /// the directory accepts appends again, so it must check its preconditions itself. A job must not start another one.
    pub fn run_job<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(LogJob<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let log = Arc::clone(self);
        self.job_dir().io().run_job(move || job(log.in_job()))
    }

    /// Returns the directory that runs the jobs of this log. During a move, a hang of either directory holds them back.
    pub(crate) fn job_dir(&self) -> &Arc<LogDir> {
        self.hung_dir().unwrap_or(self.dir())
    }

    /// Returns this log for a caller that is part of a job already.
    pub(crate) fn in_job(self: &Arc<Self>) -> LogJob<'_> {
        LogJob(self)
    }
}
