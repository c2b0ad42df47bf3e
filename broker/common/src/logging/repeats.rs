//! Rate-limits repeated warnings, errors and denials: each distinct line is logged once, followed by a count.
//!
//! Within a [`WINDOW`], each call site logs at most [`DISTINCT_LINES_MAX`] distinct lines. Suppressed lines are
//! counted, and the count is logged when the window ends. Rejections are limited per client, so that one client cannot
//! hide another's. A window also limits bytes and the number of unauthenticated addresses, so that long names and many
//! addresses cannot flood the log.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::fmt::{self, Write as _};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::audit;
use super::truncate::Truncate;
use crate::principal::Principal;

const WINDOW: Duration = Duration::from_secs(10);

/// Large enough to list the affected partitions when startup finds corruption in many of them.
const DISTINCT_LINES_MAX: usize = 100;

/// The number of clients that are tracked separately in a window. Further clients share one limit.
const CLIENTS_MAX: usize = 1000;

/// The lower limit for clients without a principal, because one attacker can have any number of addresses.
const ANONYMOUS_CLIENTS_MAX: usize = 16;

/// A source's lines are suppressed for the rest of a window once they have this many bytes.
const BYTES_MAX: usize = 64 << 10;

thread_local! {
    /// The client that this thread's next log line is about.
    static CLIENT: RefCell<Option<Client>> = const { RefCell::new(None) };
}

/// The identity by which a client's log lines are rate-limited.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Client {
    pub principal: Principal,
    pub host: IpAddr,
}

/// Runs `log`, which logs one line, under the rate limit of `client`. This also limits a line of level INFO.
pub fn for_client(client: Client, log: impl FnOnce()) {
    CLIENT.set(Some(client));
    log();
    CLIENT.set(None);
}

/// The layer that suppresses repeated lines. It must wrap all layers that write lines.
#[derive(Debug)]
pub(super) struct RepeatFilter(Arc<FilterState>);

#[derive(Debug, Default)]
struct FilterState {
    /// Bounded by the number of call sites plus [`CLIENTS_MAX`].
    windows: Mutex<HashMap<LineSource, LimitWindow>>,
    hashes: RandomState,
    wake: Condvar,
}

/// A call site and, optionally, a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LineSource {
    call_site: Identifier,
    client: Option<Client>,
}

#[derive(Debug)]
struct LimitWindow {
    metadata: &'static Metadata<'static>,
    since: Instant,
    /// Hashes of the logged lines, because names chosen by clients can be long.
    shown: HashSet<u64>,
    shown_bytes: usize,
    suppressed: Option<Suppressed>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Suppressed {
    count: u64,
    /// One of the suppressed lines.
    example: String,
}

impl LineSource {
    fn is_anonymous(&self) -> bool {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.client.as_ref().is_some_and(|client| client.principal == *ANONYMOUS)
    }
}

impl LimitWindow {
    fn is_full(&self) -> bool {
        self.shown.len() >= DISTINCT_LINES_MAX || self.shown_bytes >= BYTES_MAX
    }
}

impl RepeatFilter {
    /// Starts the thread that logs the counts.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn start() -> io::Result<Self> {
        let shared = Arc::new(FilterState::default());
        let counts = Arc::clone(&shared);
        let name = "log-repeats".to_owned();
        std::thread::Builder::new().name(name).spawn(move || counts.log_counts())?;
        Ok(Self(shared))
    }
}

impl<S: Subscriber> Layer<S> for RepeatFilter {
    fn event_enabled(&self, event: &Event<'_>, _context: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let client = CLIENT.take();
        let is_of_client = client.is_some() || metadata.target() == audit::TARGET;
        let limited_from = if is_of_client { Level::INFO } else { Level::WARN };
        let is_count = metadata.module_path() == Some(module_path!());
        if is_count || *metadata.level() > limited_from {
            return true;
        }
        let source = LineSource { call_site: metadata.callsite(), client };
        if self.0.try_suppress(&source) {
            return false;
        }
        let mut line = Line::default();
        event.record(&mut Truncate(&mut line));
        self.0.is_new(source, metadata, line.0, Instant::now())
    }
}

impl FilterState {
    /// Counts a line without formatting it if its source has reached the limit. One request can cause 100,000 lines,
    /// and formatting them would dominate its cost.
    fn try_suppress(&self, source: &LineSource) -> bool {
        let mut windows = self.windows.lock();
        let Some(window) = windows.get_mut(source) else { return false };
        if !window.is_full() {
            return false;
        }
        window.suppressed.as_mut().map(|suppressed| suppressed.count += 1).is_some()
    }

    fn is_new(
        &self,
        mut source: LineSource,
        metadata: &'static Metadata<'static>,
        line: String,
        now: Instant,
    ) -> bool {
        let hash = self.hashes.hash_one(&line);
        let mut windows = self.windows.lock();
        let anonymous = || windows.keys().filter(|source| source.is_anonymous()).count();
        if !windows.contains_key(&source)
            && (windows.len() >= CLIENTS_MAX
                || source.is_anonymous() && anonymous() >= ANONYMOUS_CLIENTS_MAX)
        {
            source.client = None;
        }
        if windows.is_empty() {
            // The thread has no deadline yet, and this window will be the first to end.
            self.wake.notify_one();
        }
        let window = windows.entry(source).or_insert_with(|| LimitWindow {
            metadata,
            since: now,
            shown: HashSet::new(),
            shown_bytes: 0,
            suppressed: None,
        });
        if !window.is_full() && window.shown.insert(hash) {
            window.shown_bytes += line.len();
            return true;
        }
        let count = window.suppressed.take().map_or(0, |suppressed| suppressed.count) + 1;
        window.suppressed = Some(Suppressed { count, example: line });
        false
    }

