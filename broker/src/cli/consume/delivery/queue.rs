//! Buffers output and maps the number of bytes consumed to a position in each partition.

use std::collections::{BTreeMap, VecDeque};
use std::io;

/// The largest atomic write to a pipe (`PIPE_BUF` on Linux).
const WHOLE_BYTES: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Queue {
    bytes: Vec<u8>,
    /// The number of bytes in `bytes` that were written.
    sent: usize,
    /// The total number of bytes written. The positions below use the same scale.
    written: usize,
    /// The end of the last record whose write has started.
    begun: usize,
    /// The end of each record that has not been consumed yet.
    ends: VecDeque<End>,
    /// The position of each partition after the entries that were removed from `ends`.
    places: BTreeMap<i32, i64>,
}

#[derive(Clone, Copy, Debug)]
struct End {
    at: usize,
    /// 1 for a printed record, and 0 for skipped offsets.
    records: u64,
    partition: i32,
    next: i64,
}

impl Queue {
    pub(super) fn print(&mut self, place: (i32, i64), write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.end(place, 1);
    }

    pub(super) fn pass(&mut self, place: (i32, i64)) {
        self.end(place, 0);
    }

    fn end(&mut self, (partition, next): (i32, i64), records: u64) {
        let at = self.written + self.waiting().len();
        self.ends.push_back(End { at, records, partition, next });
    }

    pub(super) fn waiting(&self) -> &[u8] {
        self.bytes.get(self.sent..).unwrap_or_default()
    }

    pub(super) fn write_all(
        &mut self,
        into: impl FnOnce(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        into(self.waiting())?;
        self.went(self.waiting().len());
        Ok(())
    }

    /// Writes as many whole records as fit in one atomic write, or part of a larger record. An exit therefore never
    /// leaves half of a small record in the pipe.
    pub(super) fn write_portion(
        &mut self,
        into: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<()> {
        let end = self.portion_end();
        let portion = self.waiting().get(..end - self.written).unwrap_or_default();
        let count = into(portion)?;
        self.begun = end;
        self.went(count);
        Ok(())
    }

    fn portion_end(&self) -> usize {
        if self.begun > self.written {
            return self.begun;
        }
        let behind = self.ends.partition_point(|end| end.at <= self.written + WHOLE_BYTES);
        let last = behind.checked_sub(1).and_then(|last| self.ends.get(last));
        let whole = last.filter(|end| end.at > self.written);
        let end = whole.or_else(|| self.ends.get(behind));
        end.map_or(self.written + self.waiting().len(), |end| end.at)
    }

    fn went(&mut self, count: usize) {
        self.written += count;
        self.sent += count;
        if self.waiting().is_empty() {
            self.bytes.clear();
            self.sent = 0;
        }
    }

    pub(super) fn withdraw(&mut self) -> u64 {
        let end = self.begun.max(self.written);
        self.bytes.truncate(self.sent + end - self.written);
        let begun = self.ends.partition_point(|one| one.at <= end);
        self.ends.drain(begun..).map(|one| one.records).sum()
    }

    pub(super) fn begin(&mut self, places: BTreeMap<i32, i64>) {
        self.ends.clear();
        self.places = places;
    }

    pub(super) fn printed(&mut self) -> BTreeMap<i32, i64> {
        self.places(usize::MAX)
    }

    /// Returns the positions given that the last `unread` written bytes have not been consumed.
    pub(super) fn taken(&mut self, unread: usize) -> BTreeMap<i32, i64> {
        self.places(self.written.saturating_sub(unread))
    }

    fn places(&mut self, behind: usize) -> BTreeMap<i32, i64> {
        while let Some(end) = self.ends.pop_front_if(|end| end.at <= behind) {
            self.places.insert(end.partition, end.next);
        }
        self.places.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(queue: &mut Queue, next: i64, length: usize) {
        queue.print((0, next), |out| out.resize(out.len() + length, b'x'));
    }

    /// Returns how much one attempt writes to a pipe with this much free space.
    fn write(queue: &mut Queue, room: usize) -> usize {
        let mut written = 0;
        let attempt = queue.write_portion(|bytes| {
            written = if bytes.len() > WHOLE_BYTES { bytes.len().min(room) } else { bytes.len() };
            if written > room { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(written) }
        });
        if attempt.is_ok() { written } else { 0 }
    }

    fn place(queue: &mut Queue, unread: usize) -> Option<i64> {
        queue.taken(unread).get(&0).copied()
    }

    #[test]
    fn a_partition_goes_on_behind_what_was_taken() {
        let mut queue = Queue::default();
        queue.begin([(0, 5)].into());
        for next in 6..=9 {
            print(&mut queue, next, 10);
        }
        // The last record is filtered out.
        queue.pass((0, 10));
        assert_eq!((place(&mut queue, 0), queue.waiting().len()), (Some(5), 40));
        assert_eq!(write(&mut queue, 4096), 40);
        assert_eq!([25, 10, 1].map(|unread| place(&mut queue, unread)), [6, 8, 8].map(Some));
        assert_eq!(place(&mut queue, 0), Some(10));
    }

    #[test]
    fn records_are_written_whole_or_not_at_all() {
        let mut queue = Queue::default();
        for (next, length) in [(1, 3000), (2, 1000), (3, 1000), (4, 10_000), (5, 10)] {
            print(&mut queue, next, length);
        }
        let rooms = [1000, 4096, 4096, 4096, 4096];
        assert_eq!(rooms.map(|room| write(&mut queue, room)), [0, 4000, 1000, 4096, 4096]);
        // The large record is partially written and must be completed. The last one is discarded.
        assert_eq!((queue.withdraw(), place(&mut queue, 0)), (1, Some(3)));
        assert_eq!([write(&mut queue, 4096), queue.waiting().len()], [1808, 0]);
        assert_eq!(place(&mut queue, 0), Some(4));
        print(&mut queue, 5, 10);
        assert_eq!((queue.withdraw(), queue.waiting().len()), (1, 0));
        assert_eq!(place(&mut queue, 0), Some(4));
    }
}
