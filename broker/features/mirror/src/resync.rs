//! Mirrors writable topics again, which discards their records after the latest cutover. The leaders truncate the logs.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api::call;
use broker_client::json_api::mirror::{
    MirrorRequest, PartitionCutover, PeerRequest, ResyncedTopic, Selection, TopicCutover,
    Truncation,
};
use broker_replication::copying::CopyingLeader;
use controller::command::{MirrorChange, MirrorTopicChange, TruncatePartition, TruncateTopic};
use controller::features::mirror::image::{CutoverPoint, Mirror, MirrorState};
use controller::image::topics::TopicImage;
use controller::{ApiError, MetadataImage};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, Uuid};

use crate::context::{Context, source_error};
use crate::local::{LocalTopic, cutover_points, has_cutover};
use crate::selection::{Matcher, check_schedules};
use crate::topics::SourceTopics;
use crate::{cutover, rewind};

/// Returns the topics that are or were mirrored from a cluster.
pub(crate) fn taken_over_from(image: &MetadataImage, cluster_id: &str) -> Vec<TopicCutover> {
    let mirrors = image.mirrors.by_name.values().filter(|it| *it.source_cluster_id == *cluster_id);
    let topics = mirrors.flat_map(|mirror| LocalTopic::all(image, &mirror.name));
    let describe = |local: LocalTopic<'_>| TopicCutover {
        topic: local.name().to_owned(),
        topic_id: local.topic.id.to_string(),
        source_topic_id: local.mirrored.source_topic_id.to_string(),
        is_writable: local.mirrored.state == MirrorState::Writable,
        cutover_ms: local.mirrored.cutover_ms,
        partitions: cutover_points(image, local.topic.id),
    };
    topics.map(describe).collect()
}

/// Handles [`PeerRequest::PlanTruncations`].
pub(crate) async fn plan_truncations(
    context: &Context,
    topics: &BTreeMap<String, Vec<PartitionCutover>>,
) -> Result<Vec<(String, Truncation)>, ApiError> {
    // A leader that has not seen the new state could still append.
    let image = context.latest_image().await?;
    let mut planned = Vec::new();
    for (name, points) in topics {
        let Some(topic) = image.topics.by_name(name) else { continue };
        for (partition, registration) in topic.numbered_partitions() {
            let point = truncation_target(points, partition, false).point;
            if let Some(replica) = context.replicas.partition(&topic.name, partition)
                && let Some((Offset(offset), Offset(end_offset))) =
                    CopyingLeader::new(&replica, registration.leader_epoch).plan_truncation(point)
            {
                let log = replica.log();
                let local = log.as_ref().map_or(Offset::ZERO, |log| log.removal_offset());
                // Remote compaction does not record which tombstones it has removed.
                let remote = image.tier.pointer((topic.id, partition)).first_dirty_offset;
                let removal_offset = local.max(remote).0;
                let is_compacted_locally = log.is_some_and(|log| {
                    let has_compacted = log.first_dirty_offset() > Some(Offset::ZERO);
                    (log.config().cleanup_policy.compact || has_compacted) && !log.is_tiered()
                });
                let range = Truncation {
                    partition,
                    offset,
                    end_offset,
                    removal_offset,
                    is_compacted_locally,
                };
                planned.push((name.clone(), range));
            }
        }
    }
    Ok(planned)
}

/// The offsets that the source lacks, as the leaders report them, by topic name and partition.
pub(crate) struct Ranges(BTreeMap<(String, i32), Truncation>);

impl Ranges {
    /// Asks the leaders for the offsets after the cutover points of each topic.
    pub(crate) async fn read(
        context: &Context,
        topics: BTreeMap<String, Vec<PartitionCutover>>,
    ) -> Self {
        let ranges: Vec<(String, Truncation)> =
            context.gather(PeerRequest::PlanTruncations { topics }).await;
        Self(ranges.into_iter().map(|(name, range)| ((name, range.partition), range)).collect())
    }

    /// Returns the range of each partition in index order, or the reason why one is unknown.
    pub(crate) fn of(&self, topic: &TopicImage) -> Result<Vec<Truncation>, String> {
        let name = &topic.name;
        let range = |index| {
            let range = self.0.get(&(name.to_string(), index)).cloned();
            range.ok_or_else(|| {
                format!("partition {name}-{index} has no available leader; retry when it has")
            })
        };
        (0..topic.partition_count()).map(range).collect()
    }
}

/// The latest cutover between a writable topic and the source's topic of the same name.
struct CommonPrefix {
    source_topic_id: Uuid,
    points: Vec<PartitionCutover>,
    /// See [`TruncateTopic::complete_at_ms`].
    complete_at_ms: i64,
    /// Whether the source took the topic over from this cluster, as opposed to the reverse.
    is_failback: bool,
}

