//! Unclean recovery (KIP-966): elects a leader by comparing logs when no ISR or ELR member can lead.
//!
//! A *holder* is a member of the ISR, the ELR or the last known ELR. Every holder had all committed records when
//! it left the ISR, and nothing has been committed since. If only one of them lost data, the most complete holder
//! therefore has every committed record. A slow replica may not have fsynced those records, so it is no holder here.
//!
//! | reports of the holders | election |
//! |---|---|
//! | one is missing, or its log is offline | waits |
//! | one is damaged, and no other reaches its high watermark | waits |
//! | the only log is empty | waits for all replicas, because its folder may be lost |
//! | at least one has a log | the most complete log |
//! | all lost their log directory | waits for all replicas, then the most complete log |
//! | all replicas lost their log directory | waits, because the disks may only be unmounted |
//!
//! The rules are the same for every `barnabas.durability`. No config proves what a replica has fsynced, and the log of a
//! single holder could be an old backup, so no holder stands in for another one.
//!
//! An unclean election, by an operator or by `unclean.leader.election.enable`, does not wait for brokers that are
//! down. It elects the most complete log among the others. If none has opened, the new leader truncates its damaged
//! log, or starts an empty one.

use std::collections::BTreeSet;

use protocol_codec::{BrokerId, LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};

use super::partition_update::{PartitionUpdate, RecoveredLeader};
use super::{Decide, Decision, DecisionContext, Flags, checked_broker, leadership};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::{MetadataRecord, PartitionChange};
use crate::image::topics::{PartitionRegistration, TopicImage};

/// The state of one replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    pub topic_id: Uuid,
    pub partition_id: i32,
    /// The leader epoch of the partition when the broker read the log.
    pub leader_epoch: LeaderEpoch,
    pub state: LogState,
}

/// Whether a broker has the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogState {
    Present(LogEnd),
    /// All log directories of the broker are online, and none has a usable log.
    Absent,
    /// The log is too damaged to open. The records below its checkpointed `high_watermark` were committed.
    Damaged {
        high_watermark: Offset,
    },
    /// The log or a log directory has failed. The records may return after a repair.
    Offline,
}

/// The end position of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record, or `None` if the log has no records.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub end_offset: Offset,
    /// The replica's own high watermark, which can be lower than the partition's.
    pub high_watermark: Offset,
}

/// A broker's logs for partitions that have no leader. The broker repeats the request until they have one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLogs {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub logs: Vec<LogReport>,
}

impl Decide for ReportLogs {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Elects leaders for the reported partitions where possible. The reports are already in [`DecisionContext::log_reports`].
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        checked_broker(image, self.broker_id, self.broker_epoch)?;
        let mut seen = BTreeSet::new();
        for log in self.logs.iter().filter(|log| seen.insert((log.topic_id, log.partition_id))) {
            let change = change_for_report(image, self.broker_id, log, context);
            out.extend(change.map(MetadataRecord::PartitionChange));
        }
        Ok(())
    }
}

fn change_for_report(
    image: &MetadataImage,
    broker_id: BrokerId,
    log: &LogReport,
    context: &DecisionContext<'_>,
) -> Option<PartitionChange> {
    let topic = image.topics.by_id(&log.topic_id)?;
    let partition = topic.partition(log.partition_id)?;
    let may_lead = |id| leadership::may_lead(image, partition, id, None);
    let config = context.rules.election(&image.configs, &topic.name);
    let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
    if partition.leader.is_none() {
        update.recovery = Some(choose(image, topic, log.partition_id, config.unclean, context)?);
        debug_assert!(
            config.unclean || !matches!(update.recovery, Some(RecoveredLeader::Unopened(_))),
            "only an unclean election may discard the logs of {partition:?}"
        );
    } else if partition.leader_epoch != log.leader_epoch {
        return None;
    } else if partition.leader != Some(broker_id) {
        // The replica repairs its log once it cannot be elected without a comparison of the logs.
        let is_damaged = matches!(log.state, LogState::Damaged { .. });
        update.lost = Some(is_damaged.then_some(broker_id)?);
    } else if partition.replicas.len() > 1 || matches!(log.state, LogState::Damaged { .. }) {
        // The leader cannot open its log, so it must not be elected from the ELR again.
        update.isr.retain(|id| *id != broker_id);
        update.lost = Some(broker_id);
    } else if !leadership::has_directory(image, partition, broker_id) {
        // A sole replica stays the leader across a restart, even if its log directory is gone.
        update.isr.clear();
    } else {
        return None;
    }
    update.build(topic.id, log.partition_id).ok()?
}

