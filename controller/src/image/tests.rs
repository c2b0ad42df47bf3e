//! Tests image replay, snapshots and deltas against a model of plain maps.

mod indexes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use protocol_codec::Uuid;

use super::*;
use crate::acl::AclBinding;
use crate::delta::MetadataDelta;
use crate::image::configs::ConfigResourceType;
use crate::image::security::{AccessControlEntry, ScramCredential};
use crate::image::topics::{PartitionRegistration, TopicImage};
use crate::testing::arbitrary::related_record;

/// Applies the valid records and skips the others, which must return an error rather than panic.
fn replay_all(image: &MetadataImage, records: &[MetadataRecord]) -> MetadataImage {
    let mut image = image.clone();
    for record in records {
        let index = image.last_applied.index + 1;
        let position = LogPosition { index, term: 1 };
        if let Ok(next) = apply(&image, position, std::slice::from_ref(record)) {
            image = next;
        }
    }
    image
}

type Partitions = BTreeMap<(Uuid, i32), PartitionRegistration>;

fn partitions(image: &MetadataImage) -> Partitions {
    let mut all = Partitions::new();
    for topic in image.topics.iter() {
        for (id, partition) in topic.numbered_partitions() {
            all.insert((topic.id, id), (**partition).clone());
        }
    }
    all
}

fn topics(image: &MetadataImage) -> BTreeSet<Uuid> {
    image.topics.iter().map(|topic| topic.id).collect()
}

fn configs(image: &MetadataImage) -> BTreeMap<(ConfigResource, Arc<str>), Arc<str>> {
    let mut all = BTreeMap::new();
    for (resource, configs) in image.configs.iter() {
        for (name, value) in configs {
            all.insert((resource.clone(), name.clone()), value.clone());
        }
    }
    all
}

/// Returns the keys whose values differ.
fn changed<K: Ord + Clone, V: PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> BTreeSet<K> {
    old.keys().chain(new.keys()).filter(|key| old.get(key) != new.get(key)).cloned().collect()
}

#[test]
fn a_topic_that_is_created_and_deleted_between_two_images_is_a_change() {
    let topic_id = Uuid::from_bytes([3; 16]);
    let records = [
        MetadataRecord::Topic { name: "a".into(), topic_id },
        MetadataRecord::RemoveTopic { topic_id },
    ];
    let old = Arc::new(MetadataImage::default());
    assert!(!MetadataDelta::between(&old, &replay_all(&old, &records)).is_empty());
}

proptest! {
    #[test]
    fn delta_reports_exactly_the_changes(
        before in vec(related_record(), 0..60), between in vec(related_record(), 0..30)
    ) {
        let old = Arc::new(replay_all(&MetadataImage::default(), &before));
        let new = replay_all(&old, &between);
        // A topic ID is never reused for another topic.
        let is_renamed = |topic: &Arc<TopicImage>| {
            new.topics.by_id(&topic.id).is_some_and(|now| now.name != topic.name)
        };
        prop_assume!(!old.topics.iter().any(is_renamed));
        let delta = MetadataDelta::between(&old, &new);

        let old_topics = topics(&old);
        let new_topics = topics(&new);
        prop_assert_eq!(&delta.topics_created, &(&new_topics - &old_topics));
        let deleted: BTreeSet<Uuid> = delta.topics_deleted.keys().copied().collect();
        prop_assert_eq!(deleted, &old_topics - &new_topics);

        let reported: BTreeSet<(Uuid, i32)> = delta
            .partitions_changed
            .iter()
            .flat_map(|(topic, ids)| ids.iter().map(|id| (*topic, *id)))
            .collect();
        // Partitions disappear only with their topic, whose ID is never reused.
        let after = partitions(&new);
        let mut changed_partitions = changed(&partitions(&old), &after);
        changed_partitions.retain(|key| after.contains_key(key));
        prop_assert_eq!(reported, changed_partitions);

        let reported: BTreeSet<(ConfigResource, Arc<str>)> = delta
            .configs_changed
            .iter()
            .flat_map(|(resource, names)| names.iter().map(|name| (resource.clone(), name.clone())))
            .collect();
        prop_assert_eq!(reported, changed(&configs(&old), &configs(&new)));

        let brokers = |image: &MetadataImage| -> BTreeMap<BrokerId, _> {
            image.brokers.iter().map(|broker| (broker.id, broker.clone())).collect()
        };
        prop_assert_eq!(&delta.brokers_changed, &changed(&brokers(&old), &brokers(&new)));
        let same = MetadataImage { last_applied: old.last_applied, ..new } == *old;
        prop_assert_eq!(delta.is_empty(), same);
    }

    #[test]
    fn image_round_trips_through_its_records(records in vec(related_record(), 0..80)) {
        let image = replay_all(&MetadataImage::default(), &records);
        let mut written = Vec::new();
        image.to_records(|record| written.push(record));
        let mut again = MetadataImage::default();
        for record in &written {
            again.replay(record).unwrap();
        }
        again.last_applied = image.last_applied;
        prop_assert_eq!(again, image);
    }

    #[test]
    fn names_ids_and_counts_agree(records in vec(related_record(), 0..80)) {
        let image = replay_all(&MetadataImage::default(), &records);
        let mut count = 0;
        for topic in image.topics.iter() {
            prop_assert_eq!(image.topics.by_id(&topic.id), Some(topic));
            prop_assert_eq!(image.topics.by_name(&topic.name), Some(topic));
            count += topic.partitions().len();
            let colliding = image.topics.colliding(&topic.name);
            let unified = topic.name.replace('.', "_");
            match colliding {
                Some(other) => prop_assert_eq!(other.replace('.', "_"), unified),
                None => prop_assert!(!topic.name.contains(['.', '_'])),
            }
        }
        prop_assert_eq!(image.topics.iter().count(), image.topics.len());
        prop_assert_eq!(count, image.topics.partition_count());
        for name in ["a.b", "a_b", "c.", "c_"] {
            if let Some(colliding) = image.topics.colliding(name) {
                prop_assert!(image.topics.by_name(colliding).is_some());
            }
        }
    }
}

