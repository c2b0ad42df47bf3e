//! A transactional producer that notes the outcome of each transaction in the ledger.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    Request, add_offsets_to_txn, add_partitions_to_txn, end_txn, init_producer_id,
    txn_offset_commit,
};

use crate::kernel::MachineId;
use crate::run::client::{Client, GROUP, TRANSACTION, backoff, error_code};
use crate::run::ledger::{Outcome, RecordId, TransactionId};
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::report::count;
use crate::run::topics::{PartitionId, Topic};
use crate::run::workloads::records::{Draft, ProducerEpoch, Write};
use crate::run::world::World;

const FAILURES_MAX: usize = 5;

/// Includes the attempts that wait for markers. They must outlast a delayed marker, which a new epoch would fence.
const ATTEMPTS_MAX: usize = 25;

#[derive(Clone, Copy, Debug)]
pub(super) enum Destination {
    Leader(PartitionId),
    /// The coordinator for a key type.
    Coordinator(i8),
}

/// The state of one producer epoch.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) producer: ProducerEpoch,
    /// The next transaction needs a new epoch.
    pub(super) needs_init: bool,
    pub(super) transaction: TransactionId,
    pub(super) added: BTreeSet<PartitionId>,
    pub(super) sequences: BTreeMap<PartitionId, i32>,
    /// Whether `sequences` was set back after an abort.
    pub(super) reuses_sequence: bool,
    /// The partition of the last acknowledged batch, and the broker that has acknowledged it.
    pub(super) last_write: Option<(PartitionId, MachineId)>,
}

impl Session {
    fn new(producer: ProducerEpoch) -> Self {
        let (transaction, added, sequences, reuses_sequence, last_write) = Default::default();
        Self {
            producer,
            needs_init: producer.id < 0,
            transaction,
            added,
            sequences,
            reuses_sequence,
            last_write,
        }
    }
}

pub(in crate::run) struct TransactionalProducer {
    /// The transactional ID, and also the ID of the group whose offsets it commits.
    pub(in crate::run) id: String,
    /// Whether it uses transaction version 2 (KIP-890).
    pub(in crate::run) is_version_2: bool,
    pub(super) timeout_ms: i32,
    pub(super) session: Session,
    world: &'static World,
    client: Client,
    coordinators: BTreeMap<i8, MachineId>,
}

impl TransactionalProducer {
    pub(in crate::run) fn new(world: &'static World, id: String) -> Self {
        Self {
            id,
            is_version_2: one_in(2),
            timeout_ms: pick(&[4_000, 15_000]),
            session: Session::new(ProducerEpoch { id: -1, epoch: -1 }),
            world,
            client: Client::new(pick(&[3_000, 8_000])),
            coordinators: BTreeMap::new(),
        }
    }

    /// Ends any open transaction and gets a new epoch, either as the same instance (KIP-360) or as a new one.
    pub(in crate::run) async fn init(&mut self) -> Result<(), String> {
        self.session.needs_init = true;
        let claimed = pick(&[self.session.producer, ProducerEpoch { id: -1, epoch: -1 }]);
        let new = self.send_init(claimed).await?;
        self.advance(new);
        Ok(())
    }

    /// Sends InitProducerId, and returns its result without adopting it.
    pub(super) async fn send_init(
        &mut self,
        claimed: ProducerEpoch,
    ) -> Result<ProducerEpoch, String> {
        let request = init_producer_id::Request {
            transactional_id: Some(self.id.as_str().into()),
            transaction_timeout_ms: self.timeout_ms,
            producer_id: claimed.id,
            producer_epoch: claimed.epoch,
            ..Default::default()
        };
        let response = self.call_coordinator(5, &request, |it| it.error_code).await?;
        Ok(ProducerEpoch { id: response.producer_id, epoch: response.producer_epoch })
    }

    pub(in crate::run) fn epoch(&self) -> ProducerEpoch {
        self.session.producer
    }

    fn advance(&mut self, new: ProducerEpoch) {
        let old = std::mem::replace(&mut self.session, Session::new(new)).producer;
        if old.id >= 0 && (new.id != old.id || new.epoch <= old.epoch) {
            self.world.violation(format!("{} gets {new:?} after {old:?}", self.id));
        }
    }