/// Returns the replica to elect for a leaderless partition, or `None` if the election has to wait.
/// `allow_data_loss` is true for an unclean election.
pub(super) fn choose(
    image: &MetadataImage,
    topic: &TopicImage,
    partition_id: i32,
    allow_data_loss: bool,
    context: &DecisionContext<'_>,
) -> Option<RecoveredLeader> {
    let partition = topic.partition(partition_id)?;
    let replica = |id: &BrokerId| {
        let report = context.log_reports.get(image, topic.id, partition_id, *id);
        RecoveryReplica::new(image, partition, *id, report)
    };
    let replicas: Vec<RecoveryReplica> = partition.replicas.iter().map(replica).collect();
    // A running broker reports within milliseconds, and its log may be the most complete one.
    if replicas.iter().any(|replica| replica.is_active && replica.log.is_none()) {
        return None;
    }
    automatic(&replicas).or_else(|| allow_data_loss.then(|| unclean(&replicas)).flatten())
}

/// A replica of a leaderless partition.
#[derive(Clone, Copy, Debug)]
struct RecoveryReplica {
    id: BrokerId,
    is_holder: bool,
    /// A reassignment is adding the replica, so it may never have had any records.
    is_new: bool,
    /// The broker is unfenced and not shutting down.
    is_active: bool,
    /// `None` until the broker has reported.
    log: Option<LogState>,
}

impl RecoveryReplica {
    fn new(
        image: &MetadataImage,
        partition: &PartitionRegistration,
        id: BrokerId,
        report: Option<LogState>,
    ) -> Self {
        // The report must agree with the directory assignment. A log that is absent from an existing directory is
        // corrupt, and a log in another directory is usable once the broker has registered that directory.
        let log = report.map(|log| match (log, leadership::has_directory(image, partition, id)) {
            (LogState::Present(_) | LogState::Damaged { .. }, true) | (LogState::Absent, false) => {
                log
            }
            _ => LogState::Offline,
        });
        RecoveryReplica {
            id,
            is_holder: partition.is_holder(id) && !partition.is_slow(id),
            is_new: partition.adding_replicas.contains(&id),
            is_active: image.brokers.is_active(id),
            log,
        }
    }

    fn position(&self) -> Option<LogEnd> {
        match self.log? {
            LogState::Present(position) => Some(position),
            LogState::Absent | LogState::Damaged { .. } | LogState::Offline => None,
        }
    }

    fn is_absent(&self) -> bool {
        self.log == Some(LogState::Absent)
    }

    /// Returns whether the contents of the log are known.
    fn is_known(&self) -> bool {
        self.position().is_some() || self.is_absent()
    }
}

/// Elects a leader without an operator's permission, if waiting longer cannot bring back any committed record.
fn automatic(replicas: &[RecoveryReplica]) -> Option<RecoveredLeader> {
    let holders = || replicas.iter().filter(|replica| replica.is_holder);
    let held_end = holders().filter_map(|holder| Some(holder.position()?.end_offset)).max();
    let is_awaited = |holder: &RecoveryReplica| match holder.log {
        Some(LogState::Damaged { high_watermark }) => held_end < Some(high_watermark),
        _ => !holder.is_known(),
    };
    let is_unproven = held_end == Some(Offset::ZERO)
        && holders().filter_map(RecoveryReplica::position).count() == 1
        && replicas.iter().any(|replica| !replica.is_new && !replica.is_known());
    if is_unproven || holders().any(is_awaited) {
        return None;
    }
    let best = most_complete(replicas.iter());
    if replicas.iter().any(|replica| replica.is_holder && replica.position().is_some()) {
        return best.filter(|best| best.is_active).map(|best| RecoveredLeader::Complete(best.id));
    }
    if !replicas.iter().all(RecoveryReplica::is_known) {
        return None;
    }
    // A missing directory may only be unmounted, so an operator must decide before all records are discarded.
    let has_survivor =
        replicas.iter().any(|replica| !replica.is_new && replica.position().is_some());
    best.filter(|best| has_survivor && best.is_active)
        .map(|best| RecoveredLeader::Incomplete(best.id))
}

