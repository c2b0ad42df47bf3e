//! Scenario tests for the leader's ISR and high watermark logic. Broker 0 leads, and brokers 1 and 2 follow.

use super::*;

const LAG_MAX_MS: i64 = 10_000;
const REPLICAS: [i32; 3] = [0, 1, 2];

/// A leader that was elected at time 0 with 10 records in its log.
struct Scene {
    leader: LeaderState,
    log: LeaderLog,
    min_isr: usize,
}

impl Scene {
    fn with_isr(isr: &[i32]) -> Self {
        let registered = registered(1, isr, &[]);
        let leader = LeaderState::new(0, LAG_MAX_MS, 10, registered, 0);
        Self { leader, log: LeaderLog { end: 10, high_watermark: 10 }, min_isr: 1 }
    }

    fn fetch(&mut self, broker_id: i32, offset: i64, now_ms: i64) {
        self.fetch_as((broker_id, 7), offset, now_ms).unwrap();
    }

    fn fetch_as(
        &mut self,
        (broker_id, broker_epoch): (i32, i64),
        offset: i64,
        now_ms: i64,
    ) -> Result<(), FetchRefused> {
        let fetch = FollowerFetch { broker_id, broker_epoch, offset, log_start: 0, may_join: true };
        self.leader.fetched(fetch, self.log.end, now_ms)
    }

    fn committed(&self, now_ms: i64) -> Committed {
        self.leader.committed(self.log, self.min_isr, now_ms)
    }

    fn proposed(&mut self, now_ms: i64) -> Option<Vec<i32>> {
        let proposal = self.leader.propose(self.log, now_ms)?;
        Some(proposal.isr.iter().map(|member| member.broker_id).collect())
    }

    fn confirm(&mut self, partition_epoch: i32, isr: &[i32], now_ms: i64) {
        self.leader.registered(registered(partition_epoch, isr, &[]), now_ms);
    }
}

fn registered<'a>(partition_epoch: i32, isr: &'a [i32], eligible: &'a [i32]) -> Registered<'a> {
    let has_elr = !eligible.is_empty();
    Registered { leader_epoch: 3, partition_epoch, replicas: &REPLICAS, isr, has_elr }
}

#[test]
fn the_high_watermark_is_what_all_in_sync_replicas_have() {
    let mut scene = Scene::with_isr(&[0, 1, 2]);
    scene.log = LeaderLog { end: 20, high_watermark: 10 };
    scene.fetch(1, 18, 1);
    assert_eq!(scene.committed(1), Committed::UpTo(10), "2 has not fetched in this epoch");
    scene.fetch(2, 15, 2);
    assert_eq!(scene.committed(2), Committed::UpTo(15));
    scene.fetch(2, 20, 3);
    assert_eq!(scene.committed(3), Committed::UpTo(18));
}

#[test]
fn alone_only_the_own_disk_counts() {
    let scene = Scene::with_isr(&[0]);
    assert_eq!(scene.committed(1), Committed::Alone { limit: i64::MAX });
}

/// KIP-966, last replica standing: records that only one of three replicas has are not committed.
#[test]
fn below_min_isr_the_high_watermark_stands_still() {
    let mut scene = Scene::with_isr(&[0]);
    scene.min_isr = 2;
    scene.log.end = 30;
    assert_eq!(scene.committed(1), Committed::Alone { limit: 10 });
    scene.min_isr = 9;
    scene.confirm(2, &[0, 1, 2], 1);
    scene.fetch(1, 30, 1);
    scene.fetch(2, 30, 1);
    assert_eq!(
        scene.committed(1),
        Committed::UpTo(30),
        "min ISR is capped at the number of replicas"
    );
}

/// The controller may have a different config than this broker, or see a config change earlier.
#[test]
fn the_high_watermark_stands_still_while_others_are_eligible() {
    let mut scene = Scene::with_isr(&[0, 1]);
    scene.log.end = 30;
    scene.leader.registered(registered(2, &[0], &[1]), 1);
    assert_eq!(scene.committed(1), Committed::Alone { limit: 10 });
    scene.leader.registered(registered(3, &[0], &[]), 2);
    assert_eq!(scene.committed(2), Committed::Alone { limit: i64::MAX });
}

