//! Finds the state of a partition that has the newest records in the bucket.
//!
//! A lagging copy can lack any object. Missing segments at either end of a manifest only narrow the pointer. A manifest
//! that lacks a segment in between is used unless a complete one reaches the same offset. Its later segments stay in
//! the log, because garbage collection would otherwise delete any number of records after the loss of one object.

use std::cmp::Reverse;

use broker_bucket::{Bucket, ObjectInfo};
use controller::features::tier::image::{ManifestPointer, PartitionId};
use protocol_codec::LeaderEpoch;
use storage::remote::{
    Manifest, ObjectId, ObjectKey, ObjectKind, RemoteSegment, part_ranges, partition_prefix,
};

use super::{Manifests, advance};
use crate::error::RestoreError;

/// The objects of a partition, sorted by key.
struct Listing {
    partition: PartitionId,
    objects: Vec<ObjectInfo>,
}

/// The usable part of one manifest.
#[derive(Clone)]
struct State {
    pointer: ManifestPointer,
    /// The first missing object within the range of `pointer`.
    hole: Option<String>,
}

/// Selects the pointer of a partition. `leader_epoch` and `old` are from the metadata backup.
pub(super) async fn newest_state(
    bucket: &Bucket,
    topic: &str,
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    old: ManifestPointer,
) -> Result<Manifests, RestoreError> {
    let (name, prefix) =
        (format!("{topic}-{}", partition.1), partition_prefix(partition.0, partition.1));
    let listing = Listing { partition, objects: bucket.list(&prefix).await? };
    let (mut found, mut states, mut first_missing) = (Manifests::default(), Vec::new(), None);
    for id in listing.candidates(leader_epoch, &old) {
        let key = id.manifest_key(partition.0, partition.1);
        let manifest = match bucket.get(&key).await {
            Ok(bytes) => Manifest::decode(&bytes).map_err(|error| error.to_string()),
            Err(error) if error.is_not_found() => Err("it is missing".to_owned()),
            Err(error) => return Err(error.into()),
        };
        let mut manifest = match manifest {
            Ok(manifest) => manifest,
            Err(reason) => {
                found.unreadable.push(format!("{key} ({reason})"));
                first_missing.get_or_insert(key);
                continue;
            }
        };
        manifest.remove_before(old.start_offset);
        if id.version <= old.version {
            manifest.truncate(old.end_offset);
        }
        let missing = listing.first_missing(&manifest.segments);
        let is_current = old.manifest == Some(id);
        if missing.is_none() && is_current {
            states.push(State { pointer: old, hole: None });
            break;
        }
        let is_complete = missing.is_none() && manifest.end_offset() >= Some(old.end_offset);
        first_missing = first_missing.or(missing);
        states.push(listing.usable_part(old, id, manifest));
        if is_complete {
            break;
        }
    }
    // `min_by_key` returns the first, and therefore the newest, of equal states.
    let best = states.iter().min_by_key(|State { pointer, hole }| {
        (!pointer.has_records(), Reverse(pointer.end_offset), hole.is_some(), pointer.start_offset)
    });
    let State { pointer, hole } = match best {
        Some(state) => state.clone(),
        None if old.has_records() && listing.has_segments(old.version) => {
            return Err(RestoreError::NoManifest { partition: name, prefix });
        }
        None => {
            State { pointer: ManifestPointer::empty(old.version, old.start_offset), hole: None }
        }
    };
    let other =
        describe_alternative(partition, &states, &pointer, hole.is_some()).unwrap_or_default();
    found
        .incomplete
        .extend(first_missing.map(|key| describe(&name, &key, &pointer, hole) + &other));
    found.newer.extend((pointer != old).then_some((partition, pointer)));
    Ok(found)
}

