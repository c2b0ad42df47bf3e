//! The transaction coordinator: who produces under a transactional id, and what becomes of its
//! transactions, kept in `__transaction_state`.
//!
//! - [`machine`]: the state machine of one partition, pure: all that is decided
//! - [`api`]: what the handlers call
//! - [`verification`]: what leaders ask before they append the first batch of a transaction
//! - [`holding`]: saying who keeps a group from its offsets
//! - [`markers`]: telling the leaders of all partitions how a transaction has ended
//!
//! Around the machine is what every coordinator has: [`crate::coordinator`].
//!
//! Where Kafka answers CONCURRENT_TRANSACTIONS because the last transaction is being finished, and the
//! client sleeps, the request waits here, for [`machine::MARKER_WAIT_MS`] at most.

pub mod api;
pub mod machine;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::BrokerConfig;

pub use self::machine::{event, state, view};
use crate::runtime::CoordinatorRuntime;
use crate::runtime::budget::StateBudget;

/// All transactional ids of this broker.
pub type TransactionCoordinator = CoordinatorRuntime<machine::Machine>;

/// The settings of the coordinator.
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
    /// `transaction.state.log.num.partitions`: what the topic is created with.
    pub topic_partitions: i32,
    /// Largest batch that the internal topic takes (`message.max.bytes`).
    pub record_bytes_max: usize,
    /// The last epoch that a producer is given before it gets another id; few in tests.
    pub epoch_last: i16,
    /// The memory limit that all coordinators share. [`TransactionConfig::new`] sets no limit.
    pub budget: Arc<StateBudget>,
}

impl TransactionConfig {
    /// The broker's settings.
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
