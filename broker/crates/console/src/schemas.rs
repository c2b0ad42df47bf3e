//! Decodes schema-encoded keys and values to JSON if `barnabas.http.registry.url` is set.
//!
//! If the schema registry is slow, the data is shown undecoded, and a later request may find the schema cached.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_admin::browse::{FieldDecoder, RecordField};
use broker_config::secret::Secret;
use broker_schema::{Decoded, MAGIC, Registry};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::timeout;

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

#[derive(Debug)]
pub(super) struct Schemas(Option<Arc<Mutex<RegistryState>>>);

#[derive(Debug)]
struct RegistryState {
    registry: Registry,
    /// True if a failure has been logged since `failures_since`. Producers choose the schema IDs, so only one is logged.
    has_logged: bool,
    failures_since: Instant,
}

/// Decodes keys and values for one page of a search, with cached schemas only.
#[derive(Debug)]
pub(super) struct SearchDecoder {
    state: Arc<Mutex<RegistryState>>,
    failures: Mutex<SearchFailures>,
}

/// The reasons why a search compared raw bytes instead of JSON.
#[derive(Debug, Default)]
struct SearchFailures {
    uncached_ids: BTreeSet<u32>,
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

impl Schemas {
    pub(super) fn new(registry: Option<&Secret>) -> Self {
        let state = |url: &Secret| {
            Arc::new(Mutex::new(RegistryState {
                registry: Registry::new(url.reveal(), VALUE_BYTES_MAX),
                has_logged: false,
                failures_since: Instant::now(),
            }))
        };
        Self(registry.map(state))
    }

    pub(super) fn has_registry(&self) -> bool {
        self.0.is_some()
    }

    /// Returns a decoder for one page of a search, or `None` if there is no registry.
    pub(super) fn search_decoder(&self) -> Option<Arc<SearchDecoder>> {
        let state = self.0.clone()?;
        // A search without matches decodes nothing else, and must still recover from an outage of the registry.
        if let Some(mut state) = state.try_lock() {
            state.expire_failures(Instant::now());
        }
        Some(Arc::new(SearchDecoder { state, failures: Mutex::default() }))
    }

    /// Fetches the schemas that `decoder` lacked. Returns whether there were any, in which case the page should be read
    /// again.
    pub(super) async fn fetch_missing(&self, decoder: &SearchDecoder) -> bool {
        let ids = std::mem::take(&mut decoder.failures.lock().uncached_ids);
        let prefix = |id: &u32| Bytes::from([&[MAGIC][..], &id.to_be_bytes()].concat());
        let Some(state) = self.0.clone().filter(|_| !ids.is_empty()) else { return false };
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        let work = tokio::task::spawn_blocking(move || {
            let Some(mut state) = state.try_lock_until(deadline) else { return };
            for id in ids.iter().take_while(|_| Instant::now() < deadline) {
                // Decoding an empty payload caches the schema.
                let _ignored = state.registry.decode(&prefix(id));
            }
        });
        // After a timeout, the second scan reports the schemas that are still missing.
        let _ignored = timeout(SCHEMA_TIMEOUT, work).await;
        true
    }

    /// Decodes whole keys or values and returns them in order. At most `json_bytes` of each JSON text are kept.
    pub(super) async fn decode(&self, parts: Vec<Bytes>, json_bytes: usize) -> Vec<DecodeResult> {
        let undecoded = vec![DecodeResult::Plain; parts.len()];
        let Some(state) = self.0.clone() else { return undecoded };
        if !parts.iter().any(|part| part.first() == Some(&MAGIC)) {
            return undecoded;
        }
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        let work = tokio::task::spawn_blocking(move || {
            let mut state = state.try_lock_until(deadline)?;
            state.expire_failures(Instant::now());
            let read =
                |part: &Bytes| (Instant::now() < deadline).then(|| state.decode(part, json_bytes));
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
        let late = || is_late.then(|| "the schema registry did not respond in time".to_owned());
        failures.reason.clone().or_else(late)
    }
}

impl FieldDecoder for SearchDecoder {
    fn to_json(&self, bytes: &[u8]) -> Option<String> {
        if bytes.first() != Some(&MAGIC) || self.failures.lock().is_busy {
            return None;
        }
        let Some(mut state) = self.state.try_lock_for(SEARCH_LOCK_TIMEOUT) else {
            self.failures.lock().is_busy = true;
            return None;
        };
        if let Some(id) = state.registry.uncached_id(bytes) {
            let mut failures = self.failures.lock();
            if failures.uncached_ids.len() < SEARCH_SCHEMAS_MAX {
                failures.uncached_ids.insert(id);
            }
            return None;
        }
        match state.registry.decode(bytes) {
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
            self.registry.clear_errors();
            self.has_logged = false;
            self.failures_since = now;
        }
    }

    fn decode(&mut self, part: &Bytes, json_bytes: usize) -> DecodeResult {
        match self.registry.decode(part) {
            Decoded::Json(json, _) => {
                let json = json.as_bytes();
                let prefix = Bytes::copy_from_slice(json.get(..json_bytes).unwrap_or(json));
                DecodeResult::Json(RecordField { prefix, size: json.len() })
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
