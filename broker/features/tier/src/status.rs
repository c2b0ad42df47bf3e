//! Counters, upload lag and recent errors, for the metrics, `cluster status` and the web console.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use controller::MetadataImage;
use controller::features::tier::image::ManifestPointer;
use protocol_codec::{Offset, Uuid};
use storage::{TopicPartition, tiering};

use crate::leadership::LedPartition;
use crate::upload::Waiting;
use crate::{PartitionKey, Tier};

/// Totals since the startup of this broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierCounters {
    /// Segment uploads that were started (`RemoteCopyRequestsPerSec`).
    pub copy_requests: u64,
    /// Bytes of the parts that were stored (`RemoteCopyBytesPerSec`).
    pub copy_bytes: u64,
    /// Uploads that failed (`RemoteCopyErrorsPerSec`).
    pub copy_errors: u64,
    /// The time that parts waited for the copy quota, in milliseconds.
    pub copy_throttle_ms: u64,
    /// `RemoteDeleteRequestsPerSec`.
    pub delete_requests: u64,
    /// `RemoteDeleteErrorsPerSec`.
    pub delete_errors: u64,
}

/// The most recent failure of a background task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastError {
    /// Milliseconds since the Unix epoch.
    pub time_ms: i64,
    pub message: String,
}

/// The state of a tiered partition that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionStatus {
    pub topic_id: Uuid,
    pub topic_partition: TopicPartition,
    pub log_start_offset: Offset,
    pub local_log_start_offset: Offset,
    /// The offset after the last committed upload.
    pub remote_end_offset: Offset,
    pub log_end_offset: Offset,
    /// The size of the record batches in the bucket (`RemoteLogSizeBytes`).
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not completely uploaded (`RemoteCopyLagBytes`). As in Kafka, the
    /// active segment does not count.
    pub lag_bytes: u64,
    /// The number of those segments (`RemoteCopyLagSegments`).
    pub lag_segments: u64,
    /// The reason that the next upload has been held back for some time, without an error.
    pub waiting: Option<&'static str>,
    /// Whether this new leader rejects requests, because its bootstrap has failed with `last_error`.
    pub is_unavailable: bool,
    /// The last error since the last successful commit.
    pub last_error: Option<LastError>,
}

/// A snapshot of tiered storage on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// Ordered by topic ID and partition.
    pub partitions: Vec<PartitionStatus>,
    /// The sums of the fields of `partitions` with the same name.
    pub lag_bytes: u64,
    pub lag_segments: u64,
    pub remote_bytes: u64,
    /// The counters of the broker, which include deleted topics.
    pub counters: TierCounters,
    /// The counters of the existing topics that have had any activity.
    pub topic_counters: BTreeMap<Uuid, TierCounters>,
    /// The last error of any task. It remains after the task has recovered.
    pub last_error: Option<LastError>,
}

/// The mutable part of the status.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    counters: TierCounters,
    topic_counters: BTreeMap<Uuid, TierCounters>,
    last_error: Option<LastError>,
    partition_errors: BTreeMap<PartitionKey, LastError>,
    pub(crate) waiting: Waiting,
}

impl Activity {
    /// Removes the entries of deleted topics, and of partitions that another broker now leads.
    pub(crate) fn prune(&mut self, image: &MetadataImage, led: &[LedPartition]) {
        self.topic_counters.retain(|id, _| image.topics.by_id(id).is_some());
        self.partition_errors.retain(|key, _| led.binary_search_by_key(key, |p| p.key).is_ok());
    }

    pub(crate) fn clear_last_error(&mut self) {
        self.last_error = None;
    }

    pub(crate) fn clear_error(&mut self, key: PartitionKey) {
        self.partition_errors.remove(&key);
    }
}

impl Tier {
    /// Logs the failure of a background task, and keeps it for the status.
    pub fn record_error(&self, key: Option<PartitionKey>, error: &dyn Display) {
        let image = self.image();
        let name = key.and_then(|key| Some((image.topics.by_id(&key.0)?, key.1)));
        let message = match name {
            Some((topic, partition)) => format!("{}-{partition}: {error}", topic.name),
            None => error.to_string(),
        };
        tracing::warn!(error = %message, "A tiered storage operation failed");
        let error = LastError { time_ms: self.wall_ms(), message };
        let mut activity = self.activity.lock();
        activity.partition_errors.extend(key.map(|key| (key, error.clone())));
        activity.last_error = Some(error);
    }

    /// Counts the delete requests of garbage collection, and those of them that failed.
    pub fn record_deletes(&self, key: Option<PartitionKey>, requests: u64, errors: u64) {
        self.count(key, |counters| {
            counters.delete_requests += requests;
            counters.delete_errors += errors;
        });
    }

    /// Counts a part that was stored after it had waited for the copy quota.
    pub(crate) fn record_part(&self, key: PartitionKey, bytes: u64, throttled: Duration) {
        self.count(Some(key), |counters| {
            counters.copy_bytes += bytes;
            counters.copy_throttle_ms += throttled.as_millis() as u64;
        });
    }

    /// Updates the counters of the broker and of the partition's topic.
    pub(crate) fn count(&self, key: Option<PartitionKey>, update: impl Fn(&mut TierCounters)) {
        let mut activity = self.activity.lock();
        update(&mut activity.counters);
        if let Some((topic_id, _)) = key {
            update(activity.topic_counters.entry(topic_id).or_default());
        }
    }

    /// Returns the current status. It uses neither the disk nor the bucket.
    pub fn status(&self) -> TierStatus {
        let led = self.led_partitions();
        let image = self.image();
        let read_error =
            self.reader().last_error().map(|(time_ms, message)| LastError { time_ms, message });
        let mut activity = self.activity.lock();
        activity.prune(&image, &led);
        let describe = |partition: &LedPartition| {
            let last_error = activity.partition_errors.get(&partition.key).cloned();
            let pointer = image.tier.pointer(partition.key);
            let waiting = activity.waiting.get(partition.key, pointer.end_offset);
            partition_status(partition, &pointer, waiting, last_error)
        };
        let partitions: Vec<PartitionStatus> = led.iter().map(describe).collect();
        TierStatus {
            lag_bytes: partitions.iter().map(|partition| partition.lag_bytes).sum(),
            lag_segments: partitions.iter().map(|partition| partition.lag_segments).sum(),
            remote_bytes: partitions.iter().map(|partition| partition.remote_bytes).sum(),
            partitions,
            counters: activity.counters,
            topic_counters: activity.topic_counters.clone(),
            last_error: activity
                .last_error
                .iter()
                .cloned()
                .chain(read_error)
                .max_by_key(|error| error.time_ms),
        }
    }
}

fn partition_status(
    partition: &LedPartition,
    pointer: &ManifestPointer,
    waiting: Option<&'static str>,
    last_error: Option<LastError>,
) -> PartitionStatus {
    let log = &partition.log;
    let local_log_start_offset = log.local_log_start_offset();
    let (lag_segments, lag_bytes) = if log.config().remote_log_copy_disable {
        (0, 0)
    } else {
        tiering::sealed_after(log, pointer.end_offset.max(local_log_start_offset))
    };
    PartitionStatus {
        topic_id: partition.key.0,
        topic_partition: log.topic_partition().clone(),
        log_start_offset: log.log_start_offset(),
        local_log_start_offset,
        remote_end_offset: pointer.end_offset,
        log_end_offset: log.log_end_offset(),
        remote_bytes: pointer.size_bytes,
        lag_bytes,
        lag_segments,
        waiting,
        is_unavailable: last_error.is_some() && !log.is_hung() && !partition.is_active(),
        last_error,
    }
}
