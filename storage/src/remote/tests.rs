//! Tests of the formats of tiered storage.

use bytes::Bytes;
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::{LeaderEpoch, Offset, ProducerId, Uuid};

use super::*;
use crate::AbortedTxn;
use crate::leader_epoch_cache::EpochEntry;

const ID: ObjectId = ObjectId { version: 7, leader_epoch: LeaderEpoch(3), random: 0xab };

/// Returns a batch of three records whose second has the largest timestamp, `timestamp + 2`.
fn batch(base_offset: i64, timestamp: i64, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for delta in [0, 2, 1] {
        builder.append(timestamp + delta, None, Some(&vec![7; value_bytes][..]), &[]).unwrap();
    }
    let mut bytes = builder.build().unwrap().to_vec();
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes
}

/// Returns batches with offset gaps and unordered timestamps. One is larger than a block.
fn batches() -> Vec<u8> {
    let all = [(9, 50, 5), (12, 20, 5), (20, 90, 5), (23, 10, 200), (26, 90, 5), (40, 30, 5)];
    all.into_iter().flat_map(|(offset, timestamp, size)| batch(offset, timestamp, size)).collect()
}

fn aborted(first: i64, last: i64) -> AbortedTxn {
    let first_offset = Offset(first);
    let last_offset = Offset(last);
    AbortedTxn {
        producer_id: ProducerId(1),
        first_offset,
        last_offset,
        last_stable_offset: first_offset,
    }
}

fn build(data: &[u8], chunk_bytes: usize) -> Result<(RemoteSegment, Bytes), FormatError> {
    let mut builder = FooterBuilder::new(ID, Offset(10)).with_block_bytes(250);
    data.chunks(chunk_bytes).try_for_each(|chunk| builder.push(chunk))?;
    assert_eq!(builder.size(), data.len() as u64);
    builder.finish(Offset(50), &[aborted(26, 70), aborted(2, 12)], b"producers", 1234)
}

fn built() -> (RemoteSegment, Footer) {
    let (segment, tail) = build(&batches(), usize::MAX).unwrap();
    (segment, Footer::decode(&segment, &tail[..segment.index_size as usize]).unwrap())
}

fn bytes_of<'a>(data: &'a [u8], block: &Block) -> &'a [u8] {
    &data[block.position as usize..block.range().end as usize]
}

fn epoch(epoch: i32, start_offset: i64) -> EpochEntry {
    EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset(start_offset) }
}

fn manifest() -> Manifest {
    let (first, _) = built();
    let second = RemoteSegment { base_offset: Offset(60), end_offset: Offset(80), ..first };
    let mut manifest = Manifest::default();
    manifest.push(first, &[epoch(1, 10), epoch(3, 20)]).unwrap();
    manifest.push(second, &[epoch(3, 60), epoch(4, 70)]).unwrap();
    manifest
}

#[test]
fn only_keys_that_barnabas_writes_are_parsed() {
    let key = ID.part_key(Uuid::ONE, 5, 12);
    assert_eq!(key, "topics/AAAAAAAAAAAAAAAAAAAAAQ/5/00000000000000000007-3-00000000000000ab.12");
    let part = ObjectKey { topic_id: Uuid::ONE, partition: 5, id: ID, kind: ObjectKind::Part(12) };
    assert_eq!(ObjectKey::parse(&key), Some(part));
    let manifest = ObjectKey::parse(&ID.manifest_key(Uuid::ONE, 5));
    assert_eq!(manifest, Some(ObjectKey { kind: ObjectKind::Manifest, ..part }));
    for (from, to) in [("topics", "other"), (".12", ".012"), (".12", ".12.tmp"), ("/5/", "/+5/")] {
        assert_eq!(ObjectKey::parse(&key.replace(from, to)), None, "{to}");
    }
}

#[test]
fn ranges_are_split_at_part_boundaries() {
    let split = |range| part_ranges(range).map(|p| (p.part, p.range)).collect::<Vec<_>>();
    assert!(split(5..5).is_empty());
    assert_eq!(split(5..PART_BYTES), [(0, 5..PART_BYTES)]);
    let three = [(0, PART_BYTES - 1..PART_BYTES), (1, 0..PART_BYTES), (2, 0..1)];
    assert_eq!(split(PART_BYTES - 1..2 * PART_BYTES + 1), three);
    let segment =
        RemoteSegment { size: PART_BYTES - 1, index_size: 3, snapshot_size: 4, ..built().0 };
    assert_eq!(segment.part_count(), 2);
}

#[test]
fn footer_does_not_depend_on_the_chunk_size() {
    let data = batches();
    let (segment, tail) = build(&data, usize::MAX).unwrap();
    for chunk_bytes in 1..200 {
        assert_eq!(build(&data, chunk_bytes).unwrap(), (segment, tail.clone()), "{chunk_bytes}");
    }
    assert_eq!((segment.first_timestamp_ms, segment.max_timestamp_ms), (52, 92));
    assert_eq!(segment.max_timestamp_offset, Offset(21));
    assert_eq!(segment.total_size(), (data.len() + tail.len()) as u64);
    let snapshot = segment.decode_snapshot(&tail[segment.index_size as usize..]);
    assert_eq!(snapshot.unwrap(), b"producers");
}

