//! The durability check: every batch that any replica has had below its high watermark stays in the log.
//!
//! That includes every batch that was acknowledged or that a consumer could read. After each step:
//!
//! - below its high watermark, each replica has the same batches as the ledger;
//! - the current leader has every batch of the ledger.
//!
//! A replica has the batches below its local start offset if they are in tiered storage.
//!
//! A batch is exempt in two cases only:
//!
//! 1. Two machines have lost that very batch, by a power failure before its fsync or with their disks.
//! 2. The only member of the ISR and the ELRs has lost its disk, and no other machine had the batch. If that member is
//!    restored from a backup, copies outside the ISR do not count: it looks as if it had only restarted.
//!
//! A tiered topic with unclean elections may lose any batch that is not uploaded. An uploaded batch is never exempt.
//!
//! A loss stops counting once the batch is replicated again: the machine has registered again, the ISR has
//! at least two members, and all of them have the batch.

use std::collections::BTreeMap;

use bytes::Bytes;
use controller::MetadataImage;
use protocol_codec::records::split_batches;
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId};
use storage::{Log, TopicPartition};

use super::machine::Stop;
use super::process::{Process, incarnation_id};
use super::uploads::Uploads;
use super::world::{PARTITIONS, SCHEDULE_PARTITIONS, World, name, registration};
use crate::replication::Partition;

/// The batches of each partition on one machine, in offset order.
pub(super) type Contents = [Vec<Batch>; PARTITIONS.len()];

/// Identifies a batch in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Batch {
    pub(super) offset: Offset,
    pub(super) next_offset: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    crc: u32,
    pub(super) producer_id: ProducerId,
    pub(super) is_transactional: bool,
    /// The value that a client wrote. `None` for markers and for the coordinator's records.
    pub(super) value: Option<u64>,
}

/// The committed batches of one partition.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) committed: Vec<Batch>,
    pub(super) uploads: Uploads,
    /// An exempt batch has really disappeared from the partition.
    pub(super) has_lost_data: bool,
    /// Every batch that is not in tiered storage is exempt.
    elects_uncleanly: bool,
    losses: BTreeMap<Batch, Loss>,
    /// Counts how often `committed` was shortened.
    rewinds: usize,
}

/// The faults that have destroyed copies of one batch.
#[derive(Debug, Default)]
struct Loss {
    by_node: BTreeMap<usize, LostCopy>,
    /// The second case of the module documentation applies.
    is_lost_with_sole_member: bool,
}

#[derive(Clone, Copy, Debug)]
struct LostCopy {
    /// The process that started after the fault.
    incarnation: u64,
    /// The fault restored a backup, or wiped the last copy of the batch.
    is_irrecoverable: bool,
}

/// How many batches of the ledger a replica is known to have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    rewinds: usize,
    matched: usize,
}

/// Returns the whole batches at the start of `bytes`.
pub(super) fn parse(bytes: Bytes) -> impl Iterator<Item = Batch> {
    split_batches(bytes).map_while(Result::ok).map(|batch| {
        let header = batch.header();
        let is_data = header.has_producer_id() && !header.attributes.is_control();
        let value = is_data.then(|| {
            let records = batch.view().plain_records(1 << 20).unwrap();
            let record = records.iter().next().unwrap().unwrap();
            u64::from_be_bytes(record.value.unwrap().try_into().unwrap())
        });
        Batch {
            offset: Offset(header.base_offset),
            next_offset: Offset(header.next_offset()),
            leader_epoch: LeaderEpoch(header.partition_leader_epoch),
            crc: header.crc,
            producer_id: ProducerId(header.producer_id),
            is_transactional: header.attributes.is_transactional(),
            value,
        }
    })
}

/// Returns the batches of `log` from offset `from` up to offset `to`.
pub(super) fn read(log: &Log, uploads: &Uploads, from: Offset, to: Offset) -> Vec<Batch> {
    let remote = uploads.below_local_start(log).iter().copied();
    let mut batches: Vec<Batch> = remote.filter(|it| (from..to).contains(&it.offset)).collect();
    let mut from = from.max(log.local_log_start_offset());
    while from < to {
        batches.extend(parse(log.read(from, 1 << 20, to, true).unwrap().to_bytes().unwrap()));
        let next = batches.last().map_or(from, |batch| batch.next_offset);
        assert!(next > from, "{} has no batch at offset {from}", log.topic_partition());
        from = next;
    }
    batches
}

