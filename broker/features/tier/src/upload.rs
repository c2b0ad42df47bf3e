//! The uploader: finds the partitions that have work, and runs one job at a time for each of them.
//!
//! The periodic scan compares offsets in memory, so an idle partition costs no I/O. A job uploads one remote segment,
//! and a partition with more data then goes to the back of the queue. After a failure or a panic, the partition is
//! retried with a backoff.
//!
//! A restore finds only the partitions that the metadata backup has, so the first upload of a partition waits for one.

mod job;
mod plan;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use controller::MetadataImage;
use controller::features::tier::image::BackupPosition;
use futures_util::FutureExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use self::job::JobState;
pub(crate) use self::waiting::Waiting;
use crate::error::TierError;
use crate::leadership::LedPartition;
use crate::writer::PreparedCommit;
use crate::{PartitionKey, Tier};

/// The uploader's state for a partition that has had a job, or has no remote records.
#[derive(Debug, Default)]
struct Tracked {
    /// Whether the partition is queued, has a job or waits for a retry.
    is_busy: bool,
    failures: u32,
    state: JobState,
    /// A position at which the partition was tiered. It matters only while the partition has no remote records.
    tiered_at: Option<BackupPosition>,
}

/// The end of a job's first step, which uses the bucket. The result is `None` if there was nothing to commit.
type Uploaded = (PartitionKey, JobState, Result<Option<PreparedCommit>, TierError>);

/// The end of a job's second step.
type Committed = (PartitionKey, Result<(), TierError>);

struct Uploader {
    tier: Arc<Tier>,
    tracked: BTreeMap<PartitionKey, Tracked>,
    /// The partitions from before the startup that this broker has not [listed](JobState::must_list) yet.
    unlisted: BTreeSet<PartitionKey>,
    queue: VecDeque<PartitionKey>,
    retries: BTreeSet<(Instant, PartitionKey)>,
    uploads: JoinSet<Option<Uploaded>>,
    /// These do not count against the limit on concurrent uploads, so one command can hold any number of them.
    commits: JoinSet<Option<Committed>>,
}

/// Runs the uploader.
pub(crate) async fn run(tier: Arc<Tier>) {
    let owner = tier.wait_for_owner().await;
    let mut unlisted = BTreeSet::new();
    // No earlier process has uploaded under a claim that this one has seen begin.
    if tier.initial_owner.get() == Some(&Some(owner)) {
        unlisted = tiered_partitions(&tier.image());
    }
    let mut uploader = Uploader {
        tier,
        unlisted,
        tracked: BTreeMap::new(),
        queue: VecDeque::new(),
        retries: BTreeSet::new(),
        uploads: JoinSet::new(),
        commits: JoinSet::new(),
    };
    let mut next_scan = Instant::now();
    loop {
        let now = Instant::now();
        if now >= next_scan {
            uploader.scan();
            next_scan = now + uploader.tier.tier_config().task_interval;
        }
        uploader.start_jobs(now);
        let wake = uploader.retries.first().map_or(next_scan, |(at, _)| next_scan.min(*at));
        // A task has no output only if the tier or the runtime has stopped.
        tokio::select! {
            biased;
            Some(joined) = uploader.commits.join_next() => {
                let Ok(Some((key, result))) = joined else { return };
                uploader.finish(key, result.map(|()| true));
            }
            Some(joined) = uploader.uploads.join_next() => {
                let Ok(Some(uploaded)) = joined else { return };
                uploader.start_commit(uploaded);
            }
            () = sleep_until(wake) => {}
        }
    }
}

fn tiered_partitions(image: &MetadataImage) -> BTreeSet<PartitionKey> {
    let topics = image.topics.iter().filter(|topic| image.is_tiered(&topic.name));
    topics.flat_map(|topic| (0..topic.partition_count()).map(|index| (topic.id, index))).collect()
}

/// Turns a panic of `step` into an error.
async fn isolated<T>(step: impl Future<Output = Result<T, TierError>>) -> Result<T, TierError> {
    let result = AssertUnwindSafe(step).catch_unwind().await;
    result.unwrap_or(Err(TierError::Internal("an upload panicked")))
}

