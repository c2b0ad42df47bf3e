//! Incidents, and healthy applications that resemble them, as sequences of samples.

mod services;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::messages::describe_lag::{ClientState, LogState, OffsetLag};

use super::{
    Cause, Finding, GroupHistory, GroupSample, Guard, LeaderSample, Owner, PartitionSample, Round,
};

const STEP_S: i64 = 5;

/// A member with the default `max.poll.interval.ms` is not stuck after this time, but is one minute later.
const QUIET_S: i64 = 280;

/// One partition, with its log and its consumer.
#[derive(Clone, Default)]
struct Partition {
    log: LogState,
    /// The first offset of an open transaction.
    open: Option<i64>,
    client: ClientState,
    committed: Option<i64>,
    commit_ms: i64,
    retention_percent: i8,
    is_offline: bool,
    unassigned: Option<bool>,
}

/// A group with one member and the partitions of the topic `t`.
struct World {
    group: GroupSample,
    partitions: Vec<Partition>,
    history: GroupHistory,
    now_s: i64,
    findings: Vec<Finding>,
}

impl Partition {
    fn produce(&mut self, records: i64) {
        self.log.end_offset += records;
    }

    fn fetch(&mut self) {
        self.client.fetch_offset = self.log.end_offset;
    }

    fn commit(&mut self, offset: i64, now_s: i64) {
        self.committed = Some(offset);
        self.commit_ms = now_s * 1000;
    }

    /// Consumes and commits everything, and then receives more records.
    fn keep_up(&mut self, now_s: i64) {
        self.commit(self.log.end_offset, now_s);
        self.produce(50);
        self.fetch();
    }

    fn consume(&mut self, records: i64, now_s: i64) {
        self.commit(self.log.end_offset.min(self.committed.unwrap_or(0) + records), now_s);
        self.fetch();
    }
}

impl World {
    fn new(partitions: usize) -> Self {
        let mut group = GroupSample {
            id: "g".into(),
            members: 1,
            poll_interval_ms: 300_000,
            ..GroupSample::default()
        };
        group.rebalances.record("member m joined");
        let partitions = vec![Partition::default(); partitions];
        let history = GroupHistory::default();
        Self { group, partitions, history, now_s: 1_000, findings: Vec::new() }
    }

    /// Returns a group that has kept up for a minute.
    fn healthy(partitions: usize) -> Self {
        let mut world = Self::new(partitions);
        world.stays_healthy(60, Self::keep_up);
        world
    }

    fn keep_up(&mut self) {
        self.partitions.iter_mut().for_each(|partition| partition.keep_up(self.now_s));
    }

    fn rebalance(&mut self, members: usize, reason: &str) {
        if members < self.group.members || reason.contains("left") {
            self.group.rebalances.record_departure(reason.contains("expiration"));
        }
        self.group.members = members;
        self.group.rebalances.record(reason);
        self.group.empty_since_ms = (members == 0).then_some(self.now_s * 1000);
        if members == 0 {
            self.group.rebalances.record_empty();
        }
    }

    fn observe(&mut self) {
        let mut group = self.group.clone();
        let owner = Owner { member_id: "m".into(), client_id: "c".into(), host: "::1".into() };
        let owner = (group.members > 0).then(|| Arc::new(owner));
        for (index, it) in (0..).zip(&self.partitions) {
            let owner = owner.clone().filter(|_| it.unassigned.is_none());
            if it.committed.is_some() && !group.has_copied_offsets {
                group.last_commit_ms = group.last_commit_ms.max(Some(it.commit_ms));
            }
            if it.committed.is_some() || owner.is_some() {
                let committed = it.committed;
                let commit_ms = it.commit_ms;
                let unassigned = it.unassigned;
                let sample = PartitionSample {
                    committed,
                    commit_ms,
                    owner,
                    unassigned,
                    ..Default::default()
                };
                group.partitions.insert(("t".into(), index), sample);
            }
        }
        self.history.prepare(&mut group);
        for ((_, index), sample) in &mut group.partitions {
            let it = &self.partitions[*index as usize];
            let end = it.log.end_offset;
            let retention_percent = it.retention_percent;
            let records = (end - sample.measured_at().max(it.log.start_offset)).max(0);
            let is_held = records > 0 && it.open.is_some() && sample.committed == it.open;
            sample.leader = (!it.is_offline).then(|| LeaderSample {
                log: Arc::new(LogState { stable_offset: it.open.unwrap_or(end), ..it.log.clone() }),
                // The records have old event times.
                lag: OffsetLag { records, time_ms: 86_400_000, retention_percent, is_held },
                client: sample.owner.as_ref().map(|_| Box::new(it.client.clone())),
            });
        }
        let now_ms = self.now_s * 1000;
        let round = Round { now_ms, wall_ms: now_ms, timeout_ms: 300_000 };
        self.findings = self.history.observe(&group, round);
        self.group.habit.clone_from(&self.history.habit);
    }

