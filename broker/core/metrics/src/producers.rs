//! The clients that have recently written to each topic.
//!
//! Clients choose their IDs, so the number of named producers is limited. The others share one row per topic.

use std::collections::BTreeMap;

use node_common::load_history::HISTORY_MS;
use protocol_codec::messages::describe_load::ProducerLoad;
use protocol_codec::{StrBytes, Uuid};

/// The number of rows of one topic, and of all topics, beyond which a new producer is not named.
const PER_TOPIC_MAX: usize = 200;
const ROWS_MAX: usize = 10_000;

/// The principal, client ID and address of a producer.
pub(crate) type Names = [StrBytes; 3];

/// The batches that a producer has appended to a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Writes {
    pub records: u64,
    pub bytes: u64,
    /// The time of the last one, in milliseconds since the Unix epoch.
    pub last_ms: i64,
}

impl Writes {
    pub(crate) fn add(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

/// The writes in the current interval and in the one before it.
#[derive(Debug, Default)]
struct Row {
    current: Writes,
    previous: Writes,
}

/// The producers of all topics.
#[derive(Debug, Default)]
pub(crate) struct ProducerTable {
    topics: BTreeMap<Uuid, BTreeMap<Option<Names>, Row>>,
    rows: usize,
}

impl ProducerTable {
    pub(crate) fn add(&mut self, topic: Uuid, names: Names, writes: Writes) {
        let rows = self.topics.entry(topic).or_default();
        let before = rows.len();
        let names = Some(names);
        let is_named = before < PER_TOPIC_MAX && self.rows < ROWS_MAX || rows.contains_key(&names);
        rows.entry(names.filter(|_| is_named)).or_default().current.add(writes);
        self.rows += rows.len() - before;
    }

    /// Starts a new interval. A producer that has stopped remains for an hour, unless half of the rows are in use.
    pub(crate) fn rotate(&mut self, now_ms: i64) {
        let is_table_crowded = self.rows > ROWS_MAX / 2;
        self.topics.retain(|_, rows| {
            let is_crowded = is_table_crowded || rows.len() > PER_TOPIC_MAX / 2;
            rows.retain(|_, row| {
                row.previous = row.current;
                row.current = Writes { last_ms: row.current.last_ms, ..Writes::default() };
                row.previous.bytes > 0 || !is_crowded && now_ms - row.current.last_ms < HISTORY_MS
            });
            !rows.is_empty()
        });
        self.rows = self.topics.values().map(BTreeMap::len).sum();
    }

    /// Returns the producers of a topic. `seconds` is the length of both intervals together.
    pub(crate) fn rates(&self, topic: Uuid, seconds: f64) -> Vec<ProducerLoad> {
        let load = |(names, row): (&Option<Names>, &Row)| {
            let [principal, client_id, address] =
                names.clone().map(|names| names.map(Some)).unwrap_or_default();
            ProducerLoad {
                principal,
                client_id,
                address,
                records_in: (row.previous.records + row.current.records) as f64 / seconds,
                bytes_in: (row.previous.bytes + row.current.bytes) as f64 / seconds,
                last_write_ms: row.current.last_ms,
            }
        };
        self.topics.get(&topic).into_iter().flatten().map(load).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITES: Writes = Writes { records: 1, bytes: 10, last_ms: 5 };

    fn names(number: usize) -> Names {
        ["User:app".into(), number.to_string().into(), "10.0.0.1".into()]
    }

    fn topic(number: u8) -> Uuid {
        Uuid::from_bytes([number; 16])
    }

    #[test]
    fn a_producer_that_has_stopped_remains_for_an_hour() {
        let mut table = ProducerTable::default();
        table.add(topic(1), names(0), WRITES);
        for (now_ms, expected) in
            [(10, vec![(10.0, 5)]), (20, vec![(0.0, 5)]), (HISTORY_MS + 5, vec![])]
        {
            table.rotate(now_ms);
            let rates = table.rates(topic(1), 1.0).into_iter();
            assert_eq!(
                rates.map(|it| (it.bytes_in, it.last_write_ms)).collect::<Vec<_>>(),
                expected
            );
        }
    }

    #[test]
    fn rows_are_bounded_and_keep_the_totals() {
        let mut table = ProducerTable::default();
        for id in (0..100).map(topic) {
            (0..300).for_each(|number| table.add(id, names(number), WRITES));
            let rates = table.rates(id, 1.0);
            assert!(rates.len() <= PER_TOPIC_MAX + 1);
            assert_eq!(rates.iter().map(|it| it.records_in).sum::<f64>(), 300.0);
        }
        assert!(table.rows <= ROWS_MAX + 100, "{}", table.rows);
        [10, 20].into_iter().for_each(|now_ms| table.rotate(now_ms));
        assert_eq!(table.rows, 0);
    }
}
