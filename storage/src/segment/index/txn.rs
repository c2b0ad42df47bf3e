//! The transaction index (`.txnindex`), which lists the transactions whose abort markers are in this segment. Fetch
//! responses include them for `read_committed` consumers.
//!
//! ```text
//! 34 bytes per entry, big-endian (Kafka's `AbortedTxn`, version 0):
//!   version             i16   0
//!   producer id         i64
//!   first offset        i64   of the transaction in this partition
//!   last offset         i64   of its marker
//!   last stable offset  i64   first offset of the transactions still open after the marker,
//!                             or the offset after the marker
//! ```
//!
//! Entries are in the order of their markers. A segment in which no transaction was aborted has no
//! such file.

use protocol_codec::{Offset, ProducerId};
use storage_types::AbortedTxn;

use super::IndexEntry;

const VERSION: i16 = 0;

impl IndexEntry for AbortedTxn {
    const BYTES: usize = 34;

    /// An unknown version decodes as an entry that fails `is_plausible`.
    fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| {
            bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |b| i64::from_be_bytes(*b))
        };
        let version = bytes.first_chunk().map_or(-1, |b| i16::from_be_bytes(*b));
        Self {
            producer_id: ProducerId(if version == VERSION { field(2) } else { -1 }),
            first_offset: Offset(field(10)),
            last_offset: Offset(field(18)),
            last_stable_offset: Offset(field(26)),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&VERSION.to_be_bytes());
        for field in
            [self.producer_id.0, self.first_offset.0, self.last_offset.0, self.last_stable_offset.0]
        {
            out.extend_from_slice(&field.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: AbortedTxn = AbortedTxn {
        producer_id: ProducerId(0x0102_0304_0506_0708),
        first_offset: Offset(20),
        last_offset: Offset(40),
        last_stable_offset: Offset(30),
    };

    #[test]
    fn entry_matches_kafka_format() {
        let mut bytes = Vec::new();
        ENTRY.encode(&mut bytes);
        let mut expected = vec![0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
        for last in [20, 40, 30] {
            expected.extend([0, 0, 0, 0, 0, 0, 0, last]);
        }
        assert_eq!(bytes, expected);
        assert_eq!(AbortedTxn::decode(&bytes), ENTRY);
        bytes[1] = 1;
        assert!(!AbortedTxn::decode(&bytes).is_plausible(Offset(0), None), "unknown version");
    }

    #[test]
    fn detects_implausible_entries() {
        assert!(ENTRY.is_plausible(Offset(40), Some(Offset(39))));
        assert!(!ENTRY.is_plausible(Offset(41), None), "the marker lies before the segment");
        assert!(!ENTRY.is_plausible(Offset(0), Some(Offset(40))), "marker offsets must ascend");
        assert!(
            AbortedTxn { last_stable_offset: Offset(41), ..ENTRY }.is_plausible(Offset(0), None)
        );
        for wrong in [
            AbortedTxn { first_offset: Offset(40), ..ENTRY },
            AbortedTxn { first_offset: Offset(-1), ..ENTRY },
            AbortedTxn { last_stable_offset: Offset(42), ..ENTRY },
            AbortedTxn { last_offset: Offset(i64::MIN), ..ENTRY },
            AbortedTxn { producer_id: ProducerId(-1), ..ENTRY },
        ] {
            assert!(!wrong.is_plausible(Offset(0), None), "{wrong:?}");
        }
    }
}