fn topic(name: &str, id: u8) -> MetadataRecord {
    MetadataRecord::Topic { name: name.into(), topic_id: Uuid::from_bytes([id; 16]) }
}

#[test]
fn rejects_records_that_contradict_the_image() {
    let image = replay_all(
        &MetadataImage { cluster_id: Some("c".into()), ..MetadataImage::default() },
        &[topic("a", 1)],
    );
    let topic_id = Uuid::from_bytes([9; 16]);
    let known = Uuid::from_bytes([1; 16]);
    let registration = PartitionRegistration::default();
    let wrong = [
        topic("a", 2),
        topic("b", 1),
        MetadataRecord::RemoveTopic { topic_id },
        MetadataRecord::Partition { topic_id, partition_id: 0, registration: registration.clone() },
        MetadataRecord::Partition { topic_id: known, partition_id: 1, registration },
        MetadataRecord::UnregisterBroker { broker_id: BrokerId(1), broker_epoch: 1 },
        MetadataRecord::ClusterId { cluster_id: "d".into() },
    ];
    for record in wrong {
        let position = LogPosition { index: 9, term: 1 };
        assert!(apply(&image, position, std::slice::from_ref(&record)).is_err(), "{record:?}");
    }
}

#[test]
fn lists_topics_in_order_from_a_start_name() {
    let records = [topic("b", 1), topic("a", 2), topic("d", 3)];
    let image = replay_all(&MetadataImage::default(), &records);
    let from = |name: &str| -> Vec<&str> {
        image.topics.from_name(name).map(|topic| &*topic.name).collect()
    };
    assert_eq!(from(""), ["a", "b", "d"]);
    assert_eq!(from("b"), ["b", "d"]);
    assert_eq!(from("c"), ["d"]);
    assert_eq!(from("e"), [""; 0]);
}

#[test]
fn config_resource_codes_match_kafka() {
    for code in i8::MIN..=i8::MAX {
        let known = ConfigResourceType::from_code(code);
        assert_eq!(
            known.map(ConfigResourceType::code),
            [2, 4, 16, 32].contains(&code).then_some(code)
        );
    }
}

#[test]
fn acls_credentials_and_quotas_can_be_removed() {
    let id = Uuid::from_bytes([5; 16]);
    let acl = AccessControlEntry {
        origin: None,
        id,
        binding: AclBinding { resource_name: "t".into(), ..AclBinding::default() },
    };
    let credential = ScramCredential {
        user: "a".into(),
        mechanism: 1,
        salt: vec![1],
        stored_key: vec![2],
        server_key: vec![3],
        iterations: 4096,
    };
    let quota = |key: &str, value| MetadataRecord::ClientQuota {
        entity: vec![("user".into(), None)],
        key: key.into(),
        value,
    };
    let granted = replay_all(
        &MetadataImage::default(),
        &[
            MetadataRecord::AccessControlEntry(acl),
            MetadataRecord::UserScramCredential(credential.clone()),
            quota("a", Some(1.0)),
            quota("b", Some(2.0)),
        ],
    );
    let counts = |image: &MetadataImage| {
        (image.acls.iter().count(), image.scram.iter().count(), image.client_quotas.iter().count())
    };
    assert_eq!(counts(&granted), (1, 1, 1));
    let shown = format!("{credential:?}");
    assert!(!shown.contains("key") && !shown.contains("salt"), "{shown}");

    let remove_acl = MetadataRecord::RemoveAccessControlEntry { id };
    let revoked = [
        remove_acl.clone(),
        MetadataRecord::RemoveUserScramCredential { user: "a".into(), mechanism: 1 },
        quota("a", None),
        quota("b", None),
    ];
    let revoked = replay_all(&granted, &revoked);
    assert_eq!(counts(&revoked), (0, 0, 0));
    let scram_state = |image: &MetadataImage| {
        let iterations: Vec<_> = image.scram.shapes(1).map(|shape| shape.iterations).collect();
        (image.scram.is_removed("a", 1), iterations)
    };
    assert_eq!(
        (scram_state(&granted), scram_state(&revoked)),
        ((false, vec![4096]), (true, vec![]))
    );
    let credential = ScramCredential { iterations: 8192, ..credential };
    let recreated = replay_all(&revoked, &[MetadataRecord::UserScramCredential(credential)]);
    assert_eq!(scram_state(&recreated), (false, vec![8192]));
    let again = apply(&revoked, LogPosition::default(), &[remove_acl]);
    assert_eq!(again, Err(ApplyError::UnknownAcl(id)));
}

#[test]
fn the_newest_deleted_topic_ids_survive_a_snapshot() {
    let id = |number: u128| Uuid::from_bytes((number + 2).to_be_bytes());
    let mut image = MetadataImage::default();
    for topic_id in (0..=10_000).map(id) {
        image.replay(&MetadataRecord::Topic { name: "t".into(), topic_id }).unwrap();
        assert!(!image.topics.was_deleted(&topic_id));
        image.replay(&MetadataRecord::RemoveTopic { topic_id }).unwrap();
    }
    let image = crate::raft::snapshot::decode(&crate::raft::snapshot::encode(&image)).unwrap();
    let deleted = [0, 1, 10_000, 10_001].map(|number| image.topics.was_deleted(&id(number)));
    assert_eq!(deleted, [false, true, true, false]);
}
