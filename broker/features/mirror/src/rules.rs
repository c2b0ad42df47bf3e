//! The decisions of a cutover, as pure functions of the metadata and a snapshot of the source.
//!
//! The status, `wait`, `promote` and `failover` use the same [`Facts`], so they cannot disagree. The files in
//! `rules/scenarios` show the rules by example.
//!
//! | file | decides |
//! |---|---|
//! | `rules/status.rs` | the lag, the problems and the notes of `describe`, `doctor` and the metrics |
//! | `rules/goals.rs` | when `wait` succeeds |
//! | `rules/promotion.rs` | whether a promotion can begin and complete, and what a failover changes |
//! | `rules/steps.rs` | the next step of the sync task for each topic |

pub(crate) mod goals;
pub(crate) mod promotion;
pub(crate) mod status;
pub(crate) mod steps;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use broker_client::json_api::mirror::snapshot::{
    Answer, FenceView, Producer, Snapshot, SourceTopic, Writes,
};
use broker_client::json_api::mirror::status::{SourceUse, SyncStatus};
use broker_client::json_api::mirror::{PartitionCutover, PartitionProgress};
use controller::MetadataImage;
use controller::command::{MirrorChange, MirrorTopicChange};
use controller::features::mirror::image::{
    FenceState, Mirror, MirrorState, MirrorTopic, SourceFence,
};
use node_common::names::abbreviate;
use node_common::units::age;
use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

use crate::local::{LocalTopic, cutover_points, may_retire_source};
use crate::selection::Matcher;
use crate::writes::PAUSE_FACTOR;

/// A client counts as active for this long after its last write or commit, unless the operator chooses another time.
const ACTIVE_MS: i64 = 5 * 60_000;

/// An older snapshot counts as a failed read. A round is shorter even if several requests time out.
const SNAPSHOT_AGE_MAX_MS: i64 = 60_000;

const NO_SYNC: &str = "the broker that syncs the mirror has not reported; if this persists, run barnabas cluster status";

/// Everything that the rules know about one mirror.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Facts {
    pub(crate) mirror: Mirror,
    /// Whether the cutover of all topics has begun. The source may then be gone, which is no error.
    pub(crate) may_retire_source: bool,
    /// `None` without a snapshot.
    pub(crate) sync: Option<SyncStatus>,
    pub(crate) answer: Answer,
    /// By name.
    pub(crate) topics: BTreeMap<String, TopicFacts>,
}

/// A mirror topic in both clusters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TopicFacts {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) mirrored: MirrorTopic,
    pub(crate) partition_count: usize,
    /// Ordered by index. It lacks the partitions whose current leader did not report them.
    pub(crate) partitions: Vec<PartitionProgress>,
    pub(crate) cutover: Vec<PartitionCutover>,
    pub(crate) source: SourceTopic,
}

