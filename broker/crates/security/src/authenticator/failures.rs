//! Who is not let in, for the log: a line when somebody begins, and how often it was when he ends, or when he has
//! guessed right, or after a minute.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;

/// For so long failures of a source are counted and not said.
pub(super) const WINDOW: Duration = Duration::from_secs(60);

/// Sources that are counted, of users and of made-up names each; others are said each time, and then counted by the
/// log itself.
const SOURCES_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Who says a name that somebody has: no number of made-up ones hides him.
    users: Mutex<Counts>,
    made_up: Mutex<Counts>,
}

/// How many failures of a source have not been said.
type Counts = HashMap<Source, u64>;

/// Somebody who tries to get in. Passwords are no part of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub address: IpAddr,
    pub listener: Box<str>,
    pub mechanism: Box<str>,
    /// Empty: he has not said it.
    pub user: Box<str>,
    /// There is such a user.
    pub is_user: bool,
}

/// What is to be done about a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Noted {
    /// It is to be said, and [`Failures::end`] asked when [`WINDOW`] is over.
    First,
    Counted,
    /// It is to be said: there are too many sources to count.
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

    /// How many there were since the last word of it. The next one is said.
    pub(super) fn end(&self, source: &Source) -> u64 {
        self.of(source).lock().remove(source).unwrap_or(0)
    }

    /// The same of all who have tried to be this user, and go on being counted.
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

/// What a stranger has sent, for the log: not more than so many characters, and all in one line.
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
        // None of these hides who guesses at a user.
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
