//! Wall-clock and monotonic time.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The only clock of the request path.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Tokio's type, so that the monotonic time follows a paused runtime in simulations.
    started: tokio::time::Instant,
}

impl Clock {
    pub fn new() -> Self {
        Self { started: tokio::time::Instant::now() }
    }

    /// Milliseconds since 1970: for timestamps that others see.
    pub fn wall_ms(self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }

    /// Milliseconds since the start: for timeouts, because it never jumps.
    pub fn monotonic_ms(self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// When the process began to serve.
    pub fn started(self) -> Instant {
        self.started.into_std()
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}
