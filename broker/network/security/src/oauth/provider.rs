//! Loads the JWKS of an identity provider from a URL or a file. A background thread refreshes it periodically, and
//! early if a token uses an unknown key.
//!
//! If a refresh fails, the previous keys stay in use until they expire. A key counts as unknown to the provider only
//! if a refresh that started after its first use did not find it.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker_config::{JwksRefresh, KeySource};
use node_common::bounded_file;
use parking_lot::{Condvar, Mutex};
use storage_fs::isolate::catch_panic;

use super::jwks::{Jwks, JwksError};
use super::request::{self, RequestError};

/// The maximum number of unknown keys to remember. Forgetting one only makes its client retry again.
const UNKNOWN_KEYS_MAX: usize = 1000;

/// How long a refresh proves that the provider lacks a key. It exceeds the default reconnect backoff of all clients.
const UNKNOWN_KEY_LIFETIME: Duration = Duration::from_secs(30);

/// The maximum refresh interval for a file, which is cheap to read.
const FILE_INTERVAL: Duration = Duration::from_secs(3);

/// Bounds for the configured delays. A shorter one would busy-loop, and a longer one could overflow `Instant`.
const DELAY_MIN: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The cached keys of one identity provider.
#[derive(Debug)]
pub struct JwksProvider {
    cache: Mutex<Cache>,
    expiry: Option<Duration>,
    signal: Arc<RefreshSignal>,
}

#[derive(Debug, Default)]
struct Cache {
    keys: Arc<Jwks>,
    /// The start and the end of the last successful refresh.
    refreshed: Option<(Instant, Instant)>,
    is_failing: bool,
    /// When each unknown key was first used, by the hash of its name.
    unknown: HashMap<u64, Instant>,
}

/// Wakes the refresh thread.
#[derive(Debug, Default)]
struct RefreshSignal {
    state: Mutex<RefreshRequest>,
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RefreshRequest {
    #[default]
    Idle,
    /// A token uses an unknown key.
    Refresh,
    /// The provider was dropped.
    Stop,
}

impl JwksProvider {
    /// Starts the refresh thread. No token can be verified until the keys are loaded.
    pub fn start(source: KeySource, refresh: JwksRefresh) -> Arc<Self> {
        let signal = Arc::new(RefreshSignal::default());
        let provider = Arc::new(Self {
            cache: Mutex::default(),
            expiry: refresh.expiry,
            signal: signal.clone(),
        });
        let refresher = Refresher { source, refresh, provider: Arc::downgrade(&provider), signal };
        let thread = std::thread::Builder::new().name("oauth-keys".to_owned());
        if let Err(error) = thread.spawn(move || refresher.run()) {
            tracing::error!(
                "Failed to start the JWKS refresh thread, so all tokens will be rejected: {error}"
            );
        }
        provider
    }

    /// Returns the current keys, or `None` if they are not loaded yet or have expired.
    pub fn keys(&self) -> Option<Arc<Jwks>> {
        let cache = self.cache.lock();
        let (_, ended_at) = cache.refreshed?;
        self.expiry.is_none_or(|expiry| ended_at.elapsed() < expiry).then(|| cache.keys.clone())
    }

    /// Creates a provider that never refreshes `keys`, and has confirmed that all other keys are unknown.
    #[cfg(test)]
    pub(super) fn fixed(keys: Arc<Jwks>) -> Self {
        let later = Instant::now() + DELAY_MAX;
        let cache = Cache { keys, refreshed: Some((later, later)), ..Cache::default() };
        Self { cache: Mutex::new(cache), expiry: None, signal: Arc::default() }
    }

    /// Returns whether the keys have been loaded at least once.
    pub fn has_loaded(&self) -> bool {
        self.cache.lock().refreshed.is_some()
    }

    /// Returns whether the last refresh failed.
    pub fn is_failing(&self) -> bool {
        self.cache.lock().is_failing
    }

