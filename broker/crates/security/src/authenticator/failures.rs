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
pub(super) struct Failures {
    /// Failures for existing users. They are kept apart, so that made-up names cannot crowd them out.
    users: Mutex<Counts>,
    made_up: Mutex<Counts>,
}

/// The number of unlogged failures per source.
type Counts = HashMap<Source, u64>;

/// The origin of authentication attempts. It never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub address: IpAddr,
    pub listener: Box<str>,
    pub mechanism: Box<str>,
    /// Empty if the client did not send a username.
    pub user: Box<str>,
    /// Whether the user exists.
    pub is_user: bool,
}

/// How a failure was recorded, which determines whether to log it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Noted {
    /// Log it, and call [`FailureCounts::end`] after [`WINDOW`].
    First,
    Counted,
    /// Log it, because there are too many sources to track.
    Uncounted,
}

impl Failures {
    pub(super) fn note(&self, source: &Source) -> Noted {
        let mut counts = self.of(source).lock();
        if let Some(count) = counts.get_mut(source) {
            *count += 1;
            return Noted::Counted;
        }
        if counts.len() >= SOURCES_MAX {
            return Noted::Uncounted;
        }
        counts.insert(source.clone(), 0);
        Noted::First
    }

    /// Ends the window of `source` and returns its number of unlogged failures. Its next failure is logged again.
    pub(super) fn end(&self, source: &Source) -> u64 {
        self.of(source).lock().remove(source).unwrap_or(0)
    }

    /// Takes the unlogged failure counts of all sources for `user`. Their windows stay open.
    pub(super) fn of_user(&self, user: &str) -> Vec<(Source, u64)> {
        let mut counts = self.users.lock();
        let of_user =
            counts.iter_mut().filter(|(source, count)| **count > 0 && *source.user == *user);
        of_user.map(|(source, count)| (source.clone(), std::mem::take(count))).collect()
    }

    fn of(&self, source: &Source) -> &Mutex<Counts> {
        if source.is_user { &self.users } else { &self.made_up }
    }
}

/// Truncates untrusted text to `chars_max` characters and replaces control characters, for logging.
pub(super) fn shown(text: &str, chars_max: usize) -> String {
    let printable = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(chars_max).map(printable).collect()
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, listener, mechanism, user, is_user: _ } = self;
        write!(f, "{user:?} from {address} on listener {listener} by {mechanism}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranger_fills_no_log_and_forges_no_line() {
        assert_eq!(
            shown("PLAIN\n2026 \u{85}\r\u{1b}[2J", 100),
            "PLAIN\u{fffd}2026 \u{fffd}\u{fffd}\u{fffd}[2J"
        );
        assert_eq!(shown(&"é".repeat(500_000), 100), "é".repeat(100));
    }

    #[test]
    fn a_source_is_said_once_and_how_often_it_was() {
        let failures = Failures::default();
        let source = |user: &str, is_user| Source {
            address: [127, 0, 0, 1].into(),
            listener: "A".into(),
            mechanism: "PLAIN".into(),
            user: user.into(),
            is_user,
        };
        for number in 0..SOURCES_MAX {
            assert_eq!(failures.note(&source(&number.to_string(), false)), Noted::First);
        }
        assert_eq!(failures.note(&source("one more", false)), Noted::Uncounted);
        // These sources must not hide password guessing against an existing user.
        let (alice, bob) = (source("alice", true), source("bob", true));
        let noted = [&alice, &alice, &alice, &bob].map(|source| failures.note(source));
        assert_eq!(noted, [Noted::First, Noted::Counted, Noted::Counted, Noted::First]);
        assert_eq!(failures.of_user("bob"), []);
        assert_eq!(failures.of_user("alice"), [(alice.clone(), 2)]);
        assert_eq!(failures.note(&alice), Noted::Counted);
        assert_eq!((failures.end(&alice), failures.end(&alice)), (1, 0));
        assert_eq!(failures.note(&alice), Noted::First);
    }
}
