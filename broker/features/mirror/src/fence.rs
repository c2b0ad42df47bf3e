//! Source fences: the configs that make a topic of the source reject its producers.
//!
//! A request stores the original values in the metadata, and only the sync task changes the source. A fence is
//! therefore never set without a way back, and any broker can continue to set or lift it.

mod late;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::Selection;
use controller::ApiError;
use controller::command::MirrorTopicChange;
use controller::features::mirror::image::{FencedConfigs, Mirror, MirrorState, SourceFence};
use controller::image::configs::READ_ONLY;
use node_common::shell;
use parking_lot::Mutex;
use protocol_codec::{ApiKey, ErrorCode};
use tokio::time::{Instant, sleep, timeout_at};

use self::late::FenceRequest;
pub(crate) use self::late::LateRequests;
use self::requests::{Change, explicit};
use crate::configs::{FENCE_SIZE_LIMIT, SourceConfig};
use crate::context::{Context, LocalTopic, message};
use crate::producers::may_have_transactions;
use crate::selection::select;
use crate::source::Source;
use crate::topics::SourceTopics;

/// Kafka compresses every batch except a marker, and then checks the size again. The batch header and the gzip framing
/// alone take 79 bytes.
const COMPRESSION: (&str, &str) = ("compression.type", "gzip");

/// Before version 3.7, Kafka does not cap this config at the replication factor, and checks it before the size. Producers
/// with `acks=all` then get a retriable error.
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "32767");

/// The Produce version that Kafka 3.7 added.
const CAPS_MIN_ISR_FROM: i16 = 10;

const BARNABAS: (&str, &str) = (READ_ONLY, "true");

/// All configs that a fence can set.
const CONFIGS: [(&str, &str); 4] = [FENCE_SIZE_LIMIT, COMPRESSION, MIN_ISR, BARNABAS];

/// Compressed messages in these formats can be smaller than a transaction marker.
const OLD_FORMATS: (&str, [&str; 3]) = ("message.format.version", ["0.8", "0.9", "0.10"]);

