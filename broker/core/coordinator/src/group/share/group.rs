//! State specific to share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;
use crate::group::share_states::StatePartitions;
use crate::group::size::{self, MemberSize};
use crate::runtime::budget::Size;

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
    /// The partitions that all subscribers are assigned, each until this time.
    pub(super) failing: BTreeMap<(Uuid, i32), i64>,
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

impl MemberSize for ShareMemberMetadata {
    fn size(&self) -> Size {
        Size::active(size::strings(self.rack_id.iter().chain([&self.client_id, &self.client_host])))
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        Some(&self.topics)
    }
}
