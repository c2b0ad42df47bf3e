//! One replica fetcher: a connection to a leader and the partitions fetched over it.
//!
//! Each request lists only the changes since the previous one, and is sent at once, even while others are in flight. The
//! leader responds to the oldest one as soon as a partition has new data.

mod responses;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_config::ReplicationConfig;
use protocol_codec::messages::fetch::{FetchPartition, Request, Response};
use protocol_codec::{ErrorCode, Offset};
use tokio::time::{Instant, sleep, timeout};

use super::connection::{FetchFailure, LeaderConnection};
use super::follow::{WRITE_FAILURE_BACKOFF, optional_bootstrap, position};
use super::session::FetchSessionHandler;
use super::start_reports::StartReports;
use super::stream::{FetchStream, StreamIds};
use super::window::FetchWindow;
use super::{FetcherId, Inbox, Lane, PartitionKey, RETRY_BACKOFF, SyncReporter, key, source_of};
use crate::fetch_session::FOLLOWER_FETCHES_MAX;
use crate::node::NodeContext;
use crate::remote_log::{Bootstrap, BootstrapStep};
use crate::{Partition, ReplicaManager};

/// Fetches the partitions of one lane from one leader.
#[derive(Debug)]
pub(super) struct ReplicaFetcher {
    node: Arc<NodeContext>,
    replicas: Arc<ReplicaManager>,
    source: FetcherId,
    inbox: Arc<Inbox>,
    reporter: Arc<SyncReporter>,
    session: FetchSessionHandler,
    followed: HashMap<PartitionKey, PartitionFetchState>,
    /// The partitions that are not fetched before some time, because of a leader error, a local error or throttling.
    paused: HashMap<PartitionKey, Instant>,
    /// The partitions whose logs are about to start at the end of tiered storage.
    bootstraps: HashMap<PartitionKey, Box<dyn Bootstrap>>,
    start_reports: StartReports,
    connection: Option<LeaderConnection>,
    window: FetchWindow,
    stream_ids: StreamIds,
    /// The leader has kept no session for the last fetch.
    is_sessionless: bool,
    /// The number of consecutive failures.
    failures: u32,
    /// The partitions whose log directory is full, as the leader knows it after the next fetch.
    on_full_disk: HashSet<PartitionKey>,
}

#[derive(Debug)]
struct PartitionFetchState {
    partition: Arc<Partition>,
    stream: FetchStream,
    /// The log start offset last sent to the leader, where DeleteRecords waits for it.
    sent_log_start: Option<Offset>,
    /// The last response had a log start offset that the log has not adopted. The leader repeats it only in a new stream.
    lacks_leader_start: bool,
}

impl ReplicaFetcher {
    /// Creates a fetcher with all partitions that currently belong to it.
    pub(super) fn new(
        node: Arc<NodeContext>,
        replicas: Arc<ReplicaManager>,
        source: FetcherId,
        inbox: Arc<Inbox>,
    ) -> Self {
        let session = FetchSessionHandler::default();
        let followed = HashMap::new();
        let reporter = SyncReporter {
            source,
            inbox: Arc::downgrade(&inbox),
            replicas: Arc::downgrade(&replicas),
        };
        let mut fetcher = Self {
            node,
            replicas,
            source,
            inbox,
            reporter: Arc::new(reporter),
            session,
            followed,
            paused: HashMap::new(),
            bootstraps: HashMap::new(),
            start_reports: StartReports::default(),
            connection: None,
            window: FetchWindow::new(matches!(source.lane, Lane::InSync(_) | Lane::Bucket(_))),
            stream_ids: StreamIds::default(),
            is_sessionless: false,
            failures: 0,
            on_full_disk: HashSet::new(),
        };
        let topics = fetcher.replicas.topics().clone();
        for partition in topics.partitions().filter(|item| source_of(item) == Some(source)) {
            fetcher.update_partition(key(partition), partition.clone());
        }
        fetcher
    }

