//! Two replicas of one compacted partition, and a model of everything that was written to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::MetadataRecord;
use controller::image::topics::PartitionRegistration;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{Batch, BatchBuilder, Compression, ValidatedBatch, split_batches};
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId};
use storage::producer_state::{ProducerStateManager, snapshot};
use storage::remote::{Footer, RemoteSegment};
use storage::{
    AbortedTxn, CleanerClock, CommitLimit, EndTransaction, Log, RequiredAcks, TransactionVersion,
    truncation,
};
use tokio::time::sleep;

use crate::Tier;
use crate::testing::TestBroker;

/// A key and its value, which is `None` in a tombstone.
pub(super) type Record = (String, Option<String>);

struct FixedClock(i64);

impl CleanerClock for FixedClock {
    fn wall_ms(&self) -> i64 {
        self.0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

pub(super) struct Replicas {
    pub(super) broker: TestBroker,
    pub(super) tiers: [Arc<Tier>; 2],
    /// The index of the leader in `tiers`.
    pub(super) leader: usize,
    epoch: LeaderEpoch,
    /// The records that were written outside of a transaction, or in one that has committed.
    committed: BTreeMap<Offset, Record>,
    /// The records of each producer's open transaction.
    pub(super) open: BTreeMap<i64, Vec<(Offset, Record)>>,
    sequences: BTreeMap<i64, i32>,
}

impl Replicas {
    /// Starts two brokers with `configs`, and a compacted, tiered topic with `topic_configs`.
    pub(super) async fn start(configs: &[&str], topic_configs: &[(&str, &str)]) -> Self {
        let configs = [&["log.cleaner.backoff.ms=1000"], configs].concat();
        let broker = TestBroker::start(1, &configs).await;
        broker.configure(&[("cleanup.policy", "compact"), ("retention.ms", "-1")]);
        broker.configure(topic_configs);
        let mut replicas = Self {
            tiers: [broker.tier.clone(), broker.add_node(BrokerId(2))],
            broker,
            leader: 0,
            epoch: LeaderEpoch(0),
            committed: BTreeMap::new(),
            open: BTreeMap::new(),
            sequences: BTreeMap::new(),
        };
        replicas.elect(0);
        replicas
    }

    pub(super) fn log(&self, node: usize) -> Arc<Log> {
        self.tiers[node].logs().get(self.broker.log(0).topic_partition()).unwrap()
    }

    /// Makes `node` the leader in a new epoch.
    pub(super) fn elect(&mut self, node: usize) {
        self.leader = node;
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        self.log(1 - node).become_follower(self.epoch);
        self.log(node).become_leader(self.epoch);
        let image = self.broker.tier.image();
        let topic_id = self.broker.key(0).0;
        let old = image.topics.by_id(&topic_id).unwrap().partition(0).unwrap();
        let replicas = vec![BrokerId(1), BrokerId(2)];
        let registration = PartitionRegistration {
            leader: Some(replicas[node]),
            leader_epoch: self.epoch,
            partition_epoch: old.partition_epoch + 1,
            directories: vec![old.directories[0]; 2],
            isr: replicas.clone(),
            replicas,
            ..PartitionRegistration::clone(old)
        };
        let record = MetadataRecord::Partition { topic_id, partition_id: 0, registration };
        self.broker.controller.append(&[record]);
        self.replicate();
    }

    /// Elects the other replica after both have lost the records that are not in the bucket.
    pub(super) fn elect_uncleanly(&mut self) {
        let end_offset = self.broker.pointer(0).end_offset;
        let epochs = self.broker.manifest(0).epochs;
        for log in [self.log(0), self.log(1)] {
            log.become_follower(self.epoch);
            let epoch = self.epoch;
            let epochs = epochs.clone();
            let producers = snapshot::encode(&ProducerStateManager::new());
            log.run_job(move |log| {
                truncation::reset(log, end_offset, &epochs, Some(&producers), epoch)
            })
            .unwrap()
            .unwrap();
        }
        self.committed.retain(|offset, _| *offset < end_offset);
        self.elect(1 - self.leader);
    }

    /// Empties the follower's log and fetches it again, like a new replica.
    pub(super) fn refetch(&self) {
        let epoch = self.epoch;
        let follower = self.log(1 - self.leader);
        follower
            .run_job(move |log| truncation::restart_copy(log, Offset::ZERO, Offset::ZERO, epoch))
            .unwrap()
            .unwrap();
        self.replicate();
    }

    fn replicate(&self) {
        let leader = self.log(self.leader);
        let follower = self.log(1 - self.leader);
        let from = follower.log_end_offset();
        let end = leader.log_end_offset();
        if from < end {
            let bytes = leader.read(from, usize::MAX, end, true).unwrap().to_bytes().unwrap();
            follower.append_as_follower(&bytes, self.epoch, self.broker.tier.wall_ms()).unwrap();
        }
        leader.set_committed(CommitLimit::UpTo(end));
        follower.set_committed(CommitLimit::UpTo(end));
    }

    /// Appends one batch, in the transaction of `producer` if there is one.
    pub(super) fn write(
        &mut self,
        producer: Option<i64>,
        codec: Compression,
        records: Vec<Record>,
    ) {
        let log = self.log(self.leader);
        let now_ms = self.broker.tier.wall_ms();
        let mut builder = BatchBuilder::new().compression(codec, None);
        if let Some(id) = producer {
            let sequence = self.sequences.entry(id).or_default();
            builder = builder.producer(id, 0, *sequence).transactional(true);
            *sequence += records.len() as i32;
        }
        for (key, value) in &records {
            let value = value.as_deref().map(str::as_bytes);
            builder.append(now_ms, Some(key.as_bytes()), value, &[]).unwrap();
        }
        let numbered = (log.log_end_offset().0..).map(Offset).zip(records);
        let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
        log.append_as_leader(&batch, self.epoch, RequiredAcks::Leader, now_ms).unwrap();
        match producer {
            Some(id) => self.open.entry(id).or_default().extend(numbered),
            None => self.committed.extend(numbered),
        }
        self.replicate();
    }

    /// Appends one uncompressed record.
    pub(super) fn put(&mut self, producer: Option<i64>, key: &str, value: Option<&str>) {
        self.write(producer, Compression::None, vec![(key.to_owned(), value.map(str::to_owned))]);
    }

    /// Appends the first record of an idempotent producer.
    pub(super) fn put_idempotent(&mut self, producer: i64, key: &str) {
        let log = self.log(self.leader);
        let now_ms = self.broker.tier.wall_ms();
        let mut builder = BatchBuilder::new().producer(producer, 0, 0);
        builder.append(now_ms, Some(key.as_bytes()), Some(key.as_bytes()), &[]).unwrap();
        let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
        self.committed.extend([(log.log_end_offset(), (key.to_owned(), Some(key.to_owned())))]);
        log.append_as_leader(&batch, self.epoch, RequiredAcks::Leader, now_ms).unwrap();
        self.replicate();
    }

    /// Ends the transaction of `producer`, if it has one.
    pub(super) fn end_transaction(&mut self, producer: i64, committed: bool) {
        let Some(records) = self.open.remove(&producer) else { return };
        self.committed.extend(records.into_iter().filter(|_| committed));
        let end = EndTransaction {
            producer_id: ProducerId(producer),
            producer_epoch: 0,
            marker: EndTransactionMarker { committed, coordinator_epoch: 0 },
            version: TransactionVersion(1),
            fence: None,
        };
        let log = self.log(self.leader);
        let now_ms = self.broker.tier.wall_ms();
        log.append_end_transaction(&end, self.epoch, RequiredAcks::Leader, now_ms).unwrap();
        self.replicate();
    }

    pub(super) fn roll(&self, node: usize) {
        self.log(node).roll().unwrap();
        self.log(node).flush().unwrap();
    }

    /// Runs the local cleaner of one replica once.
    pub(super) fn compact_locally(&self, node: usize) {
        let tier = &self.tiers[node];
        let log = self.log(node);
        log.set_view(storage::ReplicationView { are_replicas_in_sync: true, ..log.view() });
        log.flush().unwrap();
        let _no_dirty_range =
            tier.logs().clean_now(log.topic_partition(), &FixedClock(tier.wall_ms()));
    }

    /// Makes the logs durable, and advances the virtual time.
    pub(super) async fn advance(&self, ms: u64) {
        for node in 0..2 {
            self.log(node).flush().unwrap();
        }
        sleep(Duration::from_millis(ms)).await;
    }

    /// Rolls the leader's log, and waits until the bucket has all of it.
    pub(super) async fn upload(&self) {
        self.roll(self.leader);
        self.broker.wait_until_uploaded(0).await;
    }

    /// Uploads the whole log, and waits until it is compacted.
    pub(super) async fn compact(&self) {
        self.upload().await;
        let is_clean = || self.broker.pointer(0).first_dirty_offset == self.log(0).log_end_offset();
        self.broker.wait_until("the remote segments are compacted", is_clean).await;
    }

    /// Returns the verified batches and the aborted transactions of a remote segment.
    fn download(&self, segment: &RemoteSegment) -> (Bytes, Vec<AbortedTxn>) {
        let topic_id = self.broker.key(0).0;
        let store = &self.broker.store;
        let part = |part| store.object(&segment.id.part_key(topic_id, 0, part)).unwrap();
        let bytes = Bytes::from((0..segment.part_count()).map(part).collect::<Vec<_>>().concat());
        let range =
            |range: std::ops::Range<u64>| bytes.slice(range.start as usize..range.end as usize);
        let footer = Footer::decode(segment, &range(segment.index_range())).unwrap();
        for block in footer.blocks() {
            block.verify(&range(block.position..block.position + u64::from(block.size))).unwrap();
        }
        segment.decode_snapshot(&range(segment.snapshot_range())).unwrap();
        (range(0..segment.size), footer.aborted().to_vec())
    }

    /// Returns all batches in the bucket.
    pub(super) fn remote_batches(&self) -> Vec<Batch> {
        let segments = self.broker.manifest(0).segments;
        let batches = segments.iter().flat_map(|segment| split_batches(self.download(segment).0));
        batches.map(Result::unwrap).collect()
    }

    /// Returns the records that a `read_committed` consumer of `node` receives, with one fetch per segment.
    pub(super) fn consume(&self, node: usize) -> Vec<(Offset, Record)> {
        let log = self.log(node);
        let start = log.log_start_offset();
        let local = log.local_log_start_offset();
        let mut records = Vec::new();
        for segment in self.broker.manifest(0).segments.iter().filter(|_| start < local) {
            let (bytes, aborted) = self.download(segment);
            let (fetched, _) = filter_aborted(bytes, aborted);
            records.extend(fetched.into_iter().filter(|(at, _)| (start..local).contains(at)));
        }
        let mut next = local;
        while next < log.last_stable_offset() {
            let read = log.read_committed(next, usize::MAX, true).unwrap();
            let (fetched, end) = filter_aborted(read.slices.to_bytes().unwrap(), read.aborted);
            records.extend(fetched.into_iter().filter(|(at, _)| *at >= next));
            let Some(end) = end else { break };
            next = end;
        }
        records
    }

    /// Asserts that a consumer of each replica receives only committed records, and ends with the model's state.
    pub(super) fn assert_matches_model(&self, context: &str) {
        for node in 0..2 {
            let log = self.log(node);
            let consumed = self.consume(node);
            assert!(consumed.is_sorted_by(|a, b| a.0 < b.0), "{context}: {consumed:?}");
            for (offset, record) in &consumed {
                assert_eq!(self.committed.get(offset), Some(record), "{context}: offset {offset}");
            }
            let written = self.committed.range(log.log_start_offset()..log.last_stable_offset());
            assert_eq!(
                state_of(consumed.iter().map(|(_, record)| record)),
                state_of(written.map(|(_, record)| record)),
                "{context}: the state differs on node {node} with {:?}",
                self.broker.pointer(0)
            );
        }
    }
}

/// Returns the latest value of each key that is not deleted.
fn state_of<'a>(records: impl Iterator<Item = &'a Record>) -> BTreeMap<&'a str, &'a str> {
    let latest: BTreeMap<_, _> = records.map(|(key, value)| (&**key, value.as_deref())).collect();
    latest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// Filters one fetch response as a client does. Also returns the offset after its last batch.
fn filter_aborted(
    bytes: Bytes,
    mut ahead: Vec<AbortedTxn>,
) -> (Vec<(Offset, Record)>, Option<Offset>) {
    let mut records = Vec::new();
    let mut aborted = BTreeSet::new();
    let mut end = None;
    for batch in split_batches(bytes).map(Result::unwrap) {
        let header = batch.header();
        let view = batch.view();
        view.verify_checksum().unwrap();
        end = Some(Offset(header.next_offset()));
        let started = ahead.extract_if(.., |txn| txn.first_offset.0 <= header.last_offset());
        aborted.extend(started.map(|txn| txn.producer_id.0));
        if header.attributes.is_control() {
            if EndTransactionMarker::from_batch(&view).is_ok_and(|marker| !marker.committed) {
                aborted.remove(&header.producer_id);
            }
        } else if !aborted.contains(&header.producer_id) {
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            for record in view.plain_records(usize::MAX >> 1).unwrap().iter().map(Result::unwrap) {
                let offset = Offset(header.offset_of(record.offset_delta));
                records.push((offset, (text(record.key.unwrap()), record.value.map(text))));
            }
        }
    }
    (records, end)
}
