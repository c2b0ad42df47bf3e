//! The events and responses of the transaction state machine.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};
use storage::TransactionVersion;

use super::record::TxnRecord;
use super::state::{Decision, Partitions, ProducerIdAndEpoch};
use super::view::TransactionFilter;
pub use crate::runtime::{Now, Token};

/// An input of the transaction state machine.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Init(Token, InitProducer),
    Add(Token, AddPartitions),
    /// Like `Add`, but never waits for the previous transaction to complete.
    AddNow(Token, AddPartitions),
    /// Checks that the partitions are in the producer's transaction.
    Verify(Token, AddPartitions),
    End(Token, EndTxn),
    /// All markers of this producer's transaction are written.
    MarkersWritten {
        transactional_id: StrBytes,
        producer: ProducerIdAndEpoch,
    },
    Describe(Token, Vec<StrBytes>),
    List(Token, TransactionFilter),
    /// Writes the deferred Complete records.
    WriteCompleted(Token),
}

/// An InitProducerId request.
#[derive(Debug, Clone, PartialEq)]
pub struct InitProducer {
    pub transactional_id: StrBytes,
    pub timeout_ms: i32,
    /// The current ID and epoch of a producer that recovers from an error (KIP-360).
    pub producer: Option<ProducerIdAndEpoch>,
    /// An unused producer ID, in case a new one is needed.
    pub new_producer_id: Option<i64>,
}

/// A request to add partitions to a transaction, or to verify them.
#[derive(Debug, Clone, PartialEq)]
pub struct AddPartitions {
    pub transactional_id: StrBytes,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Partitions,
}

/// An EndTxn request.
#[derive(Debug, Clone, PartialEq)]
pub struct EndTxn {
    pub transactional_id: StrBytes,
    pub producer: ProducerIdAndEpoch,
    pub decision: Decision,
    /// Determines whether the producer's epoch is bumped (KIP-890).
    pub version: TransactionVersion,
    /// An unused producer ID, in case a new one is needed.
    pub new_producer_id: Option<i64>,
}

/// The response of the transaction state machine to an [`Event`].
#[derive(Debug, Clone, PartialEq)]
pub enum TxnResponse {
    /// The producer's ID and epoch after InitProducerId or EndTxn.
    Producer(Result<ProducerIdAndEpoch, ErrorCode>),
    /// The caller must repeat the request with a new producer ID.
    NeedsProducerId,
    Done(ErrorCode),
    /// Partitions that do not belong to the transaction.
    Missing(Result<Partitions, ErrorCode>),
    Described(Vec<describe_transactions::TransactionState>),
    Listed(Vec<list_transactions::TransactionState>),
}

/// The background task that writes a transaction's markers to its partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct MarkerTask {
    pub transactional_id: StrBytes,
    pub producer: ProducerIdAndEpoch,
    pub decision: Decision,
    /// The transaction version that the leaders validate the markers with.
    pub version: TransactionVersion,
    pub partitions: Partitions,
}

/// The outcome of one event of the transaction state machine.
pub type Outcome = crate::runtime::EventOutcome<TxnRecord, TxnResponse, MarkerTask>;
