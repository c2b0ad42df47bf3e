//! Tests when a leader marks a slow replica, skips its fsyncs and clears the mark.

use super::*;

const SLOW_FOLLOWER: [u32; 3] = [1, 1, 50];
const SLOW_LEADER: [u32; 3] = [50, 1, 1];

/// A scenario with three in-sync replicas, whose time advances only with [`Disks::check`].
struct Disks {
    scenario: Scenario,
    /// The fsync time of each broker in milliseconds, or 0 if it reports none.
    millis: [u32; 3],
    own_durable_end: i64,
    now_ms: i64,
}

impl Disks {
    fn new(millis: [u32; 3]) -> Self {
        Self { scenario: Scenario::with_isr(&[0, 1, 2]), millis, own_durable_end: 10, now_ms: 0 }
    }

    /// Returns a scenario whose metadata marks `id`, with the uncommitted records 10 to 19.
    fn marked(millis: [u32; 3], id: i32) -> Self {
        let mut disks = Self::new(millis);
        disks.apply(RegisteredState { slow: Some(BrokerId(id)), ..registered(2, &REPLICAS, &[]) });
        disks.scenario.log.end = Offset(20);
        disks
    }

    fn apply(&mut self, state: RegisteredState<'_>) {
        self.scenario.leader.apply_metadata(state, self.now_ms);
    }

    fn micros(&self, id: i32) -> Option<NonZeroU32> {
        NonZeroU32::new(1_000 * self.millis[id as usize])
    }

    fn own(&self) -> OwnDisk {
        OwnDisk { fsync_micros: self.micros(0) }
    }

    fn fetch(&mut self, id: i32, fsynced: i64, received: i64) {
        let fsync_micros = self.micros(id);
        let fetch = FollowerFetch {
            broker_id: BrokerId(id),
            broker_epoch: 7,
            offset: Offset(fsynced),
            log_start: Some(Offset::ZERO),
            tags: FollowerTags { fsync_micros, received: Offset(received), ..Default::default() },
            is_isr_eligible: true,
            is_disk_full: false,
            has_records_in_flight: false,
        };
        self.scenario.leader.fetched(fetch, self.scenario.log.end, self.now_ms).unwrap();
    }

    /// Advances the high watermark to the commit limit, and returns it with the rule for the leader's own fsync.
    fn commit(&mut self) -> (i64, OwnFsync) {
        let own = self.own();
        let Scenario { leader, log, min_isr } = &mut self.scenario;
        let own_fsync = leader.update_skipped(|| own, *min_isr, self.now_ms);
        leader.set_own_durable_end(Offset(self.own_durable_end));
        let limit = leader.committed(*log, *min_isr, self.now_ms);
        leader.assert_limit(limit, *log, *min_isr);
        let (CommitLimit::UpTo(end) | CommitLimit::Alone { limit: end }) = limit;
        log.high_watermark = end;
        (end.0, own_fsync)
    }

    /// Returns the mark of the next proposal, if one is due.
    fn proposal(&mut self) -> Option<Option<i32>> {
        let proposal = self.scenario.leader.propose(self.scenario.log, self.now_ms)?;
        Some(proposal.slow_replica.map(|id| id.0))
    }

    /// Runs up to `count` periodic checks. Before each, all replicas fsync `records` new ones. Returns the first proposal.
    fn check(&mut self, count: usize, records: i64) -> Option<Option<i32>> {
        (0..count).find_map(|_| {
            self.now_ms += 500;
            let end = self.scenario.log.end.0 + records;
            self.scenario.log.end = Offset(end);
            self.own_durable_end = end;
            self.fetch(1, end, 0);
            self.fetch(2, end, 0);
            let own = self.own();
            self.scenario.leader.compare_fsyncs(
                own,
                Offset(end),
                self.scenario.min_isr,
                self.now_ms,
            );
            self.commit();
            self.proposal()
        })
    }
}

#[test]
fn only_one_replica_that_stays_much_slower_than_all_others_is_marked() {
    for (case, millis, expected) in [
        ("a slow follower", SLOW_FOLLOWER, Some(Some(2))),
        ("a slow leader", SLOW_LEADER, Some(Some(0))),
        ("equally slow disks", [50, 60, 190], None),
        ("two slow disks", [1, 50, 50], None),
        ("fast disks that differ", [1, 1, 7], None),
        ("a follower that does not fsync", [1, 0, 50], None),
        ("a leader that does not fsync", [0, 1, 50], None),
    ] {
        let mut disks = Disks::new(millis);
        assert_eq!(disks.check(5, 1), None, "{case}");
        assert_eq!(disks.check(1, 1), expected, "{case}");
    }
}

