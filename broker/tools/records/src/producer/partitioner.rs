//! The partitioner. It hashes keys like Kafka's Java client, so both send a key to the same partition.

use std::hash::{BuildHasher as _, RandomState};

use broker_client::topic::Topic;

/// The bytes of keyless records sent to one partition before switching (sticky partitioning, as in Kafka's clients).
const STICKY_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub struct Partitioner {
    /// The partition count. Keys are hashed over all partitions.
    partitions: i32,
    /// The partitions that have a leader, for keyless records.
    available: Vec<i32>,
    current: usize,
    /// The bytes sent to the current sticky partition.
    bytes: usize,
}

impl Partitioner {
    /// `seed` selects the first sticky partition, so that producers do not all start with the same one.
    pub fn new(topic: &Topic, seed: usize) -> Self {
        let led = topic.leaders.iter().filter(|(_, leader)| leader.is_some());
        let available: Vec<i32> = led.map(|(partition, _)| *partition).collect();
        let partitions = i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX);
        let current = seed % available.len().max(1);
        Self { partitions, available, current, bytes: 0 }
    }

    /// Returns the partition for a record of `size` bytes.
    pub fn choose(&mut self, key: Option<&[u8]>, size: usize) -> i32 {
        if let Some(key) = key {
            return (murmur2(key) & i32::MAX) % self.partitions.max(1);
        }
        if self.bytes >= STICKY_BYTES {
            self.bytes = 0;
            self.current = (self.current + 1) % self.available.len().max(1);
        }
        self.bytes += size;
        self.available.get(self.current).copied().unwrap_or(0)
    }
}

/// Returns a seed for [`Partitioner::new`] that differs between calls.
pub fn random_seed() -> usize {
    RandomState::new().hash_one(()) as usize
}

/// MurmurHash2 with the seed of Kafka's clients.
fn murmur2(bytes: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(M);
        word ^= word >> 24;
        hash = hash.wrapping_mul(M) ^ word.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^= hash >> 15;
    hash.cast_signed()
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use super::*;

    fn with_leaders(leaders: &[Option<i32>]) -> Partitioner {
        let leaders = (0..).zip(leaders.iter().copied()).collect();
        Partitioner::new(&Topic { name: "t".into(), id: Uuid::ZERO, leaders }, 0)
    }

    /// The expected values come from Kafka's `Utils.murmur2`.
    #[test]
    fn keys_are_hashed_as_in_java() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn key_partition_does_not_depend_on_leaders() {
        let expected = (murmur2(b"abc") & i32::MAX) % 3;
        assert_eq!(with_leaders(&[Some(1); 3]).choose(Some(b"abc"), 1), expected);
        assert_eq!(with_leaders(&[None; 3]).choose(Some(b"abc"), 1), expected);
    }

    #[test]
    fn keyless_records_are_sticky_and_rotate() {
        let mut partitioner = with_leaders(&[Some(1), None, Some(1)]);
        let chosen: Vec<i32> = (0..6).map(|_| partitioner.choose(None, 10_000)).collect();
        assert_eq!(chosen, [0, 0, 2, 2, 0, 0]);
    }
}
