//! Whether a log accepts writes. Reads continue in every stage.
//!
//! Any thread can fail a log, even while the writer lock is blocked on a disk, so the stage is an atomic value. A log is
//! closed or deleted under the writer lock, so no write that has checked the stage under that lock runs afterwards.
//!
//! Invariant: the stage only advances, in the order of [`Stage`].

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use protocol_codec::{LeaderEpoch, TopicPartition};

use super::Log;
use crate::isolate::isolated;

/// A stage in the life of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Open,
    /// The node is shutting down. The log rejects changes, but still fsyncs its records.
    Closed,
    /// A panic, a violated invariant or a missed fsync has left the state uncertain. The log rejects changes and
    /// publishes no further fsync.
    Failed,
    /// Like `Failed`, and the partition directory may already belong to another topic.
    Deleted,
}

/// The stage of one log.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    stage: AtomicU8,
    /// The first cause of a failure. It is set before the stage.
    failure: OnceLock<Box<str>>,
}

impl Lifecycle {
    #[inline]
    pub(super) fn stage(&self) -> Stage {
        Stage::from_rank(self.stage.load(Ordering::Acquire))
    }

    /// Advances to `stage`, unless the log is there or further already. Returns the previous stage.
    pub(super) fn advance(&self, stage: Stage) -> Stage {
        Stage::from_rank(self.stage.fetch_max(stage as u8, Ordering::AcqRel))
    }

    /// Advances to [`Stage::Failed`], and returns whether that has changed the stage.
    fn fail(&self, reason: &str) -> bool {
        self.failure.get_or_init(|| reason.into());
        self.advance(Stage::Failed) < Stage::Failed
    }

    /// Returns the reason why a failed or deleted log rejects writes.
    fn reason(&self) -> &str {
        self.failure.get().map_or("the partition was deleted", |reason| reason)
    }
}

impl Stage {
    #[inline]
    fn from_rank(rank: u8) -> Self {
        match rank {
            0 => Self::Open,
            1 => Self::Closed,
            2 => Self::Failed,
            _ => Self::Deleted,
        }
    }
}

/// The reason why a log rejects a write.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Unwritable {
    /// A write or an fsync failed in the log directory.
    #[error("log directory {dir} is offline: {reason}")]
    DirOffline { dir: String, reason: String },
    /// The disk does not respond. A later attempt may succeed.
    #[error("log directory {dir} is hung: its disk does not respond")]
    DirHung { dir: String },
    /// The log itself failed.
    #[error("log {log} has failed: {reason}")]
    LogFailed { log: TopicPartition, reason: String },
    /// The log is not a follower in this leader epoch, so the leader's response is stale.
    #[error("{log} is not a follower in leader epoch {}", LeaderEpoch::to_wire(*.epoch))]
    NotFollower { log: TopicPartition, epoch: Option<LeaderEpoch> },
    /// The log was closed or deleted.
    #[error("log {0} is closed")]
    Closed(TopicPartition),
}

impl Log {
    /// Returns the reason why the log or its directory rejects writes and fsyncs, if it does.
    pub fn failure(&self) -> Option<Unwritable> {
        self.check_writable().err()
    }

    /// Returns whether this log has failed or was deleted, regardless of the state of its directory.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.lifecycle.stage() >= Stage::Failed
    }

    /// Returns whether the log has been closed or deleted.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.lifecycle.stage(), Stage::Closed | Stage::Deleted)
    }

    /// Fails if the log has failed, was deleted, or is in an offline directory.
    pub(super) fn check_writable(&self) -> Result<(), Unwritable> {
        if self.has_failed() {
            let reason = self.lifecycle.reason().to_owned();
            return Err(Unwritable::LogFailed { log: self.topic_partition.clone(), reason });
        }
        let dir = &self.context().dir;
        if let Some(reason) = dir.offline_reason() {
            return Err(Unwritable::DirOffline { dir: dir.path().display().to_string(), reason });
        }
        Ok(())
    }

    /// Rejects all further writes. It runs no callbacks, so the caller may hold the writer lock.
    pub(super) fn fail(&self, reason: &str) {
        if self.lifecycle.fail(reason) {
            tracing::error!(log = %self.topic_partition, reason, "Log has failed");
        }
    }

    /// Runs `work`. If it panics, fails the log and all its waiters.
    pub(super) fn isolated<T>(&self, activity: &str, work: impl FnOnce() -> T) -> Option<T> {
        isolated(work).inspect_err(|panic| self.panicked(activity, &panic.message)).ok()
    }

    pub(super) fn panicked(&self, activity: &str, reason: &str) {
        self.fail(&format!("a panic while it was {activity}: {reason}"));
        self.fail_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stage_only_advances() {
        let stages = [Stage::Open, Stage::Closed, Stage::Failed, Stage::Deleted];
        for (first, second) in stages.into_iter().flat_map(|first| stages.map(|it| (first, it))) {
            let lifecycle = Lifecycle::default();
            assert_eq!((lifecycle.advance(first), lifecycle.advance(second)), (Stage::Open, first));
            assert_eq!(lifecycle.stage(), first.max(second));
        }
    }

    #[test]
    fn the_first_failure_is_reported() {
        let lifecycle = Lifecycle::default();
        assert_eq!(["first", "second"].map(|reason| lifecycle.fail(reason)), [true, false]);
        assert_eq!(lifecycle.reason(), "first");
    }
}
