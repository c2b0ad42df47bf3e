//! Tests of the decision to doubt a clock. All times are errors relative to the true time.

use super::*;

const HOUR: i64 = 3_600_000;
const WEEK: i64 = 168 * HOUR;
const TRUE: i64 = 3_000 * WEEK;
const GOOD: Option<PeerClock> = peer(0, 0);

const fn peer(system: i64, earliest: i64) -> Option<PeerClock> {
    Some(PeerClock { system: TRUE + system, earliest: Some(TRUE + earliest) })
}

fn sample(boot_ms: i64, error: i64) -> Sample {
    Sample { system_ms: TRUE + boot_ms + error, boot_ms }
}

fn new(error: i64) -> Trust {
    Trust::start(None, sample(0, error), HOUR)
}

fn running() -> Trust {
    let mut trust = new(0);
    assert_eq!(check(&mut trust, 0, 0, &[]), [0; 2]);
    trust
}

/// Returns the lower and the upper bound after a survey.
fn check(trust: &mut Trust, boot_ms: i64, error: i64, peers: &[Option<PeerClock>]) -> [i64; 2] {
    trust.observe(sample(boot_ms, error));
    trust.update(peers, HOUR);
    let now = trust.reading(0);
    assert_eq!(trust.problem().is_some(), now.earliest_ms != now.latest_ms);
    [now.earliest_ms, now.latest_ms].map(|ms| ms - TRUE - boot_ms)
}

#[test]
fn jump_is_accepted_after_its_period_even_if_no_broker_responds() {
    for peers in [&[][..], &[None, None], &[peer(WEEK, 0); 2]] {
        let mut trust = running();
        assert_eq!(check(&mut trust, 1, WEEK, peers), [0, WEEK]);
        assert_eq!(check(&mut trust, 2, 0, &[]), [0; 2]);
        assert_eq!(check(&mut trust, HOUR, WEEK, peers), [0, WEEK]);
        assert_eq!(check(&mut trust, 2 * HOUR - 1, WEEK, peers), [0, WEEK]);
        assert_eq!(check(&mut trust, 2 * HOUR, WEEK, peers), [WEEK; 2]);
    }
}

#[test]
fn scheduled_work_follows_a_jump_unless_the_other_brokers_contradict_it() {
    assert_eq!(new(WEEK).due_ms(), 0, "a new broker waits for a survey");
    for (peers, error) in [(&[GOOD, GOOD][..], 0), (&[peer(WEEK, 0); 2], WEEK), (&[], WEEK)] {
        let mut trust = running();
        trust.observe(sample(1, WEEK));
        assert_eq!(trust.due_ms(), TRUE + 1);
        trust.update(peers, HOUR);
        assert_eq!(trust.due_ms(), TRUE + 1 + error);
    }
}

#[test]
fn only_data_from_before_a_jump_ages_by_the_earlier_time() {
    let mut trust = running();
    check(&mut trust, 0, WEEK, &[]);
    check(&mut trust, 5_000, WEEK, &[]);
    let now = trust.reading(0);
    let ages = [-1_000, 4_000, HOUR, WEEK + 2_000].map(|ms| now.age_ms(TRUE + ms));
    assert_eq!(ages, [6_000, 1_000, 5_000 - HOUR, 3_000]);
}

#[test]
fn one_clock_of_a_cluster_is_never_accepted() {
    for peers in [&[GOOD, GOOD][..], &[GOOD, None], &[GOOD]] {
        for mut trust in [running(), new(WEEK)] {
            for boot_ms in [0, WEEK, 9 * WEEK] {
                assert_eq!(check(&mut trust, boot_ms, WEEK, peers), [0, WEEK], "{peers:?}");
                assert_eq!(trust.overridable_jump_ms(), None);
            }
        }
    }
    assert_eq!(check(&mut new(-WEEK), 0, -WEEK, &[GOOD, GOOD]), [-WEEK, 0]);
}

#[test]
fn outvoted_broker_ages_all_data_by_the_time_of_the_others_after_a_downtime() {
    for error in [90_000, WEEK] {
        let restart = Sample { system_ms: TRUE + HOUR + error, boot_ms: HOUR };
        let mut trust = Trust::start(running().saved(), restart, HOUR);
        assert_eq!(check(&mut trust, HOUR, error, &[GOOD, GOOD]), [0, error]);
        check(&mut trust, HOUR + 40_000, error, &[GOOD, GOOD]);
        let ages = [39_000, error].map(|ms| trust.reading(0).age_ms(TRUE + HOUR + ms));
        assert_eq!(ages, [1_000, 40_000 - error]);
    }
}

