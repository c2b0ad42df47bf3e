//! Counts the events in which `_schemas-0` may have lost committed records, so that the registry can skip their IDs.
//!
//! Each event raises the partition epoch to the next multiple of [`EPOCHS_PER_LOSS`]. The count is therefore atomic with
//! the election, and needs no record that an older release cannot read.

use node_common::internal_topics::SCHEMAS_TOPIC;

use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::PartitionRegistration;

const EPOCHS_PER_LOSS: i32 = 10_000;

/// Returns an upper bound for the number of times that `_schemas-0` has lost committed records.
pub fn possible_schema_losses(partition: &PartitionRegistration) -> i32 {
    partition.partition_epoch / EPOCHS_PER_LOSS
}

/// Counts a loss if `out` elects a leader by unclean recovery.
pub(super) fn count_recovery(image: &MetadataImage, out: &mut Vec<MetadataRecord>) {
    count_if(image, out, |before, after| {
        before.leader.is_none() && after.leader.is_some_and(|id| !before.is_in_isr_or_elr(id))
    });
}

/// Counts a loss if `is_loss` holds for the states of the partition before and after the changes in `out`.
pub(super) fn count_if(
    image: &MetadataImage,
    out: &mut Vec<MetadataRecord>,
    is_loss: fn(&PartitionRegistration, &PartitionRegistration) -> bool,
) {
    let Some(topic) = image.topics.by_name(SCHEMAS_TOPIC) else { return };
    let Some(before) = topic.partition(0) else { return };
    let mut registration = PartitionRegistration::clone(before);
    for record in &*out {
        if let MetadataRecord::PartitionChange(change) = record
            && (change.topic_id, change.partition_id) == (topic.id, 0)
        {
            registration = registration.merged(change);
        }
    }
    if is_loss(before, &registration) {
        registration.partition_epoch =
            (possible_schema_losses(&registration) + 1).saturating_mul(EPOCHS_PER_LOSS);
        out.push(MetadataRecord::Partition { topic_id: topic.id, partition_id: 0, registration });
    }
}
