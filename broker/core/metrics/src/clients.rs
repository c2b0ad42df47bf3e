//! The recent load of each client, by principal, client ID and address.
//!
//! An ordinary request only adds to the counters of its connection. They are moved to the shared table when it is read,
//! when the connection closes, and at the end of each [`RATE_INTERVAL`]. Errors, throttle times and requests with another
//! client ID than the connection's first one go to the table directly. Nothing is stored before authentication.
//! The writes to each topic take the same way to the [table of producers](crate::producers).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use broker_security::context::{ConnectionInfo, RequestContext, without_secret};
use node_common::client_load::{CLIENT_ID_BYTES_MAX, ClientTable};
use node_common::clock::Clock;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::messages::describe_load::{ClientLoad, ProducerLoad};
use protocol_codec::{ApiKey, ErrorCode, StrBytes, Uuid};

use crate::partitions::RATE_INTERVAL;
use crate::producers::{Names, ProducerTable, Writes};

/// The number of rows with a client ID that a table keeps when it is folded. It is folded above four times as many.
const NAMED_MAX: usize = 1000;

/// The metrics name at most this many clients, and only those with this share of some kind of load. The latter keeps
/// random client IDs from creating new series in every scrape.
const EXPORTED_MAX: usize = 20;
const EXPORTED_SHARE_MIN: f64 = 0.01;

/// The number of topics whose writes a connection counts itself. Those to further topics go to the shared table directly.
const CONNECTION_TOPICS_MAX: usize = 256;

/// A longer principal is truncated.
const PRINCIPAL_BYTES_MAX: usize = 1024;

/// The error codes that healthy clients get while they join a group, start a transaction or detect an authorizer.
/// They do not count as errors.
const PROTOCOL_STEPS: [i16; 4] = [
    ErrorCode::MemberIdRequired.code(),
    ErrorCode::RebalanceInProgress.code(),
    ErrorCode::ConcurrentTransactions.code(),
    ErrorCode::SecurityDisabled.code(),
];

/// The outcome of one request.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestOutcome {
    pub request_bytes: usize,
    pub response_bytes: usize,
    /// The first error code in the response, or 0.
    pub error_code: i16,
    pub throttle: Duration,
    /// The key of the quota that caused `throttle`.
    pub quota: &'static str,
}

/// The recent throttling of a client on this broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Throttling {
    /// The principal, such as `User:alice`.
    pub principal: String,
    /// The key of the quota that was exceeded last, such as `consumer_byte_rate`.
    pub quota: String,
    /// The throttled fraction of the time, summed over the client's connections and capped at 1.
    pub fraction: f64,
}

/// The load of all clients of a broker.
#[derive(Debug)]
pub struct ClientMetrics(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The open connections by [`Registration::id`].
    connections: BTreeMap<u64, Arc<Connection>>,
    last_id: u64,
    /// The amounts since `rotated_at`, and those of the interval before it.
    current: ClientTable,
    previous: ClientTable,
    producers: ProducerTable,
    rotated_at: Instant,
}

#[derive(Debug)]
struct Connection {
    principal: StrBytes,
    client_id: StrBytes,
    address: StrBytes,
    software: StrBytes,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    requests: AtomicU64,
    /// By topic ID. No other lock is taken while this one is held.
    writes: Mutex<BTreeMap<Uuid, Writes>>,
    throttled_until: Mutex<Instant>,
}

/// The entry of a connection in [`State::connections`]. The connection owns it, and removes it when it closes.
#[derive(Debug)]
struct Registration {
    id: u64,
    connection: Arc<Connection>,
    state: Arc<Mutex<State>>,
}

impl Default for ClientMetrics {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State {
            connections: BTreeMap::new(),
            last_id: 0,
            current: ClientTable::default(),
            previous: ClientTable::default(),
            producers: ProducerTable::default(),
            rotated_at: Instant::now(),
        })))
    }
}

