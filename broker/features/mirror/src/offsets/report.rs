//! Decides the state of a group, and the offsets to commit for it. It performs no I/O.

use broker_client::group_offsets::GroupOffset;
use broker_client::json_api::mirror::groups::{
    CommitOutcome, GroupCommit, GroupState, GroupStatus, LISTED_TOPICS_MAX, PartitionCommit,
};
use node_common::shell;
use protocol_codec::{ErrorCode, Uuid};

use super::OFFSETS_PER_COMMIT;
use super::read::SourceGroup;
use super::target::{Target, Targets};

/// The purpose of a round.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope<'a> {
    /// The periodic sync of all groups.
    All,
    /// The last sync before these topics are promoted.
    Promotion(&'a [Uuid]),
    /// The same sync before a promotion begins, at which these topics may still lag.
    Preflight(&'a [Uuid]),
    /// The check before one group moves.
    Group(&'a str),
}

impl<'a> Scope<'a> {
    pub(super) fn promoted(self) -> &'a [Uuid] {
        match self {
            Self::Promotion(topics) | Self::Preflight(topics) => topics,
            Self::All | Self::Group(_) => &[],
        }
    }

    pub(super) fn is_read_only(self) -> bool {
        matches!(self, Self::Group(_))
    }
}

/// The result of a round for one group.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) status: GroupStatus,
    pub(super) has_configs: bool,
    pub(super) has_promoted_topic: bool,
    /// Whether the group is in use here for a topic of the promotion, which therefore leaves those offsets alone.
    pub(super) keeps_local_offsets: bool,
}

impl Report {
    /// Compares a group with the partitions of this cluster, and adds its commits to `commits`. Returns `None` if the group
    /// is known to have no offsets for the `targets`.
    pub(super) fn plan(
        group: &SourceGroup,
        targets: &Targets,
        scope: Scope<'_>,
        commits: &mut Vec<GroupCommit>,
    ) -> Option<Self> {
        let commit = |target: &Target, partitions: &[PartitionCommit]| GroupCommit {
            group: group.status.group.clone(),
            topic: target.name.clone(),
            since_ms: target.since_ms,
            is_share_group: group.status.is_share_group,
            validate_only: scope.is_read_only(),
            partitions: partitions.to_vec(),
        };
        let mut report = Self {
            status: group.status.clone(),
            has_configs: group.has_configs,
            ..Self::default()
        };
        for (topic, offsets) in &group.topics {
            let Some(target) = targets.get(topic) else { continue };
            let partitions = report.add_topic(target, offsets, scope);
            commits.extend(partitions.chunks(OFFSETS_PER_COMMIT).map(|it| commit(target, it)));
        }
        if report.status.topics.is_empty() && group.error().is_none() {
            return None;
        }
        if let Scope::Group(name) = scope {
            if group.coordinator.is_none() {
                let reason = format!("no broker of the source lists the members of group {name}");
                report.raise(GroupState::Unknown, reason);
            }
            // A rehearsal may have read a topic for which the source has no offsets yet.
            let unread = targets.values().filter(|it| !group.topics.contains_key(&it.name));
            commits.extend(unread.map(|target| commit(target, &[])));
        }
        Some(report)
    }

