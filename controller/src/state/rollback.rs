//! Skips the leader epochs that may have been used before the metadata was restored from a backup.
//!
//! Clients ignore metadata with a lower leader epoch than one that they have seen, also in a committed offset, and
//! followers find a divergence only if no epoch is used twice. The schema registry treats the skipped epochs as a
//! takeover, so that it does not reuse IDs either.

use protocol_codec::{BrokerId, LeaderEpoch};
use serde::{Deserialize, Serialize};

use super::elections::PartitionRef;
use super::leadership::partitions;
use super::random::SeededRandom;
use super::{Decide, Decision, Flags};
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::PartitionRegistration;

/// The minimum number of skipped epochs. Epochs without records leave no trace in a log.
const GAP_MIN: i32 = 1_000;

/// The number of possible gaps. The gap is random, because the same backup can be restored twice.
const GAP_CHOICES: usize = 4_000;

/// The largest plausible distance between the epoch of a log and that of its partition. A batch's checksum does not
/// cover the epoch, and a flipped high bit must not exhaust the epochs.
const LEAD_MAX: i32 = 1 << 24;

/// Raises the leader epochs of a broker's partitions, or of all partitions, if the metadata may have been rolled back.
/// Its outcome is the number of these partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SkipLeaderEpochs {
    pub broker_id: BrokerId,
    /// Whether a majority of the voters was restored or copied. The command then applies to all brokers.
    pub is_rolled_back: bool,
    /// The broker's log whose last leader epoch is furthest ahead of the metadata, with that epoch.
    pub ahead: Option<(PartitionRef, LeaderEpoch)>,
}

impl SkipLeaderEpochs {
    /// Returns by how many epochs a log with the last epoch `last` is ahead of the metadata, or `None` if it is not.
    pub fn lead(image: &MetadataImage, topic: &str, index: i32, last: LeaderEpoch) -> Option<i32> {
        let current = image.topics.by_name(topic)?.partition(index)?.leader_epoch;
        Some(last.0.saturating_sub(current.0)).filter(|lead| (1..=LEAD_MAX).contains(lead))
    }
}

impl Decide for SkipLeaderEpochs {
    type Outcome = usize;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> usize {
        // The broker's image may only have been behind.
        let lead = self
            .ahead
            .as_ref()
            .and_then(|(log, last)| Self::lead(image, &log.topic, log.partition_id, *last));
        if lead.is_none() && !self.is_rolled_back {
            return 0;
        }
        let random = SeededRandom::new(context.seed).below(GAP_CHOICES) as i32;
        let gap = lead.unwrap_or(0) + GAP_MIN + random;
        for (topic, partition_id, partition) in partitions(image) {
            if self.is_rolled_back || partition.replicas.contains(&self.broker_id) {
                let registration = PartitionRegistration {
                    leader_epoch: LeaderEpoch(partition.leader_epoch.0.saturating_add(gap)),
                    partition_epoch: partition.partition_epoch + 1,
                    ..PartitionRegistration::clone(partition)
                };
                let topic_id = topic.id;
                out.push(MetadataRecord::Partition { topic_id, partition_id, registration });
            }
        }
        out.len()
    }
}
