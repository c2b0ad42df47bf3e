//! Unit tests of adaptive acquisition, with models of members that never run out of records.

use protocol_codec::Uuid;
use seeded_rng::SeededRng;

use super::*;
use crate::share::partition::tests::CONFIG;

const DEFAULTS: SharePartitionConfig = SharePartitionConfig { lock_ms: 30_000, ..CONFIG };
const ORDINARY: SharePartitionConfig =
    SharePartitionConfig { pacing: Pacing::AfterExpiry, ..DEFAULTS };
const PARTITION: TopicIdPartition = (Uuid::ONE, 0);

/// Java's `max.poll.records`.
const REQUESTED: i64 = 500;
const ROUND_TRIP_MS: i64 = 5;

/// A member that fetches from each of its leaders at once.
struct Member {
    config: SharePartitionConfig,
    leaders: Vec<Pace>,
    now_ms: i64,
    processed: i64,
    expired: i64,
}

impl Member {
    fn new(config: SharePartitionConfig, leaders: usize) -> Self {
        let leaders = (0..leaders).map(|_| Pace::default()).collect();
        Self { config, leaders, now_ms: 0, processed: 0, expired: 0 }
    }

    /// Returns the number of records from each leader, and the expiry of their locks.
    fn fetch(&mut self) -> Vec<(i64, i64)> {
        let brokers = self.leaders.len();
        let fetch = |pace: &mut Pace| {
            let allowance = pace.allowance(self.now_ms, &self.config, REQUESTED, brokers);
            let records = allowance.records.min(REQUESTED);
            let lock_ms = self.config.lock_ms + allowance.extra_lock_ms;
            pace.acquired(self.now_ms, lock_ms, records, [(PARTITION, 0)].into_iter());
            (records, self.now_ms + lock_ms)
        };
        self.leaders.iter_mut().map(fetch).collect()
    }

    fn acknowledge(&mut self, leader: usize, kind: AckType) {
        let acks = [Ack { first: 0, last: 0, kind }];
        self.leaders[leader].acknowledged(self.now_ms, PARTITION, &acks);
    }

    /// Fetches, and processes the responses in varying order. `work` returns the duration of that many records.
    /// Returns the records of the last round.
    fn run(&mut self, rounds: usize, mut work: impl FnMut(i64) -> i64) -> i64 {
        let mut rng = SeededRng::new(1);
        let mut last = 0;
        for _ in 0..rounds {
            let mut responses: Vec<_> = self.fetch().into_iter().enumerate().collect();
            responses.rotate_left(rng.below(self.leaders.len() as u64) as usize);
            self.now_ms += ROUND_TRIP_MS;
            last = 0;
            for (leader, (records, until_ms)) in responses {
                self.now_ms += work(records);
                self.acknowledge(leader, AckType::Accept);
                if self.now_ms >= until_ms {
                    self.expired += records;
                    self.leaders[leader].lock_expired(until_ms, &self.config, true);
                }
                last += records;
            }
            self.processed += last;
        }
        last
    }
}

#[test]
fn slow_members_finish_their_records_before_the_locks_expire() {
    for leaders in [1, 2, 3, 6] {
        for work_ms in [10, 50, 200, 700, 2_000, 5_000, 10_000] {
            let mut member = Member::new(DEFAULTS, leaders);
            member.run(500, |records| records * work_ms);
            assert_eq!(member.expired, 0, "{leaders} leaders, {work_ms} ms");
            assert!(member.processed * work_ms > member.now_ms * 95 / 100, "{work_ms} ms");
        }
    }
    let mut unlimited = Member::new(SharePartitionConfig { pacing: Pacing::Never, ..DEFAULTS }, 1);
    unlimited.run(1, |records| records * 200);
    assert_eq!(unlimited.expired, REQUESTED);
}

#[test]
fn random_durations_expire_no_lock() {
    for leaders in [1, 3] {
        for work_ms_max in [100, 1_000, 10_000] {
            let mut member = Member::new(DEFAULTS, leaders);
            let mut rng = SeededRng::new(2);
            member.run(2_000, |records| (0..records).map(|_| rng.below(work_ms_max) as i64).sum());
            assert_eq!(member.expired, 0, "{leaders} leaders, up to {work_ms_max} ms");
        }
    }
}

