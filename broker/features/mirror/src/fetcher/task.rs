//! One fetch task: a connection to a broker of the source, and the partitions of one log directory.
//!
//! The next request is sent before a response is appended, so the task holds at most two responses. It retries nothing
//! itself: a partition with an error returns to the router, and the task ends with its connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::{Broker, ClusterError, check};
use broker_client::list_offsets::{self, Isolation};
use broker_client::{ClientError, PendingResponse};
use broker_replication::copying::has_room_to_copy;
use broker_replication::replica_manager::fetcher::session::FetchSessionHandler;
use node_common::blocking;
use parking_lot::Mutex;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::messages::fetch::{
    FetchPartition, FetchTopic, PartitionData, Request, Response,
};
use protocol_codec::messages::offset_for_leader_epoch::{
    self, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol_codec::records::legacy;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode, LeaderEpoch, Offset, StrBytes, Uuid};
use tokio::time::{Instant, sleep};

use super::append::{self, Appends};
use super::leader::{Assignment, Problem, Shared};
use super::position::{Accepted, Fetched, Position};
use super::tombstones;

/// The last Fetch version with topic names, and the last one that a mirror uses with topic IDs.
const VERSION_WITH_NAMES: i16 = 12;
const VERSION_WITH_IDS: i16 = 17;

/// The longest wait of a task, which bounds how long it takes to notice new and revoked partitions.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The first delay before a partition that is held back is checked again.
const HOLD_MIN: Duration = Duration::from_millis(2);

/// A partition that was held back for this long is compared with the source again.
const HOLD_UNCHECKED_MAX: Duration = Duration::from_secs(5);

/// How long a leader may stay ahead of its in-sync followers. They would leave the ISR if they never caught up.
const UNCOMMITTED_MAX: Duration = Duration::from_secs(1);

/// A partition that is behind but has received nothing for this long is *probed*: it gets a request of its own.
const STARVED_AFTER: Duration = Duration::from_secs(5);

/// The longest wait of a probe. Kafka 3.6 and 3.7 abandon a read from tiered storage when the wait ends.
const PROBE_WAIT_MS: i32 = 2000;

/// The number of consecutive empty probes which show that compaction has removed the end of a log.
const EMPTY_PROBES: u32 = 3;

/// The source's topic ID, or the local one if the source has none, and the partition index.
type Key = (Uuid, i32);

/// The partitions that the router has assigned to a task since its last request.
pub(super) type Inbox = Mutex<Vec<Assignment>>;

/// Fetches partitions from one broker of the source.
pub(super) struct FetchTask {
    shared: Arc<Shared>,
    broker: Broker,
    inbox: Arc<Inbox>,
    response_bytes_max: i32,
    session: FetchSessionHandler,
    entries: HashMap<Key, Entry>,
    names: HashMap<Uuid, StrBytes>,
    ids: HashMap<String, Uuid>,
    /// The partitions that wait for followers or for disk space, with the start of the wait.
    held: HashMap<Key, Instant>,
    /// Whether the next response must also list the partitions that have not changed.
    needs_full_fetch: bool,
    /// The partition to probe next.
    starved: Option<Key>,
    /// Whether the latest request is a probe, which is outside the session.
    is_probing: bool,
    /// Barnabas also returns nothing while a read is slow, so its empty responses prove nothing.
    is_barnabas: bool,
    throttled_until: Instant,
    swept_at: Instant,
}

struct Entry {
    assignment: Arc<Assignment>,
    position: Position,
    /// Whether a response has been accepted, so that a session's silence means that nothing has changed.
    is_established: bool,
    uncommitted_since: Option<Instant>,
    /// The time of the last records or probe, unless the partition has caught up.
    starved_since: Option<Instant>,
    empty_probes: u32,
}

impl FetchTask {
    pub(super) fn new(
        shared: Arc<Shared>,
        broker: Broker,
        inbox: Arc<Inbox>,
        response_bytes_max: i32,
    ) -> Self {
        Self {
            shared,
            broker,
            inbox,
            response_bytes_max,
            session: FetchSessionHandler::default(),
            entries: HashMap::new(),
            names: HashMap::new(),
            ids: HashMap::new(),
            held: HashMap::new(),
            needs_full_fetch: false,
            starved: None,
            is_probing: false,
            is_barnabas: false,
            throttled_until: Instant::now(),
            swept_at: Instant::now(),
        }
    }

