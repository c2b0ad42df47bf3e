//! Tests the conversion of Kafka's metadata records and the detection of import blockers.

use protocol_codec::data::LeaderChangeMessage;
use protocol_codec::data::leader_change_message::Voter;
use protocol_codec::metadata_records as kafka;
use protocol_codec::{LeaderEpoch, ProducerId, Uuid};

use super::*;
use crate::image::brokers::BrokerRegistration;
use crate::image::configs::ConfigResource;
use crate::image::features::SHARE_VERSION;
use crate::image::topics::UNASSIGNED_DIRECTORY;
use crate::testing::broker_ids;

const NODE: BrokerId = BrokerId(1);
const TOPIC: Uuid = Uuid::from_bytes([7; 16]);
const DIRECTORY: Uuid = Uuid::from_bytes([8; 16]);

fn feature(name: &str, level: i16) -> KafkaMetadata {
    KafkaMetadata::FeatureLevel(kafka::FeatureLevelRecord {
        name: name.into(),
        feature_level: level,
    })
}

fn broker(broker_id: i32) -> KafkaMetadata {
    KafkaMetadata::RegisterBroker(kafka::RegisterBrokerRecord {
        broker_id,
        broker_epoch: 5,
        log_dirs: vec![DIRECTORY],
        ..Default::default()
    })
}

fn topic() -> KafkaMetadata {
    KafkaMetadata::Topic(kafka::TopicRecord { name: "t".into(), topic_id: TOPIC })
}

fn partition() -> kafka::PartitionRecord {
    kafka::PartitionRecord {
        partition_id: 0,
        topic_id: TOPIC,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        leader_epoch: 3,
        partition_epoch: 4,
        directories: vec![DIRECTORY],
        ..Default::default()
    }
}

fn config(name: &str, value: Option<&str>) -> KafkaMetadata {
    KafkaMetadata::Config(kafka::ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: name.into(),
        value: value.map(Into::into),
    })
}

fn voters(ids: &[i32]) -> QuorumRecord {
    let voters = ids.iter().map(|id| Voter { voter_id: *id, ..Default::default() }).collect();
    QuorumRecord::LeaderChange(LeaderChangeMessage { voters, ..Default::default() })
}

/// Returns an importer that has replayed an importable single-node cluster, followed by `more`.
fn importer_with(more: Vec<KafkaMetadata>) -> MetadataImporter {
    let mut importer = MetadataImporter::default();
    importer.replay_control_record(&voters(&[1]));
    let base = [
        feature("metadata.version", 33),
        broker(1),
        topic(),
        KafkaMetadata::Partition(partition()),
    ];
    for record in base.into_iter().chain(more) {
        importer.replay(record).unwrap();
    }
    importer
}

fn import(more: Vec<KafkaMetadata>) -> ImportedMetadata {
    importer_with(more).finish(NODE, "c", 42, 9).unwrap()
}

fn blockers(importer: MetadataImporter) -> Vec<ImportBlocker> {
    importer.finish(NODE, "c", 42, 9).unwrap_err()
}

#[test]
fn imports_topics_configs_and_producer_ids() {
    let imported = import(vec![
        config("retention.ms", Some("1")),
        config("segment.ms", Some("2")),
        config("segment.ms", None),
        KafkaMetadata::PartitionChange(kafka::PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id: 0,
            leader: -1,
            ..Default::default()
        }),
        KafkaMetadata::ProducerIds(kafka::ProducerIdsRecord {
            broker_id: 1,
            broker_epoch: 5,
            next_producer_id: 3000,
        }),
        KafkaMetadata::NoOp(kafka::NoOpRecord::default()),
    ]);
    let image = imported.image;
    assert_eq!(image.cluster_id.as_deref(), Some("c"));
    assert_eq!(image.last_applied, LogPosition { index: 42, term: 9 });
    assert_eq!(image.features.level("metadata.version"), 33);
    let collides = [2999, 3000].map(|id| image.mirrors.may_collide(ProducerId(id)));
    assert_eq!(collides, [true, false]);
    let topic = image.topics.by_name("t").unwrap();
    let partition = topic.partition(0).unwrap();
    assert_eq!((topic.id, partition.directory(NODE)), (TOPIC, Some(DIRECTORY)));
    let numbers = (partition.leader, partition.leader_epoch, partition.partition_epoch);
    assert_eq!(numbers, (None, LeaderEpoch(4), 5));
    let configs = image.configs.get(&ConfigResource::topic("t")).unwrap();
    assert_eq!(configs.keys().map(|name| &**name).collect::<Vec<_>>(), ["retention.ms"]);
}

