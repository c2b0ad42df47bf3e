//! Merges the records of several partitions by timestamp. Each partition keeps its offset order even if timestamps are
//! out of order, so that the next page starts exactly where this one ends.

use std::collections::VecDeque;

use super::partition::PartitionScan;
use super::{Page, Record};

/// The extent to which records are ordered by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// A page ends early if the next record may not have been read yet.
    AcrossPages,
    /// A page takes all that it can, because a search would have to scan the rest again.
    WithinPage,
}

impl Order {
    /// Returns the partitions whose last scanned record ends the page.
    fn barriers(self, scans: &[PartitionScan]) -> Vec<i32> {
        let unfinished = scans.iter().filter(|scan| self == Self::AcrossPages && !scan.is_last);
        unfinished.map(|scan| scan.partition).collect()
    }
}

/// Takes the oldest records. The rest are left for the next page.
pub(super) fn oldest(scans: Vec<PartitionScan>, records_max: usize, order: Order) -> Page {
    let barriers = order.barriers(&scans);
    let (mut page, mut queues) = gather(scans);
    while page.records.len() < records_max
        && let Some(queue) = next(&mut queues, |queue| queue.front(), i64::saturating_neg)
    {
        page.records.extend(queue.pop_front());
        if queue.is_empty()
            && page.records.last().is_some_and(|last| barriers.contains(&last.partition))
        {
            break;
        }
    }
    for first in queues.iter().filter_map(VecDeque::front) {
        page.after.insert(first.partition, first.offset);
        page.is_last = false;
    }
    page
}

/// Takes the newest records. The rest are left for the previous page.
pub(super) fn newest(scans: Vec<PartitionScan>, records_max: usize, order: Order) -> Page {
    let barriers = order.barriers(&scans);
    let (mut page, mut queues) = gather(scans);
    while page.records.len() < records_max
        && let Some(queue) = next(&mut queues, |queue| queue.back(), |time| time)
    {
        page.records.extend(queue.pop_back());
        if queue.is_empty()
            && page.records.last().is_some_and(|last| barriers.contains(&last.partition))
        {
            break;
        }
    }
    page.records.reverse();
    for last in queues.iter().filter_map(VecDeque::back) {
        page.before.insert(last.partition, last.offset + 1);
        page.is_last = false;
    }
    page
}

fn gather(scans: Vec<PartitionScan>) -> (Page, Vec<VecDeque<Record>>) {
    let mut page = Page { is_last: true, ..Page::default() };
    let mut queues = Vec::new();
    for scan in scans {
        page.scanned += scan.scanned;
        page.is_last &= scan.is_last;
        page.before.insert(scan.partition, scan.span.from);
        page.after.insert(scan.partition, scan.span.to);
        queues.push(VecDeque::from(scan.records));
    }
    (page, queues)
}

/// Returns the queue whose record at the given end ranks highest.
fn next(
    queues: &mut [VecDeque<Record>],
    end: impl Fn(&VecDeque<Record>) -> Option<&Record>,
    rank: impl Fn(i64) -> i64,
) -> Option<&mut VecDeque<Record>> {
    let filled = queues.iter_mut().filter(|queue| !queue.is_empty());
    filled.max_by_key(|queue| end(queue).map(|record| rank(record.timestamp)))
}

#[cfg(test)]
mod tests {
    use super::super::partition::OffsetRange;
    use super::*;

    /// Builds a scan with records at these timestamps, starting at offset 10.
    fn scan(partition: i32, times: &[i64]) -> PartitionScan {
        let record = |(offset, timestamp): (i64, &i64)| Record {
            partition,
            offset,
            timestamp: *timestamp,
            key: None,
            value: None,
            headers: Vec::new(),
            note: None,
        };
        let records: Vec<Record> = (10..).zip(times).map(record).collect();
        let span = OffsetRange { from: 10, to: 10 + records.len() as i64 };
        PartitionScan {
            partition,
            span,
            records,
            scanned: times.len(),
            bytes: 0,
            kept_bytes: 0,
            is_last: true,
        }
    }

    fn positions(page: &Page) -> Vec<(i32, i64)> {
        page.records.iter().map(|record| (record.partition, record.offset)).collect()
    }

    #[test]
    fn page_ends_before_it_passes_unread_records() {
        let both = || vec![PartitionScan { is_last: false, ..scan(0, &[5]) }, scan(1, &[1, 9])];
        assert_eq!(positions(&oldest(both(), 9, Order::AcrossPages)), [(1, 10), (0, 10)]);
        assert_eq!(positions(&newest(both(), 9, Order::AcrossPages)), [(0, 10), (1, 11)]);
        assert_eq!(oldest(both(), 9, Order::WithinPage).records.len(), 3);
    }

    #[test]
    fn next_page_starts_where_this_one_ends() {
        let both = || vec![scan(0, &[1, 9, 3]), scan(1, &[2, 4])];
        let page = oldest(both(), 3, Order::AcrossPages);
        assert_eq!(positions(&page), [(0, 10), (1, 10), (1, 11)]);
        assert_eq!((page.after[&0], page.after[&1], page.is_last), (11, 12, false));
        let page = newest(both(), 3, Order::AcrossPages);
        assert_eq!(positions(&page), [(0, 11), (0, 12), (1, 11)]);
        assert_eq!((page.before[&0], page.before[&1], page.is_last), (11, 11, false));
        assert!(
            oldest(both(), 5, Order::AcrossPages).is_last
                && newest(both(), 5, Order::AcrossPages).is_last
        );
    }
}
