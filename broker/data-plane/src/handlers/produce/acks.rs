//! The `acks` level of a Produce request.

use broker_config::Durability;
use storage::RequiredAcks;

/// Parses the request's `acks` field. Returns `None` if the value is invalid.
pub(super) fn parse(acks: i16) -> Option<RequiredAcks> {
    match acks {
        0 => Some(RequiredAcks::None),
        1 => Some(RequiredAcks::Leader),
        -1 => Some(RequiredAcks::All),
        _ => None,
    }
}

/// Returns the level that the leader's own log must provide. With Kafka's durability, only followers delay `acks=all`.
pub(super) fn for_log(acks: RequiredAcks, durability: Durability) -> RequiredAcks {
    if acks == RequiredAcks::All && durability == Durability::Kafka {
        RequiredAcks::Leader
    } else {
        acks
    }
}
