//! Converts keys and values to and from JSON, with the registry at `barnabas.http.registry.url` or else the built-in one.
//!
//! If the schema registry is slow, the data is shown undecoded, and a later request may find the schema cached.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use broker_admin::schemas::ClusterSource;
use broker_data_plane::broker::Broker;
use broker_records::browse::{FieldDecoder, RecordField};
use broker_records::consumer::ConsumerRecord;
use broker_records::formats::has_subjects;
use broker_schema::source::{HttpSource, Source};
use broker_schema::wire::{self, SchemaId};
use broker_schema::{Codec, Decoded, FetchError, Registration, SchemaRef};
use broker_server::features::Features;
use bytes::Bytes;
use node_common::fair_semaphore::FairSemaphore;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::ApiError;
use super::user::ConsoleUser;

/// How long a request for records waits for schemas.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(3);

/// A failed schema lookup is retried after this time.
const FAILURE_TTL: Duration = Duration::from_secs(30);

/// The memory for converting one key or value.
const VALUE_BYTES_MAX: usize = 32 << 20;

/// The number of jobs that fetch schemas or convert data at the same time. One user can have two of them.
const JOBS_MAX: usize = 4;

/// The number of schemas that are fetched for one page of a search. Producers choose the schema IDs.
const SEARCH_SCHEMAS_MAX: usize = 32;

const DISABLED: &str = "the schema registry is disabled; set barnabas.registry.listeners";

const LATE: &str = "the schema registry did not respond in time";

/// The cached schemas of all users.
#[derive(Debug)]
pub(super) struct SchemaCache {
    shared: Arc<Shared>,
    external: Option<Arc<HttpSource>>,
    broker: Arc<Broker>,
}

#[derive(Debug)]
struct Shared {
    codec: Codec,
    jobs: FairSemaphore<Option<String>>,
    /// When the codec last forgot its failed lookups.
    failures_since: Mutex<Instant>,
}

/// The schemas that one user may read, or `None` if there is no registry.
#[derive(Debug)]
pub(super) struct Schemas(Option<UserCodec>);

#[derive(Clone, Debug)]
struct UserCodec {
    shared: Arc<Shared>,
    source: Arc<dyn Source>,
    user: Option<String>,
}

/// Decodes keys and values for one page of a search, with cached schemas only.
#[derive(Debug)]
pub(super) struct SearchDecoder {
    codec: UserCodec,
    failures: Mutex<SearchFailures>,
}

/// The reasons why a search compared raw bytes instead of JSON.
#[derive(Debug, Default)]
struct SearchFailures {
    uncached_ids: BTreeSet<SchemaId>,
    /// The first decoding error.
    reason: Option<String>,
}

/// The result of decoding a key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DecodeResult {
    Json(RecordField, SchemaRef),
    /// The data identifies this schema but cannot be decoded, for this reason.
    Unreadable(String, Option<SchemaRef>),
    /// The data has no known schema.
    Plain,
}

impl SchemaCache {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        let config = broker.config();
        let shared = Shared {
            codec: Codec::new(VALUE_BYTES_MAX),
            jobs: FairSemaphore::new(JOBS_MAX - 1, 1),
            failures_since: Mutex::new(Instant::now()),
        };
        Self {
            shared: Arc::new(shared),
            external: config
                .http
                .registry
                .as_ref()
                .map(|url| Arc::new(HttpSource::new(url.reveal()))),
            broker: broker.clone(),
        }
    }

    /// Returns whether the schemas are those of the built-in registry, whose subjects the console can show.
    pub(super) fn is_built_in(&self) -> bool {
        self.external.is_none()
    }

    pub(super) fn for_user(&self, user: &ConsoleUser) -> Schemas {
        let source: Arc<dyn Source> = match &self.external {
            Some(external) => external.clone(),
            None if Features::of(&self.broker).registry.is_enabled() => {
                Arc::new(ClusterSource::new(&user.cluster, user.user.as_deref()))
            }
            None => return Schemas(None),
        };
        self.shared.expire_failures(Instant::now());
        Schemas(Some(UserCodec { shared: self.shared.clone(), source, user: user.user.clone() }))
    }
}

impl Schemas {
    pub(super) fn has_registry(&self) -> bool {
        self.0.is_some()
    }

    /// Encodes text with `schema`, or else with the latest schema of `subject`. Returns `None` if that does not exist.
    pub(super) async fn encode(
        &self,
        subject: String,
        schema: Option<SchemaRef>,
        text: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let codec = self.0.as_ref().ok_or_else(|| ApiError::bad_request(DISABLED))?;
        let job = codec.run(move |UserCodec { shared, source, .. }, is_abandoned| {
            let schema = match schema {
                None => SchemaRef::latest(&**source, &subject).map_err(fetch_failure)?,
                given => given,
            };
            let Some(schema) = schema.filter(|_| !is_abandoned()) else { return Ok(None) };
            let encoded = shared.codec.encode_text(&**source, &schema, &text);
            encoded.map(Some).map_err(|error| ApiError::bad_request(format!("{subject}: {error}")))
        });
        job.await.ok_or_else(job_failure)?
    }

    /// Returns the type and the subjects of the schema of a record in `topic`.
    pub(super) async fn registration(
        &self,
        schema: SchemaRef,
        topic: String,
    ) -> Result<Registration, ApiError> {
        let codec = self.0.as_ref().ok_or_else(|| ApiError::not_found(DISABLED))?;
        let job = codec.run(move |codec, _| Registration::fetch(&*codec.source, &schema, &topic));
        job.await.ok_or_else(job_failure)?.map_err(fetch_failure)
    }

