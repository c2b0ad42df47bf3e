//! Derives the lag, the problems and the notes of a mirror. A lag that is not known is never shown as zero.

use broker_client::json_api::mirror::groups::{
    GroupActivity, GroupState, GroupStatus, OffsetsStatus,
};
use broker_client::json_api::mirror::status::{Progress, SourceUse, SyncStatus};
use broker_client::json_api::mirror::{MirrorStatus, Obstacles, TopicState, TopicStatus};
use controller::features::mirror::image::{FenceState, MirrorState};
use node_common::names::abbreviate;
use node_common::prometheus::exposition::Exposition;
use node_common::shell;

use super::{ACTIVE_MS, Facts, NO_SYNC, Reasons, TopicFacts, goals, promotion};
use crate::definition;
use crate::selection::Matcher;

/// The most diverged groups that get a message of their own.
const DIVERGED_MAX: usize = 5;

pub(super) const NOTHING_SELECTED: &str = "no topic of the source is selected; check the patterns, and that the mirror's user has Describe on the topics";

/// Returns the status of a mirror.
pub(crate) fn of(facts: &Facts) -> MirrorStatus {
    let mut problems = copy_problems(facts);
    problems.extend(cutover_problems(facts));
    if let Some(sync) = &facts.sync {
        problems.extend(facts.sync_errors(&Matcher::ALL));
        problems.extend(
            offsets_error(facts)
                .map(|error| format!("the committed offsets are not synced: {error}")),
        );
        problems.extend(group_problems(&sync.offsets));
    }
    MirrorStatus {
        mirror: facts.mirror.name.to_string(),
        source_cluster_id: facts.mirror.source_cluster_id.to_string(),
        version: facts.mirror.version,
        settings: definition::settings(&facts.mirror),
        progress: progress(&facts.topics.values().collect::<Vec<_>>()),
        sync: facts.sync.clone(),
        topics: facts.topics.values().map(|topic| of_topic(facts, topic)).collect(),
        is_source_unused: goals::source_unused(facts, &Matcher::ALL, ACTIVE_MS)
            == Obstacles::default(),
        problems,
        notes: [
            topic_notes(facts),
            facts.sync.as_ref().map_or(vec![NO_SYNC.into()], |it| sync_notes(facts, it)),
        ]
        .concat(),
    }
}

pub(super) fn of_topic(facts: &Facts, topic: &TopicFacts) -> TopicStatus {
    let state = topic.mirrored.state.shown();
    let fence =
        topic.fence().filter(|fence| fence.state != FenceState::Lifted || topic.may_reject());
    TopicStatus {
        topic: topic.name.clone(),
        state,
        failure: match &topic.mirrored.state {
            MirrorState::Failed { reason } => Some(reason.to_string()),
            _ => None,
        },
        waiting_for: waiting_for(facts, topic),
        is_forced: topic.mirrored.is_forced,
        partition_count: i32::try_from(topic.partition_count).unwrap_or(i32::MAX),
        progress: progress(&[topic]),
        partitions: if state.is_cut_over() { Vec::new() } else { topic.partitions.clone() },
        cutover: topic.cutover.clone(),
        fenced_configs: fence.map(|fence| fence.original_configs.clone()).unwrap_or_default(),
        late_offsets: topic.late_offsets(),
        source: topic.source_use(ACTIVE_MS),
        producers: topic.source.producers.iter().map(super::describe).collect(),
        producer_count: topic.source.producer_count,
    }
}

/// Half of the time for which a Java producer retries by default.
const LATE_PROMOTION_MS: i64 = 60_000;

fn waiting_for(facts: &Facts, topic: &TopicFacts) -> Option<String> {
    topic.mirrored.promotion?;
    let fence_error = topic.view().and_then(|view| view.error.clone());
    let step_error = topic.source.step_error.clone();
    let obstacle = promotion::waiting_for(facts, topic);
    // Writes continue while the fence cannot be set, so the error is the cause of any other obstacle.
    let is_fence_due = topic.wants_fence() && !topic.is_fenced();
    let reason = if is_fence_due { step_error.or(obstacle) } else { obstacle.or(step_error) };
    let reason = reason.or(fence_error);
    let reason = reason.unwrap_or_else(|| {
        "the other topics, the fence or the final sync are not complete yet".to_owned()
    });
    let source = &topic.source;
    // `state_ms` omits the time of outages.
    let has_outage =
        source.error.is_some() || source.recovered_ms.is_some_and(|ms| ms < source.state_ms);
    let is_late = source.state_epoch == topic.mirrored.state_epoch
        && (has_outage || source.state_ms >= LATE_PROMOTION_MS);
    let warning = "; the producers that have moved fail their writes after delivery.timeout.ms, by default 2 minutes in Java";
    Some(if is_late { reason + warning } else { reason })
}