    /// Calls `step` before each sample, and returns all causes that were reported.
    fn run(&mut self, seconds: i64, mut step: impl FnMut(&mut Self)) -> BTreeSet<Cause> {
        let mut causes = BTreeSet::new();
        for _ in 0..seconds / STEP_S {
            self.now_s += STEP_S;
            step(self);
            self.observe();
            causes.extend(self.findings.iter().map(|finding| finding.diagnosis.cause));
        }
        causes
    }

    #[track_caller]
    fn stays_healthy(&mut self, seconds: i64, step: impl FnMut(&mut Self)) {
        let causes = self.run(seconds, step);
        assert!(causes.iter().all(|cause| *cause == Cause::Unknown), "{causes:?}");
    }

    /// Asserts that partition 0 has this cause within a minute, and that no other cause is reported on the way.
    #[track_caller]
    fn shows(&mut self, cause: Cause, text: &str, step: impl FnMut(&mut Self)) {
        let mut causes = self.run(55, step);
        causes.remove(&Cause::Unknown);
        assert_eq!(causes, BTreeSet::from([cause]), "{:?}", self.findings);
        let Finding { partition, diagnosis, .. } = &self.findings[0];
        assert_eq!((partition.1, diagnosis.cause), (0, cause));
        assert!(diagnosis.message.contains(text), "{}", diagnosis.message);
    }

    /// Asserts that partition 0 is stuck once its consumer has exceeded its poll interval, and not before.
    #[track_caller]
    fn becomes_stuck(&mut self, text: &str, mut step: impl FnMut(&mut Self)) {
        self.stays_healthy(QUIET_S, &mut step);
        self.shows(Cause::Stuck, text, step);
    }

    fn has_problem(&self) -> bool {
        self.findings.iter().any(|finding| finding.diagnosis.is_problem)
    }

    fn commands(&self) -> Vec<&str> {
        self.findings[0].diagnosis.steps.iter().map(|(_, command)| command.as_str()).collect()
    }

    /// Adds records to partition 0, which its consumer fetches but does not commit. The other partitions keep up.
    fn hang(&mut self) {
        self.partitions[0].produce(50);
        self.partitions[0].fetch();
        self.partitions[1..].iter_mut().for_each(|partition| partition.keep_up(self.now_s));
    }

    fn commit_every(&mut self, seconds: i64) {
        self.hang();
        if self.now_s % seconds == 0 {
            self.partitions[0].consume(i64::from(i32::MAX), self.now_s);
        }
    }
}

#[test]
fn stuck_consumer_is_found_by_each_kind_of_evidence() {
    let mut world = World::healthy(1);
    world.becomes_stuck("usually commits much sooner", World::hang);
    let show = "barnabas consume t -p 0 --from 550 -n 10 --format '%p@%o %k: %v\\n'";
    assert_eq!(world.commands(), [show]);

    World::new(1).becomes_stuck("client c at ::1 keeps committing", |world| {
        world.hang();
        world.partitions[0].commit(7, world.now_s);
    });
    let mut world = World::new(1);
    world.partitions[0].commit(7, 0);
    world.becomes_stuck("fetching the same offset", |world| {
        world.hang();
        world.partitions[0].client.rewinds += 1;
    });
    // The member rejoins after each failure.
    World::healthy(1).becomes_stuck("usually commits", |world| {
        world.hang();
        world.rebalance(1, "member m rejoined");
    });
    World::new(2).becomes_stuck("has stayed at offset 0", World::hang);
    World::new(1).becomes_stuck("fetches no further records", |world| {
        world.partitions[0].log.end_offset = 10;
        world.partitions[0].client.fetch_offset = 3;
    });
    let mut world = World::new(1);
    world.group.is_share = true;
    world.partitions[0].committed = Some(0);
    world.becomes_stuck("acknowledge no records", World::hang);
    assert_eq!(world.commands().len(), 1);
}