impl CommonPrefix {
    /// Returns the point to which a resync truncates a partition.
    ///
    /// The two clusters can have ended the transactions that were open at a failover differently, and compaction has then
    /// applied the wrong outcome to records below the cutover point. These transactions are therefore copied again.
    fn target(&self, range: &Truncation) -> TruncatePartition {
        let point = point_of(&self.points, range.partition).filter(|_| range.is_compacted_locally);
        let mut target = truncation_target(&self.points, range.partition, self.is_failback);
        target.point.end_offset =
            Offset(point.map_or(range.offset, |it| it.last_stable_offset.min(range.offset)));
        target
    }

    /// Returns [`TruncateTopic::complete_at_ms`]. It is zero if this cluster has also lost records from before the cutover.
    fn complete_at_ms(&self, ranges: &[Truncation]) -> i64 {
        let has_lost = |range: &Truncation| {
            point_of(&self.points, range.partition)
                .is_some_and(|it| (1..it.offset).contains(&range.offset))
        };
        if ranges.iter().any(has_lost) { 0 } else { self.complete_at_ms }
    }
}

/// Truncates writable topics to their latest cutover and mirrors them again. Returns the records that this discards.
pub(crate) async fn resync(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    dry_run: bool,
    confirmed: Option<(usize, i64)>,
) -> Result<Vec<ResyncedTopic>, ApiError> {
    let source = &context.sources.connect(&mirror.name, Some(&*mirror.source_cluster_id)).await?;
    let (started, topics) = plan(context, mirror, selection, source).await?;
    check_confirmed(&started, confirmed)?;
    let ids: BTreeSet<Uuid> = topics.iter().map(|topic| topic.topic_id).collect();
    let blocks: Vec<_> = topics.iter().cloned().map(MirrorChange::Block).collect();
    // These checks are repeated once the clients are blocked. Here they keep a mistaken request from interrupting them.
    let check = async {
        context.validate(blocks.clone()).await?;
        rewind::prepare(context, &topics, true).await
    };
    if dry_run {
        return check.await.map(|()| started);
    }
    let truncate = async {
        // A failure also ends an interrupted attempt, during which no transaction can complete.
        check.await?;
        context.submit_all(blocks.clone()).await?;
        let (started, topics) = plan(context, mirror, selection, source).await?;
        check_confirmed(&started, confirmed)?;
        rewind::prepare(context, &topics, false).await?;
        context.submit_all(topics.into_iter().map(MirrorChange::Truncate).collect()).await?;
        Ok::<_, ApiError>(started)
    };
    let result = Box::pin(truncate).await;
    cancel(context, &ids).await?;
    let started = result?;
    fail_cycles(context, mirror, source).await?;
    cutover::lift(context, &mirror.name, selection, Vec::new(), ErrorCode::InvalidRequest).await?;
    Ok(started)
}

/// Makes those of the topics writable whose truncation has not begun.
async fn cancel(context: &Context, ids: &BTreeSet<Uuid>) -> Result<(), ApiError> {
    let image = context.latest_image().await?;
    let mut changes = Vec::new();
    for &topic_id in ids {
        if let Some(topic) = image.mirrors.topic(&topic_id)
            && topic.state == MirrorState::Blocked
        {
            let change = MirrorTopicChange::CancelResync;
            changes.push(MirrorChange::Topic { topic_id, state_epoch: topic.state_epoch, change });
        }
    }
    context.submit_all(changes).await
}

/// Returns the records that a resync would discard now, and its requests to the controller.
async fn plan(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    source: &Cluster,
) -> Result<(Vec<ResyncedTopic>, Vec<TruncateTopic>), ApiError> {
    let image = context.latest_image().await?;
    let remote = remote_cutovers(source, &image).await?;
    let prefixes = select_prefixes(&image, mirror, selection, &remote)?;
    let listed = SourceTopics::read(source, None).await?;
    let points = prefixes.iter().map(|(topic, it)| (topic.name.to_string(), it.points.clone()));
    let ranges = Ranges::read(context, points.collect()).await;
    decide(&image, mirror, &prefixes, &listed, &ranges)
}

