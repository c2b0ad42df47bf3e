//! Tests of one share partition with the sessions of working and broken members.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::share_group::Pacing;
use node_common::principal::Principal;
use protocol_codec::Uuid;
use seeded_rng::SeededRng;

use super::*;
use crate::share::key::ShareKey;
use crate::share::partition::SharePartition;
use crate::share::partition::acquire::{AcquireRequest, Acquired};
use crate::share::partition::tests::{CONFIG, records, request_of};
use crate::share::session::{MemberState, SessionMember, SessionRequest, ShareSessions};
use crate::share::state::PersistedState;

const PARTITION: TopicIdPartition = (Uuid::ONE, 0);
const ELSEWHERE: TopicIdPartition = (Uuid::ONE, 1);

struct Group {
    config: SharePartitionConfig,
    partition: SharePartition,
    sessions: ShareSessions,
    owner: Principal,
    log_end: i64,
    now_ms: i64,
    /// The last acquisition of each member that has not acknowledged it.
    held: BTreeMap<String, Vec<Acquired>>,
    accepted: BTreeSet<i64>,
}

fn member(id: &str) -> SessionMember {
    SessionMember { group: "g".into(), id: id.into() }
}

impl Group {
    fn new(deliveries_max: i16, log_end: i64) -> Self {
        let config = SharePartitionConfig { deliveries_max, ..CONFIG };
        Self {
            config,
            partition: SharePartition::new(config, &PersistedState::default()),
            sessions: ShareSessions::new(100, 1 << 20),
            owner: Principal::user("alice"),
            log_end,
            now_ms: 0,
            held: BTreeMap::new(),
            accepted: BTreeSet::new(),
        }
    }

    fn join(&mut self, id: &str, partition: TopicIdPartition) {
        self.advance(1);
        let request = SessionRequest {
            principal: &self.owner,
            epoch: 0,
            connection: 1,
            added: &[partition],
            forgotten: &[],
            acknowledged: &[],
            adds_readable: true,
        };
        self.sessions.fetch(&member(id), &request, self.now_ms, &mut Vec::new()).unwrap();
    }

    /// Adds a member that has just accepted a record.
    fn join_working(&mut self, id: &str, partition: TopicIdPartition) {
        self.join(id, partition);
        let acks = [Ack { first: 0, last: 0, kind: AckType::Accept }];
        self.with(id, |it| it.standing.acknowledged(self.now_ms, ELSEWHERE, &acks));
    }

    fn leave(&mut self, id: &str) {
        self.sessions.end(&self.owner, &member(id));
        self.partition.release(id);
        self.held.remove(id);
    }

    fn with<T>(&self, id: &str, act: impl FnOnce(&mut MemberState) -> T) -> T {
        self.sessions.with_member(&self.owner, &member(id), self.now_ms, act).unwrap()
    }

    /// Returns the offset and the delivery count of the first acquired record.
    fn fetch(&mut self, id: &str, records_max: i64) -> Option<(i64, i16)> {
        let now_ms = self.now_ms;
        self.with(id, |it| it.standing.begin_fetch(now_ms));
        let deliveries_max =
            self.sessions.deliveries_max(&self.owner, &member(id), PARTITION, now_ms, &self.config);
        let from = self.partition.next_offset_for(now_ms, deliveries_max)?;
        let request = AcquireRequest { deliveries_max, ..request_of(id, records_max) };
        let got = self.partition.acquire(now_ms, &request, from, &[records(0, self.log_end - 1)]);
        let first = *got.first()?;
        self.with(id, |it| it.standing.locked(now_ms + CONFIG.lock_ms));
        self.held.insert(id.to_owned(), got);
        Some((first.first, first.deliveries))
    }

    fn acknowledge(&mut self, id: &str, kind: AckType) {
        let held = self.held.remove(id).unwrap_or_default();
        let acks: Vec<_> =
            held.iter().map(|range| Ack { first: range.first, last: range.last, kind }).collect();
        self.partition.acknowledge(self.now_ms, id, &acks).unwrap();
        self.with(id, |it| it.standing.acknowledged(self.now_ms, PARTITION, &acks));
        if kind == AckType::Accept {
            self.accepted.extend(acks.iter().flat_map(|ack| ack.first..=ack.last));
        }
        if self.partition.take_write().is_some() {
            self.partition.written(true);
        }
    }