    /// Returns the local offsets for one topic.
    fn add_topic(
        &mut self,
        target: &Target,
        offsets: &[GroupOffset],
        scope: Scope<'_>,
    ) -> Vec<PartitionCommit> {
        let name = self.status.group.clone();
        let topic = &target.name;
        self.has_promoted_topic |= target.is_promoted();
        if self.status.topics.len() < LISTED_TOPICS_MAX {
            self.status.topics.push(topic.clone());
        }
        let may_lag = matches!(scope, Scope::Preflight(ids) if ids.contains(&target.id));
        let mut partitions = Vec::new();
        for entry in offsets {
            let index = entry.partition;
            let wanted = target.source_end(index).map_or(entry.offset, |end| end.min(entry.offset));
            let commit = match target.translate(entry) {
                Ok(commit) => commit,
                Err(cause) => {
                    let reason = format!(
                        "the offset of group {name} for {topic}-{index} is not synced, because {cause}"
                    );
                    self.raise(GroupState::Unknown, reason);
                    continue;
                }
            };
            let end = commit.offset;
            if end < wanted && target.is_promoted() {
                let reason = format!(
                    "group {name} has read {topic}-{index} up to offset {wanted} on the source, but the cutover was at \
                     {end}; start the group in this cluster, where it resumes at the cutover and reads any repaired \
                     records again, and then delete it on the source"
                );
                self.raise(GroupState::Diverged, reason);
            } else if end < wanted && !may_lag {
                let reason = format!(
                    "group {name} has read {topic}-{index} up to offset {wanted} on the source, but would resume at \
                     {end} here; wait until that topic has caught up"
                );
                self.raise(GroupState::Behind, reason);
            }
            partitions.push(commit);
        }
        partitions
    }