fn holds(batches: &[Batch], batch: &Batch) -> bool {
    batches.binary_search(batch).is_ok()
}

impl Loss {
    fn is_exempt(&self) -> bool {
        self.by_node.len() >= 2 || self.is_lost_with_sole_member
    }
}

impl LostCopy {
    /// Returns whether the node has registered with the controller since the fault.
    fn is_noticed(self, node: usize, image: &MetadataImage) -> bool {
        let broker = image.brokers.get(BrokerId(node as i32));
        broker.is_some_and(|broker| broker.incarnation_id >= incarnation_id(self.incarnation))
    }
}

impl Ledger {
    pub(super) fn new(elects_uncleanly: bool) -> Self {
        Self { elects_uncleanly, ..Self::default() }
    }

    fn is_exempt(&self, batch: &Batch) -> bool {
        self.elects_uncleanly || self.losses.get(batch).is_some_and(Loss::is_exempt)
    }

    /// Returns whether the guarantee permits the loss of any batch.
    pub(super) fn permits_loss(&self) -> bool {
        self.has_lost_data || self.elects_uncleanly || self.losses.values().any(Loss::is_exempt)
    }

    /// Returns whether the guarantee permits the loss of `value` at `offset`.
    pub(super) fn may_lose(&self, offset: Offset, value: u64) -> bool {
        let is_match = |batch: &Batch| (batch.offset, batch.value) == (offset, Some(value));
        self.elects_uncleanly && self.has_lost_data
            || self.losses.iter().any(|(batch, loss)| is_match(batch) && loss.is_exempt())
    }

    /// Removes the batches from `index` on. Fails if one of them is not exempt.
    fn rewind(&mut self, index: usize) -> Result<(), String> {
        if let Some(batch) = self.uploads.batches.get(index) {
            return Err(format!("lacks the uploaded {batch:?}"));
        }
        if let Some(batch) = self.committed[index..].iter().find(|batch| !self.is_exempt(batch)) {
            let losers = self.losses.get(batch).map(|loss| Vec::from_iter(loss.by_node.keys()));
            return Err(format!(
                "lacks the committed {batch:?}; faults took it from nodes {losers:?}"
            ));
        }
        tracing::info!("A permitted data loss begins at {:?}", self.committed[index]);
        self.committed.truncate(index);
        self.rewinds += 1;
        self.has_lost_data = true;
        Ok(())
    }

    fn check_leader(&mut self, log: &Log) -> Result<(), String> {
        let Some(last) = self.committed.last() else { return Ok(()) };
        let end = log.log_end_offset();
        // The contents are compared when the high watermark passes them.
        if end >= last.next_offset && log.epoch_for_offset(last.offset) == Some(last.leader_epoch) {
            return Ok(());
        }
        let batches = read(log, &self.uploads, Offset::ZERO, end);
        let missing = self.committed.iter().position(|batch| !holds(&batches, batch));
        missing.map_or(Ok(()), |index| self.rewind(index))
    }

    /// Compares the log below its high watermark with the ledger, and appends newly committed batches.
    fn check_committed(&mut self, log: &Log, cursor: Cursor) -> Result<Cursor, String> {
        let high_watermark = log.high_watermark();
        let end_of = |count: usize| {
            self.committed[..count].last().map_or(Offset::ZERO, |last| last.next_offset)
        };
        let is_valid = cursor.rewinds == self.rewinds && end_of(cursor.matched) <= high_watermark;
        let mut matched = if is_valid { cursor.matched } else { 0 };
        for batch in read(log, &self.uploads, end_of(matched), high_watermark) {
            match self.committed.get(matched) {
                Some(known) if *known == batch => {}
                Some(_) if self.is_exempt(&batch) => {
                    // This replica has kept a batch that the partition has lost, and has yet to truncate.
                    self.has_lost_data = true;
                    break;
                }
                Some(_) => {
                    self.rewind(matched)
                        .map_err(|lacks| format!("has committed {batch:?} and {lacks}"))?;
                    self.committed.push(batch);
                }
                None => self.committed.push(batch),
            }
            matched += 1;
        }
        Ok(Cursor { rewinds: self.rewinds, matched })
    }
}

