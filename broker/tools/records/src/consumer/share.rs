//! A member of a share group (KIP-932), which acquires records and acknowledges them.
//!
//! It fetches from one leader at a time. Every acquisition counts as a delivery attempt, and the broker archives a record
//! after too many attempts, so the consumer must not acquire records that its caller may never process.

mod membership;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use protocol_codec::messages::fetch;
use protocol_codec::messages::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol_codec::messages::share_fetch::{self, FetchPartition, FetchTopic, ForgottenTopic};
use protocol_codec::{ApiKey, StrBytes, TopicPartition, Uuid};
use tokio::time::sleep;

use self::membership::{Membership, Partitions};
use super::topics::KnownTopics;
use super::{
    ConsumeError, ConsumerStall, FETCH_BYTES_MAX, FETCH_WAIT, Fetched, STALLED_METADATA_AGE_MAX,
};

/// The share session epochs that open and close a session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The `share_acquire_mode` that makes `max_records` a strict limit (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The backoff after an error, and while there is no partition to fetch from.
const IDLE_BACKOFF: Duration = Duration::from_millis(100);

/// The outcome of processing a record. The discriminant is the protocol's acknowledgement type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The record is complete.
    Accept = 1,
    /// The record is delivered again.
    Release = 2,
    /// The record is archived, and written to the group's DLQ topic if it has one.
    Reject = 3,
}

/// The records that one ShareFetch request acquired. They are locked until they are acknowledged or the lock expires.
#[derive(Debug)]
pub struct Acquired {
    leader: i32,
    /// Ranges of consecutive offsets. The ranges of a partition are in offset order.
    pub ranges: Vec<AcquiredRange>,
}

/// Consecutive acquired offsets of one partition.
#[derive(Debug)]
pub struct AcquiredRange {
    pub topic: Arc<str>,
    topic_id: Uuid,
    first_offset: i64,
    /// The range ends before `records.next_offset`.
    pub records: Fetched,
}

/// The client's copy of a share session on one leader.
#[derive(Debug, Default)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    partitions: Partitions,
}

/// Consumes topics as a member of a share group.
#[derive(Debug)]
pub struct ShareConsumer {
    cluster: Cluster,
    topics: KnownTopics,
    membership: Membership,
    sessions: HashMap<i32, Session>,
    /// Selects the leader of the next fetch.
    rotation: usize,
    /// The number of consecutive fetches without records.
    empty_fetches: usize,
    /// The error that blocks each leader, or with the key `None` the partitions without a leader.
    stalls: BTreeMap<Option<i32>, ConsumerStall>,
}

impl ShareConsumer {
    /// Joins a share group. `member_id` must be random, because members choose their own ID.
    ///
    /// # Errors
    /// The coordinator is unreachable or rejects the member.
    pub async fn join(
        cluster: &Cluster,
        group: &str,
        member_id: Uuid,
        topics: Vec<Topic>,
    ) -> Result<Self, ClusterError> {
        let names = topics.iter().map(|topic| topic.name.clone()).collect();
        let ids = (StrBytes::from(group), StrBytes::from(member_id.to_string()));
        Ok(Self {
            cluster: cluster.clone(),
            topics: KnownTopics::new(topics),
            membership: Membership::join(cluster, ids, names).await?,
            sessions: HashMap::new(),
            rotation: 0,
            empty_fetches: 0,
            stalls: BTreeMap::new(),
        })
    }

    /// Acquires up to `records_max` records from the next leader. Returns `None` if there are none or after a retriable
    /// error. Brokers before Kafka 4.2 can exceed the limit to complete a batch.
    ///
    /// # Errors
    /// A topic was deleted, the user is not authorized, or the records are corrupt.
    pub async fn acquire(&mut self, records_max: i32) -> Result<Option<Acquired>, ConsumeError> {
        if !self.stalls.is_empty() && self.topics.age() > STALLED_METADATA_AGE_MAX {
            self.refresh_metadata().await?;
        }
        let mut by_leader = self.partitions_by_leader()?;
        let leaders = by_leader.len();
        self.rotation = (self.rotation + 1) % leaders.max(1);
        let leader = by_leader.keys().nth(self.rotation).copied();
        let Some((leader, partitions)) = leader.and_then(|id| by_leader.remove_entry(&id)) else {
            sleep(IDLE_BACKOFF).await;
            if self.topics.age() > STALLED_METADATA_AGE_MAX {
                self.refresh_metadata().await?;
            }
            return Ok(None);
        };
        // An idle leader must not delay a busy one, so a fetch waits only after a whole round without records.
        let max_wait = if self.empty_fetches < leaders {
            Duration::ZERO
        } else {
            FETCH_WAIT / u32::try_from(leaders).unwrap_or(u32::MAX)
        };
        let (ranges, error) = match self.fetch(leader, partitions, records_max, max_wait).await {
            Ok(response) => self.read(response)?,
            Err(error) => (Vec::new(), Some(error)),
        };
        let previous = self.stalls.remove(&Some(leader));
        if let Some(error) = error {
            if !error.is_transient_or_unknown_topic() {
                return Err(error.into());
            }
            self.stalls.insert(Some(leader), ConsumerStall::extend(previous, error));
            sleep(IDLE_BACKOFF).await;
        }
        self.empty_fetches = if ranges.is_empty() { self.empty_fetches + 1 } else { 0 };
        Ok((!ranges.is_empty()).then_some(Acquired { leader, ranges }))
    }

