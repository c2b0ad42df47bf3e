//! Applies the partitions of a Fetch response to their logs.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use node_common::blocking;
use node_common::watchdog;
use node_common::watchdog::Task;
use protocol_codec::messages::fetch::{PartitionData, Response};
use protocol_codec::wire::Records;
use protocol_codec::{LeaderEpoch, Offset};
use storage::{Truncation, catch_panic, with_group_commit};

use super::ReplicaFetcher;
use crate::Partition;
use crate::remote_log::BootstrapRole;
use crate::replica_manager::fetcher::follow::{Followup, WRITE_FAILURE_BACKOFF, follow};
use crate::replica_manager::fetcher::stream::ResponseAction;
use crate::replica_manager::fetcher::{PartitionKey, RETRY_BACKOFF, source_of};
use crate::throttle::Transfer;

/// A response with more record bytes than this is appended in a blocking context. Smaller ones take less than
/// about a millisecond, which does not justify moving the worker's tasks to another thread.
const APPEND_INLINE_MAX: usize = 1 << 20;

/// Truncations that are applied together after a whole response has been processed.
#[derive(Debug, Default)]
struct PendingTruncations {
    keys: HashMap<storage::TopicPartition, PartitionKey>,
    truncations: Vec<Truncation>,
}

impl ReplicaFetcher {
    pub(super) fn process_response(&mut self, response: Response) {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize =
            partitions.map(|item| item.records.as_ref().map_or(0, Records::len)).sum();
        self.inbox.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        blocking::allow_if(bytes > APPEND_INLINE_MAX, || {
            let mut pending = PendingTruncations::default();
            with_group_commit(|| self.process_partitions(response, &mut pending));
            if !watchdog::is_abandoned() {
                self.truncate(pending);
            }
        });
    }

    fn process_partitions(&mut self, response: Response, pending: &mut PendingTruncations) {
        let now_ms = self.node.clock.wall_ms();
        for topic in response.responses {
            for data in topic.partitions {
                if watchdog::is_abandoned() {
                    // A new fetcher has taken over, so the rest of this response is stale.
                    return;
                }
                let key = (topic.topic_id, data.partition_index);
                let activity = format_args!("following partition {} of {}", key.1, key.0);
                let process = || self.process_partition(key, &data, now_ms, pending);
                if catch_panic(activity, process).is_none() {
                    self.pause(key, WRITE_FAILURE_BACKOFF);
                }
            }
        }
    }

    fn process_partition(
        &mut self,
        key: PartitionKey,
        data: &PartitionData,
        now_ms: i64,
        pending: &mut PendingTruncations,
    ) {
        let Some(followed) = self.followed.get_mut(&key) else { return };
        let replicas = &self.replicas;
        let partition = &followed.partition;
        let leadership = partition.leadership();
        let may_be_gone = data.error_code != 0;
        if source_of(partition) != Some(self.source) || may_be_gone && !replicas.contains(partition)
        {
            self.followed.remove(&key);
            self.session.touch(key);
            return;
        }
        if partition.is_hung() {
            return self.pause(key, WRITE_FAILURE_BACKOFF);
        }
        let log_end = || partition.log().map_or(Offset::ZERO, |log| log.log_end_offset());
        let start = log_end();
        match followed.stream.check(data.barnabas_stream, (leadership.epoch, start)) {
            ResponseAction::Apply => {}
            ResponseAction::Ignore => return,
            ResponseAction::Restart => return self.restart(key),
        }
        let followup = follow(partition, leadership.epoch, data, now_ms);
        let log_start = partition.log().map(|log| log.log_start_offset());
        followed.lacks_leader_start = log_start < Offset::from_wire(data.log_start_offset);
        match followup {
            Followup::UpToDate => {
                if log_start != followed.sent_log_start {
                    self.session.touch(key);
                }
            }
            Followup::Advanced => {
                let bytes = data.records.as_ref().map_or(0, Records::len);
                let end = log_end();
                followed.stream.advance(end, Offset::from_wire(data.barnabas_next_offset));
                let transfer = Transfer::received(bytes, end - start, Offset(data.high_watermark));
                self.source.lane.record(&self.node, &self.replicas, partition, transfer);
                // A slow replica reports its records at once, and that fetch then waits for their fsync.
                let is_slow = partition.replication().is_slow_here;
                match self.source.lane.throttle_time(&self.node, &self.replicas, partition) {
                    Duration::ZERO if !is_slow && followed.await_fsync(&self.reporter, None) => {
                        self.window.defer_acknowledgement();
                    }
                    Duration::ZERO => self.session.touch(key),
                    time => self.pause(key, time),
                }
            }
            Followup::Backoff(time) => self.pause(key, time),
            Followup::Bootstrap(leader_start) => {
                if let Some(remote) = &self.node.remote_log {
                    let new = || remote.clone().bootstrap(key);
                    self.bootstraps
                        .entry(key)
                        .or_insert_with(new)
                        .require(BootstrapRole::Follower(leader_start));
                }
                // The local metadata may not show the leader's last upload yet.
                self.pause(key, RETRY_BACKOFF);
            }
            Followup::Truncate { to } => {
                pending.add(key, partition, to, leadership.epoch);
                self.restart(key);
            }
        }
    }

    /// Truncates all diverged logs in batches, because a leader change can affect thousands of partitions.
    fn truncate(&mut self, PendingTruncations { mut keys, truncations }: PendingTruncations) {
        if truncations.is_empty() {
            return;
        }
        // The jobs of a directory run in order, so a truncation of this fetcher's successor cannot overtake this one.
        let task = Task::current();
        let is_stale = move || task.as_ref().is_some_and(Task::is_abandoned);
        for (log, result) in self.replicas.logs().truncate_many(truncations, is_stale) {
            match result {
                Ok(_) => {
                    keys.remove(log.topic_partition());
                }
                Err(error) => {
                    tracing::error!(partition = %log.topic_partition(), "Failed to truncate the log: {error}");
                }
            }
        }
        keys.into_values().for_each(|key| self.pause(key, WRITE_FAILURE_BACKOFF));
    }
}

impl PendingTruncations {
    fn add(
        &mut self,
        key: PartitionKey,
        partition: &Partition,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) {
        let Some(log) = partition.log().cloned() else { return };
        self.keys.insert(log.topic_partition().clone(), key);
        self.truncations.push(Truncation { log, offset, leader_epoch });
    }
}