/// Names a state that ends earlier than `chosen`, but has no hole or has older records, which the operator may prefer.
fn describe_alternative(
    partition: PartitionId,
    states: &[State],
    chosen: &ManifestPointer,
    has_hole: bool,
) -> Option<String> {
    let State { pointer, .. } = states.iter().find(|State { pointer, hole }| {
        pointer.has_records()
            && (pointer.start_offset < chosen.start_offset || (has_hole && hole.is_none()))
    })?;
    let key = pointer.manifest?.manifest_key(partition.0, partition.1);
    let (first, last) = (pointer.start_offset, pointer.end_offset - 1);
    Some(format!(" instead of offsets {first} to {last} in {key}"))
}

fn describe(name: &str, missing: &str, pointer: &ManifestPointer, hole: Option<String>) -> String {
    let (first, last) = (pointer.start_offset, pointer.end_offset - 1);
    match hole {
        Some(key) => format!(
            "{name} (offsets {first} to {last}, but consumers stall until {key} is restored)"
        ),
        None if pointer.has_records() => {
            format!("{name} (offsets {first} to {last}, without {missing})")
        }
        None => format!("{name} (no records, without {missing})"),
    }
}

impl Listing {
    fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.objects.iter().filter_map(|object| ObjectKey::parse(&object.key))
    }

    /// Returns whether there is a segment that a pointer with this version may have referenced.
    fn has_segments(&self, version: u64) -> bool {
        self.keys().any(|key| key.kind != ObjectKind::Manifest && key.id.version <= version)
    }

    /// Returns the manifests after that of `old`, then that one, and then the earlier ones, each newest first.
    ///
    /// A manifest is safe to use even if it was never committed, because it lists only committed records.
    fn candidates(&self, leader_epoch: LeaderEpoch, old: &ManifestPointer) -> Vec<ObjectId> {
        let manifests = self.keys().filter(|key| key.kind == ObjectKind::Manifest);
        let mut all: Vec<ObjectId> = manifests.map(|key| key.id).collect();
        all.sort_by_key(|id| Reverse((id.leader_epoch, id.version, id.random)));
        let current = old.manifest.filter(|_| old.has_records());
        let later =
            all.iter().filter(|id| id.version > old.version && id.leader_epoch >= leader_epoch);
        let earlier = all.iter().filter(|id| current.is_some_and(|it| id.version < it.version));
        later.chain(&current).chain(earlier).copied().collect()
    }

    /// Returns the key of a part of `segment` that is absent or only partly copied.
    fn missing_part(&self, segment: &RemoteSegment) -> Option<String> {
        part_ranges(0..segment.total_size()).find_map(|part| {
            let key = segment.id.part_key(self.partition.0, self.partition.1, part.part);
            let expected = ObjectInfo { key, size: part.range.end };
            self.objects.binary_search(&expected).is_err().then_some(expected.key)
        })
    }

    fn first_missing(&self, segments: &[RemoteSegment]) -> Option<String> {
        segments.iter().find_map(|segment| self.missing_part(segment))
    }

    /// Returns the state without the missing segments at both ends of `manifest`.
    fn usable_part(&self, old: ManifestPointer, id: ObjectId, mut manifest: Manifest) -> State {
        let is_missing = |segment: &&RemoteSegment| self.missing_part(segment).is_some();
        if let Some(&first) = manifest.segments.iter().rev().take_while(is_missing).last() {
            manifest.truncate(first.base_offset);
        }
        let skipped = manifest.segments.iter().take_while(is_missing).last();
        let start_offset = skipped.map_or(old.start_offset, |segment| segment.end_offset);
        let hole = self.first_missing(manifest.segments_from(start_offset));
        // An earlier manifest can have values that compaction has removed since, so their tombstones must stay.
        let is_earlier = old.manifest.is_some_and(|current| id.version < current.version);
        let first_dirty_offset = if is_earlier { start_offset } else { old.first_dirty_offset };
        let base = ManifestPointer { start_offset, end_offset: start_offset, ..old };
        let pointer = match advance(base, id, manifest) {
            Some(new) => ManifestPointer {
                version: new.version.max(old.version),
                first_dirty_offset: first_dirty_offset.min(new.end_offset),
                min_local_offset: new.min_local_offset.min(new.end_offset),
                ..new
            },
            None => ManifestPointer::empty(old.version, old.start_offset),
        };
        State { pointer, hole }
    }
}