#[test]
fn crash_loop_is_found_with_or_without_a_commit() {
    for mut world in [World::healthy(1), World::new(1)] {
        world.run(325, |world| {
            world.hang();
            world.rebalance(usize::from(world.now_s % 10 == 5), "a restart");
        });
        let diagnosis = &world.findings[0].diagnosis;
        assert!(diagnosis.message.contains("members keep leaving"), "{diagnosis:?}");
        assert!(diagnosis.message.contains("the latest change was: a restart"), "{diagnosis:?}");
        assert_eq!(diagnosis.cause, Cause::Rebalancing);
    }
}

#[test]
fn crash_loop_blames_no_partition_and_advises_no_skip() {
    let mut world = World::healthy(3);
    world.run(325, |world| {
        world.partitions.iter_mut().for_each(|partition| partition.produce(50));
        world.rebalance(usize::from(world.now_s % 10 == 5), "a restart");
    });
    let message = &world.findings[0].diagnosis.message;
    assert!(message.contains("any stalled partition, at or after"), "{message}");
    let search = "barnabas consume t -p 0 --from 550 --undecodable -n 1 --format '%p@%o\\n'";
    assert_eq!(world.commands(), [search]);
}

#[test]
fn poll_timeouts_are_rebalancing_with_any_number_of_members() {
    const REASON: &str = "member m left (client reason: consumer poll timeout has expired.)";
    for others in [0, 1] {
        for mut world in [World::healthy(1), World::new(1)] {
            world.shows(Cause::Rebalancing, "lower max.poll.records", |world| {
                world.hang();
                if world.now_s % 15 == 0 {
                    world.rebalance(others, REASON);
                } else if world.group.members == others {
                    world.rebalance(others + 1, "member m joined");
                }
            });
            assert!(world.commands().is_empty());
        }
    }
}

#[test]
fn next_bad_record_is_found_as_fast_after_a_skip() {
    let mut world = World::healthy(1);
    world.run(1_200, World::hang);
    world.rebalance(0, "member m left");
    world.run(120, |_| {});
    assert_eq!(world.findings[0].diagnosis.cause, Cause::Stopped);
    world.rebalance(1, "member m joined");
    world.stays_healthy(10, World::keep_up);
    world.becomes_stuck("stayed at offset", World::hang);
}

#[test]
fn rare_commits_are_healthy_across_restarts_and_failovers() {
    for members in [0, 1] {
        let mut world = World::new(1);
        world.group.members = members;
        world.stays_healthy(3_000, |world| world.commit_every(300));
        assert_eq!(world.run(900, |world| world.commit_every(300)), BTreeSet::new());
        world.history = GroupHistory::default();
        world.stays_healthy(900, |world| world.commit_every(300));
    }
    let mut world = World::new(1);
    world.stays_healthy(2_000, |world| world.commit_every(300));
    world.stays_healthy(200, |world| {
        world.rebalance(3, "a rolling restart");
        world.keep_up();
    });
    world.stays_healthy(900, |world| world.commit_every(300));
}

#[test]
fn new_coordinator_waits_for_a_long_batch() {
    let mut world = World::new(1);
    world.group.rebalances = super::Rebalances::default();
    world.partitions[0].commit(0, 0);
    world.partitions[0].fetch();
    world.partitions[0].produce(1_000);
    world.becomes_stuck("fetches no further records", |_| {});
}

#[test]
fn quiet_partitions_and_applications_without_commits_are_healthy() {
    // The application commits the offset of its last record, and not the next one.
    let mut world = World::healthy(2);
    let end = world.partitions[0].log.end_offset;
    world.partitions[0].commit(end - 1, world.now_s);
    world.stays_healthy(600, |world| world.partitions[1].keep_up(world.now_s));

    for members in [0, 1] {
        let mut world = World::new(1);
        world.group.members = members;
        world.partitions[0].commit(0, 0);
        assert_eq!(world.run(3_600, |_| {}), BTreeSet::new());
        assert_eq!(world.run(10, World::hang), BTreeSet::new());
    }

    let mut world = World::new(1);
    assert_eq!(world.run(600, World::hang), BTreeSet::new());
    world.stays_healthy(120, |world| {
        world.rebalance(3, "a rolling restart");
        world.hang();
    });
}