    pub(super) async fn run(mut self) {
        while !self.node.is_draining() {
            self.take_inbox();
            if self.followed.is_empty() {
                // Close the connection while there is nothing to fetch.
                self.disconnect();
                self.bootstraps.clear();
                self.inbox.arrived.notified().await;
                continue;
            }
            match self.exchange().await {
                Ok(()) => {}
                // The leader is healthy, and sends the records itself on the next connection.
                Err(FetchFailure::Download) => self.disconnect(),
                Err(error) => {
                    let fetchers = self.replicas.fetchers();
                    let source = self.source;
                    tracing::debug!(leader = source.leader.0, %error, "Fetch failed");
                    fetchers.suspected_leaders().suspect(source.leader, &self.node.image());
                    // The leader may have lost the session, and may no longer lead these partitions.
                    self.followed.retain(|_, item| source_of(&item.partition) == Some(source));
                    self.disconnect();
                    self.back_off().await;
                }
            }
        }
    }

    /// Sends the fetches that are due, waits for an event, and processes the responses that have arrived.
    async fn exchange(&mut self) -> Result<(), FetchFailure> {
        let delay = self.find_changes();
        if !self.connection.as_ref().is_some_and(|it| it.is_current(&self.node)) {
            self.disconnect();
            let pool = self.replicas.fetchers().pool(self.source);
            self.connection = LeaderConnection::open(&self.node, self.source.leader, pool);
        }
        while let Some(request) = self.request()
            && let Some(connection) = &mut self.connection
        {
            connection.send(&self.node, request)?;
        }
        let delay = delay.into_iter().chain(self.start_reports.max_wait()).min();
        let Some(connection) = self.connection.as_mut().filter(|it| it.in_flight() > 0) else {
            self.back_off().await;
            return Ok(());
        };
        let mut next = tokio::select! {
            biased;
            result = connection.receive(&self.node) => Some(result),
            () = self.inbox.arrived.notified() => None,
            () = async { sleep(delay.unwrap_or_default()).await }, if delay.is_some() => None,
        };
        // One fetch acknowledges all of these responses.
        while let Some(result) = next {
            self.on_response(result?);
            next = self.connection.as_mut().and_then(LeaderConnection::try_receive);
        }
        Ok(())
    }

    fn on_response(&mut self, response: Response) {
        self.node.connectivity.broker_responded(self.source.leader);
        self.replicas.fetchers().suspected_leaders().clear(self.source.leader);
        if response.error_code != 0 {
            let code = ErrorCode::from_code(response.error_code);
            tracing::debug!(source = ?self.source, ?code, "Resetting the fetch session");
            return self.reset_session();
        }
        self.failures = 0;
        self.is_sessionless = response.session_id == 0;
        self.session.on_response(response.session_id);
        self.window.on_response(response.responses.is_empty(), self.in_flight());
        self.process_response(response);
        if self.is_sessionless {
            self.reset_session();
        }
    }

    fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, LeaderConnection::in_flight)
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.reset_session();
    }

    /// Makes the next fetch start a new session and new streams. Fetches in flight are abandoned with their connection.
    fn reset_session(&mut self) {
        self.connection.take_if(|connection| connection.in_flight() > 0);
        self.followed.values_mut().for_each(|followed| followed.stream.close());
        self.session.reset(self.followed.keys().copied());
    }

    fn take_inbox(&mut self) {
        let arrived = std::mem::take(&mut *self.inbox.partitions.lock());
        for (key, partition) in arrived {
            self.update_partition(key, partition);
        }
        self.inbox.synced.lock().drain(..).for_each(|key| self.session.touch(key));
    }

    /// Adds the partition if it belongs to this fetcher, and removes it otherwise.
    fn update_partition(&mut self, key: PartitionKey, partition: Arc<Partition>) {
        // A new leader may still have the records that the previous one lacked.
        self.bootstraps.remove(&key);
        if source_of(&partition) == Some(self.source) && self.replicas.contains(&partition) {
            let remote = self.node.remote_log.as_ref();
            let bootstrap = remote.and_then(|remote| optional_bootstrap(remote, &partition));
            self.bootstraps.extend(bootstrap.map(|bootstrap| (key, bootstrap)));
            if partition.awaits_initial_fsync() {
                // `end_pauses` extends the pause for as long as necessary.
                self.paused.insert(key, Instant::now());
            } else {
                self.paused.remove(&key);
            }
            let is_current = |it: &PartitionFetchState| {
                Arc::ptr_eq(&it.partition, &partition) && !it.lacks_leader_start
            };
            if !self.followed.get(&key).is_some_and(is_current) {
                self.followed.insert(key, PartitionFetchState::new(partition));
            }
            self.session.touch(key);
        } else if self.followed.remove(&key).is_some() {
            self.session.touch(key);
        }
    }

    /// Backs off exponentially, but returns early if the inbox changes.
    async fn back_off(&mut self) {
        let max = self.node.config().replication.replica_fetch_backoff_ms;
        let delay = backoff(self.failures, Duration::from_millis(max));
        self.failures = self.failures.saturating_add(1);
        let _ = timeout(delay, self.inbox.arrived.notified()).await;
    }

    /// Finds the changes that no event reports, and returns when to look again.
    fn find_changes(&mut self) -> Option<Duration> {
        let now = Instant::now();
        self.advance_bootstraps(now);
        self.update_full_disks();
        self.start_reports.touch_changed(&mut self.session);
        self.end_pauses(now)
    }

    /// Returns the next fetch, if one is due.
    fn request(&mut self) -> Option<Request> {
        let in_flight = self.connection.as_ref()?.in_flight();
        let is_established = self.session.is_established();
        if in_flight >= if is_established { FOLLOWER_FETCHES_MAX } else { 1 } {
            return None;
        }
        let request = self.session.next_request(|key| {
            let followed = self.followed.get_mut(key)?;
            let is_paused = self.paused.contains_key(key);
            let next = || followed.next_fetch(&self.reporter, &mut self.stream_ids);
            let Some(mut fetch) = (!is_paused).then(next).flatten() else {
                followed.stream.close();
                return None;
            };
            // A later change of this set resends the partition, so the leader never keeps a stale value.
            fetch.barnabas_disk_full = self.on_full_disk.contains(key);
            followed.sent_log_start = Offset::from_wire(fetch.log_start_offset);
            self.start_reports.on_sent(*key, &followed.partition, Offset(fetch.log_start_offset));
            Some(fetch)
        });
        let Some(mut request) = request else {
            // The session has ended with its last partition.
            self.connection.take_if(|connection| connection.in_flight() > 0);
            return None;
        };
        let has_changes = !request.topics.is_empty() || !request.forgotten_topics_data.is_empty();
        if !self.window.admit(has_changes, in_flight) {
            return None;
        }
        if matches!(self.source.lane, Lane::Bucket(_) | Lane::ReadOnlyBucket(_)) {
            let transport = self.node.transport.as_ref();
            request.barnabas_transport = true;
            request.barnabas_accepts_pointer = transport.is_some_and(|it| it.accepts_pointers());
        }
        apply_fetch_limits(&mut request, &self.node.config().replication);
        if !is_established && !self.is_sessionless {
            // No change can be sent before the response has named the session.
            request.max_wait_ms = 0;
        } else if !has_changes && in_flight == 0 {
            request.max_wait_ms = aligned_wait_ms(request.max_wait_ms, self.node.clock.wall_ms());
        }
        request.barnabas_state_full = self.replicas.logs().producer_count().is_full();
        request.replica_state.replica_id = self.node.node_id.0;
        request.replica_state.replica_epoch = self.node.epoch.get();
        Some(request)
    }

    /// Adds the partitions to the next fetch whose disk has become full or has space again.
    fn update_full_disks(&mut self) {
        if self.on_full_disk.is_empty() && !self.replicas.logs().log_dirs().any(|dir| dir.is_full())
        {
            return;
        }
        let is_full =
            |partition: &Partition| partition.log().is_some_and(|log| log.dir().is_full());
        let full = self.followed.iter().filter(|(_, followed)| is_full(&followed.partition));
        let full: HashSet<PartitionKey> = full.map(|(key, _)| *key).collect();
        for key in full.symmetric_difference(&self.on_full_disk) {
            self.session.touch(*key);
        }
        self.on_full_disk = full;
    }

    /// Advances the bootstraps of the partitions that are not paused at `now`.
    fn advance_bootstraps(&mut self, now: Instant) {
        if self.node.remote_log.is_none() {
            return;
        }
        self.bootstraps.retain(|key, bootstrap| {
            let Some(followed) = self.followed.get_mut(key) else { return false };
            let leadership = followed.partition.leadership();
            let is_followed = leadership.leader == Some(self.source.leader);
            let Some(log) = followed.partition.log().filter(|_| is_followed) else { return false };
            if self.paused.get(key).is_some_and(|until| *until > now) {
                return true;
            }
            let step = bootstrap.advance(log, leadership.epoch);
            if let BootstrapStep::Wait(time) = step {
                self.paused.insert(*key, Instant::now() + time);
            }
            if step != BootstrapStep::Fetch {
                followed.stream.close();
                self.session.touch(*key);
            }
            step != BootstrapStep::Done
        });
        self.bootstraps.shrink_to(2 * self.bootstraps.len());
    }

    /// Resumes the partitions whose backoff has ended. Returns the time until the next one ends.
    fn end_pauses(&mut self, now: Instant) -> Option<Duration> {
        // The leader waits for a follower that keeps fetching, so do not fetch records that cannot be written.
        if self.replicas.logs().log_dirs().any(|dir| dir.is_hung()) {
            for (key, followed) in &mut self.followed {
                if followed.partition.is_hung() {
                    followed.stream.close();
                    self.paused.insert(*key, now + WRITE_FAILURE_BACKOFF);
                    self.session.touch(*key);
                }
            }
        }
        self.paused.retain(|key, until| {
            let Some(followed) = self.followed.get(key) else { return false };
            if *until <= now {
                let lane = self.source.lane;
                *until = now + lane.throttle_time(&self.node, &self.replicas, &followed.partition);
            }
            if *until <= now {
                self.session.touch(*key);
            }
            *until > now
        });
        // Iteration takes time in proportion to the capacity, which a leader change can make large.
        self.paused.shrink_to(2 * self.paused.len());
        self.paused.values().min().map(|until| *until - now)
    }

    fn pause(&mut self, key: PartitionKey, time: Duration) {
        if self.followed.contains_key(&key) {
            self.paused.insert(key, Instant::now() + time);
            self.restart(key);
        }
    }

    /// Ignores the responses in flight for a partition, and fetches it again from its log end offset.
    fn restart(&mut self, key: PartitionKey) {
        if let Some(followed) = self.followed.get_mut(&key) {
            followed.stream.close();
        }
        self.session.touch(key);
    }
}

