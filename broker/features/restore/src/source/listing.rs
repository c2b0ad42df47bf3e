//! The objects that the bucket has for one partition.

use std::cmp::Reverse;

use broker_bucket::ObjectInfo;
use controller::features::tier::image::{ManifestPointer, PartitionId, is_same_generation};
use protocol_codec::LeaderEpoch;
use storage::remote::{ObjectId, ObjectKey, ObjectKind, RemoteSegment, part_ranges};

use super::Rules;

/// A partition in the metadata that is restored.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) partition: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) pointer: ManifestPointer,
}

/// The objects of a partition.
pub(super) struct Listing {
    pub(super) partition: PartitionId,
    /// Sorted by key.
    pub(super) objects: Vec<ObjectInfo>,
}

impl Origin {
    /// Returns whether an object may have been committed after the metadata.
    pub(super) fn precedes(&self, id: ObjectId) -> bool {
        id.version > self.pointer.version && id.leader_epoch >= self.leader_epoch
    }
}

impl Listing {
    pub(super) fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.objects.iter().filter_map(|object| ObjectKey::parse(&object.key))
    }

    /// Returns the manifests after that of `origin`, then that one, and then the earlier ones, each newest first. With
    /// [`Rules::keeps_end_offsets`], the later ones only replace that of `origin`.
    ///
    /// A manifest is safe to use even if it was never committed, because it lists only committed records.
    pub(super) fn candidates(&self, origin: Origin, rules: Rules) -> Vec<ObjectId> {
        let manifests = self.keys().filter(|key| key.kind == ObjectKind::Manifest);
        let mut all: Vec<ObjectId> = manifests.map(|key| key.id).collect();
        all.sort_by_key(|id| Reverse((id.leader_epoch, id.version, id.random)));
        let current = origin.pointer.manifest.filter(|_| origin.pointer.has_records());
        let later = all.iter().filter(|id| origin.precedes(**id));
        // An earlier generation may have had other records at the same offsets.
        let earlier = all.iter().filter(|id| {
            current.is_some_and(|it| {
                id.version < it.version && is_same_generation(id.leader_epoch, it.leader_epoch)
            })
        });
        if rules.keeps_end_offsets {
            current.iter().chain(later).chain(earlier).copied().collect()
        } else {
            later.chain(&current).chain(earlier).copied().collect()
        }
    }

    /// Returns the key of a part of `segment` that is absent or only partly copied.
    pub(super) fn missing_part(&self, segment: &RemoteSegment) -> Option<String> {
        part_ranges(0..segment.total_size()).find_map(|part| {
            let key = segment.id.part_key(self.partition.0, self.partition.1, part.part);
            let expected = ObjectInfo { key, size: part.range.end };
            self.objects.binary_search(&expected).is_err().then_some(expected.key)
        })
    }

    pub(super) fn first_missing(&self, segments: &[RemoteSegment]) -> Option<String> {
        segments.iter().find_map(|segment| self.missing_part(segment))
    }
}