#[test]
fn imports_acls_credentials_tokens_and_quotas() {
    let quota = |value, remove| {
        let pair = |entity_type: &str, name: Option<&str>| kafka::client_quota::EntityData {
            entity_type: entity_type.into(),
            entity_name: name.map(Into::into),
        };
        KafkaMetadata::ClientQuota(kafka::ClientQuotaRecord {
            entity: vec![pair("user", Some("a")), pair("client-id", None)],
            key: "producer_byte_rate".into(),
            value,
            remove,
        })
    };
    let acl = |id| kafka::AccessControlEntryRecord {
        id: Uuid::from_bytes([id; 16]),
        principal: "User:a".into(),
        operation: 3,
        ..Default::default()
    };
    let scram = kafka::UserScramCredentialRecord {
        name: "a".into(),
        mechanism: 2,
        salt: vec![1].into(),
        stored_key: vec![2].into(),
        server_key: vec![3].into(),
        iterations: 4096,
    };
    let token = kafka::DelegationTokenRecord {
        token_id: "i".into(),
        owner: "User:a".into(),
        ..Default::default()
    };
    let removed = kafka::RemoveAccessControlEntryRecord { id: Uuid::from_bytes([2; 16]) };
    let image = import(vec![
        quota(10.0, false),
        quota(20.5, false),
        KafkaMetadata::AccessControlEntry(acl(1)),
        KafkaMetadata::AccessControlEntry(acl(2)),
        KafkaMetadata::RemoveAccessControlEntry(removed),
        KafkaMetadata::UserScramCredential(scram),
        KafkaMetadata::DelegationToken(token),
    ])
    .image;
    let (entity, quotas) = image.client_quotas.iter().next().unwrap();
    assert_eq!(entity[..], [("client-id".into(), None), ("user".into(), Some("a".into()))]);
    assert_eq!(quotas.get("producer_byte_rate"), Some(&20.5));
    let acls: Vec<_> =
        image.acls.iter().map(|acl| (&*acl.binding.principal, acl.binding.operation)).collect();
    assert_eq!(acls, [("User:a", 3)]);
    let credential = image.scram.iter().next().unwrap();
    assert_eq!((&*credential.user, credential.mechanism), ("a", 2));
    assert_eq!((&credential.salt[..], &credential.stored_key[..]), (&[1][..], &[2][..]));
    assert_eq!(&*image.delegation_tokens.iter().next().unwrap().token_id, "i");
    assert_eq!(importer_with(vec![quota(0.0, true)]).image.client_quotas.iter().count(), 0);
}

#[test]
fn transactions_are_applied_atomically() {
    let begin = || KafkaMetadata::BeginTransaction(kafka::BeginTransactionRecord::default());
    let end = || KafkaMetadata::EndTransaction(kafka::EndTransactionRecord::default());
    let abort = || KafkaMetadata::AbortTransaction(kafka::AbortTransactionRecord::default());
    let set = || config("retention.ms", Some("1"));
    for (records, is_applied) in [
        (vec![begin(), set(), end()], true),
        (vec![begin(), set(), abort()], false),
        (vec![begin(), set()], false),
    ] {
        let image = import(records).image;
        assert_eq!(image.configs.get(&ConfigResource::topic("t")).is_some(), is_applied);
    }
}