#[test]
fn open_transaction_blocks_only_read_committed_consumers() {
    let block = |world: &mut World| {
        let partition = &mut world.partitions[0];
        let open = *partition.open.get_or_insert(partition.log.end_offset);
        partition.produce(50);
        partition.log.blocked_ms += STEP_S * 1000;
        open
    };
    for members in [0, 1] {
        let mut world = World::new(1);
        world.group.members = members;
        world.stays_healthy(60, World::keep_up);
        world.partitions[0].log.is_hanging = true;
        world.run(55, |world| {
            let open = block(world);
            let partition = &mut world.partitions[0];
            partition.client.fetch_offset = open;
            partition.client.is_blocked = true;
            if partition.committed != Some(open) {
                partition.commit(open, world.now_s);
            }
        });
        assert_eq!(world.findings[0].diagnosis.cause, Cause::Blocked);
        assert!(world.has_problem());
        assert_eq!(world.commands()[1], "barnabas txn abort --partition t:0");
        world.partitions[0].log.is_hanging = false;
        world.partitions[0].log.transactional_id = Some("w".into());
        for is_disconnected in [false, true] {
            world.partitions[0].log.is_disconnected = is_disconnected;
            world.run(600, |world| _ = block(world));
            world.shows(Cause::Blocked, "an open transaction at offset 600", |_| {});
            assert_eq!(world.has_problem(), is_disconnected);
            assert!(!format!("{:?}", world.findings).contains("abort"), "{:?}", world.findings);
        }
        let restricted = world.findings[0].diagnosis.restricted.as_ref().unwrap();
        assert_eq!(restricted.guard, Guard::TransactionalId("w".into()));

        world.partitions[0].open = None;
        world.partitions[0].client.is_blocked = false;
        world.stays_healthy(60, World::keep_up);
    }

    // This consumer reads past the transaction, which blocks another one.
    let mut world = World::new(1);
    world.partitions[0].commit(0, 0);
    world.stays_healthy(900, |world| {
        block(world);
        world.commit_every(300);
    });

    // Each transaction stays open for 20 s.
    World::healthy(1).stays_healthy(600, |world| {
        let open = block(world);
        let partition = &mut world.partitions[0];
        partition.client.fetch_offset = open;
        partition.client.is_blocked = true;
        partition.commit(open, world.now_s);
        if world.now_s % 20 == 0 {
            partition.open = None;
            partition.log.blocked_ms = 0;
        }
    });
}

#[test]
fn slow_consumer_gets_its_rates_and_advice_on_members() {
    let advance = |produced: [i64; 2]| {
        move |world: &mut World| {
            for (partition, records) in world.partitions.iter_mut().zip(produced) {
                partition.produce(records);
                partition.consume(100, world.now_s);
            }
        }
    };
    let text =
        "receives 30.0 records/s, but the group consumes 20.0 records/s; more members would help";
    World::healthy(2).shows(Cause::Slow, text, advance([150, 150]));
    let mut world = World::healthy(2);
    world.shows(Cause::Slow, "would not be enough", advance([500, 10]));
    assert_eq!(world.findings.len(), 1);
    world.partitions[0].retention_percent = 95;
    world.shows(Cause::Expired, "95% of the topic's retention", advance([500, 10]));
    world.run(30, advance([10, 10]));
    assert_eq!(world.run(600, advance([10, 10])), BTreeSet::new());

    // The producers write once every 30 s.
    let mut world = World::healthy(1);
    world.run(300, |world| advance([if world.now_s % 30 == 0 { 900 } else { 0 }, 0])(world));
    assert_eq!(world.findings[0].diagnosis.cause, Cause::Slow);
}

#[test]
fn bursts_pauses_and_outages_of_a_leader_are_healthy() {
    for delay in [0, 5] {
        let mut world = World::healthy(1);
        world.run(delay, World::keep_up);
        world.stays_healthy(15, |world| {
            world.partitions[0].produce(10_000);
            world.partitions[0].consume(100, world.now_s);
        });
        world.stays_healthy(900, |world| {
            world.partitions[0].produce(50);
            world.partitions[0].consume(100, world.now_s);
        });
    }
    let mut world = World::healthy(1);
    world.stays_healthy(30, World::hang);
    world.stays_healthy(300, |world| {
        world.partitions[0].produce(50);
        world.partitions[0].consume(60, world.now_s);
    });
    let mut world = World::healthy(2);
    world.partitions[0].is_offline = true;
    world.stays_healthy(120, World::hang);
    world.partitions[0].is_offline = false;
    world.stays_healthy(20, World::hang);
    world.stays_healthy(60, World::keep_up);
}