#[test]
fn fast_members_and_those_with_a_cost_per_poll_get_full_fetches() {
    for (poll_ms, record_ms) in [(0, 0), (200, 2), (2_000, 0), (10_000, 0), (25_000, 0)] {
        let mut member = Member::new(DEFAULTS, 1);
        let work = |records| poll_ms + records * record_ms;
        assert_eq!(member.run(12, work), REQUESTED, "{poll_ms} ms per poll");
        let (records, until_ms) = member.fetch()[0];
        assert_eq!(records, REQUESTED);
        assert_eq!(until_ms == member.now_ms + DEFAULTS.lock_ms, poll_ms < 10_000, "{poll_ms} ms");
        member.run(10_000, work);
        let unlimited = member.now_ms * REQUESTED / (ROUND_TRIP_MS + work(REQUESTED));
        assert!(member.processed > unlimited * 95 / 100, "{poll_ms} ms per poll");
        assert_eq!(member.expired, 0);
    }
}

#[test]
fn the_limit_follows_a_change_of_speed() {
    let mut member = Member::new(DEFAULTS, 1);
    // The first poll includes the start of the client.
    member.run(1, |_| 400);
    for work_ms in [10, 200, 1_000, 2_500, 5_000, 10_000, 0] {
        member.run(100, |records| records * work_ms);
        assert_eq!(member.expired, 0, "{work_ms} ms");
    }
    // Only the acquisition that was made before the change expires.
    member.run(30, |records| records * 10_000);
    assert_eq!(member.expired, REQUESTED);
    // The same member now processes its records concurrently.
    assert_eq!(member.run(50, |_| 10_000), REQUESTED);
}

#[test]
fn an_idle_member_starts_again_with_one_record() {
    let mut member = Member::new(DEFAULTS, 1);
    assert_eq!(member.run(30, |_| 0), REQUESTED);
    member.now_ms += RESTART_MS_MIN;
    member.run(10, |records| records * 10_000);
    assert_eq!(member.expired, 0);
}

#[test]
fn a_lost_acknowledgement_does_not_end_the_measurements() {
    let mut member = Member::new(DEFAULTS, 1);
    member.fetch();
    member.now_ms += DEFAULTS.lock_ms * LOCK_FACTOR_MAX;
    assert_eq!(member.run(20, |_| 0), REQUESTED);
}

#[test]
fn a_measurement_waits_for_every_partition() {
    let mut pace = Pace::default();
    let other = (Uuid::ONE, 1);
    let accept = |first, last| [Ack { first, last, kind: AckType::Accept }];
    pace.acquired(0, 30_000, 20, [(PARTITION, 9), (other, 19)].into_iter());
    pace.acknowledged(100, PARTITION, &accept(0, 19));
    pace.acknowledged(200, other, &accept(10, 18));
    assert_eq!(pace.single_ms, None);
    pace.acknowledged(300, other, &accept(19, 19));
    assert_eq!(pace.single_ms, Some(300));
}

#[test]
fn a_member_that_renews_may_hold_records_beyond_the_lock_duration() {
    let mut member = Member::new(DEFAULTS, 1);
    let sizes = [(); 5].map(|()| {
        let records = member.fetch()[0].0;
        for _ in 0..6 {
            member.now_ms += 20_000;
            member.acknowledge(0, AckType::Renew);
            member.leaders[0].renewed(member.now_ms + DEFAULTS.lock_ms);
            member.leaders[0].allowance(member.now_ms, &DEFAULTS, REQUESTED, 1);
        }
        member.acknowledge(0, AckType::Accept);
        records
    });
    assert_eq!(sizes, [1, 1, 3, 9, 26]);

    // Its next records need no renewal.
    member.run(5, |records| records);
    assert!(!member.leaders[0].renews);
}

#[test]
fn a_lock_is_extended_only_within_bounds_and_never_if_it_is_configured() {
    let extra = |config, requested, brokers| {
        Pace::default().allowance(0, config, requested, brokers).extra_lock_ms
    };
    assert_eq!([1, 3, 100].map(|brokers| extra(&DEFAULTS, 500, brokers)), [120_000; 3]);
    assert_eq!(extra(&DEFAULTS, 1, 3), 120_000, "even one record of each leader may take too long");
    let configured =
        SharePartitionConfig { may_extend_locks: false, is_key_ordered: true, ..DEFAULTS };
    assert_eq!(extra(&configured, 500, 3), 0);
    let mut member = Member::new(configured, 1);
    member.run(100, |records| records * 20_000);
    assert_eq!(member.expired, 0);
}

