//! The metadata of a consumer group member.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::StrBytes;

use crate::group::size::{self, MemberSize};
use crate::runtime::budget::Size;

/// A member's metadata, as stored in its record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Subscription {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client_id: StrBytes,
    pub(crate) client_host: StrBytes,
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
    /// A regular expression. The member also subscribes to the topics that match it.
    pub(crate) pattern: Option<StrBytes>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<StrBytes>,
    /// Set if the member uses the classic protocol during an online migration.
    pub(crate) classic: Option<ClassicMetadata>,
}

/// The metadata specific to a classic-protocol member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ClassicMetadata {
    pub(crate) session_timeout_ms: i32,
    /// Protocol names and their metadata, in order of preference.
    pub(crate) protocols: Vec<(StrBytes, Bytes)>,
}

impl Subscription {
    /// Returns whether the change from `before` requires a new target assignment.
    pub(super) fn affects_assignment(&self, before: &Self) -> bool {
        self.topics != before.topics
            || self.active_pattern() != before.active_pattern()
            || self.assignor != before.assignor
            || self.rack_id != before.rack_id
    }

    /// Returns the pattern, unless it is empty, which clears the regex subscription.
    pub(super) fn active_pattern(&self) -> Option<&StrBytes> {
        self.pattern.as_ref().filter(|pattern| !pattern.is_empty())
    }
}

impl MemberSize for Subscription {
    fn size(&self) -> Size {
        let optional = [&self.instance_id, &self.rack_id, &self.pattern, &self.assignor];
        let names = optional.into_iter().flatten().chain([&self.client_id, &self.client_host]);
        let protocols = self.classic.iter().map(|classic| {
            size::classic_protocols(
                classic.protocols.iter().map(|(name, metadata)| (name, metadata)),
            )
        });
        Size::active(size::strings(names)) + protocols.sum()
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        Some(&self.topics)
    }
}
