//! BypassLinks: moves leaders and shrinks ISRs so that no partition depends on a broken link between two brokers.
//!
//! [`crate::broken_links`] chooses the demoted brokers.

use protocol_codec::BrokerId;
use serde::{Deserialize, Serialize};

use super::partition_update::PartitionUpdate;
use super::{Decide, Decision, Flags, leadership};
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::PartitionRegistration;

/// Broker `from` cannot reach the inter-broker listener of broker `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BrokenLink {
    pub from: BrokerId,
    pub to: BrokerId,
}

/// The active controller's response to broken links; see [`crate::broken_links`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BypassLinks {
    /// A follower that cannot reach its leader leaves the ISR.
    pub links: Vec<BrokenLink>,
    /// These brokers give up every leadership that another replica can take without losing committed records.
    pub demoted: Vec<BrokerId>,
    /// These leaders remove their followers from the ISR themselves. See
    /// [`super::heartbeat::LinkReport::waits_for_followers`].
    pub waiting_leaders: Vec<BrokerId>,
}

impl Decide for BypassLinks {
    type Outcome = usize;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Returns the number of partitions that change.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        for (topic, partition_id, partition) in leadership::partitions(image) {
            let Some(leader) = partition.leader else { continue };
            let moves = self.demoted.contains(&leader) && has_successor(image, partition, self);
            // A demoted broker leaves the ISR with its leadership, because the new leader would otherwise wait for a
            // replica that may be unable to fetch. It rejoins as soon as it does fetch.
            let leaves = |id: BrokerId| {
                if moves {
                    return self.demoted.contains(&id);
                }
                self.links.contains(&BrokenLink { from: id, to: leader })
                    && !self.waiting_leaders.contains(&leader)
            };
            if !partition.isr.iter().any(|id| leaves(*id)) {
                continue;
            }
            let may_lead = |id| !leaves(id) && leadership::may_lead(image, partition, id, None);
            let config = context.rules.election(&image.configs, &topic.name);
            let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
            update.isr.retain(|id| !leaves(*id));
            let Ok(change) = update.build(topic.id, partition_id) else { continue };
            out.extend(change.map(MetadataRecord::PartitionChange));
        }
        out.len()
    }
}

/// Returns whether a broker that is not demoted has every committed record and can lead.
fn has_successor(
    image: &MetadataImage,
    partition: &PartitionRegistration,
    bypass: &BypassLinks,
) -> bool {
    let stays = |id: &BrokerId| !bypass.demoted.contains(id);
    // With a short `replica.lag.time.max.ms`, the leader has already moved its followers to the ELR.
    let candidates = if partition.isr.iter().any(stays) {
        &partition.isr
    } else {
        &partition.eligible_leader_replicas
    };
    candidates.iter().any(|id| stays(id) && leadership::may_lead(image, partition, *id, None))
}
