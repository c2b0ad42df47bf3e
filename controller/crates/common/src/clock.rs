//! Wall-clock and monotonic time.
//!
//! The system clock can be wrong, so a broker's clock has three wall-clock times, in milliseconds since the Unix epoch.
//! They are equal unless the system clock is suspect ([`trust`]).
//!
//! | Purpose | Method |
//! |---|---|
//! | Deciding that stored data has expired | [`Clock::earliest_ms`] |
//! | Timestamps, and the validity of credentials | [`Clock::wall_ms`] |
//! | Events that should be neither early nor late | [`Clock::estimate_ms`] |

pub mod trust;

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use storage_fs::clock_reading::ClockReading;

use self::trust::{Bounds, SharedTrust, Trust};

#[cfg(target_os = "linux")]
const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// On macOS, this clock includes the time of sleep.
#[cfg(not(target_os = "linux"))]
const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// Returns the unchecked time of the system clock, in milliseconds since the Unix epoch.
pub fn system_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the milliseconds since the machine started. This clock cannot be set, and it runs during a suspend.
pub fn boot_ms() -> i64 {
    let time = clock_gettime(BOOT_CLOCK);
    time.tv_sec * 1_000 + time.tv_nsec / 1_000_000
}

/// The single source of time for request handling.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Tokio's type, so that the monotonic time follows a paused runtime in tests.
    started: tokio::time::Instant,
    /// `None` if the system clock is not checked.
    trust: Option<&'static SharedTrust>,
}

impl Clock {
    /// Creates a clock whose monotonic time starts now, and which always follows the system clock.
    pub fn new() -> Self {
        Self { started: tokio::time::Instant::now(), trust: None }
    }

    /// Creates a clock that checks the system clock against `trust`. Call it once per node: the state that its copies
    /// share is never freed.
    pub fn checked(trust: Trust) -> Self {
        let shared: &'static SharedTrust = Box::leak(Box::<SharedTrust>::default());
        shared.store(trust);
        Self { trust: Some(shared), ..Self::new() }
    }

    /// Returns the state against which the system clock is checked.
    pub fn trust(self) -> Trust {
        self.trust.map_or_else(Trust::default, SharedTrust::load)
    }

    /// Replaces that state in all copies of a [checked](Self::checked) clock.
    pub fn set_trust(self, trust: Trust) {
        if let Some(shared) = self.trust {
            shared.store(trust);
        }
    }

    /// Returns why the system clock is suspect, or `None` if it is not.
    pub fn problem(self) -> Option<String> {
        self.trust().problem(system_ms(), boot_ms())
    }

    fn bounds(self) -> Bounds {
        self.trust().bounds(system_ms(), boot_ms())
    }

    /// Returns the upper bound of the time, for timestamps. Never delete data by it.
    pub fn wall_ms(self) -> i64 {
        self.bounds().latest_ms
    }

    /// Returns the lower bound of the time, which is 0 until a new broker has compared its clock with the others.
    pub fn earliest_ms(self) -> i64 {
        self.bounds().earliest_ms
    }

    /// Returns the most likely time.
    pub fn estimate_ms(self) -> i64 {
        self.bounds().estimate_ms
    }

    /// Returns both bounds and the monotonic time.
    pub fn read(self) -> ClockReading {
        let Bounds { earliest_ms, latest_ms, .. } = self.bounds();
        ClockReading { monotonic_ms: self.monotonic_ms(), earliest_ms, latest_ms }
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
