//! The state of one transactional ID: its producer and its transaction.
//!
//! ```text
//! Empty -> Ongoing -> PrepareCommit -> CompleteCommit -> Ongoing ...
//!                 \-> PrepareAbort  -> CompleteAbort  -/
//! ```
//! InitProducerId resets any state to Empty, after an open transaction has completed.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::{ErrorCode, StrBytes};
use storage::TransactionVersion;

/// No producer has this epoch.
pub(super) const NO_EPOCH: i16 = -1;

/// The start time when there is no transaction.
pub(super) const NOT_STARTED: i64 = -1;

/// The highest epoch that a producer gets. The one above is reserved for fencing it.
pub const EPOCH_LAST: i16 = i16::MAX - 1;

/// The state of a transaction, as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionState {
    Empty,
    Ongoing,
    /// The outcome is decided, but some markers are not written yet.
    Prepare(Decision),
    Complete(Decision),
}

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Commit,
    Abort,
}

/// A producer ID and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    pub id: i64,
    pub epoch: i16,
}

/// Partitions by topic.
pub type Partitions = BTreeMap<StrBytes, BTreeSet<i32>>;

/// The state of one transactional ID (Kafka's `TransactionMetadata`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer. In a Prepare state, the producer for the next transaction.
    pub producer: ProducerIdAndEpoch,
    /// The producer's previous ID and epoch, with which a retry after a lost response is not fenced. The epoch is
    /// `NO_EPOCH` once the new epoch has been used or another producer has taken over.
    pub previous: ProducerIdAndEpoch,
    /// The transaction version with which the last transaction ended.
    pub version: TransactionVersion,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: Partitions,
    /// Milliseconds since the Unix epoch, or [`NOT_STARTED`].
    pub started_ms: i64,
    pub updated_ms: i64,
}

/// The epochs of a producer ID are exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NeedsProducerId;

/// How a request's producer ID and epoch match the stored ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProducerMatch {
    /// They are the current ones.
    Current,
    /// They are the previous ones, so the producer may have missed the response with the new epoch.
    Previous,
}

impl TransactionState {
    /// Returns the state's code in the log.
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

    /// Returns all states.
    pub fn all() -> impl Iterator<Item = Self> {
        let both = [Decision::Commit, Decision::Abort];
        let ended = both
            .into_iter()
            .flat_map(|decision| [Self::Prepare(decision), Self::Complete(decision)]);
        [Self::Empty, Self::Ongoing].into_iter().chain(ended)
    }

    /// Parses a state code from the log.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::all().find(|state| state.code() == code)
    }

    /// Parses a state name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|state| state.name() == name)
    }

    /// Returns Kafka's name for the state.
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
    /// Converts the `committed` flag of a request or marker.
    pub fn of(committed: bool) -> Self {
        if committed { Self::Commit } else { Self::Abort }
    }
}

impl Transaction {
    /// Creates the state of a new transactional ID.
    pub(super) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: ProducerIdAndEpoch { id: producer_id, epoch: 0 },
            previous: ProducerIdAndEpoch { id: producer_id, epoch: NO_EPOCH },
            version: TransactionVersion::default(),
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: NOT_STARTED,
            updated_ms: now_ms,
        }
    }

    /// Matches a request's producer against the current and the previous one.
    ///
    /// # Errors
    /// `PRODUCER_FENCED` for another epoch, or `INVALID_PRODUCER_ID_MAPPING` for another producer ID.
    pub(super) fn match_producer(
        &self,
        caller: ProducerIdAndEpoch,
    ) -> Result<ProducerMatch, ErrorCode> {
        if caller == self.producer {
            Ok(ProducerMatch::Current)
        } else if caller == self.previous && caller.epoch != NO_EPOCH {
            Ok(ProducerMatch::Previous)
        } else if caller.id == self.producer.id {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }

    /// Bumps the epoch unless the request is a retry. Switches to a new producer ID if the epochs are exhausted.
    ///
    /// # Errors
    /// The epochs are exhausted and `new_producer_id` is `None`.
    pub(super) fn advance(
        &mut self,
        claim: ProducerMatch,
        epoch_last: i16,
        new_producer_id: Option<i64>,
    ) -> Result<(), NeedsProducerId> {
        let (from, is_exhausted) = match claim {
            ProducerMatch::Current => (self.producer, self.producer.epoch >= epoch_last),
            // The producer must not get the epoch that is reserved for fencing.
            ProducerMatch::Previous => (self.previous, self.producer.epoch > epoch_last),
        };
        if is_exhausted {
            self.producer =
                ProducerIdAndEpoch { id: new_producer_id.ok_or(NeedsProducerId)?, epoch: 0 };
        } else if claim == ProducerMatch::Current {
            self.producer.epoch += 1;
        }
        self.previous = from;
        Ok(())
    }

    /// Bumps the epoch to fence the producer, which can still recover with its previous epoch.
    pub(super) fn fence(&mut self) {
        self.previous = self.producer;
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self.version = TransactionVersion::EPOCH_PER_TRANSACTION;
    }

    /// Stops accepting retries with the previous epoch.
    pub(super) fn clear_previous(&mut self) {
        self.previous = ProducerIdAndEpoch { id: self.producer.id, epoch: NO_EPOCH };
    }

    /// Returns the producer for records and admin tools. In a Prepare state, that is the one in the markers.
    pub(super) fn reported_producer(&self) -> ProducerIdAndEpoch {
        match self.state {
            TransactionState::Prepare(_) => self.marker_producer(),
            _ => self.producer,
        }
    }

    /// Returns the producer ID and epoch for the markers of a prepared transaction.
    pub(super) fn marker_producer(&self) -> ProducerIdAndEpoch {
        if !self.version.has_epoch_per_transaction() {
            return self.producer;
        }
        ProducerIdAndEpoch { id: self.previous.id, epoch: self.previous.epoch.saturating_add(1) }
    }

    /// Resets the state to Empty.
    pub(super) fn become_empty(&mut self, timeout_ms: i32, now_ms: i64) {
        self.timeout_ms = timeout_ms;
        self.state = TransactionState::Empty;
        self.partitions.clear();
        self.started_ms = NOT_STARTED;
        self.updated_ms = now_ms;
    }

    pub(super) fn contains(&self, partitions: &Partitions) -> bool {
        partitions.iter().all(|(topic, wanted)| {
            self.partitions.get(topic).is_some_and(|added| wanted.is_subset(added))
        })
    }
}