impl ClientMetrics {
    /// Counts a completed request, unless its client has not authenticated. Only an error reads `clock`.
    pub fn record(&self, context: &RequestContext, outcome: &RequestOutcome, clock: Clock) {
        let client_id = visible_id(context.client_id.as_deref().unwrap_or_default());
        let Some(connection) = self.connection(context, client_id) else { return };
        let is_error =
            outcome.error_code != 0 && !is_protocol_step(context.api_key, outcome.error_code);
        if !is_error && outcome.throttle.is_zero() && *connection.client_id == *client_id {
            connection.bytes_in.fetch_add(outcome.request_bytes as u64, Relaxed);
            connection.bytes_out.fetch_add(outcome.response_bytes as u64, Relaxed);
            connection.requests.fetch_add(1, Relaxed);
            return;
        }
        let load = ClientLoad {
            client_id: Some(client_id.into()),
            bytes_in: outcome.request_bytes as f64,
            bytes_out: outcome.response_bytes as f64,
            requests: 1.0,
            errors: f64::from(u8::from(is_error)),
            last_error: if is_error { outcome.error_code } else { 0 },
            last_error_api: context.api_key.code(),
            last_error_time_ms: if is_error { clock.wall_ms() } else { 0 },
            throttle_ms: connection.extend_throttle(outcome.throttle).as_secs_f64() * 1000.0,
            quota: StrBytes::from_static(outcome.quota),
            ..connection.row()
        };
        add(&mut self.0.lock().current, load);
    }

    /// Counts a batch that the sender of a Produce request has appended to `topic`.
    pub fn produced(&self, context: &RequestContext, topic: Uuid, batch: Writes) {
        let client_id = visible_id(context.client_id.as_deref().unwrap_or_default());
        let Some(connection) = self.connection(context, client_id) else { return };
        if *connection.client_id == *client_id {
            let mut writes = connection.writes.lock();
            if writes.len() < CONNECTION_TOPICS_MAX || writes.contains_key(&topic) {
                return writes.entry(topic).or_default().add(batch);
            }
        }
        self.0.lock().producers.add(topic, connection.names(client_id.into()), batch);
    }

    /// Returns the clients that have written to `topic`, with their rates during the last one to two intervals.
    pub fn producers(&self, topic: Uuid, now: Instant) -> Vec<ProducerLoad> {
        self.drain();
        let state = self.0.lock();
        state.producers.rates(topic, state.seconds(now))
    }

