//! Watches the source's end offsets, to decide when a promotion is safe and to detect writes after it.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, check};
use broker_client::json_api::mirror::PartitionProgress;
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use controller::{ApiError, MetadataImage};
use protocol_codec::codes::offset_spec::LATEST;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::{TopicPartition, Uuid};
use tokio::time::Instant;

use crate::context::LocalTopic;
use crate::topics::SourceTopics;

/// How long the source's end offsets must be unchanged before a promotion that waits for an idle source.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// The time in which the lag must be copied and open transactions must end before a promotion begins.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

const LIST_OFFSETS_TIMEOUT: Duration = Duration::from_secs(10);

/// The latest observation of a source partition.
#[derive(Clone, Copy, Debug)]
struct End {
    offset: i64,
    leader_epoch: i32,
    /// The arrival of the first response with this offset.
    since: Instant,
    /// The time from `since` until the latest request was sent.
    unchanged_for: Duration,
}

/// The end offsets of a mirror's source topics, by local topic ID. They are observed all the time, so that the
/// promotion of a quiet topic does not wait for [`QUIET_PERIOD`].
#[derive(Debug, Default)]
pub(crate) struct SourceEnds(BTreeMap<Uuid, Result<Vec<End>, String>>);

impl SourceEnds {
    /// Reads the current end offsets of `topics`, and forgets all other topics.
    pub(crate) async fn observe(
        &mut self,
        source: &Cluster,
        topics: &[LocalTopic<'_>],
    ) -> Result<(), ApiError> {
        let sent = Instant::now();
        let names: Vec<&str> = topics.iter().map(|local| local.name()).collect();
        let listed = SourceTopics::read(source, Some(&names)).await?;
        let offsets = end_offsets(source, &listed, topics).await;
        let (previous, received) = (std::mem::take(&mut self.0), Instant::now());
        for local in topics {
            let previous = previous.get(&local.topic.id).and_then(|ends| ends.as_ref().ok());
            let ends = listed.get(local.name(), local.mirrored.source_topic_id).and_then(|topic| {
                let mut ends = Vec::new();
                for partition in &topic.partitions {
                    let id =
                        TopicPartition::new(local.topic.name.clone(), partition.partition_index);
                    let offset = *offsets.get(&id).ok_or_else(|| {
                        format!("the source's leader of {id} does not report its end offset")
                    })?;
                    let same = previous.and_then(|it| it.get(ends.len()));
                    let since =
                        same.filter(|it| it.offset == offset).map_or(received, |it| it.since);
                    let unchanged_for = sent.saturating_duration_since(since);
                    ends.push(End {
                        offset,
                        leader_epoch: partition.leader_epoch,
                        since,
                        unchanged_for,
                    });
                }
                Ok(ends)
            });
            self.0.insert(local.topic.id, ends);
        }
        Ok(())
    }

    /// Returns the end offsets of a topic in index order, if the latest observation has all of them.
    pub(crate) fn offsets(&self, topic_id: Uuid) -> Option<Vec<i64>> {
        Some(self.0.get(&topic_id)?.as_ref().ok()?.iter().map(|end| end.offset).collect())
    }

    /// Returns the unmet condition of each topic of a promotion, or an empty map if all can be promoted.
    pub(crate) fn blockers(
        &self,
        draining: &[LocalTopic<'_>],
        progress: &BTreeMap<String, Vec<PartitionProgress>>,
    ) -> BTreeMap<String, String> {
        let mut promotions = draining.iter().filter_map(|local| local.mirrored.promotion);
        let waits_for_idle = promotions.any(|it| it.waits_for_idle);
        self.reasons(draining, progress, &|end, progress| blocker(end, progress, waits_for_idle))
    }

    /// Returns a reason for each topic that lacks an observed record, or the end of that record's transaction.
    pub(crate) fn refusals(
        &self,
        topics: &[LocalTopic<'_>],
        progress: &BTreeMap<String, Vec<PartitionProgress>>,
    ) -> BTreeMap<String, String> {
        self.reasons(topics, progress, &refusal)
    }

    fn reasons(
        &self,
        topics: &[LocalTopic<'_>],
        progress: &BTreeMap<String, Vec<PartitionProgress>>,
        rule: &dyn Fn(&End, &PartitionProgress) -> Option<String>,
    ) -> BTreeMap<String, String> {
        let mut blockers = BTreeMap::new();
        for local in topics {
            let progress = progress.get(local.name()).map_or(&[][..], Vec::as_slice);
            let reason = match self.0.get(&local.topic.id) {
                None => Some("the source's end offsets are not known yet".to_owned()),
                Some(Err(reason)) => Some(reason.clone()),
                Some(Ok(ends)) if ends.len() != local.topic.partitions().len() => Some(format!(
                    "the source topic has {} partitions, but the mirror topic has {}",
                    ends.len(),
                    local.topic.partition_count()
                )),
                Some(Ok(ends)) => (0_i32..).zip(ends).find_map(|(index, end)| {
                    let position = progress.binary_search_by_key(&index, |it| it.partition).ok();
                    let reason = match position.and_then(|at| progress.get(at)) {
                        None => "has no available leader in this cluster".to_owned(),
                        Some(PartitionProgress { error: Some(error), .. }) => {
                            format!("is not being copied: {error}")
                        }
                        Some(progress) => rule(end, progress)?,
                    };
                    Some(format!("partition {}-{index} {reason}", local.name()))
                }),
            };
            blockers.extend(reason.map(|reason| (local.name().to_owned(), reason)));
        }
        blockers
    }

    /// Returns the number of offsets that the source has beyond the cutover points of a stopped topic, or `None` if the
    /// source did not report them.
    pub(crate) fn after_cutover(&self, image: &MetadataImage, topic_id: Uuid) -> Option<i64> {
        let mut total = 0_i64;
        for (index, end) in (0_i32..).zip(self.0.get(&topic_id)?.as_ref().ok()?) {
            let partition = image.mirrors.partition((topic_id, index));
            // Only a failback raises the source's epoch that far. Its new records are then copies of this cluster's.
            if partition
                .and_then(|it| it.first_local_epoch)
                .is_some_and(|it| end.leader_epoch > it.0)
            {
                return Some(0);
            }
            let cutover = partition.and_then(|it| it.cutover.as_ref());
            let copied = cutover.map_or(0, |cutover| cutover.point.end_offset.0);
            let copied = partition.and_then(|it| it.repaired_to).map_or(copied, |offset| offset.0);
            total = total.saturating_add(end.offset.saturating_sub(copied).max(0));
        }
        Some(total)
    }
}

/// Returns the log end offsets of the source's partitions whose leaders report them. The high watermark would omit
/// records that were acknowledged with `acks=1`.
async fn end_offsets(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[LocalTopic<'_>],
) -> BTreeMap<TopicPartition, i64> {
    let mut queries = OffsetQueries::new();
    for local in topics {
        let Ok(topic) = listed.get(local.name(), local.mirrored.source_topic_id) else { continue };
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            let id = TopicPartition::new(local.topic.name.clone(), partition.partition_index);
            queries.entry(partition.leader_id).or_default().push((id, LATEST));
        }
    }
    let mut requests = Vec::new();
    for (leader, led) in &queries {
        let mut request = list_offsets::request(led, Isolation::ReadUncommitted);
        request.replica_id = DEBUGGING_CONSUMER;
        // With the epoch, a broker that has missed an election rejects the request instead of returning an old offset.
        for topic in &mut request.topics {
            let Ok(known) = listed.get(&topic.name, Uuid::ZERO) else { continue };
            for entry in &mut topic.partitions {
                let index = usize::try_from(entry.partition_index).ok();
                let partition = index.and_then(|index| known.partitions.get(index));
                entry.current_leader_epoch = partition.map_or(-1, |it| it.leader_epoch);
            }
        }
        requests.push((*leader, request));
    }
    let mut offsets = BTreeMap::new();
    for (_, response) in source.send_to_each_within(requests, LIST_OFFSETS_TIMEOUT).await {
        for topic in response.map(|response| response.topics).unwrap_or_default() {
            for entry in topic.partitions.iter().filter(|it| check(it.error_code, None).is_ok()) {
                offsets
                    .insert(TopicPartition::new(&*topic.name, entry.partition_index), entry.offset);
            }
        }
    }
    offsets
}

/// Returns why a promotion of a partition cannot begin, as a phrase that follows its name.
fn refusal(end: &End, progress: &PartitionProgress) -> Option<String> {
    let (copied, stable) = (progress.high_watermark, progress.last_stable_offset);
    let seconds = CATCH_UP_TIMEOUT.as_secs();
    Some(if copied < end.offset {
        let lag = end.offset.saturating_sub(copied);
        format!("is still {lag} offset(s) behind after {seconds} s; run `barnabas mirror wait`")
    } else if progress.source_end_offset.is_none() {
        "has not been compared with the source by its current leader yet".to_owned()
    } else if stable < end.offset {
        format!(
            "has a transaction at offset {stable} that has been open for more than {seconds} s; complete or abort it \
             on the source"
        )
    } else {
        return None;
    })
}

/// Returns why a partition cannot be promoted, as a phrase that follows its name.
fn blocker(end: &End, progress: &PartitionProgress, waits_for_idle: bool) -> Option<String> {
    let (copied, stable) = (progress.high_watermark, progress.last_stable_offset);
    Some(if waits_for_idle && end.unchanged_for < QUIET_PERIOD {
        let seconds = QUIET_PERIOD.as_secs();
        format!("has not been idle on the source for {seconds} s; stop its producers there")
    } else if copied != end.offset {
        format!("is copied up to offset {copied}, but ends at {} on the source", end.offset)
    } else if progress.source_end_offset != Some(end.offset) {
        "has not been compared with the source by its current leader yet".to_owned()
    } else if Some(progress.log_start_offset) < progress.source_start_offset {
        "still has records that the source has deleted".to_owned()
    } else if stable < copied {
        format!("has an open transaction at offset {stable}; complete or abort it on the source")
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quiet_complete_and_validated_partition_is_promoted() {
        let end =
            End { offset: 9, leader_epoch: 0, since: Instant::now(), unchanged_for: QUIET_PERIOD };
        let ready = || PartitionProgress {
            high_watermark: 9,
            last_stable_offset: 9,
            source_end_offset: Some(9),
            ..Default::default()
        };
        assert_eq!(blocker(&end, &ready(), true), None);
        let busy = End { unchanged_for: Duration::from_secs(2), ..end };
        assert!(blocker(&busy, &ready(), true).unwrap().contains("stop its producers"));
        assert_eq!(blocker(&busy, &ready(), false), None);
        for (progress, expected) in [
            (PartitionProgress { high_watermark: 8, ..ready() }, "up to offset 8"),
            (PartitionProgress { high_watermark: 10, ..ready() }, "up to offset 10"),
            (PartitionProgress { last_stable_offset: 4, ..ready() }, "transaction at offset 4"),
            (PartitionProgress { source_end_offset: None, ..ready() }, "not been compared"),
            (PartitionProgress { source_start_offset: Some(1), ..ready() }, "has deleted"),
        ] {
            assert!(blocker(&end, &progress, false).unwrap().contains(expected), "{expected}");
        }
        let later = PartitionProgress { high_watermark: 12, ..ready() };
        assert_eq!(refusal(&end, &later), None, "a transaction that began later is tolerated");
    }
}