#[test]
fn a_sole_isr_member_fsyncs_before_it_asks_to_clear_the_elr() {
    let mut scene = Scene::with_isr(&[0, 1]);
    scene.log.high_watermark = 4;
    assert_eq!(scene.leader.flush_target(scene.log, 1), None, "a follower has the second copy");
    scene.leader.registered(registered(2, &[0], &[1]), 1);
    assert_eq!(scene.leader.flush_target(scene.log, 2), None, "it may not commit alone");
    assert_eq!(scene.leader.flush_target(scene.log, 1), Some(10), "the start of its epoch");
    assert_eq!(scene.proposed(1), None);
    scene.leader.flushed();
    assert!(scene.leader.propose(scene.log, 1).is_some_and(|proposal| proposal.flushed));
    scene.confirm(3, &[0], 2);
    assert_eq!((scene.leader.flush_target(scene.log, 1), scene.proposed(2)), (None, None));
}

/// apache/kafka#23024: the high watermark is not advancing, so reaching it does not mean being caught up.
#[test]
fn below_min_isr_a_follower_joins_at_the_end_only() {
    let mut scene = Scene::with_isr(&[0]);
    scene.min_isr = 2;
    scene.log.end = 50;
    scene.fetch(1, 12, 1);
    assert_eq!(scene.proposed(1), None);
    scene.fetch(1, 50, 2);
    assert_eq!(scene.proposed(2), Some(vec![0, 1]));
}

/// A busy leader is always ahead of the last fetch, so it waits for a caught-up follower.
#[test]
fn a_follower_joins_a_leader_that_never_rests() {
    let mut scene = Scene::with_isr(&[0]);
    scene.fetch(1, 5, 1);
    scene.log = LeaderLog { end: 14, high_watermark: 14 };
    scene.fetch(1, 10, 2);
    assert_eq!(scene.committed(2), Committed::Alone { limit: 14 }, "broker 1 is caught up");
    assert_eq!(scene.proposed(2), None, "broker 1 lacks committed records");
    scene.log.end = 18;
    scene.fetch(1, 14, 3);
    assert_eq!(scene.proposed(3), Some(vec![0, 1]));
    assert_eq!(scene.committed(3), Committed::Alone { limit: 14 });
}

#[test]
fn a_frozen_newcomer_does_not_stop_the_partition() {
    let mut scene = Scene::with_isr(&[0]);
    scene.log.end = 12;
    scene.fetch(1, 12, 1);
    scene.log.end = 15;
    assert_eq!(scene.committed(2), Committed::Alone { limit: 12 });
    assert_eq!(scene.committed(2 + JOIN_WAIT_MS), Committed::Alone { limit: i64::MAX });
}

/// A killed broker was caught up just before it was fenced. That must not bring it back into the ISR.
#[test]
fn who_has_just_left_the_isr_is_not_waited_for() {
    let mut scene = Scene::with_isr(&[0, 1, 2]);
    for follower in [1, 2] {
        scene.fetch(follower, 10, 1);
    }
    scene.log.end = 15;
    scene.fetch(1, 15, 2);
    assert_eq!(scene.committed(2), Committed::UpTo(10));
    scene.confirm(2, &[0, 1], 3);
    assert_eq!(scene.committed(3), Committed::UpTo(15));
    scene.fetch(2, 15, 4);
    assert_eq!(scene.proposed(4), Some(vec![0, 1, 2]), "its next fetch counts");
}

/// A follower must have all records of earlier epochs, regardless of the high watermark.
#[test]
fn nobody_joins_before_the_start_of_the_epoch() {
    let mut scene = Scene::with_isr(&[0]);
    scene.log = LeaderLog { end: 10, high_watermark: 4 };
    scene.fetch(1, 5, 1);
    assert_eq!(scene.proposed(1), None);
}

#[test]
fn a_proposal_whose_answer_was_lost_may_have_been_taken() {
    let mut scene = Scene::with_isr(&[0]);
    scene.fetch(1, 10, 1);
    assert_eq!(scene.proposed(1), Some(vec![0, 1]));
    scene.leader.answered(1, Answer::Lost, 2);
    scene.log.end = 20;
    // Long after the follower's last fetch.
    let later = LAG_MAX_MS;
    assert_eq!(scene.committed(later), Committed::Alone { limit: 10 });
    assert_eq!(scene.proposed(later), Some(vec![0, 1]), "the same proposal is retried");
    // The controller has applied it, so only a metadata update ends the wait.
    scene.leader.answered(1, Answer::Outdated, later);
    assert_eq!(scene.committed(later), Committed::Alone { limit: 10 });
    scene.confirm(2, &[0], later);
    assert_eq!(scene.committed(later), Committed::Alone { limit: i64::MAX });
}

