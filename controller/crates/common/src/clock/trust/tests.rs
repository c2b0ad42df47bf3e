//! Tests of the decision to trust a clock. All times are errors relative to the true time.

use super::*;

const HOUR: i64 = 3_600_000;
const WEEK: i64 = 168 * HOUR;
const TRUE: i64 = 3_000 * WEEK;
const GOOD: Option<PeerClock> = peer(0, 0);

const fn peer(system: i64, trusted: i64) -> Option<PeerClock> {
    Some(PeerClock { system: TRUE + system, trusted: Some(TRUE + trusted) })
}

struct Node(Trust, Confirmation);

impl Node {
    fn start(saved: Option<i64>) -> Self {
        let trusted = saved.map(|error| TRUE + error);
        Self(Trust { is_enabled: true, trusted, ..Trust::default() }, Confirmation::default())
    }

    fn running() -> Self {
        let mut node = Self::start(None);
        assert_eq!(node.check(0, 0, &[]), [0; 3]);
        node
    }

    /// Returns the lower bound, the estimate and the upper bound after a survey.
    fn check(&mut self, boot_ms: i64, error: i64, peers: &[Option<PeerClock>]) -> [i64; 3] {
        let survey = Survey { boot_ms, system: TRUE + error, peers: peers.to_vec() };
        self.0 = self.1.update(self.0, &survey, HOUR);
        let bounds = self.0.bounds(survey.system + boot_ms, boot_ms);
        [bounds.earliest_ms, bounds.estimate_ms, bounds.latest_ms].map(|ms| ms - TRUE - boot_ms)
    }
}

#[test]
fn jump_is_accepted_after_an_uninterrupted_waiting_period() {
    for (jump, waiting) in [(WEEK, [0, 0, WEEK]), (-WEEK, [-WEEK, 0, 0])] {
        let mut node = Node::running();
        assert_eq!(node.check(1, jump, &[]), waiting);
        assert_eq!(node.check(2, 0, &[]), [0; 3]);
        assert_eq!(node.check(HOUR, jump, &[]), waiting);
        assert_eq!(node.check(2 * HOUR - 1, jump, &[]), waiting);
        assert_eq!(node.check(2 * HOUR, jump, &[]), [jump; 3]);
    }
}

#[test]
fn one_clock_of_a_cluster_is_never_accepted() {
    for peers in [&[GOOD, GOOD][..], &[GOOD, None], &[None, None], &[GOOD]] {
        for mut node in [Node::running(), Node::start(Some(-HOUR)), Node::start(None)] {
            for boot_ms in [0, WEEK, 9 * WEEK] {
                assert!(node.check(boot_ms, WEEK, peers)[0] <= 0, "{peers:?}");
            }
        }
    }
    assert_eq!(Node::start(None).check(0, -WEEK, &[GOOD, GOOD]), [-WEEK, 0, 0]);
}

#[test]
fn two_brokers_expire_by_the_slower_clock_unless_it_has_jumped() {
    assert_eq!(Node::running().check(0, 0, &[peer(-WEEK, -WEEK)]), [-WEEK, 0, 0]);
    assert_eq!(Node::running().check(0, 0, &[peer(-WEEK, 0)]), [0; 3]);
}

#[test]
fn jump_of_all_clocks_waits_on_old_and_new_brokers() {
    for mut node in [Node::running(), Node::start(None)] {
        assert!(node.check(0, WEEK, &[peer(WEEK, 0); 2])[0] <= 0);
        assert_eq!(node.check(HOUR, WEEK, &[peer(WEEK, 0); 2]), [WEEK; 3]);
    }
}

#[test]
fn backward_jump_of_all_clocks_does_not_move_timestamps() {
    for mut node in [Node::running(), Node::start(Some(0)), Node::start(None)] {
        assert_eq!(node.check(0, -WEEK, &[peer(-WEEK, 0); 2]), [-WEEK, 0, 0]);
        assert_eq!(node.check(1, 0, &[GOOD; 2]), [0; 3]);
    }
}

#[test]
fn long_downtime_waits_unless_other_brokers_kept_running() {
    assert_eq!(Node::start(Some(-HOUR)).check(0, 0, &[]), [0; 3]);
    assert_eq!(Node::start(Some(-WEEK)).check(0, 0, &[GOOD, GOOD]), [0; 3]);
    let mut node = Node::start(Some(-WEEK));
    assert_eq!(node.check(0, 0, &[]), [-WEEK, 0, 0]);
    assert_eq!(node.check(HOUR, 0, &[]), [0; 3]);
}

#[test]
fn waiting_period_continues_after_a_restart_only_for_the_time_that_began_it() {
    let half = HOUR / 2;
    // The clock is unchanged, has moved further ahead, or has been set back.
    for (error, earliest) in [(0, 0), (WEEK, 0), (-9 * HOUR, -WEEK)] {
        let mut node = Node::start(Some(-WEEK));
        node.check(0, 0, &[]);
        node.1 = Confirmation::resume(node.1.waiting(half), half);
        assert_eq!(node.check(half, error, &[])[0], -WEEK);
        assert_eq!(node.check(HOUR - 1, error, &[])[0], -WEEK);
        assert_eq!(node.check(HOUR, error, &[])[0], earliest);
        assert_eq!(node.check(HOUR + 1, error, &[])[0], earliest);
    }
}