    /// Removes the expired windows and returns their suppressed lines. The next line starts a new window.
    fn take_expired(&self, now: Instant) -> Vec<(&'static Metadata<'static>, Suppressed)> {
        let is_over = |_: &LineSource, window: &mut LimitWindow| now >= window.since + WINDOW;
        let over = self.windows.lock().extract_if(is_over).collect::<Vec<_>>();
        over.into_iter()
            .filter_map(|(_, window)| Some((window.metadata, window.suppressed?)))
            .collect()
    }

    fn log_counts(&self) {
        loop {
            let mut windows = self.windows.lock();
            match windows.values().map(|window| window.since + WINDOW).min() {
                Some(over) => drop(self.wake.wait_until(&mut windows, over)),
                None => self.wake.wait(&mut windows),
            }
            drop(windows);
            for (metadata, Suppressed { count, example }) in self.take_expired(Instant::now()) {
                let seconds = WINDOW.as_secs();
                match *metadata.level() {
                    Level::ERROR => {
                        tracing::error!(
                            count,
                            "More lines like this within {seconds} s: {example}"
                        );
                    }
                    Level::WARN => {
                        tracing::warn!(count, "More lines like this within {seconds} s: {example}");
                    }
                    _ if metadata.target() == audit::TARGET => tracing::info!(
                        target: audit::TARGET,
                        count,
                        "More lines like this within {seconds} s: {example}"
                    ),
                    _ => {
                        tracing::info!(count, "More lines like this within {seconds} s: {example}")
                    }
                }
            }
        }
    }
}

/// The message and the fields of an event.
#[derive(Default)]
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let space = if self.0.is_empty() { "" } else { " " };
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{space}{value:?}"),
            name => write!(self.0, "{space}{name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    /// Collects the lines that pass the filter.
    #[derive(Clone, Default)]
    struct Seen(Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for Seen {
        fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
            let mut line = Line::default();
            event.record(&mut line);
            self.0.lock().push(line.0);
        }
    }

    #[test]
    fn equal_lines_become_one_and_a_count() {
        let seen = Seen::default();
        let shared = Arc::new(FilterState::default());
        let repeats = RepeatFilter(Arc::clone(&shared));
        let subscriber = tracing_subscriber::registry().with(seen.clone()).with(repeats);
        let before = Instant::now();
        tracing::subscriber::with_default(subscriber, || {
            for number in 0..500 {
                tracing::error!(partition = number % 2, "Append failed");
                tracing::warn!(number, "All different");
                tracing::info!("Not a fault");
                tracing::info!(target: audit::TARGET, "Denied");
            }
        });
        let lines = seen.0.lock();
        let count = |part: &str| lines.iter().filter(|line| line.contains(part)).count();
        assert_eq!(count("Append failed"), 2);
        assert_eq!(count("All different"), DISTINCT_LINES_MAX);
        assert_eq!(count("Not a fault"), 500);
        assert_eq!(count("Denied"), 1);

        assert!(shared.take_expired(before).is_empty());
        let over = Instant::now() + WINDOW;
        let mut counts: Vec<_> =
            shared.take_expired(over).into_iter().map(|(_, held)| held).collect();
        counts.sort_by_key(|held| held.count);
        let held = |count, example: &str| Suppressed { count, example: example.to_owned() };
        let different = held(400, "All different number=100");
        let denied = held(499, "Denied");
        assert_eq!(counts, [different, held(498, "Append failed partition=1"), denied]);
        assert!(shared.take_expired(over).is_empty());
    }

    #[test]
    fn noisy_client_does_not_hide_others() {
        let seen = Seen::default();
        let shared = Arc::new(FilterState::default());
        let subscriber =
            tracing_subscriber::registry().with(seen.clone()).with(RepeatFilter(shared));
        let deny = |name: &str, resource: usize| {
            let client = Client { principal: Principal::user(name), host: [10, 0, 0, 1].into() };
            for_client(
                client,
                || tracing::info!(target: audit::TARGET, "{name} is denied {resource}"),
            );
        };
        tracing::subscriber::with_default(subscriber, || {
            (0..500).for_each(|resource| deny("mallory", resource));
            deny("bob", 1);
            (0..2 * CLIENTS_MAX).for_each(|number| deny(&format!("user-{number}"), 1));
        });
        let lines = seen.0.lock();
        let count = |part: &str| lines.iter().filter(|line| line.contains(part)).count();
        assert_eq!(count("mallory"), DISTINCT_LINES_MAX);
        assert_eq!(count("bob"), 1);
        assert_eq!(count("user-"), CLIENTS_MAX - 2 + DISTINCT_LINES_MAX);
    }

    #[test]
    fn many_addresses_and_long_names_do_not_flood_the_log() {
        let seen = Seen::default();
        let shared = Arc::new(FilterState::default());
        let subscriber =
            tracing_subscriber::registry().with(seen.clone()).with(RepeatFilter(shared));
        let log = |principal, host: u8, text: &str| {
            let client = Client { principal, host: [10, 0, 0, host].into() };
            for_client(client, || tracing::info!("{host} {text}"));
        };
        tracing::subscriber::with_default(subscriber, || {
            (0..=255).for_each(|host| log(Principal::anonymous(), host, "anonymous"));
            for number in 0..100 {
                log(Principal::user("mallory"), 1, &format!("long {number:4000}"));
            }
        });
        let lines = seen.0.lock();
        let count = |part: &str| lines.iter().filter(|line| line.contains(part)).count();
        assert_eq!(count("anonymous"), ANONYMOUS_CLIENTS_MAX + DISTINCT_LINES_MAX);
        assert_eq!(count("long"), BYTES_MAX.div_ceil(4007));
    }
}
