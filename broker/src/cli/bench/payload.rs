//! Generates record values: random characters that compress by about a quarter and never repeat within a batch.

/// Larger than a batch.
const BYTES_MIN: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Payload {
    letters: Vec<u8>,
    size: usize,
    next: usize,
}

impl Payload {
    pub(super) fn new(size: usize) -> Self {
        const SYMBOLS: &[u8; 64] =
            b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz+/";
        // Marsaglia's xorshift with a fixed seed, so that runs are reproducible.
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let letter = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            SYMBOLS.get((state >> 58) as usize).copied().unwrap_or(b'.')
        };
        let letters = std::iter::repeat_with(letter).take(BYTES_MIN.max(size)).collect();
        Self { letters, size, next: 0 }
    }

    pub(super) fn next(&mut self) -> &[u8] {
        if self.next + self.size > self.letters.len() {
            self.next = 0;
        }
        let from = self.next;
        self.next += self.size;
        self.letters.get(from..self.next).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_their_size_and_differ() {
        let mut payload = Payload::new(1000);
        let first = payload.next().to_vec();
        assert_eq!(first.len(), 1000);
        assert_ne!(payload.next(), first);
        for _ in 0..BYTES_MIN / 1000 {
            assert_eq!(payload.next().len(), 1000);
        }
        assert_eq!(Payload::new(0).next(), b"");
        assert_eq!(Payload::new(3 * BYTES_MIN).next().len(), 3 * BYTES_MIN);
    }
}