/// Chooses the most complete log among the active brokers, or else the longest damaged one, or else an empty one.
fn unclean(replicas: &[RecoveryReplica]) -> Option<RecoveredLeader> {
    let active = replicas.iter().filter(|replica| replica.is_active);
    let best = most_complete(active.clone()).map(|best| RecoveredLeader::Incomplete(best.id));
    let unopened = active.rev().filter_map(|replica| match replica.log? {
        LogState::Damaged { high_watermark } => Some((replica.id, Some(high_watermark))),
        LogState::Absent => Some((replica.id, None)),
        LogState::Present(_) | LogState::Offline => None,
    });
    best.or_else(|| Some(RecoveredLeader::Unopened(unopened.max_by_key(|(_, end)| *end)?.0)))
}

/// Returns the replica with the most complete log; the first one in the assignment wins a tie.
///
/// A replica that is not a holder can end with uncommitted records of a newer leader epoch than the last committed
/// record. It therefore replaces a holder only if it provably has all of that holder's committed records.
fn most_complete<'a>(
    replicas: impl DoubleEndedIterator<Item = &'a RecoveryReplica> + Clone,
) -> Option<&'a RecoveryReplica> {
    let logs = replicas.rev().filter_map(|replica| Some((replica, replica.position()?)));
    // A log whose records were all deleted has no last epoch, but everything before its end was committed.
    let emptied =
        logs.clone().filter(|(replica, log)| replica.is_holder && log.last_epoch.is_none());
    let committed = emptied.map(|(_, log)| log.end_offset).max().unwrap_or(Offset::ZERO);
    let logs = logs.filter(move |(_, log)| log.end_offset >= committed);
    let rank = |(_, log): &(&RecoveryReplica, LogEnd)| (log.last_epoch, log.end_offset);
    let holder = logs.clone().filter(|(replica, _)| replica.is_holder).max_by_key(rank);
    let candidates = logs.filter(|(replica, log)| {
        replica.is_holder
            || holder.is_none_or(|(_, held)| {
                log.last_epoch == held.last_epoch || log.high_watermark >= held.end_offset
            })
    });
    candidates
        .max_by_key(|replica| (rank(replica), replica.0.is_holder))
        .map(|(replica, _)| replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_replaces_a_holder_only_if_it_provably_has_the_committed_records() {
        let replica = |id, is_holder, (last_epoch, end_offset, high_watermark)| RecoveryReplica {
            id: BrokerId(id),
            is_holder,
            is_new: false,
            is_active: true,
            log: Some(LogState::Present(LogEnd {
                last_epoch: LeaderEpoch::from_wire(last_epoch),
                end_offset: Offset(end_offset),
                high_watermark: Offset(high_watermark),
            })),
        };
        for (case, is_holder, log, wins) in [
            ("a longer log of the same epoch", false, (1, 101, 0), true),
            ("an equal log", false, (1, 100, 100), false),
            ("a newer epoch, committed to the holder's end", false, (2, 101, 100), true),
            ("a newer epoch that may have diverged", false, (2, 101, 99), false),
            ("an emptied log", false, (-1, 101, 0), false),
            ("a holder with an equal log, first in the assignment", true, (1, 100, 0), true),
            ("a holder with a shorter log of a newer epoch", true, (2, 99, 0), true),
            ("a holder with an emptied log that ends later", true, (-1, 101, 0), true),
            ("a holder with an emptied log of the same end", true, (-1, 100, 0), false),
        ] {
            let replicas = [replica(1, is_holder, log), replica(2, true, (1, 100, 0))];
            let best = most_complete(replicas.iter()).unwrap();
            assert_eq!(best.id == BrokerId(1), wins, "{case}");
        }
    }
}
