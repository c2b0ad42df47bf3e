//! The time limit for a new connection to authenticate.
//!
//! The clock runs only while the node waits for the client. If it also ran while the client waits for the node, clients
//! in a reconnect storm would time out before they are served, and retry forever.

use std::time::Duration;

use tokio::time::{Instant, timeout};

/// The total time that the node waits for a client until it is authenticated, including the TLS handshake.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The time that a client has left to authenticate.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    left: Duration,
    waits_since: Option<Instant>,
}

impl Default for Patience {
    fn default() -> Self {
        Self { left: PATIENCE, waits_since: None }
    }
}

impl Patience {
    /// Starts the clock, because the node now waits for the client.
    pub fn begin(&mut self, now: Instant) {
        self.waits_since = Some(now);
    }

    /// Returns the deadline, or `None` while the clock is paused.
    pub fn ends_at(&self) -> Option<Instant> {
        self.waits_since.map(|since| since + self.left)
    }

    /// Runs the clock while waiting for the client. Returns `None` if the time runs out.
    pub async fn wait_for<T>(&mut self, deed: impl Future<Output = T>) -> Option<T> {
        self.begin(Instant::now());
        let done = timeout(self.left, deed).await;
        self.pause(Instant::now());
        done.ok()
    }

    /// Stops the clock and deducts the elapsed time.
    pub fn pause(&mut self, now: Instant) {
        if let Some(since) = self.waits_since.take() {
            self.left = self.left.saturating_sub(now.saturating_duration_since(since));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_his_own_delays_count_and_all_of_them() {
        let (mut patience, begin) = (Patience::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        assert_eq!(patience.ends_at(), None);
        patience.begin(begin);
        assert_eq!(patience.ends_at(), Some(at(10)));
        patience.pause(at(4));
        // This node was busy for an hour.
        assert_eq!(patience.ends_at(), None);
        patience.begin(at(3604));
        assert_eq!(patience.ends_at(), Some(at(3610)));
    }
}
