//! The `acks` level of a Produce request, combined with the broker's durability mode.

use broker_config::Durability;
use storage::RequiredAcks;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acks {
    /// `acks=0`: no response is sent.
    None,
    /// `acks=1`
    Leader,
    /// `acks=all` without fsync: all in-sync replicas have the batch.
    AllReceived,
    /// `acks=all` with fsync: the batch survives a power failure on all in-sync replicas.
    AllDurable,
}

impl Acks {
    /// Parses the request's `acks` field. Returns `None` if the value is invalid.
    pub(super) fn parse(acks: i16, durability: Durability) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 if durability == Durability::Kafka => Some(Self::AllReceived),
            -1 => Some(Self::AllDurable),
            _ => None,
        }
    }

    pub(super) fn is_all(self) -> bool {
        matches!(self, Self::AllReceived | Self::AllDurable)
    }

    /// Returns the durability that the leader's own log must provide.
    pub(super) fn for_log(self) -> RequiredAcks {
        match self {
            Self::None => RequiredAcks::None,
            Self::Leader | Self::AllReceived => RequiredAcks::Leader,
            Self::AllDurable => RequiredAcks::All,
        }
    }
}
