//! Whether a log accepts writes. Reads continue in every stage.
//!
//! Any thread can fail a log, even while the writer lock is blocked on a disk, so the stage is an atomic value. A log is
//! closed or deleted under the writer lock, so no write that has checked the stage under that lock runs afterwards.
//!
//! Invariant: the stage only advances, in the order of [`Stage`].

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use protocol_codec::{LeaderEpoch, TopicPartition};

use crate::Violation;
use crate::data_dirs::log_dir::LogDir;

/// A stage in the life of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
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
pub(crate) struct Lifecycle {
    stage: AtomicU8,
    /// The first cause of a failure. It is set before the stage.
    failure: OnceLock<Box<str>>,
}

impl Lifecycle {
    #[inline]
    pub(crate) fn stage(&self) -> Stage {
        Stage::from_rank(self.stage.load(Ordering::Acquire))
    }

    /// Advances to `stage`, unless the log is there or further already. Returns the previous stage.
    pub(crate) fn advance(&self, stage: Stage) -> Stage {
        Stage::from_rank(self.stage.fetch_max(stage as u8, Ordering::AcqRel))
    }

    /// Rejects all further writes to the log of `partition`. Returns whether that has changed the stage.
    pub(crate) fn fail(&self, partition: &TopicPartition, reason: &str) -> bool {
        self.failure.get_or_init(|| reason.into());
        let is_new = self.advance(Stage::Failed) < Stage::Failed;
        if is_new {
            tracing::error!(log = %partition, reason, "Log has failed");
        }
        is_new
    }

    /// Like [`Self::fail`] for a violated invariant. Returns the error for the caller.
    #[cold]
    pub(crate) fn violate(&self, partition: &TopicPartition, violation: &Violation) -> Unwritable {
        let reason = violation.to_string();
        self.fail(partition, &reason);
        Unwritable::LogFailed { log: partition.clone(), reason }
    }

    /// Fails if the log of `partition` has failed or was deleted, or if its directory `dir` is offline.
    #[inline]
    pub(crate) fn check(&self, partition: &TopicPartition, dir: &LogDir) -> Result<(), Unwritable> {
        if self.stage() >= Stage::Failed {
            let reason = self.reason().to_owned();
            return Err(Unwritable::LogFailed { log: partition.clone(), reason });
        }
        match dir.offline_reason() {
            Some(reason) => {
                Err(Unwritable::DirOffline { dir: dir.path().display().to_string(), reason })
            }
            None => Ok(()),
        }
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
        assert_eq!(
            ["first", "second"].map(|reason| lifecycle.fail(&TopicPartition::new("t", 0), reason)),
            [true, false]
        );
        assert_eq!(lifecycle.reason(), "first");
    }
}
