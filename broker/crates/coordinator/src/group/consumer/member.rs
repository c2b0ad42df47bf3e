//! What a member of a consumer group says of itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::StrBytes;

/// What a member says of itself; all of it is in its record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Subscription {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
    /// A regular expression; topics that match it are read too.
    pub(crate) pattern: Option<StrBytes>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<StrBytes>,
    /// `Some` if it speaks the classic protocol: its group is on the way from one to the other.
    pub(crate) classic: Option<Classic>,
}

/// What only members have that speak the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Classic {
    pub(crate) session_timeout_ms: i32,
    /// Names with the metadata that the member has given for each, its favourite first.
    pub(crate) protocols: Vec<(StrBytes, Bytes)>,
}

impl Subscription {
    /// Whether who gets what may be another question after this.
    pub(super) fn concerns_others(&self, before: &Self) -> bool {
        self.topics != before.topics
            || self.pattern != before.pattern
            || self.assignor != before.assignor
            || self.rack_id != before.rack_id
    }

    /// The pattern, if it is one: an empty one takes back what was there before.
    pub(super) fn matches_by(&self) -> Option<&StrBytes> {
        self.pattern.as_ref().filter(|pattern| !pattern.is_empty())
    }
}
