//! Decodes schema-encoded keys and values to JSON if `barnabas.http.registry.url` is set.
//!
//! If the schema registry is slow, the data is shown undecoded, and a later request may find the schema cached.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_client::admin::browse::RecordField;
use broker_client::registry::{Decoded, MAGIC, Registry};
use broker_config::secret::Secret;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::timeout;

/// How long a request for records waits for schemas.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(3);

/// A failed schema lookup is retried after this time.
const FAILURE_TTL: Duration = Duration::from_secs(30);

/// The memory for decoding one key or value. The lock on the registry allows only one at a time.
const VALUE_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(super) struct Schemas(Option<Arc<Mutex<RegistryState>>>);

#[derive(Debug)]
struct RegistryState {
    registry: Registry,
    /// True if a failure has been logged since `failures_since`. Producers choose the schema IDs, so only one is logged.
    has_logged: bool,
    failures_since: Instant,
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
