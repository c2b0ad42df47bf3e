//! Limits the producer state that this broker makes other brokers store.
//!
//! A replica does not know the principal behind a batch or a marker. Each of `n` brokers therefore admits at most `1/n` of
//! a pool for any other broker. Load that is spread over the cluster still gets a limit that does not shrink with `n`.

use std::collections::BTreeMap;

use controller::MetadataImage;
use node_common::fair_share::FairShare;
use node_common::principal::Principal;
use protocol_codec::BrokerId;

use super::producer_budget::{NewProducerError, PRODUCER_BYTES};

/// Where the producer state of a partition is stored. The default means only on this broker.
#[derive(Clone, Debug, Default)]
pub struct ReplicaPlacement {
    /// The replicas, without this broker.
    pub(super) others: Box<[BrokerId]>,
    /// The number of registered brokers.
    pub(super) brokers: usize,
    pub(super) is_led_elsewhere: bool,
}

impl ReplicaPlacement {
    /// Returns the placement of a partition as the broker `here` sees it, or the default if the partition does not exist.
    pub fn new(image: &MetadataImage, here: BrokerId, (topic, index): (&str, i32)) -> Self {
        let partition = image.topics.by_name(topic).and_then(|topic| topic.partition(index));
        partition.map_or_else(Self::default, |partition| Self {
            others: partition.replicas.iter().copied().filter(|id| *id != here).collect(),
            brokers: image.brokers.len(),
            is_led_elsewhere: partition.leader != Some(here),
        })
    }

    /// Returns the charge for one producer. Unlike a divided limit, it stays valid when the number of brokers changes.
    fn weight(&self) -> usize {
        self.brokers * PRODUCER_BYTES
    }
}

/// The share of each principal on each other broker.
#[derive(Debug)]
pub(super) struct ReplicaShares {
    limit: usize,
    by_broker: BTreeMap<BrokerId, FairShare<Principal>>,
}

impl ReplicaShares {
    /// Creates the accounts for brokers whose pools have `limit` bytes.
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, by_broker: BTreeMap::new() }
    }

    /// Charges one producer on all other replicas, or on none if it exceeds the share on one of them.
    pub(super) fn try_charge(
        &mut self,
        principal: &Principal,
        placement: &ReplicaPlacement,
    ) -> Result<(), NewProducerError> {
        for id in &placement.others {
            let checked = self.account(*id).check(principal, placement.weight());
            checked.map_err(|_| NewProducerError::ReplicaLimit(*id))?;
        }
        for id in &placement.others {
            self.account(*id).charge(principal, placement.weight());
        }
        Ok(())
    }

    /// Undoes [`Self::try_charge`].
    pub(super) fn release(&mut self, principal: &Principal, placement: &ReplicaPlacement) {
        for id in &placement.others {
            self.account(*id).release(principal, placement.weight());
        }
    }

    fn account(&mut self, id: BrokerId) -> &mut FairShare<Principal> {
        self.by_broker.entry(id).or_insert_with(|| FairShare::new(self.limit))
    }
}
