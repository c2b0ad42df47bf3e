//! A consistency checker for the histories that clients record during fault injection.
//!
//! Each client records its observations in order. Afterwards the partitions are read from the start, and
//! [`find_anomalies`] checks that:
//! - no acknowledged record is lost, duplicated or moved;
//! - consumers saw every record in order, and none that later disappeared;
//! - committed offsets never go back;
//! - transactions are atomic.
//!
//! [`find_copy_anomalies`] checks a topic that was copied transactionally together with the copier's offsets.

pub mod clients;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, HashMap};

/// Identifies a record by its producer and its sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Value {
    pub producer: u32,
    pub number: u64,
}

/// A record and its partition.
pub type Sent = (i32, Value);

/// An event that a client observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// A producer's record was acknowledged at this offset. In a transaction, this counts only after the commit.
    Acknowledged { partition: i32, offset: i64, value: Value },
    /// A consumer that started at the beginning and never seeks received this record.
    Read { partition: i32, offset: i64, value: Value },
    /// A group member saw this committed offset.
    Committed { partition: i32, offset: i64 },
    /// The transaction with these records was aborted, or its commit was never requested.
    Aborted(Vec<Sent>),
    /// The commit of these records was requested, but its outcome is unknown.
    Undecided(Vec<Sent>),
}

/// The final committed records of each partition, by offset.
pub type Logs = BTreeMap<i32, BTreeMap<i64, Value>>;

/// A violation of the consistency guarantees.
#[derive(Debug, PartialEq, Eq)]
pub enum Contradiction {
    /// An acknowledged record is missing.
    Lost { partition: i32, offset: i64, value: Value },
    /// An acknowledged record is at a different offset.
    Moved { partition: i32, offset: i64, value: Value, found: i64 },
    /// A record appears twice.
    Doubled { partition: i32, value: Value, offsets: [i64; 2] },
    /// A producer's records are not in the order in which it sent them.
    Disordered { partition: i32, offset: i64, before: Value, value: Value },
    /// A consumer received a record that is not in the final log.
    TakenBack { partition: i32, offset: i64, value: Value },
    /// A consumer skipped a record.
    Unseen { partition: i32, offset: i64, value: Value },
    /// A consumer received an offset again.
    ReadAgain { partition: i32, offset: i64, after: i64 },
    /// A group's committed offset decreased.
    CommitWentBack { partition: i32, offset: i64, after: i64 },
    /// A record of an aborted transaction is visible.
    NotAborted { partition: i32, value: Value },
    /// One record of a transaction is visible and another is missing.
    Torn { there: Sent, missing: Sent },
    /// The copier committed this record's offset, but the record is not in the copy.
    NotCopied { partition: i32, value: Value },
    /// The copy has a record that is not in the source.
    CopiedFromNowhere { partition: i32, value: Value },
}

/// Returns all anomalies between the clients' observations, one list per client, and the final logs.
#[must_use]
pub fn contradictions(clients: &[Vec<Told>], logs: &Logs) -> Vec<Contradiction> {
    let mut found = Vec::new();
    let mut places: HashMap<Sent, i64> = HashMap::new();
    for (partition, log) in logs {
        check_log(*partition, log, &mut places, &mut found);
    }
    for notes in clients {
        let mut client =
            Client { logs, places: &places, read: HashMap::new(), stood: HashMap::new() };
        found.extend(notes.iter().flat_map(|told| client.check(told)));
    }
    found
}

