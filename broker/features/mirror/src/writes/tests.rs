//! Tests of the write history, with a read every second.

use controller::features::mirror::image::SourceFence;

use super::*;

#[derive(Default)]
struct Source {
    history: History,
    topic: MirrorTopic,
    now_ms: i64,
    end: i64,
    samples: BTreeMap<i64, Sample>,
}

impl Source {
    /// Lets each producer write at its interval in seconds. The producer 0 has no idempotence.
    fn run(&mut self, seconds: i64, producers: &[(i64, i64)]) -> SourceTopic {
        for second in 1..=seconds {
            self.now_ms += 1_000;
            for (id, _) in producers.iter().filter(|(_, interval)| second % interval == 0) {
                self.end += 1;
                if *id != 0 {
                    self.samples.entry(*id).or_default().position += 1;
                }
            }
            let ends = vec![End { offset: self.end, leader_epoch: 0 }];
            self.history.observe_ends(&self.topic, Ok(ends), self.now_ms, self.now_ms);
            if self.history.needs_producers() {
                self.history.observe_producers(self.samples.clone());
            }
        }
        self.history.report()
    }
}

fn producers(topic: &SourceTopic) -> Vec<(Option<&str>, i64, i64)> {
    topic
        .producers
        .iter()
        .map(|it| (it.name.as_deref(), it.writes.idle_ms, it.writes.pause_ms))
        .collect()
}

#[test]
fn a_fast_producer_does_not_hide_the_pause_of_a_slow_one() {
    let topic = Source::default().run(27, &[(1, 1), (2, 8)]);
    assert_eq!(
        producers(&topic),
        [(Some("producer 1"), 0, 1_000), (Some("producer 2"), 3_000, 8_000)]
    );
    assert_eq!(topic.writes, Some(Writes { idle_ms: 0, pause_ms: 1_000 }));
}

#[test]
fn the_omitted_producers_are_counted() {
    let topic = Source::default().run(2, &Vec::from_iter((1..=25).map(|id| (id, 1))));
    assert_eq!((topic.producers.len(), topic.producer_count), (20, 25));
}

#[test]
fn a_write_that_no_producer_explains_is_unidentified() {
    assert_eq!(producers(&Source::default().run(21, &[(0, 10)])), [(None, 1_000, 10_000)]);
}

#[test]
fn a_producer_from_before_the_observation_is_dated_by_its_timestamp() {
    let dated = |dated_ms| Sample { dated_ms, ..Sample::default() };
    let samples = [(1, dated(-3_600_000)), (2, dated(i64::MIN))].into();
    let topic = Source { samples, ..Source::default() }.run(2, &[]);
    assert_eq!((producers(&topic), topic.writes), (vec![(Some("producer 1"), 3_602_000, 0)], None));
}

#[test]
fn a_timestamp_gives_the_pause_until_one_is_observed() {
    let samples = [(1, Sample { dated_ms: -30_000, ..Sample::default() })].into();
    let mut source = Source { samples, ..Source::default() };
    assert_eq!(producers(&source.run(10, &[(1, 10)])), [(Some("producer 1"), 0, 40_000)]);
    assert_eq!(producers(&source.run(1, &[(1, 1)])), [(Some("producer 1"), 0, 1_000)]);
}

#[test]
fn an_outage_is_neither_a_pause_nor_idle_time() {
    let mut source = Source::default();
    source.run(5, &[(1, 1)]);
    source.now_ms += 600_000;
    source.history.observe_ends(&source.topic, Err("refused".into()), source.now_ms, source.now_ms);
    assert_eq!(source.history.report().writes, Some(Writes { idle_ms: 0, pause_ms: 1_000 }));
    assert_eq!(source.run(1, &[(1, 1)]).writes, Some(Writes { idle_ms: 0, pause_ms: 1_000 }));
}

#[test]
fn a_producer_that_reconnects_after_the_mirror_does_not_look_stopped() {
    let mut source = Source::default();
    source.run(5, &[(1, 1)]);
    source.now_ms += 600_000;
    let topic = source.run(1, &[]);
    assert_eq!((topic.writes.unwrap().idle_ms, topic.state_ms), (5_000, 9_000));
    assert_eq!(source.run(1, &[(1, 1)]).writes, Some(Writes { idle_ms: 0, pause_ms: 6_000 }));
}

#[test]
fn only_a_long_outage_has_a_recovery() {
    let mut source = Source::default();
    source.run(5, &[(1, 1)]);
    for (gap_ms, has_failed, recovered_ms) in
        [(20_000, true, None), (60_000, false, None), (60_000, true, Some(3_000))]
    {
        source.now_ms += gap_ms;
        if has_failed {
            source.history.observe_ends(
                &source.topic,
                Err("refused".into()),
                source.now_ms,
                source.now_ms,
            );
        }
        assert_eq!(source.run(4, &[]).recovered_ms, recovered_ms);
    }
}

#[test]
fn a_way_back_leaves_neither_a_pause_nor_a_producer() {
    let mut source = Source::default();
    source.run(5, &[(1, 1)]);
    source.run(100, &[(source.topic.return_producer_id().0, 100)]);
    source.topic.state_epoch += 1;
    let topic = source.run(3, &[(2, 1)]);
    assert_eq!((topic.writes.unwrap().pause_ms, topic.producer_count), (1_000, 2));
}

#[test]
fn a_single_long_pause_is_forgotten() {
    let mut source = Source::default();
    source.run(120, &[(1, 60)]);
    let pauses = [600, 1].map(|seconds| source.run(seconds, &[(1, 1)]).writes.unwrap().pause_ms);
    assert_eq!(pauses, [60_000, 1_000]);
}

#[test]
fn neither_the_time_behind_a_fence_nor_that_before_a_state_counts() {
    let mut source = Source::default();
    source.topic.source_fence = Some(SourceFence::default());
    source.run(100, &[]);
    source.topic = MirrorTopic { state_epoch: 1, ..MirrorTopic::default() };
    let topic = source.run(3, &[]);
    assert_eq!((topic.observed_ms, topic.state_epoch, topic.state_ms), (3_000, 1, 2_000));
}
