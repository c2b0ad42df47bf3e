//! Progress and results of loading the logs at startup.

use std::path::{Path, PathBuf};

use protocol_codec::Uuid;

use crate::TopicPartition;

/// A partition whose log could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedLog {
    pub path: PathBuf,
    pub reason: String,
    /// `None` if the topic ID could not be read.
    pub topic_id: Option<Uuid>,
    /// Its files are corrupt or missing, so another replica can repair it. This is also set for a log that awaits
    /// space for its recovery, or for the last rename of its move.
    pub is_damaged: bool,
    /// Its recovery has lacked space, so its files may be intact.
    pub(super) awaits_recovery: bool,
    /// The index of its log directory.
    pub(super) dir: usize,
}

/// Progress that is reported after each log is opened, possibly from several threads.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryProgress<'a> {
    pub dir: &'a Path,
    pub partition: &'a TopicPartition,
    /// Number of logs processed in this directory, including this one.
    pub done: usize,
    /// Total number of logs in this directory.
    pub total: usize,
    /// Whether the directory had to be recovered.
    pub recovering: bool,
}

/// The result of loading all logs.
#[derive(Debug, Default)]
pub struct RecoveryReport {
    /// Number of logs that were opened.
    pub logs: usize,
    /// Directories without a clean shutdown marker.
    pub recovered_dirs: Vec<PathBuf>,
    /// Directories that are offline, with the reason.
    pub offline: Vec<(PathBuf, String)>,
    /// A log directory is offline, or is new on an existing node. A known partition without a log may then have been in
    /// the unavailable directory.
    pub may_miss_logs: bool,
    /// An empty log cannot prove that it never had records. The proof is an intact checkpoint of the recovery points from
    /// a clean shutdown, which lists every log that has records.
    pub may_hide_lost_logs: bool,
    /// A log lacks data that was written but not fsynced: it was truncated or recreated, ends before its checkpointed high watermark,
    /// or its topic ID is missing or differs from its checkpoint entries.
    pub has_lost_writes: bool,
    /// Logs that could not be opened.
    pub failed: Vec<(TopicPartition, FailedLog)>,
    /// The number of corrupt journals that were set aside.
    pub damaged_journals: usize,
    /// Subdirectories that are not partition directories. They are not touched.
    pub unknown_dirs: Vec<PathBuf>,
}