    pub(in crate::run) async fn begin(&mut self) -> Result<(), String> {
        if self.session.needs_init {
            self.init().await?;
        }
        let transactions = &mut self.world.ledger.borrow_mut().transactions;
        self.session.transaction = transactions.len();
        self.session.added.clear();
        transactions.push(Outcome::Open);
        Ok(())
    }

    /// Writes a batch. After an error, the transaction must not be committed.
    pub(in crate::run) async fn produce(
        &mut self,
        partition: PartitionId,
        drafts: &[Draft],
    ) -> Result<Vec<RecordId>, String> {
        let world = self.world;
        let write = self.prepare(partition, drafts).await?;
        let to = Destination::Leader(partition);
        let version = self.produce_version();
        let code = |broker, it: &_| write.complete(world, broker, it);
        let (broker, _) = self.call(to, version, &write.request, code).await?;
        self.session.last_write = Some((partition, broker));
        Ok(write.records)
    }

    /// Returns the broker that was the transaction coordinator in the last request.
    pub(super) fn coordinator(&self) -> Option<MachineId> {
        self.coordinators.get(&TRANSACTION).copied()
    }

    /// Closes all connections.
    pub(super) fn reconnect(&mut self) {
        self.client = Client::new(self.client.timeout.as_millis() as u64);
    }

    pub(super) fn produce_version(&self) -> i16 {
        if self.is_version_2 { 13 } else { 11 }
    }

    /// Returns the next batch for a partition, which version 1 first adds to the transaction.
    pub(super) async fn prepare(
        &mut self,
        partition: PartitionId,
        drafts: &[Draft],
    ) -> Result<Write, String> {
        if self.session.added.insert(partition) && !self.is_version_2 {
            self.add_partition(partition).await?;
        }
        let world = self.world;
        let session = &mut self.session;
        let position = (session.producer, session.sequences.entry(partition).or_default());
        let mut write = Write::new(world, partition, position, Some(session.transaction), drafts);
        write.request.transactional_id = Some(self.id.as_str().into());
        Ok(write)
    }

