//! The metadata of a group's subscribed topics.
//!
//! Any change that can affect the assignment changes the group's [`hash`]. The hash is stored in the group's record, so
//! a newly loaded coordinator detects the changes that it missed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use controller::image::topics::TopicImage;
use protocol_codec::{BrokerId, StrBytes, Uuid};

use crate::group::assignor::TopicSpec;

/// The hash of a group without topics, as in Kafka.
const EMPTY_HASH: i64 = 0;

/// Returns the named topics that exist.
pub(crate) fn existing<'a>(
    image: &'a MetadataImage,
    names: impl IntoIterator<Item = &'a StrBytes>,
) -> impl Iterator<Item = &'a Arc<TopicImage>> {
    names.into_iter().filter_map(|name| image.topics.by_name(name))
}

/// Hashes the IDs, partition counts and optionally the racks of the named topics. `names` must be sorted.
pub(crate) fn hash<'a>(
    image: &'a MetadataImage,
    names: impl IntoIterator<Item = &'a StrBytes>,
    with_racks: bool,
) -> i64 {
    let mut hash = Fnv::new();
    let mut is_empty = true;
    for topic in existing(image, names) {
        is_empty = false;
        hash.add(topic.id.as_bytes());
        hash.add(&topic.partition_count().to_be_bytes());
        if with_racks {
            for rack in racks(image, topic).iter().flatten() {
                hash.add(rack.as_bytes());
                hash.add(&[0]);
            }
        }
    }
    if is_empty { EMPTY_HASH } else { hash.0.cast_signed() }
}

/// The topics as an assignor sees them.
pub(crate) fn for_assignor<'a>(
    image: &'a MetadataImage,
    names: impl IntoIterator<Item = &'a StrBytes>,
    with_racks: bool,
) -> BTreeMap<Uuid, TopicSpec> {
    let topics = existing(image, names).map(|topic| {
        let racks = if with_racks { racks(image, topic) } else { Vec::new() };
        let partition_count = topic.partition_count();
        (topic.id, TopicSpec { partition_count, racks, ..TopicSpec::default() })
    });
    topics.collect()
}

/// Returns the racks of each partition's replicas.
fn racks(image: &MetadataImage, topic: &TopicImage) -> Vec<BTreeSet<StrBytes>> {
    let rack = |broker_id: &BrokerId| {
        let rack = image.brokers.get(*broker_id).and_then(|broker| broker.rack.as_deref());
        rack.map(StrBytes::from)
    };
    let partitions = topic.partitions();
    partitions.map(|partition| partition.replicas.iter().filter_map(rack).collect()).collect()
}

/// 64-bit FNV-1a. The hash is stored in records, so the algorithm must never change.
struct Fnv(u64);

impl Fnv {
    fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vector of the reference implementation.
    #[test]
    fn the_hash_is_fnv_1a() {
        let mut hash = Fnv::new();
        hash.add(b"foobar");
        assert_eq!(hash.0, 0x8594_4171_f739_67e8);
    }
}