    /// Fetches until the task has no partitions or its connection fails.
    pub(super) async fn run(mut self, has_topic_ids: bool) {
        let newest = if has_topic_ids { VERSION_WITH_IDS } else { VERSION_WITH_NAMES };
        if let Err(error) = self.fetch(newest).await {
            let problem = source_error(error);
            let arrived = std::mem::take(&mut *self.inbox.lock());
            let assignments = self.entries.values().map(|entry| &*entry.assignment).chain(&arrived);
            assignments.for_each(|assignment| assignment.interrupt(problem.clone()));
        }
    }

    async fn fetch(&mut self, newest: i16) -> Result<(), ClusterError> {
        let version = self.broker.version(ApiKey::Fetch, newest).await?;
        self.is_barnabas = self.broker.version(ApiKey::Tier, i16::MAX).await.is_ok();
        let mut link = self.broker.client().link();
        link.mark_unchanged();
        let mut in_flight = self.send(version)?;
        while !self.entries.is_empty() {
            let Some((pending, sent_at)) = in_flight else {
                let delay = self.delay();
                sleep(if delay.is_zero() { self.max_wait() } else { delay.min(WAIT_MAX) }).await;
                self.sweep(None);
                in_flight = self.send(version)?;
                continue;
            };
            let response = pending.response().await?;
            if link.has_changed().unwrap_or(true) {
                // The broker may have restarted with another log.
                let peer = self.broker.client().address().clone();
                return Err(ClientError::Disconnected { peer, reason: "reconnected".into() }.into());
            }
            check(response.error_code, None)?;
            // A throttled response omits partitions that have changed.
            let is_complete = response.throttle_time_ms == 0 && !self.is_probing;
            let (appends, out_of_range, unvalidated) = self.inspect(response);
            if !unvalidated.is_empty() {
                self.validate_epochs(&unvalidated).await?;
            }
            if !out_of_range.is_empty() {
                self.reposition(&out_of_range).await?;
            }
            let with_gap = appends.iter().filter(|it| it.1.has_gap).map(|it| &*it.0).collect();
            tombstones::describe(&self.broker, with_gap).await?;
            in_flight = self.send(version)?;
            append::append_in_steps(&self.shared, appends, sent_at).await;
            self.sweep(is_complete.then_some(sent_at));
        }
        Ok(())
    }

    /// Returns the time until the rate limit and the source's quota allow the next request.
    fn delay(&self) -> Duration {
        let limited = self.shared.limit.lock().request_delay(self.shared.node.clock.monotonic_ms());
        limited.max(self.throttled_until.saturating_duration_since(Instant::now()))
    }

    fn max_wait(&self) -> Duration {
        let latest = self.held.values().max();
        latest.map_or(WAIT_MAX, |since| (since.elapsed() / 4).clamp(HOLD_MIN, WAIT_MAX))
    }

    /// Sends the next request, unless it must be delayed or would have no partition.
    fn send(
        &mut self,
        version: i16,
    ) -> Result<Option<(PendingResponse<Request>, Instant)>, ClientError> {
        let arrived = std::mem::take(&mut *self.inbox.lock());
        blocking::allow_if(!arrived.is_empty(), || arrived.into_iter().for_each(|it| self.add(it)));
        if !self.delay().is_zero() {
            return Ok(None);
        }
        let now = Instant::now();
        self.end_holds(now);
        if std::mem::take(&mut self.needs_full_fetch) {
            self.session.reset(self.entries.keys().copied());
        }
        let position = |key: &Key| {
            let entry = self.entries.get(key).filter(|_| !self.held.contains_key(key))?;
            let current_leader_epoch = LeaderEpoch::to_wire(entry.assignment.source_epoch);
            let position = entry.position.request(self.response_bytes_max);
            // Barnabas sends its removal offset only to a reader that sends one.
            let barnabas_removal_offset = Offset::to_wire(self.is_barnabas.then_some(Offset::ZERO));
            Some(FetchPartition {
                partition: key.1,
                current_leader_epoch,
                barnabas_removal_offset,
                ..position
            })
        };
        let probe = self.starved.take().and_then(|key| {
            let partitions = vec![position(&key)?];
            let topics = vec![FetchTopic { topic_id: key.0, partitions, ..Default::default() }];
            Some(Request { topics, ..Default::default() })
        });
        self.is_probing = probe.is_some();
        let request = probe.or_else(|| self.session.next_request(position));
        let Some(mut request) = request else { return Ok(None) };
        let name = |id: Uuid| self.names.get(&id).cloned().unwrap_or_default();
        request.topics.iter_mut().for_each(|it| it.topic = name(it.topic_id));
        request.forgotten_topics_data.iter_mut().for_each(|it| it.topic = name(it.topic_id));
        request.min_bytes = 1;
        request.max_wait_ms =
            if self.is_probing { PROBE_WAIT_MS } else { self.max_wait().as_millis() as i32 };
        request.max_bytes =
            self.shared.limit.lock().response_bytes_max().min(self.response_bytes_max);
        Ok(Some((self.broker.client().try_send(version, &request)?, now)))
    }

