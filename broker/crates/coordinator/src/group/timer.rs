//! What the timers of groups are for.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;

use super::kind::Group;

/// Setting a timer again moves it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TimerKey {
    /// A member (joined, or only handed its id) must be heard of before this fires.
    Session { group: StrBytes, member: StrBytes },
    /// The join phase of a group ends.
    Join { group: StrBytes },
    /// Members that have joined must have sent their SyncGroup.
    Sync { group: StrBytes },
    /// A member of a newer protocol must have given up what it was told to.
    Revocation { group: StrBytes, member: StrBytes },
    /// A group of a newer protocol may have its next assignment.
    Assignment { group: StrBytes },
    /// The initial rebalance delay of a streams group ends.
    InitialRebalance { group: StrBytes },
    /// What groups of the newer protocols rest on may have changed.
    Refresh,
    /// Offsets and empty groups are looked through for what has expired.
    Cleanup,
}

impl TimerKey {
    /// The same as [`super::event::Event::is_replayed_when_written`] of what it leads to.
    pub(super) fn is_replayed_when_written(&self, groups: &BTreeMap<StrBytes, Group>) -> bool {
        match self {
            TimerKey::Session { group, .. } => {
                groups.get(group).is_some_and(|group| group.classic().is_none())
            }
            TimerKey::Revocation { .. }
            | TimerKey::Assignment { .. }
            | TimerKey::InitialRebalance { .. }
            | TimerKey::Refresh => true,
            TimerKey::Join { .. } | TimerKey::Sync { .. } | TimerKey::Cleanup => false,
        }
    }
}

pub(super) type Timers = crate::runtime::timer::Timers<TimerKey>;
