//! Decides whether the records that the source has compacted may include the tombstone or the marker of a local record.
//!
//! The source keeps those for `delete.retention.ms` after it has first cleaned them. That happened after the local
//! record was copied, and after the log was last complete. The timestamps of records prove nothing, because producers
//! choose them. A gap counts whatever the cleanup policy is, because compaction may have been enabled only for a time.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_client::cluster::{Broker, ClusterError};
use broker_client::configs::{self, ConfigTarget};
use node_common::clock::trust::agree;
use storage::ClockReading;
use tokio::time::Instant;

use super::leader::{Assignment, Leader, Problem};
use super::position::Accepted;
use crate::delete_retention::{self, KEY};

/// How long a value that a fetch task has read applies to later responses. It is below the interval of the sync task.
const DESCRIBED_AGE_MAX: Duration = Duration::from_secs(1);

/// Reads `delete.retention.ms` for the partitions whose response has a gap, because the sync task may not have reached
/// the source since an interruption. It interrupts those whose value is unavailable.
pub(super) async fn describe(
    broker: &Broker,
    mut with_gap: Vec<&Assignment>,
) -> Result<(), ClusterError> {
    let now = Instant::now();
    with_gap.retain(|assignment| {
        let described = assignment.leader.status.lock().described_retention;
        described.is_none_or(|(at, _)| now - at > DESCRIBED_AGE_MAX)
    });
    if with_gap.is_empty() {
        return Ok(());
    }
    let topics: BTreeSet<&str> = with_gap.iter().map(|it| it.leader.topic()).collect();
    let topics: Vec<_> = topics.into_iter().map(|it| ConfigTarget::Topic(it.to_owned())).collect();
    let described = configs::read(broker.call(&configs::request(&topics, Some(&[KEY]))).await?);
    for assignment in with_gap {
        let result = described.get(assignment.leader.topic()).map(Result::as_ref);
        if let Some(ms) = result.and_then(|it| delete_retention::value(it.ok()?)) {
            assignment.leader.status.lock().described_retention = Some((now, ms));
            continue;
        }
        let error =
            result.and_then(Result::err).map_or("it is missing".into(), ToString::to_string);
        assignment.interrupt(Problem::Retriable(format!(
            "cannot read {KEY} on the source, which needs DescribeConfigs on the topic: {error}"
        )));
    }
    Ok(())
}

/// Returns the lowest `delete.retention.ms` that the metadata has recorded for the last `behind_ms`.
pub(super) fn recorded_retention_ms(leader: &Leader, behind_ms: i64) -> Option<i64> {
    let node = &leader.shared.node;
    let retention = node.image().mirrors.topic(&leader.partition.topic_id())?.delete_retention?;
    Some(retention.lowest_since(node.clock.read().earliest_ms.saturating_sub(behind_ms)))
}

/// Returns the least and the greatest possible age of a checkpoint that a leader has had for `led_ms`. They differ only if
/// the local clock is suspect, or if the checkpoint is from a clock that was ahead of it.
fn checkpoint_ages_ms(checkpoint_ms: i64, led_ms: i64, now: ClockReading) -> [i64; 2] {
    let [least, most] = [now.earliest_ms, now.latest_ms].map(|it| it.saturating_sub(checkpoint_ms));
    let most = if most < led_ms && !agree(most, led_ms) { i64::MAX } else { most };
    [least, most].map(|age_ms| age_ms.max(led_ms))
}

/// Fails if the response may lack a tombstone or a marker that the local log needs. [`describe`] must precede it.
pub(super) fn check(leader: &Leader, accepted: &Accepted) -> Result<(), Problem> {
    let offset = accepted.offsets.start;
    if !accepted.has_gap || accepted.removal_offset.is_some_and(|end| end <= offset) {
        return Ok(());
    }
    let status = leader.status.lock();
    let complete_at = status.complete_at;
    let is_initial_copy = status.is_initial_copy;
    let described_ms = status.described_retention.map_or(0, |(_, ms)| ms);
    drop(status);
    let elapsed_ms = |at: Instant| at.elapsed().as_millis() as i64;
    let observed_ms = complete_at.map_or(i64::MAX, elapsed_ms);
    let now = leader.shared.node.clock.read();
    let ages_ms = checkpoint_ages_ms(leader.complete_at_ms, elapsed_ms(leader.elected_at), now);
    let [certain, possible] = ages_ms.map(|age_ms| {
        let behind_ms = observed_ms.min(age_ms);
        let retention_ms =
            recorded_retention_ms(leader, behind_ms).unwrap_or(i64::MAX).min(described_ms);
        (behind_ms > retention_ms).then_some((behind_ms, retention_ms))
    });
    // The initial copy also passes old tombstones, whose keys were gone before it began.
    let removed_to = accepted.removal_offset.filter(|_| !is_initial_copy);
    Err(match (certain, removed_to, possible) {
        (Some((behind_ms, retention_ms)), ..) => Problem::Fatal(format!(
            "the mirror is up to {behind_ms} ms behind, more than delete.retention.ms={retention_ms}, which is the source's lowest value in that time, and the source has compacted its log after offset {offset}, so tombstones or transaction markers may be missing. Raise that config on the source before you copy the topic again"
        )),
        (_, Some(end), _) => Problem::Fatal(format!(
            "the source has removed tombstones or transaction markers between offsets {offset} and {end} before they were mirrored"
        )),
        (.., Some((_, retention_ms))) => Problem::Retriable(format!(
            "the source has compacted its log after offset {offset}, and a suspect clock hides whether the mirror is more than delete.retention.ms={retention_ms} behind; run barnabas doctor, and correct any wrong clock"
        )),
        (None, None, None) => return Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspect_clock_or_a_checkpoint_in_the_future_widens_the_age() {
        let hour_ms = 3_600_000;
        let now = ClockReading::from(10 * hour_ms);
        let ages = |checkpoint, now| checkpoint_ages_ms(checkpoint * hour_ms, 5, now);
        assert_eq!(ages(9, now), [hour_ms; 2]);
        assert_eq!(ages(10, now), [5; 2]);
        assert_eq!(ages(8, ClockReading { earliest_ms: 8 * hour_ms, ..now }), [5, 2 * hour_ms]);
        assert_eq!(ages(11, ClockReading { latest_ms: 12 * hour_ms, ..now }), [5, hour_ms]);
        assert_eq!(ages(11, now), [5, i64::MAX]);
    }
}