    fn add(&mut self, assignment: Assignment) {
        let position = match append::position(&assignment) {
            Ok(position) if assignment.is_current() => position,
            Ok(_) => return,
            Err(problem) => return assignment.interrupt(problem),
        };
        let leader = &assignment.leader;
        let has_id = !leader.source_topic_id.is_zero();
        let key = if has_id { (leader.source_topic_id, leader.index()) } else { leader.id() };
        self.names.insert(key.0, leader.topic().into());
        if let Some(old) = self.ids.insert(leader.topic().to_owned(), key.0)
            && old != key.0
        {
            // A request must not have two topics with the same name.
            self.entries.retain(|key, _| key.0 != old);
            self.needs_full_fetch = true;
        }
        self.needs_full_fetch |= self.session.contains(&key);
        self.session.touch(key);
        let assignment = Arc::new(assignment);
        let mut entry = Entry {
            assignment,
            position,
            is_established: false,
            uncommitted_since: None,
            starved_since: None,
            empty_probes: 0,
        };
        let now = Instant::now();
        match entry.hold_reason(now) {
            Some(_) => self.held.insert(key, now),
            None => self.held.remove(&key),
        };
        self.entries.insert(key, entry);
    }

    fn end_holds(&mut self, now: Instant) {
        self.held.retain(|key, since| {
            let Some(entry) = self.entries.get_mut(key) else { return false };
            if entry.hold_reason(now).is_some() {
                return true;
            }
            if now - *since > HOLD_UNCHECKED_MAX {
                self.entries.remove(key);
            }
            self.session.touch(*key);
            false
        });
        // Iteration takes time in proportion to the capacity.
        self.held.shrink_to(2 * self.held.len());
    }

