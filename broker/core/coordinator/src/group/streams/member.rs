//! The metadata of a streams group member.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;

use crate::group::task_assignor::TaskRole;

/// Tasks of a subtopology, in one role.
pub(crate) type TaskKey = (TaskRole, StrBytes);

/// A member's metadata, as stored in its record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StreamsMemberMetadata {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    pub(crate) process_id: StrBytes,
    /// The host and port for interactive queries.
    pub(crate) endpoint: Option<(StrBytes, u16)>,
    pub(crate) tags: BTreeMap<StrBytes, StrBytes>,
}

impl StreamsMemberMetadata {
    /// Returns whether the change from `before` requires a new target assignment.
    pub(super) fn affects_assignment(&self, before: &Self) -> bool {
        self.topology_epoch != before.topology_epoch
            || self.rack_id != before.rack_id
            || self.process_id != before.process_id
            || self.tags != before.tags
    }
}
