//! Finds the partitions whose uploads are held back without an error, for the status.

use std::collections::BTreeMap;
use std::time::Duration;

use controller::features::tier::image::ManifestPointer;
use protocol_codec::Offset;
use storage::tiering;
use tokio::time::Instant;

use super::job::{must_await_followers, next_offset};
use crate::PartitionKey;
use crate::leadership::LedPartition;

/// The time for which an upload may be held back in normal operation, by replication or a short transaction.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// The partitions that were held back in the last scan.
#[derive(Debug, Default)]
pub(crate) struct Waiting(BTreeMap<PartitionKey, Wait>);

#[derive(Clone, Copy, Debug)]
struct Wait {
    end_offset: Offset,
    since: Instant,
    seen: Instant,
    cause: &'static str,
}

impl Waiting {
    /// Replaces the contents with the result of a scan. The flag of a partition is whether it has a job.
    pub(super) fn update<'a>(
        &mut self,
        partitions: impl Iterator<Item = (&'a LedPartition, ManifestPointer, bool)>,
    ) {
        let now = Instant::now();
        let waits = partitions.filter_map(|(partition, pointer, is_busy)| {
            let cause = cause(partition, &pointer, is_busy)?;
            let end_offset = pointer.end_offset;
            let previous = self.0.get(&partition.key).filter(|it| it.end_offset == end_offset);
            let since = previous.map_or(now, |wait| wait.since);
            Some((partition.key, Wait { end_offset, since, seen: now, cause }))
        });
        self.0 = waits.collect();
    }

    /// Returns the cause if a partition has been waiting at `end_offset` for some time.
    pub(crate) fn get(&self, key: PartitionKey, end_offset: Offset) -> Option<&'static str> {
        let wait = self.0.get(&key).filter(|wait| wait.end_offset == end_offset)?;
        (wait.seen - wait.since >= REPORT_AFTER).then_some(wait.cause)
    }
}

/// Returns the reason that a sealed segment is not being uploaded, unless the configs of its topic delay it.
fn cause(
    partition: &LedPartition,
    pointer: &ManifestPointer,
    is_busy: bool,
) -> Option<&'static str> {
    let log = &partition.log;
    let config = log.config();
    let from = next_offset(log, pointer);
    if config.remote_log_copy_disable || tiering::sealed_after(log, from).0 == 0 {
        return None;
    }
    let is_delayed = config.effective_copy_lag_ms() != 0 && config.effective_copy_lag_bytes() != 0;
    if !partition.is_active() {
        Some("its log directory is hung, or its log has yet to be reset")
    } else if must_await_followers(log, pointer) {
        Some(
            "a follower has not fetched from the leader yet. Start its broker, or remove it from the partition",
        )
    } else if tiering::uploadable_end(log) <= from || !(is_busy || is_delayed) {
        Some("a transaction is open, or the records are not yet replicated and fsynced")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use tokio::time::sleep;

    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test(start_paused = true)]
    async fn a_held_back_upload_is_reported_unless_the_topic_delays_it() {
        let broker = TestBroker::start(1, &[]).await;
        let waiting = || broker.tier.status().partitions[0].waiting;
        broker.configure(&[("remote.copy.lag.ms", "3600000"), ("remote.copy.lag.bytes", "-1")]);
        broker.append_segment(0, 3, b"value");
        sleep(REPORT_AFTER * 3).await;
        assert_eq!((waiting(), broker.tier.status().lag_segments), (None, 1));

        broker.configure(&[("remote.copy.lag.ms", "0")]);
        broker.wait_until_uploaded(0).await;
        // The log does not take the leader role in the new epoch.
        let image = broker.tier.image();
        let (topic_id, partition_id) = broker.key(0);
        let mut registration =
            (**image.topics.by_id(&topic_id).unwrap().partition(0).unwrap()).clone();
        registration.leader_epoch.0 += 1;
        broker.controller.append(&[MetadataRecord::Partition {
            topic_id,
            partition_id,
            registration,
        }]);
        broker.append_segment(0, 3, b"value");
        broker.wait_until("the wait is reported", || waiting().is_some()).await;
    }
}
