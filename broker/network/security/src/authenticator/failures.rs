//! Rate-limits the logging of failed authentications. The first failure of a source is logged, and the number of
//! repeats is logged after a minute or when that user authenticates.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;

/// How long repeated failures of a source are counted instead of logged.
pub(super) const WINDOW: Duration = Duration::from_secs(60);

/// The maximum number of tracked sources, separately for existing and unknown users. Other failures go to the log
/// directly, which has its own rate limit.
const SOURCES_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct FailureCounts {
    /// Failures for existing users. They are kept apart, so that made-up names cannot crowd them out.
    users: Mutex<Counts>,
    unknown_users: Mutex<Counts>,
}

/// The number of unlogged failures per source.
type Counts = HashMap<FailureSource, u64>;

/// The origin of authentication attempts. It never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FailureSource {
    pub address: IpAddr,
    pub listener: Box<str>,
    pub mechanism: Box<str>,
    /// Empty if the client did not send a username.
    pub user: Box<str>,
    /// Whether the user exists.
    pub user_exists: bool,
}

/// How a failure was recorded, which determines whether to log it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recorded {
    /// Log it, and call [`FailureCounts::end`] after [`WINDOW`].
    First,
    Counted,
    /// Log it, because there are too many sources to track.
    Uncounted,
}

impl FailureCounts {
    pub(super) fn record(&self, source: &FailureSource) -> Recorded {
        let mut counts = self.counts_for(source).lock();
        if let Some(count) = counts.get_mut(source) {
            *count += 1;
            return Recorded::Counted;
        }
        if counts.len() >= SOURCES_MAX {
            return Recorded::Uncounted;
        }
        counts.insert(source.clone(), 0);
        Recorded::First
    }

    /// Ends the window of `source` and returns its number of unlogged failures. Its next failure is logged again.
    pub(super) fn end(&self, source: &FailureSource) -> u64 {
        self.counts_for(source).lock().remove(source).unwrap_or(0)
    }

    /// Takes the unlogged failure counts of all sources for `user`. Their windows stay open.
    pub(super) fn take_for_user(&self, user: &str) -> Vec<(FailureSource, u64)> {
        let mut counts = self.users.lock();
        let of_user =
            counts.iter_mut().filter(|(source, count)| **count > 0 && *source.user == *user);
        of_user.map(|(source, count)| (source.clone(), std::mem::take(count))).collect()
    }

    fn counts_for(&self, source: &FailureSource) -> &Mutex<Counts> {
        if source.user_exists { &self.users } else { &self.unknown_users }
    }
}

/// Truncates untrusted text to `chars_max` characters and replaces control characters, for logging.
pub(super) fn sanitize(text: &str, chars_max: usize) -> String {
    let printable = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(chars_max).map(printable).collect()
}

impl fmt::Display for FailureSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, listener, mechanism, user, user_exists: _ } = self;
        write!(f, "{user:?} from {address} on listener {listener} by {mechanism}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitize_truncates_and_removes_control_characters() {
        assert_eq!(
            sanitize("PLAIN\n2026 \u{85}\r\u{1b}[2J", 100),
            "PLAIN\u{fffd}2026 \u{fffd}\u{fffd}\u{fffd}[2J"
        );
        assert_eq!(sanitize(&"é".repeat(500_000), 100), "é".repeat(100));
    }

    #[test]
    fn logs_first_failure_and_counts_repeats() {
        let failures = FailureCounts::default();
        let source = |user: &str, user_exists| FailureSource {
            address: [127, 0, 0, 1].into(),
            listener: "A".into(),
            mechanism: "PLAIN".into(),
            user: user.into(),
            user_exists,
        };
        for number in 0..SOURCES_MAX {
            assert_eq!(failures.record(&source(&number.to_string(), false)), Recorded::First);
        }
        assert_eq!(failures.record(&source("one more", false)), Recorded::Uncounted);
        // These sources must not hide password guessing against an existing user.
        let alice = source("alice", true);
        let bob = source("bob", true);
        let recorded = [&alice, &alice, &alice, &bob].map(|source| failures.record(source));
        assert_eq!(
            recorded,
            [Recorded::First, Recorded::Counted, Recorded::Counted, Recorded::First]
        );
        assert_eq!(failures.take_for_user("bob"), []);
        assert_eq!(failures.take_for_user("alice"), [(alice.clone(), 2)]);
        assert_eq!(failures.record(&alice), Recorded::Counted);
        assert_eq!((failures.end(&alice), failures.end(&alice)), (1, 0));
        assert_eq!(failures.record(&alice), Recorded::First);
    }
}
