//! Begins promotions, failovers and failbacks. The partition leaders and the sync task complete them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api::call;
use broker_client::json_api::mirror::{
    MirrorRequest, PartitionCutover, PeerRequest, Safeguard, Selection, StartedCutover,
    StartedTopic, TopicCutover, Truncation,
};
use controller::command::{MirrorChange, MirrorTopicChange, TruncatePartition, TruncateTopic};
use controller::features::mirror::image::{Cutover, CutoverPoint, Mirror, MirrorState, Promotion};
use controller::image::topics::TopicImage;
use controller::{ApiError, MetadataImage};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, Uuid};
use tokio::time::{Instant, timeout_at};

use crate::context::{Context, LocalTopic, source_error};
use crate::selection::{Matcher, check_schedules, select};
use crate::sync::{has_cutover, may_retire_source};
use crate::topics::SourceTopics;
use crate::{fence, preflight, rewind};

/// An attempt fails if a topic changes its state at the same time.
const STOP_ATTEMPTS: usize = 3;

/// The checks of a promotion end before the CLI's default timeout, so that it does not begin after a reported failure.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

/// Begins a promotion, or a failover if there is no `safeguard`. The operator has confirmed that the `moved` groups have
/// moved.
pub(crate) async fn stop(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    safeguard: Option<Safeguard>,
    moved: &[String],
) -> Result<StartedCutover, ApiError> {
    let (mut attempts, mut moved_groups) = (0, BTreeSet::new());
    let deadline = Instant::now() + CHECK_TIMEOUT;
    loop {
        attempts += 1;
        let is_retried = |error: &ApiError| {
            error.code == ErrorCode::InvalidUpdateVersion && attempts < STOP_ATTEMPTS
        };
        let plan = match safeguard {
            None => plan_failover(context, mirror, selection),
            Some(safeguard) => {
                let plan = Box::pin(plan_promotion(context, mirror, selection, safeguard, moved));
                let plan = timeout_at(deadline, plan).await;
                plan.map_err(|_| {
                    refusal(format!(
                        "its checks did not complete within {CHECK_TIMEOUT:?}; run `barnabas mirror describe {}`, or \
                         promote fewer topics at a time",
                        mirror.name
                    ))
                })?
            }
        };
        let (started, changes) = match plan {
            Err(error) if is_retried(&error) => continue,
            plan => plan?,
        };
        // A failed attempt may have begun to drain some topics, whose groups the next one does not check again.
        moved_groups.extend(started.moved_groups);
        match context.submit_all(changes).await {
            Err(error) if is_retried(&error) => {}
            result => {
                let moved_groups = moved_groups.into_iter().collect();
                return result.map(|()| StartedCutover { moved_groups, ..started });
            }
        }
    }
}

fn refusal(reason: String) -> ApiError {
    ApiError::invalid(format!(
        "the promotion was refused, so do not move the clients yet: {reason}"
    ))
}

/// Returns a refusal, which is retried if one of the `checked` topics has changed its state in the meantime.
fn refusal_or_conflict(context: &Context, checked: &[LocalTopic<'_>], reason: String) -> ApiError {
    let (image, mut error) = (context.node.image(), refusal(reason));
    let has_changed = |local: &LocalTopic<'_>| {
        image.mirrors.topic(&local.topic.id).is_none_or(|now| now.state != local.mirrored.state)
    };
    if checked.iter().any(has_changed) {
        error.code = ErrorCode::InvalidUpdateVersion;
    }
    error
}

async fn connect(context: &Context, mirror: &Mirror) -> Result<Cluster, String> {
    let source = context.sources.open(&mirror.name, Some(&*mirror.source_cluster_id));
    source.cluster().await.map_err(|error| error.to_string())
}

/// Returns the selected topics, and the changes that begin their failover.
fn plan_failover(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
) -> Result<(StartedCutover, Vec<MirrorChange>), ApiError> {
    let image = context.node.image();
    let selected = select(&image, &mirror.name, selection, MirrorState::is_copying)?;
    let changes = selected.iter().filter_map(|local| match local.mirrored.state {
        MirrorState::CuttingOver | MirrorState::Writable => None,
        MirrorState::Blocked => Some(local.change(MirrorTopicChange::CancelResync)),
        MirrorState::Repairing | MirrorState::Returning | MirrorState::Returned => {
            Some(local.change(MirrorTopicChange::CancelTransfer))
        }
        _ => Some(local.change(MirrorTopicChange::Failover)),
    });
    Ok((started_cutover(&selected), changes.collect()))
}

