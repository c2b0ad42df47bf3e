//! Scenario tests for the leader's ISR and high watermark logic. Broker 0 leads, and brokers 1 and 2 follow.

mod progress;
mod replica_health;
mod slow_replicas;

use super::*;

const LAG_MAX_MS: i64 = 10_000;
const REPLICAS: [BrokerId; 3] = [BrokerId(0), BrokerId(1), BrokerId(2)];

/// A leader that was elected at time 0 with 10 records in its log.
struct Scenario {
    leader: LeaderState,
    log: LeaderOffsets,
    min_isr: usize,
}

impl Scenario {
    fn with_isr(isr: &[i32]) -> Self {
        let isr = BrokerId::list_from_wire(isr);
        let leader =
            LeaderState::new(BrokerId(0), LAG_MAX_MS, Offset(10), registered(1, &isr, &[]), 0);
        Self {
            leader,
            log: LeaderOffsets { end: Offset(10), high_watermark: Offset(10) },
            min_isr: 1,
        }
    }

    fn fetch(&mut self, broker_id: i32, offset: i64, now_ms: i64) {
        self.fetch_as((broker_id, 7), offset, now_ms).unwrap();
    }

    fn fetch_as(
        &mut self,
        (broker_id, broker_epoch): (i32, i64),
        offset: i64,
        now_ms: i64,
    ) -> Result<(), FollowerFetchError> {
        let broker_id = BrokerId(broker_id);
        let offset = Offset(offset);
        let log_start = Some(Offset::ZERO);
        let fetch = FollowerFetch {
            has_records_in_flight: false,
            broker_id,
            broker_epoch,
            offset,
            log_start,
            is_isr_eligible: true,
            is_disk_full: false,
            tags: FollowerTags::default(),
        };
        self.leader.fetched(fetch, self.log.end, now_ms)
    }

    /// Records a fetch of broker 1, to which the leader has already sent later records.
    fn acknowledge(&mut self, offset: i64, now_ms: i64) {
        let fetch = FollowerFetch {
            broker_id: BrokerId(1),
            broker_epoch: 7,
            offset: Offset(offset),
            log_start: Some(Offset::ZERO),
            tags: FollowerTags::default(),
            is_isr_eligible: true,
            is_disk_full: false,
            has_records_in_flight: true,
        };
        self.leader.fetched(fetch, self.log.end, now_ms).unwrap();
    }

    fn committed(&self, now_ms: i64) -> CommitLimit {
        self.leader.committed(self.log, self.min_isr, now_ms)
    }

    fn proposed(&mut self, now_ms: i64) -> Option<Vec<i32>> {
        let proposal = self.leader.propose(self.log, now_ms)?;
        Some(proposal.isr.iter().map(|member| member.broker_id.0).collect())
    }

    fn confirm(&mut self, partition_epoch: i32, isr: &[i32], now_ms: i64) {
        let isr = BrokerId::list_from_wire(isr);
        self.leader.apply_metadata(registered(partition_epoch, &isr, &[]), now_ms);
    }
}

fn registered<'a>(
    partition_epoch: i32,
    isr: &'a [BrokerId],
    eligible: &[BrokerId],
) -> RegisteredState<'a> {
    let has_elr = !eligible.is_empty();
    RegisteredState {
        leader_epoch: LeaderEpoch(3),
        partition_epoch,
        replicas: &REPLICAS,
        isr,
        has_elr,
        last_remaining: None,
        incomplete: &[],
        slow: None,
        removing: &[],
    }
}

#[test]
fn the_high_watermark_is_what_all_in_sync_replicas_have() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    scenario.log = LeaderOffsets { end: Offset(20), high_watermark: Offset(10) };
    scenario.fetch(1, 18, 1);
    assert_eq!(
        scenario.committed(1),
        CommitLimit::UpTo(Offset(10)),
        "2 has not fetched in this epoch"
    );
    scenario.fetch(2, 15, 2);
    assert_eq!(scenario.committed(2), CommitLimit::UpTo(Offset(15)));
    scenario.fetch(2, 20, 3);
    assert_eq!(scenario.committed(3), CommitLimit::UpTo(Offset(18)));
}

#[test]
fn sole_isr_member_commits_locally() {
    let scenario = Scenario::with_isr(&[0]);
    assert_eq!(scenario.committed(1), CommitLimit::Alone { limit: Offset::MAX });
}