    /// Applies the coordinator's response to a commit for the topic `id`.
    pub(super) fn add_outcome(
        &mut self,
        id: Uuid,
        outcome: Result<CommitOutcome, ErrorCode>,
        scope: Scope<'_>,
    ) {
        let name = self.status.group.clone();
        let delete = format!("barnabas group delete {}", shell::operand(&name));
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(ErrorCode::GroupIdNotFound) => {
                let reason = format!(
                    "group {name} is a share group in only one of the clusters; run `{delete}` in this cluster"
                );
                return self.raise(GroupState::Diverged, reason);
            }
            Err(code) => {
                let reason = format!(
                    "this cluster's coordinator returned {code} for the offsets of group {name}; if the error persists, run barnabas doctor or exclude the group from the mirror"
                );
                return self.raise(GroupState::Unknown, reason);
            }
        };
        self.keeps_local_offsets |= outcome.is_in_use && scope.promoted().contains(&id);
        let local = &mut self.status.destination;
        local.has_members |= outcome.activity.has_members;
        local.commit_age_ms =
            local.commit_age_ms.into_iter().chain(outcome.activity.commit_age_ms).min();
        match (outcome.is_in_use, outcome.has_source_progress) {
            (true, true) => {
                let reason = format!(
                    "group {name} has been used in both clusters, so its offsets are not synced; stop it and run \
                     `{delete}` in the cluster whose position is wrong, which is this one after a rehearsal"
                );
                self.raise(GroupState::Diverged, reason);
            }
            (true, false) => self.status.state = self.status.state.max(GroupState::Moved),
            (false, true) if scope.is_read_only() => {
                let reason = format!("the last commit of group {name} has not been synced yet");
                self.raise(GroupState::Behind, reason);
            }
            (false, _) => {}
        }
    }

    /// Detects the records that a stopped share group has completed after its start offsets. `group` must have been read
    /// after the high watermarks, so that they are not beyond the end to which its lag refers.
    pub(super) fn check_lag(&mut self, group: &SourceGroup, targets: &Targets) {
        for (topic, offsets) in &group.topics {
            let has_gaps = |entry: &&GroupOffset| {
                let local = targets.get(topic).and_then(|it| it.partition(entry.partition));
                let lag = entry.lag.zip(local);
                lag.is_some_and(|(lag, it)| it.high_watermark.saturating_sub(entry.offset) > lag)
            };
            if !group.status.source.has_members
                && let Some(entry) = offsets.iter().find(has_gaps)
            {
                let reason = format!(
                    "share group {} has completed records after offset {} of {topic}-{}, which this cluster would \
                     deliver again; grant the mirror's user ClusterAction on a Kafka source, and let a consumer there \
                     complete any earlier records",
                    self.status.group, entry.offset, entry.partition
                );
                self.raise(GroupState::Diverged, reason);
            }
        }
    }

    /// Changes the state if `state` takes precedence.
    pub(super) fn raise(&mut self, state: GroupState, reason: String) {
        if state > self.status.state {
            self.status.state = state;
            self.status.reason = Some(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_client::json_api::mirror::PartitionProgress;
    use broker_client::json_api::mirror::groups::GroupActivity;
    use broker_client::json_api::mirror::snapshot::End;

    use super::GroupState::{Behind, Diverged, Moved, Synced, Unknown};
    use super::*;

    const PROMOTED: &[Uuid] = &[Uuid::ZERO];

    /// Returns the topic `t`, which has 100 records here and `source_end` on the source.
    fn targets(source_end: i64, is_promoted: bool) -> Targets {
        let target = Target {
            name: "t".to_owned(),
            first_local_epoch: is_promoted.then_some(1008),
            partitions: vec![PartitionProgress { high_watermark: 100, ..Default::default() }],
            source_ends: vec![End { offset: source_end, leader_epoch: 0 }],
            ..Target::default()
        };
        Targets::from([(target.name.clone(), target)])
    }

    fn group(topic: &str, entry: GroupOffset) -> SourceGroup {
        let topics = [(topic.to_owned(), vec![entry])].into();
        SourceGroup { coordinator: Some(1), topics, ..SourceGroup::default() }
    }

    #[test]
    fn an_offset_beyond_the_copy_is_capped_and_reported() {
        for (offset, source_end, is_promoted, scope, state) in [
            (100, 200, false, Scope::All, Synced),
            (101, 200, false, Scope::All, Behind),
            (101, 100, false, Scope::All, Synced),
            (101, 200, true, Scope::All, Diverged),
            (101, 200, false, Scope::Promotion(PROMOTED), Behind),
            (101, 200, false, Scope::Preflight(PROMOTED), Synced),
            (101, 200, false, Scope::Preflight(&[]), Behind),
        ] {
            let group = group("t", GroupOffset { offset, ..Default::default() });
            let mut commits = Vec::new();
            let report =
                Report::plan(&group, &targets(source_end, is_promoted), scope, &mut commits);
            assert_eq!(report.unwrap().status.state, state, "{offset} {source_end} {scope:?}");
            assert_eq!(commits[0].partitions[0].offset, 100);
        }
    }

    #[test]
    fn a_pending_commit_is_not_copied_and_other_topics_are_ignored() {
        let error_code = ErrorCode::UnstableOffsetCommit.code();
        for (topic, state) in [("t", Some(Unknown)), ("other", None)] {
            let group = group(topic, GroupOffset { error_code, ..Default::default() });
            let mut commits = Vec::new();
            let report = Report::plan(&group, &targets(100, false), Scope::All, &mut commits);
            assert_eq!(report.map(|it| it.status.state), state);
            assert!(commits.is_empty());
        }
    }

    #[test]
    fn the_cluster_with_progress_owns_a_group() {
        for (is_in_use, has_source_progress, scope, state, keeps_local_offsets) in [
            (false, true, Scope::Promotion(PROMOTED), Synced, false),
            (false, true, Scope::Group("g"), Behind, false),
            (true, false, Scope::All, Moved, false),
            (true, false, Scope::Promotion(PROMOTED), Moved, true),
            (true, true, Scope::All, Diverged, false),
        ] {
            let activity = GroupActivity::default();
            let outcome = CommitOutcome { is_in_use, has_source_progress, activity };
            let mut report = Report::default();
            report.add_outcome(Uuid::ZERO, Ok(outcome), scope);
            assert_eq!(report.status.state, state, "{outcome:?} {scope:?}");
            assert_eq!(report.keeps_local_offsets, keeps_local_offsets);
        }
    }

    #[test]
    fn a_small_lag_reveals_completed_records_once_the_members_have_left() {
        for (lag, has_members, state) in
            [(10, false, Synced), (9, false, Diverged), (9, true, Synced)]
        {
            let mut group =
                group("t", GroupOffset { offset: 90, lag: Some(lag), ..Default::default() });
            group.status.source.has_members = has_members;
            let mut report = Report::default();
            report.check_lag(&group, &targets(100, false));
            assert_eq!(report.status.state, state);
        }
    }
}
