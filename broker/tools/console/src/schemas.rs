//! Converts keys and values to and from JSON, with the registry at `barnabas.http.registry.url` or else the built-in one.
//!
//! If the schema registry is slow, the data is shown undecoded, and a later request may find the schema cached.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use broker_admin::browse::{FieldDecoder, RecordField};
use broker_admin::schemas::ClusterSource;
use broker_schema::source::{HttpSource, Source};
use broker_schema::wire::{self, SchemaId};
use broker_schema::{Codec, Decoded, SchemaRef};
use broker_server::broker::Broker;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::error::ApiError;
use super::user::ConsoleUser;

/// How long a request for records waits for schemas.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(3);

/// A failed schema lookup is retried after this time.
const FAILURE_TTL: Duration = Duration::from_secs(30);

/// The memory for decoding one key or value. The lock on the registry allows only one at a time.
const VALUE_BYTES_MAX: usize = 32 << 20;

/// How long a search waits while another request uses the registry client.
const SEARCH_LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// The number of schemas that are fetched for one page of a search. Producers choose the schema IDs.
const SEARCH_SCHEMAS_MAX: usize = 32;

const LATE: &str = "the schema registry did not respond in time";

/// The cached schemas of all users.
#[derive(Debug)]
pub(super) struct SchemaCache {
    state: SharedState,
    external: Option<Arc<HttpSource>>,
    broker: Arc<Broker>,
}

/// The schemas that one user may read.
#[derive(Debug)]
pub(super) struct Schemas(Option<(SharedState, Arc<dyn Source>)>);

type SharedState = Arc<Mutex<RegistryState>>;

#[derive(Debug)]
struct RegistryState {
    codec: Codec,
    /// True if a failure has been logged since `failures_since`. Producers choose the schema IDs, so only one is logged.
    has_logged: bool,
    failures_since: Instant,
}

/// Decodes keys and values for one page of a search, with cached schemas only.
#[derive(Debug)]
pub(super) struct SearchDecoder {
    state: SharedState,
    source: Arc<dyn Source>,
    failures: Mutex<SearchFailures>,
}

/// The reasons why a search compared raw bytes instead of JSON.
#[derive(Debug, Default)]
struct SearchFailures {
    uncached_ids: BTreeSet<SchemaId>,
    /// Another request held the registry client for too long, so this page does not wait for it again.
    is_busy: bool,
    /// The first decoding error.
    reason: Option<String>,
}

/// The result of decoding a key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DecodeResult {
    Json(RecordField),
    /// The data has a schema but cannot be decoded, for this reason.
    Unreadable(String),
    /// The data has no known schema.
    Plain,
}

impl SchemaCache {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        let config = broker.config();
        let state = RegistryState {
            codec: Codec::new(VALUE_BYTES_MAX),
            has_logged: false,
            failures_since: Instant::now(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            external: config
                .http
                .registry
                .as_ref()
                .map(|url| Arc::new(HttpSource::new(url.reveal()))),
            broker: broker.clone(),
        }
    }

    pub(super) fn for_user(&self, user: &ConsoleUser) -> Schemas {
        let source: Arc<dyn Source> = match &self.external {
            Some(external) => external.clone(),
            None if self.broker.registry().is_enabled() => {
                Arc::new(ClusterSource::new(&user.cluster, user.user.as_deref()))
            }
            None => return Schemas(None),
        };
        Schemas(Some((self.state.clone(), source)))
    }
}

impl Schemas {
    pub(super) fn has_registry(&self) -> bool {
        self.0.is_some()
    }

