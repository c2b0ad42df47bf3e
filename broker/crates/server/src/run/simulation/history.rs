//! The operations that the clients observed, and their checks against the logs after the cluster has recovered.
//!
//! - Every acknowledged value is at its acknowledged offset.
//! - No value is in a log twice, and the values of each producer are in the order in which it sent them.
//! - Every replica knows the last batch of each idempotent producer.
//! - `read_committed` returns all values of a committed transaction and no value of an aborted one. A transaction
//!   whose commit got no response is visible either completely or not at all.
//! - Every earlier `read_committed` result is a prefix of the final one, on every replica.
//!
//! After a data loss that the ledger permits, only the first check applies to the partition, and the last two
//! checks are skipped.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinator::transaction::state::Decision;
use protocol_codec::{BrokerId, Offset, ProducerId};
use storage::{AbortedTxn, Log};

use super::ledger::{Batch, parse, read};
use super::uploads::Uploads;
use super::world::{DATA_PARTITIONS, TRANSACTION_STATE, World, name, registration};
use crate::replication::Partition;

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) acknowledged: Vec<Acknowledged>,
    pub(super) transactions: Vec<Transaction>,
    /// The partition and the values of each `read_committed` read.
    pub(super) reads: Vec<(usize, Vec<u64>)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Acknowledged {
    pub(super) partition: usize,
    pub(super) offset: Offset,
    pub(super) value: u64,
    pub(super) producer_id: ProducerId,
    pub(super) is_transactional: bool,
}

#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The partition of each value, and the value.
    pub(super) values: Vec<(usize, u64)>,
    /// `None` until the producer has sent EndTxn.
    pub(super) requested: Option<Decision>,
    /// EndTxn has succeeded.
    pub(super) is_confirmed: bool,
}

/// Returns the values that a `read_committed` consumer gets from `log`, from the start to the last stable offset.
pub(super) fn read_committed(log: &Log, uploads: &Uploads) -> Vec<u64> {
    let mut offset = log.local_log_start_offset();
    let mut visible =
        Vec::from_iter(uploads.visible.iter().copied().filter(|it| it.offset < offset));
    loop {
        let data = Partition::read(log, offset, 1 << 20, true, true).unwrap();
        let batches: Vec<Batch> = parse(data.slices.to_bytes().unwrap()).collect();
        let Some(last) = batches.last() else {
            return visible.iter().filter_map(|batch| batch.value).collect();
        };
        offset = last.next_offset;
        visible.extend(committed_batches(&batches, &data.aborted));
    }
}

/// Returns the data batches of one fetch response that a `read_committed` consumer does not skip.
pub(super) fn committed_batches(batches: &[Batch], aborted: &[AbortedTxn]) -> Vec<Batch> {
    let (mut upcoming, mut aborting) = (aborted.iter().peekable(), BTreeSet::new());
    let mut visible = Vec::new();
    for batch in batches {
        while let Some(aborted) = upcoming.next_if(|aborted| aborted.first_offset <= batch.offset) {
            aborting.insert(aborted.producer_id);
        }
        match batch.value {
            None => drop(aborting.remove(&batch.producer_id)),
            Some(_) if batch.is_transactional && aborting.contains(&batch.producer_id) => {}
            Some(_) => visible.push(*batch),
        }
    }
    visible
}

/// Checks that no value is written twice and that each producer's values increase.
fn check_order(batches: &[Batch]) -> Result<(), String> {
    let (mut seen, mut last_of_producer) = (BTreeSet::new(), BTreeMap::new());
    for batch in batches {
        let Some(value) = batch.value else { continue };
        if !seen.insert(value) {
            return Err(format!("has a duplicate of value {value} at offset {}", batch.offset));
        }
        // A transaction that is aborted after an error may have its batches in any order.
        let last = last_of_producer.insert(batch.producer_id, value);
        if !batch.is_transactional && last > Some(value) {
            return Err(format!("has value {value} after {last:?} at offset {}", batch.offset));
        }
    }
    Ok(())
}

/// Checks that a replica would recognize a retry of the last batch of each idempotent producer.
fn check_producers(node: BrokerId, log: &Log, batches: &[Batch]) -> Result<(), String> {
    let written = batches.iter().filter(|it| it.value.is_some() && !it.is_transactional);
    let last: BTreeMap<_, _> = written.map(|batch| (batch.producer_id, batch.offset)).collect();
    for (id, offset) in last {
        let known = log.producer(id).and_then(|entry| entry.last_data_offset());
        if known != Some(offset) {
            return Err(format!("on node {node} has producer {id} at {known:?}, not at {offset}"));
        }
    }
    Ok(())
}

