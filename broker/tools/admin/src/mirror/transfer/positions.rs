//! Reads the positions of groups in this cluster, and moves them to the source.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::access::allows;
use broker_client::cluster::{Cluster, ClusterError};
use broker_client::group_offsets::{self, at_coordinator};
use broker_client::grouping::by_topic;
use broker_client::json_api::mirror::groups::CommitOutcome;
use broker_client::json_api::mirror::transfer::SourceOffsets;
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus, TopicState, TopicStatus};
use broker_client::list_groups::{self, Gap, Listing};
use broker_security::Operation;
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::messages::describe_groups;
use protocol_codec::{ApiKey, ErrorCode, StrBytes, TopicPartition};
use serde::Serialize;

use super::{Transfer, TransferError, not_yet};
use crate::groups::{self, GroupDescription, GroupKind};
use crate::mirror::submit;
use broker_records::offsets::Offsets;

/// The last DescribeGroups version that reports the permissions for a group that does not exist.
const DESCRIBE_GROUPS_VERSION: i16 = 5;

/// The offset and the metadata for each partition.
type Commits = BTreeMap<TopicPartition, (i64, StrBytes)>;

/// The positions of one group.
#[derive(Debug, Default)]
pub(super) struct Positions {
    pub(super) group: String,
    is_share: bool,
    /// The offsets in this cluster.
    local: Offsets,
    /// The survey replaces these offsets with their equivalents on the source.
    pub(super) commits: Commits,
}

/// A position that a return changes on the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupMove {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The new offset on the source.
    pub offset: i64,
}

impl Positions {
    pub(super) fn moves(&self) -> impl Iterator<Item = GroupMove> {
        self.commits.iter().map(|(id, (offset, _))| GroupMove {
            group: self.group.clone(),
            topic: id.topic.to_string(),
            partition: id.partition,
            offset: *offset,
        })
    }

    /// Returns whether the group has read beyond a cutover point of one of the topics that `is_counted` selects.
    fn has_passed_cutover(
        &self,
        status: &MirrorStatus,
        is_counted: fn(&TopicStatus) -> bool,
    ) -> bool {
        self.local.iter().any(|(id, offset)| {
            status.topics.iter().any(|topic| {
                let cutover = || topic.cutover.iter().find(|it| it.partition == id.partition);
                is_counted(topic)
                    && *topic.topic == *id.topic
                    && *offset > cutover().map_or(0, |it| it.offset)
            })
        })
    }

    fn description(&self) -> GroupDescription {
        GroupDescription {
            group: self.group.clone(),
            kind: self.is_share.then_some(GroupKind::Share),
            state: String::new(),
            assignor: String::new(),
            members: Vec::new(),
        }
    }

    /// Reads this group's positions in `cluster`. It waits for pending transactional commits, of which OffsetFetch
    /// reveals the first one only for a partition in `named`.
    async fn read(
        &self,
        cluster: &Cluster,
        named: &[TopicPartition],
    ) -> Result<Commits, ClusterError> {
        if self.is_share {
            let starts = match groups::committed(cluster, &self.description()).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Offsets::new(),
                result => result?,
            };
            return Ok(starts.into_iter().map(|(id, it)| (id, (it, StrBytes::new()))).collect());
        }
        let group = at_coordinator(&self.group);
        let attempt = || async {
            let topics = group_offsets::committed(cluster, group, by_topic(named), true).await?;
            group_offsets::by_partition(topics)
        };
        let commits = cluster.retry(attempt).await;
        commits.map_err(|error| error.with_context(&format!("group {}", self.group)))
    }

    /// Commits the positions without a leader epoch, because the source's epochs are lower than this cluster's.
    pub(super) async fn write(&self, source: &Cluster) -> Result<(), ClusterError> {
        groups::commit_with_metadata(source, &self.description(), &self.commits).await
    }

    /// Deletes this cluster's offsets for those of `topics` that have a position here.
    pub(super) async fn forget(
        &self,
        local: &Cluster,
        topics: &BTreeSet<&str>,
    ) -> Result<(), ClusterError> {
        let group = self.description();
        for topic in by_topic(self.commits.keys()).into_keys().filter(|it| topics.contains(it)) {
            match local.retry(|| groups::delete_offsets(local, &group, topic)).await {
                // An attempt whose response was lost has deleted them.
                Err(error) if error.is_unknown_topic() => {}
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
                result => result?,
            }
        }
        Ok(())
    }
}