#[test]
fn a_refused_proposal_waits_before_it_comes_again() {
    let mut scene = Scene::with_isr(&[0]);
    scene.fetch(1, 10, 1);
    assert!(scene.proposed(1).is_some());
    assert_eq!(scene.proposed(1), None, "one at a time");
    scene.leader.answered(1, Answer::Refused, 2);
    assert_eq!(scene.proposed(3), None);
    assert!(scene.proposed(2 + RETRY_MS).is_some());
}

#[test]
fn who_lags_for_too_long_is_out() {
    let mut scene = Scene::with_isr(&[0, 1, 2]);
    scene.log.end = 20;
    scene.fetch(1, 20, 6_000);
    scene.fetch(2, 12, 6_000);
    assert_eq!(scene.proposed(LAG_MAX_MS), None);
    assert_eq!(scene.proposed(LAG_MAX_MS + 1), Some(vec![0, 1]));
    // The high watermark waits for the follower until its removal is confirmed.
    assert_eq!(scene.committed(LAG_MAX_MS + 1), Committed::UpTo(12));
}

/// apache/fluss#3698: a new leader must not count lag from before its election.
#[test]
fn lag_counts_from_the_takeover() {
    let registered = registered(1, &REPLICAS, &[]);
    let mut leader = LeaderState::new(0, LAG_MAX_MS, 10, registered, 1_000_000);
    let log = LeaderLog { end: 12, high_watermark: 9 };
    assert_eq!(leader.propose(log, 1_000_000 + LAG_MAX_MS), None);
    assert!(leader.propose(log, 1_000_001 + LAG_MAX_MS).is_some());
}

#[test]
fn an_idle_partition_throws_nobody_out() {
    let mut scene = Scene::with_isr(&[0, 1, 2]);
    scene.fetch(1, 10, 1);
    scene.fetch(2, 10, 1);
    assert_eq!(scene.proposed(10 * LAG_MAX_MS), None);
}

#[test]
fn only_a_silent_replica_that_could_be_elected_is_a_lost_successor() {
    let mut scene = Scene::with_isr(&[0, 1, 2]);
    scene.fetch(1, 10, 5_000);
    assert!(scene.leader.has_lost_successor(4_000));
    scene.confirm(2, &[0, 1], 5_000);
    assert!(!scene.leader.has_lost_successor(4_000));
    scene.confirm(3, &[0], 5_000);
    assert!(!scene.leader.has_lost_successor(9_000));
    scene.leader.registered(registered(4, &[0], &[1]), 5_000);
    assert!(scene.leader.has_lost_successor(9_000));
}

/// KIP-903: a late fetch from a dead process does not describe the follower's current log.
#[test]
fn a_fetch_of_an_old_incarnation_does_not_count() {
    let mut scene = Scene::with_isr(&[0]);
    scene.log.end = 20;
    scene.fetch_as((1, 8), 3, 1).unwrap();
    assert_eq!(scene.fetch_as((1, 7), 20, 2), Err(FetchRefused::OldBrokerEpoch));
    assert_eq!(scene.proposed(2), None);
    assert_eq!(scene.fetch_as((5, 7), 20, 2), Err(FetchRefused::NotAReplica));
}

/// A lagging replica would delay the consumer, which would be redirected to it repeatedly.
#[test]
fn consumers_are_sent_only_to_in_sync_replicas_that_can_go_on() {
    let mut scene = Scene::with_isr(&[0, 1]);
    scene.fetch(1, 10, 1);
    scene.fetch(2, 10, 1);
    let readable = |scene: &Scene, offset| {
        scene.leader.readable_from(offset).map(|one| one.broker_id).collect()
    };
    let found: [Vec<i32>; 3] = [0, 10, 11].map(|offset| readable(&scene, offset));
    assert_eq!(found, [vec![1], vec![1], vec![]]);
}