/// How long a request waits for the sync task to lift a fence.
const LIFT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the fence of each topic, in the same order. It changes nothing.
///
/// # Errors
/// The reason why a topic cannot be fenced, such as a missing permission.
pub(crate) async fn plan(
    source: &Cluster,
    topics: &[LocalTopic<'_>],
) -> Result<Vec<SourceFence>, String> {
    let listed = list(source, topics).await?;
    let is_barnabas = requests::version(source, ApiKey::Mirror).await?.is_some();
    let caps_min_isr = requests::version(source, ApiKey::Produce).await? >= Some(CAPS_MIN_ISR_FROM);
    let mut keys =
        if is_barnabas { vec![READ_ONLY] } else { vec![FENCE_SIZE_LIMIT.0, COMPRESSION.0] };
    let names: Vec<&str> = topics.iter().map(|local| local.name()).collect();
    // A raised minimum ISR would also block the markers of open transactions.
    if !is_barnabas && !caps_min_isr && !may_have_transactions(source, &names).await {
        keys.push(MIN_ISR.0);
    }
    let mut described = requests::describe(source, &listed, topics).await;
    let mut fences = Vec::new();
    for local in topics {
        let name = local.name();
        let mut original_configs = FencedConfigs::new();
        for (_, configs) in described.remove(name).unwrap_or_else(|| Err(unreported(name)))? {
            if local.mirrored.source_fence.is_none() && has_fence(&configs) {
                return Err(format!(
                    "topic {name} already has a fence, whose original configs this mirror does not know"
                ));
            }
            let format = configs.iter().find(|it| it.name == OLD_FORMATS.0);
            if format.is_some_and(|it| OLD_FORMATS.1.iter().any(|old| it.value.starts_with(old))) {
                return Err(format!("topic {name} needs {} 0.11.0 or newer", OLD_FORMATS.0));
            }
            for key in &keys {
                original_configs.insert((*key).into(), explicit(&configs, key).map(str::to_owned));
            }
        }
        if let Some(previous) = &local.mirrored.source_fence {
            original_configs.clone_from(&previous.original_configs);
        }
        fences.push(SourceFence { original_configs, is_lifting: false });
    }
    let changes: Vec<_> = topics.iter().copied().zip(fences.iter().map(fenced_values)).collect();
    requests::alter(source, &changes, true).await?;
    requests::check_write_permission(source, &listed, topics).await?;
    Ok(fences)
}

/// Sets the fences of those `topics` that have one. It records a failed request in `late`.
///
/// # Errors
/// An online replica does not report its fence yet. Call it again later.
pub(crate) async fn set(
    context: &Context,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
    late: &Mutex<LateRequests>,
) -> Result<(), String> {
    let topics = with_fence(topics, false);
    if topics.is_empty() {
        return Ok(());
    }
    let listed = list(source, &topics).await?;
    let mut changes = changes(&topics, fenced_values);
    let mut missing = differences(source, &listed, &changes).await;
    // Configs are changed by name, so a recreated topic must be left alone.
    changes.retain(|(it, _)| missing.contains_key(it.name()) && !listed.is_gone(*it));
    check_current(context, &changes).await?;
    alter(source, &changes, FenceRequest::Set, late).await?;
    missing
        .pop_first()
        .map_or(Ok(()), |(_, reason)| Err(format!("the source is not fenced yet: {reason}")))
}

/// Checks that every online replica still describes the fences of `topics`. It changes nothing.
pub(crate) async fn confirm(source: &Cluster, topics: &[LocalTopic<'_>]) -> Result<(), String> {
    let listed = list(source, topics).await?;
    let mut changes = changes(topics, fenced_values);
    changes.retain(|(local, _)| !listed.is_gone(*local));
    differences(source, &listed, &changes).await.pop_first().map_or(Ok(()), |(_, it)| Err(it))
}

/// Checks that the leaders enforce the fences of `topics`. Kafka describes a new config before its logs use it.
pub(crate) async fn verify(source: &Cluster, topics: &[LocalTopic<'_>]) -> Result<(), String> {
    let topics = with_fence(topics, false);
    if topics.is_empty() {
        return Ok(());
    }
    let fence = topics.first().and_then(|local| local.mirrored.source_fence.as_ref());
    let is_barnabas = fence.is_some_and(|it| it.original_configs.contains_key(READ_ONLY));
    let expected =
        if is_barnabas { ErrorCode::NotEnoughReplicas } else { ErrorCode::MessageTooLarge };
    requests::probe(source, &list(source, &topics).await?, &topics, expected).await
}

/// Restores the original configs of those `topics` whose fences are being lifted. It records a failed request in `late`.
///
/// A fence that no replica reports any more is forgotten. While a `late` request may set it again, its topic stays in
/// `unfenced` instead.
pub(crate) async fn restore(
    context: &Context,
    source: &Source,
    topics: &[LocalTopic<'_>],
    late: &Mutex<LateRequests>,
    unfenced: &mut BTreeSet<String>,
) -> Result<(), String> {
    let mut topics = with_fence(topics, true);
    let watched: Vec<_> =
        topics.iter().copied().filter(|it| unfenced.contains(it.name())).collect();
    *unfenced = watched.iter().map(|local| local.name().to_owned()).collect();
    if topics.is_empty() {
        return Ok(());
    }
    let source = &source.cluster().await.map_err(|error| error.to_string())?;
    let listed = list(source, &topics).await?;
    let mut at_risk: BTreeSet<&str> = topics.iter().map(|local| local.name()).collect();
    at_risk.retain(|topic| late.lock().may_set(topic, Instant::now()));
    // An operator may have changed the configs since they were restored, so only a new fence is reverted.
    let described = requests::describe(source, &listed, &watched).await;
    for local in watched.iter().filter(|local| !listed.is_gone(**local)) {
        let Some(Ok(replicas)) = described.get(local.name()) else {
            at_risk.insert(local.name());
            continue;
        };
        if replicas.iter().any(|(_, configs)| has_fence(configs)) {
            unfenced.remove(local.name());
        }
    }
    let mut changes = changes(&topics, |fence| fence.original_configs.clone());
    changes.retain(|(local, _)| !listed.is_gone(*local) && !unfenced.contains(local.name()));
    check_current(context, &changes).await?;
    // An operator may have restored the configs after the mirror's user had lost the permission.
    let altered = alter(source, &changes, FenceRequest::Lift, late).await;
    let mut remaining = differences(source, &listed, &changes).await;
    topics.retain(|local| !remaining.contains_key(local.name()));
    let may_return = |local: &mut LocalTopic<'_>| at_risk.contains(local.name());
    unfenced.extend(topics.extract_if(.., may_return).map(|local| local.name().to_owned()));
    let lifted = topics.iter().map(|it| it.change(MirrorTopicChange::ForgetSourceFence)).collect();
    context.submit_all(lifted).await.map_err(message)?;
    remaining.pop_first().map_or(Ok(()), |(_, reason)| altered.and(Err(reason)))
}

fn has_fence(configs: &[SourceConfig]) -> bool {
    [FENCE_SIZE_LIMIT, BARNABAS].iter().any(|(key, value)| explicit(configs, key) == Some(value))
}

/// Checks with the active controller that the changes are still wanted. The source cannot reject the stale requests of a
/// broker that has lost the controller.
async fn check_current(context: &Context, changes: &[Change<'_>]) -> Result<(), String> {
    if changes.is_empty() {
        return Ok(());
    }
    let image = context.latest_image().await.map_err(|error| {
        format!(
            "this cluster needs its active controller to change a source fence: {}",
            message(error)
        )
    })?;
    for (local, _) in changes {
        let current = image.mirrors.topic(&local.topic.id);
        if current.is_none_or(|it| it.source_fence != local.mirrored.source_fence) {
            return Err(format!(
                "another command has changed the fence of topic {}; the broker retries",
                local.name()
            ));
        }
    }
    Ok(())
}

async fn alter(
    source: &Cluster,
    changes: &[Change<'_>],
    request: FenceRequest,
    late: &Mutex<LateRequests>,
) -> Result<(), String> {
    requests::alter(source, changes, false).await.inspect_err(|_| {
        changes.iter().for_each(|(it, _)| late.lock().record(request, it.name(), Instant::now()));
    })
}

/// Forgets the fences of those `topics` whose source no longer has them, as after its failback. Every online replica
/// must confirm that, and a draining topic or a `late` request may still set its fence.
///
/// It updates `broken`, which has a message for each topic whose fence is partly reverted. Such a fence is kept, because
/// its other configs must still be restored.
pub(crate) async fn review(
    context: &Context,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
    late: &Mutex<LateRequests>,
    broken: &mut BTreeMap<String, String>,
) -> Result<(), String> {
    let mut topics = with_fence(topics, false);
    topics.retain(|local| local.mirrored.state != MirrorState::Draining);
    if topics.is_empty() {
        return Ok(());
    }
    let began = Instant::now();
    let described = requests::describe(source, &list(source, &topics).await?, &topics).await;
    let mut removed = Vec::new();
    for local in topics {
        let Some(fence) = &local.mirrored.source_fence else { continue };
        let Some(Ok(replicas)) = described.get(local.name()) else { continue };
        let remains = fenced_values(fence).iter().any(|(key, value)| {
            fence.original_configs.get(key) != Some(value)
                && replicas.iter().any(|(_, configs)| explicit(configs, key) == value.as_deref())
        });
        broken.remove(local.name());
        if remains {
            let reason = breach(local.name(), fence, replicas);
            broken.extend(reason.map(|reason| (local.name().to_owned(), reason)));
        } else if !late.lock().may_set(local.name(), began) {
            let steps = [MirrorTopicChange::LiftSourceFence, MirrorTopicChange::ForgetSourceFence];
            removed.extend(steps.map(|step| local.change(step)));
        }
    }
    if removed.is_empty() { Ok(()) } else { context.submit_all(removed).await.map_err(message) }
}

/// Returns the condition and its fix if a replica lacks a config without which `fence` lets writes pass.
fn breach(
    topic: &str,
    fence: &SourceFence,
    replicas: &[(i32, Vec<SourceConfig>)],
) -> Option<String> {
    let mut options = Vec::new();
    for (key, value) in CONFIGS {
        // The minimum ISR only changes the error that producers get.
        if key != MIN_ISR.0
            && fence.original_configs.contains_key(key)
            && replicas.iter().any(|(_, configs)| explicit(configs, key) != Some(value))
        {
            options.push(format!("--set {key}={value}"));
        }
    }
    (!options.is_empty()).then(|| {
        format!(
            "the source accepts writes again, because a part of its fence was reverted; run `barnabas topic alter {}` \
             against the source, or lift the rest of the fence with `barnabas mirror unfence`",
            shell::operand_with(topic, &options.join(" "))
        )
    })
}

/// Lifts the fences of the selected topics, and returns the topics that had one.
pub(crate) async fn lift(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
) -> Result<Vec<String>, ApiError> {
    let image = context.latest_image().await?;
    let mut topics = select(&image, &mirror.name, selection, |_| false)?;
    topics.retain(|local| local.mirrored.source_fence.is_some());
    let is_needed = |local: &&LocalTopic<'_>| local.mirrored.state == MirrorState::Draining;
    if let Some(local) = topics.iter().find(is_needed) {
        return Err(ApiError::invalid(format!(
            "topic {} is being promoted; run `barnabas mirror promote {} --cancel`, which also lifts its source fence",
            local.name(),
            mirror.name
        )));
    }
    let changes = topics.iter().map(|it| it.change(MirrorTopicChange::LiftSourceFence)).collect();
    context.submit_all(changes).await?;
    wait_until_lifted(context, mirror, selection).await?;
    Ok(topics.iter().map(|local| local.name().to_owned()).collect())
}

/// Waits until the sync task has lifted those fences of the selected topics that are no longer wanted.
pub(crate) async fn wait_until_lifted(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
) -> Result<(), ApiError> {
    let deadline = Instant::now() + LIFT_TIMEOUT;
    loop {
        let image = context.node.image();
        let mut topics = with_fence(&select(&image, &mirror.name, selection, |_| false)?, true);
        if !topics.is_empty()
            && let Ok(Some(status)) = timeout_at(deadline, context.sync_status(&mirror.name)).await
        {
            topics.retain(|local| !status.unfenced.contains(local.name()));
        }
        let Some(local) = topics.pop() else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(ApiError::invalid(format!(
                "the change has taken effect in this cluster, but the source fence of topic {} is not lifted yet; the \
                 brokers keep trying, and `barnabas mirror describe {}` shows the reason",
                local.name(),
                mirror.name
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the requests that the previous sync task may have sent just before it ended.
pub(crate) fn inherited_requests(topics: &[LocalTopic<'_>], now: Instant) -> LateRequests {
    let mut late = LateRequests::default();
    for local in topics {
        let topic = local.mirrored;
        // No fence was lifted if the only change of the state began the first promotion.
        if topic.state_epoch > u64::from(topic.state == MirrorState::Draining) {
            late.record(FenceRequest::Lift, local.name(), now);
        }
        if topic.source_fence.is_some() {
            late.record(FenceRequest::Set, local.name(), now);
        }
    }
    late
}

pub(crate) fn with_fence<'a>(topics: &[LocalTopic<'a>], is_lifting: bool) -> Vec<LocalTopic<'a>> {
    let matches = |local: &LocalTopic<'_>| {
        local.mirrored.source_fence.as_ref().is_some_and(|it| it.is_lifting == is_lifting)
    };
    topics.iter().copied().filter(matches).collect()
}

fn fenced_values(fence: &SourceFence) -> FencedConfigs {
    let used = CONFIGS.iter().filter(|(name, _)| fence.original_configs.contains_key(*name));
    used.map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))).collect()
}

fn changes<'a>(
    topics: &[LocalTopic<'a>],
    values: fn(&SourceFence) -> FencedConfigs,
) -> Vec<Change<'a>> {
    topics.iter().filter_map(|it| Some((*it, values(it.mirrored.source_fence.as_ref()?)))).collect()
}

async fn list(source: &Cluster, topics: &[LocalTopic<'_>]) -> Result<SourceTopics, String> {
    let names: Vec<&str> = topics.iter().map(|local| local.name()).collect();
    SourceTopics::read(source, Some(&names)).await.map_err(message)
}

fn unreported(topic: &str) -> String {
    format!("no online replica has reported the configs of topic {topic}")
}

/// Returns a reason for each topic whose change has not reached all its online replicas. An offline broker reads the
/// configs before it can lead a partition.
async fn differences(
    source: &Cluster,
    listed: &SourceTopics,
    changes: &[Change<'_>],
) -> BTreeMap<String, String> {
    let topics: Vec<_> = changes.iter().map(|(local, _)| *local).collect();
    let mut described = requests::describe(source, listed, &topics).await;
    let mut reasons = BTreeMap::new();
    for (local, wanted) in changes {
        let name = local.name();
        let reason = match described.remove(name).unwrap_or_else(|| Err(unreported(name))) {
            Err(reason) => Some(reason),
            Ok(replicas) => replicas.iter().find_map(|(broker, configs)| {
                let (key, _) = wanted
                    .iter()
                    .find(|(key, value)| explicit(configs, key) != value.as_deref())?;
                Some(format!("broker {broker} has another value for {key} of topic {name}"))
            }),
        };
        reasons.extend(reason.map(|reason| (name.to_owned(), reason)));
    }
    reasons
}