    /// Returns an error that currently blocks some or all partitions.
    pub fn stall(&self) -> Option<&ConsumerStall> {
        self.stalls.values().next()
    }

    /// Applies `outcome` to the acquired records before each partition's offset in `processed`, and releases the others.
    ///
    /// # Errors
    /// The request failed, or the locks have expired. The group then delivers the records again.
    pub async fn acknowledge(
        &mut self,
        acquired: &Acquired,
        processed: &BTreeMap<TopicPartition, i64>,
        outcome: Acknowledgement,
    ) -> Result<(), ClusterError> {
        let topics = acknowledgements(&acquired.ranges, processed, outcome);
        // After a failure the state of the session is unknown, so the next fetch opens a new one.
        let session = self.sessions.remove(&acquired.leader).unwrap_or_default();
        let request = self.acknowledge_request(session.epoch, topics);
        let response = self.cluster.send(SendTo::Broker(acquired.leader), &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        self.sessions.insert(acquired.leader, Session { epoch: next(session.epoch), ..session });
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|entry| check(entry.error_code, entry.error_message.as_deref()))
    }

    /// Closes the share sessions, which releases unacknowledged records, and leaves the group.
    ///
    /// # Errors
    /// The heartbeat failed. The member is then removed after the session timeout.
    pub async fn leave(self) -> Result<(), ClusterError> {
        let close = |leader: &i32| (*leader, self.acknowledge_request(FINAL_EPOCH, Vec::new()));
        let requests = self.sessions.keys().map(close).collect();
        // A session also ends with its connection.
        let _results = self.cluster.send_to_each(requests).await;
        self.membership.leave(&self.cluster).await
    }

    fn acknowledge_request(
        &self,
        share_session_epoch: i32,
        topics: Vec<AcknowledgeTopic>,
    ) -> share_acknowledge::Request {
        share_acknowledge::Request {
            group_id: Some(self.membership.group.clone()),
            member_id: Some(self.membership.id.clone()),
            share_session_epoch,
            topics,
            ..Default::default()
        }
    }

    async fn refresh_metadata(&mut self) -> Result<(), ClusterError> {
        let removed = self.topics.refresh(&self.cluster, None).await;
        removed.into_iter().next().map_or(Ok(()), |(_, reason)| Err(reason))
    }

    /// Groups the assignment by leader, and records a stall for the partitions without one.
    fn partitions_by_leader(&mut self) -> Result<BTreeMap<i32, Partitions>, ClusterError> {
        let mut by_leader: BTreeMap<i32, Partitions> = BTreeMap::new();
        let mut missing = None;
        for (id, index) in self.membership.assignment()? {
            let Some((_, topic)) = self.topics.identify("", id) else { continue };
            match topic.leader(index) {
                Ok(leader) => {
                    by_leader.entry(leader).or_default().insert((id, index));
                }
                Err(error) => missing = Some(error),
            }
        }
        let previous = self.stalls.remove(&None);
        self.stalls.retain(|leader, _| leader.is_some_and(|id| by_leader.contains_key(&id)));
        self.stalls.extend(missing.map(|error| (None, ConsumerStall::extend(previous, error))));
        Ok(by_leader)
    }

