//! One transactional id: who produces under it, and how far its transaction is.
//!
//! ```text
//! Empty -> Ongoing -> PrepareCommit -> CompleteCommit -> Ongoing ...
//!                 \-> PrepareAbort  -> CompleteAbort  -/
//! ```
//! A new producer makes any of them Empty, but those that are being finished, which come first.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::{ErrorCode, StrBytes};
use storage::TransactionVersion;

/// No producer has this epoch.
pub(super) const NO_EPOCH: i16 = -1;

/// No transaction has begun.
pub(super) const NOT_STARTED: i64 = -1;

/// The last epoch of an id that a producer is given: the one after it is for fencing it.
pub const EPOCH_LAST: i16 = i16::MAX - 1;

/// Kafka's states, by the codes in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionState {
    Empty,
    Ongoing,
    /// Decided, and not all partitions know.
    Prepare(Decision),
    Complete(Decision),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Commit,
    Abort,
}

/// A producer, as it names itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// Partitions by topic.
pub type Partitions = BTreeMap<StrBytes, BTreeSet<i32>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Who produces from now on; while the last transaction is being finished, who will.
    pub producer: Producer,
    /// As whom this very producer was known before: when it asks again, because an answer was lost, it
    /// is not fenced. Without an epoch it has used its new one, or is somebody else.
    pub previous: Producer,
    /// By which the last transaction was ended.
    pub version: TransactionVersion,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: Partitions,
    /// Milliseconds since 1970, or [`NOT_STARTED`].
    pub started_ms: i64,
    pub updated_ms: i64,
}

/// The epochs of a producer id are used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NeedsProducerId;

/// What a producer that asks is to the one that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    /// It is that one.
    Current,
    /// It has got another epoch since, and may not have heard of it.
    Repeated,
}

impl TransactionState {
    pub fn code(self) -> i8 {
        match self {
            Self::Empty => 0,
            Self::Ongoing => 1,
            Self::Prepare(Decision::Commit) => 2,
            Self::Prepare(Decision::Abort) => 3,
            Self::Complete(Decision::Commit) => 4,
            Self::Complete(Decision::Abort) => 5,
        }
    }

    pub fn all() -> impl Iterator<Item = Self> {
        let both = [Decision::Commit, Decision::Abort];
        let ended = both.into_iter().flat_map(|how| [Self::Prepare(how), Self::Complete(how)]);
        [Self::Empty, Self::Ongoing].into_iter().chain(ended)
    }

    pub fn from_code(code: i8) -> Option<Self> {
        Self::all().find(|state| state.code() == code)
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|state| state.name() == name)
    }

    /// As Kafka's tools show it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare(Decision::Commit) => "PrepareCommit",
            Self::Prepare(Decision::Abort) => "PrepareAbort",
            Self::Complete(Decision::Commit) => "CompleteCommit",
            Self::Complete(Decision::Abort) => "CompleteAbort",
        }
    }
}

impl Decision {
    pub fn of(committed: bool) -> Self {
        if committed { Self::Commit } else { Self::Abort }
    }
}

impl Transaction {
    /// The first producer of an id.
    pub(super) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: Producer { id: producer_id, epoch: 0 },
            previous: Producer { id: producer_id, epoch: NO_EPOCH },
            version: TransactionVersion::default(),
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: NOT_STARTED,
            updated_ms: now_ms,
        }
    }

    /// What a producer that asks is to the one that is known.
    ///
    /// # Errors
    /// It is neither that one nor was; Kafka's error for it.
    pub(super) fn claim(&self, asker: Producer) -> Result<Claim, ErrorCode> {
        if asker == self.producer {
            Ok(Claim::Current)
        } else if asker == self.previous && asker.epoch != NO_EPOCH {
            Ok(Claim::Repeated)
        } else if asker.id == self.producer.id {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }

    /// Gives who comes by this claim the epoch that it goes on with: the first of a new id, where those
    /// of the old one are used up.
    ///
    /// # Errors
    /// A new id is needed.
    pub(super) fn advance(
        &mut self,
        claim: Claim,
        epoch_last: i16,
        new_producer_id: Option<i64>,
    ) -> Result<(), NeedsProducerId> {
        let (from, is_used_up) = match claim {
            Claim::Current => (self.producer, self.producer.epoch >= epoch_last),
            // The epoch that fenced it is not for it to have.
            Claim::Repeated => (self.previous, self.producer.epoch > epoch_last),
        };
        if is_used_up {
            self.producer = Producer { id: new_producer_id.ok_or(NeedsProducerId)?, epoch: 0 };
        } else if claim == Claim::Current {
            self.producer.epoch += 1;
        }
        self.previous = from;
        Ok(())
    }

    /// Takes its epoch from a producer that does not ask for it. It may go on when it asks.
    pub(super) fn fence(&mut self) {
        self.previous = self.producer;
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self.version = TransactionVersion::EPOCH_PER_TRANSACTION;
    }

    /// Nobody may repeat what was asked before.
    pub(super) fn forget_previous(&mut self) {
        self.previous = Producer { id: self.producer.id, epoch: NO_EPOCH };
    }

    /// The producer that logs and tools speak of: while a transaction is being finished, its.
    pub(super) fn shown(&self) -> Producer {
        match self.state {
            TransactionState::Prepare(_) => self.ending(),
            _ => self.producer,
        }
    }

    /// In whose name the markers of a decided transaction are written.
    pub(super) fn ending(&self) -> Producer {
        if !self.version.has_epoch_per_transaction() {
            return self.producer;
        }
        Producer { id: self.previous.id, epoch: self.previous.epoch.saturating_add(1) }
    }

    /// No transaction, after whatever was.
    pub(super) fn become_empty(&mut self, timeout_ms: i32, now_ms: i64) {
        self.timeout_ms = timeout_ms;
        self.state = TransactionState::Empty;
        self.partitions.clear();
        self.started_ms = NOT_STARTED;
        self.updated_ms = now_ms;
    }

    pub(super) fn contains(&self, partitions: &Partitions) -> bool {
        partitions.iter().all(|(topic, wanted)| {
            self.partitions.get(topic).is_some_and(|known| wanted.is_subset(known))
        })
    }
}