/// KIP-966, last replica standing: records that only one of three replicas has are not committed.
#[test]
fn high_watermark_stops_below_min_isr() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.min_isr = 2;
    scenario.log.end = Offset(30);
    assert_eq!(scenario.committed(1), CommitLimit::Alone { limit: Offset(10) });
    scenario.min_isr = 9;
    scenario.confirm(2, &[0, 1, 2], 1);
    scenario.fetch(1, 30, 1);
    scenario.fetch(2, 30, 1);
    assert_eq!(
        scenario.committed(1),
        CommitLimit::UpTo(Offset(30)),
        "min ISR is capped at the number of replicas"
    );
}

/// The controller may have a different config than this broker, or see a config change earlier.
#[test]
fn high_watermark_stops_while_elr_is_not_empty() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    scenario.log.end = Offset(30);
    scenario.leader.apply_metadata(registered(2, &[BrokerId(0)], &[BrokerId(1)]), 1);
    assert_eq!(scenario.committed(1), CommitLimit::Alone { limit: Offset(10) });
    scenario.leader.apply_metadata(registered(3, &[BrokerId(0)], &[]), 2);
    assert_eq!(scenario.committed(2), CommitLimit::Alone { limit: Offset::MAX });
}

#[test]
fn sole_isr_member_fsyncs_before_clearing_the_elr() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    scenario.log.high_watermark = Offset(4);
    assert_eq!(
        scenario.leader.flush_target(scenario.log, 1),
        None,
        "a follower has the second copy"
    );
    scenario.leader.apply_metadata(registered(2, &[BrokerId(0)], &[BrokerId(1)]), 1);
    assert_eq!(scenario.leader.flush_target(scenario.log, 2), None, "it may not commit alone");
    assert_eq!(
        scenario.leader.flush_target(scenario.log, 1),
        Some(Offset(10)),
        "the start of its epoch"
    );
    assert_eq!(scenario.proposed(1), None);
    scenario.leader.flushed();
    assert!(scenario.leader.propose(scenario.log, 1).is_some_and(|proposal| proposal.flushed));
    scenario.confirm(3, &[0], 2);
    assert_eq!((scenario.leader.flush_target(scenario.log, 1), scenario.proposed(2)), (None, None));
}

#[test]
fn last_remaining_replica_commits_nothing_beyond_its_fsync() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    let state = registered(2, &REPLICAS[..2], &[]);
    scenario
        .leader
        .apply_metadata(RegisteredState { last_remaining: Some(BrokerId(0)), ..state }, 1);
    assert_eq!(scenario.leader.flush_target(scenario.log, 2), Some(Offset(10)));
    assert_eq!(scenario.proposed(1), None);
    scenario.leader.flushed();
    assert!(scenario.leader.propose(scenario.log, 1).is_some_and(|proposal| proposal.flushed));
    scenario.log.end = Offset(20);
    scenario.fetch(1, 20, 2);
    assert_eq!(scenario.committed(2), CommitLimit::UpTo(Offset(10)));
}

/// apache/kafka#23024: the high watermark is not advancing, so reaching it does not mean being caught up.
#[test]
fn below_min_isr_a_follower_joins_at_the_end_only() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.min_isr = 2;
    scenario.log.end = Offset(50);
    scenario.fetch(1, 12, 1);
    assert_eq!(scenario.proposed(1), None);
    scenario.fetch(1, 50, 2);
    assert_eq!(scenario.proposed(2), Some(vec![0, 1]));
}

/// A busy leader is always ahead of the last fetch, so it waits for a caught-up follower.
#[test]
fn follower_joins_a_busy_leader() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 5, 1);
    scenario.log = LeaderOffsets { end: Offset(14), high_watermark: Offset(14) };
    scenario.fetch(1, 10, 2);
    assert_eq!(
        scenario.committed(2),
        CommitLimit::Alone { limit: Offset(14) },
        "broker 1 is caught up"
    );
    assert_eq!(scenario.proposed(2), None, "broker 1 lacks committed records");
    scenario.log.end = Offset(18);
    scenario.fetch(1, 14, 3);
    assert_eq!(scenario.proposed(3), Some(vec![0, 1]));
    assert_eq!(scenario.committed(3), CommitLimit::Alone { limit: Offset(14) });
}

