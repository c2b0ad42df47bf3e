//! A bitmap of the mapped offsets that hold the latest record of their key.
//!
//! It is built together with the offset map and saves work in the second pass: mapped keys need no lookup, and fully
//! superseded batches and fully retained segments need not be read. Records without a key are not mapped, so the bitmap
//! is discarded if the range contains one.

use std::ops::Range;

const WORD_BITS: u64 = u64::BITS as u64;

/// One bit per offset of a range, set if that record is the latest for its key.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatestBitmap {
    range: Range<i64>,
    words: Vec<u64>,
}

impl LatestBitmap {
    /// Returns a bitmap that covers no offsets.
    pub(crate) fn none() -> Self {
        Self::default()
    }

    pub(crate) fn new(range: Range<i64>) -> Self {
        let bits = range.end.saturating_sub(range.start).max(0).unsigned_abs();
        let words = usize::try_from(bits.div_ceil(WORD_BITS)).unwrap_or(0);
        Self { range, words: vec![0; words] }
    }

    /// Returns the size in bytes of a bitmap for `range`.
    pub(crate) fn bytes_of(range: &Range<i64>) -> u64 {
        range.end.saturating_sub(range.start).max(0).unsigned_abs().div_ceil(WORD_BITS) * 8
    }

    /// Returns whether the record at `offset` is the latest for its key, or `None` if the offset is not covered.
    pub(crate) fn contains(&self, offset: i64) -> Option<bool> {
        let (word, bit) = self.word_and_mask(offset)?;
        self.words.get(word).map(|word| word & bit != 0)
    }

    pub(crate) fn set(&mut self, offset: i64, is_newest: bool) {
        let Some((word, bit)) = self.word_and_mask(offset) else { return };
        let Some(word) = self.words.get_mut(word) else { return };
        *word = if is_newest { *word | bit } else { *word & !bit };
    }

    /// Returns whether `first..=last` is covered and has no bit set.
    pub(crate) fn has_none_of(&self, first: i64, last: i64) -> bool {
        // Check the bounds first, so that a corrupt header cannot cause a huge loop.
        let is_known = first <= last && self.range.contains(&first) && self.range.contains(&last);
        is_known && (first..=last).all(|offset| self.contains(offset) == Some(false))
    }

    /// Counts the bits set in `offsets`. Returns `None` unless the whole range is covered.
    pub(crate) fn count(&self, offsets: &Range<i64>) -> Option<u64> {
        let is_known = offsets.start >= self.range.start && offsets.end <= self.range.end;
        let count =
            || offsets.clone().filter(|offset| self.contains(*offset) == Some(true)).count();
        is_known.then(|| count() as u64)
    }

    fn word_and_mask(&self, offset: i64) -> Option<(usize, u64)> {
        if !self.range.contains(&offset) {
            return None;
        }
        let at = offset.wrapping_sub(self.range.start).unsigned_abs();
        Some(((at / WORD_BITS) as usize, 1 << (at % WORD_BITS)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_and_clears_bits() {
        let mut newest = LatestBitmap::new(1000..1200);
        assert_eq!(LatestBitmap::bytes_of(&(1000..1200)), 32);
        for offset in [1000, 1063, 1064, 1199] {
            assert_eq!(newest.contains(offset), Some(false));
            newest.set(offset, true);
            assert_eq!(newest.contains(offset), Some(true));
        }
        newest.set(1064, false);
        assert_eq!(newest.contains(1064), Some(false));
        assert!(newest.has_none_of(1064, 1198) && newest.has_none_of(1001, 1062));
        assert!(!newest.has_none_of(1064, 1199) && !newest.has_none_of(1063, 1064));
        assert_eq!((newest.count(&(1000..1200)), newest.count(&(1000..1063))), (Some(3), Some(1)));
    }

    #[test]
    fn offsets_outside_range_are_unknown() {
        let mut newest = LatestBitmap::new(1000..1200);
        for offset in [999, 1200, i64::MIN, i64::MAX] {
            newest.set(offset, true);
            assert_eq!(newest.contains(offset), None);
        }
        assert!(newest.has_none_of(1000, 1199));
        assert!(!newest.has_none_of(999, 1001) && !newest.has_none_of(1199, 1200));
        assert!(!newest.has_none_of(1001, 1000));
        assert_eq!((newest.count(&(999..1001)), newest.count(&(1199..1201))), (None, None));
        assert_eq!(LatestBitmap::none().count(&(0..1)), None);
        assert_eq!(LatestBitmap::none().contains(0), None);
        assert!(!LatestBitmap::none().has_none_of(0, 0));
    }
}
