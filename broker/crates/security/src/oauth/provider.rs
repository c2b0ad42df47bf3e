//! Where the keys of an identity provider come from: a URL, or a file. A thread of its own reads them again
//! from time to time, and at once when a token names a key that is not known.
//!
//! A provider that does not answer keeps nobody out whose key is known: the last keys stay.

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

/// Providers have some kilobytes of keys.
const KEYS_BYTES_MAX: u64 = 1 << 20;

/// A provider that needs longer does not answer; jose4j, which Kafka uses, waits as long.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// Tokens with made-up keys do not have a provider asked more often than this.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_secs(1);

/// A file is read as often, whatever the interval for URLs: nobody is bothered by it.
const FILE_INTERVAL: Duration = Duration::from_secs(3);

/// Settings may say less, which would be all that a core does, or more than a clock can count.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// An identity provider as this broker knows it.
#[derive(Debug)]
pub struct Provider {
    keys: ArcSwap<KeySet>,
    wishes: Arc<Wishes>,
}

/// What the thread waits for.
#[derive(Debug, Default)]
struct Wishes {
    state: Mutex<Wish>,
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Wish {
    #[default]
    Nothing,
    /// A token names a key that is not known.
    Keys,
    /// Nobody asks for keys any more.
    End,
}

impl Provider {
    /// Starts to look after the keys. Until they are there every token is refused.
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

    /// The keys in force.
    pub fn keys(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    /// Has the keys read soon: a token names one that is not there.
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

    /// Waits for a wish until then. Who only misses a key waits at least for the other time.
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

/// The thread.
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
                    // Once for each time that it goes wrong, not for each attempt.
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

    /// Puts new keys into force.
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
    // Authorities are renewed too: they are read each time.
    let agent = agent(url, truststore, ANSWER_MAX)?;
    let mut answer = agent.get(url).call().map_err(|error| error.to_string())?;
    let body = answer.body_mut().with_config().limit(KEYS_BYTES_MAX);
    body.read_to_vec().map_err(|error| error.to_string())
}