impl PartitionFetchState {
    fn new(partition: Arc<Partition>) -> Self {
        let stream = FetchStream::default();
        Self { partition, stream, sent_log_start: None, lacks_leader_start: false }
    }

    /// Returns the partition's entry for the next fetch, or `None` if it must leave the session for now.
    fn next_fetch(
        &mut self,
        reporter: &Arc<SyncReporter>,
        ids: &mut StreamIds,
    ) -> Option<FetchPartition> {
        let mut position = position(&self.partition)?;
        let log = self.partition.log()?;
        let end = (position.leader_epoch, log.log_end_offset());
        let id = self.stream.id_for_fetch(position.offset, end, ids);
        if position.offset < end.1 && !self.await_fsync(reporter, Some(position.offset)) {
            reporter.report(&self.partition);
        }
        position.tags.stream = id?.get();
        if self.partition.replication().is_slow_here {
            // A stream continues only a log that the leader has compared, so these records are the leader's.
            position.tags.received = end.1;
        }
        Some(position.encode())
    }

    /// Has the fetcher notified of the fsync that the log needs before it can acknowledge more than `acknowledged`, or all
    /// of its records. Returns `false` if there is nothing to wait for.
    fn await_fsync(&self, reporter: &Arc<SyncReporter>, acknowledged: Option<Offset>) -> bool {
        let Some(log) = self.partition.log() else { return false };
        let acknowledged = acknowledged.unwrap_or_else(|| log.acknowledgeable_end());
        if acknowledged >= log.log_end_offset() {
            return false;
        }
        let reporter = reporter.clone();
        let partition = Arc::downgrade(&self.partition);
        log.after_next_sync(move || {
            if let Some(partition) = partition.upgrade() {
                reporter.report(&partition);
            }
        });
        if !self.stream.is_open() {
            // The task that has appended the records may be stuck on another disk before it could queue their fsync.
            log.request_sync();
        }
        log.acknowledgeable_end() == acknowledged
    }
}

