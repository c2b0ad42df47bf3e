//! Sorting for code that rarely runs, such as admin commands.
//!
//! The standard library compiles about 5 KB of sorting code for each comparison closure, and again for each iterator
//! that is collected into a `BTreeMap` or `BTreeSet`. These methods return the same results from shared code, and are
//! slower by a constant factor.

use std::cmp::Ordering;

/// Stable sorts that share one copy of the sorting algorithm. They allocate one `usize` per element.
pub trait OrderBy<T> {
    /// Sorts like [`slice::sort_by`].
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    /// Sorts like [`slice::sort_by_key`].
    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &|a, b| compare(&self[a], &self[b]));
        permute(sources, &mut |a, b| self.swap(a, b));
    }
}

fn sorted_indexes(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..len).collect();
    indexes.sort_by(|a, b| compare(*a, *b));
    indexes
}

/// Moves the element at `sources[i]` to index `i`, one cycle of the permutation at a time.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut target = start;
        loop {
            let source = std::mem::replace(&mut sources[target], target);
            if source == start {
                break;
            }
            swap(target, source);
            target = source;
        }
    }
}

/// Builds a `BTreeMap` or `BTreeSet` without sorting the items first.
pub trait CollectBTree: Iterator + Sized {
    /// Inserts the items one by one. As with [`Iterator::collect`], a map keeps the last value of a repeated key.
    fn collect_btree<B: Default + Extend<Self::Item>>(self) -> B {
        let mut tree = B::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectBTree for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_every_short_sequence_like_the_stable_sort() {
        for len in 0..=5_u32 {
            for digits in 0..len.pow(len) {
                let element = |index| (digits / len.pow(index) % len, index);
                let mut actual: Vec<(u32, u32)> = (0..len).map(element).collect();
                let mut expected = actual.clone();
                actual.order_by_key(|(key, _)| *key);
                expected.sort_by_key(|(key, _)| *key);
                assert_eq!(actual, expected);
            }
        }
    }
}