/// Derives the result of [`plan`] from the state of both clusters.
fn decide(
    image: &MetadataImage,
    mirror: &Mirror,
    prefixes: &[(&TopicImage, CommonPrefix)],
    listed: &SourceTopics,
    ranges: &Ranges,
) -> Result<(Vec<ResyncedTopic>, Vec<TruncateTopic>), ApiError> {
    let mut started = Vec::new();
    let mut changes = Vec::new();
    for (topic, prefix) in prefixes {
        let name = &*topic.name;
        let reject = |reason: String| ApiError::invalid(format!("topic {name}: {reason}"));
        let available = listed.get(name, prefix.source_topic_id).map_err(reject)?.partitions.len();
        if available < topic.partitions().len() {
            return Err(reject(format!(
                "it has {} partitions, but only {available} on the source; add the others there",
                topic.partition_count()
            )));
        }
        let mut truncations = ranges.of(topic).map_err(ApiError::invalid)?;
        changes.push(TruncateTopic {
            mirror: mirror.name.clone(),
            topic_id: topic.id,
            state_epoch: image.mirrors.topic(&topic.id).map(|it| it.state_epoch),
            source_topic_id: prefix.source_topic_id,
            complete_at_ms: prefix.complete_at_ms(&truncations),
            partitions: truncations.iter().map(|range| prefix.target(range)).collect(),
        });
        truncations.retain(|range| range.offset < range.end_offset);
        started.push(ResyncedTopic { topic: name.to_owned(), truncations });
    }
    Ok((started, changes))
}

async fn remote_cutovers(
    source: &Cluster,
    image: &MetadataImage,
) -> Result<Vec<TopicCutover>, ApiError> {
    let source_cluster_id = image.cluster_id.as_deref().unwrap_or_default().to_owned();
    match call(source, SendTo::Any, &MirrorRequest::Cutovers { source_cluster_id }).await {
        Err(ClusterError::Unsupported { .. }) => Ok(Vec::new()),
        result => result.map_err(source_error),
    }
}

fn check_confirmed(
    plan: &[ResyncedTopic],
    confirmed: Option<(usize, i64)>,
) -> Result<(), ApiError> {
    let actual = ResyncedTopic::totals(plan);
    let Some((topics, offsets)) = confirmed.filter(|it| *it != actual) else { return Ok(()) };
    Err(ApiError::invalid(format!(
        "discarding {offsets} offset(s) of {topics} topic(s) was confirmed, but there are now {} offset(s) of {} \
         topic(s); stop the producers of this cluster, and repeat the command",
        actual.1, actual.0
    )))
}

/// Fails the topics that both clusters have resynced at the same time. They would raise each other's epochs forever.
async fn fail_cycles(context: &Context, mirror: &Mirror, source: &Cluster) -> Result<(), ApiError> {
    let remote = remote_cutovers(source, &context.node.image()).await?;
    let image = context.node.image();
    let mut changes = Vec::new();
    let copied: BTreeSet<&String> =
        remote.iter().filter(|it| !it.is_writable).map(|it| &it.source_topic_id).collect();
    for local in LocalTopic::all(&image, &mirror.name) {
        if local.mirrored.state.is_copying() && copied.contains(&local.topic.id.to_string()) {
            let reason =
                "both clusters mirror the topic from each other; fail it over in one of them";
            changes.push(local.change(MirrorTopicChange::Fail(reason.into())));
        }
    }
    context.submit_all(changes).await
}

fn select_prefixes<'a>(
    image: &'a MetadataImage,
    mirror: &Mirror,
    selection: &Selection,
    remote: &[TopicCutover],
) -> Result<Vec<(&'a TopicImage, CommonPrefix)>, ApiError> {
    let mut prefixes: BTreeMap<&str, (&TopicImage, CommonPrefix)> = BTreeMap::new();
    for (topic_id, mirrored) in image.mirrors.topics_of(&mirror.name) {
        let Some(topic) = image.topics.by_id(&topic_id).filter(|_| has_cutover(image, topic_id))
        else {
            continue;
        };
        let prefix = CommonPrefix {
            source_topic_id: mirrored.source_topic_id,
            points: cutover_points(image, topic_id),
            complete_at_ms: if mirrored.is_forced {
                mirrored.complete_at_ms
            } else {
                mirrored.cutover_ms
            },
            is_failback: false,
        };
        prefixes.insert(&topic.name, (topic, prefix));
    }
    let in_mirror = Matcher::of(&mirror.topics)?;
    for cutover in remote.iter().filter(|cutover| in_mirror.matches_topic(&cutover.topic)) {
        if let Some(topic) = image.topics.by_name(&cutover.topic)
            && topic.id.to_string() == cutover.source_topic_id
            && let Ok(source_topic_id) = cutover.topic_id.parse()
            && is_later(&cutover.partitions, &cutover_points(image, topic.id))
        {
            let prefix = CommonPrefix {
                source_topic_id,
                points: cutover.partitions.clone(),
                complete_at_ms: cutover.cutover_ms,
                is_failback: true,
            };
            prefixes.insert(&topic.name, (topic, prefix));
        }
    }
    prefixes.retain(|_, (topic, _)| {
        let read_only = image.mirrors.read_only(&topic.id);
        read_only.is_none_or(|it| matches!(it.state, MirrorState::Blocked | MirrorState::Returned))
    });
    let matcher = Matcher::of(selection)?;
    check_schedules(image, &prefixes.keys().copied().collect(), &matcher)?;
    prefixes.retain(|name, _| matcher.matches(name));
    if let Some(copy) =
        remote.iter().find(|it| !it.is_writable && prefixes.contains_key(&*it.topic))
    {
        return Err(ApiError::invalid(format!(
            "the source still mirrors topic {} from this cluster; complete its promotion or failover there, or \
             select other topics",
            copy.topic
        )));
    }
    if prefixes.is_empty() {
        return Err(ApiError::invalid(
            "no selected topic is writable and has a cutover point in this cluster or in the source; complete the \
             promotion or failover first, or delete the topics in this cluster to mirror them from the beginning",
        ));
    }
    Ok(prefixes.into_values().collect())
}

