//! Derives which clients use each cluster from the status of a mirror. A cluster counts as unused only for a period that
//! was observed.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use broker_client::json_api::mirror::groups::{
    GroupActivity, GroupState, GroupStatus, LISTED_TOPICS_MAX,
};
use broker_client::json_api::mirror::writes::{ProducerWrites, Writes};
use broker_client::json_api::mirror::{MirrorStatus, SyncStatus, TopicState, TopicStatus};
use node_common::sort::OrderBy as _;
use serde::Serialize;

use super::summary::{OBSERVATION_AGE_MAX_MS, Progress, has_broken_fence, unsynced_topics};
use node_common::names::abbreviate;

/// The default of [`Readiness::idle_ms`].
pub const IDLE_DEFAULT_MS: u64 = 5 * 60 * 1000;

/// The clusters in which a topic has producers, or in which a group runs. Those that need attention come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Location {
    Both,
    Source,
    /// The source could not be observed for long enough.
    Unknown,
    Destination,
    Idle,
}

/// The clients of a mirror's topics in both clusters.
#[derive(Clone, Debug, Serialize)]
pub struct Readiness {
    /// Whether there are no problems.
    pub is_ready: bool,
    /// A client counts as active for this long after its last write or commit.
    pub idle_ms: u64,
    /// The clients that are left on the source, and the checks that were incomplete. Each message names its fix.
    pub problems: Vec<String>,
    /// Ordered by location and name.
    pub topics: Vec<TopicUse>,
    /// Ordered by location and name.
    pub groups: Vec<GroupUse>,
}

/// The producers of a topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicUse {
    pub topic: String,
    pub state: TopicState,
    pub location: Location,
    /// The number of offsets to copy, or `None` if it is unknown.
    pub lag: Option<i64>,
    pub source: TopicSide,
    pub destination: TopicSide,
}

/// The producers of a topic in one cluster.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TopicSide {
    /// The time since the last write, or `None` if none was observed.
    pub last_write_ms: Option<u64>,
    /// The active producers, by transactional ID or producer ID. It lists at most 20.
    pub producers: Vec<String>,
}

/// The consumers of a group.
#[derive(Clone, Debug, Serialize)]
pub struct GroupUse {
    pub location: Location,
    #[serde(flatten)]
    pub status: GroupStatus,
}

impl Location {
    /// Returns the name that JSON uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Both => "both",
            Self::Source => "source",
            Self::Unknown => "unknown",
            Self::Idle => "idle",
            Self::Destination => "destination",
        }
    }

    /// Returns whether clients are known to use the source.
    pub fn is_on_source(self) -> bool {
        matches!(self, Self::Both | Self::Source)
    }

    fn of(on_source: bool, is_verified: bool, on_destination: bool) -> Self {
        match (on_source, is_verified, on_destination) {
            (true, _, true) => Self::Both,
            (true, _, false) => Self::Source,
            (false, false, _) => Self::Unknown,
            (false, true, true) => Self::Destination,
            (false, true, false) => Self::Idle,
        }
    }
}

/// Returns the name by which an operator can find a producer.
fn producer_name(producer: &ProducerWrites) -> String {
    let by_id = || format!("producer {}", producer.producer_id);
    producer.transactional_id.clone().unwrap_or_else(by_id)
}

impl TopicSide {
    fn of(writes: Option<&Writes>, idle_ms: u64) -> Self {
        let Some(writes) = writes.filter(|it| it.error.is_none()) else { return Self::default() };
        let last_write_ms = writes.has_written.then_some(writes.idle_ms);
        let mut producers = Vec::new();
        let is_recent = |ms: Option<u64>| ms.is_some_and(|ms| ms < idle_ms);
        for producer in &writes.producers {
            if producer.has_open_transaction {
                producers.push(producer_name(producer) + " (open transaction)");
            } else if is_recent(producer.idle_ms) {
                producers.push(producer_name(producer));
            }
        }
        // No listed producer explains the last write.
        if is_recent(last_write_ms) && writes.producers.iter().all(|it| it.idle_ms != last_write_ms)
        {
            producers.push("unidentified".to_owned());
        }
        Self { last_write_ms, producers }
    }
}

/// The affected topics or groups by message, so that 200 applications yield a few lines.
#[derive(Default)]
struct Problems(BTreeMap<String, Vec<String>>);

impl Problems {
    fn add(&mut self, noun: &str, name: &str, reason: &str) {
        self.0.entry(format!("{noun}(s) {reason}")).or_default().push(name.to_owned());
    }

    fn into_messages(self) -> Vec<String> {
        let message = |(text, names): (_, &Vec<String>)| {
            format!("{} {text}: {}", names.len(), abbreviate(names))
        };
        self.0.iter().map(message).collect()
    }
}

