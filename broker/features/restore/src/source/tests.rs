//! Reads backups and manifests from an in-memory bucket.

use std::ops::Range;
use std::time::Duration;

use broker_bucket::testing::{Fault, FaultyBackend};
use bytes::Bytes;
use controller::features::tier::image::TierRecord;
use controller::image::configs::ConfigResource;
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataRecord};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::leader_epoch_cache::EpochEntry;
use storage::remote::RemoteSegment;
use tokio::time::Instant;

use super::*;

const TOPIC: Uuid = Uuid::ONE;

/// The leader epoch and the pointer version of each partition in [`image`].
const EPOCH: i32 = 5;
const VERSION: u64 = 3;

fn id(version: u64, epoch: i32) -> ObjectId {
    ObjectId { version, leader_epoch: LeaderEpoch(epoch), random: 1 }
}

/// Returns a tiered topic whose partitions have the offsets 10 to 100 in the bucket.
fn image(partitions: i32) -> MetadataImage {
    let resource = ConfigResource::topic("t");
    let name = "remote.storage.enable".into();
    let mut records = vec![
        MetadataRecord::Topic { name: "t".into(), topic_id: TOPIC },
        MetadataRecord::Config { resource, name, value: Some("true".into()) },
    ];
    let pointer = ManifestPointer {
        manifest: Some(id(VERSION, EPOCH)),
        end_offset: Offset(100),
        ..ManifestPointer::empty(VERSION, Offset(10))
    };
    for index in 0..partitions {
        let registration =
            PartitionRegistration { leader_epoch: LeaderEpoch(EPOCH), ..Default::default() };
        records.push(MetadataRecord::Partition {
            topic_id: TOPIC,
            partition_id: index,
            registration,
        });
        records
            .push(MetadataRecord::Tier(TierRecord::Pointer { partition: (TOPIC, index), pointer }));
    }
    controller::apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap()
}

fn segment(id: ObjectId, offsets: Range<i64>) -> RemoteSegment {
    RemoteSegment {
        id,
        base_offset: Offset(offsets.start),
        end_offset: Offset(offsets.end),
        size: 1000,
        index_size: 100,
        snapshot_size: 10,
        first_timestamp_ms: 7,
        max_timestamp_ms: 7,
        max_timestamp_offset: Offset(0),
        modified_ms: 7,
    }
}

const WRITABLE: Rules = Rules { new_manifest: Some(9), keeps_end_offsets: false };

/// Returns a bucket for partition 0. Each manifest has the ID of its newest segment.
fn store_of(manifests: &[&[RemoteSegment]], parts: &[RemoteSegment]) -> Arc<FaultyBackend> {
    let store = FaultyBackend::new();
    for segments in manifests {
        let id = segments.iter().map(|segment| segment.id).max().unwrap();
        let manifest = Manifest { segments: segments.to_vec(), epochs: Vec::new() };
        store.insert(&id.manifest_key(TOPIC, 0), manifest.encode());
    }
    for segment in parts {
        store.insert(&segment.id.part_key(TOPIC, 0, 0), vec![0; 1110].into());
    }
    store
}

/// Returns the restored offsets of partition 0, or `None` if the restore fails because of unusable segments.
async fn offsets(
    store: &Arc<FaultyBackend>,
    image: &MetadataImage,
    rules: Rules,
) -> Option<(i64, i64)> {
    let found = read_manifests(&store.bucket(), image, rules).await.unwrap();
    let found = found.check_usable(false).ok()?;
    let pointer = found.newer.get(&(TOPIC, 0)).copied().unwrap_or(image.tier.pointer((TOPIC, 0)));
    Some((pointer.start_offset.0, pointer.end_offset.0))
}

fn put_manifest(store: &FaultyBackend, partition: i32, id: ObjectId, end_offset: i64) {
    let manifest = Manifest { segments: vec![segment(id, 0..end_offset)], epochs: Vec::new() };
    store.insert(&id.manifest_key(TOPIC, partition), manifest.encode());
    store.insert(&id.part_key(TOPIC, partition, 0), vec![0; 1110].into());
}

