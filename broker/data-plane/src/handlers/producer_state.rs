//! Charges the producer state that Produce and TxnOffsetCommit create to `barnabas.state.max.bytes`.

use broker_coordinator::runtime::budget::StateLimitExceeded;
use broker_replication::Partition;
use node_common::principal::Principal;
use storage::{Occupancy, ProducerCharge};

use crate::broker::Broker;

/// Charges one producer in all replicas of `partition` to `principal`.
///
/// # Errors
/// The producer does not fit. The rejection is logged and counted.
pub(super) fn charge(
    broker: &Broker,
    principal: &Principal,
    partition: &Partition,
    occupancy: Occupancy,
) -> Result<ProducerCharge, StateLimitExceeded> {
    let image = broker.image();
    let topic = image.topics.by_id(&partition.topic_id());
    let state = topic.and_then(|topic| topic.partition(partition.topic_partition().partition));
    let replicas = state.map_or(&[][..], |state| &state.replicas);
    let now_ms = broker.clock().monotonic_ms();
    broker.groups().config().budget.charge_producer(principal, replicas, occupancy, now_ms)
}
