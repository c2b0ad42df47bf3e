//! Tests that the cause of each kind of leader change is inferred from the metadata.

use controller::image::brokers::BrokerRegistration;
use controller::image::record::{BrokerRegistrationChange, PartitionChange};
use controller::{LogPosition, MetadataRecord, apply};
use protocol_codec::Uuid;

use super::*;

const TOPIC: Uuid = Uuid::ONE;
const DIRECTORY: Uuid = Uuid::from_bytes([7; 16]);

fn broker(id: i32, epoch: i64) -> MetadataRecord {
    let id = BrokerId(id);
    let log_dirs = vec![DIRECTORY];
    MetadataRecord::RegisterBroker(BrokerRegistration { id, epoch, log_dirs, ..Default::default() })
}

/// Returns an image in which broker 2 leads a partition without being its preferred leader.
fn image() -> MetadataImage {
    let registration = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[1, 2, 3]),
        directories: vec![DIRECTORY; 3],
        isr: BrokerId::list_from_wire(&[1, 2, 3]),
        leader: Some(BrokerId(2)),
        ..Default::default()
    };
    let records = [
        broker(1, 1),
        broker(2, 2),
        broker(3, 3),
        MetadataRecord::Topic { name: "t".into(), topic_id: TOPIC },
        MetadataRecord::Partition { topic_id: TOPIC, partition_id: 0, registration },
    ];
    apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap()
}

/// Returns the logged cause for `leader` becoming the leader after `records`.
fn cause(leader: i32, mut records: Vec<MetadataRecord>) -> String {
    let before = image();
    records.push(MetadataRecord::PartitionChange(PartitionChange {
        topic_id: TOPIC,
        leader: Some(Some(BrokerId(leader))),
        ..Default::default()
    }));
    let now = apply(&before, LogPosition::default(), &records).unwrap();
    let partition = |image: &MetadataImage| {
        image.topics.by_id(&TOPIC).unwrap().partition(0).unwrap().as_ref().clone()
    };
    let images = ImageTransition { before: &before, now: &now };
    images.cause(&partition(&before), &partition(&now)).to_string()
}

#[test]
fn every_change_of_leader_has_a_reason() {
    let changed = MetadataRecord::BrokerRegistrationChange;
    let change = || BrokerRegistrationChange::new(BrokerId(2), 2);
    let fenced = changed(BrokerRegistrationChange { fenced: Some(true), ..change() });
    let stops = BrokerRegistrationChange { in_controlled_shutdown: Some(true), ..change() };
    let no_directory = BrokerRegistrationChange { log_dirs: Some(vec![]), ..change() };
    let replicas = |replicas: &[i32]| {
        MetadataRecord::PartitionChange(PartitionChange {
            topic_id: TOPIC,
            replicas: Some(BrokerId::list_from_wire(replicas)),
            directories: Some(vec![DIRECTORY; replicas.len()]),
            ..Default::default()
        })
    };
    let moved = replicas(&[3, 1]);
    let grown = replicas(&[1, 2, 3, 4]);
    for (leader, records, expected) in [
        (1, vec![fenced], "broker 2 was fenced"),
        (1, vec![changed(stops)], "broker 2 is shutting down"),
        (1, vec![broker(2, 9)], "broker 2 has restarted"),
        (1, vec![changed(no_directory)], "broker 2 has lost a log directory"),
        (2, vec![grown], "same leader, new replica set"),
        (3, vec![moved], "broker 2 is no longer a replica"),
        (1, vec![], "preferred leader election, the previous leader was broker 2"),
        (3, vec![], "leader election, the previous leader was broker 2"),
        (2, vec![], "same leader, new epoch"),
    ] {
        assert_eq!(cause(leader, records), expected);
    }
}

#[test]
fn leader_change_by_reassignment_is_not_unclean() {
    let before = PartitionRegistration {
        isr: vec![BrokerId(1)],
        leader: Some(BrokerId(1)),
        ..Default::default()
    };
    let mut now = PartitionRegistration {
        isr: vec![BrokerId(2)],
        leader: Some(BrokerId(2)),
        ..Default::default()
    };
    assert!(!is_unclean_election(&before, &now));
    now.leader_recovery_state = LEADER_RECOVERING;
    assert!(is_unclean_election(&before, &now));
}
