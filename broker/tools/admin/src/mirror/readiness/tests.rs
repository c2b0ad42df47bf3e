//! Tests that only a complete observation makes a mirror ready.

use broker_client::json_api::mirror::PartitionProgress;
use broker_client::json_api::mirror::groups::OffsetsStatus;
use broker_client::json_api::mirror::writes::WritesStatus;

use super::*;

/// Returns a mirror whose topics `t0`, `t1`, ... and groups `g0`, `g1`, ... have been idle for 10 s.
fn status(count: usize) -> MirrorStatus {
    let partition = PartitionProgress { source_end_offset: Some(0), ..Default::default() };
    let mut topics = Vec::new();
    let mut writes =
        WritesStatus { age_ms: Some(0), missing_topics: Some(Vec::new()), ..Default::default() };
    let mut offsets = OffsetsStatus {
        synced_at_ms: Some(1),
        observed_ms: 10_000,
        groups: count,
        ..Default::default()
    };
    for index in 0..count {
        let topic = format!("t{index}");
        writes.source.insert(topic.clone(), Writes { idle_ms: 10_000, ..Default::default() });
        let group = format!("g{index}");
        offsets.listed.push(GroupStatus {
            group,
            topics: vec![topic.clone()],
            ..Default::default()
        });
        let partitions = vec![partition.clone()];
        topics.push(TopicStatus { topic, partition_count: 1, partitions, ..Default::default() });
    }
    let sync = Some(SyncStatus { writes, offsets, ..Default::default() });
    MirrorStatus { sync, topics, ..Default::default() }
}

fn sync(status: &mut MirrorStatus) -> &mut SyncStatus {
    status.sync.as_mut().unwrap()
}

fn writes(status: &mut MirrorStatus) -> &mut Writes {
    sync(status).writes.source.get_mut("t0").unwrap()
}

fn problems(status: &MirrorStatus) -> Vec<String> {
    Readiness::of(status, 5000, &|_| true).problems
}

#[test]
fn a_missing_or_stale_observation_is_a_problem() {
    assert!(problems(&status(1)).is_empty());
    let changes: [fn(&mut MirrorStatus); 17] = [
        |status| status.sync = None,
        |status| status.is_paused = true,
        |status| status.topics.clear(),
        |status| sync(status).writes.missing_topics = None,
        |status| sync(status).writes.missing_topics = Some(vec!["new".to_owned()]),
        |status| status.topics[0].is_forced = true,
        |status| sync(status).offsets.observed_ms = 4999,
        |status| status.topics[0].state = TopicState::Failed,
        |status| status.topics[0].partitions[0].last_stable_offset = -1,
        |status| sync(status).writes.age_ms = Some(OBSERVATION_AGE_MAX_MS + 1),
        |status| writes(status).idle_ms = 4999,
        |status| writes(status).offsets = 1,
        |status| writes(status).error = Some("refused".to_owned()),
        |status| sync(status).offsets.synced_at_ms = None,
        |status| sync(status).offsets.listed.clear(),
        |status| sync(status).offsets.listed[0].state = GroupState::Diverged,
        |status| sync(status).offsets.listed[0].source.commit_age_ms = Some(4999),
    ];
    for change in changes {
        let mut status = status(1);
        change(&mut status);
        assert!(!problems(&status).is_empty(), "{status:?}");
    }
}

#[test]
fn many_applications_yield_one_message_and_a_selection_hides_the_others() {
    let mut status = status(200);
    for group in &mut sync(&mut status).offsets.listed[1..] {
        group.source.has_members = true;
    }
    let expected = "199 group(s) run on the source; stop or move them: g1, g2, g3 and 196 more";
    assert_eq!(problems(&status), [expected]);
    assert!(Readiness::of(&status, 5000, &|topic| topic == "t0").is_ready);
}

#[test]
fn omitted_groups_are_idle_only_if_the_last_listed_one_is_synced_and_idle() {
    let is_ready = |status: &MirrorStatus| Readiness::of(status, 5000, &|it| it == "t0").is_ready;
    let mut status = status(2);
    sync(&mut status).offsets.groups = 3;
    assert!(is_ready(&status));
    sync(&mut status).offsets.listed[1].state = GroupState::Behind;
    assert!(!is_ready(&status));
}

#[test]
fn a_topic_has_moved_once_its_source_is_idle() {
    let location =
        |status: &MirrorStatus| Readiness::of(status, 5000, &|_| true).topics[0].location;
    let mut status = status(1);
    let written = Writes { has_written: true, ..Default::default() };
    sync(&mut status).writes.destination.insert("t0".to_owned(), written.clone());
    assert_eq!(location(&status), Location::Destination);
    *writes(&mut status) = written;
    assert_eq!(location(&status), Location::Both);
}
