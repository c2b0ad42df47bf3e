//! Buffers output and maps the number of bytes consumed to a position in each partition.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use protocol_codec::TopicPartition;

/// The largest atomic write to a pipe (`PIPE_BUF` on Linux).
const PIPE_BUF: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct OutputQueue {
    bytes: Vec<u8>,
    /// The number of bytes in `bytes` that were written.
    sent: usize,
    /// The total number of bytes written. The positions below use the same scale.
    written: usize,
    /// The end of the last record whose write has started.
    started: usize,
    /// The end of each record that has not been consumed yet.
    ends: VecDeque<RecordEnd>,
    /// The position of each partition after the entries that were removed from `ends`.
    positions: BTreeMap<TopicPartition, i64>,
}

#[derive(Debug)]
struct RecordEnd {
    at: usize,
    /// 1 for a printed record, and 0 for skipped offsets.
    records: u64,
    partition: TopicPartition,
    next: i64,
}

impl OutputQueue {
    pub(super) fn print(
        &mut self,
        position: (TopicPartition, i64),
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        write(&mut self.bytes);
        self.end(position, 1);
    }

    pub(super) fn skip(&mut self, position: (TopicPartition, i64)) {
        self.end(position, 0);
    }

    fn end(&mut self, (partition, next): (TopicPartition, i64), records: u64) {
        let at = self.written + self.waiting().len();
        self.ends.push_back(RecordEnd { at, records, partition, next });
    }

    pub(super) fn waiting(&self) -> &[u8] {
        self.bytes.get(self.sent..).unwrap_or_default()
    }

    pub(super) fn write_all(
        &mut self,
        into: impl FnOnce(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        into(self.waiting())?;
        self.advance(self.waiting().len());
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
        self.started = end;
        self.advance(count);
        Ok(())
    }

    fn portion_end(&self) -> usize {
        if self.started > self.written {
            return self.started;
        }
        let behind = self.ends.partition_point(|end| end.at <= self.written + PIPE_BUF);
        let last = behind.checked_sub(1).and_then(|last| self.ends.get(last));
        let whole = last.filter(|end| end.at > self.written);
        let end = whole.or_else(|| self.ends.get(behind));
        end.map_or(self.written + self.waiting().len(), |end| end.at)
    }

    fn advance(&mut self, count: usize) {
        self.written += count;
        self.sent += count;
        if self.waiting().is_empty() {
            self.bytes.clear();
            self.sent = 0;
        }
    }

    pub(super) fn discard_unwritten(&mut self) -> u64 {
        let end = self.started.max(self.written);
        self.bytes.truncate(self.sent + end - self.written);
        let started = self.ends.partition_point(|entry| entry.at <= end);
        self.ends.drain(started..).map(|entry| entry.records).sum()
    }

    pub(super) fn reset(&mut self, positions: BTreeMap<TopicPartition, i64>) {
        self.ends.clear();
        self.positions = positions;
    }

    pub(super) fn printed(&mut self) -> BTreeMap<TopicPartition, i64> {
        self.positions_at(usize::MAX)
    }

    /// Returns the positions given that the last `unread` written bytes have not been consumed.
    pub(super) fn consumed(&mut self, unread: usize) -> BTreeMap<TopicPartition, i64> {
        self.positions_at(self.written.saturating_sub(unread))
    }

    fn positions_at(&mut self, up_to: usize) -> BTreeMap<TopicPartition, i64> {
        while let Some(end) = self.ends.pop_front_if(|end| end.at <= up_to) {
            // Most records follow one of the same partition, so this avoids a map lookup for each of them.
            let next = self.ends.front().filter(|next| next.at <= up_to);
            if next.is_none_or(|next| next.partition != end.partition) {
                self.positions.insert(end.partition, end.next);
            }
        }
        self.positions.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition() -> TopicPartition {
        TopicPartition::new("t", 0)
    }

    fn print(queue: &mut OutputQueue, next: i64, length: usize) {
        queue.print((partition(), next), |out| out.resize(out.len() + length, b'x'));
    }

    /// Returns how much one attempt writes to a pipe with this much free space.
    fn write(queue: &mut OutputQueue, capacity: usize) -> usize {
        let mut written = 0;
        let attempt = queue.write_portion(|bytes| {
            written = if bytes.len() > PIPE_BUF { bytes.len().min(capacity) } else { bytes.len() };
            if written > capacity { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(written) }
        });
        if attempt.is_ok() { written } else { 0 }
    }

    fn position(queue: &mut OutputQueue, unread: usize) -> Option<i64> {
        queue.consumed(unread).get(&partition()).copied()
    }

    #[test]
    fn position_follows_consumed_bytes() {
        let mut queue = OutputQueue::default();
        queue.reset([(partition(), 5)].into());
        for next in 6..=9 {
            print(&mut queue, next, 10);
        }
        // The last record is filtered out.
        queue.skip((partition(), 10));
        assert_eq!((position(&mut queue, 0), queue.waiting().len()), (Some(5), 40));
        assert_eq!(write(&mut queue, 4096), 40);
        assert_eq!([25, 10, 1].map(|unread| position(&mut queue, unread)), [6, 8, 8].map(Some));
        assert_eq!(position(&mut queue, 0), Some(10));
    }

    #[test]
    fn records_are_written_whole_or_not_at_all() {
        let mut queue = OutputQueue::default();
        for (next, length) in [(1, 3000), (2, 1000), (3, 1000), (4, 10_000), (5, 10)] {
            print(&mut queue, next, length);
        }
        let capacities = [1000, 4096, 4096, 4096, 4096];
        assert_eq!(
            capacities.map(|capacity| write(&mut queue, capacity)),
            [0, 4000, 1000, 4096, 4096]
        );
        // The large record is partially written and must be completed. The last one is discarded.
        assert_eq!((queue.discard_unwritten(), position(&mut queue, 0)), (1, Some(3)));
        assert_eq!([write(&mut queue, 4096), queue.waiting().len()], [1808, 0]);
        assert_eq!(position(&mut queue, 0), Some(4));
        print(&mut queue, 5, 10);
        assert_eq!((queue.discard_unwritten(), queue.waiting().len()), (1, 0));
        assert_eq!(position(&mut queue, 0), Some(4));
    }
}
