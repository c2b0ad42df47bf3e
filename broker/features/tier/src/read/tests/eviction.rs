//! Tests of the memory budget: amplification, abandoned readers and large batches.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::harness::*;
use crate::read::RemoteFetch;
use crate::read::entries::{CacheOwner, HELD_TIMEOUT, UNREAD_TIMEOUT};

const LATENCY: Duration = Duration::from_millis(100);

/// Reads `partitions` with a cache of 64 blocks, and returns the bytes downloaded per byte delivered.
async fn amplification(partitions: i32, blocks: usize, max_bytes: usize) -> f64 {
    let mut world = World::new(64 * BLOCK);
    let upload = |partition| world.upload(partition, &[blocks * BATCHES], BATCH);
    let end = (0..partitions).map(upload).max().unwrap();
    world.delay(LATENCY);
    let mut consumer = world.consumer(0..partitions);
    consumer.max_bytes = max_bytes;
    while consumer.offsets.values().any(|offset| *offset < end) {
        let _response =
            timeout(Duration::from_secs(1_000), consumer.poll()).await.unwrap().unwrap();
        let stats = world.reader.stats();
        assert!(stats.cache_bytes <= stats.cache_capacity_bytes, "{stats:?}");
    }
    world.bucket.stats().get.bytes as f64 / consumer.bytes as f64
}

#[tokio::test(start_paused = true)]
async fn many_partitions_download_each_block_once() {
    for (partitions, blocks, max_bytes) in
        [(1_000, 2, BLOCK as usize), (100, 3, BATCH + 100), (8, 80, BLOCK as usize)]
    {
        let ratio = amplification(partitions, blocks, max_bytes).await;
        assert!(ratio <= 1.2, "{ratio} with {partitions} partitions");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fast_reader_does_not_evict_the_read_ahead_of_a_slow_one() {
    let mut world = World::new(64 * BLOCK);
    let end =
        world.upload(0, &[300 * BATCHES], BATCH).max(world.upload(1, &[300 * BATCHES], BATCH));
    world.delay(LATENCY);
    let mut slow = world.consumer([0]);
    let mut fast = world.consumer([1]);
    slow.read_to(end / 4).await;
    let mut polled = Instant::now();
    while fast.offsets[&1] < end {
        fast.poll().await.unwrap();
        if polled.elapsed() > UNREAD_TIMEOUT / 2 {
            slow.poll().await.unwrap();
            polled = Instant::now();
        }
    }
    slow.read_to(end).await;
    assert_eq!(world.reader.stats().downloaded_bytes, slow.bytes + fast.bytes);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_consumer_blocks_others_for_a_bounded_time() {
    let mut world = World::new(64 * BLOCK);
    let end =
        (0..=300).map(|partition| world.upload(partition, &[2 * BATCHES], BATCH)).max().unwrap();
    world.delay(LATENCY);
    let _unread_response = world.consumer(0..300).poll().await.unwrap();
    timeout(2 * UNREAD_TIMEOUT, world.consumer([300]).read_to(end)).await.unwrap();
    sleep(10 * UNREAD_TIMEOUT).await;
    let downloaded = world.reader.stats().downloaded_bytes;
    assert!(
        downloaded <= 66 * BLOCK,
        "{downloaded} bytes: the queued downloads were not cancelled"
    );
}

#[tokio::test(start_paused = true)]
async fn unsent_responses_count_against_the_budget_until_they_are_revoked() {
    let mut world = World::new(64 * BLOCK);
    world.upload(0, &[100 * BATCHES], BATCH);
    let mut responses = Vec::new();
    let started = Instant::now();
    while started.elapsed() < HELD_TIMEOUT {
        assert!(responses.len() <= 56, "the held blocks exceed the budget");
        responses.push(world.records(&fetch(0, (responses.len() * BATCHES) as i64)).await);
    }
    let revoked = responses.iter().filter(|records| records.slices.to_bytes().is_err());
    assert_eq!(revoked.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn clients_that_never_finish_their_blocks_do_not_starve_others() {
    let mut world = World::new(64 * BLOCK);
    let end = world.upload(0, &[60 * BATCHES], BATCH);
    world.upload(1, &[BATCHES], BATCH);
    let seek_forever = async {
        loop {
            for offset in (0..end).step_by(BATCHES) {
                let fetch = RemoteFetch { max_bytes: 1, ..fetch(0, offset) };
                let _pending =
                    world.reader.read(&world.pointers[&0], &fetch, std::task::Waker::noop());
            }
            sleep(Duration::from_secs(1)).await;
        }
    };
    let other = async {
        sleep(Duration::from_secs(5)).await;
        world.consumer([1]).read_to(BATCHES as i64).await;
    };
    tokio::select! {
        () = seek_forever => {}
        () = other => {}
    }
}

#[tokio::test(start_paused = true)]
async fn batches_larger_than_the_cache_are_served_next_to_small_ones() {
    let mut world = World::new(16 * BLOCK);
    world.upload(0, &[3], 20 * BLOCK as usize);
    let end = world.upload(1, &[100 * BATCHES], BATCH);
    world.delay(LATENCY);
    let mut large = world.consumer([0]);
    let mut small = world.consumer([1]);
    let both = async { tokio::join!(large.read_to(3), small.read_to(end)) };
    timeout(2 * UNREAD_TIMEOUT, both).await.unwrap();
    assert_eq!(world.reader.stats().downloaded_bytes, large.bytes + small.bytes);
}

#[tokio::test(start_paused = true)]
async fn a_principal_that_fills_the_cache_does_not_block_another() {
    for keeps_responses in [false, true] {
        let mut world = World::new(64 * BLOCK);
        let flood_end = world.upload(0, &[200 * BATCHES], BATCH);
        let end = world.upload(1, &[20 * BATCHES], BATCH);
        let flood = async {
            let mut responses = Vec::new();
            loop {
                for offset in (0..flood_end).step_by(BATCHES) {
                    let fetch =
                        RemoteFetch { owner: CacheOwner(1), max_bytes: 1, ..fetch(0, offset) };
                    let read =
                        world.reader.read(&world.pointers[&0], &fetch, std::task::Waker::noop());
                    responses.extend(keeps_responses.then_some(read));
                }
                sleep(Duration::from_secs(1)).await;
            }
        };
        let other = async {
            sleep(Duration::from_secs(5)).await;
            timeout(UNREAD_TIMEOUT, world.consumer([1]).read_to(end)).await.unwrap();
        };
        tokio::select! {
            () = flood => {}
            () = other => {}
        }
    }
}
