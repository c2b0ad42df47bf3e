//! Derives the totals and the problems of a mirror from its status. A lag that is not known is never shown as zero.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use broker_client::json_api::mirror::{MirrorStatus, SyncStatus, TopicState, TopicStatus};
use node_common::shell;
use serde::Serialize;

use super::group_problems;
use node_common::names::abbreviate;

/// An older observation of the source is ignored. The syncing broker pauses for at most 20 s between two.
pub(super) const OBSERVATION_AGE_MAX_MS: u64 = 60_000;

/// The state of a mirror, without the details of its partitions.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    pub mirror: String,
    pub source_cluster_id: String,
    pub is_paused: bool,
    #[serde(flatten)]
    pub progress: Progress,
    pub topics: Vec<TopicSummary>,
    /// The number of groups whose offsets are synced, or `None` if it is unknown.
    pub groups: Option<usize>,
    /// The conditions that need an operator.
    pub problems: Vec<String>,
    /// The conditions that may be intentional or temporary.
    pub notes: Vec<String>,
    /// Whether the mirror has every selected topic of the source.
    #[serde(skip)]
    is_complete: bool,
}

/// The state of a mirror topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicSummary {
    pub topic: String,
    pub state: TopicState,
    pub partition_count: i32,
    #[serde(flatten)]
    pub progress: Progress,
}

/// The remaining work of one or more topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Progress {
    /// The number of offsets to copy, or `None` if a partition does not know the current end of its source.
    pub lag: Option<i64>,
    /// An estimate of the bytes to copy. It is a lower bound if `lag` is `None`.
    pub lag_bytes: u64,
    pub bytes_per_second: u64,
    /// The time to copy `lag_bytes` at the current rate, or `None` if there is no lag or no estimate.
    pub remaining_ms: Option<u64>,
}

impl Progress {
    pub(super) fn of(status: &MirrorStatus, topics: &[TopicStatus]) -> Self {
        let mut total = Self { lag: Some(0), ..Self::default() };
        for topic in topics.iter().filter(|topic| !topic.state.is_cut_over()) {
            total.lag = total.lag.zip(lag(status, topic)).map(|(sum, lag)| sum.saturating_add(lag));
            for partition in &topic.partitions {
                total.lag_bytes = total.lag_bytes.saturating_add(partition.lag_bytes);
                total.bytes_per_second =
                    total.bytes_per_second.saturating_add(partition.bytes_per_second);
            }
        }
        let remaining_ms = total.lag_bytes.saturating_mul(1000).checked_div(total.bytes_per_second);
        Self { remaining_ms: remaining_ms.filter(|_| total.lag > Some(0)), ..total }
    }
}

/// A fetcher knows the source's end offset only from its last response, which is old while a rate limit or a quota holds
/// it back. The lag therefore also considers the end offsets that the syncing broker has read.
fn lag(status: &MirrorStatus, topic: &TopicStatus) -> Option<i64> {
    if status.is_paused || !is_fetching(topic) || lacks_leaders(topic) {
        return None;
    }
    let mut fetched = 0_i64;
    let mut copied = 0_i64;
    for partition in &topic.partitions {
        fetched = fetched.saturating_add(partition.lag().filter(|_| partition.error.is_none())?);
        copied = copied.saturating_add(partition.high_watermark);
    }
    let writes = &status.sync.as_ref()?.writes;
    let observed = writes.source.get(&topic.topic).filter(|it| it.error.is_none())?;
    let is_current = writes.age_ms? <= OBSERVATION_AGE_MAX_MS;
    is_current.then(|| fetched.max(observed.offsets.saturating_sub(copied)))
}

fn is_fetching(topic: &TopicStatus) -> bool {
    matches!(topic.state, TopicState::Mirroring | TopicState::Draining)
}