    /// Returns the counters of the request's connection, or `None` if its client has not authenticated.
    #[inline]
    fn connection<'a>(
        &self,
        context: &'a RequestContext,
        client_id: &str,
    ) -> Option<&'a Connection> {
        let slot = context.connection.extensions.get::<OnceLock<Registration>>();
        if slot.get().is_none() && context.connection.is_unauthenticated() {
            return None;
        }
        Some(&slot.get_or_init(|| self.register(&context.connection, client_id)).connection)
    }

    #[cold]
    fn register(&self, info: &ConnectionInfo, client_id: &str) -> Registration {
        let software = info.client_software().map(|(name, version)| format!("{name} {version}"));
        let connection = Arc::new(Connection {
            principal: truncate(&info.principal().to_string(), PRINCIPAL_BYTES_MAX).into(),
            client_id: client_id.into(),
            address: info.peer.ip().to_string().into(),
            software: software.unwrap_or_default().into(),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            requests: AtomicU64::new(0),
            writes: Mutex::default(),
            throttled_until: Mutex::new(info.opened),
        });
        let mut state = self.0.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.connections.insert(id, connection.clone());
        add(&mut state.current, ClientLoad { new_connections: 1.0, ..connection.row() });
        Registration { id, connection, state: self.0.clone() }
    }

    /// Starts a new interval, and discards the one before the last. It must be called once per [`RATE_INTERVAL`].
    pub fn rotate(&self, now: Instant, wall_ms: i64) {
        self.drain();
        let mut state = self.0.lock();
        state.previous = std::mem::take(&mut state.current);
        state.producers.rotate(wall_ms);
        state.rotated_at = now;
    }

    /// Moves the counts of the open connections to the table, and returns these connections.
    fn drain(&self) -> Vec<Arc<Connection>> {
        let connections: Vec<_> = self.0.lock().connections.values().cloned().collect();
        // The lock is released after each one, so that many connections do not delay a new one.
        connections.iter().for_each(|connection| self.0.lock().collect(connection));
        connections
    }

    /// Returns the open connections of each client, and its rates per second during the last one to two intervals.
    pub fn rates(&self, now: Instant) -> ClientTable {
        let connections = self.drain();
        let (tables, seconds) = {
            let state = self.0.lock();
            ([state.previous.clone(), state.current.clone()], state.seconds(now))
        };
        let mut rates = ClientTable::default();
        for row in tables.iter().flat_map(ClientTable::rows) {
            rates.add(ClientLoad {
                new_connections: row.new_connections / seconds,
                bytes_in: row.bytes_in / seconds,
                bytes_out: row.bytes_out / seconds,
                requests: row.requests / seconds,
                errors: row.errors / seconds,
                throttle_ms: row.throttle_ms / seconds,
                ..row.clone()
            });
        }
        for connection in connections {
            add(&mut rates, ClientLoad { connections: 1, ..connection.row() });
        }
        rates.fold(NAMED_MAX, 0.0);
        rates
    }

    /// Returns how a client was throttled during the last one to two intervals, or `None` if it was not.
    pub fn throttling(&self, client_id: &str, address: IpAddr) -> Option<Throttling> {
        let client_id = visible_id(client_id);
        let address = address.to_string();
        let state = self.0.lock();
        let mut table = ClientTable::default();
        for interval in [&state.previous, &state.current] {
            interval.find(client_id, &address).for_each(|row| table.add(row.clone()));
        }
        let row = table.rows().max_by(|a, b| a.throttle_ms.total_cmp(&b.throttle_ms))?;
        (row.throttle_ms > 0.0).then(|| Throttling {
            principal: row.principal.as_deref().unwrap_or_default().to_owned(),
            quota: row.quota.to_string(),
            fraction: (row.throttle_ms / 1000.0 / state.seconds(Instant::now())).min(1.0),
        })
    }

    /// Writes gauges for the busiest clients. They are not counters, because a client can move to a folded row.
    pub(crate) fn collect(&self, now: Instant, out: &mut Exposition) {
        let mut table = ClientTable::default();
        for row in self.rates(now).rows() {
            table.add(ClientLoad { address: None, ..row.clone() });
        }
        table.fold(EXPORTED_MAX, EXPORTED_SHARE_MIN);
        for row in table.rows() {
            let labels = [
                ("principal", row.principal.as_deref().unwrap_or_default()),
                ("client_id", row.client_id.as_deref().unwrap_or_default()),
                ("other", if row.client_id.is_some() { "false" } else { "true" }),
            ];
            for (name, help, value) in [
                ("barnabas_client_connections", "Open connections.", f64::from(row.connections)),
                ("barnabas_client_bytes_in_rate", "Bytes of requests per second.", row.bytes_in),
                ("barnabas_client_bytes_out_rate", "Bytes of responses per second.", row.bytes_out),
                ("barnabas_client_request_rate", "Requests per second.", row.requests),
                ("barnabas_client_error_rate", "Responses with an error per second.", row.errors),
                (
                    "barnabas_client_throttle_rate",
                    "Seconds of throttling per second.",
                    row.throttle_ms / 1000.0,
                ),
            ] {
                out.gauge(name, help, &labels, value);
            }
        }
    }
}

impl State {
    /// Moves the counts of a connection to the tables.
    fn collect(&mut self, connection: &Connection) {
        if let Some(load) = connection.take() {
            add(&mut self.current, load);
        }
        let writes = std::mem::take(&mut *connection.writes.lock());
        for (topic, writes) in writes {
            self.producers.add(topic, connection.names(connection.client_id.clone()), writes);
        }
    }

    /// Returns the time that both tables cover together.
    fn seconds(&self, now: Instant) -> f64 {
        (RATE_INTERVAL + now.saturating_duration_since(self.rotated_at)).as_secs_f64()
    }
}

impl Connection {
    /// Returns a row with the names of the connection and no load.
    fn row(&self) -> ClientLoad {
        ClientLoad {
            principal: Some(self.principal.clone()),
            client_id: Some(self.client_id.clone()),
            address: Some(self.address.clone()),
            software: self.software.clone(),
            ..ClientLoad::default()
        }
    }

    fn names(&self, client_id: StrBytes) -> Names {
        [self.principal.clone(), client_id, self.address.clone()]
    }

    /// Resets the counters and returns their values, or `None` if there was no request.
    fn take(&self) -> Option<ClientLoad> {
        let counts =
            [&self.requests, &self.bytes_in, &self.bytes_out].map(|it| it.swap(0, Relaxed));
        let [requests, bytes_in, bytes_out] = counts.map(|count| count as f64);
        (counts != [0; 3]).then(|| ClientLoad { requests, bytes_in, bytes_out, ..self.row() })
    }

    /// Returns the time that `throttle` adds to the current one. The throttle times of pipelined requests overlap.
    fn extend_throttle(&self, throttle: Duration) -> Duration {
        let now = Instant::now();
        let mut until = self.throttled_until.lock();
        let start = now.max(*until);
        *until = start.max(now + throttle);
        *until - start
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.connections.remove(&self.id);
        state.collect(&self.connection);
    }
}