impl History {
    /// Records a new transaction and returns its index.
    pub(super) fn begin(&mut self, transaction: Transaction) -> usize {
        self.transactions.push(transaction);
        self.transactions.len() - 1
    }

    pub(super) fn committed_transactions(&self) -> usize {
        let is_committed =
            |entry: &&Transaction| entry.is_confirmed && entry.requested == Some(Decision::Commit);
        self.transactions.iter().filter(is_committed).count()
    }

    /// `visible` has the final `read_committed` result of each data partition.
    pub(super) fn check_transactions(&self, visible: &[Vec<u64>]) -> Result<(), String> {
        for transaction in &self.transactions {
            let position = |(partition, value): &(usize, u64)| {
                Some((*partition, visible[*partition].iter().position(|entry| entry == value)?))
            };
            let found: Vec<(usize, usize)> =
                transaction.values.iter().filter_map(position).collect();
            let is_ordered = found.is_sorted_by(|a, b| a.0 != b.0 || a.1 < b.1);
            let is_whole = found.len() == transaction.values.len() && is_ordered;
            let is_correct = match (transaction.requested, transaction.is_confirmed) {
                (Some(Decision::Commit), true) => is_whole,
                (Some(Decision::Commit), false) => is_whole || found.is_empty(),
                (Some(Decision::Abort) | None, _) => found.is_empty(),
            };
            if !is_correct {
                return Err(format!(
                    "read_committed returns {} values of {transaction:?}",
                    found.len()
                ));
            }
        }
        for (partition, values) in &self.reads {
            if !visible[*partition].starts_with(values) {
                let (name, last) = (name(*partition), &visible[*partition]);
                return Err(format!(
                    "read_committed of {name} returned {values:?}, and later {last:?}"
                ));
            }
        }
        Ok(())
    }
}

impl World {
    pub(super) fn check_history(&self) -> Result<(), String> {
        let mut visible = Vec::new();
        for partition in DATA_PARTITIONS.into_iter().filter(|entry| !self.needs_operator(*entry)) {
            let values = self.check_partition(partition);
            visible.push(values.map_err(|violation| format!("{} {violation}", name(partition)))?);
        }
        if self.transactions_are_intact() {
            self.history.borrow().check_transactions(&visible)?;
        }
        Ok(())
    }

    /// Checks the replicas of a data partition, and returns their `read_committed` values.
    fn check_partition(&self, partition: usize) -> Result<Vec<u64>, String> {
        let image = self.controller.image();
        let ledger = self.ledgers[partition].borrow();
        let knows_producers = !ledger.has_lost_data && !self.scenario.deletes_records;
        let mut views = Vec::new();
        for node in &registration(&image, partition).unwrap().replicas {
            let log = self.serving(node.0 as usize).unwrap().log(partition).unwrap();
            let batches = read(&log, &ledger.uploads, Offset::ZERO, log.log_end_offset());
            if knows_producers {
                check_producers(*node, &log, &batches)?;
            }
            views.push((batches, read_committed(&log, &ledger.uploads)));
        }
        let (batches, visible) = views.pop().unwrap();
        if views.iter().any(|other| other.0 != batches) {
            return Err("has replicas with different batches".to_owned());
        }
        if let Some((_, other)) = views.iter().find(|other| other.1 != visible) {
            return Err(format!("has the read_committed results {visible:?} and {other:?}"));
        }
        // A coordinator that has lost its state may give out the same producer epoch twice.
        let may_reuse_epochs = self.ledgers[TRANSACTION_STATE].borrow().has_lost_data;
        for entry in
            self.history.borrow().acknowledged.iter().filter(|entry| entry.partition == partition)
        {
            let is_match = |batch: &Batch| {
                (batch.offset, batch.value, batch.producer_id)
                    == (entry.offset, Some(entry.value), entry.producer_id)
            };
            let is_exempt = ledger.may_lose(entry.offset, entry.value)
                || entry.is_transactional && may_reuse_epochs;
            if !batches.iter().any(is_match) && !is_exempt {
                return Err(format!("has lost {entry:?}"));
            }
        }
        if knows_producers {
            check_order(&batches)?;
        }
        Ok(visible)
    }
}
