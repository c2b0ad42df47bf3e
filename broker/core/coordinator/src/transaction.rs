//! The transaction coordinator: the producer and transaction state of each transactional ID, stored in
//! `__transaction_state`. It runs in the coordinator [runtime](crate::runtime).
//!
//! - [`machine`]: the pure state machine of one partition
//! - [`api`]: entry points for the request handlers
//! - [`producer_ids`]: the producer IDs that this broker can assign
//!
//! `broker_data_plane::transaction` sends the transaction markers and verifies transactional writes (KIP-890).
//!
//! Kafka returns `CONCURRENT_TRANSACTIONS` while the previous transaction is completing, and the client backs off. Here
//! the request waits instead, for at most [`machine::MARKER_WAIT_MS`].

pub mod api;
pub mod machine;
pub mod producer_ids;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::BrokerConfig;

pub use self::machine::{event, state, view};
use crate::runtime::CoordinatorRuntime;
use crate::runtime::budget::StateBudget;

/// The transaction coordinator of this broker.
pub type TransactionCoordinator = CoordinatorRuntime<machine::TransactionMachine>;

/// The config of the transaction coordinator.
#[derive(Debug, Clone)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub timeout_ms_max: i32,
    /// How long after its timeout an open transaction is aborted
    /// (`transaction.abort.timed.out.transaction.cleanup.interval.ms`).
    ///
    /// Kafka checks for timeouts at this interval, and Kafka Connect relies on the resulting delay: by default it
    /// commits every 60 s with a timeout of 60 s.
    pub abort_grace_ms: i64,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub cleanup_interval_ms: i64,
    /// `transaction.state.log.num.partitions`; used only to create the topic.
    pub topic_partitions: i32,
    /// The `max.message.bytes` of the internal topic.
    pub record_bytes_max: usize,
    /// The highest producer epoch before a new producer ID is assigned. Tests lower it.
    pub epoch_last: i16,
    /// The memory limit that all coordinators share. [`TransactionConfig::new`] sets no limit.
    pub budget: Arc<StateBudget>,
}

impl TransactionConfig {
    /// Builds the config from the broker config.
    pub fn new(broker: &BrokerConfig) -> Self {
        let config = &broker.transactions;
        Self {
            timeout_ms_max: config.transaction_max_timeout_ms,
            abort_grace_ms: config.abort_grace_ms,
            id_expiration_ms: config.transactional_id_expiration_ms,
            cleanup_interval_ms: config.remove_expired_cleanup_interval_ms,
            topic_partitions: config.state_log_num_partitions,
            record_bytes_max: usize::try_from(broker.log.max_message_bytes).unwrap_or(0),
            epoch_last: state::EPOCH_LAST,
            budget: Arc::default(),
        }
    }
}