    /// Releases what the member gets until it gets nothing. Returns the delivery count of each fetch.
    fn fail(&mut self, id: &str, records_max: i64) -> Vec<i16> {
        let fail = || {
            let (_, deliveries) = self.fetch(id, records_max)?;
            self.acknowledge(id, AckType::Release);
            Some(deliveries)
        };
        std::iter::from_fn(fail).collect()
    }

    fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        let late = self.partition.late_members(self.now_ms);
        let key = ShareKey::new(&"g".into(), PARTITION.0, PARTITION.1);
        self.sessions.locks_expire(&key, &late, self.now_ms, &self.config);
        self.partition.on_time(self.now_ms);
        self.held.retain(|id, _| !late.contains(id.as_str()));
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Releases,
    Hangs,
    Crashes,
}

/// The broken member polls far more often than the working ones, and visitors leave with the records that they get.
fn play(seed: u64, fault: Fault) {
    const RECORDS: i64 = 100;
    let mut rng = SeededRng::new(seed);
    let mut group = Group::new([2, 3, 5, 10][rng.index(4)], RECORDS);
    let workers = ["0", "1", "2"];
    workers.iter().for_each(|id| group.join_working(id, PARTITION));
    group.join("broken", PARTITION);
    let records_max = 1 + rng.below(8) as i64;
    for step in 0..5_000 {
        group.advance(10);
        if step % 20 < workers.len() {
            group.acknowledge(workers[step % 20], AckType::Accept);
            group.fetch(workers[step % 20], 1);
        }
        if rng.below(10) == 0 {
            group.join("visitor", PARTITION);
            group.fetch("visitor", records_max);
            group.leave("visitor");
        }
        if !group.held.contains_key("broken") {
            group.fetch("broken", records_max);
        }
        if fault == Fault::Releases {
            group.acknowledge("broken", AckType::Release);
        } else if fault == Fault::Crashes {
            group.leave("broken");
            group.join("broken", PARTITION);
        }
        assert_eq!(group.partition.take_archived(), [], "seed {seed}, {fault:?}");
        if group.accepted.len() as i64 == RECORDS {
            return;
        }
    }
    panic!("seed {seed}, {fault:?}: only {} records are accepted", group.accepted.len());
}

#[test]
fn a_broken_member_archives_no_record_while_others_work() {
    for seed in 0..20 {
        for fault in [Fault::Releases, Fault::Hangs, Fault::Crashes] {
            play(seed, fault);
        }
    }
}

#[test]
fn a_member_that_is_busy_with_its_first_fetch_counts_as_working() {
    for (records_max, expected) in [(1, &[1, 2, 3, 4][..]), (2, &[1, 2][..])] {
        let mut group = Group::new(5, 1 + records_max);
        group.join("broken", PARTITION);
        group.join("busy", PARTITION);
        assert_eq!(group.fetch("busy", 1), Some((0, 1)));
        assert_eq!(group.fail("broken", records_max), expected);
        group.acknowledge("busy", AckType::Accept);
        assert_eq!(group.fetch("busy", 9), Some((1, expected.len() as i16 + 1)));
    }
}

#[test]
fn a_poison_record_reaches_its_limit_without_a_wait() {
    let cases: [&[&[i16]]; 3] =
        [&[&[1, 2, 3, 4, 5]], &[&[1, 2], &[3, 4, 5]], &[&[1, 2], &[3], &[4, 5]]];
    for expected in cases {
        let mut group = Group::new(5, 1);
        let members = &["a", "b", "c"][..expected.len()];
        members.iter().for_each(|id| group.join_working(id, PARTITION));
        let deliveries: Vec<_> = members.iter().map(|id| group.fail(id, 9)).collect();
        assert_eq!(deliveries, expected);
        assert_eq!(group.partition.take_archived().len(), 1);
    }
}

