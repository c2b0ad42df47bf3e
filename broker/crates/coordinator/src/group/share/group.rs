//! What only share groups have: the partitions in which the share coordinator knows of them. Members may have the same
//! ones, so nobody has to give anything up before another gets it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;

pub(crate) type ShareGroup = ModernGroup<Share>;
pub(crate) type Member = group::Member<Share>;
pub(crate) type Waiting = group::Waiting<Share>;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Share {
    /// Of what is subscribed to, when the group's epoch rose last; see [`topics::hash`].
    pub(crate) metadata_hash: i64,
    pub(crate) states: States,
}

/// What a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Said {
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
}

/// Partitions of a topic, with its name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Named {
    pub name: StrBytes,
    pub partitions: BTreeSet<i32>,
}

/// In which partitions the share coordinator knows of the group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct States {
    /// It is being told.
    pub beginning: BTreeMap<Uuid, Named>,
    pub begun: BTreeMap<Uuid, Named>,
    /// It is to forget these.
    pub ending: BTreeMap<Uuid, StrBytes>,
}

impl States {
    /// Returns whether a partition is initialized or being initialized.
    pub fn contains(&self, topic_id: Uuid, partition: i32) -> bool {
        let topics = self.begun.get(&topic_id).into_iter().chain(self.beginning.get(&topic_id));
        topics.map(|topic| &topic.partitions).any(|partitions| partitions.contains(&partition))
    }

    /// All topics of which share coordinators may know.
    pub fn topics(&self) -> BTreeSet<Uuid> {
        self.begun.keys().chain(self.beginning.keys()).chain(self.ending.keys()).copied().collect()
    }
}

/// What no record holds.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Live {
    /// The group epoch in which the share coordinator was told last. Where it did not answer, the group goes on without
    /// those partitions.
    pub(super) told: Option<i32>,
    /// Whether some partitions were left out then because they exceeded the memory limit.
    pub(super) is_over_limit: bool,
}

/// What a heartbeat wants to know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asks {
    /// The member may not know what it has.
    pub(super) wants_assignment: bool,
}

impl ShareGroup {
    /// What all members together read.
    pub(crate) fn topics(&self) -> BTreeSet<&StrBytes> {
        self.members.values().flat_map(|member| member.said.topics.iter()).collect()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.said.topics.contains(topic))
    }

    /// What of the metadata the group depends on, as one number.
    pub(super) fn hash_of(&self, image: &MetadataImage) -> i64 {
        topics::hash(image, self.topics(), false)
    }
}
