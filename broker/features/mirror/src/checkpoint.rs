//! Records in the metadata when each topic was last complete, so that a new leader knows how far it can be behind.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::PartitionProgress;
use controller::command::{MirrorChange, MirrorTopicChange};
use protocol_codec::Uuid;
use tokio::time::Instant;

use crate::context::{Context, LocalTopic, message};
use crate::promotion::SourceEnds;

/// Each round writes one metadata record per topic, with the time of the previous round.
const INTERVAL: Duration = Duration::from_secs(150);

/// The checkpoints of one mirror that wait for the copy.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    last_round: Option<Instant>,
    /// The source's end offsets, and the change to submit once they are copied, by local topic ID.
    pending: BTreeMap<Uuid, (Vec<i64>, MirrorChange)>,
}

impl Checkpoints {
    /// Runs a round if one is due. `ends` must have been requested at or after `at_ms`.
    pub(crate) async fn advance(
        &mut self,
        context: &Context,
        mirror: &str,
        topics: &[LocalTopic<'_>],
        ends: &SourceEnds,
        at_ms: i64,
    ) {
        if self.last_round.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        self.last_round = Some(Instant::now());
        let progress = context.progress(mirror).await;
        let (mut previous, mut changes) = (std::mem::take(&mut self.pending), Vec::new());
        for local in topics.iter().filter(|local| local.mirrored.state.is_fetching()) {
            let id = local.topic.id;
            let progress = progress.get(local.name()).map_or(&[][..], Vec::as_slice);
            let mut target = previous.remove(&id);
            changes.extend(target.take_if(|it| is_copied(&it.0, progress)).map(|it| it.1));
            let change = local.change(MirrorTopicChange::Checkpoint(at_ms));
            let target = target.or_else(|| Some((ends.offsets(id)?, change)));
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