/// Returns whether healthy clients get this code. Admin clients find the type of a group by trying one API after another.
fn is_protocol_step(api: ApiKey, code: i16) -> bool {
    let is_probe = matches!(
        api,
        ApiKey::ConsumerGroupDescribe | ApiKey::ShareGroupDescribe | ApiKey::StreamsGroupDescribe
    );
    PROTOCOL_STEPS.contains(&code) || (is_probe && code == ErrorCode::GroupIdNotFound.code())
}

fn add(table: &mut ClientTable, load: ClientLoad) {
    table.add(load);
    if table.rows().len() > 4 * NAMED_MAX {
        table.fold(NAMED_MAX, 0.0);
    }
}

/// Returns the part of a client ID that is stored.
fn visible_id(client_id: &str) -> &str {
    truncate(without_secret(client_id), CLIENT_ID_BYTES_MAX)
}

fn truncate(text: &str, bytes_max: usize) -> &str {
    text.get(..text.floor_char_boundary(bytes_max)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(client_id: &str) -> RequestContext {
        let client_id = Some(client_id.into());
        RequestContext { client_id, ..RequestContext::internal(ApiKey::Produce, 9) }
    }

    #[test]
    fn rates_cover_two_intervals_and_an_idle_connection_keeps_its_row() {
        let metrics = ClientMetrics::default();
        let start = Instant::now();
        let rates = |intervals| {
            let table = metrics.rates(start + RATE_INTERVAL * intervals);
            table.rows().map(|row| (row.connections, row.bytes_in)).collect::<Vec<_>>()
        };
        metrics.rotate(start, 0);
        let context = context("app");
        let outcome = RequestOutcome { request_bytes: 400, ..RequestOutcome::default() };
        metrics.record(&context, &outcome, Clock::new());
        assert_eq!(rates(0), [(1, 20.0)]);
        metrics.rotate(start + RATE_INTERVAL, 0);
        assert_eq!(rates(2), [(1, 10.0)]);
        metrics.rotate(start + RATE_INTERVAL * 2, 0);
        assert_eq!(rates(2), [(1, 0.0)]);
        drop(context);
        assert_eq!(rates(2), []);
    }

    #[test]
    fn overlapping_throttle_times_count_once() {
        let metrics = ClientMetrics::default();
        let context = context("app");
        let throttle = RATE_INTERVAL / 4;
        let quota = "producer_byte_rate";
        let outcome = RequestOutcome { throttle, quota, ..RequestOutcome::default() };
        (0..4).for_each(|_| metrics.record(&context, &outcome, Clock::new()));
        let address = context.connection.peer.ip();
        let throttling = metrics.throttling("app", address).unwrap();
        assert!(throttling.quota == quota && throttling.fraction < 0.5, "{throttling:?}");
        assert_eq!(metrics.throttling("another", address), None);
    }

    #[test]
    fn a_step_of_the_protocol_is_not_an_error() {
        let metrics = ClientMetrics::default();
        let context = context("app");
        let failure = ErrorCode::TopicAuthorizationFailed.code();
        for error_code in [failure].into_iter().chain(PROTOCOL_STEPS) {
            let outcome = RequestOutcome { error_code, ..RequestOutcome::default() };
            metrics.record(&context, &outcome, Clock::new());
        }
        let rates = metrics.rates(Instant::now());
        let row = rates.rows().next().unwrap();
        assert_eq!((row.last_error, row.requests / row.errors), (failure, 5.0));
    }

    #[test]
    fn the_tables_are_bounded_between_reads() {
        let metrics = ClientMetrics::default();
        for number in 0..5 * NAMED_MAX {
            metrics.record(&context(&number.to_string()), &RequestOutcome::default(), Clock::new());
        }
        let state = metrics.0.lock();
        assert!(state.connections.is_empty() && state.current.rows().len() <= 4 * NAMED_MAX);
        assert_eq!(state.current.rows().map(|row| row.requests).sum::<f64>(), 5000.0);
    }

    #[test]
    fn hides_the_secret_of_a_writer_and_truncates_at_a_character() {
        assert_eq!(visible_id("broker-1-writer-secret"), "broker-1");
        assert_eq!(visible_id(&"€".repeat(100)), "€".repeat(85));
    }
}