    async fn fetch(
        &mut self,
        leader: i32,
        partitions: Partitions,
        records_max: i32,
        max_wait: Duration,
    ) -> Result<share_fetch::Response, ClusterError> {
        let session = self.sessions.remove(&leader).unwrap_or_default();
        let added = by_topic(partitions.difference(&session.partitions));
        let forgotten = by_topic(session.partitions.difference(&partitions));
        let partition = |partition_index| FetchPartition { partition_index, ..Default::default() };
        let topic = |(topic_id, indexes): (Uuid, Vec<i32>)| FetchTopic {
            topic_id,
            partitions: indexes.into_iter().map(partition).collect(),
        };
        let forgotten_topic = |(topic_id, partitions)| ForgottenTopic { topic_id, partitions };
        let broker = self.cluster.broker(leader).await?;
        let version = broker.version(ApiKey::ShareFetch, i16::MAX).await?;
        let request = share_fetch::Request {
            group_id: Some(self.membership.group.clone()),
            member_id: Some(self.membership.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: if version >= 2 { RECORD_LIMIT } else { 0 },
            is_renew_ack: false,
            topics: added.into_iter().map(topic).collect(),
            forgotten_topics_data: forgotten.into_iter().map(forgotten_topic).collect(),
        };
        let response = broker.call(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        self.sessions.insert(leader, Session { epoch: next(session.epoch), partitions });
        Ok(response)
    }

    /// Returns the acquired ranges and the last retriable partition error. The batches of a response can also contain
    /// records that were not acquired.
    fn read(
        &self,
        response: share_fetch::Response,
    ) -> Result<(Vec<AcquiredRange>, Option<ClusterError>), ConsumeError> {
        let mut ranges = Vec::new();
        let mut retriable = None;
        for entry in response.responses {
            let Some((topic, _)) = self.topics.identify("", entry.topic_id) else { continue };
            for data in entry.partitions {
                let partition = TopicPartition::new(topic.clone(), data.partition_index);
                match check(data.error_code, data.error_message.as_deref()) {
                    Ok(()) => {}
                    Err(error) if error.is_transient_or_unknown_topic() => retriable = Some(error),
                    Err(error) => return Err(error.with_context(&partition).into()),
                }
                let Some(offset) = data.acquired_records.first().map(|range| range.first_offset)
                else {
                    continue;
                };
                let batches = fetch::PartitionData {
                    partition_index: data.partition_index,
                    records: data.records,
                    ..Default::default()
                };
                // The leader applies the group's isolation level when it acquires records.
                let all = Fetched::read(batches, (offset, None), Isolation::ReadUncommitted)
                    .map_err(|error| ConsumeError::Unreadable { partition, offset, error })?;
                ranges.extend(data.acquired_records.iter().map(|range| AcquiredRange {
                    topic: topic.clone(),
                    topic_id: entry.topic_id,
                    first_offset: range.first_offset,
                    records: all.slice(range.first_offset, range.last_offset.saturating_add(1)),
                }));
            }
        }
        Ok((ranges, retriable))
    }
}

fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(INITIAL_EPOCH + 1)
}

fn by_topic<'a>(partitions: impl Iterator<Item = &'a (Uuid, i32)>) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    partitions.for_each(|(id, index)| topics.entry(*id).or_default().push(*index));
    topics
}

/// Splits each range at its partition's processed offset.
fn acknowledgements(
    ranges: &[AcquiredRange],
    processed: &BTreeMap<TopicPartition, i64>,
    outcome: Acknowledgement,
) -> Vec<AcknowledgeTopic> {
    let mut topics: BTreeMap<Uuid, BTreeMap<i32, Vec<AcknowledgementBatch>>> = BTreeMap::new();
    for AcquiredRange { topic, topic_id, first_offset, records } in ranges {
        let first = *first_offset;
        let end = records.next_offset;
        let position = processed.get(&TopicPartition::new(topic.clone(), records.partition));
        let split = position.map_or(first, |position| (*position).min(end).max(first));
        let batches = topics.entry(*topic_id).or_default().entry(records.partition).or_default();
        for (from, until, kind) in [(first, split, outcome), (split, end, Acknowledgement::Release)]
        {
            if from < until {
                batches.push(AcknowledgementBatch {
                    first_offset: from,
                    last_offset: until - 1,
                    acknowledge_types: vec![kind as i8],
                });
            }
        }
    }
    let partition = |(partition_index, acknowledgement_batches)| AcknowledgePartition {
        partition_index,
        acknowledgement_batches,
    };
    let topic = |(topic_id, partitions): (Uuid, BTreeMap<i32, Vec<AcknowledgementBatch>>)| {
        AcknowledgeTopic { topic_id, partitions: partitions.into_iter().map(partition).collect() }
    };
    topics.into_iter().map(topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_the_records_that_were_not_processed() {
        let range = |partition, first_offset, end| AcquiredRange {
            topic: "t".into(),
            topic_id: Uuid::ZERO,
            first_offset,
            records: Fetched::deleted(partition, end, end),
        };
        let ranges = [range(0, 0, 2), range(0, 5, 9), range(0, 12, 13), range(1, 3, 4)];
        let processed = BTreeMap::from([(TopicPartition::new("t", 0), 7)]);
        let topics = acknowledgements(&ranges, &processed, Acknowledgement::Accept);
        let batches = topics[0].partitions.iter().flat_map(|entry| &entry.acknowledgement_batches);
        let batches: Vec<_> = batches
            .map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types[0]))
            .collect();
        assert_eq!(batches, [(0, 1, 1), (5, 6, 1), (7, 8, 2), (12, 12, 2), (3, 3, 2)]);
    }
}