#[test]
fn stalled_joining_follower_does_not_block_the_partition() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.log.end = Offset(12);
    scenario.fetch(1, 12, 1);
    scenario.log.end = Offset(15);
    assert_eq!(scenario.committed(2), CommitLimit::Alone { limit: Offset(12) });
    assert_eq!(scenario.committed(2 + JOIN_WAIT_MS), CommitLimit::Alone { limit: Offset::MAX });
}

/// A killed broker was caught up just before it was fenced. That must not bring it back into the ISR.
#[test]
fn follower_that_left_the_isr_is_not_awaited() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    for follower in [1, 2] {
        scenario.fetch(follower, 10, 1);
    }
    scenario.log.end = Offset(15);
    scenario.fetch(1, 15, 2);
    assert_eq!(scenario.committed(2), CommitLimit::UpTo(Offset(10)));
    scenario.confirm(2, &[0, 1], 3);
    assert_eq!(scenario.committed(3), CommitLimit::UpTo(Offset(15)));
    scenario.fetch(2, 15, 4);
    assert_eq!(scenario.proposed(4), Some(vec![0, 1, 2]), "its next fetch counts");
}

/// A follower must have all records of earlier epochs, regardless of the high watermark.
#[test]
fn follower_does_not_join_before_the_epoch_start() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.log = LeaderOffsets { end: Offset(10), high_watermark: Offset(4) };
    scenario.fetch(1, 5, 1);
    assert_eq!(scenario.proposed(1), None);
}

#[test]
fn lost_proposal_may_have_been_accepted() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 10, 1);
    assert_eq!(scenario.proposed(1), Some(vec![0, 1]));
    scenario.leader.on_proposal_result(1, ProposalResult::Lost, 2);
    scenario.log.end = Offset(20);
    // Long after the follower's last fetch.
    let later = LAG_MAX_MS;
    assert_eq!(scenario.committed(later), CommitLimit::Alone { limit: Offset(10) });
    assert_eq!(scenario.proposed(later), Some(vec![0, 1]), "the same proposal is retried");
    // The controller has applied it, so only a metadata update ends the wait.
    scenario.leader.on_proposal_result(1, ProposalResult::Outdated, later);
    assert_eq!(scenario.committed(later), CommitLimit::Alone { limit: Offset(10) });
    scenario.confirm(2, &[0], later);
    assert_eq!(scenario.committed(later), CommitLimit::Alone { limit: Offset::MAX });
}

#[test]
fn the_controller_learns_that_an_earlier_attempt_may_still_arrive() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 10, 1);
    assert!(!scenario.leader.propose(scenario.log, 1).unwrap().is_repeated);
    scenario.leader.on_proposal_result(1, ProposalResult::Lost, 2);
    assert!(scenario.leader.propose(scenario.log, 2 + RETRY_BACKOFF_MS).unwrap().is_repeated);
}

#[test]
fn rejected_proposal_backs_off() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 10, 1);
    assert!(scenario.proposed(1).is_some());
    assert_eq!(scenario.proposed(1), None, "one at a time");
    scenario.leader.on_proposal_result(1, ProposalResult::Rejected, 2);
    assert_eq!(scenario.proposed(3), None);
    assert!(scenario.proposed(2 + RETRY_BACKOFF_MS).is_some());
}

#[test]
fn lagging_follower_leaves_the_isr() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    scenario.log.end = Offset(20);
    scenario.fetch(1, 20, 6_000);
    scenario.fetch(2, 12, 6_000);
    assert_eq!(scenario.proposed(LAG_MAX_MS), None);
    assert_eq!(scenario.proposed(LAG_MAX_MS + 1), Some(vec![0, 1]));
    // The high watermark waits for the follower until its removal is confirmed.
    assert_eq!(scenario.committed(LAG_MAX_MS + 1), CommitLimit::UpTo(Offset(12)));
}

#[test]
fn a_follower_that_trails_by_several_fetches_stays_in_sync_until_it_stalls() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    for step in 0..100 {
        scenario.log.end = Offset(15 + step);
        scenario.acknowledge(10 + step, step * 500);
        assert_eq!(scenario.proposed(step * 500), None, "at step {step}");
    }
    scenario.acknowledge(109, 50_000 + LAG_MAX_MS);
    assert_eq!(scenario.proposed(50_000 + LAG_MAX_MS), Some(vec![0]));
}