/// Returns the remaining work of `topics` together.
pub(super) fn progress(topics: &[&TopicFacts]) -> Progress {
    let mut total = Progress { lag: Some(0), ..Progress::default() };
    for topic in topics.iter().filter(|topic| !topic.mirrored.state.shown().is_cut_over()) {
        total.lag = total.lag.zip(topic.lag()).map(|(sum, lag)| sum.saturating_add(lag));
        for partition in &topic.partitions {
            total.lag_bytes = total.lag_bytes.saturating_add(partition.lag_bytes);
            total.bytes_per_second =
                total.bytes_per_second.saturating_add(partition.bytes_per_second);
        }
    }
    let remaining_ms = total.lag_bytes.saturating_mul(1000).checked_div(total.bytes_per_second);
    Progress { remaining_ms: remaining_ms.filter(|_| total.lag > Some(0)), ..total }
}

/// Returns the problems of the partitions that are being copied.
pub(super) fn copy_problems(facts: &Facts) -> Vec<String> {
    let mut reasons = Reasons::default();
    for topic in facts.topics.values().filter(|topic| !topic.mirrored.state.shown().is_cut_over()) {
        let mut add = |reason: &str| reasons.add("topic", &topic.name, reason);
        let partitions = &topic.partitions;
        if let MirrorState::Failed { reason } = &topic.mirrored.state {
            add(&format!("mirroring has failed: {reason}"));
        } else if let Some(error) = partitions.iter().find_map(|entry| entry.error.as_deref()) {
            add(error);
        }
        if topic.mirrored.state.is_fetching() && partitions.len() < topic.partition_count {
            add("a partition has no available leader; run barnabas cluster status");
        }
        let missed =
            partitions.iter().map(|entry| entry.missed_offsets).fold(0, u64::saturating_add);
        if missed > 0 {
            add(&format!(
                "the source deleted {missed} offset(s) before they were copied; raise its retention"
            ));
        }
        if partitions.iter().any(|entry| entry.is_near_retention) {
            let fix = if facts.mirror.is_paused {
                ", or run barnabas mirror alter with --paused=false"
            } else {
                " or the mirror's rate limit"
            };
            add(&format!(
                "the source is about to delete records that are not copied yet; raise its retention{fix}"
            ));
        }
    }
    reasons.into_messages()
}

/// Returns the problems of incomplete operations, of fences and of late records.
fn cutover_problems(facts: &Facts) -> Vec<String> {
    let mut reasons = Reasons::default();
    for topic in facts.topics.values() {
        let mut add = |reason: String| reasons.add("topic", &topic.name, reason);
        let command = match topic.mirrored.state {
            MirrorState::Blocked => Some("resync"),
            MirrorState::Repairing => Some("repair"),
            MirrorState::Returning => Some("return"),
            _ => None,
        };
        if let Some(command) = command {
            add(format!(
                "an incomplete {command} blocks the clients; unless it is running, repeat or cancel it"
            ));
        }
        fence_problem(topic).into_iter().for_each(&mut add);
        if let count @ 1.. = topic.late_offsets() {
            add(format!(
                "the source has {count} offset(s) after the cutover, which this cluster lacks; move its remaining \
                 producers, and run barnabas mirror repair {} --source HOST:PORT",
                facts.mirror.name
            ));
        }
    }
    reasons.into_messages()
}

fn fence_problem(topic: &TopicFacts) -> Option<String> {
    let fence = topic.fence()?;
    let view = topic.source.fence.as_ref()?;
    if fence.state != FenceState::Wanted {
        let error = view
            .error
            .as_ref()
            .or(topic.source.step_error.as_ref())
            .filter(|_| topic.may_reject())?;
        return Some(format!("the source fence cannot be lifted: {error}"));
    }
    let configs: Vec<_> = view.missing.iter().map(ToString::to_string).collect();
    (topic.mirrored.state == MirrorState::Writable && view.remains && !configs.is_empty()).then(|| {
        format!(
            "the source accepts writes again, because a part of its fence was reverted; run `barnabas config set {} {}` \
             against the source, or lift the rest of the fence with `barnabas mirror unfence`",
            shell::option("--topic", &topic.name), configs.join(" ")
        )
    })
}

/// Stopping a retired source broker by broker must not raise an alert.
fn offsets_error(facts: &Facts) -> Option<&String> {
    facts.sync.as_ref()?.offsets.error.as_ref().filter(|_| !facts.may_retire_source)
}

