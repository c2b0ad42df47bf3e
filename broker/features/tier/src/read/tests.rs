//! Tests of the remote reader against an in-memory store, on a paused clock. Blocks are scaled down to [`BLOCK`].

mod eviction;
mod harness;

use std::task::Waker;
use std::time::Duration;

use broker_bucket::testing::Fault;
use bytes::Bytes;
use protocol_codec::Offset;
use tokio::time::{Instant, timeout};

use self::harness::*;
use super::*;

#[tokio::test(start_paused = true)]
async fn a_sequential_reader_gets_few_large_requests_across_segments() {
    let mut world = World::new(256 * BLOCK);
    let end = world.upload(0, &[100 * BATCHES; 10], BATCH);
    world.delay(Duration::from_millis(100));
    let mut consumer = world.consumer([0]);
    let started = Instant::now();
    consumer.poll().await.unwrap();
    assert_eq!(world.gets(), 3, "a seek needs the manifest, a footer and a block");
    consumer.read_to(end).await;
    assert_eq!(world.reader.stats().downloaded_bytes, consumer.bytes);
    assert_eq!(world.reader.stats().fetch_bytes, consumer.bytes);
    // Without read-ahead, each of the 1,000 blocks would take one request and 100 ms of the paused clock.
    assert!(world.gets() <= 60, "{} requests", world.gets());
    assert!(started.elapsed() <= Duration::from_secs(3), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_fetch_respects_its_limits() {
    let mut world = World::new(256 * BLOCK);
    let end = world.upload(0, &[8 * BATCHES], BATCH);
    world.consumer([0]).read_to(end).await;
    let batch = batch_bytes(BATCH);
    let cases = [
        // offset, upper bound, max bytes, min one batch, expected batches
        (1, end, 0, false, 0),
        (1, end, batch - 1, false, 0),
        (1, end, 0, true, 1),
        (1, end, 2 * batch + 1, true, 2),
        (1, end, (2 * BATCHES - 1) * batch, false, 2 * BATCHES - 1),
        (1, 6, usize::MAX, true, 5),
        (1, 1, usize::MAX, true, 0),
    ];
    for (offset, bound, max_bytes, min_one_batch, expected) in cases {
        let fetch = RemoteFetch {
            upper_bound: Offset(bound),
            max_bytes,
            min_one_batch,
            ..fetch(0, offset)
        };
        let records = world.records(&fetch).await;
        assert_eq!(offsets(&records), (offset..).take(expected).collect::<Vec<_>>(), "{fetch:?}");
    }
    let full = RemoteFetch { held_bytes: 64 * BLOCK, ..fetch(0, 0) };
    assert!(
        world.records(&full).await.slices.is_empty(),
        "one response holds a quarter of the cache at most"
    );
}

#[tokio::test(start_paused = true)]
async fn gaps_are_skipped_but_a_stale_pointer_is_not() {
    let mut world = World::new(256 * BLOCK);
    world.upload_offsets(0, &[(5..20, vec![7, 9]), (20..30, vec![]), (40..60, vec![45])], BATCH);
    for (offset, expected) in [(0, vec![7, 9]), (8, vec![9]), (10, vec![45]), (35, vec![45])] {
        assert_eq!(offsets(&world.records(&fetch(0, offset)).await), expected);
    }
    assert!(matches!(world.read(&fetch(0, 46)).await, Ok(RemoteRead::ContinuesAt(Offset(60)))));
    let beyond = RemoteFetch { local_log_start_offset: Offset(61), ..fetch(0, 46) };
    assert!(world.reader.read(&world.pointers[&0], &beyond, Waker::noop()).is_pending());
    world.pointers.get_mut(&0).unwrap().start_offset = Offset(8);
    assert!(matches!(world.read(&fetch(0, 7)).await, Ok(RemoteRead::Deleted)));
}

#[tokio::test(start_paused = true)]
async fn an_outage_only_delays_a_fetch() {
    for fault in [Fault::Fail, Fault::Hang] {
        let mut world = World::new(256 * BLOCK);
        let end = world.upload(0, &[40 * BATCHES], BATCH);
        let mut consumer = world.consumer([0]);
        consumer.read_to(end / 10).await;
        world.store.set_hook(move |_| fault);
        assert!(timeout(Duration::from_secs(100), consumer.read_to(end)).await.is_err());
        let stats = world.reader.stats();
        assert!(stats.fetch_errors > 0 && stats.last_error.is_some(), "{stats:?}");
        assert!(world.gets() < 200, "{} requests show no backoff", world.gets());
        world.store.clear_hook();
        consumer.read_to(end).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_or_missing_object_fails_the_fetch_until_it_is_restored() {
    let flip = |bytes: &Bytes, at: usize| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 1;
        Some(Bytes::from(bytes))
    };
    for case in 0..6 {
        let mut world = World::new(256 * BLOCK);
        let end = world.upload(0, &[20 * BATCHES; 2], BATCH);
        let suffix = if case < 4 { ".0" } else { ".manifest" };
        let key = world.store.keys().into_iter().rfind(|key| key.ends_with(suffix)).unwrap();
        let intact = world.store.object(&key).unwrap();
        let block = BATCHES * batch_bytes(BATCH);
        let (broken, readable) = match case {
            // The checksum of a batch does not cover this byte of its offset.
            0 => (flip(&intact, 10 * block + 7), 30),
            1 => (flip(&intact, 20 * block + 30), 20),
            2 => (Some(intact.slice(..block)), 20),
            3 => (None, 20),
            4 => (flip(&intact, 30), 0),
            _ => (None, 0),
        };
        world.store.remove(&key);
        broken.into_iter().for_each(|bytes| world.store.insert(&key, bytes));
        let mut consumer = world.consumer([0]);
        let error = loop {
            if let Err(error) = consumer.poll().await {
                break error;
            }
        };
        assert!(!error.is_transient() && error.to_string().contains(&key), "{case}: {error}");
        assert_eq!(consumer.offsets[&0], readable * BATCHES as i64, "{case}");
        assert!(world.reader.stats().last_error.unwrap().contains(&key));
        world.store.insert(&key, intact);
        tokio::time::advance(Duration::from_secs(1)).await;
        consumer.read_to(end).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_that_disappears_fails_a_reader_with_read_ahead() {
    let mut world = World::new(256 * BLOCK);
    let end = world.upload(0, &[200 * BATCHES], BATCH);
    let mut consumer = world.consumer([0]);
    consumer.read_to(end / 10).await;
    let key = world.store.keys().into_iter().find(|key| key.ends_with(".0")).unwrap();
    world.store.remove(&key);
    while consumer.poll().await.is_ok() {
        assert!(world.gets() < 500, "the reader never gets the error");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_part_fails_only_the_blocks_that_overlap_it() {
    let mut world = World::new(256 << 20);
    // The batch at offset 33 spans both parts.
    world.upload(0, &[36], 1_000_000);
    world.records(&fetch(0, 0)).await;
    let key = world.store.keys().into_iter().find(|key| key.ends_with(".1")).unwrap();
    let intact = world.store.object(&key).unwrap();
    world.store.remove(&key);
    let mut consumer = world.consumer([0]);
    consumer.read_to(33).await;
    assert_eq!(
        consumer.poll().await.unwrap_err(),
        RemoteReadError::Missing { object: key.clone() }
    );
    world.store.insert(&key, intact);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(offsets(&world.records(&fetch(0, 33)).await), [33]);
}

#[tokio::test(start_paused = true)]
async fn the_quota_limits_fetches_but_not_lookups() {
    let mut world = World::with_rate(256 * BLOCK, 2 * BLOCK);
    let end = world.upload(0, &[42 * BATCHES], BATCH);
    world.upload(1, &[4 * BATCHES], BATCH);
    let started = Instant::now();
    world.consumer([0]).read_to(end).await;
    assert!((17..=21).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    assert!(world.reader.stats().throttle_time_ms > 0);

    world.reader.throttle(1_000 * BLOCK).await;
    let lookup = timeout(Duration::from_millis(1), world.lookup(1, 0, 0));
    assert_eq!(lookup.await, Ok(Some(0)));
}

#[tokio::test(start_paused = true)]
async fn a_lookup_by_time_matches_a_scan_with_few_requests() {
    for (target, from) in [(0, 0), (500, 0), (990, 3), (990, 150), (1_008, 0), (2_000, 0)] {
        let mut world = World::new(256 * BLOCK);
        let end = world.upload(0, &[25 * BATCHES; 4], BATCH);
        let expected = (from..end).find(|offset| timestamp_of(*offset) >= target);
        assert_eq!(world.lookup(0, target, from).await, expected, "{target} from {from}");
        assert!(world.gets() <= 4, "{} requests for {target} from {from}", world.gets());
    }
}

#[tokio::test(start_paused = true)]
async fn a_segment_stream_verifies_each_chunk_and_can_be_resumed() {
    let mut world = World::new(256 * BLOCK);
    world.upload(0, &[20], 1 << 19);
    let key = world.store.keys().into_iter().find(|key| key.ends_with(".0")).unwrap();
    let intact = world.store.object(&key).unwrap();
    let mut stream = SegmentStream::open(&world.bucket, world.locations[0]).await.unwrap();
    let first = stream.next_chunk().await.unwrap().unwrap();
    let mut broken = intact.to_vec();
    broken[first.len()] ^= 1;
    world.store.insert(&key, broken.into());
    assert!(stream.next_chunk().await.unwrap_err().to_string().contains(&key));
    world.store.insert(&key, intact.clone());
    let second = stream.next_chunk().await.unwrap().unwrap();
    assert_eq!(stream.next_chunk().await, Ok(None));
    assert!([first, second].concat() == intact[..20 * batch_bytes(1 << 19)]);
}
