//! The topics whose offsets are synced, and the translation of an offset for them.

use std::collections::BTreeMap;

use broker_client::group_offsets::GroupOffset;
use broker_client::json_api::mirror::PartitionProgress;
use broker_client::json_api::mirror::groups::PartitionCommit;
use broker_client::json_api::mirror::snapshot::End;
use controller::MetadataImage;
use controller::features::mirror::image::{MirrorState, MirrorTopic};
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::{ErrorCode, Uuid};

use crate::local::{LocalTopic, SourceId};

/// By topic name.
pub(super) type Targets = BTreeMap<String, Target>;

/// Returns whether the offsets for a topic are synced. After a failover, the source may have progress whose results this
/// cluster lacks, so a group must repeat those records.
pub(super) fn is_synced(topic: &MirrorTopic) -> bool {
    let has_stopped = matches!(topic.state, MirrorState::CuttingOver | MirrorState::Writable);
    topic.state.is_fetching() || (has_stopped && !topic.is_forced)
}

/// A topic whose offsets are synced.
#[derive(Debug, Default)]
pub(super) struct Target {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) source_id: Uuid,
    pub(super) since_ms: i64,
    pub(super) partition_count: i32,
    pub(super) has_transactions: bool,
    /// The first leader epoch of partition 0 after the promotion, or `None` if the topic is still being mirrored.
    pub(super) first_local_epoch: Option<i32>,
    /// Ordered by index. It lacks the partitions whose leader did not respond. After a promotion, it has the cutover
    /// offsets in place of the high watermarks.
    pub(super) partitions: Vec<PartitionProgress>,
    /// In index order. It is empty if the source has not reported them.
    pub(super) source_ends: Vec<End>,
}

impl Target {
    /// Returns the targets of a mirror by name.
    pub(super) fn all(image: &MetadataImage, mirror: &str) -> Targets {
        let mut targets = BTreeMap::new();
        for local in LocalTopic::all(image, mirror) {
            let id = local.topic.id;
            let is_promoted = !local.mirrored.state.is_fetching();
            let first = image.mirrors.partition((id, 0)).filter(|_| is_promoted);
            let first_local_epoch = first.and_then(|it| Some(it.first_local_epoch?.0));
            // A writable topic that joined the mirror through a cancelled resync has no cutover.
            if !is_synced(local.mirrored) || (is_promoted && first_local_epoch.is_none()) {
                continue;
            }
            let mut partitions = Vec::new();
            for (index, partition) in local.topic.numbered_partitions() {
                let entry = image.mirrors.partition((id, index));
                if let Some(cutover) = entry.and_then(|it| it.cutover.as_ref()) {
                    partitions.push(PartitionProgress {
                        partition: index,
                        leader_epoch: partition.leader_epoch.0,
                        high_watermark: cutover.point.end_offset.0,
                        ..Default::default()
                    });
                }
            }
            let target = Self {
                name: local.name().to_owned(),
                id,
                source_id: local.mirrored.source_topic_id,
                since_ms: local.mirrored.since_ms,
                partition_count: local.topic.partition_count(),
                has_transactions: local.mirrored.has_transactions,
                first_local_epoch,
                partitions,
                source_ends: Vec::new(),
            };
            targets.insert(local.name().to_owned(), target);
        }
        targets
    }

    pub(super) fn on_source(&self) -> SourceId<'_> {
        (&self.name, self.source_id)
    }

    pub(super) fn is_promoted(&self) -> bool {
        self.first_local_epoch.is_some()
    }

    /// Returns whether the source's topic now mirrors this one. Only a resync raises its epoch that far.
    pub(super) fn is_mirrored_by(&self, source: &MetadataResponseTopic) -> bool {
        let epochs = self.first_local_epoch.zip(source.partitions.first());
        epochs.is_some_and(|(local, partition)| partition.leader_epoch > local)
    }

    pub(super) fn partition(&self, index: i32) -> Option<&PartitionProgress> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, |it| it.partition).ok()?)
    }

    pub(super) fn source_end(&self, index: i32) -> Option<i64> {
        Some(self.source_ends.get(usize::try_from(index).ok()?)?.offset)
    }

    /// Returns the local commit for an offset of the source, or the reason why there is none.
    pub(super) fn translate(&self, entry: &GroupOffset) -> Result<PartitionCommit, String> {
        match ErrorCode::from_code(entry.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            ErrorCode::UnstableOffsetCommit => return Err("its transaction is open".to_owned()),
            code => return Err(format!("the source returned {code}")),
        }
        let local = self.partition(entry.partition).ok_or(if self.is_promoted() {
            "the partition has no cutover offset"
        } else {
            "the partition has no leader in this cluster"
        })?;
        let is_capped = entry.offset > local.high_watermark;
        // A Java consumer ignores metadata whose epoch is below the committed one, and then hangs.
        let keeps_epoch = !is_capped && entry.leader_epoch < local.leader_epoch;
        Ok(PartitionCommit {
            partition: entry.partition,
            offset: if is_capped { local.high_watermark } else { entry.offset },
            leader_epoch: if keeps_epoch { entry.leader_epoch } else { -1 },
            metadata: entry.metadata.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offset and the epoch that are committed for a partition that has 100 records, in epoch 7.
    fn translate(offset: i64, leader_epoch: i32) -> (i64, i32) {
        let partitions =
            vec![PartitionProgress { leader_epoch: 7, high_watermark: 100, ..Default::default() }];
        let entry = GroupOffset { offset, leader_epoch, ..Default::default() };
        let commit = Target { partitions, ..Target::default() }.translate(&entry).unwrap();
        (commit.offset, commit.leader_epoch)
    }

    #[test]
    fn a_commit_is_never_ahead_of_the_local_partition() {
        assert_eq!(translate(100, 6), (100, 6));
        assert_eq!(translate(100, 7), (100, -1));
        assert_eq!(translate(101, 6), (100, -1));
        assert_eq!(translate(-1, -1), (-1, -1));
    }
}