#[test]
fn a_joining_follower_that_only_repeats_its_acknowledgement_does_not_block_commits() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 10, 0);
    scenario.log.end = Offset(20);
    scenario.acknowledge(10, 1);
    scenario.acknowledge(10, 2);
    assert_eq!(scenario.committed(2), CommitLimit::Alone { limit: Offset(10) });
    scenario.acknowledge(10, 2 + JOIN_WAIT_MS);
    assert_eq!(scenario.committed(2 + JOIN_WAIT_MS), CommitLimit::Alone { limit: Offset::MAX });
}

/// apache/fluss#3698: a new leader must not count lag from before its election.
#[test]
fn lag_counts_from_the_election() {
    let registered = registered(1, &REPLICAS, &[]);
    let mut leader = LeaderState::new(BrokerId(0), LAG_MAX_MS, Offset(10), registered, 1_000_000);
    let log = LeaderOffsets { end: Offset(12), high_watermark: Offset(9) };
    assert_eq!(leader.propose(log, 1_000_000 + LAG_MAX_MS), None);
    assert!(leader.propose(log, 1_000_001 + LAG_MAX_MS).is_some());
}

#[test]
fn idle_partition_keeps_its_isr() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    scenario.fetch(1, 10, 1);
    scenario.fetch(2, 10, 1);
    assert_eq!(scenario.proposed(10 * LAG_MAX_MS), None);
}

#[test]
fn only_an_electable_replica_without_fetches_is_a_lost_successor() {
    let followers = [BrokerId(1), BrokerId(2)].into();
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    scenario.fetch(1, 10, 5_000);
    assert!(scenario.leader.has_lost_successor(4_000, &followers));
    assert!(!scenario.leader.has_lost_successor(4_000, &[BrokerId(1)].into()));
    scenario.confirm(2, &[0, 1], 5_000);
    assert!(!scenario.leader.has_lost_successor(4_000, &followers));
    scenario.confirm(3, &[0], 5_000);
    assert!(!scenario.leader.has_lost_successor(9_000, &followers));
    scenario.leader.apply_metadata(registered(4, &[BrokerId(0)], &[BrokerId(1)]), 5_000);
    assert!(scenario.leader.has_lost_successor(9_000, &followers));
}

/// KIP-903: a late fetch from a dead process does not describe the follower's current log.
#[test]
fn fetch_with_stale_broker_epoch_is_ignored() {
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.log.end = Offset(20);
    scenario.fetch_as((1, 8), 3, 1).unwrap();
    assert_eq!(scenario.fetch_as((1, 7), 20, 2), Err(FollowerFetchError::StaleBrokerEpoch));
    assert_eq!(scenario.proposed(2), None);
    assert_eq!(scenario.fetch_as((5, 7), 20, 2), Err(FollowerFetchError::NotAReplica));
}

/// A lagging replica would delay the consumer, which would be redirected to it repeatedly.
#[test]
fn preferred_read_replica_is_in_sync_and_has_the_offset() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    scenario.fetch(1, 10, 1);
    scenario.fetch(2, 10, 1);
    let readable = |scenario: &Scenario, offset| {
        scenario.leader.readable_from(Offset(offset)).map(|replica| replica.broker_id.0).collect()
    };
    let found: [Vec<i32>; 3] = [0, 10, 11].map(|offset| readable(&scenario, offset));
    assert_eq!(found, [vec![1], vec![1], vec![]]);
}

#[test]
fn idle_follower_lags_only_from_the_last_request_of_its_session() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    let sessions = [LastFetch::default(), LastFetch::default()];
    let _idle = [1, 2].map(|id| {
        scenario.fetch(id, 10, 0);
        scenario.leader.start_idle_fetch(BrokerId(id), Offset(10), &sessions[id as usize - 1])
    });
    assert!(scenario.leader.is_stable(scenario.log, 0));
    sessions[0].set(60_000);
    sessions[1].set(5_000);
    scenario.log.end = Offset(11);
    scenario.leader.apply_idle_fetches();
    assert!(!scenario.leader.is_stable(scenario.log, 60_100));
    assert_eq!(scenario.proposed(60_100), Some(vec![0, 1]));
}

