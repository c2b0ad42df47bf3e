//! The client's cache of broker addresses, the controller and coordinators.

use std::collections::{BTreeMap, HashMap};

use node_common::address::Address;
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::metadata;

use super::CoordinatorKeyType;

/// Bounds the coordinator cache, because console users can look up arbitrary group IDs.
const COORDINATORS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct ClusterCache {
    nodes: BTreeMap<i32, Address>,
    pub(super) controller: Option<i32>,
    pub(super) cluster_id: Option<String>,
    coordinators: HashMap<(CoordinatorKeyType, String), i32>,
}

impl ClusterCache {
    pub(super) fn update(&mut self, response: &metadata::Response) {
        let address = |host: &str, port: i32| {
            // An out-of-range port becomes 0, which makes the broker unreachable.
            Address::new(host, u16::try_from(port).unwrap_or_default())
        };
        let nodes = response.brokers.iter();
        self.nodes =
            nodes.map(|node| (node.node_id, address(&node.host, node.port))).collect_btree();
        self.controller = Some(response.controller_id).filter(|id| self.nodes.contains_key(id));
        self.cluster_id = response.cluster_id.as_deref().map(str::to_owned);
    }

    pub(super) fn address(&self, id: i32) -> Option<Address> {
        self.nodes.get(&id).cloned()
    }

    pub(super) fn addresses(&self) -> Vec<Address> {
        self.nodes.values().cloned().collect()
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        self.nodes.keys().copied().collect()
    }

    pub(super) fn coordinator(&self, kind: CoordinatorKeyType, key: &str) -> Option<i32> {
        self.coordinators.get(&(kind, key.to_owned())).copied()
    }

    pub(super) fn insert_coordinator(&mut self, kind: CoordinatorKeyType, key: &str, id: i32) {
        if self.coordinators.len() >= COORDINATORS_MAX {
            self.clear_coordinators();
        }
        self.coordinators.insert((kind, key.to_owned()), id);
    }

    pub(super) fn clear_coordinators(&mut self) {
        self.coordinators.clear();
    }
}
