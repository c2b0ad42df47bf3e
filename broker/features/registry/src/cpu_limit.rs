//! Limits work that consists of many bounded steps, such as the comparisons with all versions of a subject.
//!
//! It measures CPU time, so that a busy machine does not reject valid requests.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// The CPU time after which no further step starts.
///
/// Debug builds are much slower. The simulation does not control this clock, but its schemas are too small to reach the limit.
pub(crate) const CPU_TIME_MAX: Duration =
    Duration::from_millis(if cfg!(debug_assertions) { 60_000 } else { 500 });

/// The start of work that stays on one thread.
pub(crate) struct CpuLimit {
    started: Instant,
    used_before: Duration,
}

impl CpuLimit {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), used_before: thread_time() }
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.has_used(CPU_TIME_MAX)
    }

    fn has_used(&self, time: Duration) -> bool {
        // The first clock needs no system call.
        self.started.elapsed() > time && thread_time() > self.used_before + time
    }
}

fn thread_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_on_the_cpu_counts() {
        let limit = CpuLimit::start();
        let time = Duration::from_millis(100);
        std::thread::sleep(time);
        assert!(!limit.has_used(time));
        while thread_time() <= limit.used_before + time {}
        assert!(limit.has_used(time));
    }
}
