//! The life and the offset commits of a member of a classic, consumer or streams group.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol_codec::messages::{offset_commit, offset_fetch};
use protocol_codec::{ErrorCode, StrBytes};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::coordinator::{Coordinator, Group, JOIN, LEAVE, STATIC_LEAVE, first_error, topic_name};
use super::history::Assignment;
use super::transactional;
use crate::kernel;
use crate::run::client::backoff;
use crate::run::plan::Feature;
use crate::run::random::{millis, one_in, pick};
use crate::run::world::Phase;

/// A former coordinator cannot rejoin the ISR, be elected and load its groups within this time.
pub(super) const REELECTION_TIME: Duration = Duration::from_secs(1);

/// The errors with which a coordinator rejects a member or its epoch.
const FENCING_ERRORS: &[ErrorCode] = &[
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::FencedInstanceId,
    ErrorCode::UnreleasedInstanceId,
    ErrorCode::GroupIdNotFound,
];

pub(super) trait Protocol {
    /// Joins if the member's epoch is [`JOIN`], and sends a heartbeat otherwise. Returns the member's partitions.
    async fn poll(&mut self, member: &mut Member) -> Result<Vec<i32>, ErrorCode>;

    /// Sends a request with an epoch or a generation that the member has left behind, if it has one. Returns that
    /// epoch if the coordinator accepts it.
    async fn send_stale(&mut self, member: &mut Member) -> Option<i32>;

    /// Leaves with the member's epoch, which is [`LEAVE`] or [`STATIC_LEAVE`].
    async fn leave(&mut self, member: &mut Member) {
        _ = self.poll(member).await;
    }
}

pub(super) struct Member {
    pub(super) group: &'static Group,
    pub(super) coordinator: Coordinator,
    pub(super) id: StrBytes,
    pub(super) instance_id: Option<StrBytes>,
    pub(super) epoch: i32,
    /// The epoch before `epoch`, or [`JOIN`].
    previous_epoch: i32,
    assignment: Assignment,
    previous: Assignment,
}

impl Member {
    pub(super) fn new(group: &'static Group, slot: u8) -> Self {
        let id = group.new_member_id();
        Self {
            group,
            coordinator: Coordinator::new(group.world, group.id, &id),
            id,
            instance_id: (slot == 0 || one_in(4)).then(|| format!("instance-{slot}").into()),
            epoch: JOIN,
            previous_epoch: JOIN,
            assignment: Assignment::default(),
            previous: Assignment::default(),
        }
    }

    /// Takes part in the group until the member leaves or crashes.
    pub(super) async fn run(mut self, mut protocol: impl Protocol) {
        let group = self.group;
        let world = self.group.world;
        let misbehaves = |rarity| world.is_before(Phase::Recovery) && one_in(rarity);
        while !group.is_closing.get() && !misbehaves(15) {
            let epoch = self.epoch;
            match protocol.poll(&mut self).await {
                Ok(partitions) => {
                    if self.epoch != epoch {
                        self.previous_epoch = epoch;
                    }
                    // The coordinator that has just responded knows the current epoch.
                    if misbehaves(6)
                        && self.coordinator.is_connected()
                        && let Some(stale) = protocol.send_stale(&mut self).await
                    {
                        let id = &self.id;
                        let epoch = self.epoch;
                        group.verify(Err(format!("{id} can use epoch {stale} after {epoch}")));
                    }
                    let is_new = self.assign(partitions).await;
                    world.think(if is_new { 300 } else { 3_000 }).await;
                    if misbehaves(40) {
                        sleep(millis(4_000..=12_000)).await;
                    }
                    let has_lost = self.previous.partitions != self.assignment.partitions;
                    if self.previous.epoch < self.epoch && misbehaves(if has_lost { 3 } else { 8 })
                    {
                        self.commit_stale(self.previous.clone()).await;
                    } else if is_new || !misbehaves(2) {
                        self.fetch_and_commit().await;
                    }
                }
                Err(error) => {
                    if self.is_fenced(error) {
                        self.epoch = JOIN;
                        self.assign(Vec::new()).await;
                    }
                    backoff().await;
                }
            }
        }
        if !misbehaves(3) {
            let returns = self.instance_id.is_some() && !group.is_closing.get();
            self.epoch = if returns { STATIC_LEAVE } else { LEAVE };
            protocol.leave(&mut self).await;
        }
        // The member returns as a zombie, often after its partitions have a new owner.
        spawn_local(async move {
            for longest_ms in [2_000, 4_000, 9_000] {
                sleep(millis(0..=longest_ms)).await;
                self.commit_stale(self.assignment.clone()).await;
            }
        });
    }

    /// Returns an epoch of KIP-848 that is stale even if the member has missed a response.
    pub(super) fn stale_epoch(&self) -> Option<i32> {
        Some(self.previous_epoch - 1).filter(|epoch| *epoch > JOIN)
    }

    /// Returns whether the coordinator returns offsets for a stale epoch of KIP-848.
    pub(super) async fn can_fetch_in(&mut self, member_epoch: i32) -> bool {
        let request = offset_fetch::OffsetFetchRequestGroup {
            group_id: self.group.id.into(),
            member_id: Some(self.id.clone()),
            member_epoch,
            topics: None,
        };
        // Without this member, the group may have become a classic one, which has no such check.
        fetch_offsets(&mut self.coordinator, request).await.is_ok()
            && self.commit(self.assignment.clone()).await
    }