#[tokio::test]
async fn missing_objects_select_the_newest_complete_state() {
    // Manifest N lists the segments 1 to N, and the backup has manifest 3. `None` is a rejection.
    let ranges = [0..30, 30..60, 60..100, 100..200, 200..300];
    let segments: Vec<_> =
        (1..).zip(ranges).map(|(n, range)| segment(id(n, EPOCH), range)).collect();
    for (manifests, parts, expected) in [
        ("345", "1234", Some("offsets 10 to 199, without")),
        ("3", "12", Some("offsets 10 to 59, without")),
        ("12", "12", Some("offsets 10 to 59, without")),
        ("345", "1235", Some("offsets 10 to 299, but consumers stall")),
        ("345", "345", Some("offsets 60 to 299, without")),
        ("345", "1345", Some("offsets 10 to 299, but consumers stall")),
        ("3", "", Some("no records")),
        ("", "", Some("no records")),
        ("", "123", None),
        ("12", "123", None),
        ("3", "45", None),
        ("3", "12345", None),
    ] {
        let store = FaultyBackend::new();
        for (index, segment) in segments.iter().enumerate() {
            let number = segment.id.version.to_string();
            if manifests.contains(&number) {
                let manifest =
                    Manifest { segments: segments[..=index].to_vec(), epochs: Vec::new() };
                store.insert(&segment.id.manifest_key(TOPIC, 0), manifest.encode());
            }
            if parts.contains(&number) {
                store.insert(&segment.id.part_key(TOPIC, 0, 0), vec![0; 1110].into());
            }
        }
        let found = read_manifests(&store.bucket(), &image(1), WRITABLE).await.unwrap();
        match (found.check_usable(false), expected) {
            (Ok(found), Some(text)) if found.incomplete[0].contains(text) => {}
            (Err(RestoreError::UnusableSegments(_)), None) => {}
            (other, _) => panic!("manifests {manifests}, segments {parts}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn the_inputs_of_a_compaction_replace_its_missing_output() {
    let [input, upload, output, last] = [(3, 0..100), (4, 100..110), (5, 0..110), (6, 110..120)]
        .map(|(version, offsets)| segment(id(version, EPOCH), offsets));
    let manifests: [&[_]; 4] = [&[input], &[input, upload], &[output], &[output, last]];
    let store = store_of(&manifests, &[input, upload, last]);
    let found = read_manifests(&store.bucket(), &image(1), WRITABLE).await.unwrap();
    let found = found.check_usable(false).unwrap();
    found.store(&store.bucket()).await.unwrap();
    let pointer = found.newer[&(TOPIC, 0)];
    let stored = store.object(&pointer.manifest.unwrap().manifest_key(TOPIC, 0)).unwrap();
    assert_eq!(Manifest::decode(&stored).unwrap().segments, [input, upload, last]);
    assert_eq!((pointer.version, pointer.start_offset.0, pointer.end_offset.0), (6, 10, 120));

    // A read-only restore cannot store that manifest, and inputs without a manifest are unusable.
    assert_eq!(offsets(&store, &image(1), Rules::default()).await, None);
    let store = store_of(&manifests[2..], &[input, upload, last]);
    assert_eq!(offsets(&store, &image(1), WRITABLE).await, None);
    let store = store_of(&manifests[2..], &[last]);
    assert_eq!(offsets(&store, &image(1), WRITABLE).await, Some((110, 120)));

    // An earlier manifest that reaches the same offset needs no new one.
    let store = store_of(&manifests[..3], &[input, upload]);
    assert_eq!(offsets(&store, &image(1), Rules::default()).await, Some((10, 110)));
}

#[tokio::test]
async fn segments_without_a_manifest_are_rejected_unless_they_are_garbage_or_in_progress() {
    let current = segment(id(VERSION, EPOCH), 0..100);
    let pointer = ManifestPointer::empty(VERSION, Offset(100));
    let record = MetadataRecord::Tier(TierRecord::Pointer { partition: (TOPIC, 0), pointer });
    let empty = controller::apply(&image(1), LogPosition::default(), &[record]).unwrap();
    for (version, epoch, without_records, with_records) in [
        (2, EPOCH, true, true),
        (4, EPOCH, false, true),
        (5, EPOCH, false, false),
        (5, EPOCH - 1, true, true),
    ] {
        let other = segment(id(version, epoch), 100..200);
        let found = offsets(&store_of(&[], &[other]), &empty, WRITABLE).await;
        assert_eq!(found, without_records.then_some((100, 100)), "{version}-{epoch}");
        let found = offsets(&store_of(&[&[current]], &[current, other]), &image(1), WRITABLE).await;
        assert_eq!(found, with_records.then_some((10, 100)), "{version}-{epoch}");
    }
}

#[tokio::test]
async fn the_manifests_of_a_history_that_was_rolled_back_are_ignored() {
    let current = segment(id(VERSION, EPOCH), 0..100);
    let abandoned = segment(ObjectId { random: 2, ..current.id }, 0..100);
    let later = segment(id(5, EPOCH), 100..200);
    for (first, end) in [(abandoned, 100), (current, 200)] {
        let store = store_of(&[&[current], &[first, later]], &[current, first, later]);
        assert_eq!(offsets(&store, &image(1), WRITABLE).await, Some((10, end)));
    }
}

#[tokio::test]
async fn the_newest_readable_manifest_of_a_current_leader_is_used() {
    let store = FaultyBackend::new();
    for partition in 0..3 {
        put_manifest(&store, partition, id(VERSION, EPOCH), 100);
    }
    put_manifest(&store, 0, id(4, EPOCH), 200);
    put_manifest(&store, 0, id(5, EPOCH + 1), 300);
    // Garbage collection may already have deleted the segments of a former leader and of a rejected commit.
    put_manifest(&store, 1, id(4, EPOCH - 1), 200);
    put_manifest(&store, 1, id(VERSION, EPOCH + 1), 200);
    put_manifest(&store, 2, id(4, EPOCH), 200);
    let corrupt = id(5, EPOCH).manifest_key(TOPIC, 2);
    store.insert(&corrupt, Bytes::from_static(b"corrupt"));

    let found = read_manifests(&store.bucket(), &image(4), WRITABLE).await.unwrap();
    let range = |it: &ManifestPointer| (it.version, it.start_offset.0, it.end_offset.0);
    let newer: Vec<_> = found.newer.iter().map(|(key, it)| (key.1, range(it))).collect();
    assert_eq!(newer, [(0, (5, 10, 300)), (2, (4, 10, 200)), (3, (3, 10, 10))]);
    let [first, second] = &found.unreadable[..] else { panic!("{found:?}") };
    assert!(first.starts_with(&corrupt), "{first}");
    assert_eq!(*second, format!("{} (it is missing)", id(VERSION, EPOCH).manifest_key(TOPIC, 3)));

    store.set_hook(|_| Fault::Fail);
    let outage = read_manifests(&store.bucket(), &image(4), WRITABLE).await;
    assert!(matches!(outage, Err(RestoreError::Bucket(_))), "an outage is not a missing manifest");
}

/// The clock is simulated, so the elapsed time is an exact count of sequential requests.
#[tokio::test(start_paused = true)]
async fn a_thousand_partitions_need_sixteen_round_trips() {
    let store = FaultyBackend::new();
    let latency = Duration::from_millis(100);
    (0..1000).for_each(|partition| put_manifest(&store, partition, id(4, EPOCH), 200));
    store.set_hook(move |_| Fault::Slow(latency));
    let bucket = store.bucket();
    let start = Instant::now();
    assert_eq!(read_manifests(&bucket, &image(1000), WRITABLE).await.unwrap().newer.len(), 1000);
    assert_eq!(start.elapsed().as_millis() / latency.as_millis(), 16);
    assert_eq!((bucket.stats().list.requests, bucket.stats().get.requests), (1000, 2000));
}

#[tokio::test]
async fn a_resumed_restore_keeps_its_backup_unless_another_cluster_took_over() {
    let store = FaultyBackend::new();
    let bucket = store.bucket();
    assert!(matches!(read_backup(&bucket, &[], None).await, Err(RestoreError::NoBackup { .. })));

    let metadata = format::encode_metadata(&image(1), &format::MetadataHeader::default()).unwrap();
    let offsets = |group: &str| {
        format::encode(&[GroupOffsets { group: group.into(), is_share: false, topics: Vec::new() }])
            .unwrap()
    };
    store.insert("metadata/2-1-9-0", metadata.clone());
    store.insert("metadata/2-1-10-0", metadata.clone());
    store.insert("offsets/1/groups-1/9-9-0", offsets("previous generation"));
    store.insert("offsets/2/groups-0/1-9-0", offsets("former coordinator"));
    store.insert("offsets/2/groups-0/2-8-0", offsets("newest"));
    let backup = read_backup(&bucket, &[], None).await.unwrap();
    assert_eq!(backup.key.index, 10);
    assert_eq!(backup.groups.iter().map(|it| &*it.group).collect::<Vec<_>>(), ["newest"]);

    let started = Some("metadata/2-1-9-0");
    assert_eq!(read_backup(&bucket, &[], started).await.unwrap().key.index, 9);
    store.remove("metadata/2-1-9-0");
    assert!(matches!(
        read_backup(&bucket, &[], started).await,
        Err(RestoreError::BackupDeleted { .. })
    ));
    store.insert("metadata/3-1-1-0", metadata);
    assert!(matches!(
        read_backup(&bucket, &[], started).await,
        Err(RestoreError::TakenOver { .. })
    ));
}

#[test]
fn a_newer_manifest_keeps_the_start_offset_of_the_backup() {
    let manifest = |ends: &[i64]| {
        let bases = [0].iter().chain(ends);
        let segments = bases.zip(ends).map(|(base, end)| segment(id(4, EPOCH), *base..*end));
        let epochs = [(1, 0), (EPOCH, 150)].map(|(epoch, offset)| EpochEntry {
            epoch: LeaderEpoch(epoch),
            start_offset: Offset(offset),
        });
        Manifest { segments: segments.collect(), epochs: epochs.to_vec() }
    };
    // Each case has the range in the backup, the segments of the manifest, and the number that remain.
    for ((start, end), ends, remaining) in [
        ((10, 100), &[50, 100, 200][..], Some(3)),
        ((50, 100), &[50, 100, 200], Some(2)),
        ((199, 199), &[50, 100, 200], Some(1)),
        ((10, 200), &[50, 200], Some(2)),
        // DeleteRecords has removed all records of the manifest.
        ((200, 200), &[50, 100, 200], None),
        ((250, 250), &[50, 100, 200], None),
        // The manifest lacks records that the backup has.
        ((10, 300), &[50, 100, 200], None),
        ((0, 0), &[], None),
    ] {
        let old = ManifestPointer {
            end_offset: Offset(end),
            min_local_offset: Offset(end),
            ..ManifestPointer::empty(VERSION, Offset(start))
        };
        let expected = remaining.map(|segments: u64| ManifestPointer {
            version: 4,
            manifest: Some(id(4, EPOCH)),
            start_offset: Offset(start),
            end_offset: Offset(200),
            last_epoch: Some(LeaderEpoch(EPOCH)),
            markers_end: None,
            size_bytes: 1000 * segments,
            max_timestamp_ms: 7,
            first_dirty_offset: Offset(start),
            min_local_offset: Offset(end),
        });
        assert_eq!(advance(old, id(4, EPOCH), manifest(ends)), expected, "{start}..{end}");
    }
}