/// Returns all anomalies of a finished copy, which must have each record once and in its producer's order.
#[must_use]
pub fn contradictions_of_copy(logs: &Logs, copy: &Logs) -> Vec<Contradiction> {
    let mut found = Vec::new();
    let [mut places, mut copies] = [HashMap::new(), HashMap::new()];
    for (partition, log) in logs {
        check_log(*partition, log, &mut places, &mut Vec::new());
    }
    for (partition, log) in copy {
        check_log(*partition, log, &mut copies, &mut found);
    }
    let lacks = |of: &HashMap<Sent, i64>, all: &HashMap<Sent, i64>| {
        let mut lacking: Vec<Sent> =
            all.keys().filter(|sent| !of.contains_key(sent)).copied().collect();
        lacking.sort_unstable();
        lacking
    };
    let not_copied = lacks(&copies, &places).into_iter();
    found
        .extend(not_copied.map(|(partition, value)| Contradiction::NotCopied { partition, value }));
    let from_nowhere = lacks(&places, &copies).into_iter();
    found.extend(
        from_nowhere
            .map(|(partition, value)| Contradiction::CopiedFromNowhere { partition, value }),
    );
    found
}

/// Checks a log for duplicates and reordering, and records each value's first offset in `offsets`.
fn check_log(
    partition: i32,
    log: &BTreeMap<i64, Value>,
    places: &mut HashMap<Sent, i64>,
    found: &mut Vec<Contradiction>,
) {
    let mut newest: HashMap<u32, Value> = HashMap::new();
    for (&offset, &value) in log {
        if let Some(&first) = places.get(&(partition, value)) {
            found.push(Contradiction::Doubled { partition, value, offsets: [first, offset] });
            continue;
        }
        places.insert((partition, value), offset);
        if let Some(before) = newest.insert(value.producer, value).filter(|before| *before > value)
        {
            found.push(Contradiction::Disordered { partition, offset, before, value });
        }
    }
}

/// The state of checking one client's observations.
struct Client<'a> {
    logs: &'a Logs,
    places: &'a HashMap<Sent, i64>,
    /// The last offset read from each partition.
    read: HashMap<i32, i64>,
    /// The last committed offset seen for each partition.
    stood: HashMap<i32, i64>,
}

impl Client<'_> {
    fn check(&mut self, told: &Told) -> Vec<Contradiction> {
        match *told {
            Told::Acknowledged { partition, offset, value } => {
                match self.places.get(&(partition, value)) {
                    None => vec![Contradiction::Lost { partition, offset, value }],
                    // The acknowledgement of a duplicate has no offset.
                    Some(&found) if offset >= 0 && found != offset => {
                        vec![Contradiction::Moved { partition, offset, value, found }]
                    }
                    Some(_) => Vec::new(),
                }
            }
            Told::Read { partition, offset, value } => self.check_read(partition, offset, value),
            Told::Committed { partition, offset } => {
                let after = self.stood.insert(partition, offset).filter(|after| *after > offset);
                let went_back = |after| Contradiction::CommitWentBack { partition, offset, after };
                after.map(went_back).into_iter().collect()
            }
            Told::Aborted(ref records) => {
                let there = records.iter().filter(|sent| self.places.contains_key(sent));
                let not_aborted =
                    |&(partition, value): &Sent| Contradiction::NotAborted { partition, value };
                there.map(not_aborted).collect()
            }
            Told::Undecided(ref records) => {
                let find = |is_there| {
                    let mut records = records.iter();
                    records.find(|sent| self.places.contains_key(sent) == is_there).copied()
                };
                let torn = find(true).zip(find(false));
                torn.map(|(there, missing)| Contradiction::Torn { there, missing })
                    .into_iter()
                    .collect()
            }
        }
    }

    fn check_read(&mut self, partition: i32, offset: i64, value: Value) -> Vec<Contradiction> {
        let after = self.read.insert(partition, offset).unwrap_or(-1);
        if after >= offset {
            return vec![Contradiction::ReadAgain { partition, offset, after }];
        }
        let Some(log) = self.logs.get(&partition) else {
            return vec![Contradiction::TakenBack { partition, offset, value }];
        };
        let unseen = |(&offset, &value)| Contradiction::Unseen { partition, offset, value };
        let mut found: Vec<_> = log.range(after + 1..offset).map(unseen).collect();
        if log.get(&offset) != Some(&value) {
            found.push(Contradiction::TakenBack { partition, offset, value });
        }
        found
    }
}