/// Compares two cutovers of a topic. Each one has higher epochs than the cluster that it was mirrored from.
fn is_later(a: &[PartitionCutover], b: &[PartitionCutover]) -> bool {
    a.first().map(|it| it.first_local_epoch) > b.first().map(|it| it.first_local_epoch)
}

fn point_of(points: &[PartitionCutover], index: i32) -> Option<&PartitionCutover> {
    points.get(points.binary_search_by_key(&index, |point| point.partition).ok()?)
}

fn truncation_target(
    points: &[PartitionCutover],
    index: i32,
    is_failback: bool,
) -> TruncatePartition {
    // A partition that was added after the cutover has nothing in common with the source's.
    let (offset, epoch, first_epoch) = point_of(points, index)
        .map_or((0, -1, 0), |point| (point.offset, point.epoch, point.first_local_epoch));
    let last_epoch = (epoch >= 0).then_some(LeaderEpoch(epoch));
    TruncatePartition {
        point: CutoverPoint { end_offset: Offset(offset), last_epoch },
        source_first_epoch: is_failback.then_some(LeaderEpoch(first_epoch)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cutover(first_local_epoch: i32) -> [PartitionCutover; 1] {
        [PartitionCutover { offset: 7, epoch: 3, first_local_epoch, ..Default::default() }]
    }

    #[test]
    fn records_and_topics_that_appear_after_the_confirmation_are_not_discarded() {
        let truncations = vec![Truncation { offset: 7, end_offset: 10, ..Default::default() }];
        let plan = [ResyncedTopic { topic: "a".into(), truncations }, ResyncedTopic::default()];
        let accepted = [(2, 3), (2, 2), (1, 3)].map(|it| check_confirmed(&plan, Some(it)).is_ok());
        assert_eq!(accepted, [true, false, false]);
    }

    /// A failover at offset 7, which has aborted a transaction that began at offset 4.
    fn failover(is_failback: bool) -> CommonPrefix {
        let points =
            cutover(1001).map(|it| PartitionCutover { last_stable_offset: 4, ..it }).to_vec();
        CommonPrefix { source_topic_id: Uuid::ZERO, points, complete_at_ms: 500, is_failback }
    }

    #[test]
    fn only_a_compacted_log_is_truncated_to_its_aborted_transactions() {
        for (offset, is_compacted_locally, expected) in
            [(7, false, 7), (7, true, 4), (5, false, 5), (2, true, 2)]
        {
            let range = Truncation { offset, is_compacted_locally, ..Default::default() };
            assert_eq!(
                failover(true).target(&range).point.end_offset,
                Offset(expected),
                "{range:?}"
            );
        }
    }

    #[test]
    fn only_a_failback_names_the_first_epoch_of_the_source() {
        let epoch =
            |is_failback| failover(is_failback).target(&Truncation::default()).source_first_epoch;
        assert_eq!([true, false].map(epoch), [Some(LeaderEpoch(1001)), None]);
    }

    #[test]
    fn a_log_that_ends_before_its_cutover_point_is_incomplete_unless_it_is_empty() {
        for (partition, offset, expected) in [(0, 7, 500), (0, 6, 0), (0, 0, 500), (1, 0, 500)] {
            let ranges = [Truncation { partition, offset, ..Default::default() }];
            assert_eq!(failover(true).complete_at_ms(&ranges), expected, "{ranges:?}");
        }
    }

    #[test]
    fn the_cutover_with_the_higher_epoch_is_the_later_one() {
        assert!(is_later(&cutover(1001), &[]));
        assert!(is_later(&cutover(2002), &cutover(1001)));
        assert!(!is_later(&cutover(1001), &cutover(2002)));
        assert!(!is_later(&[], &[]));
    }

    #[test]
    fn a_partition_that_was_added_after_the_cutover_is_emptied() {
        let [old, added] = [0, 1].map(|index| truncation_target(&cutover(1001), index, true).point);
        assert_eq!((old.end_offset, old.last_epoch), (Offset(7), Some(LeaderEpoch(3))));
        assert_eq!((added.end_offset, added.last_epoch), (Offset(0), None));
    }
}
