//! The racks in which a topic keeps its leaders.
//!
//! They only order the replicas, whose first is the preferred leader as in Kafka. Any in-sync replica may still lead.

use std::sync::Arc;

use protocol_codec::BrokerId;

use super::brokers::BrokersImage;
use super::configs::{ConfigResource, ConfigsImage};

/// The topic config with a list of racks.
pub const LEADER_RACKS: &str = "barnabas.leader.racks";

/// A value of [`LEADER_RACKS`]. The default has no rack.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaderRacks<'a>(pub &'a str);

impl<'a> LeaderRacks<'a> {
    /// Returns the racks of an existing topic.
    pub fn of_topic(configs: &'a ConfigsImage, topic: &str) -> Self {
        Self::of_value(configs.value(&ConfigResource::topic(topic), LEADER_RACKS))
    }

    /// Returns the racks of an optional value.
    pub fn of_value(value: Option<&'a Arc<str>>) -> Self {
        Self(value.map_or("", |value| value))
    }

    /// Returns whether the leaders may be anywhere.
    pub fn is_empty(self) -> bool {
        self.0.trim().is_empty()
    }

    /// Returns whether `rack` is one of these racks.
    pub fn contains(self, rack: Option<&str>) -> bool {
        !self.is_empty() && self.0.split(',').any(|name| Some(name.trim()) == rack)
    }

    /// Returns whether a broker is registered in one of these racks.
    pub fn has_broker(self, brokers: &BrokersImage, id: BrokerId) -> bool {
        self.contains(brokers.get(id).and_then(|broker| broker.rack.as_deref()))
    }
}

/// Moves the replicas that are in the leader racks to the front, so that they also lead after a failure. `partition`
/// selects the first of them, which spreads the leaders of a topic evenly over the racks.
pub fn spread_replicas<T: Copy + Ord>(
    replicas: &mut [T],
    partition: usize,
    is_in_racks: &dyn Fn(T) -> bool,
) {
    let count = move_to_front(replicas, is_in_racks);
    replicas[..count].sort_unstable();
    replicas[..count].rotate_left(partition % count.max(1));
}

/// Like [`spread_replicas`], but keeps a first replica that is in the racks.
pub fn order_replicas<T: Copy + Ord>(
    replicas: &mut [T],
    partition: usize,
    is_in_racks: &dyn Fn(T) -> bool,
) {
    if replicas.first().is_some_and(|first| is_in_racks(*first)) {
        move_to_front(replicas, is_in_racks);
    } else {
        spread_replicas(replicas, partition, is_in_racks);
    }
}

/// Returns the number of replicas in the racks.
fn move_to_front<T: Copy>(replicas: &mut [T], is_in_racks: &dyn Fn(T) -> bool) -> usize {
    let mut count = 0;
    for index in 0..replicas.len() {
        if is_in_racks(replicas[index]) {
            replicas[count..=index].rotate_right(1);
            count += 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_are_spread_over_the_racks_and_a_second_call_changes_nothing() {
        let mut leaders = [0; 3];
        for partition in 0..12 {
            let mut replicas = [0, 1, 2];
            replicas.rotate_left(partition / 5);
            replicas[1..].rotate_left(partition % 2);
            spread_replicas(&mut replicas, partition, &|id| id < 2);
            let ordered = replicas;
            order_replicas(&mut replicas, partition, &|id| id < 2);
            assert_eq!((replicas, replicas[2]), (ordered, 2));
            leaders[replicas[0]] += 1;
        }
        assert_eq!(leaders, [6, 6, 0]);
    }
}