fn apply_fetch_limits(request: &mut Request, config: &ReplicationConfig) {
    request.max_wait_ms = config.replica_fetch_wait_max_ms;
    request.min_bytes = config.replica_fetch_min_bytes;
    request.max_bytes = config.replica_fetch_response_max_bytes;
    // A partition that reaches its limit waits for the acknowledgement, which takes long through the bucket.
    let bucket_max_bytes = if request.barnabas_transport { request.max_bytes } else { 0 };
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.partition_max_bytes = config.replica_fetch_max_bytes.max(bucket_max_bytes);
    }
}

/// Shortens the wait of an idle fetch, so that it ends when the system time is a multiple of `max_wait_ms`. The idle fetches
/// of a cluster then expire together, and a broker wakes up once for all of them.
fn aligned_wait_ms(max_wait_ms: i32, wall_ms: i64) -> i32 {
    let elapsed_ms = wall_ms.checked_rem_euclid(max_wait_ms.into()).unwrap_or(0);
    max_wait_ms.saturating_sub(i32::try_from(elapsed_ms).unwrap_or(0))
}

/// Doubles the backoff after each failure, up to `replica.fetch.backoff.ms`. It starts low because most failures are
/// brief.
fn backoff(failures: u32, max: Duration) -> Duration {
    RETRY_BACKOFF.saturating_mul(2_u32.saturating_pow(failures)).min(max)
}

#[cfg(test)]
mod tests {
    use protocol_codec::messages::fetch::FetchTopic;

    use super::*;
    use crate::replica_manager::fetcher::connection::client_config;
    use broker_client::Security;
    use broker_config::{BrokerConfig, Sources};

    #[test]
    fn fetch_requests_use_configured_limits() {
        let overrides = [
            "replica.fetch.wait.max.ms=11",
            "replica.fetch.min.bytes=12",
            "replica.fetch.response.max.bytes=13",
            "replica.fetch.max.bytes=14",
            "replica.socket.timeout.ms=15",
            "replica.socket.receive.buffer.bytes=16",
        ];
        let overrides = overrides.map(str::to_owned).to_vec();
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        let client = client_config(&loaded.config, Security::default());
        let config = loaded.config.replication;
        let topic = FetchTopic { partitions: vec![Default::default()], ..Default::default() };
        let mut request = Request { topics: vec![topic], ..Request::default() };
        apply_fetch_limits(&mut request, &config);
        assert_eq!((request.max_wait_ms, request.min_bytes, request.max_bytes), (11, 12, 13));
        assert_eq!(request.topics[0].partitions[0].partition_max_bytes, 14);
        assert_eq!(client.request_timeout, Duration::from_millis(11 + 15));
        assert_eq!(client.receive_buffer_bytes, Some(16));
    }

    #[test]
    fn idle_fetches_expire_together_and_within_the_configured_wait() {
        let waits = [7_000, 7_001, 7_499, -1].map(|wall_ms| aligned_wait_ms(500, wall_ms));
        assert_eq!(waits, [500, 499, 1, 1]);
        assert_eq!(aligned_wait_ms(0, 7_001), 0);
    }

    #[test]
    fn backoff_doubles_up_to_the_configured_maximum() {
        let max = Duration::from_millis(300);
        let delays = [0, 1, 2, 3, 40].map(|failures| backoff(failures, max).as_millis());
        assert_eq!(delays, [50, 100, 200, 300, 300]);
    }
}