    /// Advances the positions. Returns the records to append, the partitions whose offset is out of range, and those
    /// whose epoch must be validated.
    fn inspect(&mut self, response: Response) -> (Appends, Vec<Key>, Vec<Key>) {
        let mut appends = Appends::new();
        let mut out_of_range = Vec::new();
        let mut unvalidated = Vec::new();
        let now = Instant::now();
        let mut bytes = 0;
        if !self.is_probing {
            self.session.on_response(response.session_id);
        }
        let throttle_ms = u64::try_from(response.throttle_time_ms).unwrap_or(0);
        self.throttled_until = now + Duration::from_millis(throttle_ms);
        for topic in response.responses {
            let id = self.ids.get(&*topic.topic).copied().unwrap_or(topic.topic_id);
            for data in topic.partitions {
                let key = (id, data.partition_index);
                bytes += data.records.as_ref().map_or(0, Records::len);
                self.session.touch(key);
                let Some(entry) = self.entries.get_mut(&key) else { continue };
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    out_of_range.push(key);
                    continue;
                }
                match entry.advance(&data, self.is_probing && throttle_ms == 0, now) {
                    Ok(Some(accepted)) => {
                        entry.is_established = true;
                        appends.push_back((entry.assignment.clone(), accepted));
                    }
                    Ok(None) => unvalidated.extend(entry.position.unvalidated_epoch().map(|_| key)),
                    Err(problem) => entry.assignment.interrupt(problem),
                }
                if !entry.assignment.is_current() {
                    self.entries.remove(&key);
                } else if entry.hold_reason(now).is_some() {
                    self.held.insert(key, now);
                }
            }
        }
        self.shared.limit.lock().record_response(bytes, self.shared.node.clock.monotonic_ms());
        (appends, out_of_range, unvalidated)
    }

    async fn validate_epochs(&mut self, keys: &[Key]) -> Result<(), ClusterError> {
        let query = |key: &Key| {
            let entry = self.entries.get(key)?;
            Some(OffsetForLeaderPartition {
                partition: key.1,
                current_leader_epoch: LeaderEpoch::to_wire(entry.assignment.source_epoch),
                leader_epoch: entry.position.unvalidated_epoch()?.0,
            })
        };
        let mut topics: HashMap<Uuid, OffsetForLeaderTopic> = HashMap::new();
        for key in keys {
            let topic = topics.entry(key.0).or_default();
            topic.topic = self.names.get(&key.0).cloned().unwrap_or_default();
            topic.partitions.extend(query(key));
        }
        let topics = topics.into_values().collect();
        let request = offset_for_leader_epoch::Request { replica_id: -1, topics };
        for topic in self.broker.call(&request).await?.topics {
            let Some(&id) = self.ids.get(&*topic.topic) else { continue };
            for end in topic.partitions {
                let Some(entry) = self.entries.get_mut(&(id, end.partition)) else { continue };
                let result = check(end.error_code, None).map_err(source_error);
                let validate = |()| entry.position.validate_epoch(end.leader_epoch, end.end_offset);
                if let Err(problem) = result.and_then(validate) {
                    entry.assignment.interrupt(problem);
                }
            }
        }
        // A session would not report the partitions that have nothing to copy.
        self.needs_full_fetch = true;
        Ok(())
    }

    /// Looks up the source's offsets, which a response with `OFFSET_OUT_OF_RANGE` does not have.
    async fn reposition(&mut self, keys: &[Key]) -> Result<(), ClusterError> {
        let starts = self.list_offsets(keys, EARLIEST).await?;
        let ends = self.list_offsets(keys, LATEST).await?;
        for key in keys {
            let Some(mut entry) = self.entries.remove(key) else { continue };
            let (Some(start), Some(end)) = (starts.get(key), ends.get(key)) else { continue };
            let has_topic_id = !entry.assignment.leader.source_topic_id.is_zero();
            match entry.position.out_of_range(*start..*end, has_topic_id) {
                Ok(()) => {
                    entry.is_established = false;
                    self.entries.insert(*key, entry);
                    self.needs_full_fetch = true;
                }
                Err(problem) => entry.assignment.interrupt(problem),
            }
        }
        Ok(())
    }

    /// Returns the offsets for `timestamp`, and interrupts the partitions that have an error.
    async fn list_offsets(
        &self,
        keys: &[Key],
        timestamp: i64,
    ) -> Result<HashMap<Key, Offset>, ClusterError> {
        let query = |key: &Key| {
            let partition = &self.entries.get(key)?.assignment.leader.partition;
            Some((partition.topic_partition().clone(), timestamp))
        };
        let queries: Vec<_> = keys.iter().filter_map(query).collect();
        let mut request = list_offsets::request(&queries, Isolation::ReadUncommitted);
        for topic in &mut request.topics {
            for partition in &mut topic.partitions {
                let found = self.find(&topic.name, partition.partition_index);
                let epoch = found.and_then(|(_, entry)| entry.assignment.source_epoch);
                partition.current_leader_epoch = LeaderEpoch::to_wire(epoch);
            }
        }
        let mut offsets = HashMap::new();
        for topic in self.broker.call(&request).await?.topics {
            for listed in &topic.partitions {
                let Some((key, entry)) = self.find(&topic.name, listed.partition_index) else {
                    continue;
                };
                match check(listed.error_code, None) {
                    Ok(()) => offsets.extend(Offset::from_wire(listed.offset).map(|it| (*key, it))),
                    Err(error) => entry.assignment.interrupt(source_error(error)),
                }
            }
        }
        Ok(offsets)
    }

    fn find(&self, topic: &str, index: i32) -> Option<(&Key, &Entry)> {
        self.entries.get_key_value(&(*self.ids.get(topic)?, index))
    }

    /// Periodically drops revoked partitions, and updates the status of those that responses omit. `fetched_at` is the
    /// time of the request whose response has just been appended.
    fn sweep(&mut self, fetched_at: Option<Instant>) {
        let now = Instant::now();
        // Sweeps during the delays of a rate limit must not displace those after a response.
        let interval = if fetched_at.is_some() { WAIT_MAX / 2 } else { WAIT_MAX * 4 };
        if now - self.swept_at < interval {
            return;
        }
        self.swept_at = now;
        self.entries.retain(|key, entry| {
            let held_since = self.held.get(key);
            let is_stalled = held_since.is_some_and(|since| now - *since > UNCOMMITTED_MAX);
            let hold_reason = if is_stalled { entry.hold_reason(now) } else { None };
            let Some(mut status) = entry.assignment.status() else {
                self.session.touch(*key);
                return false;
            };
            if let Some(hold_reason) = hold_reason {
                status.error = Some(hold_reason.to_owned());
            } else if let Some(at) =
                fetched_at.filter(|_| entry.is_established && held_since.is_none())
            {
                status.note_fetch(at, entry.position.end());
            }
            true
        });
        // Only a response of the session allows another probe, so that probes cannot displace the session.
        if fetched_at.is_some() && !self.is_barnabas {
            let fetched = self.entries.iter().filter(|(key, _)| !self.held.contains_key(*key));
            let longest = fetched.filter_map(|(key, it)| Some((it.starved_since?, *key))).min();
            self.starved = longest.filter(|it| now - it.0 > STARVED_AFTER).map(|it| it.1);
        }
    }
}

