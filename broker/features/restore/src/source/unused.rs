//! Finds the segments that a restore leaves unused, although they may have records that the restored partition lacks.
//!
//! Garbage collection would delete them, so the restore fails unless the operator gives them up. The exception is the
//! upload after the restored one, which is usually in progress when a busy cluster is lost.

use std::collections::BTreeMap;

use controller::features::tier::image::is_same_generation;
use storage::remote::{ObjectId, ObjectKey, ObjectKind, RemoteSegment};

use super::Rules;
use super::complete::{History, State};
use super::listing::{Listing, Origin};

/// Returns a part of such a segment.
pub(super) fn find(
    listing: &Listing,
    origin: Origin,
    history: &History,
    chosen: &State,
    rules: Rules,
) -> Option<ObjectKey> {
    let old = origin.pointer;
    let new = chosen.pointer;
    let is_missing = |segment: &&RemoteSegment| listing.missing_part(segment).is_some();
    let holes: Vec<_> = chosen.manifest.segments.iter().filter(is_missing).collect();
    let is_restored = |it: &RemoteSegment| {
        new.start_offset <= it.base_offset.max(old.start_offset)
            && it.end_offset <= new.end_offset
            && holes
                .iter()
                .all(|h| h.end_offset <= it.base_offset || it.end_offset <= h.base_offset)
    };
    let listed = history.manifests.iter().flat_map(|(_, manifest)| &manifest.segments);
    let listed: BTreeMap<ObjectId, &RemoteSegment> = listed.map(|it| (it.id, it)).collect();
    // The inputs of a compaction have lower versions than its output.
    let lost = listed.values().copied().filter(|it| !is_restored(it)).filter(is_missing);
    let inputs_end = lost.map(|segment| segment.id.version).max().unwrap_or(0);
    let newest = chosen.newest.unwrap_or(ObjectId {
        version: old.version,
        leader_epoch: origin.leader_epoch,
        random: 0,
    });
    let is_later = |id: ObjectId| {
        if rules.keeps_end_offsets && !is_same_generation(id.leader_epoch, origin.leader_epoch) {
            return origin.precedes(id);
        }
        let was_committed = id.version > new.version.saturating_add(1)
            || new.end_offset < old.end_offset
            || history.unreadable.iter().any(|(manifest, _)| manifest.version == id.version);
        id.version > newest.version && id.leader_epoch >= newest.leader_epoch && was_committed
    };
    let may_have_records = |id: ObjectId| {
        let is_live = origin.precedes(id) || (id.version <= old.version && old.has_records());
        match listed.get(&id) {
            Some(it) if is_missing(it) => !new.has_records(),
            Some(it) => !is_restored(it),
            None if !is_live || history.irrelevant.contains(&id) => false,
            None if rules.keeps_end_offsets && !old.has_records() => is_later(id),
            None => !new.has_records() || id.version < inputs_end || is_later(id),
        }
    };
    listing.keys().find(|key| key.kind != ObjectKind::Manifest && may_have_records(key.id))
}