/// Returns whether the source fence of a topic is partly reverted, which is the only sync error of a stopped topic.
pub(super) fn has_broken_fence(status: &MirrorStatus, topic: &TopicStatus) -> bool {
    topic.state == TopicState::Writable
        && !topic.fenced_configs.is_empty()
        && status.sync.as_ref().is_some_and(|sync| sync.topic_errors.contains_key(&topic.topic))
}

/// Returns the topics that cannot be created or updated.
pub(super) fn unsynced_topics(status: &MirrorStatus) -> BTreeSet<&String> {
    let mut names: BTreeSet<&String> =
        status.sync.iter().flat_map(|sync| sync.topic_errors.keys()).collect();
    for topic in status.topics.iter().filter(|topic| has_broken_fence(status, topic)) {
        names.remove(&topic.topic);
    }
    names
}

fn lacks_leaders(topic: &TopicStatus) -> bool {
    usize::try_from(topic.partition_count).is_ok_and(|count| topic.partitions.len() < count)
}

impl Summary {
    /// Summarizes the status of a mirror.
    pub fn of(status: &MirrorStatus) -> Self {
        let topics = status.topics.iter().map(|topic| TopicSummary {
            topic: topic.topic.clone(),
            state: topic.state,
            partition_count: topic.partition_count,
            progress: Progress::of(status, slice::from_ref(topic)),
        });
        let mut summary = Self {
            mirror: status.mirror.clone(),
            source_cluster_id: status.source_cluster_id.clone(),
            is_paused: status.is_paused,
            progress: Progress::of(status, &status.topics),
            topics: topics.collect(),
            problems: topic_problems(status),
            ..Self::default()
        };
        let name = shell::operand(&status.mirror);
        if status.is_paused {
            summary.notes.push(format!(
                "the mirror is paused, so the source's retention can delete records before they \
                 are copied; run barnabas mirror resume {name}"
            ));
        }
        let fenced = status.topics.iter().filter(|topic| !topic.fenced_configs.is_empty());
        let fenced = fenced.filter(|topic| !has_broken_fence(status, topic));
        let fenced: Vec<String> = fenced.map(|topic| topic.topic.clone()).collect();
        if !fenced.is_empty() {
            summary.notes.push(format!(
                "these topics have a source fence: {}; to let the source accept writes again, run \
                 barnabas mirror unfence {name}",
                abbreviate(&fenced)
            ));
        }
        if let Some(error) = status.sync.as_ref().and_then(|sync| sync.unfence_error.as_ref()) {
            summary.problems.push(format!("a source fence cannot be lifted: {error}"));
        }
        let is_finished = status.is_finished();
        if is_finished {
            summary.notes.push(format!(
                "all topics are writable; once the source is retired and no failback is needed, \
                 run barnabas mirror delete {name}"
            ));
        }
        let returned = status.topics.iter().filter(|topic| topic.state == TopicState::Returned);
        let returned: Vec<String> = returned.map(|topic| topic.topic.clone()).collect();
        if !returned.is_empty() {
            summary.notes.push(format!(
                "these topics have returned to the source, and are not copied: {}; for another attempt, run \
                 barnabas mirror start {name}",
                abbreviate(&returned)
            ));
        }
        if let Some(sync) = &status.sync {
            summary.problems.extend(group_problems::of(&sync.offsets));
        }
        summary.notes.extend(group_problems::rehearsal_note(status));
        match &status.sync {
            // The source of a finished mirror may have been shut down.
            Some(_) if is_finished => summary.is_complete = true,
            Some(sync) => summary.add_sync(status, sync),
            None => summary.notes.push(
                "the broker that syncs topics and offsets did not report; run barnabas cluster status".to_owned(),
            ),
        }
        summary
    }

    /// Returns whether all selected topics exist, and at most `max_lag` offsets remain to be copied in total.
    pub fn has_caught_up(&self, max_lag: i64) -> bool {
        self.is_complete && self.progress.lag.is_some_and(|lag| lag <= max_lag)
    }

