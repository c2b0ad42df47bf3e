//! Charges the producer state of a transaction's markers before a client adds a partition to the transaction.

use broker_coordinator::runtime::producer_budget::NewProducerError;
use broker_coordinator::runtime::replica_shares::ReplicaPlacement;
use node_common::principal::Principal;

use crate::broker::Broker;

/// Charges the state of a producer in `partition` to `principal`. Call it only for an authorized request.
///
/// # Errors
/// The principal would exceed its share of the `markers` pool. The rejection is logged and counted.
pub(super) fn reserve(
    broker: &Broker,
    principal: &Principal,
    producer_id: i64,
    partition: (&str, i32),
) -> Result<(), NewProducerError> {
    let budget = &broker.groups().config().budget;
    let now_ms = broker.clock().monotonic_ms();
    let duration_ms = broker.config().producers.producer_id_expiration_ms;
    let placement = || ReplicaPlacement::new(&broker.image(), broker.node_id(), partition);
    let reserved = budget.markers.lock().reserve(
        principal,
        producer_id,
        partition,
        placement,
        now_ms,
        duration_ms,
    );
    reserved.inspect_err(|error| {
        budget.count_rejection();
        tracing::warn!(%principal, pool = "markers", "{error}");
    })
}
