//! The state of each replica's log for partitions without a leader, as input to unclean recovery (KIP-966).
//!
//! Only the active controller holds these reports, in memory. Brokers repeat them until the partition has a
//! leader, so a new controller starts with none.
//!
//! A report is valid for one leader epoch and one broker epoch. The log cannot change while both stay the same,
//! because the partition has no leader and the broker has not restarted. A report that arrives late is ignored.

use std::collections::BTreeMap;

use protocol_codec::{BrokerId, LeaderEpoch, Uuid};

use super::disk_health::DiskHealth;
use super::unclean_recovery::{LogState, ReportLogs};
use crate::image::MetadataImage;

/// The latest valid report of each replica. It holds at most one entry per replica of a leaderless partition.
#[derive(Debug, Default)]
pub struct LogReports {
    by_replica: BTreeMap<ReplicaKey, Report>,
    /// The health of the disks that hold the logs.
    pub(crate) disks: DiskHealth,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaKey {
    topic_id: Uuid,
    partition_id: i32,
    broker_id: BrokerId,
}

#[derive(Clone, Copy, Debug)]
struct Report {
    broker_epoch: i64,
    leader_epoch: LeaderEpoch,
    state: LogState,
}

impl LogReports {
    /// Stores the reports that are valid for `image`. Call this before the command is decided.
    pub fn record(&mut self, image: &MetadataImage, request: &ReportLogs) {
        let ReportLogs { broker_id, broker_epoch, .. } = *request;
        for log in &request.logs {
            let key =
                ReplicaKey { topic_id: log.topic_id, partition_id: log.partition_id, broker_id };
            let report = Report { broker_epoch, leader_epoch: log.leader_epoch, state: log.state };
            if report.is_valid(image, key) {
                self.by_replica.insert(key, report);
            }
        }
    }

    /// Frees the reports that are no longer valid for `image`.
    pub fn prune(&mut self, image: &MetadataImage) {
        self.by_replica.retain(|key, report| report.is_valid(image, *key));
    }

    /// Returns the state of a replica's log, or `None` if its broker has no valid report.
    pub(crate) fn get(
        &self,
        image: &MetadataImage,
        topic_id: Uuid,
        partition_id: i32,
        broker_id: BrokerId,
    ) -> Option<LogState> {
        let key = ReplicaKey { topic_id, partition_id, broker_id };
        let report = self.by_replica.get(&key)?;
        report.is_valid(image, key).then_some(report.state)
    }
}

impl Report {
    fn is_valid(&self, image: &MetadataImage, key: ReplicaKey) -> bool {
        let broker = image.brokers.get(key.broker_id);
        let topic = image.topics.by_id(&key.topic_id);
        let partition = topic.and_then(|topic| topic.partition(key.partition_id));
        broker.is_some_and(|broker| broker.epoch == self.broker_epoch)
            && partition.is_some_and(|partition| {
                partition.leader.is_none()
                    && partition.leader_epoch == self.leader_epoch
                    && partition.has_replica(key.broker_id)
            })
    }
}