    async fn add_partition(&mut self, partition: PartitionId) -> Result<(), String> {
        let request = add_partitions_to_txn::Request {
            transactions: Vec::new(),
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: self.session.producer.id,
            v3_and_below_producer_epoch: self.session.producer.epoch,
            v3_and_below_topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
                name: partition.topic.name().into(),
                partitions: vec![partition.index],
            }],
        };
        let code = |it: &add_partitions_to_txn::Response| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.call_coordinator(3, &request, code).await.map(drop)
    }

    /// Commits the ID of the transaction as the offset of `plain-0`. Returns the group coordinator that has accepted it.
    pub(super) async fn send_offset(&mut self) -> Result<MachineId, String> {
        let ProducerEpoch { id: producer_id, epoch: producer_epoch } = self.session.producer;
        if !self.is_version_2 {
            let transactional_id = self.id.as_str().into();
            let group_id = self.id.as_str().into();
            let request = add_offsets_to_txn::Request {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id,
            };
            self.call_coordinator(3, &request, |it| it.error_code).await?;
        }
        let partition = txn_offset_commit::TxnOffsetCommitRequestPartition {
            committed_offset: self.session.transaction as i64,
            ..Default::default()
        };
        let request = txn_offset_commit::Request {
            transactional_id: self.id.as_str().into(),
            group_id: self.id.as_str().into(),
            producer_id,
            producer_epoch,
            topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                name: Topic::Plain.name().into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let to = Destination::Coordinator(GROUP);
        let version = if self.is_version_2 { 5 } else { 4 };
        Ok(self.call(to, version, &request, |_, it| it.topics[0].partitions[0].error_code).await?.0)
    }

    pub(in crate::run) async fn end(&mut self, commits: bool) -> Result<(), String> {
        let ledger = &self.world.ledger;
        let transaction = self.session.transaction;
        if commits && ledger.borrow().transactions[transaction] == Outcome::Open {
            ledger.borrow_mut().transactions[transaction] = Outcome::Unknown;
        }
        let response = self.send_end(commits).await?;
        self.world.ledger.borrow_mut().decide(transaction, commits, "EndTxn");
        count(if commits { "committed transactions" } else { "aborted transactions" });
        if self.is_version_2 {
            self.advance(ProducerEpoch {
                id: response.producer_id,
                epoch: response.producer_epoch,
            });
        }
        Ok(())
    }

    /// Sends EndTxn without permitting its outcome in the ledger.
    pub(super) async fn send_end(&mut self, committed: bool) -> Result<end_txn::Response, String> {
        let request = self.end_request(committed);
        let version = if self.is_version_2 { 5 } else { 4 };
        self.call_coordinator(version, &request, |it| it.error_code).await
    }

    pub(super) fn end_request(&self, committed: bool) -> end_txn::Request {
        end_txn::Request {
            transactional_id: self.id.as_str().into(),
            producer_id: self.session.producer.id,
            producer_epoch: self.session.producer.epoch,
            committed,
        }
    }

    pub(super) async fn call_coordinator<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, String> {
        let to = Destination::Coordinator(TRANSACTION);
        Ok(self.call(to, version, request, |_, response| code(response)).await?.1)
    }

    /// Sends a request with retries. Returns the successful response and its broker.
    pub(super) async fn call<R: Request>(
        &mut self,
        to: Destination,
        version: i16,
        request: &R,
        code: impl Fn(MachineId, &R::Response) -> i16,
    ) -> Result<(MachineId, R::Response), String> {
        let Session { producer, transaction, .. } = self.session;
        let name = format!("{:?} v{version} of {}", R::KEY, self.id);
        let mut failures = 0;
        let mut error = ErrorCode::None;
        let mut unanswered = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let broker = self.find(to).await;
            let mut response = None;
            if let Some(broker) = broker {
                response =
                    self.client.call(broker, version, request).await.ok().map(|it| (broker, it));
                unanswered.extend(response.is_none().then_some(broker));
            }
            error = response
                .as_ref()
                .map_or(ErrorCode::NetworkException, |it| error_code(code(it.0, &it.1)));
            tracing::debug!(broker, epoch = producer.epoch, transaction, "{name}: {error}");
            if let Some(response) = response.filter(|_| error == ErrorCode::None) {
                // Without version 2, a broker recognizes a late request only if it has seen the retry.
                unanswered.remove(&response.0);
                self.session.needs_init |= !unanswered.is_empty() && !self.is_version_2;
                return Ok(response);
            }
            if error != ErrorCode::ConcurrentTransactions {
                self.coordinators.clear();
                failures += 1;
                if failures == FAILURES_MAX || !error.is_retriable() {
                    break;
                }
            }
            backoff().await;
        }
        self.session.needs_init = true;
        let reason = format!("{name} to {to:?} fails with {error}");
        if !self.is_expected(to, error) {
            self.world.violation(&reason);
        }
        Err(reason)
    }

    async fn find(&mut self, to: Destination) -> Option<MachineId> {
        match to {
            Destination::Leader(partition) => self.world.leader(partition),
            Destination::Coordinator(kind) => {
                if !self.coordinators.contains_key(&kind) {
                    let found = self.client.find_coordinator(self.world, kind, &self.id).await;
                    self.coordinators.insert(kind, found.ok()?);
                }
                self.coordinators.get(&kind).copied()
            }
        }
    }

    fn is_expected(&self, to: Destination, error: ErrorCode) -> bool {
        use ErrorCode::*;
        match (error, to) {
            // A timeout or a late InitProducerId can fence the producer at any time.
            (ProducerFenced | InvalidProducerEpoch | InvalidTxnState | TransactionAbortable, _) => {
                true
            }
            // A former coordinator may not know the ID, and a broker's clock may be wrong.
            (InvalidProducerIdMapping | TransactionalIdNotFound | InvalidTimestamp, _) => true,
            (UnknownProducerId, Destination::Leader(_)) if self.session.reuses_sequence => true,
            (OutOfOrderSequenceNumber | UnknownProducerId, Destination::Leader(id)) => {
                id.topic.is_compacted() || id.topic.may_forget_producers(&self.world.plan)
            }
            // A former leader may not know of a cutover.
            (PolicyViolation, _) => self.world.plan.has(Feature::Mirroring),
            _ => error.is_retriable(),
        }
    }
}
