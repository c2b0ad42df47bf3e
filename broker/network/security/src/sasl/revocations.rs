//! Tracks revoked credentials, so that their open sessions can be closed.
//!
//! A session stores the metadata log position at which its credential was last valid. If the credential was removed
//! after that, the next request closes the session. A password change revokes nothing.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::mechanism::Credential;

/// Above this many entries, the table is cleared and all older sessions are closed.
const ENTRIES_MAX: usize = 100_000;

/// The error for a credential that is no longer valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revoked;

#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// The position of the last removal. Sessions validated at or after it skip the lookup.
    last: AtomicU64,
    removed: Mutex<Removed>,
}

#[derive(Debug, Default)]
struct Removed {
    at: HashMap<Credential, u64>,
    /// Sessions last validated before this position are revoked, regardless of their credential.
    all_before: u64,
}

impl Revocations {
    /// Records that a credential was removed at this position of the metadata log.
    pub(crate) fn revoke(&self, credential: Credential, position: u64) {
        let mut removed = self.removed.lock();
        if removed.at.len() >= ENTRIES_MAX {
            *removed = Removed { at: HashMap::new(), all_before: position };
        }
        removed.at.insert(credential, position);
        drop(removed);
        self.last.fetch_max(position, Ordering::Release);
    }

    /// Revalidates a credential that was valid at position `as_of`, and returns the new position.
    ///
    /// # Errors
    /// The credential was removed after `as_of`.
    pub(crate) fn still_valid(&self, credential: &Credential, as_of: u64) -> Result<u64, Revoked> {
        let last = self.last.load(Ordering::Acquire);
        if last <= as_of {
            return Ok(as_of);
        }
        let removed = self.removed.lock();
        let at = removed.at.get(credential).copied().unwrap_or(0).max(removed.all_before);
        if at > as_of { Err(Revoked) } else { Ok(last) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Credential {
        Credential::Scram { user: name.into(), mechanism: 1 }
    }

    #[test]
    fn revokes_only_older_sessions_of_removed_user() {
        let revocations = Revocations::default();
        revocations.revoke(user("a"), 10);
        let valid = [9, 10, 11].map(|as_of| revocations.still_valid(&user("a"), as_of));
        assert_eq!(valid, [Err(Revoked), Ok(10), Ok(11)]);
        assert_eq!(revocations.still_valid(&user("b"), 3), Ok(10));
        // The user is recreated and removed again.
        revocations.revoke(user("a"), 20);
        assert_eq!(revocations.still_valid(&user("a"), 11), Err(Revoked));
    }

    #[test]
    fn overflow_revokes_all_older_sessions() {
        let revocations = Revocations::default();
        for position in 1..=ENTRIES_MAX as u64 + 1 {
            revocations.revoke(user(&position.to_string()), position);
        }
        let last = ENTRIES_MAX as u64 + 1;
        assert_eq!(revocations.still_valid(&user("1"), 0), Err(Revoked));
        assert_eq!(revocations.still_valid(&user("b"), 5), Err(Revoked));
        assert_eq!(revocations.still_valid(&user("b"), last), Ok(last));
    }
}
