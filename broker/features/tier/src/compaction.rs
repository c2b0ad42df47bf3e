//! Compaction of tiered partitions. Only the leader compacts, and only in the bucket.
//!
//! A task checks the led partitions every `log.cleaner.backoff.ms` and compacts those that are due, dirtiest first. The
//! check needs only the manifest. Each of `log.cleaner.threads` concurrent runs holds one offset map, one downloaded
//! chunk with its filtered copy, and one part. No run uses the local disk.
//!
//! | file | contents |
//! |---|---|
//! | `run.rs` | the two passes over one partition |
//! | `input.rs` | downloads, with retries and quotas |
//! | `output.rs` | storing and committing the replacement of a group of segments |
//! | `state.rs` | the counters and the error type |

mod input;
mod output;
mod run;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::run::Plan;
use self::state::CompactionError;
pub(crate) use self::state::CompactionState;
pub use self::state::CompactionStats;
use crate::error::TierError;
use crate::{PartitionKey, Tier};

/// The shortest interval between two checks, so that `log.cleaner.backoff.ms=0` does not cause a busy loop.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The longest delay after repeated failures. Each attempt may download the whole partition.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60 * 60);

/// The consecutive failures of a partition.
#[derive(Clone, Copy, Debug)]
struct Retry {
    failures: u32,
    not_before: Instant,
}

struct Scheduler {
    tier: Arc<Tier>,
    retries: BTreeMap<PartitionKey, Retry>,
}

impl Tier {
    /// Returns the counters of remote compaction on this broker.
    pub fn compaction_stats(&self) -> CompactionStats {
        self.compaction.stats.lock().clone()
    }
}

/// Runs the compaction task.
pub(crate) async fn run(tier: Arc<Tier>) {
    tier.wait_for_owner().await;
    let mut scheduler = Scheduler { tier, retries: BTreeMap::new() };
    loop {
        sleep(scheduler.interval()).await;
        let threads = storage::usable_cleaner_threads(&scheduler.tier.config().storage.cleaner);
        if threads > 0 && scheduler.tier.check_owner().is_ok() {
            let due = scheduler.due_partitions().await;
            scheduler.compact_all(due, threads).await;
        }
    }
}

impl Scheduler {
    fn interval(&self) -> Duration {
        Duration::from_millis(self.tier.config().storage.cleaner.backoff_ms).max(INTERVAL_MIN)
    }

    /// Returns the partitions that are due, dirtiest first.
    async fn due_partitions(&mut self) -> Vec<PartitionKey> {
        let led = self.tier.led_partitions();
        self.retries.retain(|key, _| led.binary_search_by_key(key, |led| led.key).is_ok());
        let mut due = Vec::new();
        let mut max_ratio = 0.0_f64;
        for key in led.into_iter().map(|partition| partition.key) {
            if self.retries.get(&key).is_some_and(|retry| Instant::now() < retry.not_before) {
                continue;
            }
            match Plan::load(&self.tier, key).await {
                Ok(Some(plan)) => {
                    max_ratio = max_ratio.max(plan.dirty.ratio);
                    due.extend(plan.dirty.is_due.then_some((plan.dirty.ratio, key)));
                }
                Ok(None) => {}
                Err(error) => self.finish(key, Err(error)),
            }
        }
        self.tier.compaction.stats.lock().max_dirty_percent = (max_ratio * 100.0) as u64;
        due.sort_by(|a, b| b.0.total_cmp(&a.0));
        due.into_iter().map(|(_, key)| key).collect()
    }

    async fn compact_all(&mut self, due: Vec<PartitionKey>, threads: usize) {
        let mut due = due.into_iter();
        let mut runs = JoinSet::new();
        loop {
            while runs.len() < threads
                && let Some(key) = due.next()
            {
                runs.spawn(self.tier.until_stopped(compact_isolated(self.tier.clone(), key)));
            }
            // A task has no output only if the tier or the runtime has stopped.
            let Some(Ok(Some((key, result)))) = runs.join_next().await else { return };
            self.finish(key, result);
        }
    }

    fn finish(&mut self, key: PartitionKey, result: Result<(), CompactionError>) {
        let Some(error) = result.err().filter(CompactionError::is_failure) else {
            self.retries.remove(&key);
            return;
        };
        let failures = self.retries.get(&key).map_or(1, |retry| retry.failures.saturating_add(1));
        let delay = self.interval().saturating_mul(2_u32.saturating_pow(failures - 1));
        let not_before = Instant::now() + delay.min(RETRY_DELAY_MAX);
        self.retries.insert(key, Retry { failures, not_before });
        let message = format!("compaction failed: {error}");
        self.tier.record_error(Some(key), &message);
        let mut stats = self.tier.compaction.stats.lock();
        stats.errors += 1;
        stats.last_error = Some(message);
    }
}

/// Compacts a partition if it is still due. A panic becomes an error, so that it is followed by a backoff.
async fn compact_isolated(
    tier: Arc<Tier>,
    key: PartitionKey,
) -> (PartitionKey, Result<(), CompactionError>) {
    let result = AssertUnwindSafe(run::compact(&tier, key)).catch_unwind().await;
    (key, result.unwrap_or(Err(TierError::Internal("a compaction panicked").into())))
}
