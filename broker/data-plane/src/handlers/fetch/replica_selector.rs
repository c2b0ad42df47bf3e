//! Selects a preferred read replica in the consumer's rack (KIP-392).
//!
//! The leader returns the replica's id instead of records, and the consumer switches to it. The consumer returns to the
//! leader periodically, or when the follower rejects it, and is then redirected again.

use std::cmp::Reverse;

use broker_config::ReplicaSelector;
use broker_coordinator::runtime::owned::owned_str;
use broker_replication::Partition;
use broker_security::context::RequestContext;
use protocol_codec::messages::fetch::Request;
use protocol_codec::{BrokerId, Offset, StrBytes};

use crate::broker::Broker;

/// Selects replicas in the rack of one consumer.
pub(super) struct RackAwareSelector<'a> {
    broker: &'a Broker,
    rack: StrBytes,
    /// The listener that the consumer connected to. The selected broker must have it too.
    listener: &'a str,
}

impl<'a> RackAwareSelector<'a> {
    /// Returns `None` if rack-aware selection does not apply or this broker is already in the consumer's rack.
    pub(super) fn for_request(
        broker: &'a Broker,
        context: &'a RequestContext,
        request: &Request,
    ) -> Option<Self> {
        let config = broker.config();
        let rack = &request.rack_id;
        let is_enabled = config.replication.replica_selector == ReplicaSelector::RackAware
            && !rack.is_empty()
            && request.replica_id.max(request.replica_state.replica_id) < 0;
        if !is_enabled || config.rack.as_deref() == Some(&**rack) {
            return None;
        }
        Some(Self { broker, rack: owned_str(rack), listener: &context.connection.listener })
    }

    /// Returns the most caught-up follower in the consumer's rack that can serve `offset`.
    pub(super) fn select(&self, partition: &Partition, offset: Offset) -> Option<BrokerId> {
        if !partition.is_leader() || !partition.has_followers() {
            return None;
        }
        let image = self.broker.image();
        let is_in_rack = |id: BrokerId| {
            image.brokers.get(id).is_some_and(|broker| {
                broker.is_active()
                    && !image.brokers.is_in_maintenance(id)
                    && broker.rack.as_deref() == Some(&*self.rack)
                    && broker.endpoint(self.listener).is_some()
            })
        };
        let readable = partition.readable_from(offset).into_iter();
        let in_rack = readable.filter(|replica| is_in_rack(replica.broker_id));
        let best = in_rack.max_by_key(|candidate| {
            (candidate.end, candidate.caught_up_ms, Reverse(candidate.broker_id))
        });
        best.map(|replica| replica.broker_id)
    }
}
