//! The timer that ends a consumer to which no record arrives.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

/// Tracks how long no record has arrived. Clones share the timer.
#[derive(Clone, Debug)]
pub struct IdleTimer {
    /// `None` while a record is being written, so that a slow reader does not count as idle time.
    since: Arc<Mutex<Option<Instant>>>,
    limit: Duration,
}

impl IdleTimer {
    /// Starts a timer that expires after `limit` without a record.
    pub fn new(limit: Duration) -> Self {
        Self { since: Arc::new(Mutex::new(Some(Instant::now()))), limit }
    }

    pub(super) fn pause(&self) {
        *self.since.lock() = None;
    }

    /// Restarts the timer once all received records are written.
    pub fn resume(&self) {
        self.since.lock().get_or_insert_with(Instant::now);
    }

    /// Waits until no record has arrived for the whole limit.
    pub async fn expired(self) {
        loop {
            let since = *self.since.lock();
            let idle = since.map_or(Duration::ZERO, |since| since.elapsed());
            let left = self.limit.saturating_sub(idle);
            if left.is_zero() {
                return;
            }
            sleep(left).await;
        }
    }
}
