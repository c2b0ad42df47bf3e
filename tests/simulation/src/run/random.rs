//! Random choices. They use the thread's `fastrand` generator, which is seeded.

use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) fn one_in(count: u32) -> bool {
    fastrand::u32(..count) == 0
}

/// Returns one of `items`, which must not be empty.
pub(super) fn pick<T: Clone>(items: &[T]) -> T {
    items[fastrand::usize(..items.len())].clone()
}

/// Returns up to `count` different items in random order.
pub(super) fn sample<T>(items: impl IntoIterator<Item = T>, count: usize) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    fastrand::shuffle(&mut items);
    items.truncate(count);
    items
}

pub(super) fn millis(range: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(fastrand::u64(range))
}
