//! Finds the state of a partition that has the newest records in the bucket.
//!
//! A lagging copy can lack any object. Missing segments at either end of a manifest only narrow the pointer. A manifest
//! that lacks a segment in between is used unless a complete one reaches the same offset. Its later segments stay in
//! the log, because garbage collection would otherwise delete any number of records after the loss of one object.
//!
//! If the output of a compaction is missing, an earlier manifest still lists its inputs. The later uploads are then added
//! to that manifest, and the result is stored as a new one.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use broker_bucket::Bucket;
use controller::features::tier::image::{ManifestPointer, PartitionId, is_same_generation};
use futures_util::future::try_join;
use protocol_codec::LeaderEpoch;
use storage::leader_epoch_cache::EpochEntry;
use storage::remote::{Manifest, ObjectId, RemoteSegment, partition_prefix};

use super::listing::{Listing, Origin};
use super::{Manifests, Rules, advance, unused};
use crate::error::RestoreError;

/// The leader epoch in the ID of a manifest that a restore has written. No later restore takes it for an upload.
const NO_LEADER: LeaderEpoch = LeaderEpoch(-1);

/// The usable part of one manifest.
#[derive(Clone)]
pub(super) struct State {
    pub(super) pointer: ManifestPointer,
    /// The manifest from which the last segment is taken.
    pub(super) newest: Option<ObjectId>,
    /// Ends where `pointer` does.
    pub(super) manifest: Manifest,
    /// Whether no object in the bucket has exactly these segments.
    is_changed: bool,
    /// The first missing object within the range of `pointer`.
    hole: Option<String>,
}

/// The manifests of a partition that were read.
#[derive(Default)]
pub(super) struct History {
    /// Newest first, and without the offsets that cannot be part of the log.
    pub(super) manifests: Vec<(ObjectId, Manifest)>,
    /// The segments that are known to have no record of the log.
    pub(super) irrelevant: BTreeSet<ObjectId>,
    /// Each manifest that is missing or corrupt, and its problem.
    pub(super) unreadable: Vec<(ObjectId, String)>,
    /// The manifests whose last segments were removed.
    truncated: BTreeSet<ObjectId>,
    first_missing: Option<String>,
}

/// Selects the pointer of a partition.
pub(super) async fn newest_state(
    bucket: &Bucket,
    topic: &str,
    origin: Origin,
    rules: Rules,
) -> Result<Manifests, RestoreError> {
    let Origin { partition, pointer: old, .. } = origin;
    let name = format!("{topic}-{}", partition.1);
    let (listing, history) = read_history(bucket, origin, rules).await?;
    let mut states: Vec<State> = Vec::new();
    for (id, manifest) in &history.manifests {
        let state = usable_part(&listing, old, *id, manifest.clone());
        let is_changed = state.is_changed || history.truncated.contains(id);
        states.push(State { is_changed, ..state });
    }
    states.extend(rules.new_manifest.and_then(|_| replay_uploads(&listing, old, &history)));
    // `min_by_key` returns the first, and therefore the newest, of equal states.
    let best = states.iter().min_by_key(|State { pointer, hole, .. }| {
        (!pointer.has_records(), Reverse(pointer.end_offset), hole.is_some(), pointer.start_offset)
    });
    let mut best = best.cloned().unwrap_or_else(|| State::empty(old));

    let mut found = Manifests::default();
    let key = |id: ObjectId| id.manifest_key(partition.0, partition.1);
    let unreadable = history.unreadable.iter();
    found.unreadable.extend(unreadable.map(|(id, reason)| format!("{} ({reason})", key(*id))));
    let unusable = unused::find(&listing, origin, &history, &best, rules);
    found.unusable.extend(unusable.map(|key| format!("{name} ({key})")));
    if let Some(missing) = &history.first_missing {
        let other = describe_alternative(partition, &states, &best).unwrap_or_default();
        found.incomplete.push(describe(&name, missing, &best) + &other);
    }
    if let Some(random) = rules.new_manifest.filter(|_| best.is_changed) {
        let id = ObjectId { version: best.pointer.version, leader_epoch: NO_LEADER, random };
        best.pointer.manifest = Some(id);
        found.new_manifests.insert(key(id), best.manifest);
    }
    found.newer.extend((best.pointer != old).then_some((partition, best.pointer)));
    Ok(found)
}

