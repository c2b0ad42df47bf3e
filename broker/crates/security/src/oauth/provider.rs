//! Loads the JWKS of an identity provider from a URL or a file. A background thread refreshes it periodically, and
//! early if a token uses an unknown key.
//!
//! If a refresh fails, the previous keys stay in use.

use std::io::Read as _;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use broker_config::tls::StoreConfig;
use broker_config::{KeySource, Pace};
use parking_lot::{Condvar, Mutex};
use storage::attempt;

use super::key_set::KeySet;
use crate::http_client::agent;

/// The size limit of a JWKS, which typically has a few kilobytes.
const KEYS_BYTES_MAX: u64 = 1 << 20;

/// The timeout of a JWKS request. It matches jose4j, which Kafka uses.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// The minimum time between refreshes triggered by unknown keys, so that forged tokens cannot flood the provider.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum refresh interval for a file, which is cheap to read.
const FILE_INTERVAL: Duration = Duration::from_secs(3);

/// Bounds for the configured delays. A shorter one would busy-loop, and a longer one could overflow `Instant`.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The cached keys of one identity provider.
#[derive(Debug)]
pub struct Provider {
    keys: ArcSwap<KeySet>,
    wishes: Arc<Wishes>,
}

/// Wakes the refresh thread.
#[derive(Debug, Default)]
struct Wishes {
    state: Mutex<Wish>,
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Wish {
    #[default]
    Nothing,
    /// A token uses an unknown key.
    Keys,
    /// The provider was dropped.
    End,
}

impl Provider {
    /// Starts the refresh thread. All tokens are rejected until the keys are loaded.
    pub fn start(source: KeySource, pace: Pace) -> Arc<Self> {
        let wishes = Arc::new(Wishes::default());
        let provider = Arc::new(Self { keys: ArcSwap::default(), wishes: wishes.clone() });
        let keeper = Keeper { source, pace, provider: Arc::downgrade(&provider), wishes };
        let thread = std::thread::Builder::new().name("oauth-keys".to_owned());
        if let Err(error) = thread.spawn(move || keeper.run()) {
            tracing::error!(
                "Failed to start the JWKS refresh thread, so all tokens will be rejected: {error}"
            );
        }
        provider
    }

    /// Returns the current keys.
    pub fn keys(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    /// Requests an early refresh, because a token uses an unknown key.
    pub fn miss_key(&self) {
        self.wishes.tell(Wish::Keys);
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.wishes.tell(Wish::End);
    }
}

impl Wishes {
    fn tell(&self, wish: Wish) {
        *self.state.lock() = wish;
        self.changed.notify_one();
    }

    /// Waits until `until` or a request. A refresh request is delayed until `earliest_refresh`.
    fn wait(&self, until: Instant, for_keys: Instant) -> Wish {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            match *state {
                Wish::End => return Wish::End,
                _ if now >= until => break,
                Wish::Keys if now >= for_keys => break,
                Wish::Keys => {
                    let _timed_out = self.changed.wait_until(&mut state, for_keys.min(until));
                }
                Wish::Nothing => {
                    let _timed_out = self.changed.wait_until(&mut state, until);
                }
            }
        }
        std::mem::take(&mut *state)
    }
}

/// The state of the refresh thread.
struct Keeper {
    source: KeySource,
    pace: Pace,
    provider: Weak<Provider>,
    wishes: Arc<Wishes>,
}

impl Keeper {
    fn run(self) {
        let mut failed: u32 = 0;
        let mut last = None;
        loop {
            let read = attempt("fetching the JWKS", || read(&self.source))
                .unwrap_or_else(|| Err("the fetch panicked".to_owned()));
            let Some(provider) = self.provider.upgrade() else { return };
            let pause = match read.and_then(|bytes| self.take(bytes, &mut last, &provider)) {
                Ok(()) => {
                    failed = 0;
                    interval(&self.source, self.pace)
                }
                Err(why) => {
                    // Log only the first of consecutive failures.
                    if failed == 0 {
                        let source = name(&self.source);
                        tracing::warn!(
                            "Failed to read the JWKS from {source}, keeping the previous keys: {why}"
                        );
                    }
                    let pause = self.pace.backoff.saturating_mul(1 << failed.min(20));
                    failed += 1;
                    pause.min(self.pace.backoff_max)
                }
            };
            drop(provider);
            let (now, pause) = (Instant::now(), pause.clamp(PAUSE_MIN, PAUSE_MAX));
            if self.wishes.wait(now + pause, now + UNKNOWN_KEY_INTERVAL) == Wish::End {
                return;
            }
        }
    }

    /// Parses and installs the keys, if they have changed.
    fn take(
        &self,
        bytes: Vec<u8>,
        last: &mut Option<Vec<u8>>,
        provider: &Provider,
    ) -> Result<(), String> {
        if last.as_ref() != Some(&bytes) {
            provider.keys.store(Arc::new(KeySet::parse(&bytes)?));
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

fn interval(source: &KeySource, pace: Pace) -> Duration {
    match source {
        KeySource::File(_) => FILE_INTERVAL.min(pace.refresh),
        KeySource::Url { .. } => pace.refresh,
    }
}

fn read(source: &KeySource) -> Result<Vec<u8>, String> {
    match source {
        KeySource::File(path) => {
            let file = std::fs::File::open(path).map_err(|error| error.to_string())?;
            let mut bytes = Vec::new();
            let read = file.take(KEYS_BYTES_MAX).read_to_end(&mut bytes);
            read.map(|_| bytes).map_err(|error| error.to_string())
        }
        KeySource::Url { url, truststore } => fetch(url, truststore.as_ref()),
    }
}

fn fetch(url: &str, truststore: Option<&StoreConfig>) -> Result<Vec<u8>, String> {
    // Reload the CAs for each request, because they can be rotated too.
    let agent = agent(url, truststore, ANSWER_MAX)?;
    let mut answer = agent.get(url).call().map_err(|error| error.to_string())?;
    let body = answer.body_mut().with_config().limit(KEYS_BYTES_MAX);
    body.read_to_vec().map_err(|error| error.to_string())
}