#[test]
fn a_trial_does_not_outlast_a_configured_lock() {
    let config = SharePartitionConfig { may_extend_locks: false, lock_ms: 15_000, ..DEFAULTS };
    let mut member = Member::new(config, 1);
    member.run(100, |records| records * 10_000);
    assert_eq!(member.expired, 0);
}

#[test]
fn the_first_record_may_take_longer_than_the_lock_duration() {
    let mut member = Member::new(DEFAULTS, 1);
    member.run(10, |records| records * 100_000);
    assert_eq!(member.expired, 0);
}

#[test]
fn a_member_that_pauses_between_its_polls_gets_full_fetches() {
    let mut member = Member::new(DEFAULTS, 1);
    for _ in 0..200 {
        member.run(1, |_| 0);
        member.now_ms += 15_000;
    }
    assert!(member.processed > 200 * REQUESTED * 8 / 10, "{}", member.processed);
}

#[test]
fn a_mix_of_fast_and_slow_records_expires_no_lock() {
    for seed in 0..100 {
        let mut member = Member::new(DEFAULTS, 1);
        let mut rng = SeededRng::new(seed);
        let mut work = || if rng.below(10) == 0 { 10_000 } else { 10 };
        member.run(200, |records| (0..records).map(|_| work()).sum());
        assert_eq!(member.expired, 0, "seed {seed}");
    }
}

#[test]
fn a_member_with_a_cost_per_poll_gets_full_fetches_with_a_configured_lock() {
    let mut member = Member::new(SharePartitionConfig { may_extend_locks: false, ..DEFAULTS }, 1);
    assert_eq!(member.run(12, |_| 11_000), REQUESTED);
}

#[test]
fn an_ordinary_member_is_served_as_in_kafka_while_no_lock_expires() {
    let mut member = Member::new(ORDINARY, 1);
    for poll_ms in [0, 29_000, 0, 5_000] {
        let allowance = member.leaders[0].allowance(member.now_ms, &ORDINARY, REQUESTED, 3);
        assert_eq!(allowance, Allowance::UNLIMITED);
        member.run(30, |_| poll_ms);
    }
    assert_eq!(member.processed, 120 * REQUESTED);
}

#[test]
fn a_slow_ordinary_member_loses_only_its_first_fetch() {
    for leaders in [1, 3] {
        for work_ms in [100, 200, 2_000, 10_000] {
            let mut member = Member::new(ORDINARY, leaders);
            member.run(1, |records| records * work_ms);
            let Member { now_ms, processed, expired, .. } = member;
            assert_eq!(expired, processed);
            member.run(500, |records| records * work_ms);
            assert_eq!(member.expired, expired, "{leaders} leaders, {work_ms} ms");
            let busy_ms = (member.processed - processed) * work_ms;
            assert!(busy_ms > (member.now_ms - now_ms) * 95 / 100, "{work_ms} ms");
        }
    }
}

#[test]
fn an_expired_lock_limits_the_other_members_unless_they_keep_up() {
    let records_after = |rounds, poll_ms| {
        let mut member = Member::new(ORDINARY, 1);
        member.run(rounds, |_| poll_ms);
        member.leaders[0].lock_expired(member.now_ms, &ORDINARY, false);
        member.fetch()[0].0
    };
    assert_eq!(records_after(0, 0), 1);
    assert_eq!([0, 20_000].map(|poll_ms| records_after(1, poll_ms)), [REQUESTED; 2]);

    let mut slow = Pace::default();
    slow.lock_expired(0, &ORDINARY, true);
    let joining = |now_ms| {
        Pace::joining([&slow].into_iter()).allowance(now_ms, &ORDINARY, REQUESTED, 1).records
    };
    assert_eq!([149_999, 150_000].map(joining), [1, i64::MAX]);
}

#[test]
fn the_limit_ends_after_a_single_pause() {
    let mut member = Member::new(ORDINARY, 1);
    member.run(1, |_| 40_000);
    assert_eq!(member.run(1, |_| 0), 1);
    assert_eq!(member.run(12, |_| 0), REQUESTED);
    member.now_ms += ORDINARY.lock_ms * LOCK_FACTOR_MAX;
    let allowance = member.leaders[0].allowance(member.now_ms, &ORDINARY, REQUESTED, 1);
    assert_eq!(allowance, Allowance::UNLIMITED);
}
