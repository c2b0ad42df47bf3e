//! The slow and hung log directories in the latest heartbeat of each broker. Only the active controller holds them, in
//! memory.
//!
//! Equal disks become slow at the same time, and an election would then only add load and interrupt the clients.

use std::collections::BTreeMap;

use protocol_codec::{BrokerId, Uuid};

use super::heartbeat::BrokerHeartbeat;
use crate::image::MetadataImage;
use crate::image::topics::{PartitionRegistration, UNASSIGNED_DIRECTORY};

/// A disk is healthier if its stalls are this many times shorter. The margin is wide because brokers notice a common
/// slowdown at different times. The stall of a hung disk keeps growing, so any working disk qualifies eventually.
const HEALTHIER_FACTOR: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct DiskHealth(BTreeMap<BrokerId, BrokerDisks>);

#[derive(Debug)]
struct BrokerDisks {
    hung: Vec<Uuid>,
    stalls_ms: Vec<(Uuid, u32)>,
}

impl DiskHealth {
    /// Stores the report in a heartbeat, if it comes from a registered broker.
    pub(crate) fn record(&mut self, image: &MetadataImage, heartbeat: &BrokerHeartbeat) {
        let BrokerHeartbeat { broker_id, broker_epoch, hung_dirs, dir_stalls_ms, .. } = heartbeat;
        if image.brokers.get(*broker_id).is_some_and(|broker| broker.epoch == *broker_epoch) {
            let disks = BrokerDisks { hung: hung_dirs.clone(), stalls_ms: dir_stalls_ms.clone() };
            self.0.insert(*broker_id, disks);
        }
    }

    /// Returns whether the replica on `candidate` has a healthier disk than the one on `hung`.
    pub(crate) fn is_healthier(
        &self,
        partition: &PartitionRegistration,
        candidate: BrokerId,
        hung: BrokerId,
    ) -> bool {
        let (is_hung, stall_ms) = self.of_replica(partition, candidate);
        !is_hung && stall_ms <= self.of_replica(partition, hung).1 / HEALTHIER_FACTOR
    }

    /// Returns whether a replica's disk is hung, and its stall. If the directory is unknown, the worst one counts.
    fn of_replica(&self, partition: &PartitionRegistration, broker_id: BrokerId) -> (bool, u32) {
        let Some(disks) = self.0.get(&broker_id) else { return (false, 0) };
        let known = partition.directory(broker_id).filter(|id| *id != UNASSIGNED_DIRECTORY);
        let holds = |dir: &Uuid| known.is_none_or(|known| known == *dir);
        let stall_ms =
            disks.stalls_ms.iter().filter(|(dir, _)| holds(dir)).map(|(_, ms)| *ms).max();
        (disks.hung.iter().any(holds), stall_ms.unwrap_or(0))
    }
}
