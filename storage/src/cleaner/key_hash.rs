//! The 128-bit key hash of the offset map: SipHash-1-3 with random keys.
//!
//! This is the standard library's hash function with its 128-bit output. Producers cannot craft colliding keys, and
//! accidental collisions are negligible. One pass over the key yields both halves.

use std::hash::{BuildHasher, Hasher, RandomState};

use siphasher::sip128::SipHasher13;

/// The hasher of one offset map, or of one index of pending records.
#[derive(Clone, Copy, Debug)]
pub struct KeyHasher(SipHasher13);

impl KeyHasher {
    /// Creates a hasher with new random keys.
    pub fn random() -> Self {
        // Use the standard library's source of randomness.
        let random = |_: u8| RandomState::new().build_hasher().finish();
        let [first, second] = [0, 1].map(random);
        Self(SipHasher13::new_with_keys(first, second))
    }

    /// Returns the 128-bit hash of a record key.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> [u64; 2] {
        let hash = self.0.hash(key);
        [hash.h1, hash.h2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_depends_on_every_byte_and_length() {
        let hasher = KeyHasher::random();
        let mut seen = std::collections::HashSet::new();
        for length in 0..40 {
            for changed in 0..=length {
                let mut key = vec![0_u8; length];
                if let Some(byte) = key.get_mut(changed) {
                    *byte = 1;
                }
                let hash = hasher.hash(&key);
                assert!(seen.insert(hash[0]) && seen.insert(hash[1]), "{length} {changed}");
            }
        }
    }

    #[test]
    fn two_maps_hash_differently() {
        assert_ne!(KeyHasher::random().hash(b"key"), KeyHasher::random().hash(b"key"));
    }
}