#[test]
fn lowers_unsupported_feature_levels() {
    const UNKNOWN: &str = "eligible.leader.replicas.version";
    let known = features::supported_level(SHARE_VERSION);
    let imported = import(vec![feature(UNKNOWN, 1), feature(SHARE_VERSION, known + 1)]);
    let lowered = |name: &str, level_in_kafka, level| LoweredFeature {
        name: name.into(),
        level_in_kafka,
        level,
    };
    let lowered = [lowered(UNKNOWN, 1, 0), lowered(SHARE_VERSION, known + 1, known)];
    assert_eq!(imported.features_lowered, lowered);
    let level = |name| imported.image.features.level(name);
    assert_eq!((level(UNKNOWN), level(SHARE_VERSION)), (0, known));
}

#[test]
fn imports_records_from_older_kafka_versions() {
    let fence = kafka::UnfenceBrokerRecord { id: 1, epoch: 5 };
    let old = kafka::PartitionRecord { partition_id: 1, directories: Vec::new(), ..partition() };
    let cleared = ClearElrRecord::default();
    let elr = kafka::PartitionRecord { eligible_leader_replicas: Some(vec![1]), ..partition() };
    let image = import(vec![
        KafkaMetadata::UnfenceBroker(fence),
        KafkaMetadata::Partition(old),
        KafkaMetadata::Partition(elr),
        KafkaMetadata::ClearElr(cleared),
    ])
    .image;
    let own: &BrokerRegistration = image.brokers.get(NODE).unwrap();
    assert!(!own.fenced);
    let topic = image.topics.by_name("t").unwrap();
    assert_eq!(topic.partition(1).unwrap().directories, [UNASSIGNED_DIRECTORY]);
    assert!(topic.partition(0).unwrap().eligible_leader_replicas.is_empty());
}

/// A clean shutdown of Kafka 4 leaves every partition of a single node in this state.
#[test]
fn the_only_eligible_leader_is_in_sync() {
    let record = |elr: &[i32], last_known: &[i32]| {
        KafkaMetadata::Partition(kafka::PartitionRecord {
            leader: -1,
            isr: Vec::new(),
            eligible_leader_replicas: Some(elr.to_vec()),
            last_known_elr: Some(last_known.to_vec()),
            ..partition()
        })
    };
    let image = import(vec![record(&[1], &[])]).image;
    let partition = image.topics.by_name("t").unwrap().partition(0).unwrap().clone();
    assert_eq!(partition.isr, [NODE]);
    assert!(partition.eligible_leader_replicas.is_empty());
    // The last known leader may be missing records, so Kafka must resolve this.
    let lost = ImportBlocker::NotInSync { topic: "t".into(), partition: 0 };
    assert_eq!(blockers(importer_with(vec![record(&[], &[1])])), [lost]);
}

#[test]
fn finds_each_import_blocker() {
    let with = |record| blockers(importer_with(vec![record]));
    let version = |level| with(feature("metadata.version", level));
    assert_eq!(version(34), [ImportBlocker::NewerMetadataVersion { level: 34 }]);
    assert_eq!(version(6), [ImportBlocker::OlderMetadataVersion { level: 6 }]);
    let zk = kafka::ZkMigrationStateRecord { zk_migration_state: 2 };
    assert_eq!(with(KafkaMetadata::ZkMigrationState(zk)), [ImportBlocker::ZkMigration]);
    assert_eq!(
        with(broker(2)),
        [ImportBlocker::OtherBroker { node_id: NODE, broker_id: BrokerId(2) }]
    );
    let tiered = ImportBlocker::Tiered { topic: "t".into() };
    assert_eq!(with(config("remote.storage.enable", Some("true"))), [tiered]);

    let topic = Arc::<str>::from("t");
    let partition_id = 0;
    let partition_with = |change: fn(&mut kafka::PartitionRecord)| {
        let mut record = partition();
        change(&mut record);
        with(KafkaMetadata::Partition(record))
    };
    let other = ImportBlocker::OtherReplicas {
        topic: topic.clone(),
        partition: partition_id,
        replicas: broker_ids(&[1, 2]),
        node_id: NODE,
    };
    assert_eq!(partition_with(|p| p.replicas = vec![1, 2]), [other]);
    let moving = ImportBlocker::Reassignment { topic: topic.clone(), partition: partition_id };
    assert_eq!(partition_with(|p| p.adding_replicas = vec![2]), [moving]);
    let lost = ImportBlocker::NotInSync { topic, partition: partition_id };
    assert_eq!(partition_with(|p| p.isr = vec![]), [lost]);
}

