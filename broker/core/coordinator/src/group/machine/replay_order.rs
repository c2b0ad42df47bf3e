//! Decides when records are replayed. KIP-848 style groups replay each record as they write it. All other records are
//! replayed at the end of the event.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;

use crate::group::event::Event;
use crate::group::kind::Group;
use crate::group::timer::TimerKey;

/// Returns whether the records of an event are replayed as they are written.
pub(super) fn event_replays_at_once(event: &Event, groups: &BTreeMap<StrBytes, Group>) -> bool {
    match event {
        Event::ConsumerHeartbeat(..)
        | Event::ShareHeartbeat(..)
        | Event::StreamsHeartbeat(..)
        | Event::DeleteShares(..)
        | Event::BumpShareEpoch(..)
        | Event::InitializeShares(..)
        | Event::TaskDone { .. } => true,
        // In a KIP-848 style group, this comes from a classic member or an admin client.
        Event::Leave(_, request) => {
            groups.get(&request.group_id).is_some_and(|group| group.classic().is_none())
        }
        Event::Join(..)
        | Event::Sync(..)
        | Event::Heartbeat(..)
        | Event::OffsetCommit(..)
        | Event::CopyOffsets { .. }
        | Event::OffsetFetch(..)
        | Event::OffsetDelete(..)
        | Event::DescribeGroups(..)
        | Event::ListGroups(..)
        | Event::DeleteGroups(..)
        | Event::DescribeConsumers(..)
        | Event::RenewSession { .. }
        | Event::DescribeStreams(..)
        | Event::DescribeShares(..)
        | Event::ShareStates { .. }
        | Event::TxnOffsetCommit(..)
        | Event::EndTransaction(..)
        | Event::TopicsDeleted(_)
        | Event::SetHabit(..) => false,
    }
}

/// Returns whether the records that a timer causes are replayed as they are written.
pub(super) fn timer_replays_at_once(timer: &TimerKey, groups: &BTreeMap<StrBytes, Group>) -> bool {
    match timer {
        TimerKey::Session { group, .. } => {
            groups.get(group).is_some_and(|group| group.classic().is_none())
        }
        TimerKey::Revocation { .. }
        | TimerKey::Assignment { .. }
        | TimerKey::InitialRebalance { .. }
        | TimerKey::Refresh
        | TimerKey::PartitionCounts => true,
        TimerKey::Join { .. } | TimerKey::Sync { .. } | TimerKey::Cleanup => false,
    }
}
