//! Web console sessions. Each session has its own Kafka connections, authenticated as its user.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use broker_client::cluster::Cluster;
use broker_common::salt;
use parking_lot::Mutex;

const SESSIONS_MAX: usize = 200;

/// A session expires after this time without requests.
const IDLE_TIMEOUT: Duration = Duration::from_secs(12 * 3600);

type BySecret = HashMap<String, (Instant, ConsoleSession)>;

#[derive(Clone, Debug)]
pub(super) struct ConsoleSession {
    pub(super) user: String,
    pub(super) cluster: Cluster,
    /// The cluster had a single broker at login, so the session does not verify certificates.
    pub(super) was_single_broker: bool,
    /// When the login's credentials expire. `None` if they do not.
    pub(super) expires_at: Option<Instant>,
}

/// The sessions, keyed by the secret in their cookie.
#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<BySecret>);

impl Sessions {
    /// Keeps a session and returns its secret. At the limit, the user with the most sessions loses one.
    pub(super) fn insert(&self, session: ConsoleSession, now: Instant) -> String {
        let mut sessions = self.0.lock();
        remove_expired(&mut sessions, now);
        if sessions.len() >= SESSIONS_MAX {
            let all =
                sessions.iter().map(|(secret, (used, entry))| (&**secret, &*entry.user, *used));
            let oldest = oldest_of_largest_user(all).unwrap_or_default().to_owned();
            sessions.remove(&oldest);
        }
        let secret = salt::random();
        sessions.insert(secret.clone(), (now, session));
        secret
    }

    pub(super) fn find(&self, secret: &str, now: Instant) -> Option<ConsoleSession> {
        let mut sessions = self.0.lock();
        remove_expired(&mut sessions, now);
        let (used, session) = sessions.get_mut(secret)?;
        *used = now;
        Some(session.clone())
    }

    pub(super) fn end(&self, secret: &str) {
        self.0.lock().remove(secret);
    }
}

/// Takes the secret, user and last use of each session. Returns the secret of the least recently used session of the
/// user with the most sessions, so that repeated logins of one user cannot log out the others.
fn oldest_of_largest_user<'a>(
    sessions: impl Iterator<Item = (&'a str, &'a str, Instant)> + Clone,
) -> Option<&'a str> {
    let all = sessions.clone();
    let count = |user: &str| all.clone().filter(|(_, other, _)| *other == user).count();
    let oldest = sessions.max_by_key(|(_, user, used)| (count(user), Reverse(*used)));
    oldest.map(|(secret, _, _)| secret)
}

/// Drops expired sessions, which closes connections that would otherwise reconnect forever.
fn remove_expired(sessions: &mut BySecret, now: Instant) {
    sessions.retain(|_, (used, session)| {
        let is_over = session.expires_at.is_some_and(|end| end <= now);
        !is_over && now.saturating_duration_since(*used) < IDLE_TIMEOUT
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_oldest_session_of_user_with_most_sessions() {
        let start = Instant::now();
        let sessions = [("1", "alice", 0), ("2", "bob", 2), ("3", "bob", 1)]
            .map(|(secret, user, seconds)| (secret, user, start + Duration::from_secs(seconds)));
        assert_eq!(oldest_of_largest_user(sessions.into_iter()), Some("3"));
    }
}
