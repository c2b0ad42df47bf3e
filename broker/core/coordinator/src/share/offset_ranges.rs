//! A run-length encoded map from offsets to values. Adjacent records usually have the same delivery state.
//!
//! Invariant: ranges are non-empty and do not overlap, and adjacent ranges have different values.

use std::collections::BTreeMap;

/// A map from offsets to values that stores equal neighbors as one range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetRanges<T> {
    /// The last offset and the value of each range, by first offset.
    ranges: BTreeMap<i64, (i64, T)>,
}

/// An inclusive range of offsets with one value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetRange<T> {
    pub first: i64,
    pub last: i64,
    pub value: T,
}

impl<T> OffsetRange<T> {
    /// Returns the number of offsets.
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }
}

impl<T> Default for OffsetRanges<T> {
    fn default() -> Self {
        Self { ranges: BTreeMap::new() }
    }
}

impl<T: Clone + PartialEq> OffsetRanges<T> {
    /// Returns whether no offset has a value.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the number of ranges.
    pub fn count(&self) -> usize {
        self.ranges.len()
    }

    /// Returns the value of one offset, if it has one.
    pub fn get(&self, offset: i64) -> Option<&T> {
        let (_, (last, value)) = self.ranges.range(..=offset).next_back()?;
        (*last >= offset).then_some(value)
    }

    /// Returns all ranges in offset order.
    pub fn iter(&self) -> impl Iterator<Item = OffsetRange<&T>> {
        self.ranges.iter().map(|(first, (last, value))| OffsetRange {
            first: *first,
            last: *last,
            value,
        })
    }

    /// Returns the ranges that overlap `first..=last`, clipped to it.
    pub fn between(&self, first: i64, last: i64) -> impl Iterator<Item = OffsetRange<&T>> {
        let before = self.ranges.range(..first).next_back();
        let reaches_in = before.filter(|(_, (range_last, _))| *range_last >= first);
        let inside = (first <= last).then(|| self.ranges.range(first..=last));
        let ranges =
            reaches_in.filter(|_| first <= last).into_iter().chain(inside.into_iter().flatten());
        ranges.map(move |(range_first, (range_last, value))| OffsetRange {
            first: (*range_first).max(first),
            last: (*range_last).min(last),
            value,
        })
    }

    /// Sets the value of all offsets in `first..=last`.
    pub fn set(&mut self, first: i64, last: i64, value: T) {
        if first > last {
            return;
        }
        self.split_at(first);
        self.split_at(last.saturating_add(1));
        while let Some((at, _)) = self.ranges.range(first..=last).next() {
            let at = *at;
            self.ranges.remove(&at);
        }
        let mut first = first;
        let mut last = last;
        if let Some((before, (range_last, range_value))) = self.ranges.range(..first).next_back()
            && range_last.saturating_add(1) == first
            && *range_value == value
        {
            first = *before;
        }
        if let Some((range_last, range_value)) = self.ranges.get(&last.saturating_add(1))
            && *range_value == value
        {
            let after = last.saturating_add(1);
            let range_last = *range_last;
            self.ranges.remove(&after);
            last = range_last;
        }
        self.ranges.insert(first, (last, value));
    }

    /// Removes all offsets below `offset`.
    pub fn remove_before(&mut self, offset: i64) {
        self.split_at(offset);
        self.ranges = self.ranges.split_off(&offset);
    }

    /// Splits the range that contains `offset`, so that a range starts there.
    fn split_at(&mut self, offset: i64) {
        let Some((_, (last, value))) = self.ranges.range_mut(..offset).next_back() else { return };
        if *last >= offset {
            let rest = (*last, value.clone());
            *last = offset - 1;
            self.ranges.insert(offset, rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(map: &OffsetRanges<char>) -> Vec<(i64, i64, char)> {
        map.iter().map(|range| (range.first, range.last, *range.value)).collect()
    }

    #[test]
    fn ranges_are_split_and_merged() {
        let mut map = OffsetRanges::default();
        map.set(10, 19, 'a');
        map.set(13, 14, 'b');
        assert_eq!(ranges(&map), [(10, 12, 'a'), (13, 14, 'b'), (15, 19, 'a')]);
        let between: Vec<_> = map.between(12, 15).map(|range| (range.first, range.last)).collect();
        assert_eq!(between, [(12, 12), (13, 14), (15, 15)]);
        assert_eq!(map.between(12, 11).count(), 0);
        map.set(13, 14, 'a');
        assert_eq!(ranges(&map), [(10, 19, 'a')]);
        map.remove_before(15);
        assert_eq!(ranges(&map), [(15, 19, 'a')]);
        map.set(20, 20, 'a');
        map.set(5, 4, 'c');
        assert_eq!(ranges(&map), [(15, 20, 'a')]);
    }

    #[test]
    fn matches_a_map_of_single_offsets() {
        let mut single: BTreeMap<i64, u32> = BTreeMap::new();
        let mut map = OffsetRanges::default();
        let mut state = 7_u32;
        let mut draw = |below: u32| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 8) % below
        };
        for _ in 0..5_000 {
            let first = i64::from(draw(60));
            let last = first + i64::from(draw(12));
            let value = draw(3);
            map.set(first, last, value);
            single.extend((first..=last).map(|offset| (offset, value)));
            if draw(40) == 0 {
                let offset = i64::from(draw(30));
                map.remove_before(offset);
                single = single.split_off(&offset);
            }
            let all = map
                .iter()
                .flat_map(|range| (range.first..=range.last).map(|at| (at, *range.value)));
            assert!(all.eq(single.iter().map(|(at, value)| (*at, *value))));
            let from = i64::from(draw(70));
            let to = i64::from(draw(70));
            let some = map.between(from, to).map(|range| range.count()).sum::<i64>();
            assert_eq!(some, single.keys().filter(|at| (from..=to).contains(*at)).count() as i64);
        }
    }
}
