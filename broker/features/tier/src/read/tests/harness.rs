//! A store with uploaded partitions, and a consumer that behaves like the Fetch handler.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use broker_bucket::Bucket;
use broker_bucket::testing::{Fault, FaultyBackend};
use bytes::Bytes;
use controller::features::tier::image::ManifestPointer;
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::remote::{FooterBuilder, Manifest, ObjectId, PART_BYTES};
use tokio::time::timeout;

use crate::ManifestCache;
use crate::read::{
    CacheOwner, ReaderParts, RemoteFetch, RemoteRead, RemoteReadError, RemoteReader, RemoteRecords,
    SegmentLocation,
};

/// Stands for 1 MiB.
pub(super) const BLOCK: u64 = 8 << 10;

/// The size of the value of an ordinary batch. Each batch has one record.
pub(super) const BATCH: usize = 1_950;

/// The number of ordinary batches in a block.
pub(super) const BATCHES: usize = 4;

const TOPIC: Uuid = Uuid::ONE;

/// Returns timestamps from 0 to 1,008 that are out of order.
pub(super) fn timestamp_of(offset: i64) -> i64 {
    offset * 37 % 1_009
}

fn batch(offset: i64, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new().base_offset(offset).leader_epoch(0);
    builder
        .append(timestamp_of(offset), None, Some(&vec![offset as u8; value_bytes]), &[])
        .unwrap();
    builder.build().unwrap()
}

pub(super) fn batch_bytes(value_bytes: usize) -> usize {
    batch(0, value_bytes).len()
}

/// Returns a fetch of one block.
pub(super) fn fetch(partition: i32, offset: i64) -> RemoteFetch {
    RemoteFetch {
        owner: CacheOwner::default(),
        partition: (TOPIC, partition),
        offset: Offset(offset),
        upper_bound: Offset::MAX,
        local_log_start_offset: Offset(offset + 1),
        max_bytes: BLOCK as usize,
        min_one_batch: true,
        read_committed: false,
        held_bytes: 0,
    }
}

/// Verifies the batches and returns their offsets.
pub(super) fn offsets(records: &RemoteRecords) -> Vec<i64> {
    let batches = split_batches(records.slices.to_bytes().unwrap()).map(Result::unwrap);
    let verified = batches.inspect(|batch| batch.view().verify_checksum().unwrap());
    verified.map(|batch| batch.header().base_offset).collect()
}

pub(super) struct World {
    pub(super) store: Arc<FaultyBackend>,
    pub(super) bucket: Bucket,
    pub(super) reader: RemoteReader,
    pub(super) pointers: BTreeMap<i32, ManifestPointer>,
    pub(super) locations: Vec<SegmentLocation>,
}

impl World {
    pub(super) fn new(cache_bytes: u64) -> Self {
        Self::with_rate(cache_bytes, u64::MAX)
    }

    pub(super) fn with_rate(cache_bytes: u64, bytes_per_second: u64) -> Self {
        let store = FaultyBackend::new();
        let bucket = store.bucket();
        let reader = RemoteReader::new(ReaderParts {
            bucket: bucket.clone(),
            manifests: ManifestCache::new(bucket.clone()),
            cache_bytes,
            bytes_per_second: Box::new(move || bytes_per_second),
            wall_clock: Arc::new(|| 0.into()),
        });
        Self { store, bucket, reader, pointers: BTreeMap::new(), locations: Vec::new() }
    }

    pub(super) fn delay(&self, delay: Duration) {
        self.store.set_hook(move |_| Fault::Slow(delay));
    }

    pub(super) fn gets(&self) -> u64 {
        self.bucket.stats().get.requests
    }

    /// Stores segments with these numbers of batches, and returns the end offset.
    pub(super) fn upload(&mut self, partition: i32, segments: &[usize], value_bytes: usize) -> i64 {
        let mut end = 0;
        let segment = |batches: &usize| {
            let range = end..end + *batches as i64;
            end = range.end;
            (range.clone(), range.collect::<Vec<i64>>())
        };
        let segments: Vec<_> = segments.iter().map(segment).collect();
        self.upload_offsets(partition, &segments, value_bytes);
        end
    }