impl Facts {
    /// Combines the sources of the facts. Returns `None` if the mirror does not exist.
    pub(crate) fn of(
        image: &MetadataImage,
        name: &str,
        snapshot: Option<Snapshot>,
        mut progress: BTreeMap<String, Vec<PartitionProgress>>,
    ) -> Option<Self> {
        let has_snapshot = snapshot.is_some();
        let Snapshot { age_ms, sync, topics, answer } = snapshot.unwrap_or_default();
        let mut sources = BTreeMap::from_iter(topics);
        let topic = |local: LocalTopic<'_>| {
            let unread = || {
                Some(
                    "the source has not been read recently; if this persists, run barnabas doctor"
                        .into(),
                )
            };
            let mut source = sources.remove(&local.topic.id).unwrap_or_default();
            if source.ends.is_empty() || age_ms > SNAPSHOT_AGE_MAX_MS {
                source.error = source.error.or_else(unread);
            }
            let facts = TopicFacts {
                name: local.name().to_owned(),
                id: local.topic.id,
                mirrored: local.mirrored.clone(),
                partition_count: local.topic.partitions().len(),
                partitions: progress.remove(local.name()).unwrap_or_default(),
                cutover: cutover_points(image, local.topic.id),
                source,
            };
            (facts.name.clone(), facts)
        };
        Some(Self {
            mirror: Mirror::clone(image.mirrors.get(name)?),
            may_retire_source: may_retire_source(image, name),
            sync: has_snapshot.then_some(sync),
            answer,
            topics: LocalTopic::all(image, name).into_iter().map(topic).collect(),
        })
    }

    fn selected(&self, matcher: &Matcher) -> Vec<&TopicFacts> {
        self.topics.values().filter(|topic| matcher.matches(&topic.name)).collect()
    }

    /// Returns the reason why a paused mirror makes no progress.
    fn paused_reason(&self) -> Option<String> {
        let name = node_common::shell::operand_with(&self.mirror.name, "--paused=false");
        self.mirror.is_paused.then(|| {
            format!("the mirror is paused, so it cannot catch up; run barnabas mirror alter {name}")
        })
    }

    /// Returns the reasons why the topics that `matcher` selects, or the ACLs, do not follow the source.
    pub(crate) fn sync_errors(&self, matcher: &Matcher) -> Vec<String> {
        let Some(sync) = &self.sync else { return vec![NO_SYNC.to_owned()] };
        let mut reasons = Reasons::default();
        for (topic, error) in sync.topic_errors.iter().filter(|(topic, _)| matcher.matches(topic)) {
            reasons.add("topic", topic, error);
        }
        let acls = sync.acls.as_ref().and_then(|acls| acls.error.as_ref());
        let errors = [("topics", sync.error.as_ref()), ("ACLs", acls)].into_iter();
        let errors = errors.filter_map(|(subject, error)| {
            Some(format!("the {subject} are not synced: {}", error?))
        });
        errors.filter(|_| !self.may_retire_source).chain(reasons.into_messages()).collect()
    }
}

impl TopicFacts {
    pub(crate) fn fence(&self) -> Option<&SourceFence> {
        self.mirrored.source_fence.as_ref()
    }

    pub(crate) fn wants_fence(&self) -> bool {
        self.fence().is_some_and(|fence| fence.state == FenceState::Wanted)
    }

    /// Returns the view of the fence if it was read after the last change to the fence.
    fn view(&self) -> Option<&FenceView> {
        self.source
            .fence
            .as_ref()
            .filter(|view| self.fence().is_some_and(|it| it.version == view.version))
    }

    /// Returns whether the latest read has found the whole fence that the metadata wants.
    fn is_fenced(&self) -> bool {
        self.wants_fence() && self.view().is_some_and(|view| view.is_set && view.error.is_none())
    }

    /// Returns whether the source may reject writes, because of a fence that has been or may have been set.
    fn may_reject(&self) -> bool {
        let rejects = self.source.fence.as_ref().is_some_and(|view| view.rejects);
        let is_waiting = self.mirrored.state == MirrorState::Draining;
        self.fence()
            .is_some_and(|fence| rejects || (fence.state != FenceState::Lifted && !is_waiting))
    }

    /// Returns a command that applies `change` only if the state has not changed in the meantime.
    fn change(&self, change: MirrorTopicChange) -> MirrorChange {
        MirrorChange::Topic { topic_id: self.id, state_epoch: self.mirrored.state_epoch, change }
    }

    /// Returns a command that replaces the fence only if it has not changed in the meantime.
    pub(crate) fn replace_fence(&self, next: Option<SourceFence>) -> Option<MirrorChange> {
        Some(self.change(MirrorTopicChange::ReplaceSourceFence(self.fence()?.version, next)))
    }

    /// Returns the number of offsets that remain to be copied, if it is known.
    ///
    /// A fetcher knows the source's end only from its last response, which is old while a rate limit or a quota holds it
    /// back. The snapshot can be older or newer, so the higher one counts.
    fn lag(&self) -> Option<i64> {
        if self.mirrored.state.shown().is_cut_over() {
            return Some(0);
        }
        let is_known = self.mirrored.state.is_fetching() && self.source.error.is_none();
        if !is_known || self.partitions.len() < self.partition_count {
            return None;
        }
        let mut ends = self.source.ends.iter().map(|end| end.offset);
        let mut lag = 0_i64;
        for partition in &self.partitions {
            let read = ends.next().map_or(0, |end| end.saturating_sub(partition.high_watermark));
            lag = lag
                .saturating_add(partition.lag().filter(|_| partition.error.is_none())?.max(read));
        }
        Some(ends.fold(lag, i64::saturating_add))
    }

