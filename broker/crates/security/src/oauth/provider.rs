//! Loads the JWKS of an identity provider from a URL or a file. A background thread refreshes it periodically, and
//! early if a token uses an unknown key.
//!
//! If a refresh fails, the previous keys stay in use.

use std::io::Read as _;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use broker_config::tls::StoreConfig;
use broker_config::{JwksRefresh, KeySource};
use parking_lot::{Condvar, Mutex};
use storage_fs::isolate::catch_panic;

use super::jwks::{Jwks, JwksError};
use crate::http_client::{HttpClient, HttpError};
use crate::tls::TlsSetupError;

/// The size limit of a JWKS, which typically has a few kilobytes.
const KEYS_BYTES_MAX: usize = 1 << 20;

/// The timeout of a JWKS request. It matches jose4j, which Kafka uses.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The minimum time between refreshes triggered by unknown keys, so that forged tokens cannot flood the provider.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum refresh interval for a file, which is cheap to read.
const FILE_INTERVAL: Duration = Duration::from_secs(3);

/// Bounds for the configured delays. A shorter one would busy-loop, and a longer one could overflow `Instant`.
const DELAY_MIN: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The cached keys of one identity provider.
#[derive(Debug)]
pub struct JwksProvider {
    keys: ArcSwap<Jwks>,
    signal: Arc<RefreshSignal>,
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
    /// Starts the refresh thread. All tokens are rejected until the keys are loaded.
    pub fn start(source: KeySource, refresh: JwksRefresh) -> Arc<Self> {
        let signal = Arc::new(RefreshSignal::default());
        let provider = Arc::new(Self { keys: ArcSwap::default(), signal: signal.clone() });
        let refresher = Refresher { source, refresh, provider: Arc::downgrade(&provider), signal };
        let thread = std::thread::Builder::new().name("oauth-keys".to_owned());
        if let Err(error) = thread.spawn(move || refresher.run()) {
            tracing::error!(
                "Failed to start the JWKS refresh thread, so all tokens will be rejected: {error}"
            );
        }
        provider
    }

    /// Returns the current keys.
    pub fn keys(&self) -> Arc<Jwks> {
        self.keys.load_full()
    }

    /// Requests an early refresh, because a token uses an unknown key.
    pub fn request_refresh(&self) {
        self.signal.send(RefreshRequest::Refresh);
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
    Tls(#[from] TlsSetupError),
    #[error(transparent)]
    Http(#[from] HttpError),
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
            let read = catch_panic("fetching the JWKS", || read(&self.source))
                .unwrap_or(Err(RefreshError::Panicked));
            let Some(provider) = self.provider.upgrade() else { return };
            let delay = match read.and_then(|bytes| self.update_keys(bytes, &mut last, &provider)) {
                Ok(()) => {
                    failures = 0;
                    interval(&self.source, self.refresh)
                }
                Err(error) => {
                    // Log only the first of consecutive failures.
                    if failures == 0 {
                        let source = name(&self.source);
                        tracing::warn!(
                            "Failed to read the JWKS from {source}, keeping the previous keys: {error}"
                        );
                    }
                    let delay = self.refresh.backoff.saturating_mul(1 << failures.min(20));
                    failures += 1;
                    delay.min(self.refresh.backoff_max)
                }
            };
            drop(provider);
            let (now, delay) = (Instant::now(), delay.clamp(DELAY_MIN, DELAY_MAX));
            if self.signal.wait(now + delay, now + UNKNOWN_KEY_INTERVAL) == RefreshRequest::Stop {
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
            provider.keys.store(Arc::new(Jwks::parse(&bytes)?));
            tracing::info!(source = %name(&self.source), "Loaded the JWKS of the identity provider");
            *last = Some(bytes);
        }
        Ok(())
    }
}

fn name(source: &KeySource) -> String {
    match source {
        KeySource::File(path) => path.display().to_string(),
        KeySource::Url { url, .. } => url.clone(),
    }
}

fn interval(source: &KeySource, refresh: JwksRefresh) -> Duration {
    match source {
        KeySource::File(_) => FILE_INTERVAL.min(refresh.interval),
        KeySource::Url { .. } => refresh.interval,
    }
}

fn read(source: &KeySource) -> Result<Vec<u8>, RefreshError> {
    match source {
        KeySource::File(path) => {
            let mut bytes = Vec::new();
            std::fs::File::open(path)?.take(KEYS_BYTES_MAX as u64).read_to_end(&mut bytes)?;
            Ok(bytes)
        }
        KeySource::Url { url, truststore } => fetch(url, truststore.as_ref()),
    }
}

fn fetch(url: &str, truststore: Option<&StoreConfig>) -> Result<Vec<u8>, RefreshError> {
    // Reload the CAs for each request, because they can be rotated too.
    Ok(HttpClient::new(url, truststore, FETCH_TIMEOUT, KEYS_BYTES_MAX)?.get(url, None)?)
}
