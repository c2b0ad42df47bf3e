//! The transaction state machine for one partition of `__transaction_state`. See [`crate::runtime::machine`].
//!
//! Invariants: a transaction in a Prepare state has a marker task until all its markers are written, and no new
//! transaction starts under that ID before then. A request that meets such a transaction is parked and handled again
//! when it completes. An open transaction is aborted after its timeout and a grace period.
//!
//! - [`event`]: requests and responses; [`record`]: the records
//! - [`state`]: the state of one transactional ID; [`metadata_store`]: all IDs
//! - [`init`]: InitProducerId; [`add`]: adding and verifying partitions; [`end`]: commit and abort
//! - [`charges`]: the memory of an ID, and which principal pays for it
//! - [`expire`]: expiration of idle IDs; [`view`]: the admin APIs and metrics

mod add;
mod charges;
pub(super) mod end;
pub mod event;
mod expire;
mod init;
mod metadata_store;
pub(crate) mod record;
pub mod state;
pub mod view;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::BrokerConfig;
use controller::MetadataImage;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::{ErrorCode, StrBytes};

use self::event::{Event, MarkerTask, Now, Outcome, TxnResponse};
use self::metadata_store::TransactionStore;
use self::record::TxnRecord;
use self::state::{ProducerIdAndEpoch, ProducerMatch, Transaction, TransactionState};
use self::view::StateCounts;
use super::TransactionConfig;
use crate::runtime::StateMachine;
use crate::runtime::budget::Owner;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;
use crate::runtime::timer::Timers;

/// How long a request waits for the markers of a decided transaction, which are slow only if a partition is
/// unavailable. Kafka does not wait at all, so this must stay below short client timeouts such as 3 s.
pub const MARKER_WAIT_MS: i64 = 2_000;

/// The maximum growth of a record until its transaction ends, for the fields of the next producer.
const ENDING_BYTES_MAX: usize = 64;

/// The request would make a record exceed the batch size limit.
#[derive(Debug)]
struct TooLarge;

/// The transactional IDs of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct TransactionMachine {
    pub(super) config: Arc<TransactionConfig>,
    image: Arc<MetadataImage>,
    pub(super) transactions: TransactionStore,
    /// Requests that wait for their ID's transaction to complete.
    parked: BTreeMap<StrBytes, Vec<Event>>,
    /// The IDs whose transaction is complete in memory but not yet in the log.
    pub(super) unwritten: BTreeSet<StrBytes>,
    pub(super) timers: Timers<TimerKey>,
    pub(super) state_counts: StateCounts,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TimerKey {
    /// The timeout of an open transaction and the grace period after it have elapsed.
    Timeout(StrBytes),
    /// A transaction was loaded in a Prepare state.
    Resume(StrBytes),
    /// The wait of parked requests times out.
    ParkTimeout(StrBytes),
    /// Writes the deferred Complete records.
    WriteCompleted,
    /// The periodic expiration of idle IDs.
    Cleanup,
}

impl StateMachine for TransactionMachine {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;

    type Config = TransactionConfig;
    type Record = TxnRecord;
    type Event = Event;
    type Response = TxnResponse;
    type Task = MarkerTask;

    fn partition_count(config: &TransactionConfig) -> i32 {
        config.topic_partitions
    }

    fn new(config: Arc<TransactionConfig>) -> Self {
        let transactions = TransactionStore::new(Arc::clone(&config.budget));
        let parked = BTreeMap::new();
        let (unwritten, timers, state_counts) = Default::default();
        Self {
            config,
            image: Arc::default(),
            transactions,
            parked,
            unwritten,
            timers,
            state_counts,
        }
    }

    fn reconfigure(&mut self, _broker: &BrokerConfig, record_bytes_max: usize) {
        Arc::make_mut(&mut self.config).record_bytes_max = record_bytes_max;
    }

    fn replay(&mut self, record: &TxnRecord) {
        let id = &record.transactional_id;
        let state = |transaction: &Transaction| transaction.state;
        let before = self.transactions.get(id).map(|current| current.state);
        self.state_counts.moved(before, record.transaction.as_ref().map(state));
        match &record.transaction {
            Some(transaction) => self.transactions.set(id, transaction),
            None => self.transactions.remove(id),
        }
    }

    /// No transaction writes to this topic.
    fn replay_pending(&mut self, _producer_id: i64, _producer_epoch: i16, record: TxnRecord) {
        self.replay(&record);
    }

    fn replay_end(&mut self, _producer_id: i64, _committed: bool) {}

    fn on_metadata(&mut self, _now: Now, image: &Arc<MetadataImage>) {
        if image.last_applied >= self.image.last_applied {
            self.image = Arc::clone(image);
        }
    }

    /// Resumes prepared transactions and restarts the timeouts of ongoing ones.
    fn on_loaded(&mut self, now: Now) -> Outcome {
        for (id, transaction) in self.transactions.busy() {
            match transaction.state {
                // A timer fires only while enough replicas are in sync for the write.
                TransactionState::Prepare(_) => {
                    self.timers.set(TimerKey::Resume(id.clone()), now.ms);
                }
                TransactionState::Ongoing => {
                    let timeout_ms = i64::from(transaction.timeout_ms);
                    let elapsed_ms = now.age_ms(transaction.started_ms);
                    // Clamp, so that a clock that was set back does not extend the timeout.
                    let left_ms = timeout_ms.saturating_sub(elapsed_ms).clamp(0, timeout_ms.max(0));
                    // The grace period starts again, because the producer could not commit during the failover.
                    let at_ms = self.abort_deadline_ms(now, left_ms);
                    self.timers.set(TimerKey::Timeout(id.clone()), at_ms);
                }
                TransactionState::Empty | TransactionState::Complete(_) => {}
            }
        }
        self.arm_cleanup(now);
        Outcome::default()
    }

