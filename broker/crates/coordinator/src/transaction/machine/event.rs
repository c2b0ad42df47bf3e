//! What goes into the transaction state machine and what comes out of it.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};
use storage::TransactionVersion;

use super::record::Record;
use super::state::{Decision, Partitions, Producer};
use super::view::Filter;
pub use crate::runtime::{Now, Token};

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Init(Token, Init),
    Add(Token, Add),
    /// The same, answered at once also while the last transaction is being finished.
    AddNow(Token, Add),
    /// Do these partitions belong to the producer's transaction?
    Verify(Token, Add),
    End(Token, End),
    /// All partitions know how the transaction of this producer has ended.
    Finished {
        transactional_id: StrBytes,
        producer: Producer,
    },
    Describe(Token, Vec<StrBytes>),
    List(Token, Filter),
}

/// A producer begins.
#[derive(Debug, Clone, PartialEq)]
pub struct Init {
    pub transactional_id: StrBytes,
    pub timeout_ms: i32,
    /// Who it was before: a producer that goes on after an error says it.
    pub producer: Option<Producer>,
    /// An id of no other producer, should one be needed.
    pub new_producer_id: Option<i64>,
}

/// A producer is about to write to partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct Add {
    pub transactional_id: StrBytes,
    pub producer: Producer,
    pub partitions: Partitions,
}

/// A producer ends its transaction.
#[derive(Debug, Clone, PartialEq)]
pub struct End {
    pub transactional_id: StrBytes,
    pub producer: Producer,
    pub decision: Decision,
    /// Whether the client goes on with another epoch.
    pub version: TransactionVersion,
    /// An id of no other producer, should one be needed.
    pub new_producer_id: Option<i64>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// As whom the producer goes on that has begun, or has ended a transaction.
    Producer(Result<Producer, ErrorCode>),
    /// The same again, please, with a new producer id.
    NeedsProducerId,
    Done(ErrorCode),
    /// Partitions that do not belong to the transaction.
    Missing(Result<Partitions, ErrorCode>),
    Described(Vec<describe_transactions::TransactionState>),
    Listed(Vec<list_transactions::TransactionState>),
}

/// These partitions are to be told how a transaction has ended.
#[derive(Debug, Clone, PartialEq)]
pub struct Markers {
    pub transactional_id: StrBytes,
    pub producer: Producer,
    pub decision: Decision,
    /// By whose rules partitions take the markers.
    pub version: TransactionVersion,
    pub partitions: Partitions,
}

pub type Outcome = crate::runtime::Outcome<Record, Answer, Markers>;
