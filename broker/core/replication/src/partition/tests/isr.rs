//! Tests of how a partition applies fetches and metadata to its ISR.

use std::time::Duration;

use super::*;
use crate::fetch_tags::LeaderTags;
use crate::leader::FollowerFetch;
use crate::partition::fixture::*;

#[tokio::test(start_paused = true)]
async fn only_changes_of_the_isr_count_as_shrinks_or_expansions() {
    let logs = open_logs();
    let partition = lead(&logs);
    let IsrCounters { shrinks, expands, .. } = &partition.shared.isr_counters;
    for (partition_epoch, isr, counts, has_successor) in [
        (1, &[0][..], [1, 0], false),
        (2, &[0], [1, 0], false),
        (3, &[2, 0], [1, 1], true),
        (4, &[0, 2], [1, 1], true),
        (5, &[0, 1], [2, 2], true),
    ] {
        let registration = PartitionRegistration { partition_epoch, ..metadata(0, 0, isr) };
        partition.update(&registration, WriteMode::default());
        assert_eq!([shrinks, expands].map(|it| it.load(Ordering::Relaxed)), counts);
        assert_eq!(partition.has_other_in_sync(), has_successor);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_becomes_the_only_replica_fsyncs_its_log() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    commit_records(log, 1);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset::ZERO);
    let alone = PartitionRegistration { replicas: vec![BrokerId(0)], ..metadata(0, 0, &[0]) };
    assert_eq!(partition.update(&alone, WriteMode::default()), None);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset(1));
}

/// An ISR change of the broker's previous process may still be in flight.
#[tokio::test(start_paused = true)]
async fn a_leader_commits_nothing_until_its_broker_has_registered() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    append_one_record(log);
    for (broker_epoch, committed) in [(-1, 0), (0, 1)] {
        partition.shared.epoch.set(broker_epoch);
        serve(&partition, fetch_of(1, 0..1));
        assert_eq!(log.high_watermark(), Offset(committed));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_leader_schedules_an_isr_check_and_at_most_one() {
    let logs = open_logs();
    let partition = lead(&logs);
    partition.schedule_isr_check();
    assert_eq!(partition.shared.isr_checks.take().len(), 1);
    partition.update(&metadata(1, 1, &[0, 1]), WriteMode::default());
    partition.check_isr();
    assert!(partition.shared.isr_checks.take().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_leader_rejects_producers_while_it_needs_a_follower_with_a_full_disk() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    for (min_insync_replicas, is_disk_full, is_needed) in
        [(1, true, false), (2, true, true), (2, false, false)]
    {
        log.update_config(LogConfig {
            min_insync_replicas: Some(min_insync_replicas),
            ..LogConfig::default()
        });
        serve(&partition, FollowerFetch { is_disk_full, ..fetch_of(1, 0..0) });
        assert_eq!(partition.needs_full_follower(log, BrokerId(1)), is_needed);
        assert_eq!(partition.check_followers_have_space().is_err(), is_needed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_is_lost_once_its_last_fetch_is_older_than_the_timeout() {
    let logs = open_logs();
    let partition = lead(&logs);
    tokio::time::advance(Duration::from_secs(5)).await;
    serve(&partition, fetch_of(1, 0..0));
    tokio::time::advance(Duration::from_secs(1)).await;
    let is_lost = |timeout_ms| partition.has_lost_successor(timeout_ms, &[BrokerId(1)].into());
    assert_eq!([999, 1_000].map(is_lost), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn only_a_follower_that_copies_into_an_empty_log_waits_for_an_fsync() {
    for (own_records, awaits_fsync) in [(0, true), (1, false)] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        commit_records(log, own_records);
        assert_eq!(partition.lag(), None);
        // The leader's high watermark is 20.
        for offset in log.log_end_offset().0..20 {
            assert!(!partition.awaits_initial_fsync());
            receive(&partition, 1, offset, LeaderTags::default());
            assert_eq!(partition.lag(), Some(19 - offset));
        }
        assert_eq!(partition.awaits_initial_fsync(), awaits_fsync);
        log.context().sync_queue.run_pending();
        assert!(!partition.awaits_initial_fsync());
        receive(&partition, 1, 20, LeaderTags::default());
        assert_eq!((partition.awaits_initial_fsync(), partition.lag()), (false, Some(0)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_awaits_a_fetch_of_each_in_sync_follower_once_per_epoch() {
    let logs = open_logs();
    let partition = lead(&logs);
    let awaits_after = |registration| {
        partition.update(&registration, WriteMode::default());
        partition.log().unwrap().view().awaits_followers
    };
    assert_eq!([1, 2].map(|id| partition.is_in_sync(BrokerId(id))), [true, false]);
    assert!(awaits_after(metadata(0, 0, &[0, 1])));
    serve(&partition, fetch_of(1, 0..0));
    assert!(!awaits_after(metadata(0, 0, &[0, 1])));
    assert!(awaits_after(metadata(0, 1, &[0, 1])));
    let alone = PartitionRegistration { replicas: vec![BrokerId(0)], ..metadata(0, 2, &[0]) };
    assert!(!awaits_after(alone));
}

#[tokio::test(start_paused = true)]
async fn a_replica_reports_its_fsync_time_only_if_its_config_allows_a_slow_replica() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    // The first write fsyncs the log's own files, and only group commits are timed.
    for _ in 0..2 {
        append_one_record(log);
        log.request_sync();
        log.context().sync_queue.run_pending();
    }
    let fsync = || LogConfig { durability: Durability::Fsync, ..LogConfig::default() };
    for (config, is_reported) in [
        (fsync(), true),
        (LogConfig { flush_messages: 1, ..fsync() }, false),
        (LogConfig { unclean_leader_election_enable: true, ..fsync() }, false),
    ] {
        log.update_config(config);
        assert_eq!(crate::fetch_tags::fsync_micros(log).is_some(), is_reported);
    }
}