    /// See [`has_subjects`].
    pub(super) async fn has_subjects(&self, topic: String) -> Result<Option<[bool; 2]>, ApiError> {
        let Some(codec) = &self.0 else { return Ok(None) };
        let job = codec.run(move |codec, _| has_subjects(&*codec.source, &topic));
        job.await.ok_or_else(job_failure)?.map_err(fetch_failure)
    }

    /// Returns a decoder for one page of a search, or `None` if there is no registry.
    pub(super) fn search_decoder(&self) -> Option<Arc<SearchDecoder>> {
        Some(Arc::new(SearchDecoder { codec: self.0.clone()?, failures: Mutex::default() }))
    }

    /// Fetches the schemas that `decoder` lacked. Returns whether there were any, in which case the page should be read
    /// again.
    pub(super) async fn fetch_missing(&self, decoder: &SearchDecoder) -> bool {
        let ids = std::mem::take(&mut decoder.failures.lock().uncached_ids);
        let Some(codec) = self.0.as_ref().filter(|_| !ids.is_empty()) else { return false };
        let job = codec.run(move |UserCodec { shared, source, .. }, is_abandoned| {
            for id in ids.into_iter().take_while(|_| !is_abandoned()) {
                shared.codec.fetch(&**source, id);
            }
        });
        // After a timeout, the second scan reports the schemas that are still missing.
        let _ignored = timeout(SCHEMA_TIMEOUT, job).await;
        true
    }

    /// Decodes whole keys or values and returns them in order. At most `json_bytes` of each JSON text are kept.
    pub(super) async fn decode(&self, parts: Vec<Bytes>, json_bytes: usize) -> Vec<DecodeResult> {
        let undecoded = vec![DecodeResult::Plain; parts.len()];
        let Some(codec) = &self.0 else { return undecoded };
        if !parts.iter().any(|part| wire::find(None, part).is_some()) {
            return undecoded;
        }
        let job = codec.run(move |codec, is_abandoned| {
            let parts = parts.iter().take_while(|_| !is_abandoned());
            parts.map(|part| codec.decode(part, json_bytes)).collect::<Vec<_>>()
        });
        // After a timeout, the current schema is still fetched and cached for the next request.
        timeout(SCHEMA_TIMEOUT, job).await.ok().flatten().unwrap_or(undecoded)
    }
}

impl UserCodec {
    /// Runs `job` on a blocking thread when it is the user's turn. Returns `None` if the job panics.
    ///
    /// The job's second argument returns true once this future is dropped, for example because the client has disconnected.
    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Self, &dyn Fn() -> bool) -> T + Send + 'static,
    ) -> Option<T> {
        let turn = self.shared.jobs.acquire(self.user.clone()).await;
        let (sender, receiver) = oneshot::channel::<T>();
        let codec = self.clone();
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let result = job(&codec, &|| sender.is_closed());
            let _abandoned = sender.send(result);
        });
        receiver.await.ok()
    }

    fn decode(&self, part: &[u8], json_bytes: usize) -> DecodeResult {
        match self.shared.codec.decode(&*self.source, part) {
            Decoded::Json(json, schema) => {
                DecodeResult::Json(RecordField::new(json.as_bytes(), json_bytes), schema)
            }
            Decoded::Plain => DecodeResult::Plain,
            Decoded::Unreadable { reason, .. } => {
                DecodeResult::Unreadable(reason, wire::find(None, part).map(|(id, _)| id.into()))
            }
        }
    }
}

impl SearchDecoder {
    /// Returns the reason why a key or value could not be decoded, if there was one. If the search `selects_errors`,
    /// only a schema that is still missing counts.
    pub(super) fn failure(&self, selects_errors: bool) -> Option<String> {
        let failures = self.failures.lock();
        let late = || (!failures.uncached_ids.is_empty()).then(|| LATE.to_owned());
        failures.reason.clone().filter(|_| !selects_errors).or_else(late)
    }
}

impl FieldDecoder for SearchDecoder {
    fn decode(&self, record: &ConsumerRecord<'_>, bytes: &[u8]) -> Decoded {
        let decoded = self.codec.shared.codec.decode_cached(&*self.codec.source, bytes);
        let mut failures = self.failures.lock();
        match &decoded {
            Ok(Decoded::Unreadable { reason, .. }) => {
                failures.reason.get_or_insert_with(|| format!("{}: {reason}", record.location()));
            }
            Err(id) if failures.uncached_ids.len() < SEARCH_SCHEMAS_MAX => {
                failures.uncached_ids.insert(*id);
            }
            _ => {}
        }
        decoded.unwrap_or(Decoded::Plain)
    }

    fn implicit_value(&self, schema: &SchemaRef, path: &[String]) -> Option<String> {
        self.codec.shared.codec.implicit_value(&*self.codec.source, schema, path)
    }
}

fn fetch_failure(error: FetchError) -> ApiError {
    let status = match error {
        FetchError::NotFound { .. } => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    ApiError::new(status, error.to_string())
}

fn job_failure() -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "the schema codec failed; see this node's log")
}

impl Shared {
    fn expire_failures(&self, now: Instant) {
        let mut since = self.failures_since.lock();
        if now.saturating_duration_since(*since) >= FAILURE_TTL {
            self.codec.clear_errors();
            *since = now;
        }
    }
}
