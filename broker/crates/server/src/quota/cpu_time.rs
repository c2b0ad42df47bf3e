//! How much processor time a connection takes: reading, decrypting, answering, encrypting, writing. What
//! it waits for, be it a disk, another broker or its turn on a busy machine, is not in it.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use rustix::time::{ClockId, clock_gettime};

use super::Account;
use super::Quota;

/// The time that one connection has taken since it was last asked. Only the task of the connection
/// touches it.
#[derive(Debug, Default)]
pub struct CpuTime {
    spent_ns: AtomicU64,
    /// The thread's time when the task had its turn; 0 between two turns, and if nobody wants to know.
    since_ns: AtomicU64,
}

impl CpuTime {
    /// What was spent since the last call.
    pub fn take(&self) -> Duration {
        let mut spent_ns = self.spent_ns.swap(0, Ordering::Relaxed);
        let since_ns = self.since_ns.load(Ordering::Relaxed);
        if since_ns > 0 {
            let now_ns = thread_time_ns();
            self.since_ns.store(now_ns, Ordering::Relaxed);
            spent_ns += now_ns.saturating_sub(since_ns);
        }
        Duration::from_nanos(spent_ns)
    }

    fn begin(&self) {
        self.since_ns.store(thread_time_ns(), Ordering::Relaxed);
    }

    fn end(&self) {
        let since_ns = self.since_ns.swap(0, Ordering::Relaxed);
        let spent_ns = thread_time_ns().saturating_sub(since_ns);
        self.spent_ns.fetch_add(spent_ns, Ordering::Relaxed);
    }
}

/// Serves a connection, and takes down what that costs while somebody wants to know.
pub async fn measured(quota: &dyn Quota, info: &ConnectionInfo, serving: impl Future<Output = ()>) {
    let mut serving = pin!(serving);
    poll_fn(|cx| {
        if !quota.wants_cpu_time() {
            return serving.as_mut().poll(cx);
        }
        info.extensions.get::<Account>().cpu_time.begin();
        let polled: Poll<()> = serving.as_mut().poll(cx);
        info.extensions.get::<Account>().cpu_time.end();
        polled
    })
    .await;
}

/// What this thread has run. Never 0.
fn thread_time_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let (seconds, nanos) = (time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs());
    (seconds * 1_000_000_000 + nanos).max(1)
}
