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
pub struct RecordId {
    pub producer: u32,
    pub number: u64,
}

/// A record and its partition.
pub type SentRecord = (i32, RecordId);

/// An event that a client observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// A producer's record was acknowledged at this offset. In a transaction, this counts only after the commit.
    Acknowledged { partition: i32, offset: i64, value: RecordId },
    /// A consumer that started at the beginning and never seeks received this record.
    Read { partition: i32, offset: i64, value: RecordId },
    /// A group member saw this committed offset.
    Committed { partition: i32, offset: i64 },
    /// The transaction with these records was aborted, or its commit was never requested.
    Aborted(Vec<SentRecord>),
    /// The commit of these records was requested, but its outcome is unknown.
    Undecided(Vec<SentRecord>),
}

/// The final committed records of each partition, by offset.
pub type Logs = BTreeMap<i32, BTreeMap<i64, RecordId>>;

/// A violation of the consistency guarantees.
#[derive(Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// An acknowledged record is missing.
    Lost { partition: i32, offset: i64, value: RecordId },
    /// An acknowledged record is at a different offset.
    Moved { partition: i32, offset: i64, value: RecordId, found: i64 },
    /// A record appears twice.
    Duplicated { partition: i32, value: RecordId, offsets: [i64; 2] },
    /// A producer's records are not in the order in which it sent them.
    Reordered { partition: i32, offset: i64, before: RecordId, value: RecordId },
    /// A consumer received a record that is not in the final log.
    PhantomRead { partition: i32, offset: i64, value: RecordId },
    /// A consumer skipped a record.
    Skipped { partition: i32, offset: i64, value: RecordId },
    /// A consumer received an offset again.
    ReadAgain { partition: i32, offset: i64, after: i64 },
    /// A group's committed offset decreased.
    CommitWentBack { partition: i32, offset: i64, after: i64 },
    /// A record of an aborted transaction is visible.
    NotAborted { partition: i32, value: RecordId },
    /// One record of a transaction is visible and another is missing.
    Torn { present: SentRecord, missing: SentRecord },
    /// The copier committed this record's offset, but the record is not in the copy.
    NotCopied { partition: i32, value: RecordId },
    /// The copy has a record that is not in the source.
    NotInSource { partition: i32, value: RecordId },
}

/// Returns all anomalies between the clients' observations, one list per client, and the final logs.
#[must_use]
pub fn find_anomalies(clients: &[Vec<Observation>], logs: &Logs) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let mut offsets: HashMap<SentRecord, i64> = HashMap::new();
    for (partition, log) in logs {
        check_log(*partition, log, &mut offsets, &mut found);
    }
    for history in clients {
        let mut client = ClientChecker {
            logs,
            offsets: &offsets,
            read: HashMap::new(),
            committed: HashMap::new(),
        };
        found.extend(history.iter().flat_map(|event| client.check(event)));
    }
    found
}

/// Returns all anomalies of a finished copy, which must have each record once and in its producer's order.
#[must_use]
pub fn find_copy_anomalies(logs: &Logs, copy: &Logs) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let [mut offsets, mut copies] = [HashMap::new(), HashMap::new()];
    for (partition, log) in logs {
        check_log(*partition, log, &mut offsets, &mut Vec::new());
    }
    for (partition, log) in copy {
        check_log(*partition, log, &mut copies, &mut found);
    }
    let lacks = |of: &HashMap<SentRecord, i64>, all: &HashMap<SentRecord, i64>| {
        let mut lacking: Vec<SentRecord> =
            all.keys().filter(|sent| !of.contains_key(sent)).copied().collect();
        lacking.sort_unstable();
        lacking
    };
    let not_copied = lacks(&copies, &offsets).into_iter();
    found.extend(not_copied.map(|(partition, value)| Anomaly::NotCopied { partition, value }));
    let extra = lacks(&offsets, &copies).into_iter();
    found.extend(extra.map(|(partition, value)| Anomaly::NotInSource { partition, value }));
    found
}

/// Checks a log for duplicates and reordering, and records each value's first offset in `offsets`.
fn check_log(
    partition: i32,
    log: &BTreeMap<i64, RecordId>,
    offsets: &mut HashMap<SentRecord, i64>,
    found: &mut Vec<Anomaly>,
) {
    let mut newest: HashMap<u32, RecordId> = HashMap::new();
    for (&offset, &value) in log {
        if let Some(&first) = offsets.get(&(partition, value)) {
            found.push(Anomaly::Duplicated { partition, value, offsets: [first, offset] });
            continue;
        }
        offsets.insert((partition, value), offset);
        if let Some(before) = newest.insert(value.producer, value).filter(|before| *before > value)
        {
            found.push(Anomaly::Reordered { partition, offset, before, value });
        }
    }
}

/// The state of checking one client's observations.
struct ClientChecker<'a> {
    logs: &'a Logs,
    offsets: &'a HashMap<SentRecord, i64>,
    /// The last offset read from each partition.
    read: HashMap<i32, i64>,
    /// The last committed offset seen for each partition.
    committed: HashMap<i32, i64>,
}

impl ClientChecker<'_> {
    fn check(&mut self, event: &Observation) -> Vec<Anomaly> {
        match *event {
            Observation::Acknowledged { partition, offset, value } => {
                match self.offsets.get(&(partition, value)) {
                    None => vec![Anomaly::Lost { partition, offset, value }],
                    // The acknowledgement of a duplicate has no offset.
                    Some(&found) if offset >= 0 && found != offset => {
                        vec![Anomaly::Moved { partition, offset, value, found }]
                    }
                    Some(_) => Vec::new(),
                }
            }
            Observation::Read { partition, offset, value } => {
                self.check_read(partition, offset, value)
            }
            Observation::Committed { partition, offset } => {
                let after =
                    self.committed.insert(partition, offset).filter(|after| *after > offset);
                let went_back = |after| Anomaly::CommitWentBack { partition, offset, after };
                after.map(went_back).into_iter().collect()
            }
            Observation::Aborted(ref records) => {
                let present = records.iter().filter(|sent| self.offsets.contains_key(sent));
                let not_aborted =
                    |&(partition, value): &SentRecord| Anomaly::NotAborted { partition, value };
                present.map(not_aborted).collect()
            }
            Observation::Undecided(ref records) => {
                let find = |is_present| {
                    let mut records = records.iter();
                    records.find(|sent| self.offsets.contains_key(sent) == is_present).copied()
                };
                let torn = find(true).zip(find(false));
                torn.map(|(present, missing)| Anomaly::Torn { present, missing })
                    .into_iter()
                    .collect()
            }
        }
    }

    fn check_read(&mut self, partition: i32, offset: i64, value: RecordId) -> Vec<Anomaly> {
        let after = self.read.insert(partition, offset).unwrap_or(-1);
        if after >= offset {
            return vec![Anomaly::ReadAgain { partition, offset, after }];
        }
        let Some(log) = self.logs.get(&partition) else {
            return vec![Anomaly::PhantomRead { partition, offset, value }];
        };
        let skipped = |(&offset, &value)| Anomaly::Skipped { partition, offset, value };
        let mut found: Vec<_> = log.range(after + 1..offset).map(skipped).collect();
        if log.get(&offset) != Some(&value) {
            found.push(Anomaly::PhantomRead { partition, offset, value });
        }
        found
    }
}