    /// Encodes text with the latest schema of a subject. Returns `None` if the subject does not exist.
    pub(super) async fn encode(
        &self,
        subject: String,
        text: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let Some((state, source)) = self.0.clone() else {
            return Err(ApiError::bad_request(
                "the schema registry is disabled; set barnabas.registry.listeners",
            ));
        };
        let unavailable = |reason: String| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason);
        let work = tokio::task::spawn_blocking(move || {
            let latest = SchemaRef::latest(&*source, &subject);
            let Some(schema) = latest.map_err(|error| unavailable(error.to_string()))? else {
                return Ok(None);
            };
            let mut state =
                state.try_lock_for(SCHEMA_TIMEOUT).ok_or_else(|| unavailable(LATE.to_owned()))?;
            state.expire_failures(Instant::now());
            let encoded = state.codec.encode_text(&*source, &schema, &text);
            encoded.map(Some).map_err(|error| ApiError::bad_request(format!("{subject}: {error}")))
        });
        work.await.map_err(|error| unavailable(error.to_string()))?
    }

    /// Returns a decoder for one page of a search, or `None` if there is no registry.
    pub(super) fn search_decoder(&self) -> Option<Arc<SearchDecoder>> {
        let (state, source) = self.0.clone()?;
        // A search without matches decodes nothing else, and must still recover from an outage of the registry.
        if let Some(mut state) = state.try_lock() {
            state.expire_failures(Instant::now());
        }
        Some(Arc::new(SearchDecoder { state, source, failures: Mutex::default() }))
    }

    /// Fetches the schemas that `decoder` lacked. Returns whether there were any, in which case the page should be read
    /// again.
    pub(super) async fn fetch_missing(&self, decoder: &SearchDecoder) -> bool {
        let ids = std::mem::take(&mut decoder.failures.lock().uncached_ids);
        let Some((state, source)) = self.0.clone().filter(|_| !ids.is_empty()) else {
            return false;
        };
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        let work = tokio::task::spawn_blocking(move || {
            let Some(mut state) = state.try_lock_until(deadline) else { return };
            for id in ids.iter().take_while(|_| Instant::now() < deadline) {
                state.codec.fetch(&*source, *id);
            }
        });
        // After a timeout, the second scan reports the schemas that are still missing.
        let _ignored = timeout(SCHEMA_TIMEOUT, work).await;
        true
    }

    /// Decodes whole keys or values and returns them in order. At most `json_bytes` of each JSON text are kept.
    pub(super) async fn decode(&self, parts: Vec<Bytes>, json_bytes: usize) -> Vec<DecodeResult> {
        let undecoded = vec![DecodeResult::Plain; parts.len()];
        let Some((state, source)) = self.0.clone() else { return undecoded };
        if !parts.iter().any(|part| wire::find(None, part).is_some()) {
            return undecoded;
        }
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        let work = tokio::task::spawn_blocking(move || {
            let mut state = state.try_lock_until(deadline)?;
            state.expire_failures(Instant::now());
            let read = |part: &Bytes| {
                (Instant::now() < deadline).then(|| state.decode(&*source, part, json_bytes))
            };
            parts.iter().map(read).collect::<Option<Vec<DecodeResult>>>()
        });
        // After a timeout, the current schema is still fetched and cached for the next request.
        match timeout(SCHEMA_TIMEOUT, work).await {
            Ok(Ok(Some(read))) => read,
            Ok(Ok(None) | Err(_)) | Err(_) => undecoded,
        }
    }
}

impl SearchDecoder {
    /// Returns the reason why a key or value could not be decoded, if there was one.
    pub(super) fn failure(&self) -> Option<String> {
        let failures = self.failures.lock();
        let is_late = failures.is_busy || !failures.uncached_ids.is_empty();
        let late = || is_late.then(|| LATE.to_owned());
        failures.reason.clone().or_else(late)
    }
}

impl FieldDecoder for SearchDecoder {
    fn to_json(&self, bytes: &[u8]) -> Option<String> {
        let (id, _) = wire::find(None, bytes)?;
        if self.failures.lock().is_busy {
            return None;
        }
        let Some(mut state) = self.state.try_lock_for(SEARCH_LOCK_TIMEOUT) else {
            self.failures.lock().is_busy = true;
            return None;
        };
        if !state.codec.is_cached(&*self.source, id) {
            let mut failures = self.failures.lock();
            if failures.uncached_ids.len() < SEARCH_SCHEMAS_MAX {
                failures.uncached_ids.insert(id);
            }
            return None;
        }
        match state.codec.decode(&*self.source, bytes) {
            Decoded::Json(json, _) => Some(json),
            Decoded::Plain => None,
            Decoded::Unreadable { reason, .. } => {
                self.failures.lock().reason.get_or_insert(reason);
                None
            }
        }
    }
}

impl RegistryState {
    fn expire_failures(&mut self, now: Instant) {
        if now.saturating_duration_since(self.failures_since) >= FAILURE_TTL {
            self.codec.clear_errors();
            self.has_logged = false;
            self.failures_since = now;
        }
    }

    fn decode(&mut self, source: &dyn Source, part: &Bytes, json_bytes: usize) -> DecodeResult {
        match self.codec.decode(source, part) {
            Decoded::Json(json, _) => {
                DecodeResult::Json(RecordField::new(json.as_bytes(), json_bytes))
            }
            Decoded::Plain => DecodeResult::Plain,
            Decoded::Unreadable { reason, is_first } => {
                if is_first && !std::mem::replace(&mut self.has_logged, true) {
                    tracing::info!("The web console failed to decode a record: {reason}");
                }
                DecodeResult::Unreadable(reason)
            }
        }
    }
}
