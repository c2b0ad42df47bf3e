//! Measures the running reassignments, and builds the list of moves for the status.

use std::collections::{BTreeSet, HashMap};

use broker_client::json_api::balancer::{Blocked, MoveStatus, Status};
use controller::features::balancer::image::{MoveReason, PartitionId};
use protocol_codec::BrokerId;

use crate::planner::model::{Model, Partition, Presence};

/// A reassignment counts as stalled if its remaining bytes have not reached a new minimum for this long.
const STALL_TIMEOUT_MS: i64 = 60_000;

/// A reassignment counts as stuck if its new replica has not changed in size for this long. Unlike a stalled one, it
/// is not merely slower than the producers, so another destination is worth discarding the partial copy.
const STUCK_TIMEOUT_MS: i64 = 600_000;

/// The progress of all running reassignments. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Progress(HashMap<PartitionId, Measurement>);

#[derive(Debug)]
struct Measurement {
    adding: Vec<BrokerId>,
    /// The time and the remaining bytes at the start, and when the remaining bytes were lowest.
    first: (i64, u64),
    lowest: (i64, u64),
    /// The time since which the new replicas could have copied records and have not, and their size in bytes.
    unchanged: (i64, u64),
}

/// Returns the bytes that the new replicas in `target` still have to copy.
fn remaining_bytes(model: &Model<'_>, partition: &Partition<'_>, target: &[BrokerId]) -> u64 {
    let new = target.iter().filter(|id| !partition.is_established(**id));
    let copied =
        |id: BrokerId| partition.log(model.slot(id)).filter(|_| partition.state.has_replica(id));
    new.map(|id| partition.size.unwrap_or(0).saturating_sub(copied(*id).map_or(0, |log| log.size)))
        .sum()
}

impl Progress {
    pub(super) fn update(&mut self, model: &Model<'_>, now_ms: i64) {
        let mut earlier = std::mem::take(&mut self.0);
        for partition in
            model.partitions.iter().filter(|partition| partition.state.is_reassigning())
        {
            let adding = &partition.state.adding_replicas;
            let sample = (now_ms, remaining_bytes(model, partition, adding));
            // A first sample of 0 bytes may only mean that the partition was newer than the reports.
            let is_valid = |known: &Measurement| {
                known.adding == *adding && (known.first.1 > 0 || sample.1 == 0)
            };
            let logs = adding.iter().filter_map(|id| partition.log(model.slot(*id)));
            let copied = (now_ms, logs.map(|log| log.size).sum::<u64>());
            let can_copy = partition.state.leader.is_some()
                && adding.iter().all(|id| model.broker(*id).presence == Presence::Online);
            let continued = earlier.remove(&partition.id).filter(is_valid);
            let mut measurement = continued.unwrap_or_else(|| Measurement {
                adding: adding.clone(),
                first: sample,
                lowest: sample,
                unchanged: copied,
            });
            if !can_copy || copied.1 != measurement.unchanged.1 {
                measurement.unchanged = copied;
            }
            if sample.1 < measurement.lowest.1 {
                measurement.lowest = sample;
            }
            self.0.insert(partition.id, measurement);
        }
    }

    pub(super) fn is_stalled(&self, id: PartitionId, now_ms: i64) -> bool {
        self.0.get(&id).is_some_and(|known| now_ms - known.lowest.0 >= STALL_TIMEOUT_MS)
    }

    /// Returns the partitions whose new replica receives no records, in a stable order.
    pub(super) fn stuck(&self, now_ms: i64) -> BTreeSet<PartitionId> {
        let stuck =
            self.0.iter().filter(|(_, known)| now_ms - known.unchanged.0 >= STUCK_TIMEOUT_MS);
        stuck.map(|(id, _)| *id).collect()
    }

    /// Returns the bytes per ms by which a reassignment has come closer to the leader, if it has.
    fn rate(&self, id: PartitionId) -> Option<f64> {
        let Measurement { first, lowest, .. } = self.0.get(&id)?;
        (lowest.0 > first.0).then(|| (first.1 - lowest.1) as f64 / (lowest.0 - first.0) as f64)
    }
}

/// One partition that is moving or has to move.
#[derive(Debug)]
pub(super) struct Entry {
    /// An index into [`Model::partitions`].
    pub index: usize,
    pub target: Vec<BrokerId>,
    pub reason: MoveReason,
    pub is_started: bool,
    pub blocked: Option<Blocked>,
}

/// Returns a status with the totals and the list of moves.
pub(super) fn summarize(model: &Model<'_>, progress: &Progress, entries: &mut [Entry]) -> Status {
    entries.sort_by_key(|entry| {
        (!entry.is_started, entry.blocked.is_none(), entry.reason, entry.index)
    });
    let mut status = Status::default();
    let mut total_rate = 0.0;
    for entry in entries {
        let partition = &model.partitions[entry.index];
        let remaining_bytes = remaining_bytes(model, partition, &entry.target);
        let rate =
            progress.rate(partition.id).filter(|_| entry.is_started && entry.blocked.is_none());
        total_rate += rate.unwrap_or(0.0);
        status.remaining_bytes += remaining_bytes;
        match entry.blocked {
            Some(_) => status.blocked += 1,
            None if entry.is_started => status.running += 1,
            None => status.queued += 1,
        }
        if status.moves.len() < Status::MOVES_MAX {
            status.moves.push(MoveStatus {
                topic: model.topics[partition.topic].image.name.to_string(),
                partition: partition.id.1,
                replicas: partition.established().map(|id| id.0).collect(),
                new_replicas: entry.target.iter().map(|id| id.0).collect(),
                reason: entry.reason,
                started: entry.is_started,
                blocked: entry.blocked,
                remaining_bytes,
                remaining_ms: rate.map(|rate| (remaining_bytes as f64 / rate) as u64),
            });
        }
    }
    status.remaining_ms =
        (total_rate > 0.0).then(|| (status.remaining_bytes as f64 / total_rate) as u64);
    status
}
