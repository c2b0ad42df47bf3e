//! Everything that clients have written and seen, and the deletions that the operator has requested.
//!
//! A record is committed once it has been acknowledged or read from any replica. From then on, its offset must never hold
//! anything else, and it must never appear at another offset.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use protocol_codec::Uuid;

use super::plan::{Feature, Plan};
use super::report::fail;
use super::topics::{PartitionId, Topic};
use crate::kernel::{self, MachineId};

/// The error of a time that brokers exchange over the network.
const CLOCK_TOLERANCE_MS: i64 = 2_000;

/// An index into [`Ledger::records`]. Each record carries it in a header.
pub(super) type RecordId = usize;

/// An index into [`Ledger::transactions`].
pub(super) type TransactionId = usize;

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) key: Option<u32>,
    pub(super) is_tombstone: bool,
    pub(super) timestamp_ms: i64,
    pub(super) producer_id: i64,
    pub(super) transaction: Option<TransactionId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The producer has not requested a commit.
    Open,
    /// The producer has requested a commit, and no client has seen the result.
    Unknown,
    Committed,
    Aborted,
}

/// The content of an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Record(RecordId),
    Marker {
        producer_id: i64,
        is_commit: bool,
    },
    /// A record that a broker has written, such as the progress of a schedule topic.
    Internal,
}

#[derive(Default)]
pub(super) struct Partition {
    pub(super) entries: BTreeMap<i64, Entry>,
    pub(super) offsets: BTreeMap<RecordId, i64>,
    /// The highest high watermark that a replica has reported.
    high_watermark: i64,
    /// The last acknowledged sequence number of each idempotent producer.
    pub(super) sequences: BTreeMap<i64, i32>,
    /// The first replicas. It is empty once one of them has lost data or been replaced, and may have skipped uploaded records.
    pub(super) original_replicas: Option<Vec<MachineId>>,
}

/// Requests name a topic and can arrive late, so these apply to all its incarnations.
#[derive(Default)]
pub(super) struct Deletions {
    /// The highest offset of DeleteRecords, by partition.
    pub(super) before: BTreeMap<i32, i64>,
    pub(super) shortest_retention_ms: Option<i64>,
    pub(super) was_tiering_disabled: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// When the operator first requested each additional partition of the plain topic.
    pub(super) added_partitions: BTreeMap<i32, Duration>,
    pub(super) records: Vec<Record>,
    pub(super) transactions: Vec<Outcome>,
    pub(super) partitions: BTreeMap<PartitionId, Partition>,
    pub(super) deletions: BTreeMap<Topic, Deletions>,
    pub(super) deleted_topics: BTreeSet<Uuid>,
    /// The producers whose aborted records a repair may copy, because the source has committed them.
    pub(super) repaired_producers: BTreeSet<i64>,
    permits_loss: bool,
    has_local_retention: bool,
    is_mirrored: bool,
}

impl Ledger {
    pub(super) fn new(plan: &Plan) -> Self {
        let permits_loss = plan.has(Feature::DataLoss);
        let has_local_retention = plan.local_retention_ms >= 0;
        let is_mirrored = plan.has(Feature::Mirroring);
        Self { permits_loss, has_local_retention, is_mirrored, ..Self::default() }
    }

    pub(super) fn violation(&self, reason: impl Display) {
        if !self.permits_loss {
            fail(reason);
        }
    }

    pub(super) fn partition(&mut self, id: PartitionId) -> &mut Partition {
        self.partitions.entry(id).or_default()
    }

    /// Returns the offset after the last committed entry.
    pub(super) fn end_offset(&self, id: PartitionId) -> i64 {
        let last = self.partitions.get(&id).and_then(|it| it.entries.last_key_value());
        last.map_or(0, |(offset, _)| offset + 1)
    }

    /// Returns the highest offset that any response has shown to be a high watermark.
    pub(super) fn high_watermark(&self, id: PartitionId) -> i64 {
        self.end_offset(id).max(self.partitions.get(&id).map_or(0, |it| it.high_watermark))
    }

    pub(super) fn observe_high_watermark(&mut self, id: PartitionId, offset: i64) {
        let partition = self.partition(id);
        partition.high_watermark = partition.high_watermark.max(offset);
    }

    /// Notes that `broker` has acknowledged or returned `entry`.
    pub(super) fn commit(&mut self, id: PartitionId, offset: i64, entry: Entry, broker: MachineId) {
        if let Some(earlier) =
            self.partition(id).entries.insert(offset, entry).filter(|it| *it != entry)
        {
            self.violation(format!(
                "{id} has {entry:?} at offset {offset} on broker {broker}, but had {earlier:?}"
            ));
        }
        // As in Kafka, a replica that lacks the first copy may not recognize a retry.
        if let Entry::Record(record) = entry
            && let Some(other) = self.partition(id).offsets.insert(record, offset)
            && other != offset
            && !self.may_be_deleted(id, other.min(offset))
        {
            self.violation(format!(
                "{id} has {entry:?} twice, at the offsets {other} and {offset}"
            ));
        }
    }