impl Transfer<'_> {
    /// Returns the groups of this cluster that have a position in any of `partitions`, which must not be empty.
    pub(super) async fn positions(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Positions>, ClusterError> {
        let selected: BTreeSet<_> = partitions.iter().collect();
        let mut all = Vec::new();
        let list = || async {
            let mut listing = Listing::default();
            list_groups::groups(&self.local, &mut listing).await?;
            match listing.gap {
                Some(Gap::NoCoordinator(partition)) => Err(not_yet(format!(
                    "the groups of {OFFSETS_TOPIC}-{partition} have no coordinator; run barnabas doctor"
                ))),
                // The user's listing cannot be verified, and has only the groups that it may describe.
                Some(Gap::Unauthorized) | None => Ok(listing.groups),
            }
        };
        for (group, (_, listed)) in self.local.retry(list).await? {
            if groups::listing(&listed).reads_partitions() {
                let is_share = &*listed.protocol_type == "share";
                let mut group = Positions { group, is_share, ..Default::default() };
                group.commits = group.read(&self.local, partitions).await?;
                group.commits.retain(|id, _| selected.contains(id));
                group.local = group.commits.iter().map(|(id, it)| (id.clone(), it.0)).collect();
                all.extend((!group.commits.is_empty()).then_some(group));
            }
        }
        Ok(all)
    }

    /// Keeps the positions that are ahead of the source's, and fails if the source would reject them. A group that is
    /// ahead on the source has processed those records there.
    ///
    /// Returns whether the positions may be those of a rehearsal. A promotion has ruled that out for its topics.
    pub(super) async fn retain_ahead(
        &self,
        group: &mut Positions,
        status: &MirrorStatus,
    ) -> Result<bool, TransferError> {
        let refuse =
            |reason: &str| TransferError::Refused(format!("group {} {reason}", group.group));
        let remote = match group.read(&self.source, &[]).await {
            Err(ClusterError::Unsupported { api: ApiKey::DescribeShareGroupOffsets, .. }) => {
                return Err(refuse(
                    "is a share group, which the source does not support; delete it",
                ));
            }
            result => result.map_err(TransferError::Source)?,
        };
        let mut ahead = group.commits.clone();
        ahead.retain(|id, (offset, _)| remote.get(id).is_none_or(|(remote, _)| *remote < *offset));
        if !ahead.is_empty() {
            let owned = self.owned_by_source(group, &remote, status).await?;
            ahead.retain(|id, _| !owned.contains(&*id.topic));
        }
        if !ahead.is_empty() {
            let described = groups::describe(&self.source, &group.group).await;
            if !described.map_err(TransferError::Source)?.members.is_empty() {
                return Err(refuse(
                    "has members on the source, but is further in this cluster or lacks offsets for added partitions \
                     there; stop them",
                ));
            }
            if !self.may_commit(group).await.map_err(TransferError::Source)? {
                return Err(refuse("cannot be changed on the source; grant this user Read on it"));
            }
        }
        let has_topic = |commits: &Commits, name: &str| commits.keys().any(|id| *id.topic == *name);
        let replaces_unpromoted = status.topics.iter().any(|it| {
            it.state == TopicState::Mirroring
                && has_topic(&ahead, &it.topic)
                && has_topic(&remote, &it.topic)
        });
        group.commits = ahead;
        Ok(replaces_unpromoted && !group.has_passed_cutover(status, |it| it.state.is_cut_over()))
    }

    /// Returns the topics for which `group` has made progress only on the source since the last sync. Fails if it has
    /// made progress in both clusters, because a rehearsal would then make it skip records.
    async fn owned_by_source<'a>(
        &self,
        group: &Positions,
        remote: &Commits,
        status: &'a MirrorStatus,
    ) -> Result<BTreeSet<&'a str>, TransferError> {
        let mut by_name: BTreeMap<&str, Vec<(i32, i64)>> = BTreeMap::new();
        for (id, (offset, _)) in remote {
            // An offset that an interrupted return has committed is not progress.
            let is_returned = group.commits.get(id).is_some_and(|it| it.0 == *offset);
            let offset = group.local.get(id).filter(|_| is_returned).unwrap_or(offset);
            by_name.entry(&id.topic).or_default().push((id.partition, *offset));
        }
        let selected: BTreeSet<&str> = group.local.keys().map(|id| &*id.topic).collect();
        let mut owned = BTreeSet::new();
        for topic in &status.topics {
            let Some(offsets) = by_name.remove(topic.topic.as_str()) else { continue };
            // A rehearsal may be evident only in a topic that is not being returned.
            let is_synced = topic.state == TopicState::Mirroring
                || (topic.state == TopicState::Writable && !topic.is_forced);
            if !is_synced && !selected.contains(topic.topic.as_str()) {
                continue;
            }
            let request = MirrorRequest::CompareOffsets(SourceOffsets {
                mirror: self.mirror.to_owned(),
                group: group.group.clone(),
                is_share_group: group.is_share,
                topic: topic.topic.clone(),
                offsets,
            });
            let outcome: CommitOutcome = submit(&self.local, &request).await?;
            // Kafka reports a start offset from before the last acknowledgement, so even its copy seems to be ahead.
            let is_share_copy = group.is_share && !outcome.is_in_use;
            if !outcome.has_source_progress && !is_share_copy {
                continue;
            }
            // A failover loses the last commits of every running group, which repeats those records here.
            let has_lost_commits =
                topic.is_forced && group.has_passed_cutover(status, |it| it.is_forced);
            if !outcome.is_in_use {
                owned.insert(topic.topic.as_str());
            } else if !has_lost_commits {
                return Err(TransferError::Refused(format!(
                    "group {} could skip records on the source, because it is further in this cluster and has been \
                     used in both clusters for topic {}; run barnabas group delete in the cluster whose position is \
                     wrong, which is this one after a rehearsal",
                    group.group, topic.topic
                )));
            }
        }
        Ok(owned)
    }

    async fn may_commit(&self, group: &Positions) -> Result<bool, ClusterError> {
        let groups = vec![group.group.as_str().into()];
        let request = describe_groups::Request { groups, include_authorized_operations: true };
        let (coordinator, _) = at_coordinator(&group.group);
        let attempt = || self.source.send_up_to(DESCRIBE_GROUPS_VERSION, coordinator, &request);
        let described = self.source.retry(attempt).await?.groups.pop();
        let described = described.filter(|it| it.error_code == 0);
        Ok(described.and_then(|it| allows(it.authorized_operations, Operation::Read))
            != Some(false))
    }
}