#[test]
fn outvoted_broker_keeps_its_earlier_time_while_the_other_clocks_are_suspect() {
    assert_eq!(check(&mut running(), 0, 2 * WEEK, &[peer(WEEK, 0); 2]), [0, 2 * WEEK]);
}

#[test]
fn one_wrong_peer_does_not_affect_a_clock_that_has_not_jumped() {
    for error in [-WEEK, WEEK] {
        assert_eq!(check(&mut running(), 0, 0, &[peer(error, error)]), [0; 2]);
    }
}

#[test]
fn new_broker_waits_only_as_long_as_the_others() {
    let mut trust = new(WEEK);
    assert!(check(&mut trust, 0, WEEK, &[peer(WEEK, 0); 2])[0] < 0);
    let also_new = Some(PeerClock { system: TRUE + WEEK, earliest: None });
    assert_eq!(check(&mut trust, 1, WEEK, &[also_new; 2]), [WEEK; 2]);
}

#[test]
fn new_brokers_do_not_confirm_each_other_while_another_broker_is_silent() {
    let also_new = Some(PeerClock { system: TRUE + WEEK, earliest: None });
    let mut trust = new(WEEK);
    assert_eq!(check(&mut trust, 0, WEEK, &[also_new, None])[0], -TRUE);
    assert_eq!(check(&mut trust, HOUR, WEEK, &[also_new, None]), [WEEK; 2]);
    let peers = [also_new, also_new, None, peer(WEEK, WEEK)];
    assert_eq!(check(&mut new(WEEK), 0, WEEK, &peers), [WEEK; 2]);
}

#[test]
fn a_majority_of_new_brokers_waits_while_an_old_one_has_another_time() {
    let also_new = Some(PeerClock { system: TRUE + WEEK, earliest: None });
    for peers in [&[also_new, GOOD][..], &[also_new, GOOD, None]] {
        let mut trust = new(WEEK);
        assert_eq!(check(&mut trust, 0, WEEK, peers)[0], -TRUE);
        assert_eq!(check(&mut trust, HOUR, WEEK, peers), [WEEK; 2]);
    }
    assert_eq!(check(&mut new(0), 0, 0, &[GOOD, GOOD, peer(WEEK, WEEK)]), [0; 2]);
}

/// A new broker that adopted the time of the other brokers would confirm their clock jump.
#[test]
fn outvoted_new_broker_does_not_confirm_a_clock_jump() {
    for error in [9 * WEEK, -WEEK] {
        let mut trust = new(error);
        assert_eq!(check(&mut trust, 0, error, &[peer(WEEK, 0); 2])[0], -TRUE);
        assert!(trust.reading(0).age_ms(TRUE) <= 0);
        assert_eq!(check(&mut trust, 1, error, &[peer(WEEK, WEEK); 2])[0], error.min(WEEK));
    }
}

#[test]
fn backward_jump_is_doubted_for_a_minute() {
    let mut trust = running();
    assert_eq!(check(&mut trust, 0, -WEEK, &[peer(-WEEK, -WEEK); 2]), [-WEEK, 0]);
    assert_eq!(check(&mut trust, 60_000, -WEEK, &[]), [-WEEK; 2]);
}

#[test]
fn downtime_is_doubted_unless_other_brokers_kept_running() {
    for (peers, earliest) in [(&[][..], 0), (&[peer(WEEK, WEEK); 2], WEEK)] {
        let mut trust = Trust::start(running().saved(), sample(0, WEEK), HOUR);
        assert_eq!(check(&mut trust, 0, WEEK, peers), [earliest, WEEK]);
    }
}

#[test]
fn restarts_do_not_prolong_a_period() {
    // The broker restarts every half minute, or is down for a week after each quarter of an hour.
    for (uptime_ms, step_ms, jump_ms) in [(0, 30_000, 0), (HOUR / 4, HOUR / 4, WEEK)] {
        let mut trust = running();
        check(&mut trust, 0, WEEK, &[]);
        for step in 1..=2 * HOUR / step_ms {
            let boot_ms = step * step_ms;
            let error = WEEK + step * jump_ms;
            trust = Trust::start(trust.saved(), sample(boot_ms - uptime_ms, error), HOUR);
            let [earliest, _] = check(&mut trust, boot_ms, error, &[]);
            assert_eq!(earliest == 0, boot_ms < HOUR, "after {boot_ms} ms");
        }
    }
}

#[test]
fn only_a_forward_jump_gets_advice_about_retention() {
    for (error, peers, has_advice) in
        [(WEEK, &[][..], true), (WEEK, &[GOOD, GOOD], false), (-WEEK, &[], false)]
    {
        let mut trust = running();
        check(&mut trust, 0, error, peers);
        assert_eq!(trust.problem().unwrap().contains("retention.ms"), has_advice);
    }
}
