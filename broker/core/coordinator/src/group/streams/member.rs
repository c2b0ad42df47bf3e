//! The metadata of a streams group member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::StrBytes;

use crate::group::size::{self, MemberSize};
use crate::group::task_assignor::TaskRole;
use crate::runtime::budget::Size;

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

impl MemberSize for StreamsMemberMetadata {
    fn size(&self) -> Size {
        let names = [&self.client_id, &self.client_host, &self.process_id].into_iter();
        let names = names.chain(&self.instance_id).chain(&self.rack_id);
        let names = names.chain(self.endpoint.as_ref().map(|(host, _)| host));
        Size::active(size::strings(names.chain(self.tags.keys()).chain(self.tags.values())))
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        None
    }
}
