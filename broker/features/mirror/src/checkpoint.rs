//! Records in the metadata when each topic was last complete, so that a new leader knows how far it can be behind.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::PartitionProgress;
use controller::command::{MirrorChange, MirrorTopicChange};
use controller::image::configs::ConfigResource;
use protocol_codec::Uuid;
use tokio::time::Instant;

use crate::context::{Context, message};
use crate::local::LocalTopic;

/// The bounds of the time between two rounds of a topic. A round writes a metadata record with the time of the previous one.
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(150);

/// The checkpoints of one mirror that wait for the copy.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// The time of the last round, by local topic ID.
    last_rounds: BTreeMap<Uuid, Instant>,
    /// The source's end offsets, and the change to submit once they are copied, by local topic ID.
    pending: BTreeMap<Uuid, (Vec<i64>, MirrorChange)>,
}

impl Checkpoints {
    /// Runs the rounds that are due. `ends` must have been requested at or after `at_ms`, which must be an
    /// [`earliest_ms`](storage::ClockReading::earliest_ms), because a time that is ahead would hide a missed tombstone.
    pub(crate) async fn advance(
        &mut self,
        context: &Context,
        mirror: &str,
        topics: &[LocalTopic<'_>],
        ends: &BTreeMap<Uuid, Vec<i64>>,
        at_ms: i64,
    ) {
        let image = context.node.image();
        let now = Instant::now();
        let is_fetching =
            |id: &Uuid| image.mirrors.topic(id).is_some_and(|topic| topic.state.is_fetching());
        self.last_rounds.retain(|id, _| is_fetching(id));
        self.pending.retain(|id, _| is_fetching(id));
        let mut due = Vec::new();
        for local in topics.iter().filter(|local| local.mirrored.state.is_fetching()) {
            let policy =
                image.configs.value(&ConfigResource::topic(local.name()), "cleanup.policy");
            let retention_ms = local.mirrored.delete_retention.map(|it| it.current_ms);
            let interval = if local.mirrored.is_initial_copy {
                INTERVAL_MIN
            } else {
                interval(policy.map_or("", |policy| policy), retention_ms)
            };
            if self.last_rounds.get(&local.topic.id).is_none_or(|at| now - *at >= interval) {
                self.last_rounds.insert(local.topic.id, now);
                due.push(*local);
            }
        }
        if due.is_empty() {
            return;
        }
        let progress = context.progress(mirror).await;
        let latest_ms = context.node.clock.read().latest_ms;
        let mut changes = Vec::new();
        for local in due {
            let id = local.topic.id;
            let progress = progress.get(local.name()).map_or(&[][..], Vec::as_slice);
            let mut target = self.pending.remove(&id);
            changes.extend(target.take_if(|it| is_copied(&it.0, progress)).map(|it| it.1));
            // A clock that is behind must not age the checkpoint, but one in the future is replaced.
            let known_ms = Some(local.mirrored.complete_at_ms).filter(|ms| *ms <= latest_ms);
            let change =
                local.change(MirrorTopicChange::Checkpoint(at_ms.max(known_ms.unwrap_or(0))));
            let target = target.or_else(|| Some((ends.get(&id)?.clone(), change)));
            self.pending.extend(target.map(|target| (id, target)));
        }
        if !changes.is_empty()
            && let Err(error) = context.submit_all(changes).await
        {
            let error = message(error);
            tracing::debug!(mirror, "Failed to record a checkpoint: {error}");
        }
    }
}

/// Returns the time between two rounds. A checkpoint is up to two rounds old, and a new leader fails a compacted topic
/// whose checkpoint is older than `delete.retention.ms`.
fn interval(cleanup_policy: &str, delete_retention_ms: Option<i64>) -> Duration {
    let is_compacted = cleanup_policy.contains("compact");
    match delete_retention_ms.map(i64::unsigned_abs) {
        Some(ms) if is_compacted => Duration::from_millis(ms / 4).clamp(INTERVAL_MIN, INTERVAL_MAX),
        _ => INTERVAL_MAX,
    }
}

fn is_copied(ends: &[i64], progress: &[PartitionProgress]) -> bool {
    ends.len() <= progress.len()
        && (0_i32..)
            .zip(ends)
            .zip(progress)
            .all(|((index, end), it)| it.partition == index && it.high_watermark >= *end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_retention_of_tombstones_shortens_the_interval() {
        for (policy, retention_ms, seconds) in [
            ("compact", 60_000, 15),
            ("compact,delete", 1, 5),
            ("compact", 86_400_000, 150),
            ("delete", 60_000, 150),
        ] {
            assert_eq!(
                interval(policy, Some(retention_ms)).as_secs(),
                seconds,
                "{policy} {retention_ms}"
            );
        }
    }

    #[test]
    fn a_checkpoint_waits_for_every_partition() {
        let at = |partition, high_watermark| PartitionProgress {
            partition,
            high_watermark,
            ..Default::default()
        };
        assert!(is_copied(&[5, 7], &[at(0, 5), at(1, 9), at(2, 0)]));
        assert!(!is_copied(&[5, 7], &[at(0, 5), at(1, 6)]));
        assert!(!is_copied(&[5, 7], &[at(0, 5), at(2, 9)]));
        assert!(!is_copied(&[5, 7], &[at(0, 5)]));
    }
}