impl World {
    pub(super) fn check_replica(
        &self,
        process: &Process,
        partition: usize,
        replica: &Partition,
        log: &Log,
    ) {
        let is_current_leader = replica.is_leader()
            && registration(&self.controller.image(), partition)
                .is_some_and(|state| state.leader_epoch == replica.leadership().epoch);
        if SCHEDULE_PARTITIONS.contains(&partition) {
            return self.note_scheduled(partition, log, is_current_leader);
        }
        let (mut ledger, cursor) =
            (self.ledgers[partition].borrow_mut(), &process.cursors[partition]);
        let checked = if is_current_leader { ledger.check_leader(log) } else { Ok(()) };
        match checked.and_then(|()| ledger.check_committed(log, cursor.get())) {
            Ok(next) => cursor.set(next),
            Err(violation) => {
                let role = if is_current_leader { "leader" } else { "replica" };
                self.fail(format!("{role} {} of {} {violation}", process.node, name(partition)));
            }
        }
    }

    /// Returns the batches that a machine holds now, on its disk or in its page cache.
    pub(super) fn contents(&self, node: usize) -> Contents {
        std::array::from_fn(|partition| self.batches_on(node, partition))
    }

    fn batches_on(&self, node: usize, partition: usize) -> Vec<Batch> {
        if SCHEDULE_PARTITIONS.contains(&partition) {
            return Vec::new();
        }
        let machine = self.machines[node].borrow();
        let Some(process) = &machine.process else {
            return machine.last_contents[partition].clone();
        };
        let (topic, number) = PARTITIONS[partition];
        let log = process.logs.get(&TopicPartition::new(topic, number));
        let uploads = &self.ledgers[partition].borrow().uploads;
        log.map_or_else(Vec::new, |log| read(&log, uploads, Offset::ZERO, log.log_end_offset()))
    }

    /// Records which batches a fault has removed from `node`. `before` is the node's contents before the fault.
    pub(super) fn note_loss(&self, node: usize, how: Stop, before: &Contents) {
        let incarnation = self.machines[node].borrow().process.as_ref().unwrap().incarnation;
        for (partition, before) in before.iter().enumerate() {
            let on = |node| self.batches_on(node, partition);
            let now: Vec<Vec<Batch>> = (0..self.scenario.nodes).map(on).collect();
            let mut lost = before.iter().filter(|batch| !holds(&now[node], batch)).peekable();
            if let Some(first) = lost.peek() {
                tracing::info!(
                    "Node {node} has lost {} from offset {}",
                    name(partition),
                    first.offset
                );
            }
            for batch in lost {
                let is_last_copy = !now.iter().any(|batches| holds(batches, batch));
                let is_irrecoverable = how == Stop::Restore || how == Stop::Wipe && is_last_copy;
                let losses = &mut self.ledgers[partition].borrow_mut().losses;
                let loss = losses.entry(*batch).or_default();
                loss.by_node.insert(node, LostCopy { incarnation, is_irrecoverable });
            }
            self.review_losses(partition);
        }
    }

    /// Updates the exemptions after a fault or after a change of the partition's metadata.
    pub(super) fn review_losses(&self, partition: usize) {
        let image = self.controller.image();
        let has_losses = !self.ledgers[partition].borrow().losses.is_empty();
        let Some(state) = registration(&image, partition).filter(|_| has_losses) else { return };
        let on = |node: &BrokerId| self.batches_on(node.0 as usize, partition);
        let isr: Vec<Vec<Batch>> = state.isr.iter().map(on).collect();
        let mut ledger = self.ledgers[partition].borrow_mut();
        let members = [&state.isr[..], &state.eligible_leader_replicas, &state.last_known_elr];
        if let [sole] = members.concat()[..] {
            // A request that the node sent before the fault can make it the only member afterwards.
            let node = sole.0 as usize;
            for loss in ledger.losses.values_mut() {
                let copy = loss.by_node.get(&node).filter(|copy| copy.is_irrecoverable);
                loss.is_lost_with_sole_member |=
                    copy.is_some_and(|copy| !copy.is_noticed(node, &image));
            }
        }
        if state.isr.len() >= 2 {
            ledger.losses.retain(|batch, loss| {
                let is_noticed =
                    loss.by_node.iter().all(|(node, copy)| copy.is_noticed(*node, &image));
                !(is_noticed && isr.iter().all(|member| holds(member, batch)))
            });
        }
    }
}
