//! What a kind of coordinator brings along: the state machine of one partition, pure, without I/O, clock
//! or randomness.
//!
//! An event or the time gives records and replies. Records are replayed at the end of the event that made
//! them, so the next event sees them; the shell holds replies back until the records are committed, and
//! if writing fails it throws the machine away and loads a new one from the log.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use controller::MetadataImage;
use protocol_codec::records::header::BATCH_OVERHEAD;
use protocol_codec::wire::{DecodeError, EncodeError};
use storage::EndTransaction;

use super::Limits;
use super::budget::Owner;

/// The moment of an event, on both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds of a clock that never jumps: timeouts.
    pub ms: i64,
    /// Milliseconds since the epoch: what is written into records.
    pub wall_ms: i64,
}

/// Names one waiting answer; unique within a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The consequences of one event. Replies and orders leave after the records are committed.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome<R, A, O = Infallible> {
    pub records: Vec<R>,
    pub replies: Vec<(Token, A)>,
    /// What is to be done beyond this partition; see [`super::CoordinatorRuntime::orders`].
    pub orders: Vec<O>,
    pub entry: Entry,
}

/// As what an outcome stands in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Entry {
    /// Its records count at once.
    #[default]
    Records,
    /// They are part of a producer's transaction.
    InTransaction { producer_id: i64, producer_epoch: i16 },
    /// No records: the end of a producer's transaction.
    End(EndTransaction),
}

/// The outcomes of a machine.
pub type OutcomeOf<M> =
    Outcome<<M as StateMachine>::Record, <M as StateMachine>::Answer, <M as StateMachine>::Order>;

impl<R, A, O> Outcome<R, A, O> {
    pub fn reply(&mut self, token: Token, answer: A) {
        self.replies.push((token, answer));
    }
}

impl<R, A, O> Default for Outcome<R, A, O> {
    fn default() -> Self {
        let entry = Entry::default();
        Self { records: Vec::new(), replies: Vec::new(), orders: Vec::new(), entry }
    }
}

/// What a machine writes and replays.
pub trait MachineRecord: Sized {
    /// What a record takes in a batch beside its key and value, at most.
    const OVERHEAD_BYTES_MAX: usize = 32;

    /// Bytes of a batch that has only this record, at most. Of one that cannot be written: no number is
    /// large enough. A write that the log refuses ends its shard, so whoever lets clients decide how large
    /// a record is asks before.
    fn batch_size(&self) -> usize {
        self.encode().map_or(usize::MAX, |(key, value)| {
            let value = value.as_ref().map_or(0, Bytes::len);
            BATCH_OVERHEAD + Self::OVERHEAD_BYTES_MAX + key.len() + value
        })
    }

    /// Key and value as they stand in a batch.
    ///
    /// # Errors
    /// A string is longer than the format allows.
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError>;

    /// Reads a record; `None` if it is of a kind that the machine does not know.
    ///
    /// # Errors
    /// It is of a known kind and cannot be read.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError>;
}

/// The state of all ids in one partition.
pub trait StateMachine: Sized + Send + 'static {
    /// The internal topic that keeps the records.
    const TOPIC: &'static str;

    type Config: Send + Sync + 'static;
    type Record: MachineRecord;
    type Event: Send;
    type Answer: Send + 'static;
    type Order: Send + 'static;

    fn limits(config: &Self::Config) -> Limits;

    /// A machine of an empty partition.
    fn new(config: Arc<Self::Config>) -> Self;

    /// Applies a record that is in the log or on its way there.
    fn replay(&mut self, record: &Self::Record);

    /// Applies a record that a producer's transaction wrote: it counts once that is committed.
    fn replay_pending(&mut self, producer_id: i64, producer_epoch: i16, record: Self::Record);

    /// Applies the end of a producer's transaction in this partition.
    fn replay_end(&mut self, producer_id: i64, committed: bool);

    /// Takes over what the cluster has agreed on: before [`StateMachine::on_loaded`], and whenever something
    /// of it changes that [`super::follow`] tells. It writes nothing: what follows from it is due at once.
    fn learn(&mut self, _now: Now, _image: &Arc<MetadataImage>) {}

    /// Called once, after the whole log has been replayed and before the first event.
    fn on_loaded(&mut self, now: Now) -> OutcomeOf<Self>;

    fn handle(&mut self, now: Now, event: Self::Event) -> OutcomeOf<Self>;

    /// Like [`StateMachine::handle`], but charges new state to `requester`. See [`super::budget`].
    fn handle_for(&mut self, now: Now, _requester: Owner, event: Self::Event) -> OutcomeOf<Self> {
        self.handle(now, event)
    }

    /// When [`StateMachine::on_time`] wants to be called next, on the clock that never jumps.
    fn next_deadline(&self) -> Option<i64>;

    /// Does all that is due.
    fn on_time(&mut self, now: Now) -> OutcomeOf<Self>;
}
