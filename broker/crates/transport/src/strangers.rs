//! What somebody may cost who has not said who he is: small frames, and little time to wait for him.
//!
//! The time runs only while his bytes are awaited. Where it ran while he waits for this node, a crowd that comes back
//! after a failure would never get in: each would be cut off before its turn, and come again.

use std::time::Duration;

use tokio::time::{Instant, timeout};

/// How long a client may be waited for until he has authenticated, all waits together, from the first byte of a TLS
/// handshake on.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The time that is left to a client.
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
    /// It is the client's turn from now on.
    pub fn begin(&mut self, now: Instant) {
        self.waits_since = Some(now);
    }

    /// When he has had his time, if it is his turn.
    pub fn ends_at(&self) -> Option<Instant> {
        self.waits_since.map(|since| since + self.left)
    }

    /// Waits for what the client is to do. `None`: he has had his time.
    pub async fn wait_for<T>(&mut self, deed: impl Future<Output = T>) -> Option<T> {
        self.begin(Instant::now());
        let done = timeout(self.left, deed).await;
        self.pause(Instant::now());
        done.ok()
    }

    /// He has sent something, or it is no longer his turn.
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
