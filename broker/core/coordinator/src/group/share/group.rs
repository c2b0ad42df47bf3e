//! State specific to share groups: the partitions that have state at the share coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;

pub(crate) type ShareGroup = ModernGroup<Share>;
pub(crate) type Member = group::Member<Share>;
pub(crate) type PendingRequest = group::PendingRequest<Share>;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Share {
    /// The [`topics::hash`] of the subscribed topics at the last epoch bump.
    pub(crate) metadata_hash: i64,
    pub(crate) states: StatePartitions,
}

/// The metadata of a share group member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ShareMemberMetadata {
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
}

/// A topic's name and some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedPartitions {
    pub name: StrBytes,
    pub partitions: BTreeSet<i32>,
}

/// The partitions for which the share coordinator has state (Kafka's `ShareGroupStatePartitionMetadata`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatePartitions {
    /// Partitions whose initialization is not confirmed yet.
    pub initializing: BTreeMap<Uuid, NamedPartitions>,
    pub initialized: BTreeMap<Uuid, NamedPartitions>,
    /// Topics whose state is being deleted.
    pub deleting: BTreeMap<Uuid, StrBytes>,
}

impl StatePartitions {
    /// Returns whether a partition is initialized or being initialized.
    pub fn contains(&self, topic_id: Uuid, partition: i32) -> bool {
        let topics =
            self.initialized.get(&topic_id).into_iter().chain(self.initializing.get(&topic_id));
        topics.map(|topic| &topic.partitions).any(|partitions| partitions.contains(&partition))
    }

    /// Returns all topics that may have state at a share coordinator.
    pub fn topics(&self) -> BTreeSet<Uuid> {
        self.initialized
            .keys()
            .chain(self.initializing.keys())
            .chain(self.deleting.keys())
            .copied()
            .collect()
    }
}

/// Transient state, which is not stored in records.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct ShareLiveState {
    /// The group epoch of the last initialization attempt. The group continues without the partitions that failed.
    pub(super) initialize_epoch: Option<i32>,
    /// Whether some partitions were left out then because they exceeded the memory limit.
    pub(super) is_over_limit: bool,
    /// The possible losses of `__share_group_state` when `unverified` was last filled.
    pub(super) state_losses: i64,
    /// The initialized partitions whose state may have been lost.
    pub(super) unverified: BTreeSet<(Uuid, i32)>,
}

/// The details of a pending heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestKind {
    /// The member may not know its assignment, so the response must include it.
    pub(super) wants_assignment: bool,
}

impl ShareGroup {
    /// Returns the topics that any member subscribes to.
    pub(crate) fn topics(&self) -> BTreeSet<&StrBytes> {
        self.members.values().flat_map(|member| member.metadata.topics.iter()).collect()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.metadata.topics.contains(topic))
    }

    /// Hashes the topic metadata that the assignment depends on.
    pub(super) fn hash_of(&self, image: &MetadataImage) -> i64 {
        topics::hash(image, self.topics(), false)
    }
}