impl Uploader {
    /// Queues the partitions that have work.
    fn scan(&mut self) {
        let led = self.tier.led_partitions();
        let image = self.tier.image();
        let is_led = |key: &PartitionKey| led.binary_search_by_key(key, |p| p.key).is_ok();
        self.tracked.retain(|key, tracked| tracked.is_busy || is_led(key));
        self.tier.activity.lock().prune(&image, &led);
        self.tier.reader().prune(&image);
        self.tier.writer_locks.prune();
        // The ownership check reports its own error.
        let is_owner = self.tier.check_owner().is_ok();
        let is_busy = |key| self.tracked.get(&key).is_some_and(|tracked| tracked.is_busy);
        let states = led.iter().map(|it| (it, image.tier.pointer(it.key), is_busy(it.key)));
        self.tier.activity.lock().waiting.update(states.filter(|_| is_owner));
        if is_owner {
            led.iter().for_each(|partition| self.queue_if_due(partition));
        }
    }

    fn queue_if_due(&mut self, partition: &LedPartition) {
        let key = partition.key;
        let state = self.tracked.get(&key).map_or_else(JobState::default, |tracked| tracked.state);
        let image = self.tier.image();
        let pointer = image.tier.pointer(key);
        let has_work = state.has_work(partition, &pointer);
        if !pointer.has_records() {
            // The periodic backup has usually reached this position long before the first segment is complete.
            let tiered_at = &mut self.tracked.entry(key).or_default().tiered_at;
            let position = *tiered_at.get_or_insert(image.backup_position());
            if has_work && self.tier.request_backup(position) {
                return;
            }
        }
        if self.unlisted.contains(&key) || has_work {
            let tracked = self.tracked.entry(key).or_default();
            if !std::mem::replace(&mut tracked.is_busy, true) {
                self.queue.push_back(key);
            }
        }
    }

    fn start_jobs(&mut self, now: Instant) {
        while let Some((_, key)) = self.retries.first().copied().filter(|(at, _)| *at <= now) {
            self.retries.pop_first();
            self.queue.push_back(key);
        }
        let limit = self.tier.tier_config().concurrent_uploads;
        while self.uploads.len() < limit
            && let Some(key) = self.queue.pop_front()
        {
            let tier = self.tier.clone();
            let mut state = self.tracked.entry(key).or_default().state;
            state.must_list = self.unlisted.contains(&key);
            self.uploads.spawn(self.tier.until_stopped(async move {
                let result = isolated(job::prepare(&tier, key, &mut state)).await;
                (key, state, result)
            }));
        }
    }

    fn start_commit(&mut self, (key, state, result): Uploaded) {
        self.tracked.entry(key).or_default().state = state;
        if !state.must_list {
            self.unlisted.remove(&key);
        }
        match result {
            Ok(Some(prepared)) => {
                let commit = async move { (key, isolated(prepared.commit()).await) };
                self.commits.spawn(self.tier.until_stopped(commit));
            }
            other => self.finish(key, other.map(|_| false)),
        }
    }

    /// Ends a job. `result` is whether it has committed anything.
    fn finish(&mut self, key: PartitionKey, result: Result<bool, TierError>) {
        let tracked = self.tracked.entry(key).or_default();
        match &result {
            // The next scan finds the partition again if this is only temporary.
            Ok(_) | Err(TierError::NotLeader | TierError::NotOwner(_)) => {
                tracked.is_busy = false;
                tracked.failures = 0;
            }
            Err(error) => {
                tracked.failures = tracked.failures.saturating_add(1);
                self.retries.insert((Instant::now() + self.tier.backoff(tracked.failures), key));
                self.tier.count(Some(key), |counters| counters.copy_errors += 1);
                self.tier.record_error(Some(key), error);
            }
        }
        tracked.state.must_verify = matches!(result, Err(TierError::Log(_)));
        if result.is_err() {
            tracked.state.trimmed_at = None;
        } else {
            // A retry may find that retention has left nothing to commit.
            self.tier.activity.lock().clear_error(key);
        }
        if matches!(result, Ok(true))
            && let Some(partition) = self.tier.led_partition(&self.tier.image(), key)
        {
            self.queue_if_due(&partition);
        }
    }
}