#[test]
fn requires_a_sole_voter() {
    let with_voters = |ids: &[i32]| {
        let mut importer = importer_with(Vec::new());
        importer.replay_control_record(&voters(ids));
        importer
    };
    let others = ImportBlocker::OtherVoters { node_id: NODE, voters: broker_ids(&[1, 2]) };
    assert_eq!(blockers(with_voters(&[2, 1])), [others]);
    assert_eq!(blockers(with_voters(&[])), [ImportBlocker::UnknownVoters]);
    let mut by_registration = with_voters(&[]);
    let controller = kafka::RegisterControllerRecord { controller_id: 1, ..Default::default() };
    by_registration.replay(KafkaMetadata::RegisterController(controller)).unwrap();
    assert!(by_registration.finish(NODE, "c", 1, 1).is_ok());
    let not_a_broker = importer_with(Vec::new()).finish(BrokerId(3), "c", 1, 1).unwrap_err();
    assert!(not_a_broker.contains(&ImportBlocker::NotABroker(BrokerId(3))), "{not_a_broker:?}");
}

#[test]
fn a_contradiction_names_the_record() {
    let mut importer = importer_with(Vec::new());
    let message = importer.replay(topic()).unwrap_err().to_string();
    assert!(message.starts_with("a TopicRecord contradicts the preceding records"), "{message}");
    let odd = kafka::ConfigRecord { resource_type: 9, ..Default::default() };
    let error = importer.replay(KafkaMetadata::Config(odd));
    assert_eq!(error, Err(ReplayError::UnknownResourceType(9)));
}

mod written {
    use super::*;
    use crate::config::ControllerConfig;
    use crate::raft::sled_store::{METADATA_DIR, SledStore};
    use crate::testing::{block_on, register_and_unfence, start_without_peers};

    #[test]
    fn node_starts_from_the_imported_image() {
        let dir = tempfile::tempdir().unwrap();
        // Simulates the leftovers of an earlier attempt that crashed.
        std::fs::create_dir(dir.path().join("__cluster_metadata-2")).unwrap();
        std::fs::write(dir.path().join("__cluster_metadata-2/rest"), "x").unwrap();
        let imported = import(vec![config("retention.ms", Some("1"))]);
        write(dir.path(), &imported.image, ("beside", b"x")).unwrap();
        assert_eq!(std::fs::read(dir.path().join(METADATA_DIR).join("beside")).unwrap(), b"x");
        let names: Vec<_> =
            std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        assert_eq!(names, [METADATA_DIR]);

        for start in 1..=2 {
            let store = Box::new(SledStore::open(dir.path()).unwrap());
            let config = ControllerConfig::sole_voter(NODE, "c");
            let listener = Box::new(|_: &_, _: &_| {});
            let handle = start_without_peers(config, store, listener).unwrap();
            let image = block_on(handle.ready()).unwrap();
            assert_eq!(image.configs, imported.image.configs);
            assert!(image.last_applied.index >= 42 && image.last_applied.term > 9);
            let epoch = block_on(register_and_unfence(&handle, 1));
            assert!(epoch > 42, "start {start}: {epoch}");
            assert!(handle.image().brokers.is_active(NODE));
            assert_eq!(
                handle.image().topics.by_name("t").unwrap().partition(0).unwrap().leader,
                Some(NODE)
            );
            block_on(handle.shutdown());
        }
    }
}