    /// Requests an early refresh for the key `name`, which `keys` lacks. Returns whether a recent refresh has already
    /// confirmed that the provider lacks it too.
    pub fn confirm_unknown(&self, name: &str, keys: &Arc<Jwks>) -> bool {
        let mut cache = self.cache.lock();
        if cache.unknown.len() >= UNKNOWN_KEYS_MAX {
            cache.unknown.clear();
        }
        let hash = cache.unknown.hasher().hash_one(name);
        let first_use = *cache.unknown.entry(hash).or_insert_with(Instant::now);
        self.signal.send(RefreshRequest::Refresh);
        Arc::ptr_eq(keys, &cache.keys)
            && cache.refreshed.is_some_and(|(started_at, ended_at)| {
                started_at > first_use && ended_at.elapsed() < UNKNOWN_KEY_LIFETIME
            })
    }
}

impl Drop for JwksProvider {
    fn drop(&mut self) {
        self.signal.send(RefreshRequest::Stop);
    }
}

impl RefreshSignal {
    fn send(&self, request: RefreshRequest) {
        *self.state.lock() = request;
        self.changed.notify_one();
    }

    /// Waits until `until` or a request. A refresh request is delayed until `earliest_refresh`.
    fn wait(&self, until: Instant, earliest_refresh: Instant) -> RefreshRequest {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            match *state {
                RefreshRequest::Stop => return RefreshRequest::Stop,
                _ if now >= until => break,
                RefreshRequest::Refresh if now >= earliest_refresh => break,
                RefreshRequest::Refresh => {
                    let _timed_out =
                        self.changed.wait_until(&mut state, earliest_refresh.min(until));
                }
                RefreshRequest::Idle => {
                    let _timed_out = self.changed.wait_until(&mut state, until);
                }
            }
        }
        std::mem::take(&mut *state)
    }
}

/// The reason why the keys were not refreshed.
#[derive(Debug, thiserror::Error)]
enum RefreshError {
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Parse(#[from] JwksError),
    #[error("the fetch panicked")]
    Panicked,
}

/// The state of the refresh thread.
struct Refresher {
    source: KeySource,
    refresh: JwksRefresh,
    provider: Weak<JwksProvider>,
    signal: Arc<RefreshSignal>,
}

impl Refresher {
    fn run(self) {
        let mut failures: u32 = 0;
        let mut last = None;
        loop {
            let started_at = Instant::now();
            let read = catch_panic("fetching the JWKS", || read(&self.source))
                .unwrap_or(Err(RefreshError::Panicked));
            let Some(provider) = self.provider.upgrade() else { return };
            let updated = read.and_then(|bytes| self.update_keys(bytes, &mut last, &provider));
            provider.cache.lock().is_failing = updated.is_err();
            let delay = match updated {
                Ok(()) => {
                    provider.cache.lock().refreshed = Some((started_at, Instant::now()));
                    failures = 0;
                    interval(&self.source, self.refresh)
                }
                Err(error) => {
                    // Log only the first of consecutive failures.
                    if failures == 0 {
                        let source = name(&self.source);
                        tracing::warn!("Failed to read the JWKS from {source}, retrying: {error}");
                    }
                    let delay = self.refresh.backoff.saturating_mul(1 << failures.min(20));
                    failures += 1;
                    delay.min(self.refresh.backoff_max)
                }
            };
            drop(provider);
            let now = Instant::now();
            let delay = delay.clamp(DELAY_MIN, DELAY_MAX);
            if self.signal.wait(now + delay, now + self.refresh.min_pause) == RefreshRequest::Stop {
                return;
            }
        }
    }

    /// Parses and installs the keys, if they have changed.
    fn update_keys(
        &self,
        bytes: Vec<u8>,
        last: &mut Option<Vec<u8>>,
        provider: &JwksProvider,
    ) -> Result<(), RefreshError> {
        if last.as_ref() != Some(&bytes) {
            let keys = Jwks::parse_for(&bytes, self.refresh.key_use)?;
            provider.cache.lock().keys = Arc::new(keys);
            tracing::info!(source = %name(&self.source), "Loaded the JWKS of the identity provider");
            *last = Some(bytes);
        }
        Ok(())
    }
}

fn name(source: &KeySource) -> String {
    match source {
        KeySource::File(path) => path.display().to_string(),
        KeySource::Url(endpoint) => endpoint.url.clone(),
    }
}

fn interval(source: &KeySource, refresh: JwksRefresh) -> Duration {
    match source {
        KeySource::File(_) => FILE_INTERVAL.min(refresh.interval),
        KeySource::Url(_) => refresh.interval,
    }
}

fn read(source: &KeySource) -> Result<Vec<u8>, RefreshError> {
    match source {
        KeySource::File(path) => Ok(bounded_file::read_text(path)?.into_bytes()),
        KeySource::Url(endpoint) => Ok(request::send(endpoint, &[])?),
    }
}