    /// Notes that `witness` has seen the outcome of a transaction.
    pub(super) fn decide(&mut self, id: TransactionId, is_committed: bool, witness: impl Display) {
        let new = if is_committed { Outcome::Committed } else { Outcome::Aborted };
        let old = std::mem::replace(&mut self.transactions[id], new);
        if old != new && old != Outcome::Unknown && (old, new) != (Outcome::Open, Outcome::Aborted)
        {
            self.violation(format!(
                "transaction {id} is {new:?} according to {witness}, but was {old:?}"
            ));
        }
    }

    /// Allows the transactions of `producers` to appear again as the copies of a repair.
    pub(super) fn expect_repair(&mut self, producers: BTreeSet<i64>) {
        let is_repaired = |record: &Record| producers.contains(&record.producer_id);
        for record in self.records.iter().filter(|it| is_repaired(it)) {
            if let Some(id) = record.transaction {
                self.transactions[id] = Outcome::Unknown;
            }
        }
        for partition in self.partitions.values_mut() {
            partition.offsets.retain(|record, _| !is_repaired(&self.records[*record]));
        }
        self.repaired_producers = producers;
    }

    /// Returns the outcome of a record's transaction. Other records count as committed.
    pub(super) fn outcome(&self, record: RecordId) -> Outcome {
        self.records[record].transaction.map_or(Outcome::Committed, |id| self.transactions[id])
    }

    pub(super) fn observe_replicas(&mut self, id: PartitionId, replicas: &[MachineId]) {
        let original =
            self.partition(id).original_replicas.get_or_insert_with(|| replicas.to_vec());
        if !replicas.iter().all(|replica| original.contains(replica)) {
            original.clear();
        }
    }

    /// Notes that a broker may have lost its local copies of uploaded records.
    pub(super) fn discount_replicas_of(&mut self, broker: MachineId) {
        let originals = self.partitions.values_mut().filter_map(|it| it.original_replicas.as_mut());
        originals.filter(|replicas| replicas.contains(&broker)).for_each(Vec::clear);
    }

    /// Returns whether the operator has requested to disable tiering, which deletes the uploaded records.
    pub(super) fn was_tiering_disabled(&self, topic: Topic) -> bool {
        self.deletions.get(&topic).is_some_and(|deletions| deletions.was_tiering_disabled)
    }

    /// Returns whether a request or retention by the true time allows the log to start after `offset`.
    pub(super) fn may_be_deleted(&self, id: PartitionId, offset: i64) -> bool {
        let partition = &self.partitions[&id];
        let Some(Entry::Record(record)) = partition.entries.get(&offset) else { return true };
        let Some(deletions) = self.deletions.get(&id.topic) else { return false };
        let age_ms = kernel::true_time_ms() - self.records[*record].timestamp_ms;
        let is_local = !self.has_local_retention
            && partition.original_replicas.as_ref().is_some_and(|it| !it.is_empty());
        deletions.before.get(&id.index).is_some_and(|before| offset < *before)
            || deletions.shortest_retention_ms.is_some_and(|ms| age_ms + CLOCK_TOLERANCE_MS > ms)
            || deletions.was_tiering_disabled && !is_local
    }

    /// Returns whether a log may lack the offsets just before `offset`. A mirror skips those that its source has deleted.
    pub(super) fn may_have_gap(&self, id: PartitionId, offset: i64) -> bool {
        let before = self.deletions.get(&id.topic).and_then(|it| it.before.get(&id.index));
        id.topic.is_compacted() || self.is_mirrored && before.is_some_and(|it| offset <= *it)
    }

    /// Checks that all records below `start` may be deleted. The audit checks compacted topics by key instead.
    pub(super) fn check_start(
        &self,
        id: PartitionId,
        start: i64,
        broker: MachineId,
    ) -> Result<(), String> {
        let Some(partition) = self.partitions.get(&id).filter(|_| !id.topic.is_compacted()) else {
            return Ok(());
        };
        match partition
            .entries
            .range(..start)
            .find(|(offset, _)| !self.may_be_deleted(id, **offset))
        {
            Some((offset, _)) => Err(format!(
                "{id} starts at {start} on broker {broker}, but offset {offset} must be kept"
            )),
            None => Ok(()),
        }
    }
}
