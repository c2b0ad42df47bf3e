//! Measures consumer lag on a partition's leader, for DescribeLag and for the broker's own samples.
//!
//! The time lag is the age of the first record below the high watermark that is not consumed, deleted, aborted or a
//! transaction marker. Search results are cached, so a stopped group causes no further reads or downloads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_coordinator::lag::Finding;
use broker_replication::inter_broker::client_on;
use broker_replication::node::{Link, NodeContext};
use broker_replication::{Partition, ReplicaManager};
use broker_tier::Tier;
use futures_util::future::join_all;
use node_common::blocking;
use node_common::client_load::truncate_id;
use node_common::fair_semaphore::FairSemaphore;
use node_common::memory::defaults;
use node_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::messages::describe_lag::{
    ClientState, LagClient, LagQuery, LagResult, LogState, OffsetLag, Request, Response,
};
use protocol_codec::{BrokerId, Offset, StrBytes, Uuid};
use storage::lag::NextRecord;
use storage::{Log, ReadError, lag};
use tokio::time::{Instant, timeout_at};

use crate::transaction::blocked_readers::readers::{self, BlockedPartition, TransactionHealth};
use crate::transaction::context::TransactionContext;

/// The longest time for which one request may read logs.
const TIMEOUT_MS_MAX: i32 = 5_000;

/// The number of requests from clients that read local logs at a time. Each occupies a thread, and one principal can have
/// all but one.
const CLIENT_READERS_MAX: usize = 3;

/// The same limit for requests with `ClusterAction`, which all clients have if there is no authorizer.
const BROKER_READERS_MAX: usize = 8;

/// Limits on the searches of one request in tiered storage. Later requests continue with the remaining offsets.
const REMOTE_SEARCHES_MAX: usize = 256;
const CONCURRENT_REMOTE_SEARCHES: usize = 8;

/// The approximate memory of a cache entry.
const ENTRY_BYTES: usize = 120;

/// A cache generation ends when it takes half of the cache's memory, or at this age.
const GENERATION_MS: i64 = 180_000;

/// The results for a compacted topic expire after this time, because the cleaner may have removed the record.
const COMPACTED_EXPIRY_MS: i64 = 3_600_000;

/// A client counts as throttled if a quota delays it for this part of the time.
const THROTTLED_FRACTION_MIN: f64 = 0.1;

/// Identifies a log whose stable records do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LogVersion {
    partition: i32,
    topic_id: Uuid,
    leader_epoch: i32,
    expiry_period: i64,
}

type CacheKey = (Offset, LogVersion);

/// Search results below the last stable offset. An entry is dropped if it is unused for a whole generation.
#[derive(Debug, Default)]
struct Cache {
    current: BTreeMap<CacheKey, NextRecord>,
    previous: BTreeMap<CacheKey, NextRecord>,
    started_ms: i64,
}

impl Cache {
    fn get(&mut self, key: CacheKey) -> Option<NextRecord> {
        if let Some(found) = self.current.get(&key) {
            return Some(*found);
        }
        let found = self.previous.remove(&key)?;
        self.insert(key, found);
        Some(found)
    }

