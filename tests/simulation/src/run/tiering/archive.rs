//! Keeps and decodes the objects of the bucket. A fault can hide a commit from the checks until its objects are garbage.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use controller::features::tier::image::{ManifestPointer, PartitionId as PartitionKey, TierImage};
use protocol_codec::messages::fetch;
use protocol_codec::records::{BatchHeader, split_batches};
use storage::AbortedTxn;
use storage::remote::{Footer, Manifest, ObjectId, RemoteSegment, TOPICS_PREFIX};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::kernel::{self, MachineId};
use crate::run::ledger::RecordId;
use crate::run::report::fail;
use crate::run::topics::PartitionId;
use crate::run::workloads::records::consume;
use crate::run::world::World;

/// Shorter than the grace period, for which each committed object must exist.
const COPY_INTERVAL: Duration = Duration::from_secs(4);

/// Each object, and the time at which it was first seen.
type Objects = RefCell<BTreeMap<String, (Bytes, Duration)>>;

pub(super) struct Archive {
    world: &'static World,
    objects: Rc<Objects>,
    contents: BTreeMap<(PartitionKey, ObjectId), Contents>,
}

struct Contents {
    /// The records that `read_committed` returns, according to the footer.
    records: Vec<(i64, RecordId)>,
    headers: Vec<BatchHeader>,
}

fn copy_new(world: &World, objects: &Objects) {
    for key in world.bucket.keys().into_iter().filter(|key| key.starts_with(TOPICS_PREFIX)) {
        let copy = |key: &String| (world.bucket.object(key).unwrap_or_default(), kernel::now());
        objects.borrow_mut().entry(key).or_insert_with_key(copy);
    }
}

fn part_keys((topic_id, index): PartitionKey, segment: &RemoteSegment) -> Vec<String> {
    (0..segment.part_count()).map(|part| segment.id.part_key(topic_id, index, part)).collect()
}

impl Archive {
    pub(super) fn start(world: &'static World) -> Self {
        let archive = Self { world, objects: Rc::default(), contents: BTreeMap::new() };
        let objects = archive.objects.clone();
        spawn_local(async move {
            loop {
                copy_new(world, &objects);
                sleep(COPY_INTERVAL).await;
            }
        });
        archive
    }

    pub(super) fn update(&self) {
        copy_new(self.world, &self.objects);
    }

    pub(super) fn existed_before(&self, key: &str, time: Duration) -> bool {
        self.objects.borrow().get(key).is_some_and(|(_, seen_at)| *seen_at < time)
    }

    fn committed_object(&self, key: &str) -> Bytes {
        let object = self.objects.borrow().get(key).map(|(bytes, _)| bytes.clone());
        object.unwrap_or_else(|| fail(format!("a commit needs the missing object {key}")))
    }

    /// Returns the index in the metadata log of the newest backup.
    pub(super) fn newest_backup(&self) -> Option<u64> {
        let index =
            |key: &String| key.strip_prefix("metadata/")?.split('-').nth(2)?.parse::<u64>().ok();
        self.world.bucket.keys().iter().filter_map(index).max()
    }

    /// Returns the segments of a pointer that end after its start offset.
    pub(super) fn segments(
        &self,
        key: PartitionKey,
        pointer: &ManifestPointer,
    ) -> Vec<RemoteSegment> {
        let Some(id) = pointer.manifest else { return Vec::new() };
        let manifest = Manifest::decode(&self.committed_object(&id.manifest_key(key.0, key.1)));
        manifest
            .expect("a committed manifest is valid")
            .segments_from(pointer.start_offset)
            .to_vec()
    }