fn started_cutover(selected: &[LocalTopic<'_>]) -> StartedCutover {
    let topics = selected.iter().map(|local| local.name().to_owned()).collect();
    let already_writable =
        selected.iter().filter(|it| it.mirrored.state == MirrorState::Writable).count();
    StartedCutover { topics, already_writable, moved_groups: Vec::new() }
}

/// Returns the selected topics, and the changes that begin their promotion if it can complete.
async fn plan_promotion(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    safeguard: Safeguard,
    moved: &[String],
) -> Result<(StartedCutover, Vec<MirrorChange>), ApiError> {
    let name = &mirror.name;
    let mut source = None;
    if !mirror.is_paused && !may_retire_source(&context.node.image(), name) {
        let matcher = Matcher::new(&selection.include, &selection.exclude)?;
        let source = source.insert(connect(context, mirror).await.map_err(refusal)?);
        preflight::sync(context, mirror, source, &matcher).await.map_err(refusal)?;
    }
    let image = context.node.image();
    let mut topics = select(&image, name, selection, MirrorState::is_copying)?;
    let mut started = started_cutover(&topics);
    if matches!(safeguard, Safeguard::Fence | Safeguard::FenceWhenIdle) {
        reject_unfenced(context, mirror, &topics).await?;
    }
    topics.retain(|it| {
        !matches!(it.mirrored.state, MirrorState::CuttingOver | MirrorState::Writable)
    });
    let Some(first) = topics.first() else { return Ok((started, Vec::new())) };
    if let Some(local) = topics.iter().find(|local| !local.mirrored.state.is_fetching()) {
        return Err(refusal(format!(
            "topic {} has the state {}, but a promotion needs the state mirroring; see `barnabas mirror describe \
             {name}`, or select other topics",
            local.name(),
            local.mirrored.state.name()
        )));
    }
    let source = source.ok_or_else(|| {
        refusal(format!(
            "mirror {name} is paused, so it cannot catch up; run `barnabas mirror resume {name}`"
        ))
    })?;
    // Promotions that share a topic become one.
    let joined: BTreeSet<_> =
        topics.iter().filter_map(|it| Some(it.mirrored.promotion?.id)).collect();
    let id = joined.first().copied().unwrap_or((first.topic.id, first.mirrored.state_epoch));
    let mut members = LocalTopic::all(&image, name);
    members.retain(|local| local.mirrored.promotion.is_some_and(|it| joined.contains(&it.id)));
    let mut changes = Vec::new();
    let selected: BTreeSet<Uuid> = topics.iter().map(|local| local.topic.id).collect();
    members.retain(|local| !selected.contains(&local.topic.id));
    for local in &members {
        let promotion = local.mirrored.promotion.map(|it| Promotion { id, ..it });
        changes.extend(promotion.map(|it| local.change(MirrorTopicChange::Drain(it, None))));
    }
    if topics.iter().any(|local| local.mirrored.state == MirrorState::Mirroring) {
        members.extend(&topics);
        let checked = preflight::check(context, mirror, &source, &members, moved).await;
        started.moved_groups =
            checked.map_err(|reason| refusal_or_conflict(context, &members, reason))?;
    }
    let mut fences = Vec::new().into_iter();
    if safeguard != Safeguard::SourceStopped {
        let advice = "correct that, or stop all producers and pass --source-stopped";
        let plan = fence::plan(&source, &topics).await;
        let plan = plan.map_err(|it| refusal(format!("cannot fence the source: {it}; {advice}")));
        fences = plan?.into_iter();
    }
    let promotion = Promotion { id, waits_for_idle: safeguard != Safeguard::Fence };
    for local in &topics {
        changes.push(local.change(MirrorTopicChange::Drain(promotion, fences.next())));
    }
    Ok((started, changes))
}

/// Fails for a topic that has had its cutover and has no verified fence, because only a promotion sets one.
async fn reject_unfenced(
    context: &Context,
    mirror: &Mirror,
    topics: &[LocalTopic<'_>],
) -> Result<(), ApiError> {
    let advice = "stop its producers there, and omit it with --exclude";
    let mut cut_over = topics.to_vec();
    cut_over
        .retain(|it| matches!(it.mirrored.state, MirrorState::CuttingOver | MirrorState::Writable));
    for local in &cut_over {
        let topic = local.mirrored;
        if topic.is_forced || topic.source_fence.as_ref().is_none_or(|it| it.is_lifting) {
            return Err(refusal(format!(
                "topic {} has had its cutover, and its source is not fenced; {advice}",
                local.name()
            )));
        }
    }
    if cut_over.is_empty() {
        return Ok(());
    }
    // An operator or a tool may have reverted the configs since.
    let confirmed = async { fence::confirm(&connect(context, mirror).await?, &cut_over).await };
    confirmed.await.map_err(|reason| {
        refusal(format!(
            "a topic has had its cutover, and its source may no longer be fenced: {reason}; {advice}"
        ))
    })
}

/// Cancels the promotion of the selected topics that are still draining, and returns them.
pub(crate) async fn cancel(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
) -> Result<Vec<String>, ApiError> {
    let image = context.node.image();
    let mut selected = select(&image, &mirror.name, selection, |it| *it == MirrorState::Draining)?;
    selected.retain(|local| local.mirrored.state == MirrorState::Draining);
    let changes = selected.iter().map(|it| it.change(MirrorTopicChange::CancelDrain)).collect();
    context.submit_all(changes).await?;
    fence::wait_until_lifted(context, mirror, selection).await?;
    Ok(selected.iter().map(|local| local.name().to_owned()).collect())
}

/// Returns the recorded cutover points of a topic, in index order.
pub(crate) fn points(image: &MetadataImage, topic_id: Uuid) -> Vec<PartitionCutover> {
    let entries = image.mirrors.partitions_of(topic_id).filter_map(|(partition, entry)| {
        let cutover = entry.cutover.as_ref()?;
        Some(PartitionCutover {
            partition,
            offset: cutover.point.end_offset.0,
            epoch: cutover.point.last_epoch.map_or(-1, |epoch| epoch.0),
            first_local_epoch: entry.first_local_epoch?.0,
            aborted_producer_ids: cutover.aborted.iter().map(|it| it.producer_id.0).collect(),
            last_stable_offset: last_stable_offset(cutover).0,
        })
    });
    entries.collect()
}

/// Returns the first offset of the oldest transaction that was open at a cutover, or zero if the list is incomplete.
fn last_stable_offset(cutover: &Cutover) -> Offset {
    if cutover.aborted.len() >= Cutover::ABORTED_MAX {
        return Offset::ZERO;
    }
    cutover.aborted.iter().map(|it| it.first_offset).fold(cutover.point.end_offset, Offset::min)
}

/// Returns the topics that are or were mirrored from a cluster.
pub(crate) fn taken_over_from(image: &MetadataImage, cluster_id: &str) -> Vec<TopicCutover> {
    let mirrors = image.mirrors.by_name.values().filter(|it| *it.source_cluster_id == *cluster_id);
    let topics = mirrors.flat_map(|mirror| LocalTopic::all(image, &mirror.name));
    let describe = |local: LocalTopic<'_>| TopicCutover {
        topic: local.name().to_owned(),
        topic_id: local.topic.id.to_string(),
        source_topic_id: local.mirrored.source_topic_id.to_string(),
        is_stopped: local.mirrored.state == MirrorState::Writable,
        cutover_ms: local.mirrored.cutover_ms,
        partitions: points(image, local.topic.id),
    };
    topics.map(describe).collect()
}

/// Handles [`PeerRequest::PlanTruncations`].
pub(crate) async fn plan_truncations(
    context: &Context,
    topics: &BTreeMap<String, Vec<PartitionCutover>>,
) -> Result<Vec<(String, Truncation)>, ApiError> {
    // A leader that has not seen the fence could still append.
    let (image, mut planned) = (context.latest_image().await?, Vec::new());
    for (name, points) in topics {
        let Some(topic) = image.topics.by_name(name) else { continue };
        for (partition, registration) in topic.numbered_partitions() {
            let point = truncation_target(points, partition, false).point;
            if let Some(replica) = context.replicas.partition(&topic.name, partition)
                && let Some((Offset(offset), Offset(end_offset))) =
                    replica.plan_truncation(registration.leader_epoch, point)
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

/// The latest cutover between a writable topic and the source's topic of the same name.
struct CommonPrefix<'a> {
    topic: &'a TopicImage,
    source_topic_id: Uuid,
    points: Vec<PartitionCutover>,
    /// See [`TruncateTopic::complete_at_ms`].
    complete_at_ms: i64,
    /// Whether the source took the topic over from this cluster, as opposed to the reverse.
    is_failback: bool,
}

/// Truncates writable topics to their latest cutover and mirrors them again. Returns the records that this discards.
pub(crate) async fn restart(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    dry_run: bool,
    confirmed: Option<(usize, i64)>,
) -> Result<Vec<StartedTopic>, ApiError> {
    let source = &connect(context, mirror).await.map_err(ApiError::invalid)?;
    let (started, topics) = plan(context, mirror, selection, source).await?;
    check_confirmed(&started, confirmed)?;
    if dry_run {
        return Ok(started);
    }
    let ids: BTreeSet<Uuid> = topics.iter().map(|topic| topic.topic_id).collect();
    let truncate = async {
        // These checks are repeated behind the fence. Here they keep a mistaken request from interrupting the clients.
        // A failure also lifts the fence of an interrupted attempt, behind which no transaction can complete.
        rewind::prepare(context, &topics, true).await?;
        context.submit_all(topics.into_iter().map(MirrorChange::Block).collect()).await?;
        let (started, topics) = plan(context, mirror, selection, source).await?;
        check_confirmed(&started, confirmed)?;
        rewind::prepare(context, &topics, false).await?;
        context.submit_all(topics.into_iter().map(MirrorChange::Truncate).collect()).await?;
        Ok::<_, ApiError>(started)
    };
    let result = Box::pin(truncate).await;
    cancel_failback(context, &ids).await?;
    let started = result?;
    fail_cycles(context, mirror, source).await?;
    fence::wait_until_lifted(context, mirror, selection).await?;
    Ok(started)
}

/// Makes those of the topics writable whose truncation has not begun.
async fn cancel_failback(context: &Context, ids: &BTreeSet<Uuid>) -> Result<(), ApiError> {
    let (image, mut changes) = (context.latest_image().await?, Vec::new());
    for &topic_id in ids {
        if let Some(topic) = image.mirrors.topic(&topic_id)
            && topic.state == MirrorState::Blocked
        {
            let (state_epoch, change) = (topic.state_epoch, MirrorTopicChange::CancelResync);
            changes.push(MirrorChange::Topic { topic_id, state_epoch, change });
        }
    }
    context.submit_all(changes).await
}

/// Returns the records that a failback would discard now, and its requests to the controller.
async fn plan(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    source: &Cluster,
) -> Result<(Vec<StartedTopic>, Vec<TruncateTopic>), ApiError> {
    let image = context.latest_image().await?;
    let remote = remote_cutovers(source, &image).await?;
    let prefixes = select_prefixes(&image, mirror, selection, &remote)?;
    let listed = SourceTopics::read(source, None).await?;
    let topics = prefixes.iter().map(|it| (it.topic.name.to_string(), it.points.clone())).collect();
    let ranges: Vec<(String, Truncation)> =
        context.gather(PeerRequest::PlanTruncations { topics }).await;
    let ranges: BTreeMap<_, _> =
        ranges.iter().map(|(name, range)| ((name.as_str(), range.partition), range)).collect();
    let (mut started, mut changes) = (Vec::new(), Vec::new());
    for prefix in &prefixes {
        let (topic, name) = (prefix.topic, &*prefix.topic.name);
        let reject = |reason: String| ApiError::invalid(format!("topic {name}: {reason}"));
        let available = listed.get(name, prefix.source_topic_id).map_err(reject)?.partitions.len();
        if available < topic.partitions().len() {
            return Err(reject(format!(
                "it has {} partitions, but only {available} on the source; add the others there",
                topic.partition_count()
            )));
        }
        let (mut truncations, mut partitions) = (Vec::new(), Vec::new());
        let mut complete_at_ms = prefix.complete_at_ms;
        for partition in 0..topic.partition_count() {
            let range = *ranges.get(&(name, partition)).ok_or_else(|| {
                reject(format!("partition {partition} has no available leader; retry when it has"))
            })?;
            let mut target = truncation_target(&prefix.points, partition, prefix.is_failback);
            if (1..target.point.end_offset.0).contains(&range.offset) {
                // This cluster has also lost records from before the cutover.
                complete_at_ms = 0;
            }
            target.point.end_offset = first_removed_offset(&prefix.points, range);
            truncations.extend((range.offset < range.end_offset).then(|| range.clone()));
            partitions.push(target);
        }
        started.push(StartedTopic { topic: name.to_owned(), truncations });
        changes.push(TruncateTopic {
            mirror: mirror.name.clone(),
            topic_id: topic.id,
            state_epoch: image.mirrors.topic(&topic.id).map(|it| it.state_epoch),
            source_topic_id: prefix.source_topic_id,
            complete_at_ms,
            partitions,
        });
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

fn check_confirmed(plan: &[StartedTopic], confirmed: Option<(usize, i64)>) -> Result<(), ApiError> {
    let actual = StartedTopic::totals(plan);
    let Some((topics, offsets)) = confirmed.filter(|it| *it != actual) else { return Ok(()) };
    Err(ApiError::invalid(format!(
        "discarding {offsets} offset(s) of {topics} topic(s) was confirmed, but there are now {} offset(s) of {} \
         topic(s); stop the producers of this cluster, and repeat the command",
        actual.1, actual.0
    )))
}

/// Fails the topics that both clusters have started at the same time. They would raise each other's epochs forever.
async fn fail_cycles(context: &Context, mirror: &Mirror, source: &Cluster) -> Result<(), ApiError> {
    let remote = remote_cutovers(source, &context.node.image()).await?;
    let (image, mut changes) = (context.node.image(), Vec::new());
    let copied: BTreeSet<&String> =
        remote.iter().filter(|it| !it.is_stopped).map(|it| &it.source_topic_id).collect();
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
) -> Result<Vec<CommonPrefix<'a>>, ApiError> {
    let mut prefixes: BTreeMap<&str, CommonPrefix<'a>> = BTreeMap::new();
    for (topic_id, mirrored) in
        image.mirrors.topics_of(&mirror.name).filter(|it| has_cutover(image, it.0))
    {
        let Some(topic) = image.topics.by_id(&topic_id) else { continue };
        let (source_topic_id, points) = (mirrored.source_topic_id, points(image, topic_id));
        let complete_at_ms =
            if mirrored.is_forced { mirrored.complete_at_ms } else { mirrored.cutover_ms };
        prefixes.insert(
            &topic.name,
            CommonPrefix { topic, source_topic_id, points, complete_at_ms, is_failback: false },
        );
    }
    let in_mirror = Matcher::new(&mirror.topics.include, &mirror.topics.exclude)?;
    for cutover in remote.iter().filter(|cutover| in_mirror.matches_topic(&cutover.topic)) {
        if let Some(topic) = image.topics.by_name(&cutover.topic)
            && topic.id.to_string() == cutover.source_topic_id
            && let Ok(source_topic_id) = cutover.topic_id.parse()
            && is_later(&cutover.partitions, &points(image, topic.id))
        {
            let (points, complete_at_ms) = (cutover.partitions.clone(), cutover.cutover_ms);
            prefixes.insert(
                &topic.name,
                CommonPrefix { topic, source_topic_id, points, complete_at_ms, is_failback: true },
            );
        }
    }
    prefixes.retain(|_, prefix| {
        let read_only = image.mirrors.read_only(&prefix.topic.id);
        read_only.is_none_or(|it| matches!(it.state, MirrorState::Blocked | MirrorState::Returned))
    });
    let matcher = Matcher::new(&selection.include, &selection.exclude)?;
    check_schedules(image, &prefixes.keys().copied().collect(), &matcher)?;
    prefixes.retain(|name, _| matcher.matches(name));
    if let Some(copy) = remote.iter().find(|it| !it.is_stopped && prefixes.contains_key(&*it.topic))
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

/// Returns the offset to which a failback truncates a partition.
///
/// The two clusters can have ended the transactions that were open at a failover differently, and compaction has then
/// applied the wrong outcome to records below the cutover point. These transactions are therefore copied again.
fn first_removed_offset(points: &[PartitionCutover], range: &Truncation) -> Offset {
    let point = point_of(points, range.partition).filter(|_| range.is_compacted_locally);
    Offset(point.map_or(range.offset, |it| it.last_stable_offset.min(range.offset)))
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
        let plan = [StartedTopic { topic: "a".into(), truncations }, StartedTopic::default()];
        let accepted = [(2, 3), (2, 2), (1, 3)].map(|it| check_confirmed(&plan, Some(it)).is_ok());
        assert_eq!(accepted, [true, false, false]);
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
