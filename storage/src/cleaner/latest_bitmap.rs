//! A bitmap of the mapped offsets that hold the latest record of their key.
//!
//! It is built together with the offset map and saves work in the second pass: mapped keys need no lookup, and fully
//! superseded batches and fully retained segments need not be read. Records without a key are not mapped, so the bitmap
//! is discarded if the range contains one.

use std::ops::Range;

use protocol_codec::Offset;

const WORD_BITS: u64 = u64::BITS as u64;

/// One bit per offset of a range, set if that record is the latest for its key.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatestBitmap {
    range: Range<Offset>,
    words: Vec<u64>,
}

impl LatestBitmap {
    /// Returns a bitmap that covers no offsets.
    pub(crate) fn none() -> Self {
        Self::default()
    }

    pub(crate) fn new(range: Range<Offset>) -> Self {
        let bits = range.end.0.saturating_sub(range.start.0).max(0).unsigned_abs();
        let words = usize::try_from(bits.div_ceil(WORD_BITS)).unwrap_or(0);
        Self { range, words: vec![0; words] }
    }

    /// Returns the size in bytes of a bitmap for `range`.
    pub(crate) fn bytes_of(range: &Range<Offset>) -> u64 {
        range.end.0.saturating_sub(range.start.0).max(0).unsigned_abs().div_ceil(WORD_BITS) * 8
    }

    /// Returns whether the record at `offset` is the latest for its key, or `None` if the offset is not covered.
    pub(crate) fn contains(&self, offset: Offset) -> Option<bool> {
        let (word, bit) = self.word_and_mask(offset)?;
        self.words.get(word).map(|word| word & bit != 0)
    }

    pub(crate) fn set(&mut self, offset: Offset, is_newest: bool) {
        let Some((word, bit)) = self.word_and_mask(offset) else { return };
        let Some(word) = self.words.get_mut(word) else { return };
        *word = if is_newest { *word | bit } else { *word & !bit };
    }

    /// Returns whether `first..=last` is covered and has no bit set.
    pub(crate) fn has_none_of(&self, first: Offset, last: Offset) -> bool {
        // Check the bounds first, so that a corrupt header cannot cause a huge loop.
        let is_known = first <= last && self.range.contains(&first) && self.range.contains(&last);
        is_known && (first.0..=last.0).all(|offset| self.contains(Offset(offset)) == Some(false))
    }

    /// Counts the bits set in `offsets`. Returns `None` unless the whole range is covered.
    pub(crate) fn count(&self, offsets: &Range<Offset>) -> Option<u64> {
        let is_known = offsets.start >= self.range.start && offsets.end <= self.range.end;
        let offsets = (offsets.start.0..offsets.end.0).map(Offset);
        is_known.then(|| offsets.filter(|at| self.contains(*at) == Some(true)).count() as u64)
    }

    fn word_and_mask(&self, offset: Offset) -> Option<(usize, u64)> {
        if !self.range.contains(&offset) {
            return None;
        }
        let at = offset.0.abs_diff(self.range.start.0);
        Some(((at / WORD_BITS) as usize, 1 << (at % WORD_BITS)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_and_clears_bits() {
        let mut newest = LatestBitmap::new(Offset(1000)..Offset(1200));
        assert_eq!(LatestBitmap::bytes_of(&(Offset(1000)..Offset(1200))), 32);
        for offset in [1000, 1063, 1064, 1199] {
            assert_eq!(newest.contains(Offset(offset)), Some(false));
            newest.set(Offset(offset), true);
            assert_eq!(newest.contains(Offset(offset)), Some(true));
        }
        newest.set(Offset(1064), false);
        assert_eq!(newest.contains(Offset(1064)), Some(false));
        assert!(
            newest.has_none_of(Offset(1064), Offset(1198))
                && newest.has_none_of(Offset(1001), Offset(1062))
        );
        assert!(
            !newest.has_none_of(Offset(1064), Offset(1199))
                && !newest.has_none_of(Offset(1063), Offset(1064))
        );
        assert_eq!(
            (
                newest.count(&(Offset(1000)..Offset(1200))),
                newest.count(&(Offset(1000)..Offset(1063)))
            ),
            (Some(3), Some(1))
        );
    }

    #[test]
    fn offsets_outside_range_are_unknown() {
        let mut newest = LatestBitmap::new(Offset(1000)..Offset(1200));
        for offset in [999, 1200, i64::MIN, i64::MAX] {
            newest.set(Offset(offset), true);
            assert_eq!(newest.contains(Offset(offset)), None);
        }
        assert!(newest.has_none_of(Offset(1000), Offset(1199)));
        assert!(
            !newest.has_none_of(Offset(999), Offset(1001))
                && !newest.has_none_of(Offset(1199), Offset(1200))
        );
        assert!(!newest.has_none_of(Offset(1001), Offset(1000)));
        assert_eq!(
            (
                newest.count(&(Offset(999)..Offset(1001))),
                newest.count(&(Offset(1199)..Offset(1201)))
            ),
            (None, None)
        );
        assert_eq!(LatestBitmap::none().count(&(Offset(0)..Offset(1))), None);
        assert_eq!(LatestBitmap::none().contains(Offset(0)), None);
        assert!(!LatestBitmap::none().has_none_of(Offset(0), Offset(0)));
    }
}