#[test]
fn hiccups_idle_partitions_and_a_minimum_isr_of_three_get_no_mark() {
    let mut disks = Disks::new(SLOW_FOLLOWER);
    for millis in [SLOW_FOLLOWER, [1; 3], SLOW_FOLLOWER, SLOW_LEADER, SLOW_FOLLOWER] {
        disks.millis = millis;
        assert_eq!(disks.check(5, 1), None);
    }
    assert_eq!(disks.check(100, 0), None);
    assert_eq!(disks.check(5, 1), None);
    disks.scenario.min_isr = 3;
    assert_eq!(disks.check(100, 1), None);
}

#[test]
fn a_follower_is_skipped_only_once_the_metadata_has_its_mark() {
    let mut disks = Disks::new(SLOW_FOLLOWER);
    assert_eq!(disks.check(6, 1), Some(Some(2)));
    disks.scenario.log.end = Offset(30);
    disks.fetch(1, 28, 30);
    disks.fetch(2, 17, 25);
    assert_eq!(disks.commit(), (17, OwnFsync::ByConfig));
    disks.apply(RegisteredState { slow: Some(BrokerId(2)), ..registered(2, &REPLICAS, &[]) });
    assert_eq!(disks.commit(), (25, OwnFsync::All));
    disks.fetch(2, 17, 30);
    assert_eq!(disks.commit(), (28, OwnFsync::All));
}

#[test]
fn nothing_is_skipped_while_another_replica_does_not_fsync() {
    for (millis, id, expected) in [
        (SLOW_LEADER, 0, (10, OwnFsync::None)),
        ([50, 0, 1], 0, (10, OwnFsync::All)),
        (SLOW_FOLLOWER, 2, (20, OwnFsync::All)),
        ([1, 0, 50], 2, (10, OwnFsync::All)),
        ([0, 1, 50], 2, (10, OwnFsync::All)),
    ] {
        let mut disks = Disks::marked(millis, id);
        disks.fetch(1, 20, 0);
        disks.fetch(2, 10, 20);
        assert_eq!(disks.commit(), expected, "{millis:?}");
    }
}

#[test]
fn a_mark_outlasts_a_small_recovery_and_ends_on_a_fast_disk_or_an_idle_partition() {
    for (millis, records) in [([1; 3], 1), (SLOW_FOLLOWER, 0)] {
        let mut disks = Disks::marked([10, 10, 25], 2);
        assert_eq!(disks.check(100, 1), None);
        disks.millis = millis;
        assert_eq!(disks.check(20, records), None);
        assert_eq!(disks.check(1, records), Some(None));
    }
}

#[test]
fn a_mark_is_cleared_only_after_the_committed_records_are_fsynced() {
    let pair = [BrokerId(0), BrokerId(2)];
    let shrunk = registered(3, &pair, &[BrokerId(1)]);
    let reassigning = RegisteredState { removing: &[BrokerId(1)], ..registered(3, &REPLICAS, &[]) };
    for (millis, id) in [(SLOW_FOLLOWER, 2), (SLOW_LEADER, 0)] {
        for state in [shrunk, reassigning] {
            let mut disks = Disks::marked(millis, id);
            disks.fetch(1, 20, 0);
            disks.fetch(2, if id == 2 { 10 } else { 20 }, 20);
            assert_eq!(disks.commit().0, 20);
            disks.apply(RegisteredState { slow: Some(BrokerId(id)), ..state });
            assert_eq!((disks.commit(), disks.proposal()), ((20, OwnFsync::All), None));
            disks.own_durable_end = 20;
            disks.fetch(2, 20, 20);
            disks.commit();
            assert_eq!(disks.proposal(), Some(None));
        }
    }
}

/// The controller may have accepted a proposal whose response is lost.
#[test]
fn skipping_does_not_resume_after_the_leader_has_proposed_to_clear_the_mark() {
    let mut disks = Disks::marked([1; 3], 2);
    assert_eq!(disks.check(21, 0), Some(None));
    disks.scenario.leader.on_proposal_result(2, ProposalResult::Lost, disks.now_ms);
    disks.millis = SLOW_FOLLOWER;
    assert_eq!(disks.check(1, 10), Some(None));
    disks.scenario.log.end = Offset(40);
    disks.fetch(1, 40, 0);
    disks.fetch(2, 30, 40);
    assert_eq!(disks.commit().0, 30);
}

#[test]
fn a_new_leader_keeps_the_mark_until_the_replica_has_fsynced_the_earlier_epochs() {
    let pair = [BrokerId(0), BrokerId(2)];
    let mut disks = Disks::new(SLOW_FOLLOWER);
    disks.scenario.log.high_watermark = Offset(4);
    disks
        .apply(RegisteredState { slow: Some(BrokerId(2)), ..registered(2, &pair, &[BrokerId(1)]) });
    for (fsynced, expected) in [(9, None), (10, Some(None))] {
        disks.fetch(2, fsynced, 10);
        disks.commit();
        assert_eq!(disks.proposal(), expected);
    }
}
