//! Background tasks, blocking work and random numbers, in a form that is deterministic in unit tests.

use std::future::pending;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use node_common::blocking::threaded_runtime;
use protocol_codec::Uuid;
use tokio::time::sleep;
use tracing::Instrument;

use crate::Tier;

/// The delay before a task is restarted after a panic.
const RESTART_DELAY: Duration = Duration::from_secs(1);

impl Tier {
    /// Ends all tasks. None of them is polled again, but a request that has been sent may still take effect.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Runs `task` until it completes or [`Tier::stop`] is called. Any thread can call it, such as the metadata publisher.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(self.until_stopped(task.boxed()));
    }

    /// Wraps `task` so that it returns `None` instead of being polled after [`Tier::stop`].
    pub(crate) fn until_stopped<F: Future>(
        &self,
        task: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let stop = self.stop.clone();
        let guarded = async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => None,
                output = task => Some(output),
            }
        };
        guarded.in_current_span()
    }

    /// Like [`Tier::spawn`], but starts the task again after a panic.
    pub fn supervise<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        name: &'static str,
        task: impl Fn(Arc<Tier>) -> F + Send + 'static,
    ) {
        let tier = self.clone();
        self.spawn(async move {
            loop {
                let running = AssertUnwindSafe(task(tier.clone())).catch_unwind();
                if running.await.is_ok() {
                    return;
                }
                tier.record_error(None, &format!("the {name} task panicked and is restarted"));
                sleep(RESTART_DELAY).await;
            }
        });
    }

    /// Runs disk or CPU work on a blocking thread, or inline on a single-threaded runtime. A panic is passed on to the
    /// caller.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let Some(runtime) = threaded_runtime() else { return work() };
        match runtime.spawn_blocking(work).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down and will drop the caller.
            Err(_) => pending().await,
        }
    }

    /// Returns the next number of the seeded generator.
    pub fn random(&self) -> u64 {
        self.random.lock().next_u64()
    }

    /// Returns an ID from the seeded generator.
    pub fn random_uuid(&self) -> Uuid {
        let bits = (u128::from(self.random()) << 64) | u128::from(self.random());
        Uuid::from_bytes(bits.to_be_bytes())
    }

    /// Returns the delay after `failures` consecutive failures. It doubles from
    /// `remote.log.manager.task.retry.backoff.ms` up to the configured maximum, less up to 20% of jitter.
    pub fn backoff(&self, failures: u32) -> Duration {
        let config = self.tier_config();
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        let delay = config.retry_backoff.saturating_mul(factor).min(config.retry_backoff_max);
        delay - delay / 5_000 * (self.random() % 1_000) as u32
    }
}
