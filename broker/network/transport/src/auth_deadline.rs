//! The time limit for a new connection to authenticate.
//!
//! The clock runs only while the node waits for the client. If it also ran while the client waits for the node, clients
//! in a reconnect storm would time out before they are served, and retry forever.

use std::time::Duration;

use tokio::time::{Instant, timeout};

/// The total time that the node waits for a client until it is authenticated, including the TLS handshake. A Kafka
/// listener allows more while few connections are unauthenticated.
const AUTH_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that a client has left to authenticate.
#[derive(Clone, Copy, Debug)]
pub struct AuthDeadline {
    remaining: Duration,
    running_since: Option<Instant>,
}

impl Default for AuthDeadline {
    fn default() -> Self {
        Self::new(AUTH_TIMEOUT)
    }
}

impl AuthDeadline {
    /// Returns a stopped clock with `limit` left, or 10 s if that is more.
    pub fn new(limit: Duration) -> Self {
        Self { remaining: limit.max(AUTH_TIMEOUT), running_since: None }
    }

    /// Starts the clock, because the node now waits for the client.
    pub fn resume(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    /// Returns the deadline, or `None` while the clock is paused.
    pub fn ends_at(&self) -> Option<Instant> {
        self.running_since.map(|since| since + self.remaining)
    }

    /// Runs the clock while waiting for the client. Returns `None` if the time runs out.
    pub async fn wait_for<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        self.resume(Instant::now());
        let done = timeout(self.remaining, future).await;
        self.pause(Instant::now());
        done.ok()
    }

    /// Stops the clock and deducts the elapsed time.
    pub fn pause(&mut self, now: Instant) {
        if let Some(since) = self.running_since.take() {
            self.remaining = self.remaining.saturating_sub(now.saturating_duration_since(since));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_only_time_spent_waiting_for_client() {
        let mut deadline = AuthDeadline::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(deadline.ends_at(), None);
        deadline.resume(start);
        assert_eq!(deadline.ends_at(), Some(at(10)));
        deadline.pause(at(4));
        // This node was busy for an hour.
        assert_eq!(deadline.ends_at(), None);
        deadline.resume(at(3604));
        assert_eq!(deadline.ends_at(), Some(at(3610)));
    }
}