impl Entry {
    fn advance(
        &mut self,
        data: &PartitionData,
        is_probe: bool,
        now: Instant,
    ) -> Result<Option<Accepted>, Problem> {
        check(data.error_code, None).map_err(source_error)?;
        let records = data.records.as_ref().and_then(|records| records.in_memory());
        let mut records = records.cloned().unwrap_or_default();
        self.empty_probes =
            if records.is_empty() { self.empty_probes + u32::from(is_probe) } else { 0 };
        if is_probe || !records.is_empty() || self.starved_since.is_none() {
            self.starved_since = Some(now);
        }
        let is_converted = legacy::contains_legacy(&records);
        if is_converted {
            // The log gives a batch without an epoch that of its predecessor.
            records = blocking::allow_heavy(|| legacy::convert(records, -1)).map_err(|error| {
                Problem::Retriable(format!("cannot convert the source's message format: {error}"))
            })?;
        }
        let is_compacted = self.assignment.leader.log.config().cleanup_policy.compact;
        let is_exhausted = is_probe
            && is_compacted
            && self.empty_probes >= EMPTY_PROBES
            && self.has_source_policy();
        let fetched = Fetched { records, is_converted, is_compacted, is_exhausted };
        let accepted = self.position.advance(data, fetched)?;
        if accepted.as_ref().is_some_and(|it| it.offsets.end >= it.source.end) {
            self.starved_since = None;
            self.empty_probes = 0;
        }
        Ok(accepted)
    }

    /// Returns whether the cleanup policy is the source's. Kafka does not tier a compacted topic, so its empty responses
    /// cannot be due to a slow bucket.
    fn has_source_policy(&self) -> bool {
        let shared = &self.assignment.leader.shared;
        let image = shared.node.image();
        image
            .mirrors
            .get(&shared.name)
            .is_some_and(|it| !it.config_overrides.contains_key("cleanup.policy"))
    }

    /// Returns the reason why no further records may be fetched now.
    fn hold_reason(&mut self, now: Instant) -> Option<&'static str> {
        let partition = &self.assignment.leader.partition;
        if !has_room_to_copy(partition) {
            return Some("the disk of a replica is almost full; free or add space");
        }
        if partition.is_committed() {
            self.uncommitted_since = None;
            return None;
        }
        (now - *self.uncommitted_since.get_or_insert(now) >= UNCOMMITTED_MAX).then_some(
            "waiting for the local replicas, which are slow or fewer than min.insync.replicas",
        )
    }
}

/// Describes an error of the source, with its fix if one is known.
pub(super) fn source_error(error: ClusterError) -> Problem {
    let fix = match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed) => {
            "; allow the mirror's user to Read and Describe it on the source"
        }
        _ if error.is_unknown_topic() => {
            "; the local topic is kept until you fail it over or delete it"
        }
        _ => "",
    };
    Problem::Retriable(format!("cannot fetch from the source: {error}{fix}"))
}