    /// Stores segments, each with its offset range and the offsets of its batches.
    pub(super) fn upload_offsets(
        &mut self,
        partition: i32,
        segments: &[(Range<i64>, Vec<i64>)],
        value_bytes: usize,
    ) {
        let id = |version| ObjectId { version, leader_epoch: LeaderEpoch(0), random: 7 };
        let mut manifest = Manifest::default();
        for (version, (range, offsets)) in (100..).zip(segments) {
            let batches: Vec<Bytes> =
                offsets.iter().map(|offset| batch(*offset, value_bytes)).collect();
            let mut bytes = batches.concat();
            let mut builder =
                FooterBuilder::new(id(version), Offset(range.start)).with_block_bytes(BLOCK);
            builder.push(&bytes).unwrap();
            let (segment, footer) = builder.finish(Offset(range.end), &[], &[], 0).unwrap();
            bytes.extend_from_slice(&footer);
            for (part, bytes) in (0..).zip(bytes.chunks(PART_BYTES as usize)) {
                let key = segment.id.part_key(TOPIC, partition, part);
                self.store.insert(&key, Bytes::copy_from_slice(bytes));
            }
            self.locations.push(SegmentLocation { topic_id: TOPIC, partition, segment });
            manifest.segments.push(segment);
        }
        self.store.insert(&id(999).manifest_key(TOPIC, partition), manifest.encode());
        let pointer = ManifestPointer {
            manifest: Some(id(999)),
            end_offset: manifest.end_offset().unwrap(),
            max_timestamp_ms: manifest.max_timestamp_ms(),
            ..ManifestPointer::default()
        };
        self.pointers.insert(partition, pointer);
    }

    pub(super) async fn read(&self, fetch: &RemoteFetch) -> Result<RemoteRead, RemoteReadError> {
        let pointer = &self.pointers[&fetch.partition.1];
        poll_fn(|cx| self.reader.read(pointer, fetch, cx.waker())).await
    }

    pub(super) async fn records(&self, fetch: &RemoteFetch) -> RemoteRecords {
        match self.read(fetch).await {
            Ok(RemoteRead::Records(records)) => records,
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn lookup(&self, partition: i32, timestamp_ms: i64, from: i64) -> Option<i64> {
        let target = ((TOPIC, partition), &self.pointers[&partition]);
        let found =
            self.reader.offset_for_timestamp(target, timestamp_ms, Offset(from)..Offset::MAX);
        found.await.unwrap().map(|found| found.offset.0)
    }

    pub(super) fn consumer(&self, partitions: impl IntoIterator<Item = i32>) -> Consumer<'_> {
        let offsets = partitions.into_iter().map(|partition| (partition, 0)).collect();
        Consumer { world: self, offsets, bytes: 0, max_bytes: BLOCK as usize }
    }
}

/// Reads its partitions from offset 0, and checks that no batch is missing.
pub(super) struct Consumer<'a> {
    world: &'a World,
    pub(super) offsets: BTreeMap<i32, i64>,
    pub(super) bytes: u64,
    /// The limit per partition.
    pub(super) max_bytes: usize,
}

impl Consumer<'_> {
    /// Sends one fetch, which waits until any partition has records.
    pub(super) async fn poll(&mut self) -> Result<Vec<RemoteRecords>, RemoteReadError> {
        poll_fn(|cx| {
            let mut response = Vec::new();
            let mut held_bytes = 0;
            for (partition, offset) in &mut self.offsets {
                let pointer = &self.world.pointers[partition];
                if Offset(*offset) >= pointer.end_offset {
                    continue;
                }
                let fetch = RemoteFetch {
                    local_log_start_offset: pointer.end_offset,
                    max_bytes: self.max_bytes,
                    min_one_batch: response.is_empty(),
                    held_bytes,
                    ..fetch(*partition, *offset)
                };
                let read = self.world.reader.read(pointer, &fetch, cx.waker())?;
                if let Poll::Ready(RemoteRead::Records(records)) = read
                    && !records.slices.is_empty()
                {
                    for received in offsets(&records) {
                        assert_eq!(received, *offset);
                        *offset += 1;
                    }
                    self.bytes += records.slices.len() as u64;
                    held_bytes += records.held_bytes;
                    response.push(records);
                }
            }
            if response.is_empty() { Poll::Pending } else { Poll::Ready(Ok(response)) }
        })
        .await
    }

    /// Reads all partitions up to at least `end`.
    pub(super) async fn read_to(&mut self, end: i64) {
        while self.offsets.values().any(|offset| *offset < end) {
            timeout(Duration::from_secs(1_000), self.poll())
                .await
                .expect("the reader is stuck")
                .unwrap();
        }
    }
}
