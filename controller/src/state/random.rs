//! Seeded random numbers and IDs, which keep the controller's decisions deterministic.

use protocol_codec::Uuid;
use seeded_rng::SeededRng;

/// Kafka reserves the first 100 IDs for the metadata topic and special directories.
pub(crate) const RESERVED_IDS: u128 = 100;

/// A generator in two 64-bit lanes, seeded by 128 bits.
#[derive(Clone, Debug)]
pub(crate) struct SeededRandom {
    lanes: [SeededRng; 2],
}

impl SeededRandom {
    pub(crate) fn new(seed: u128) -> Self {
        SeededRandom { lanes: [seed as u64, (seed >> 64) as u64].map(SeededRng::new) }
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0.
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.lanes[0].index(bound)
    }

    pub(super) fn shuffle<T>(&mut self, values: &mut [T]) {
        self.lanes[0].shuffle(values);
    }

    /// Returns a random version 4 UUID. Its text never starts with a dash, which command-line tools would parse as an
    /// option.
    pub(crate) fn topic_id(&mut self) -> Uuid {
        loop {
            let high = self.lanes[0].next_u64();
            let low = self.lanes[1].next_u64();
            let high = high & 0xFFFF_FFFF_FFFF_0FFF | 0x4000;
            let low = low & 0x3FFF_FFFF_FFFF_FFFF | 0x8000_0000_0000_0000;
            let value = u128::from(high) << 64 | u128::from(low);
            let id = Uuid::from_bytes(value.to_be_bytes());
            if value >= RESERVED_IDS && !id.to_string().starts_with('-') {
                return id;
            }
        }
    }
}
