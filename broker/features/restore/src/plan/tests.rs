//! The decisions of a plan that the end-to-end tests cannot reach.

use broker_tier::backup::MetadataKey;
use controller::features::mirror::image::{MirrorRecord, MirrorState};
use controller::features::tier::image::TierRecord;
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataRecord};
use protocol_codec::{Offset, Uuid};

use super::*;

const ORDERS: Uuid = Uuid::from_bytes([1; 16]);
const OTHER: Uuid = Uuid::from_bytes([2; 16]);

fn topic(name: &str, topic_id: Uuid) -> Vec<MetadataRecord> {
    let registration = PartitionRegistration { leader_epoch: LeaderEpoch(7), ..Default::default() };
    vec![
        MetadataRecord::Topic { name: name.into(), topic_id },
        MetadataRecord::Partition { topic_id, partition_id: 0, registration },
    ]
}

fn ending_at(offset: i64) -> Vec<MetadataRecord> {
    let pointer = ManifestPointer { end_offset: Offset(offset), ..ManifestPointer::default() };
    vec![MetadataRecord::Tier(TierRecord::Pointer { partition: (ORDERS, 0), pointer })]
}

fn image(records: &[Vec<MetadataRecord>]) -> MetadataImage {
    controller::apply(&MetadataImage::default(), LogPosition::default(), &records.concat()).unwrap()
}

fn group(name: &str, topic_id: Uuid, partition: i32, offset: i64) -> GroupOffsets {
    let partitions = vec![(partition, offset, "note".to_owned())];
    let topics = vec![TopicOffsets {
        topic: "my.orders".into(),
        topic_id,
        partitions,
        first_new_partition: None,
    }];
    GroupOffsets { group: name.into(), is_share: false, topics }
}

fn backup(groups: Vec<GroupOffsets>) -> Backup {
    Backup {
        key: MetadataKey { generation: 1, term: 1, index: 1, time_ms: 0 },
        owner_check_interval_ms: 1000,
        feature_topics: Vec::new(),
        image: image(&[topic("my.orders", ORDERS), ending_at(100)]),
        topic_defaults: TopicDefaults::new(),
        groups,
        offsets_time_ms: None,
        high_watermarks: BTreeMap::new(),
    }
}

fn plan(backup: &Backup, current: &MetadataImage, generation: u64) -> Plan {
    let manifests = &Manifests::default();
    let topic_defaults = &TopicDefaults::new();
    Inputs { backup, manifests, current, topic_defaults, generation }.plan().unwrap()
}

#[test]
fn offsets_are_clamped_and_those_of_unknown_partitions_are_dropped() {
    let backup = backup(vec![
        group("at the end", ORDERS, 0, 100),
        group("ahead", Uuid::ZERO, 0, 130),
        group("recreated topic", OTHER, 0, 500),
        group("added partition", ORDERS, 1, 500),
    ]);
    let Plan { groups, report, .. } = plan(&backup, &image(&[]), 2);
    assert_eq!(groups, [group("at the end", ORDERS, 0, 100), group("ahead", ORDERS, 0, 100)]);
    assert_eq!(report.clamped_groups, ["ahead"]);
    let lost: Vec<_> = report.lost.iter().map(|it| it.start_offset..it.end_offset).collect();
    assert_eq!((lost.len(), &lost[0]), (1, &(100..130)));

    // An earlier attempt found a different manifest.
    let current = image(&[topic("my.orders", ORDERS), ending_at(120)]);
    assert_eq!(plan(&backup, &current, 2).groups[1], group("ahead", ORDERS, 0, 120));
}

#[test]
fn a_partition_that_is_newer_than_the_offsets_starts_at_its_first_record() {
    let mut whole = group("whole", ORDERS, 0, 7);
    whole.topics[0].first_new_partition = Some(1);
    let mut backup = backup(vec![whole, group("partial", ORDERS, 0, 7)]);
    let registration = PartitionRegistration::default();
    let added = MetadataRecord::Partition { topic_id: ORDERS, partition_id: 1, registration };
    backup.image = image(&[topic("my.orders", ORDERS), ending_at(100), vec![added]]);
    let groups = plan(&backup, &image(&[]), 2).groups;
    assert_eq!(groups[0].topics[0].partitions, [(0, 7, "note".to_owned()), (1, 0, String::new())]);
    assert_eq!(groups[1], group("partial", ORDERS, 0, 7));
}

#[test]
fn an_offset_in_a_missing_segment_moves_to_the_restored_start_offset() {
    let backup = &backup(vec![group("g", ORDERS, 0, 5)]);
    let pointer = backup.image.tier.pointer((ORDERS, 0)).starting_at(Offset(30));
    let manifests = &Manifests { newer: [((ORDERS, 0), pointer)].into(), ..Manifests::default() };
    let current = &image(&[]);
    let topic_defaults = &TopicDefaults::new();
    let plan = Inputs { backup, manifests, current, topic_defaults, generation: 2 }.plan().unwrap();
    assert_eq!(plan.groups, [group("g", ORDERS, 0, 30)]);
}

#[test]
fn a_mirror_topic_stays_read_only_but_does_not_resume() {
    for (state, expected) in
        [(MirrorState::Mirroring, Some("failed")), (MirrorState::Writable, None)]
    {
        let mirrored = MirrorTopic {
            mirror: "m".into(),
            source_topic_id: ORDERS,
            since_ms: 0,
            state,
            state_epoch: 0,
            state_since_ms: 0,
            is_forced: false,
            complete_at_ms: 0,
            is_initial_copy: false,
            delete_retention: None,
            cutover_ms: 0,
            promotion: None,
            source_fence: None,
            has_transactions: false,
        };
        let record = MetadataRecord::Mirror(MirrorRecord::Topic(ORDERS, mirrored));
        let mut backup = backup(Vec::new());
        backup.image = image(&[topic("my.orders", ORDERS), vec![record]]);
        let topics = plan(&backup, &image(&[]), 2).topics;
        assert_eq!(topics[0].mirror.as_ref().map(|it| it.state.name()), expected);
    }
}

#[test]
fn two_restores_of_one_backup_share_no_epoch() {
    let backup = backup(Vec::new());
    let epoch =
        |generation| plan(&backup, &image(&[]), generation).topics[0].partitions[0].leader_epoch;
    assert_eq!([epoch(2).0, epoch(3).0], [1_000_007, 2_000_007]);
}

#[test]
fn only_another_topic_with_the_same_or_a_colliding_name_conflicts() {
    let backup = backup(Vec::new());
    let conflicts = |name, id| check_conflicts(&backup, &image(&[topic(name, id)])).is_err();
    assert!(conflicts("my.orders", OTHER) && conflicts("my_orders", OTHER));
    assert!(!conflicts("my.orders", ORDERS) && !conflicts("payments", OTHER));
}

#[test]
fn a_topic_that_was_deleted_between_two_attempts_stays_deleted() {
    let removal = vec![MetadataRecord::RemoveTopic { topic_id: ORDERS }];
    let current = image(&[topic("my.orders", ORDERS), removal]);
    let plan = plan(&backup(vec![group("g", ORDERS, 0, 1)]), &current, 2);
    assert!(plan.topics.is_empty() && plan.groups.is_empty(), "{plan:?}");
}