    /// Returns whether an error fences the member. Every other error must be retriable.
    fn is_fenced(&self, error: ErrorCode) -> bool {
        let is_fenced = FENCING_ERRORS.contains(&error);
        if !is_fenced && !error.is_retriable() {
            self.group.verify(Err(format!("{} receives the fatal error {error}", self.id)));
        }
        is_fenced
    }

    /// Replaces the assignment, and commits first if that revokes a partition. Returns whether it has changed.
    async fn assign(&mut self, partitions: Vec<i32>) -> bool {
        if (self.epoch, &partitions) == (self.assignment.epoch, &self.assignment.partitions) {
            return false;
        }
        let member_id = self.id.clone();
        let epoch = self.epoch;
        let received = kernel::now();
        tracing::debug!("{member_id} is assigned {partitions:?} in epoch {epoch}");
        if self.assignment.partitions.iter().any(|index| !partitions.contains(index)) {
            self.commit(self.assignment.clone()).await;
        }
        let new = Assignment { member_id, epoch, partitions, received };
        let old = std::mem::replace(&mut self.assignment, new);
        if !old.partitions.is_empty() {
            self.previous = old;
        }
        true
    }

    /// A former coordinator can return old offsets, so they are checked only if it accepts a commit right afterwards.
    async fn fetch_and_commit(&mut self) {
        if self.assignment.partitions.is_empty() {
            return;
        }
        let group = self.group;
        let partitions = self.group.partitions();
        let sent = kernel::now();
        let topic = offset_fetch::OffsetFetchRequestTopics {
            name: topic_name(),
            partition_indexes: partitions.clone().collect(),
            ..Default::default()
        };
        let request = offset_fetch::OffsetFetchRequestGroup {
            group_id: group.id.into(),
            member_id: Some(self.id.clone()),
            member_epoch: self.epoch,
            topics: one_in(2).then(|| vec![topic]),
        };
        let Ok(offsets) = fetch_offsets(&mut self.coordinator, request).await else { return };
        if self.commit(self.assignment.clone()).await && kernel::now() < sent + REELECTION_TIME {
            for index in partitions {
                let offset = offsets.get(&index).copied();
                let added = group.world.ledger.borrow().added_partitions.get(&index).copied();
                group.verify(group.history.borrow().check_fetched((index, added), offset, sent));
            }
        }
    }

    async fn commit_stale(&mut self, assignment: Assignment) {
        let world = self.group.world;
        let has_producer =
            world.plan.has(Feature::Transactions) && world.is_before(Phase::Recovery);
        if has_producer && !assignment.partitions.is_empty() && one_in(2) {
            spawn_local(transactional::commit(self.group, assignment, self.instance_id.clone()));
        } else {
            self.commit(assignment).await;
        }
    }

    /// Commits for the partitions of a current or former assignment. Returns whether the coordinator accepts that.
    async fn commit(&mut self, assignment: Assignment) -> bool {
        if assignment.partitions.is_empty() {
            return false;
        }
        let group = self.group;
        let offset = group.history.borrow_mut().begin(assignment.clone());
        tracing::debug!("Committing offset {offset} for {assignment:?}");
        let request = offset_commit::Request {
            generation_id_or_member_epoch: assignment.epoch,
            member_id: assignment.member_id,
            group_instance_id: self.instance_id.clone(),
            ..commit_request(group, &assignment.partitions, offset)
        };
        let result = self.coordinator.call(pick(&[9, 10]), &request, commit_error).await.map(drop);
        match result {
            Ok(()) => group.verify(group.history.borrow_mut().accept(offset)),
            Err(error) if self.is_fenced(error) => group.history.borrow_mut().fence(offset),
            Err(_) => {}
        }
        result.is_ok()
    }
}

/// Returns the request of a client that is not a member.
pub(super) fn commit_request(
    group: &Group,
    indexes: &[i32],
    offset: i64,
) -> offset_commit::Request {
    let partition = |index: &i32| offset_commit::OffsetCommitRequestPartition {
        partition_index: *index,
        committed_offset: offset,
        ..Default::default()
    };
    let topic = offset_commit::OffsetCommitRequestTopic {
        name: topic_name(),
        topic_id: group.topic_id,
        partitions: indexes.iter().map(partition).collect(),
    };
    offset_commit::Request { group_id: group.id.into(), topics: vec![topic], ..Default::default() }
}

pub(super) fn commit_error(response: &offset_commit::Response) -> i16 {
    first_error(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code))
}

/// Returns the committed offsets of the plain topic by partition.
pub(super) async fn fetch_offsets(
    coordinator: &mut Coordinator,
    group: offset_fetch::OffsetFetchRequestGroup,
) -> Result<BTreeMap<i32, i64>, ErrorCode> {
    // As in Kafka, an unclean election can lose a marker. Its offsets are then unstable until an operator aborts them.
    let require_stable = !coordinator.world.plan.has(Feature::DataLoss);
    let request =
        offset_fetch::Request { groups: vec![group], require_stable, ..Default::default() };
    let code = |response: &offset_fetch::Response| {
        let partitions = response.groups[0].topics.iter().flat_map(|it| &it.partitions);
        first_error(partitions.map(|it| it.error_code).chain([response.groups[0].error_code]))
    };
    let response = coordinator.call(9, &request, code).await?;
    // A streams group also has initial offsets for its repartition topic.
    let topics = response.groups[0].topics.iter().filter(|it| it.name == topic_name());
    let partitions = topics.flat_map(|it| &it.partitions);
    Ok(partitions.map(|it| (it.partition_index, it.committed_offset)).collect())
}