    fn insert(&mut self, key: CacheKey, found: NextRecord) {
        if self.current.len() * ENTRY_BYTES >= defaults::LAG_CACHE.bytes() / 2 {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(key, found);
    }

    fn expire(&mut self, now_ms: i64) {
        if now_ms.abs_diff(self.started_ms) >= GENERATION_MS.unsigned_abs() {
            self.previous = std::mem::take(&mut self.current);
            self.started_ms = now_ms;
        }
    }
}

/// A log that this broker leads, with its offsets at the time of the request.
#[derive(Clone)]
struct LedLog {
    replica: Arc<Partition>,
    log: Arc<Log>,
    version: LogVersion,
    start: Offset,
    stable_end: Offset,
    end: Offset,
}

/// A search that continues in tiered storage.
struct RemoteSearch {
    led: LedLog,
    from: Offset,
    /// The indexes of the partition and of the offset in the request.
    position: (usize, usize),
}

/// Measures the lag at given offsets of the partitions that this broker leads.
#[derive(Debug)]
pub struct LagMeter {
    /// The last findings for the groups that this broker coordinates, by group ID.
    pub causes: ArcSwap<BTreeMap<StrBytes, Vec<Finding>>>,
    /// The monotonic time from which `causes` count as incomplete, unless a round measures all groups before then.
    pub complete_until_ms: AtomicI64,
    replicas: Arc<ReplicaManager>,
    tier: Option<Arc<Tier>>,
    node: Arc<NodeContext>,
    transactions: Arc<TransactionContext>,
    cache: Mutex<Cache>,
    client_readers: FairSemaphore<Option<Principal>>,
    broker_readers: FairSemaphore<Option<Principal>>,
}

impl LagMeter {
    pub fn new(transactions: Arc<TransactionContext>, tier: Option<Arc<Tier>>) -> Self {
        Self {
            causes: ArcSwap::default(),
            complete_until_ms: AtomicI64::new(i64::MAX),
            replicas: transactions.replicas.clone(),
            tier,
            node: transactions.node.clone(),
            transactions,
            cache: Mutex::default(),
            client_readers: FairSemaphore::new(CLIENT_READERS_MAX - 1, 1),
            broker_readers: FairSemaphore::new(0, BROKER_READERS_MAX),
        }
    }

    /// Returns the connection for DescribeLag requests to another broker, or `None` for this or an unknown broker.
    pub fn client(&self, id: BrokerId) -> Option<broker_client::Client> {
        client_on(&self.node, id, Link::Lag)
    }

