//! A run-length encoded map from offsets to values. Adjacent records usually have the same delivery state.
//!
//! Invariant: ranges are non-empty and do not overlap, and adjacent ranges have different values.

use std::collections::BTreeMap;

/// A map from offsets to values that stores equal neighbors as one range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runs<T> {
    /// The last offset and the value of each range, by first offset.
    rows: BTreeMap<i64, (i64, T)>,
}

/// An inclusive range of offsets with one value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run<T> {
    pub first: i64,
    pub last: i64,
    pub value: T,
}

impl<T> Run<T> {
    /// Returns the number of offsets.
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }
}

impl<T> Default for Runs<T> {
    fn default() -> Self {
        Self { rows: BTreeMap::new() }
    }
}

impl<T: Clone + PartialEq> Runs<T> {
    /// Returns whether no offset has a value.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the number of ranges.
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    /// Returns all ranges in offset order.
    pub fn iter(&self) -> impl Iterator<Item = Run<&T>> {
        self.rows.iter().map(|(first, (last, value))| Run { first: *first, last: *last, value })
    }

    /// Returns the ranges that overlap `first..=last`, clipped to it.
    pub fn between(&self, first: i64, last: i64) -> impl Iterator<Item = Run<&T>> {
        let before = self.rows.range(..first).next_back();
        let reaches_in = before.filter(|(_, (its_last, _))| *its_last >= first);
        let inside = (first <= last).then(|| self.rows.range(first..=last));
        let rows =
            reaches_in.filter(|_| first <= last).into_iter().chain(inside.into_iter().flatten());
        rows.map(move |(its_first, (its_last, value))| Run {
            first: (*its_first).max(first),
            last: (*its_last).min(last),
            value,
        })
    }

    /// Sets the value of all offsets in `first..=last`.
    pub fn set(&mut self, first: i64, last: i64, value: T) {
        if first > last {
            return;
        }
        self.cut_before(first);
        self.cut_before(last.saturating_add(1));
        while let Some((at, _)) = self.rows.range(first..=last).next() {
            let at = *at;
            self.rows.remove(&at);
        }
        let (mut first, mut last) = (first, last);
        if let Some((before, (its_last, its_value))) = self.rows.range(..first).next_back()
            && its_last.saturating_add(1) == first
            && *its_value == value
        {
            first = *before;
        }
        if let Some((its_last, its_value)) = self.rows.get(&last.saturating_add(1))
            && *its_value == value
        {
            let (after, its_last) = (last.saturating_add(1), *its_last);
            self.rows.remove(&after);
            last = its_last;
        }
        self.rows.insert(first, (last, value));
    }

    /// Removes all offsets below `offset`.
    pub fn forget_before(&mut self, offset: i64) {
        self.cut_before(offset);
        self.rows = self.rows.split_off(&offset);
    }

    /// Splits the range that contains `offset`, so that a range starts there.
    fn cut_before(&mut self, offset: i64) {
        let Some((_, (last, value))) = self.rows.range_mut(..offset).next_back() else { return };
        if *last >= offset {
            let rest = (*last, value.clone());
            *last = offset - 1;
            self.rows.insert(offset, rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(runs: &Runs<char>) -> Vec<(i64, i64, char)> {
        runs.iter().map(|run| (run.first, run.last, *run.value)).collect()
    }

    #[test]
    fn rows_are_cut_and_joined() {
        let mut runs = Runs::default();
        runs.set(10, 19, 'a');
        runs.set(13, 14, 'b');
        assert_eq!(rows(&runs), [(10, 12, 'a'), (13, 14, 'b'), (15, 19, 'a')]);
        let between: Vec<_> = runs.between(12, 15).map(|run| (run.first, run.last)).collect();
        assert_eq!(between, [(12, 12), (13, 14), (15, 15)]);
        assert_eq!(runs.between(12, 11).count(), 0);
        runs.set(13, 14, 'a');
        assert_eq!(rows(&runs), [(10, 19, 'a')]);
        runs.forget_before(15);
        assert_eq!(rows(&runs), [(15, 19, 'a')]);
        runs.set(20, 20, 'a');
        runs.set(5, 4, 'c');
        assert_eq!(rows(&runs), [(15, 20, 'a')]);
    }

    #[test]
    fn rows_say_what_single_offsets_would() {
        let mut single: BTreeMap<i64, u32> = BTreeMap::new();
        let mut runs = Runs::default();
        let mut state = 7_u32;
        let mut draw = |below: u32| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 8) % below
        };
        for _ in 0..5_000 {
            let first = i64::from(draw(60));
            let last = first + i64::from(draw(12));
            let value = draw(3);
            runs.set(first, last, value);
            single.extend((first..=last).map(|offset| (offset, value)));
            if draw(40) == 0 {
                let offset = i64::from(draw(30));
                runs.forget_before(offset);
                single = single.split_off(&offset);
            }
            let all = runs.iter().flat_map(|run| (run.first..=run.last).map(|at| (at, *run.value)));
            assert!(all.eq(single.iter().map(|(at, value)| (*at, *value))));
            let (from, to) = (i64::from(draw(70)), i64::from(draw(70)));
            let some = runs.between(from, to).map(|run| run.count()).sum::<i64>();
            assert_eq!(some, single.keys().filter(|at| (from..=to).contains(*at)).count() as i64);
        }
    }
}