/// Lists a partition, and reads its manifests down to the first one that has all its segments and reaches the end of the
/// backup's pointer.
async fn read_history(
    bucket: &Bucket,
    origin: Origin,
    rules: Rules,
) -> Result<(Listing, History), RestoreError> {
    let Origin { partition, pointer: old, leader_epoch } = origin;
    let objects = async { Ok(bucket.list(&partition_prefix(partition.0, partition.1)).await?) };
    let current = async {
        match old.manifest.filter(|_| old.has_records()) {
            Some(id) => read_manifest(bucket, partition, id).await,
            None => Ok(Ok(Manifest::default())),
        }
    };
    let (objects, current) = try_join(objects, current).await?;
    let listing = Listing { partition, objects };
    let mut history = History::default();
    for id in listing.candidates(origin, rules) {
        let is_current = old.manifest == Some(id);
        let result =
            if is_current { current.clone() } else { read_manifest(bucket, partition, id).await? };
        let mut manifest = match result {
            Ok(manifest) => manifest,
            Err(reason) => {
                history.unreadable.push((id, reason));
                history.first_missing.get_or_insert(id.manifest_key(partition.0, partition.1));
                continue;
            }
        };
        let expired = manifest.segments.iter().filter(|it| it.end_offset <= old.start_offset);
        history.irrelevant.extend(expired.map(|segment| segment.id));
        manifest.remove_before(old.start_offset);
        if id.version > old.version
            && is_same_generation(id.leader_epoch, leader_epoch)
            && current.as_ref().is_ok_and(|current| !continues(&manifest, current, old.version))
        {
            history.irrelevant.extend(manifest.segments.iter().map(|segment| segment.id));
            continue;
        }
        if (id.version <= old.version || rules.keeps_end_offsets)
            && let Some(later) = manifest.segments.iter().find(|it| it.end_offset > old.end_offset)
        {
            manifest.truncate(later.base_offset);
            history.truncated.insert(id);
        }
        let missing = listing.first_missing(&manifest.segments);
        let is_complete = missing.is_none() && manifest.end_offset() >= Some(old.end_offset);
        history.first_missing = history.first_missing.or(missing);
        history.manifests.push((id, manifest));
        if is_complete {
            break;
        }
    }
    Ok((listing, history))
}