    /// Returns the response to an authorized DescribeLag request. Requests take turns, and one whose turn does not
    /// come in time gets only cached results. `client` is `None` if the sender has `ClusterAction`.
    pub async fn measure(&self, request: &Request, client: Option<&Principal>) -> Response {
        let is_client = client.is_some();
        let timeout_ms = request.timeout_ms.clamp(0, TIMEOUT_MS_MAX).unsigned_abs();
        let deadline = Instant::now() + Duration::from_millis(timeout_ms.into());
        let readers = if is_client { &self.client_readers } else { &self.broker_readers };
        let permit = timeout_at(deadline, readers.acquire(client.cloned())).await.ok();
        let (mut partitions, remote) =
            blocking::allow(|| self.measure_local(request, is_client, deadline));
        drop(permit);
        for searches in remote.chunks(CONCURRENT_REMOTE_SEARCHES) {
            let mut pending = Vec::new();
            for search in searches {
                pending.push(timeout_at(deadline, self.search_remote(search, deadline)));
            }
            let results = join_all(pending).await;
            for (search, found) in searches.iter().zip(results) {
                let (partition, index) = search.position;
                partitions[partition].lags[index] =
                    search.led.lag(search.from, found.ok().flatten(), self.node.clock.wall_ms());
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        Response { partitions, ..Default::default() }
    }

    fn measure_local(
        &self,
        request: &Request,
        is_client: bool,
        deadline: Instant,
    ) -> (Vec<LagResult>, Vec<RemoteSearch>) {
        let now_ms = self.node.clock.wall_ms();
        self.cache.lock().expire(now_ms);
        let mut partitions = Vec::new();
        let mut remote = Vec::new();
        let held = self.transactions.held_back.readers().held(std::time::Instant::now());
        for query in &request.partitions {
            let mut lags = Vec::new();
            let mut log = None;
            let mut clients = Vec::new();
            if let Some(led) = self.led_log(query, now_ms) {
                for &offset in &query.offsets {
                    let from = Offset(offset).max(led.start);
                    let found = self.search_local(&led, from, deadline);
                    if matches!(found, Err(ReadError::Remote { .. }))
                        && remote.len() < REMOTE_SEARCHES_MAX
                    {
                        let position = (partitions.len(), lags.len());
                        remote.push(RemoteSearch { led: led.clone(), from, position });
                    }
                    let is_held = found.as_ref().is_ok_and(|it| self.is_held(&led, from, *it));
                    lags.push(OffsetLag { is_held, ..led.lag(from, found.ok(), now_ms) });
                }
                if !is_client {
                    log = Some(led.state(&held));
                    clients.extend(query.clients.iter().map(|it| self.client_state(&led, it)));
                    // The consumers may wait at a follower, which would leave the transaction unknown here.
                    let is_elsewhere = clients.iter().any(|it: &ClientState| it.fetch_offset < 0);
                    if is_elsewhere && lags.iter().any(|it| it.is_held) {
                        let blocked = std::iter::once((&led.replica, led.stable_end));
                        readers::report(&self.transactions, None, blocked);
                    }
                }
            }
            partitions.push(LagResult { lags, log, clients });
        }
        (partitions, remote)
    }

    fn client_state(&self, led: &LedLog, client: &LagClient) -> ClientState {
        let mut state = ClientState::default();
        let Ok(address) = client.host.parse() else { return state };
        // Several consumers can share a client ID and an address. The one that has read furthest counts.
        let mut is_redirected = false;
        led.replica.readers().visit((&client.client_id, address), &mut |last, rewinds| {
            state.rewinds += i32::from(rewinds);
            is_redirected |= last.is_none();
            let Some(last) = last else { return };
            state.fetch_offset = state.fetch_offset.max(last.offset);
            state.is_blocked |=
                last.is_read_committed && (led.stable_end..led.end).contains(&Offset(last.offset));
        });
        if is_redirected {
            state.fetch_offset = -1;
        }
        let throttling = self.transactions.metrics.clients.throttling(&client.client_id, address);
        if let Some(throttling) = throttling.filter(|it| it.fraction >= THROTTLED_FRACTION_MIN) {
            state.quota = throttling.quota.into();
            state.principal = throttling.principal.into();
        }
        state
    }

    fn led_log(&self, query: &LagQuery, now_ms: i64) -> Option<LedLog> {
        let replica = self.replicas.partition(&query.topic, query.partition)?;
        let (log, leadership) = replica.leader_log(None).ok()?;
        if replica.is_hung() || replica.is_behind_epoch(log) {
            return None;
        }
        let is_compacted = log.config().cleanup_policy.compact;
        let version = LogVersion {
            partition: query.partition,
            topic_id: replica.topic_id(),
            leader_epoch: leadership.epoch.0,
            expiry_period: if is_compacted { now_ms / COMPACTED_EXPIRY_MS } else { 0 },
        };
        Some(LedLog {
            replica: Arc::clone(&replica),
            log: Arc::clone(log),
            version,
            start: log.log_start_offset(),
            stable_end: log.last_stable_offset(),
            end: log.high_watermark(),
        })
    }

    /// Continues the search from its cached state, and blocks.
    fn search_local(
        &self,
        led: &LedLog,
        from: Offset,
        deadline: Instant,
    ) -> Result<NextRecord, ReadError> {
        let key = (from, led.version);
        let mut found = self.cache.lock().get(key).unwrap_or(NextRecord::NotBefore(from));
        while let NextRecord::NotBefore(next) = found
            && next < led.end
            && Instant::now() < deadline
        {
            if next < led.stable_end {
                found = lag::next_record(&led.log, next, led.stable_end)?;
                self.cache.lock().insert(key, found);
            } else {
                // An open transaction may still abort, so this result is not cached.
                found = lag::next_record(&led.log, next, led.end)?;
            }
        }
        Ok(found)
    }

    /// Returns whether the record that the search at `from` has found is hidden by an open transaction.
    fn is_held(&self, led: &LedLog, from: Offset, found: NextRecord) -> bool {
        // The cache has only the results below the last stable offset.
        let stable = self.cache.lock().get((from, led.version));
        from <= led.stable_end
            && matches!(found, NextRecord::Timestamp(_))
            && !matches!(stable, Some(NextRecord::Timestamp(_)))
    }

    async fn search_remote(&self, search: &RemoteSearch, deadline: Instant) -> Option<NextRecord> {
        let tier = self.tier.as_ref()?;
        let led = &search.led;
        let from = search.from;
        let partition = (led.version.topic_id, led.version.partition);
        loop {
            let next = match blocking::allow(|| self.search_local(led, from, deadline)) {
                Err(ReadError::Remote { offset, .. }) => offset,
                result => return result.ok(),
            };
            let pointer = tier.image().tier.pointer(partition);
            let found = tier.reader().next_record((partition, &pointer), next).await.ok()?;
            if found == NextRecord::NotBefore(next) {
                // The metadata image is behind the log.
                return None;
            }
            self.cache.lock().insert((from, led.version), found);
        }
    }
}

impl LedLog {
    /// Like [`lag()`], and compares the lag with the retention.
    fn lag(&self, from: Offset, found: Option<NextRecord>, now_ms: i64) -> OffsetLag {
        let lag = lag(from, self.end, found, now_ms);
        let config = self.log.config();
        let part = |used: f64, limit: i64| if limit > 0 { used / limit as f64 } else { 0.0 };
        let mut used = part(lag.time_ms as f64, config.retention_ms);
        if config.retention_bytes > 0 {
            let unread = part(lag.records as f64, self.end.0 - self.start.0);
            used = used.max(part(unread * self.log.size() as f64, config.retention_bytes));
        }
        let percent = if config.cleanup_policy.delete { 100.0 * used.clamp(0.0, 1.0) } else { 0.0 };
        OffsetLag { retention_percent: percent as i8, ..lag }
    }

    fn state(&self, held: &[BlockedPartition]) -> LogState {
        let mut state = LogState {
            start_offset: self.start.0,
            stable_offset: self.stable_end.0,
            end_offset: self.end.0,
            ..LogState::default()
        };
        let is_own = |it: &&BlockedPartition| {
            it.last_stable_offset == self.stable_end
                && it.partition == *self.replica.topic_partition()
        };
        if let Some(BlockedPartition { transaction, waited, .. }) = held.iter().find(is_own) {
            state.blocked_ms = i64::try_from(waited.as_millis()).unwrap_or(i64::MAX);
            state.is_hanging = transaction.state == TransactionHealth::Hanging;
            state.is_disconnected = transaction.state == TransactionHealth::Disconnected;
            state.is_overdue = transaction.state == TransactionHealth::Overdue;
            // The response and the messages repeat the ID for each partition, and a truncated one would be useless.
            let id = transaction.transactional_id.as_ref();
            state.transactional_id = id.filter(|id| truncate_id(id).len() == id.len()).cloned();
        }
        state
    }
}

/// Returns the lag of a consumer at `from`. `found` is `None` if the search failed.
fn lag(from: Offset, end: Offset, found: Option<NextRecord>, now_ms: i64) -> OffsetLag {
    let time_ms = match found {
        Some(NextRecord::NotBefore(next)) if next >= end => {
            return OffsetLag::default();
        }
        Some(NextRecord::Timestamp(timestamp @ 0..)) => now_ms.saturating_sub(timestamp).max(0),
        _ => -1,
    };
    OffsetLag { records: end.0.saturating_sub(from.0).max(0), time_ms, ..OffsetLag::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_lag_is_unknown_without_a_timestamp_or_a_complete_search() {
        for (found, expected) in [
            (Some(NextRecord::Timestamp(400)), (3, 600)),
            (Some(NextRecord::Timestamp(2_000)), (3, 0)),
            (Some(NextRecord::Timestamp(-1)), (3, -1)),
            (Some(NextRecord::NotBefore(Offset(5))), (0, 0)),
            (Some(NextRecord::NotBefore(Offset(4))), (3, -1)),
            (None, (3, -1)),
        ] {
            let lag = lag(Offset(2), Offset(5), found, 1_000);
            assert_eq!((lag.records, lag.time_ms), expected, "{found:?}");
        }
    }

    #[test]
    fn cache_keeps_only_the_entries_in_use() {
        let version =
            LogVersion { partition: 0, topic_id: Uuid::ZERO, leader_epoch: 0, expiry_period: 0 };
        let used = (Offset(1), version);
        let unused = (Offset(2), version);
        let mut cache = Cache::default();
        let found = NextRecord::Timestamp(7);
        cache.insert(used, found);
        cache.insert(unused, found);
        for generation in 1..=2 {
            cache.expire(generation * GENERATION_MS);
            assert_eq!(cache.get(used), Some(found));
        }
        assert_eq!(cache.get(unused), None);
    }
}