impl Readiness {
    /// Evaluates the topics that `selects` accepts, and the groups that consume them.
    pub fn of(status: &MirrorStatus, idle_ms: u64, selects: &dyn Fn(&str) -> bool) -> Self {
        let missing = SyncStatus::default();
        let sync = status.sync.as_ref().unwrap_or(&missing);
        let mut found = Problems::default();
        let mut topics = Vec::new();
        for topic in status.topics.iter().filter(|topic| selects(&topic.topic)) {
            topics.push(topic_use(status, sync, topic, idle_ms, &mut found));
        }
        for topic in sync.writes.missing_topics.iter().flatten().filter(|topic| selects(topic)) {
            let reason = "exist on the source but are not mirrored; pause and resume the mirror to \
                          add them, or exclude them";
            found.add("topic", topic, reason);
        }
        for topic in unsynced_topics(status).into_iter().filter(|topic| selects(topic)) {
            found.add("topic", topic, "cannot be synced; run barnabas mirror describe");
        }
        let offsets = &sync.offsets;
        let is_verified = !status.is_paused
            && offsets.synced_at_ms.is_some()
            && offsets.error.is_none()
            && sync.writes.source.values().any(|it| it.error.is_none());
        let is_observed = is_verified && offsets.observed_ms >= idle_ms;
        let mut groups = Vec::new();
        for group in &offsets.listed {
            if group.topics.len() >= LISTED_TOPICS_MAX || group.topics.iter().any(|it| selects(it))
            {
                groups.push(group_use(group, is_observed, idle_ms, &mut found));
            }
        }
        topics.order_by_key(|it| it.location);
        groups.order_by(|a, b| (a.location, &a.status.group).cmp(&(b.location, &b.status.group)));

        let mut problems = found.into_messages();
        if topics.is_empty() {
            problems.push("no mirror topic is selected; check the patterns".to_owned());
        } else if !is_verified {
            let reason = offsets.error.as_deref().unwrap_or("run barnabas mirror describe");
            problems.push(format!("the groups of the source could not be read; {reason}"));
        } else if !is_observed && problems.is_empty() {
            problems.push(format!("the groups {}", too_short(idle_ms)));
        }
        if sync.writes.missing_topics.is_none() && problems.is_empty() {
            problems.push("the source's topics could not be listed; repeat the command".to_owned());
        }
        problems.extend(sync.error.as_ref().map(|it| format!("the topics are not synced: {it}")));
        if offsets.listed.len() < offsets.groups
            && offsets
                .listed
                .last()
                .is_none_or(|last| last.needs_attention() || is_active(last.source, idle_ms))
        {
            let count = offsets.groups - offsets.listed.len();
            problems.push(format!(
                "{count} group(s) are not listed and may run on the source; move the listed ones first"
            ));
        }
        Self { is_ready: problems.is_empty(), idle_ms, problems, topics, groups }
    }
}

fn too_short(idle_ms: u64) -> String {
    format!("have been observed for less than {} s; wait, or lower --idle", idle_ms.div_ceil(1000))
}

fn topic_use(
    status: &MirrorStatus,
    sync: &SyncStatus,
    topic: &TopicStatus,
    idle_ms: u64,
    found: &mut Problems,
) -> TopicUse {
    let name = topic.topic.as_str();
    let mut add = |reason: &str| found.add("topic", name, reason);
    let is_current = sync.writes.age_ms.is_some_and(|age| age <= OBSERVATION_AGE_MAX_MS);
    let writes = sync.writes.source.get(name).filter(|_| is_current);
    let source = TopicSide::of(writes, idle_ms);
    let destination = TopicSide::of(sync.writes.destination.get(name), idle_ms);
    // A source without DescribeProducers does not name the producer, but the copy has its transaction.
    let is_open = topic.partitions.iter().any(|it| it.last_stable_offset < it.high_watermark);
    let on_source = is_open || !source.producers.is_empty();
    let unverified = match writes {
        None => Some(
            "have not been observed on the source; run barnabas cluster status if this persists"
                .to_owned(),
        ),
        Some(Writes { error: Some(error), .. }) => {
            Some(format!("cannot be observed on the source ({error})"))
        }
        Some(writes) if writes.idle_ms < idle_ms => Some(too_short(idle_ms)),
        Some(_) => None,
    };
    let lag = Progress::of(status, std::slice::from_ref(topic)).lag;
    if on_source {
        add("have producers on the source; stop or move them");
    } else if let Some(reason) = &unverified {
        add(reason);
    } else if lag != Some(0) {
        add("are not completely copied; run barnabas mirror describe");
    }
    if topic.state.is_cut_over() && topic.state != TopicState::Writable {
        add("are in a repair or have returned to the source; run barnabas mirror describe");
    }
    if topic.is_forced {
        add(
            "were failed over, so their groups are not observed; run barnabas group list on the source",
        );
    }
    if has_broken_fence(status, topic) {
        add("accept writes on the source again despite their fence; run barnabas mirror describe");
    }
    if sync.written_after_cutover.contains_key(name) {
        add("have records on the source that this cluster lacks; run barnabas mirror repair");
    }
    let location = Location::of(on_source, unverified.is_none(), !destination.producers.is_empty());
    TopicUse { topic: name.to_owned(), state: topic.state, location, lag, source, destination }
}

fn is_active(activity: GroupActivity, idle_ms: u64) -> bool {
    activity.has_members || activity.commit_age_ms.is_some_and(|age| age < idle_ms)
}

fn group_use(
    group: &GroupStatus,
    is_verified: bool,
    idle_ms: u64,
    found: &mut Problems,
) -> GroupUse {
    let mut add = |reason: &str| found.add("group", &group.group, reason);
    // The last commits of a group that has just moved are recent, but its members show where it runs.
    let has_moved =
        !group.is_standalone && !group.source.has_members && group.destination.has_members;
    let on_source = group.is_left_behind || (is_active(group.source, idle_ms) && !has_moved);
    if group.is_left_behind {
        add(
            "are left behind on the source, where they miss the records of promoted topics; move them",
        );
    } else if on_source {
        add("run on the source; stop or move them");
    }
    match group.state {
        GroupState::Diverged => {
            add("have made progress in both clusters; run barnabas mirror describe")
        }
        GroupState::Behind | GroupState::Unknown if !on_source => {
            add("have offsets that are not synced; run barnabas mirror wait --group");
        }
        _ => {}
    }
    let on_destination = group.state == GroupState::Moved || is_active(group.destination, idle_ms);
    let is_verified = is_verified && group.state != GroupState::Unknown;
    GroupUse {
        location: Location::of(on_source, is_verified, on_destination),
        status: group.clone(),
    }
}