#[test]
fn rebalances_are_a_cause_only_if_they_delay_the_group() {
    let flap = |world: &mut World| {
        world.rebalance(2, "member x left");
        world.hang();
    };
    let mut world = World::healthy(1);
    world.stays_healthy(QUIET_S, flap);
    world.shows(Cause::Rebalancing, "member x left", flap);
    World::healthy(1).shows(Cause::Rebalancing, "members have left in", |world| {
        flap(world);
        world.partitions[0].consume(10, world.now_s);
    });
    let mut world = World::healthy(1);
    world.group.is_rebalancing = true;
    world.group.awaited_member = Some("x".into());
    world.stays_healthy(90, World::hang);
    assert!(world.findings[0].diagnosis.message.contains("waits for member x"));

    let mut world = World::healthy(1);
    world.rebalance(0, "member m left");
    world.stays_healthy(20, World::hang);
    world.stays_healthy(120, |world| {
        world.rebalance(3, "a rolling restart");
        world.keep_up();
    });
}

#[test]
fn throttled_unassigned_and_expired_partitions() {
    let mut world = World::healthy(1);
    world.partitions[0].client.quota = "consumer_byte_rate".into();
    world.stays_healthy(60, World::keep_up);
    world.partitions[0].produce(10_000);
    world.shows(Cause::Throttled, "consumer_byte_rate delays client c", |world| {
        world.partitions[0].consume(10, world.now_s);
    });
    assert!(!world.findings[0].diagnosis.is_problem, "the group catches up");
    world.run(50, World::hang);
    assert!(world.findings[0].diagnosis.is_problem);

    // Only an application that consumes its other topics has dropped one on purpose.
    for (partitions, is_subscribed, is_problem) in
        [(1, false, true), (2, false, false), (2, true, true)]
    {
        let mut world = World::healthy(partitions);
        world.partitions[0].unassigned = Some(is_subscribed);
        world.shows(Cause::Unassigned, "subscribe", World::hang);
        assert!(!world.has_problem());
        world.run(QUIET_S, World::hang);
        assert_eq!(world.has_problem(), is_problem);
        world.partitions[0].log.start_offset = world.partitions[0].log.end_offset;
        assert_eq!(world.run(60, World::hang).contains(&Cause::Expired), is_subscribed);
    }

    let mut world = World::healthy(1);
    world.run(5, |world| {
        world.partitions[0].produce(1_000);
        world.partitions[0].log.start_offset = 1_000;
    });
    world.shows(Cause::Expired, "up to 450 records were deleted", World::keep_up);
    world.run(300, World::keep_up);
    assert!(world.findings.is_empty());

    // Retention deletes the marker of the last transaction.
    let mut world = World::new(1);
    world.partitions[0].commit(9, 0);
    world.partitions[0].log.start_offset = 10;
    world.partitions[0].log.end_offset = 10;
    assert_eq!(world.run(600, |_| {}), BTreeSet::new());
}

#[test]
fn mirrored_groups_are_inactive() {
    let mut world = World::new(1);
    world.group.members = 0;
    world.group.has_copied_offsets = true;
    world.shows(Cause::Inactive, "a mirror has copied its offsets", World::keep_up);
    assert!(world.commands().is_empty());
}

#[test]
fn long_names_are_not_repeated_for_each_partition() {
    let long = "\x01".repeat(30_000);
    let size = |world: &World| format!("{:?}", world.findings[0].diagnosis).len();
    let mut world = World::healthy(1);
    world.group.id = long.as_str().into();
    world.becomes_stuck("usually commits", World::hang);
    assert!(size(&world) < 2_000);
    world.group.is_rebalancing = true;
    world.group.awaited_member = Some(long.into());
    world.run(60, World::hang);
    world.rebalance(2, "member n joined");
    world.run(60, World::hang);
    assert!(world.findings[0].diagnosis.message.contains("'... to finish"));
    assert!(size(&world) < 2_000);
}