    /// Returns the number of offsets that the source has after the cutover of a writable topic, and that no repair covers.
    pub(crate) fn late_offsets(&self) -> i64 {
        let ends = &self.source.ends;
        // Only a resync raises the source's epoch that far. Its new records are then copies of this cluster's.
        let is_copy =
            ends.iter().zip(&self.cutover).any(|(end, it)| end.leader_epoch > it.first_local_epoch);
        if self.mirrored.state != MirrorState::Writable || self.cutover.is_empty() || is_copy {
            return 0;
        }
        let covered = self
            .cutover
            .iter()
            .map(|it| it.repaired_to.unwrap_or(it.offset))
            .chain(std::iter::repeat(0));
        ends.iter()
            .zip(covered)
            .map(|(end, covered)| end.offset.saturating_sub(covered).max(0))
            .fold(0, i64::saturating_add)
    }

    /// Returns the producers that have an open transaction, have written within `idle_ms`, or are within their usual pause.
    fn active_producers(&self, idle_ms: i64) -> Vec<Producer> {
        let is_active =
            |it: &Writes| it.idle_ms < idle_ms.max(it.pause_ms.saturating_mul(PAUSE_FACTOR));
        let producers = self
            .source
            .producers
            .iter()
            .filter(|it| it.has_open_transaction || is_active(&it.writes));
        let mut producers: Vec<_> = producers.cloned().collect();
        // A job that has a new producer ID in each run, or a source that does not describe its producers, shows only here.
        let is_longest = |all: &Writes| {
            producers.iter().all(|it| it.writes.pause_ms * PAUSE_FACTOR < all.pause_ms)
        };
        if let Some(writes) = self.source.writes.filter(|it| is_active(it) && is_longest(it)) {
            producers.push(Producer {
                name: Some("all producers together".to_owned()),
                writes,
                ..Default::default()
            });
        }
        producers
    }

    /// Returns whether producers have used the source within `idle_ms`.
    fn source_use(&self, idle_ms: i64) -> SourceUse {
        // A source without DescribeProducers does not name the producer, but the copy has its transaction.
        let is_open = self.partitions.iter().any(|it| it.last_stable_offset < it.high_watermark);
        let is_recent = self.source.writes.is_some_and(|it| it.idle_ms < idle_ms);
        if self.may_reject() {
            SourceUse::Fenced
        } else if self.source.error.is_some() {
            SourceUse::Unknown
        } else if is_open || is_recent || !self.active_producers(idle_ms).is_empty() {
            SourceUse::Active
        } else if self.source.observed_ms < idle_ms {
            SourceUse::Unknown
        } else {
            SourceUse::Idle
        }
    }
}

/// Returns the name by which an operator can find a producer, with its last write and its longest pause.
fn describe(Producer { name, writes, has_open_transaction }: &Producer) -> String {
    let mut details = vec![format!("{} ago", age(writes.idle_ms))];
    details
        .extend((writes.pause_ms > 2_000).then(|| format!("pauses for {}", age(writes.pause_ms))));
    details.extend(has_open_transaction.then(|| "open transaction".to_owned()));
    format!("{} ({})", name.as_deref().unwrap_or("unidentified"), details.join(", "))
}

fn describe_all(producers: &[Producer]) -> String {
    abbreviate(&producers.iter().map(describe).collect::<Vec<_>>())
}

/// The affected topics or groups by reason, so that an outage of the source yields one message instead of thousands.
#[derive(Default)]
struct Reasons(BTreeMap<(&'static str, String), Vec<String>>);

impl Reasons {
    fn add(&mut self, noun: &'static str, name: &str, reason: impl Into<String>) {
        self.0.entry((noun, reason.into())).or_default().push(name.to_owned());
    }

    fn into_messages(self) -> Vec<String> {
        let message = |((noun, reason), names): ((&str, String), Vec<String>)| {
            format!(
                "{noun}{} {}: {reason}",
                if names.len() > 1 { "s" } else { "" },
                abbreviate(&names)
            )
        };
        self.0.into_iter().map(message).collect()
    }
}
