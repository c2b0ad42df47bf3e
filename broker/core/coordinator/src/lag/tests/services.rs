//! Applications that stop or hang, and the jobs and slow workers that resemble them.

use std::collections::BTreeSet;

use super::{Cause, GroupHistory, World};

const DAY_S: i64 = 86_400;

const LEFT: &str = "member m left";
const EXPIRED: &str = "removing member m on heartbeat expiration";

impl World {
    /// Lets the last member end for `reason`, and returns the cause after a further `seconds`.
    fn end(&mut self, reason: &str, seconds: i64) -> Cause {
        self.rebalance(0, reason);
        self.run(seconds, Self::hang);
        self.findings[0].diagnosis.cause
    }

    /// Starts a member that drains the backlog at ten times the rate of the producers.
    fn drain(&mut self) {
        self.rebalance(1, "member m joined");
        while self.partitions[0].committed < Some(self.partitions[0].log.end_offset) {
            self.run(5, |world| {
                world.partitions[0].produce(50);
                world.partitions[0].consume(500, world.now_s);
            });
            assert!(!self.has_problem(), "{:?}", self.findings);
        }
    }
}

#[test]
fn killed_consumer_is_stopped_until_it_is_abandoned() {
    let mut world = World::healthy(1);
    world.stays_healthy(45, World::hang);
    assert_eq!(world.end(EXPIRED, 10), Cause::Stopped);
    world.run(600, World::hang);

    // The coordinator moves.
    world.history = GroupHistory::default();
    world.run(5, World::hang);
    assert!(world.has_problem() && world.findings[0].stalled_ms > 600_000, "{:?}", world.findings);
    assert_eq!(world.run(2 * DAY_S, World::hang), BTreeSet::from([Cause::Stopped]));
    world.run(DAY_S, World::hang);
    assert_eq!(world.findings[0].diagnosis.cause, Cause::Inactive);

    // An operator resets its offsets.
    world.partitions[0].consume(5, world.now_s);
    assert!(!world.run(3_600, World::hang).contains(&Cause::Stopped));
}

#[test]
fn consumer_that_fails_again_after_an_outage_is_stopped_again() {
    let mut world = World::healthy(1);
    for _ in 0..3 {
        assert_eq!(world.end(EXPIRED, 3_600), Cause::Stopped);
        world.drain();
        world.stays_healthy(60, World::keep_up);
    }
}

#[test]
fn hung_consumer_is_stopped_once_it_leaves() {
    let mut world = World::healthy(1);
    world.stays_healthy(300, World::hang);
    // Only the Java client with the classic protocol sends a reason.
    assert_eq!(world.end(LEFT, 5), Cause::Stopped);
    assert!(world.findings[0].stalled_ms >= 300_000);

    // This group is too young to count as a service if it closes, so only its poll interval shows the failure.
    let mut world = World::healthy(1);
    world.group.poll_interval_ms = 60_000;
    world.stays_healthy(60, World::hang);
    assert_eq!(world.end(LEFT, 5), Cause::Stopped);
}

#[test]
fn consumer_that_closes_is_stopped_only_if_it_was_a_service() {
    assert_eq!(World::healthy(1).end(LEFT, 60), Cause::Inactive);
    let mut world = World::healthy(1);
    world.stays_healthy(DAY_S, World::keep_up);
    for _ in 0..2 {
        assert_eq!(world.end(LEFT, 3_600), Cause::Stopped);
        world.drain();
    }

    // No record arrives.
    world.rebalance(0, LEFT);
    assert_eq!(world.run(3_600, |_| {}), BTreeSet::new());
}

#[test]
fn consumer_that_commits_and_closes_is_stopped_only_after_five_minutes() {
    for members in [0, 1] {
        for run_s in (5..300).step_by(5).chain([320]) {
            let mut world = World::new(1);
            world.group.members = members;
            world.stays_healthy(run_s, World::keep_up);
            // The next sample has the last commit, but no longer the member.
            world.keep_up();
            if members > 0 {
                world.rebalance(0, LEFT);
            }
            let is_stopped = world.run(600, World::hang).contains(&Cause::Stopped);
            assert_eq!(is_stopped, run_s > 300, "{members} members for {run_s} s");
        }
    }
}

#[test]
fn short_pause_does_not_make_a_new_group_a_service() {
    for (run_s, cause) in [(120, Cause::Inactive), (300, Cause::Stopped)] {
        let mut world = World::healthy(1);
        assert_eq!(world.end(LEFT, 50), Cause::Inactive);
        world.drain();
        world.stays_healthy(run_s, World::keep_up);
        assert_eq!(world.end(LEFT, 60), cause);
    }
}