fn group_names(offsets: &OffsetsStatus, is_affected: &dyn Fn(&GroupStatus) -> bool) -> Vec<String> {
    offsets
        .listed
        .iter()
        .filter(|group| is_affected(group))
        .map(|group| group.group.clone())
        .collect()
}

/// Returns a message about `names` if there are any. They replace `{}` in `text`.
fn about(names: &[String], text: &str) -> Option<String> {
    (!names.is_empty()).then(|| text.replacen("{}", &abbreviate(names), 1))
}

fn group_problems(offsets: &OffsetsStatus) -> Vec<String> {
    let in_both = about(
        &group_names(offsets, &GroupStatus::is_active_in_both),
        "these groups have members in both clusters and process records twice: {}; stop their members on the source",
    );
    let left_behind = about(
        &group_names(offsets, &|group| group.is_left_behind),
        "these groups still use the source and miss the new records of promoted topics: {}; move them, or delete \
         them on the source",
    );
    let diverged = offsets.listed.iter().filter(|group| group.state == GroupState::Diverged);
    let diverged = diverged.filter_map(|group| group.reason.clone()).take(DIVERGED_MAX);
    let more = offsets.diverged.saturating_sub(DIVERGED_MAX);
    let more = (more > 0)
        .then(|| format!("{more} more group(s) have diverged; run barnabas mirror describe --all"));
    in_both
        .into_iter()
        .chain(left_behind)
        .chain(diverged)
        .chain(more)
        .chain(offsets.config_error.clone())
        .collect()
}

/// Returns the listed groups that have used a selected topic here while it is still mirrored. They have either moved or
/// been rehearsed, and their offsets no longer follow the source. If the source is unavailable, it uses the last comparison.
fn groups_used_before_cutover<'a>(facts: &'a Facts, matcher: &Matcher) -> Vec<&'a GroupStatus> {
    let topics =
        facts.selected(matcher).into_iter().filter(|topic| topic.mirrored.state.is_copying());
    let names: Vec<&str> = topics.map(|topic| topic.name.as_str()).collect();
    let is_used = |group: &&GroupStatus| match group.state {
        GroupState::Synced => false,
        GroupState::Moved => true,
        _ => group.destination != GroupActivity::default(),
    };
    let groups = facts.sync.iter().flat_map(|sync| &sync.offsets.listed);
    let copied = Matcher::exactly(&names);
    groups
        .filter(is_used)
        .filter(|group| !names.is_empty() && goals::uses(group, &copied))
        .collect()
}

fn topic_names(facts: &Facts, is_affected: &dyn Fn(&TopicFacts) -> bool) -> Vec<String> {
    facts
        .topics
        .values()
        .filter(|topic| is_affected(topic))
        .map(|topic| topic.name.clone())
        .collect()
}

fn topic_notes(facts: &Facts) -> Vec<String> {
    let name = shell::operand(&facts.mirror.name);
    let mut notes = Vec::from_iter(facts.mirror.is_paused.then(|| {
        format!(
            "the mirror is paused, so the source's retention can delete records before they are copied; run barnabas \
             mirror alter {}",
            shell::operand_with(&facts.mirror.name, "--paused=false")
        )
    }));
    notes.extend(about(
        &topic_names(facts, &|topic| {
            // A return lifts the fence itself.
            let is_returning = topic.mirrored.state == MirrorState::Returning;
            topic.may_reject() && fence_problem(topic).is_none() && !is_returning
        }),
        &format!("these topics have a source fence: {{}}; to let the source accept writes again, run barnabas mirror unfence {name}"),
    ));
    notes.extend(about(
        &topic_names(facts, &|topic| topic.mirrored.state == MirrorState::Returned),
        &format!("these topics have returned to the source, and are not copied: {{}}; for another attempt, run barnabas mirror resync {name}"),
    ));
    if let count @ 1.. =
        topic_names(facts, &|topic| topic.mirrored.state == MirrorState::Writable).len()
    {
        // A standby has its clients on the source, but a migration must move them all.
        notes.extend(about(
            &topic_names(facts, &|topic| topic.source_use(ACTIVE_MS) == SourceUse::Active),
            "these topics have had producers on the source recently: {}; move them once their topics are promoted",
        ));
        let groups = facts
            .sync
            .iter()
            .flat_map(|it| group_names(&it.offsets, &|it| goals::runs_on_source(it, ACTIVE_MS)));
        notes.extend(about(
            &groups.collect::<Vec<_>>(),
            "these groups have run on the source recently: {}; stop or move them",
        ));
        notes.extend((count == facts.topics.len()).then(|| {
            format!("all topics are writable; once the source is retired and no way back is needed, run barnabas mirror delete {name}")
        }));
    }
    let mut waiting = Reasons::default();
    for topic in facts.topics.values() {
        if let Some(reason) = waiting_for(facts, topic) {
            waiting.add("topic", &topic.name, format!("the promotion is waiting: {reason}"));
        }
    }
    [waiting.into_messages(), notes].concat()
}

