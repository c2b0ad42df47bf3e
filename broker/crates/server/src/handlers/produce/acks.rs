//! What a producer wants to have happened before it is answered.

use broker_config::Durability;
use storage::RequiredAcks;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acks {
    /// `acks=0`: it is not answered.
    None,
    /// `acks=1`
    Leader,
    /// `acks=all` where that promises no stable storage: all in-sync replicas have the batch.
    AllReceived,
    /// `acks=all`: on all in-sync replicas it outlives a loss of power.
    AllDurable,
}

impl Acks {
    /// As the request says it; `None` if it says something else.
    pub(super) fn of(acks: i16, durability: Durability) -> Option<Self> {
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

    /// What the log of the leader does for it.
    pub(super) fn of_log(self) -> RequiredAcks {
        match self {
            Self::None => RequiredAcks::None,
            Self::Leader | Self::AllReceived => RequiredAcks::Leader,
            Self::AllDurable => RequiredAcks::All,
        }
    }
}
