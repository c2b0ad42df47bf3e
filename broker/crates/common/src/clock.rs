//! Wall-clock and monotonic time.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The single source of time for request handling.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Tokio's type, so that the monotonic time follows a paused runtime in simulations.
    started: tokio::time::Instant,
}

impl Clock {
    /// Creates a clock whose monotonic time starts now.
    pub fn new() -> Self {
        Self { started: tokio::time::Instant::now() }
    }

    /// Returns the milliseconds since the Unix epoch, for externally visible timestamps.
    pub fn wall_ms(self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns the milliseconds since startup. Use it for timeouts, because it never jumps.
    pub fn monotonic_ms(self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns the instant at which the clock was created.
    pub fn started(self) -> Instant {
        self.started.into_std()
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}
