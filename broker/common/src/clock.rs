//! Wall-clock and monotonic time.
//!
//! Logins and timestamps use the system clock as it is ([`Clock::wall_ms`]). It can be wrong, so work that
//! deletes data by its age uses [`Clock::read`], which postpones the expiry of older data after a jump ([`trust`]).

pub mod trust;

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use storage_fs::clock_reading::ClockReading;

use self::trust::{Sample, Saved, Trust};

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

fn sample() -> Sample {
    Sample { system_ms: system_ms(), boot_ms: boot_ms() }
}

/// The single source of time for request handling.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Tokio's type, so that the monotonic time follows a paused runtime in tests.
    started: tokio::time::Instant,
    /// `None` if the system clock is not checked.
    trust: Option<&'static Mutex<Trust>>,
}

impl Clock {
    /// Creates a clock whose monotonic time starts now, and which always follows the system clock.
    pub fn new() -> Self {
        Self { started: tokio::time::Instant::now(), trust: None }
    }

    /// Creates a clock that checks the system clock; see [`Trust::start`]. Call it once per node: the state that its copies
    /// share is never freed.
    pub fn checked(saved: Option<Saved>, confirm_ms: i64) -> Self {
        let trust = Mutex::new(Trust::start(saved, sample(), confirm_ms));
        Self { trust: Some(Box::leak(Box::new(trust))), ..Self::new() }
    }

    /// Runs `action` on the current state of a [checked](Self::checked) clock. Returns `None` for any other clock.
    pub fn with_trust<T>(self, action: impl FnOnce(&mut Trust) -> T) -> Option<T> {
        let mut trust = self.trust?.lock();
        trust.observe(sample());
        Some(action(&mut trust))
    }

    /// Returns the result of [`Trust::problem`].
    pub fn problem(self) -> Option<String> {
        self.with_trust(|trust| trust.problem())?
    }

    /// Returns the time of the system clock, in milliseconds since the Unix epoch. Never delete data by it.
    pub fn wall_ms(self) -> i64 {
        system_ms()
    }

    /// Returns the time up to which scheduled work is due, in milliseconds since the Unix epoch. It is the system time,
    /// unless that is ahead of the other brokers, or has jumped ahead since the last comparison with them.
    pub fn due_ms(self) -> i64 {
        self.with_trust(|trust| trust.due_ms()).unwrap_or_else(system_ms)
    }

    /// Returns the times that decide whether data has expired.
    pub fn read(self) -> ClockReading {
        let monotonic_ms = self.monotonic_ms();
        let checked = self.with_trust(|trust| trust.reading(monotonic_ms));
        checked.unwrap_or_else(|| ClockReading::exact(monotonic_ms, system_ms()))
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