    fn add_sync(&mut self, status: &MirrorStatus, sync: &SyncStatus) {
        let is_synced = sync.topics_age_ms.is_some()
            && sync.error.is_none()
            && unsynced_topics(status).is_empty();
        self.is_complete = is_synced && !self.topics.is_empty();
        if is_synced && self.topics.is_empty() {
            self.notes.push(
                "no topic of the source is selected; check the patterns, and that the mirror's \
                 user has Describe on the topics"
                    .to_owned(),
            );
        }
        let (offsets, acls) = (&sync.offsets, sync.acls.as_ref());
        self.groups = offsets.synced_at_ms.map(|_| offsets.groups);
        let errors = [
            ("topics", sync.error.as_ref()),
            ("committed offsets", offsets.error.as_ref()),
            ("ACLs", acls.and_then(|acls| acls.error.as_ref())),
        ];
        for (subject, error) in errors {
            self.problems
                .extend(error.map(|error| format!("the {subject} are not synced: {error}")));
        }
        if let Some(count @ 1..) = acls.map(|acls| acls.local_only) {
            self.notes.push(format!(
                "{count} ACL(s) exist only in this cluster; a mirror does not copy every removal, so \
                 compare the output of barnabas acl list for both clusters"
            ));
        }
        if let Some(acls) = acls.filter(|acls| !acls.missing_users.is_empty()) {
            self.notes.push(format!(
                "these users exist only on the source: {}; create them with barnabas user add",
                abbreviate(&acls.missing_users)
            ));
        }
        let mut waiting = Reasons::default();
        for (topic, reason) in &sync.waiting_for {
            waiting.add(topic, format!("the promotion is waiting: {reason}"));
        }
        self.notes.extend(waiting.into_messages());
    }
}

/// The affected topics by reason, so that an outage of the source yields one message instead of thousands.
#[derive(Default)]
struct Reasons(BTreeMap<String, Vec<String>>);

impl Reasons {
    fn add(&mut self, topic: &str, reason: impl Into<String>) {
        self.0.entry(reason.into()).or_default().push(topic.to_owned());
    }

    fn into_messages(self) -> Vec<String> {
        self.0.iter().map(|(reason, topics)| format!("{}: {reason}", abbreviate(topics))).collect()
    }
}

fn topic_problems(status: &MirrorStatus) -> Vec<String> {
    let mut reasons = Reasons::default();
    for topic in &status.topics {
        let (name, partitions) = (topic.topic.as_str(), &topic.partitions);
        if let Some(failure) = &topic.failure {
            reasons.add(name, format!("mirroring has failed: {failure}"));
        } else if let Some(error) = partitions.iter().find_map(|entry| entry.error.as_deref()) {
            reasons.add(name, error);
        }
        if topic.state == TopicState::Blocked {
            reasons.add(name, "an incomplete failback blocks the clients; repeat it, or fail over");
        }
        if matches!(topic.state, TopicState::Repairing | TopicState::Returning) {
            let command = if topic.state == TopicState::Repairing { "repair" } else { "return" };
            let reason = format!(
                "an incomplete {command} blocks the producers; unless it is running, repeat it or fail over"
            );
            reasons.add(name, reason);
        }
        if is_fetching(topic) && lacks_leaders(topic) {
            reasons.add(name, "a partition has no available leader; run barnabas cluster status");
        }
        let missed =
            partitions.iter().map(|entry| entry.missed_offsets).fold(0, u64::saturating_add);
        if missed > 0 {
            let reason = format!(
                "the source deleted {missed} offset(s) before they were copied; raise its retention"
            );
            reasons.add(name, reason);
        }
        if partitions.iter().any(|entry| entry.is_near_retention) {
            let reason = "the source is about to delete records that are not copied yet; raise \
                 its retention or the mirror's rate limit";
            reasons.add(name, reason);
        }
    }
    if let Some(sync) = &status.sync {
        for (topic, error) in &sync.topic_errors {
            reasons.add(topic, error.as_str());
        }
        for (topic, count) in &sync.written_after_cutover {
            let reason = format!(
                "the source has {count} offset(s) after the cutover, which this cluster lacks; move \
                 its remaining producers, and run barnabas mirror repair {} --source HOST:PORT",
                status.mirror
            );
            reasons.add(topic, reason);
        }
    }
    reasons.into_messages()
}

