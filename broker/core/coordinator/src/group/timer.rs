//! The timers of the group state machine.

use protocol_codec::StrBytes;

/// Identifies a timer. Setting a key again replaces its deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TimerKey {
    /// The session of a member or pending member expires.
    Session { group: StrBytes, member: StrBytes },
    /// The join phase of a group ends.
    Join { group: StrBytes },
    /// The deadline for SyncGroup after the join phase.
    Sync { group: StrBytes },
    /// The deadline for a member of a KIP-848 style group to revoke partitions.
    Revocation { group: StrBytes, member: StrBytes },
    /// The assignment delay of a KIP-848 style group ends.
    Assignment { group: StrBytes },
    /// The initial rebalance delay of a streams group ends.
    InitialRebalance { group: StrBytes },
    /// Some KIP-848 style groups must be re-evaluated after a metadata change.
    Refresh,
    /// The partition counts of some groups must be compared with the metadata.
    PartitionCounts,
    /// The periodic expiration of offsets and empty groups.
    Cleanup,
}

pub(super) type Timers = crate::runtime::timer::Timers<TimerKey>;