#[test]
fn lookups_match_a_scan_of_all_batches() {
    let data = batches();
    let (_, footer) = built();
    let last_offsets: Vec<i64> = footer.blocks().iter().map(|block| block.last_offset.0).collect();
    assert_eq!(last_offsets, [14, 22, 25, 42]);
    let first_batch = |bytes: &[u8], offset: i64| {
        let mut headers =
            split_batches(Bytes::copy_from_slice(bytes)).map(|b| *b.unwrap().header());
        headers.find(|header| header.last_offset() >= offset)
    };
    for from in (0..50).map(Offset) {
        let block = footer.blocks_from(from).first();
        let found = block.map(|block| first_batch(bytes_of(&data, block), from.0).unwrap());
        assert_eq!(found, first_batch(&data, from.0));
        for timestamp in [0, 22, 31, 52, 53, 92, 93] {
            let mut blocks =
                footer.blocks_from(from).iter().filter(|b| b.max_timestamp_ms >= timestamp);
            let found =
                blocks.find_map(|b| find_timestamp(bytes_of(&data, b), timestamp, from).unwrap());
            assert_eq!(found, find_timestamp(&data, timestamp, from).unwrap());
        }
    }
    let found = find_timestamp(&data, 92, Offset(22)).unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (Offset(27), 92));
    assert_eq!(footer.aborted(), [aborted(2, 12), aborted(26, 70)]);
    assert_eq!(footer.aborted_between(Offset(12), Offset(26)), [aborted(2, 12)]);
    assert_eq!(footer.aborted_between(Offset(13), Offset(27)), [aborted(26, 70)]);
}

#[test]
fn builder_rejects_invalid_batches() {
    let error = |data: &[u8]| build(data, 50).unwrap_err().to_string();
    let first = batch(10, 0, 5);
    let mut corrupt = batch(13, 0, 5);
    corrupt[70] ^= 1;
    let message = error(&[&first[..], &corrupt[..]].concat());
    assert!(message.contains(&format!("position {}", first.len())) && message.contains("crc"));
    assert!(error(&first[..first.len() - 1]).contains("incomplete"));
    assert_eq!(error(&[first, batch(12, 0, 5)].concat()), "found offset 12, expected at least 13");
    assert_eq!(error(&batch(7, 0, 5)), "found offset 9, expected at least 10");
    assert_eq!(error(&batch(48, 0, 5)), "found offset 50, expected at least 51");
    assert!(error(&batch(i64::MAX - 1, 0, 5)).contains("overflow"));
}

#[test]
fn every_changed_byte_and_truncation_is_detected() {
    let check = |bytes: &[u8], is_valid: &dyn Fn(&[u8]) -> bool| {
        assert!(is_valid(bytes));
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1 << (at % 8);
            assert!(!is_valid(&changed) && !is_valid(&bytes[..at]), "{at}");
        }
    };
    let data = batches();
    let (segment, tail) = build(&data, 100).unwrap();
    let (index, snapshot) = tail.split_at(segment.index_size as usize);
    check(index, &|bytes| Footer::decode(&segment, bytes).is_ok());
    check(snapshot, &|bytes| segment.decode_snapshot(bytes).is_ok());
    check(&manifest().encode(), &|bytes| Manifest::decode(bytes).is_ok());
    for block in built().1.blocks() {
        check(bytes_of(&data, block), &|bytes| block.verify(bytes).is_ok());
    }
    let other = RemoteSegment { id: ObjectId { random: 1, ..ID }, ..segment };
    assert!(Footer::decode(&other, index).is_err() && other.decode_snapshot(snapshot).is_err());
}

#[test]
fn invalid_contents_with_a_valid_checksum_are_rejected() {
    let huge_count = envelope::wrap(envelope::MANIFEST, &u64::MAX.to_be_bytes());
    assert_eq!(Manifest::decode(&huge_count), Err(FormatError::Truncated));
    let mut newer = Manifest::default().encode().to_vec();
    newer[9] = 2;
    let crc = crc32c::crc32c(&newer[8..]);
    newer[4..8].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(Manifest::decode(&newer), Err(FormatError::UnknownVersion(2)));
    let changes: [fn(&mut Manifest); 4] = [
        |manifest| manifest.segments.reverse(),
        |manifest| manifest.epochs.reverse(),
        |manifest| manifest.segments[0].size = u64::MAX,
        |manifest| manifest.segments[0].base_offset = Offset(-1),
    ];
    for change in changes {
        let mut manifest = manifest();
        change(&mut manifest);
        assert!(matches!(Manifest::decode(&manifest.encode()), Err(FormatError::Invalid(_))));
    }
    let (segment, mut footer) = built();
    footer.blocks[1].position += 1;
    assert!(matches!(Footer::decode(&segment, &footer.encode(ID)), Err(FormatError::Invalid(_))));
}

#[test]
fn manifest_merges_epochs_and_finds_segments() {
    let mut manifest = manifest();
    assert_eq!(Manifest::decode(&manifest.encode()).unwrap(), manifest);
    assert_eq!(manifest.epochs, [epoch(1, 10), epoch(3, 20), epoch(4, 70)]);
    assert_eq!(
        [9, 69].map(|at| manifest.epoch_for_offset(Offset(at))),
        [None, Some(LeaderEpoch(3))]
    );
    assert_eq!([49, 50, 80].map(|at| manifest.segments_from(Offset(at)).len()), [2, 1, 0]);
    assert_eq!(manifest.max_timestamp_segment(Offset(0)).unwrap().base_offset, Offset(10));
    assert!(manifest.push(built().0, &[]).is_err(), "the segment overlaps the manifest");
    manifest.remove_before(Offset(65));
    assert_eq!((manifest.segments.len(), manifest.size()), (1, batches().len() as u64));
    assert_eq!(manifest.epochs, [epoch(3, 65), epoch(4, 70)]);
    manifest.remove_before(Offset(80));
    assert_eq!(manifest, Manifest::default());
}