#[cfg(test)]
mod tests {
    use broker_client::json_api::mirror::PartitionProgress;
    use broker_client::json_api::mirror::writes::{Writes, WritesStatus};

    use super::*;

    /// Returns a mirror of two topics, each of which lags by 10 offsets and 2 s.
    fn status() -> MirrorStatus {
        let topic = |name: &str| TopicStatus {
            topic: name.to_owned(),
            partition_count: 1,
            partitions: vec![PartitionProgress {
                high_watermark: 90,
                source_end_offset: Some(100),
                lag_bytes: 1000,
                bytes_per_second: 500,
                ..Default::default()
            }],
            ..Default::default()
        };
        let source = ["a", "b"].map(|name| (name.to_owned(), Writes::default())).into();
        let writes = WritesStatus { age_ms: Some(0), source, ..Default::default() };
        MirrorStatus {
            mirror: "old".to_owned(),
            sync: Some(SyncStatus { topics_age_ms: Some(0), writes, ..Default::default() }),
            topics: vec![topic("a"), topic("b")],
            ..Default::default()
        }
    }

    #[test]
    fn sums_the_lag_and_estimates_the_remaining_time() {
        let summary = Summary::of(&status());
        assert_eq!((summary.progress.lag, summary.progress.remaining_ms), (Some(20), Some(2000)));
        assert!(summary.has_caught_up(20) && !summary.has_caught_up(19));
        assert!(summary.problems.is_empty() && summary.notes.is_empty(), "{summary:?}");
    }

    #[test]
    fn the_lag_includes_records_that_no_fetch_has_seen() {
        let mut status = status();
        status.sync.as_mut().unwrap().writes.source.get_mut("a").unwrap().offsets = 1000;
        assert_eq!(Summary::of(&status).progress.lag, Some(920));
    }

    #[test]
    fn incomplete_or_stale_status_has_not_caught_up() {
        let changes: [fn(&mut MirrorStatus); 10] = [
            |status| status.is_paused = true,
            |status| status.sync = None,
            |status| status.sync = Some(SyncStatus::default()),
            |status| status.sync.as_mut().unwrap().writes.age_ms = Some(u64::MAX),
            |status| status.sync.as_mut().unwrap().writes.source.clear(),
            |status| status.topics.clear(),
            |status| status.topics[0].partition_count = 2,
            |status| status.topics[0].state = TopicState::Failed,
            |status| status.topics[0].partitions[0].source_end_offset = None,
            |status| status.topics[0].partitions[0].error = Some("refused".to_owned()),
        ];
        for change in changes {
            let mut status = status();
            change(&mut status);
            assert!(!Summary::of(&status).has_caught_up(i64::MAX), "{status:?}");
        }
    }

    #[test]
    fn reports_a_shared_error_once() {
        let mut status = status();
        for topic in &mut status.topics {
            topic.partitions[0].error = Some("refused".to_owned());
        }
        assert_eq!(Summary::of(&status).problems, ["a, b: refused"]);
    }

    #[test]
    fn finished_mirror_reports_late_writes_but_not_a_retired_source() {
        let mut status = status();
        for topic in &mut status.topics {
            topic.state = TopicState::Writable;
        }
        let sync = status.sync.as_mut().unwrap();
        sync.error = Some("refused".to_owned());
        sync.written_after_cutover.insert("b".to_owned(), 3);
        let problems = Summary::of(&status).problems;
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].starts_with("b: the source has 3 offset(s)"), "{problems:?}");
    }
}
