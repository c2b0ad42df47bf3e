//! Measures the CPU time of a connection's task, including I/O, TLS and request handling. Time spent waiting for a
//! disk, another broker or the scheduler is not included.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use rustix::time::{ClockId, clock_gettime};

use super::Quota;

/// The CPU time of one connection since it was last taken. Only the connection's task accesses it.
#[derive(Debug, Default)]
pub(crate) struct CpuTime {
    pub(crate) spent_ns: AtomicU64,
    /// The thread's CPU time at the start of the current poll, or 0 if no poll is being measured.
    since_ns: AtomicU64,
}

impl CpuTime {
    /// Returns the CPU time since the last call.
    pub(crate) fn take(&self) -> Duration {
        let mut spent_ns = self.spent_ns.swap(0, Ordering::Relaxed);
        let since_ns = self.since_ns.load(Ordering::Relaxed);
        if since_ns > 0 {
            let now_ns = thread_time_ns();
            self.since_ns.store(now_ns, Ordering::Relaxed);
            spent_ns += now_ns.saturating_sub(since_ns);
        }
        Duration::from_nanos(spent_ns)
    }

    fn start_poll(&self) {
        self.since_ns.store(thread_time_ns(), Ordering::Relaxed);
    }

    fn end_poll(&self) {
        let since_ns = self.since_ns.swap(0, Ordering::Relaxed);
        let spent_ns = thread_time_ns().saturating_sub(since_ns);
        self.spent_ns.fetch_add(spent_ns, Ordering::Relaxed);
    }
}

/// Runs a connection's future, and measures its CPU time while a request quota is set.
pub async fn measured(quota: &dyn Quota, info: &ConnectionInfo, serving: impl Future<Output = ()>) {
    let mut serving = pin!(serving);
    poll_fn(|cx| {
        if !quota.wants_cpu_time() {
            return serving.as_mut().poll(cx);
        }
        info.extensions.get::<CpuTime>().start_poll();
        let polled: Poll<()> = serving.as_mut().poll(cx);
        info.extensions.get::<CpuTime>().end_poll();
        polled
    })
    .await;
}

/// Returns the CPU time of this thread, which is never 0.
fn thread_time_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = time.tv_sec.unsigned_abs();
    let nanos = time.tv_nsec.unsigned_abs();
    (seconds * 1_000_000_000 + nanos).max(1)
}