/// A follower removes a partition from its session when it becomes the leader, or when its disk is full.
#[test]
fn requests_after_the_end_of_an_idle_fetch_do_not_count() {
    let followers = [BrokerId(1)].into();
    let mut scenario = Scenario::with_isr(&[0, 1]);
    let session = LastFetch::default();
    scenario.fetch(1, 10, 0);
    let idle = scenario.leader.start_idle_fetch(BrokerId(1), Offset(10), &session);
    session.set(4_000);
    drop(idle);
    session.set(9_000);
    scenario.leader.apply_idle_fetches();
    assert!(!scenario.leader.has_lost_successor(4_000, &followers));
    assert!(scenario.leader.has_lost_successor(4_001, &followers));
    assert!(scenario.leader.idle_fetches.is_empty());
}

#[test]
fn follower_that_is_behind_or_out_of_sync_is_not_idle() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    let session = LastFetch::default();
    for (id, offset) in [(1, 9), (2, 10)] {
        scenario.fetch(id, offset, 0);
        assert!(scenario.leader.start_idle_fetch(BrokerId(id), Offset(10), &session).is_none());
    }
}

#[test]
fn a_joining_follower_is_idle_while_its_proposal_is_pending() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    let session = LastFetch::default();
    scenario.fetch(2, 10, 0);
    assert_eq!(scenario.proposed(0), Some(vec![0, 1, 2]));
    assert!(scenario.leader.start_idle_fetch(BrokerId(2), Offset(10), &session).is_some());
    scenario.leader.on_proposal_result(1, ProposalResult::Rejected, 0);
    assert!(scenario.leader.start_idle_fetch(BrokerId(2), Offset(10), &session).is_none());
}

#[test]
fn a_follower_discards_its_log_only_while_two_other_replicas_are_in_sync() {
    let follower = BrokerId(2);
    assert!(!Scenario::with_isr(&[0, 2]).leader.start_recopy(follower, 1));
    assert!(!Scenario::with_isr(&[0, 1, 2]).leader.start_recopy(follower, 3));
    for (isr, elr, discards) in
        [(2, &[][..], true), (2, &[follower][..], false), (1, &[][..], false)]
    {
        let mut scenario = Scenario::with_isr(&[0, 1, 2]);
        assert!(!scenario.leader.start_recopy(follower, 2), "broker 1 is not known to be intact");
        scenario.fetch(1, 10, 0);
        assert!(scenario.leader.start_recopy(follower, 2));
        assert!(!scenario.leader.start_recopy(BrokerId(1), 2));
        assert_eq!(scenario.proposed(1), Some(vec![0, 1]));
        assert!(!scenario.leader.must_discard(follower));
        scenario.leader.apply_metadata(registered(2, &REPLICAS[..isr], elr), 2);
        assert_eq!(scenario.leader.must_discard(follower), discards);
        scenario.fetch(2, 10, 3);
        assert_eq!(scenario.proposed(3).is_none(), discards, "it must not rejoin with its old log");
    }
}

#[test]
fn a_fetch_above_the_log_end_is_ignored() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    assert_eq!(scenario.fetch_as((1, 7), 11, 0), Err(FollowerFetchError::AheadOfLeader));
    scenario.log.end = Offset(11);
    assert_eq!(scenario.committed(0), CommitLimit::UpTo(Offset(10)));
}

#[test]
fn a_commit_that_an_electable_replica_lacks_is_a_violation() {
    let name = storage::TopicPartition::new("t", 0);
    let mut scenario = Scenario::with_isr(&[0, 1]);
    scenario.log.end = Offset(20);
    for (fetched, has_elr, limit, is_valid) in [
        (15, false, CommitLimit::UpTo(Offset(15)), true),
        (15, false, CommitLimit::UpTo(Offset(16)), false),
        (20, false, CommitLimit::Alone { limit: Offset::MAX }, false),
        (20, true, CommitLimit::UpTo(Offset(11)), false),
        (0, true, CommitLimit::UpTo(Offset(10)), true),
    ] {
        scenario.fetch(1, fetched, 0);
        scenario.leader.has_elr = has_elr;
        let check = |limit| scenario.leader.check_commit(&name, limit, scenario.log);
        assert_eq!(check(limit).is_ok(), is_valid, "{limit:?}");
        check(scenario.committed(0)).unwrap();
    }
}