    fn handle(&mut self, now: Now, event: Event) -> Outcome {
        let mut out = Outcome::default();
        self.step(now, &mut out, event);
        self.arm_cleanup(now);
        out
    }

    fn handle_for(&mut self, now: Now, requester: Owner, event: Event) -> Outcome {
        self.transactions.charges.requester = requester;
        let out = self.handle(now, event);
        self.transactions.charges.requester = None;
        out
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next_deadline()
    }

    fn on_time(&mut self, now: Now) -> Outcome {
        let mut out = Outcome::default();
        while let Some(timer) = self.timers.pop_due(now.ms) {
            match timer {
                TimerKey::Timeout(id) => self.time_out(now, &mut out, &id),
                TimerKey::Resume(id) => self.resume(&mut out, &id),
                TimerKey::ParkTimeout(id) => self.expire_parked(&mut out, &id),
                TimerKey::WriteCompleted => self.write_completed(&mut out),
                TimerKey::Cleanup => self.clean_up(now, &mut out),
            }
        }
        self.arm_cleanup(now);
        out
    }
}

impl TransactionMachine {
    pub(super) fn step(&mut self, now: Now, out: &mut Outcome, event: Event) {
        match event {
            Event::Init(token, init) => self.init(now, out, token, init),
            Event::Add(token, add) if self.is_completing(&add) => {
                let id = add.transactional_id.clone();
                self.park(now, &id, Event::Add(token, add));
            }
            Event::AddNow(token, add) if self.is_completing(&add) => {
                out.reply(token, TxnResponse::Done(ErrorCode::ConcurrentTransactions));
            }
            Event::Add(token, add) | Event::AddNow(token, add) => self.add(now, out, token, add),
            Event::Verify(token, request) => {
                out.reply(token, TxnResponse::Missing(self.missing(&request)));
            }
            Event::End(token, end) => self.end(now, out, token, end),
            Event::MarkersWritten { transactional_id, producer } => {
                self.complete(now, out, &transactional_id, producer);
            }
            Event::Describe(token, ids) => {
                let described = ids.iter().map(|id| self.describe(id)).collect();
                out.reply(token, TxnResponse::Described(described));
            }
            Event::WriteCompleted(token) => {
                self.write_completed(out);
                out.reply(token, TxnResponse::Done(ErrorCode::None));
            }
            Event::List(token, filter) => {
                out.reply(token, TxnResponse::Listed(self.list(now, &filter)));
            }
        }
    }

    /// Returns the monotonic time at which to abort a transaction that times out in `timeout_ms`.
    fn abort_deadline_ms(&self, now: Now, timeout_ms: i64) -> i64 {
        now.ms.saturating_add(timeout_ms).saturating_add(self.config.abort_grace_ms)
    }

    /// Returns the state of a transactional ID if `producer` is its current producer.
    pub(super) fn of_producer(
        &self,
        transactional_id: &StrBytes,
        producer: ProducerIdAndEpoch,
    ) -> Result<Cow<'_, Transaction>, ErrorCode> {
        let current = self.transactions.get(transactional_id);
        let current = current.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        match current.match_producer(producer)? {
            ProducerMatch::Current => Ok(current),
            ProducerMatch::Previous => Err(ErrorCode::ProducerFenced),
        }
    }

    /// Writes a state that a client request has enlarged.
    ///
    /// # Errors
    /// This record, or the one that ends the transaction, would be too large for the log.
    fn write_if_it_fits(
        &mut self,
        out: &mut Outcome,
        id: &StrBytes,
        next: Transaction,
    ) -> Result<(), TooLarge> {
        let record = TxnRecord { transactional_id: owned_str(id), transaction: Some(next) };
        if record.batch_size().saturating_add(ENDING_BYTES_MAX) > self.config.record_bytes_max {
            return Err(TooLarge);
        }
        self.write_record(out, record);
        Ok(())
    }

    /// Writes and applies the new state of an ID.
    pub(super) fn write(&mut self, out: &mut Outcome, id: &StrBytes, next: Transaction) {
        let record = TxnRecord { transactional_id: owned_str(id), transaction: Some(next) };
        self.write_record(out, record);
    }

    fn write_record(&mut self, out: &mut Outcome, record: TxnRecord) {
        self.unwritten.remove(&record.transactional_id);
        self.replay(&record);
        out.records.push(record);
    }

    /// Parks a request until the transaction of its ID completes.
    pub(super) fn park(&mut self, now: Now, id: &StrBytes, event: Event) {
        let parked = self.parked.entry(owned_str(id)).or_default();
        if parked.is_empty() {
            let at_ms = now.ms.saturating_add(MARKER_WAIT_MS);
            self.timers.set(TimerKey::ParkTimeout(owned_str(id)), at_ms);
        }
        parked.push(event);
    }

    pub(super) fn take_parked(&mut self, id: &StrBytes) -> Vec<Event> {
        self.timers.cancel(&TimerKey::ParkTimeout(id.clone()));
        self.parked.remove(id).unwrap_or_default()
    }
}

/// Builds the marker task of a prepared transaction.
pub(super) fn markers(
    id: &StrBytes,
    transaction: &Transaction,
    decision: state::Decision,
) -> MarkerTask {
    MarkerTask {
        transactional_id: id.clone(),
        producer: transaction.marker_producer(),
        decision,
        version: transaction.version,
        partitions: transaction.partitions.clone(),
    }
}