/// Returns a manifest, or the reason that it is missing or corrupt.
async fn read_manifest(
    bucket: &Bucket,
    (topic_id, partition): PartitionId,
    id: ObjectId,
) -> Result<Result<Manifest, String>, RestoreError> {
    match bucket.get(&id.manifest_key(topic_id, partition)).await {
        Ok(bytes) => Ok(Manifest::decode(&bytes).map_err(|error| error.to_string())),
        Err(error) if error.is_not_found() => Ok(Err("it is missing".to_owned())),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether `later` descends from the manifest that was `current` at `version`.
///
/// A cluster that starts from a copy of its disks uses versions and leader epochs again, but never the random part of an
/// ID. A segment enters a manifest only with the commit of its own version.
fn continues(later: &Manifest, current: &Manifest, version: u64) -> bool {
    let mut inherited = later.segments.iter().filter(|segment| segment.id.version <= version);
    inherited.all(|it| current.segments_from(it.base_offset).first() == Some(it))
}

/// Adds the later uploads to the newest manifest that has all its segments, which undoes the compactions since then.
///
/// No later output of a compaction is combined with earlier inputs, because it may lack their tombstones.
fn replay_uploads(listing: &Listing, old: ManifestPointer, history: &History) -> Option<State> {
    let is_whole =
        |it: &Manifest| !it.segments.is_empty() && listing.first_missing(&it.segments).is_none();
    let count = history.manifests.iter().position(|(_, manifest)| is_whole(manifest))?;
    let ((base_id, base), later) = history.manifests.get(..=count)?.split_last()?;
    let mut manifest = base.clone();
    let mut newest = None;
    'manifests: for (id, source) in later.iter().rev() {
        if !is_same_generation(id.leader_epoch, base_id.leader_epoch) {
            break;
        }
        let end = manifest.end_offset()?;
        if source.segments.first().is_some_and(|first| first.base_offset > end) {
            // Retention has removed the offsets in between.
            break;
        }
        for segment in source.segments_from(end) {
            let epoch = source.epoch_for_offset(segment.base_offset);
            let first = epoch.map(|epoch| EpochEntry { epoch, start_offset: segment.base_offset });
            let offsets = segment.base_offset + 1..segment.end_offset;
            let others = source.epochs.iter().filter(|it| offsets.contains(&it.start_offset));
            let epochs: Vec<_> = first.into_iter().chain(others.copied()).collect();
            if manifest.push(*segment, &epochs).is_err() {
                // A compaction has merged the next upload with earlier segments.
                break 'manifests;
            }
            newest = Some(*id);
        }
    }
    let newest = newest?;
    let state = usable_part(listing, old, *base_id, manifest);
    let version = state.pointer.version.max(newest.version);
    let pointer = ManifestPointer { version, ..state.pointer };
    pointer.has_records().then_some(State {
        pointer,
        newest: Some(newest),
        is_changed: true,
        ..state
    })
}

/// Returns the state without the missing segments at both ends of `manifest`.
fn usable_part(
    listing: &Listing,
    old: ManifestPointer,
    id: ObjectId,
    mut manifest: Manifest,
) -> State {
    let is_missing = |segment: &&RemoteSegment| listing.missing_part(segment).is_some();
    let missing_end = manifest.segments.iter().rev().take_while(is_missing).last().copied();
    if let Some(first) = missing_end {
        manifest.truncate(first.base_offset);
    }
    let skipped = manifest.segments.iter().take_while(is_missing).last();
    let start_offset = skipped.map_or(old.start_offset, |segment| segment.end_offset);
    let hole = listing.first_missing(manifest.segments_from(start_offset));
    // An earlier manifest can have values that compaction has removed since, so their tombstones must stay.
    let is_earlier = old.manifest.is_some_and(|current| id.version < current.version);
    let first_dirty_offset = if is_earlier { start_offset } else { old.first_dirty_offset };
    let base = ManifestPointer { start_offset, end_offset: start_offset, ..old };
    let Some(new) = advance(base, id, manifest.clone()) else { return State::empty(old) };
    let pointer = if (new.manifest, start_offset, new.end_offset)
        == (old.manifest, old.start_offset, old.end_offset)
    {
        old
    } else {
        ManifestPointer {
            version: new.version.max(old.version),
            first_dirty_offset: first_dirty_offset.min(new.end_offset),
            min_local_offset: new.min_local_offset.min(new.end_offset),
            ..new
        }
    };
    State { pointer, newest: Some(id), manifest, is_changed: missing_end.is_some(), hole }
}

impl State {
    fn empty(old: ManifestPointer) -> Self {
        let pointer = ManifestPointer::empty(old.version, old.start_offset);
        Self { pointer, newest: None, manifest: Manifest::default(), is_changed: false, hole: None }
    }
}

/// Names a state that ends earlier than `chosen`, but has no hole or has older records, which the operator may prefer.
fn describe_alternative(
    partition: PartitionId,
    states: &[State],
    chosen: &State,
) -> Option<String> {
    let State { pointer, .. } = states.iter().find(|State { pointer, hole, .. }| {
        pointer.has_records()
            && (pointer.start_offset < chosen.pointer.start_offset
                || (chosen.hole.is_some() && hole.is_none()))
    })?;
    let key = pointer.manifest?.manifest_key(partition.0, partition.1);
    let first = pointer.start_offset;
    let last = pointer.end_offset - 1;
    Some(format!(" instead of offsets {first} to {last} in {key}"))
}

fn describe(name: &str, missing: &str, State { pointer, hole, .. }: &State) -> String {
    let first = pointer.start_offset;
    let last = pointer.end_offset - 1;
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