#[test]
fn consumer_without_membership_is_stopped_after_three_commit_intervals() {
    for interval_s in [5, 60, 600] {
        let mut world = World::new(1);
        world.group.members = 0;
        let step = |world: &mut World| world.commit_every(interval_s);
        world.run(2_600, step);
        world.history = GroupHistory::default();
        world.stays_healthy(3_600, step);
        world.stays_healthy(2 * interval_s, World::hang);
        world.run(interval_s + 80, World::hang);
        assert_eq!(world.findings[0].diagnosis.cause, Cause::Stopped, "{interval_s}");
    }
}

#[test]
fn nightly_job_is_inactive_even_if_it_runs_for_hours_and_does_not_leave() {
    for reason in [LEFT, EXPIRED] {
        let mut world = World::new(1);
        world.partitions[0].commit(0, 0);
        for _ in 0..3 {
            assert_eq!(world.end(reason, DAY_S / 2), Cause::Inactive);
            world.history = GroupHistory::default();
            world.drain();
        }
    }
}

#[test]
fn job_that_follows_the_producers_is_recognized_after_its_first_pause() {
    let mut world = World::healthy(1);
    world.stays_healthy(900, World::keep_up);
    assert_eq!(world.end(LEFT, 2_700), Cause::Stopped);
    for _ in 0..5 {
        world.drain();
        world.stays_healthy(600, World::keep_up);
        assert_eq!(world.end(LEFT, 2_700), Cause::Inactive);
        world.history = GroupHistory::default();
        world.run(5, World::hang);
    }
}

#[test]
fn jobs_within_the_poll_interval_are_healthy() {
    for (poll_interval_s, job_s) in [(60, 90), (300, 300), (3_600, 3_000)] {
        let mut world = World::healthy(1);
        world.group.poll_interval_ms = poll_interval_s * 1000;
        for _ in 0..3 {
            world.stays_healthy(job_s, |world| world.partitions[0].produce(50));
            world.stays_healthy(600, World::keep_up);
        }
    }
}

#[test]
fn partition_that_waits_for_a_busy_consumer_is_not_stuck() {
    let mut world = World::healthy(2);
    world.partitions.iter_mut().for_each(|partition| partition.produce(10_000));
    world.stays_healthy(3_600, |world| {
        world.partitions[0].consume(0, world.now_s);
        world.partitions[1].consume(5, world.now_s);
    });
}

#[test]
fn members_that_join_one_by_one_are_no_crash_loop() {
    let mut world = World::healthy(1);
    world.end(LEFT, 320);
    world.stays_healthy(120, |world| {
        world.rebalance(world.group.members + 1, "a member joined");
        world.hang();
    });
}

#[test]
fn short_and_frequent_jobs_and_jobs_that_end_with_an_upload_are_inactive() {
    for (run_s, upload_s, pause_s) in [(10, 0, 110), (10, 0, 290), (60, 120, 3_600)] {
        let mut world = World::new(1);
        for _ in 0..10 {
            world.rebalance(1, "member m joined");
            world.stays_healthy(run_s, World::keep_up);
            world.stays_healthy(upload_s, World::hang);
            assert_eq!(world.end(LEFT, pause_s), Cause::Inactive);
        }
    }
}

#[test]
fn quiet_topic_does_not_make_a_service_a_job() {
    let mut world = World::new(1);
    world.group.members = 0;
    world.run(3_600, World::keep_up);
    world.run(5, |world| world.partitions[0].consume(50, world.now_s));
    world.run(DAY_S / 2, |_| {});
    world.stays_healthy(600, World::keep_up);
    assert!(world.run(60, World::hang).contains(&Cause::Stopped));
}

#[test]
fn batches_that_exceed_the_default_poll_interval_are_a_lasting_problem() {
    let mut world = World::healthy(1);
    for cycle in 0..5 {
        for (members, reason, seconds) in [(1, "member m joined", 300), (0, LEFT, 100)] {
            world.rebalance(members, reason);
            for _ in 0..seconds / 5 {
                world.run(5, World::hang);
                assert!(cycle < 2 || world.has_problem());
            }
        }
    }
}

#[test]
fn deployment_during_a_long_job_is_healthy() {
    let mut world = World::healthy(1);
    world.group.poll_interval_ms = 1_800_000;
    world.stays_healthy(600, |world| {
        world.rebalance(3, "another member left");
        world.hang();
    });
}

#[test]
fn consumer_that_commits_by_count_is_healthy_when_the_traffic_drops() {
    let mut world = World::healthy(1);
    world.run(5, |world| world.partitions[0].consume(50, world.now_s));
    world.stays_healthy(1_200, |world| {
        world.partitions[0].produce(i64::from(world.now_s % 30 == 0));
        world.partitions[0].fetch();
    });
}