#[test]
fn only_a_new_proposal_of_a_lagging_follower_is_a_violation() {
    let name = storage::TopicPartition::new("t", 0);
    let mut scenario = Scenario::with_isr(&[0]);
    scenario.fetch(1, 10, 0);
    assert!(scenario.leader.propose_checked(&name, scenario.log, 0).unwrap().is_some());
    scenario.leader.on_proposal_result(1, ProposalResult::Lost, 0);
    scenario.fetch(1, 5, 0);
    assert!(scenario.leader.propose_checked(&name, scenario.log, 1_000).unwrap().is_some());
    scenario.leader.on_proposal_result(1, ProposalResult::Rejected, 1_000);
    // This state is impossible outside the ISR, and makes the leader propose the follower.
    scenario.leader.followers[0].recopy = Recopy::LeavingIsr;
    assert!(scenario.leader.propose_checked(&name, scenario.log, 2_000).is_err());
    assert_eq!(scenario.leader.change, PendingIsr::None);
}

#[test]
fn a_failed_leader_resigns_only_if_its_followers_can_commit_without_it() {
    for (isr, fetching, min_isr, resigns) in [
        (&[0, 1, 2][..], &[1, 2][..], 2, true),
        (&[0, 1][..], &[1][..], 1, true),
        (&[0, 1, 2][..], &[1][..], 2, false),
        (&[0, 1, 2][..], &[][..], 1, false),
        (&[0, 1][..], &[1, 2][..], 2, false),
        (&[0][..], &[1, 2][..], 1, false),
    ] {
        let mut scenario = Scenario::with_isr(isr);
        scenario.fetch(1, 10, 1);
        assert_eq!(scenario.leader.resign(scenario.log, min_isr, 1), None);
        for id in fetching {
            scenario.fetch(*id, 10, 2);
        }
        let proposal = scenario.leader.resign(scenario.log, min_isr, 2);
        assert_eq!(proposal.is_some(), resigns, "{isr:?} {fetching:?} {min_isr}");
    }
}

#[test]
fn a_resignation_reports_no_fsync_and_is_repeated_after_a_backoff() {
    for result in [ProposalResult::Lost, ProposalResult::Rejected] {
        let mut scenario = Scenario::with_isr(&[0, 1]);
        scenario.leader.flushed();
        assert_eq!(scenario.leader.resign(scenario.log, 1, 0), None);
        scenario.fetch(1, 10, 1);
        let proposal = scenario.leader.resign(scenario.log, 1, 1).unwrap();
        assert!(proposal.resign && !proposal.flushed);
        assert_eq!(proposal.isr, [InSyncReplica { broker_id: BrokerId(1), broker_epoch: 7 }]);
        assert_eq!(scenario.leader.resign(scenario.log, 1, 2), None);
        scenario.leader.on_proposal_result(1, result, 2);
        assert_eq!(scenario.leader.resign(scenario.log, 1, 3), None);
        let retry = IsrProposal { is_repeated: matches!(result, ProposalResult::Lost), ..proposal };
        assert_eq!(scenario.leader.resign(scenario.log, 1, 2 + RETRY_BACKOFF_MS), Some(retry));
    }
}

#[test]
fn a_damaged_follower_is_listed_until_it_reports_its_repair() {
    let mut scenario = Scenario::with_isr(&[0, 1, 2]);
    scenario.fetch(1, 10, 0);
    scenario.fetch(2, 10, 0);
    scenario.leader.followers[1].health = Health::Damaged;
    assert_eq!(scenario.leader.propose(scenario.log, 1).unwrap().incomplete, [BrokerId(2)]);

    let listed = RegisteredState { incomplete: &[BrokerId(2)], ..registered(2, &REPLICAS, &[]) };
    scenario.leader.apply_metadata(listed, 2);
    assert_eq!(scenario.proposed(2), None);
    scenario.fetch(2, 10, 3);
    assert!(scenario.leader.propose(scenario.log, 3).unwrap().incomplete.is_empty());
}

#[test]
fn a_caught_up_follower_still_joins_after_another_one_has_left() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    scenario.fetch(2, 10, 1);
    scenario.confirm(2, &[0], 2);
    assert_eq!(scenario.proposed(2), Some(vec![0, 2]));
}