#[test]
fn no_record_waits_for_a_member_that_has_left_or_stopped_polling() {
    for leaves in [true, false] {
        let mut group = Group::new(5, 1);
        group.join_working("other", PARTITION);
        group.join("m", PARTITION);
        assert_eq!(group.fail("m", 9), [1, 2]);
        if leaves {
            group.leave("other");
        } else {
            group.advance(CONFIG.lock_ms);
        }
        assert_eq!(group.fail("m", 9), [3, 4, 5]);
    }
}

#[test]
fn a_member_that_has_recovered_gets_the_reserved_records() {
    let mut group = Group::new(5, 2);
    group.join_working("other", PARTITION);
    group.join("m", PARTITION);
    assert_eq!(group.fail("m", 9), [1, 2]);
    group.log_end += 1;
    assert_eq!(group.fetch("m", 9), Some((2, 1)));
    group.acknowledge("m", AckType::Accept);
    assert_eq!(group.fetch("m", 9), Some((0, 3)));
}

#[test]
fn a_release_among_accepted_records_is_no_failure() {
    let mut standing = Standing::new(0);
    for (partition, kind) in [(PARTITION, AckType::Accept), (ELSEWHERE, AckType::Release)] {
        standing.acknowledged(0, partition, &[Ack { first: 0, last: 9, kind }]);
    }
    assert!(standing.begin_fetch(0));
}

#[test]
fn the_only_member_of_a_partition_gets_one_last_delivery_per_lock_duration_while_others_work() {
    let mut group = Group::new(3, 10);
    group.join_working("other", ELSEWHERE);
    group.join("broken", PARTITION);
    assert_eq!(group.fail("broken", 10), [1, 2]);
    for _ in 0..2 {
        group.advance(CONFIG.lock_ms);
        group.with("other", |it| it.standing.begin_fetch(group.now_ms));
        assert_eq!(group.fail("broken", 10), [3]);
    }
    group.leave("broken");
    group.join_working("other", PARTITION);
    assert_eq!(group.fetch("other", 10), Some((2, 3)));
}

#[test]
fn an_expired_lock_of_a_revoked_partition_limits_nobody() {
    let config = SharePartitionConfig { pacing: Pacing::AfterExpiry, ..CONFIG };
    for (assigned, records) in [(PARTITION, 1), (ELSEWHERE, i64::MAX)] {
        let mut group = Group::new(5, 1);
        group.join("m", assigned);
        group.fetch("m", 1);
        group.advance(CONFIG.lock_ms);
        group.join("new", PARTITION);
        for id in ["m", "new"] {
            let allowance = group.with(id, |it| it.pace.allowance(group.now_ms, &config, 500, 1));
            assert_eq!(allowance.records, records);
        }
    }
}

#[test]
fn a_handover_ends_when_all_members_fetch_or_after_its_time() {
    let mut handover = Handover::default();
    assert!(handover.begin_report(0) && !handover.begin_report(1));
    assert!(handover.waits(1, 1, &CONFIG), "the coordinator has not responded");
    // An older coordinator, a sole member, and a group whose members all fetch the partition.
    for (members, sessions) in [(0, 1), (1, 1), (3, 3)] {
        handover.members = Some(members);
        assert!(!handover.waits(1, sessions, &CONFIG));
    }
    // Further reports do not extend the wait for a missing member or coordinator.
    for members in [Some(3), None] {
        handover.end();
        let start_ms = handover.reported_ms.unwrap();
        let end_ms = start_ms + ASSIGNMENT_MS + CONFIG.lock_ms;
        for (now_ms, waits) in [(start_ms, true), (end_ms - 1, true), (end_ms, false)] {
            handover.begin_report(now_ms);
            handover.members = members;
            assert_eq!(handover.waits(now_ms, 2, &CONFIG), waits);
        }
    }
    let later_ms = handover.reported_ms.unwrap() + SHARED_MS;
    assert!(handover.begin_report(later_ms) && handover.waits(later_ms, 2, &CONFIG));
}

#[test]
fn only_a_failing_member_waits_for_a_handover_before_the_last_delivery() {
    let mut standing = Standing::new(0);
    assert_eq!(standing.hands_over_from(&CONFIG), CONFIG.deliveries_max - 1);
    standing.lock_expired(1);
    assert_eq!(standing.hands_over_from(&CONFIG), reserved_from(&CONFIG));
}