    pub(super) fn needed_keys(&self, tier: &TierImage) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for (&key, pointer) in &tier.pointers {
            keys.extend(pointer.manifest.map(|id| id.manifest_key(key.0, key.1)));
            keys.extend(self.segments(key, pointer).iter().flat_map(|it| part_keys(key, it)));
        }
        keys
    }

    /// Checks that the bucket still has all objects of `tier`.
    pub(super) fn check_exists(&self, source: &str, tier: &TierImage) {
        for key in self.needed_keys(tier) {
            if self.world.bucket.object(&key).is_none() {
                fail(format!("{source} needs the deleted object {key}"));
            }
        }
    }

    /// Verifies the new segments of a pointer. The ledger checks their records as if `leader` had returned them.
    pub(super) fn read_segments(
        &mut self,
        id: PartitionId,
        pointer: &ManifestPointer,
        leader: MachineId,
    ) -> Result<(), String> {
        let key = (id.topic_id, id.index);
        for segment in self.segments(key, pointer) {
            if self.contents.contains_key(&(key, segment.id)) {
                continue;
            }
            let (batches, aborted) = self.decode(key, &segment);
            let headers = split_batches(batches.clone())
                .map_while(Result::ok)
                .map(|it| *it.header())
                .collect();
            let aborted = aborted.iter().map(|it| fetch::AbortedTransaction {
                producer_id: it.producer_id.0,
                first_offset: it.first_offset.0,
            });
            let data = fetch::PartitionData {
                records: Some(batches.into()),
                aborted_transactions: Some(aborted.collect()),
                ..Default::default()
            };
            let mut position = segment.base_offset.max(pointer.start_offset).0;
            let records =
                consume(&mut self.world.ledger.borrow_mut(), (id, leader), &mut position, &data);
            if position != segment.end_offset.0 && !id.topic.is_compacted() {
                return Err(format!("has batches up to offset {position} in {segment:?}"));
            }
            self.contents.insert((key, segment.id), Contents { records, headers });
        }
        Ok(())
    }

    fn decode(&self, key: PartitionKey, segment: &RemoteSegment) -> (Bytes, Vec<AbortedTxn>) {
        let parts: Vec<Bytes> =
            part_keys(key, segment).iter().map(|key| self.committed_object(key)).collect();
        let bytes = Bytes::from(parts.concat());
        let slice = |range: Range<u64>| bytes.slice(range.start as usize..range.end as usize);
        let footer =
            Footer::decode(segment, &slice(segment.index_range())).expect("a valid footer");
        for block in footer.blocks() {
            block.verify(&slice(block.range())).expect("a committed block is valid");
        }
        (slice(0..segment.size), footer.aborted_between(segment.base_offset, segment.end_offset))
    }

    /// Checks that each offset of a pointer is in exactly one segment. The segments must have been read.
    pub(super) fn check_contiguous(
        &self,
        key: PartitionKey,
        pointer: &ManifestPointer,
    ) -> Result<(), String> {
        let mut end = pointer.start_offset;
        let mut last_epoch = None;
        for segment in self.segments(key, pointer) {
            if segment.base_offset.max(pointer.start_offset) != end {
                return Err(format!("has a gap or an overlap before {segment:?}"));
            }
            end = segment.end_offset;
            let last = self.contents[&(key, segment.id)].headers.last();
            last_epoch = last.map(|header| header.partition_leader_epoch);
        }
        if (end, last_epoch) != (pointer.end_offset, pointer.last_epoch.map(|epoch| epoch.0)) {
            return Err(format!("has segments up to offset {end} and leader epoch {last_epoch:?}"));
        }
        Ok(())
    }

    /// Returns the batch headers of a pointer. The segments must have been read.
    pub(super) fn headers(&self, id: PartitionId, pointer: &ManifestPointer) -> Vec<BatchHeader> {
        let key = (id.topic_id, id.index);
        let segments = self.segments(key, pointer).into_iter();
        segments.flat_map(|segment| self.contents[&(key, segment.id)].headers.clone()).collect()
    }

    /// Returns the visible records of a pointer by offset. The segments must have been read.
    pub(super) fn records(
        &self,
        id: PartitionId,
        pointer: &ManifestPointer,
    ) -> BTreeMap<i64, RecordId> {
        let key = (id.topic_id, id.index);
        let segments = self.segments(key, pointer).into_iter();
        segments.flat_map(|segment| self.contents[&(key, segment.id)].records.clone()).collect()
    }
}
