//! Merges the records of several partitions by timestamp. Each partition keeps its offset order even if timestamps are
//! out of order, so that the next page starts exactly where this one ends.

use std::collections::VecDeque;

use super::partition::Seen;
use super::{Page, Record};

/// Takes the oldest records. The rest are left for the next page.
pub(super) fn oldest(seen: Vec<Seen>, records_max: usize) -> Page {
    let (mut page, mut rows) = gather(seen);
    while page.records.len() < records_max
        && let Some(row) = next(&mut rows, |row| row.front(), i64::saturating_neg)
    {
        page.records.extend(row.pop_front());
    }
    for first in rows.iter().filter_map(VecDeque::front) {
        page.after.insert(first.partition, first.offset);
        page.is_last = false;
    }
    page
}

/// Takes the newest records. The rest are left for the previous page.
pub(super) fn youngest(seen: Vec<Seen>, records_max: usize) -> Page {
    let (mut page, mut rows) = gather(seen);
    while page.records.len() < records_max
        && let Some(row) = next(&mut rows, |row| row.back(), |time| time)
    {
        page.records.extend(row.pop_back());
    }
    page.records.reverse();
    for last in rows.iter().filter_map(VecDeque::back) {
        page.before.insert(last.partition, last.offset + 1);
        page.is_last = false;
    }
    page
}

fn gather(seen: Vec<Seen>) -> (Page, Vec<VecDeque<Record>>) {
    let mut page = Page { is_last: true, ..Page::default() };
    let mut rows = Vec::new();
    for one in seen {
        page.looked_at += one.looked_at;
        page.is_last &= one.is_last;
        page.before.insert(one.partition, one.span.from);
        page.after.insert(one.partition, one.span.to);
        rows.push(VecDeque::from(one.records));
    }
    (page, rows)
}

/// Returns the queue whose record at the given end ranks highest.
fn next(
    rows: &mut [VecDeque<Record>],
    end: impl Fn(&VecDeque<Record>) -> Option<&Record>,
    rank: impl Fn(i64) -> i64,
) -> Option<&mut VecDeque<Record>> {
    let filled = rows.iter_mut().filter(|row| !row.is_empty());
    filled.max_by_key(|row| end(row).map(|record| rank(record.timestamp)))
}

#[cfg(test)]
mod tests {
    use super::super::partition::Span;
    use super::*;

    /// Builds a scan with records at these timestamps, starting at offset 10.
    fn seen(partition: i32, times: &[i64]) -> Seen {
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
        let span = Span { from: 10, to: 10 + records.len() as i64 };
        Seen {
            partition,
            span,
            records,
            looked_at: times.len(),
            bytes: 0,
            kept_bytes: 0,
            is_last: true,
        }
    }

    fn places(page: &Page) -> Vec<(i32, i64)> {
        page.records.iter().map(|one| (one.partition, one.offset)).collect()
    }

    #[test]
    fn the_next_page_begins_where_this_one_ends() {
        let both = || vec![seen(0, &[1, 9, 3]), seen(1, &[2, 4])];
        let page = oldest(both(), 3);
        assert_eq!(places(&page), [(0, 10), (1, 10), (1, 11)]);
        assert_eq!((page.after[&0], page.after[&1], page.is_last), (11, 12, false));
        let page = youngest(both(), 3);
        assert_eq!(places(&page), [(0, 11), (0, 12), (1, 11)]);
        assert_eq!((page.before[&0], page.before[&1], page.is_last), (11, 11, false));
        assert!(oldest(both(), 5).is_last && youngest(both(), 5).is_last);
    }
}
