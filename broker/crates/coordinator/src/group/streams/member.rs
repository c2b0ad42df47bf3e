//! What a member of a streams group says of itself.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;

use super::assignor::Role;

/// Tasks of a subtopology, in one role.
pub(crate) type TaskKey = (Role, StrBytes);

/// What a member says of itself; all of it is in its record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Said {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    pub(crate) process_id: StrBytes,
    /// Where others may ask for what it has; host and port.
    pub(crate) endpoint: Option<(StrBytes, u16)>,
    pub(crate) tags: BTreeMap<StrBytes, StrBytes>,
}

impl Said {
    /// Whether who gets what may be another question after this.
    pub(super) fn concerns_others(&self, before: &Self) -> bool {
        self.topology_epoch != before.topology_epoch
            || self.rack_id != before.rack_id
            || self.process_id != before.process_id
            || self.tags != before.tags
    }
}