pub(super) fn unmirrored_advice(facts: &Facts) -> String {
    format!(
        "the source has the topic, but the mirror has ended; add it with barnabas mirror alter {}, or exclude it",
        shell::operand(&facts.mirror.name)
    )
}

fn sync_notes(facts: &Facts, sync: &SyncStatus) -> Vec<String> {
    let mut unmirrored = Reasons::default();
    sync.unmirrored
        .iter()
        .for_each(|topic| unmirrored.add("topic", topic, unmirrored_advice(facts)));
    let mut notes = unmirrored.into_messages();
    if sync.is_listed && facts.topics.is_empty() && facts.sync_errors(&Matcher::ALL).is_empty() {
        notes.push(NOTHING_SELECTED.to_owned());
    }
    let mut rehearsed = groups_used_before_cutover(facts, &Matcher::ALL);
    // Those that have diverged are problems instead.
    rehearsed.retain(|group| group.state == GroupState::Moved && !group.destination.has_members);
    notes.extend(about(
        &rehearsed.iter().map(|group| group.group.clone()).collect::<Vec<_>>(),
        "these groups have consumed mirror topics in this cluster, so their offsets are not synced: {}; after a \
         rehearsal, run barnabas group delete here. A failover rewinds them unless you pass --moved",
    ));
    if let Some(acls) = &sync.acls {
        notes.extend((acls.local_only > 0).then(|| {
            format!(
                "{} ACL(s) exist only in this cluster; a mirror does not copy every removal, so compare the output of \
                 barnabas acl list for both clusters",
                acls.local_only
            )
        }));
        notes.extend(about(
            &acls.missing_users,
            "these users exist only on the source: {}; create them with barnabas user create",
        ));
    }
    notes
}

/// Writes the metrics of one mirror's sync. `now_ms` is in milliseconds since the Unix epoch.
pub(crate) fn collect(facts: &Facts, now_ms: i64, out: &mut Exposition) {
    let Some(SyncStatus { offsets, .. }) = &facts.sync else { return };
    let mirror = ("mirror", &*facts.mirror.name);
    let topics = || facts.topics.values();
    for (state, name) in TopicState::ALL {
        let count = topics().filter(|topic| topic.mirrored.state.shown() == state).count();
        out.gauge(
            "barnabas_mirror_topics",
            "Topics of the mirror in each state.",
            &[mirror, ("state", name)],
            count as f64,
        );
    }
    let mut gauge = |name, help, value: f64| out.gauge(name, help, &[mirror], value);
    let errors = facts.sync_errors(&Matcher::ALL).len()
        + offsets_error(facts).iter().len()
        + topics().filter_map(fence_problem).count();
    let help = "Errors in the last sync of topics, committed offsets, ACLs and source fences.";
    gauge("barnabas_mirror_sync_errors", help, errors as f64);
    let late = topics().map(TopicFacts::late_offsets).fold(0, i64::saturating_add);
    let help = "Offsets that the source has beyond the cutover points of writable topics.";
    gauge("barnabas_mirror_offsets_after_cutover", help, late as f64);
    if let Some(synced_at_ms) =
        offsets.synced_at_ms.filter(|_| offsets.is_complete || !facts.may_retire_source)
    {
        let help = "Time since the committed offsets of all groups were last synced.";
        gauge(
            "barnabas_mirror_offsets_age_seconds",
            help,
            now_ms.saturating_sub(synced_at_ms).max(0) as f64 / 1e3,
        );
    }
    for (name, help, count) in [
        (
            "barnabas_mirror_groups",
            "Groups that have offsets for mirrored topics on the source.",
            offsets.groups,
        ),
        (
            "barnabas_mirror_groups_active_in_both",
            "Groups that have members in both clusters.",
            offsets.active_in_both,
        ),
        (
            "barnabas_mirror_groups_diverged",
            "Groups whose progress on the source cannot be synced.",
            offsets.diverged,
        ),
        (
            "barnabas_mirror_groups_left_behind",
            "Groups that still use the source although one of their topics is promoted.",
            offsets.left_behind,
        ),
    ] {
        gauge(name, help, count as f64);
    }
}
