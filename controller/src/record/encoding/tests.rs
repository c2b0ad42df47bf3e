//! Tests that the record encoding is stable and that malformed input is handled safely.

use proptest::collection::vec;
use proptest::prelude::*;
use protocol_codec::{Offset, Uuid};

use super::*;
use crate::acl::AclBinding;
use crate::image::balancer::{BalancerRecord, BrokerMark, DrainOptions, MoveReason, QueuedMove};
use crate::image::mirrors::{
    AbortedTransaction, Cutover, CutoverPoint, Mirror, MirrorPartition, MirrorRecord, MirrorState,
    MirrorTopic, NameFilter,
};
use crate::image::security::{AccessControlEntry, DelegationToken, ScramCredential};
use crate::image::tier::{
    BackupPosition, BucketOwner, IncompleteTransaction, ManifestPointer, TierRecord,
};
use crate::testing::arbitrary;

proptest! {
    #[test]
    fn records_round_trip(records in vec(arbitrary::record(), 0..20)) {
        let bytes = encode_entry(&records);
        prop_assert_eq!(decode_entry(&bytes), Ok(records));
    }

    #[test]
    fn truncated_entry_fails_or_ends_between_records(
        records in vec(arbitrary::record(), 1..5), cut in any::<prop::sample::Index>()
    ) {
        let bytes = encode_entry(&records);
        let cut = cut.index(bytes.len());
        if let Ok(read) = decode_entry(&bytes[..cut]) {
            prop_assert_eq!(&read[..], &records[..read.len()]);
            prop_assert_eq!(encode_entry(&read).len(), cut);
        }
    }

    #[test]
    fn changed_bytes_do_not_panic(
        records in vec(arbitrary::record(), 1..5),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = encode_entry(&records);
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        let _read = decode_entry(&bytes);
    }

    #[test]
    fn random_bytes_do_not_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _read = decode_entry(&bytes);
    }
}

/// Returns an entry with one record that has this header and body.
fn entry_of(kind: u8, version: u8, readable_from: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![ENTRY_FORMAT, kind, version, readable_from];
    bytes.extend_from_slice(&u32::try_from(body.len()).unwrap().to_le_bytes());
    bytes.extend_from_slice(body);
    bytes
}

const ID_BODY: [u8; 4] = [2, 0, 0, 0];

fn cluster_id_body() -> Vec<u8> {
    [&ID_BODY[..], b"me"].concat()
}

fn cluster_id() -> MetadataRecord {
    MetadataRecord::ClusterId { cluster_id: "me".into() }
}

/// Returns one record of each basic kind, with distinct field values.
fn one_of_each() -> Vec<MetadataRecord> {
    let topic_id = Uuid::from_bytes([0xAB; 16]);
    vec![
        cluster_id(),
        MetadataRecord::FeatureLevel { name: "f".into(), level: 33 },
        MetadataRecord::RegisterBroker(BrokerRegistration {
            id: BrokerId(1),
            epoch: 2,
            incarnation_id: topic_id,
            endpoints: vec![BrokerEndpoint {
                name: "P".into(),
                host: "h".into(),
                port: 9092,
                security_protocol: 0,
            }],
            features: vec![BrokerFeature { name: "f".into(), min_supported: 1, max_supported: 3 }],
            rack: Some("r".into()),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: vec![topic_id],
        }),
        MetadataRecord::UnregisterBroker { broker_id: BrokerId(1), broker_epoch: 2 },
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
            broker_id: BrokerId(1),
            broker_epoch: 2,
            fenced: Some(false),
            in_controlled_shutdown: None,
            log_dirs: Some(vec![]),
        }),
        MetadataRecord::Topic { name: "t".into(), topic_id },
        MetadataRecord::RemoveTopic { topic_id },
        MetadataRecord::Partition {
            topic_id,
            partition_id: 7,
            registration: PartitionRegistration {
                replicas: vec![BrokerId(1)],
                directories: vec![topic_id],
                isr: vec![BrokerId(1)],
                removing_replicas: vec![],
                adding_replicas: vec![BrokerId(2)],
                eligible_leader_replicas: vec![BrokerId(3)],
                last_known_elr: vec![BrokerId(4)],
                leader: None,
                leader_recovery_state: 1,
                leader_epoch: LeaderEpoch(5),
                partition_epoch: 6,
            },
        },
        MetadataRecord::PartitionChange(PartitionChange {
            topic_id,
            partition_id: 7,
            isr: Some(vec![BrokerId(1)]),
            leader: Some(Some(BrokerId(1))),
            leader_recovery_state: Some(0),
            ..PartitionChange::default()
        }),
        MetadataRecord::Config {
            resource: ConfigResource::broker(BrokerId(1)),
            name: "k".into(),
            value: Some("v".into()),
        },
        MetadataRecord::ProducerIds {
            broker_id: Some(BrokerId(1)),
            broker_epoch: 2,
            next_producer_id: ProducerId(1000),
        },
    ]
}

/// Returns one record of each security and quota kind.
fn one_of_each_security_kind() -> Vec<MetadataRecord> {
    let id = Uuid::from_bytes([0xAB; 16]);
    vec![
        MetadataRecord::AccessControlEntry(AccessControlEntry {
            id,
            binding: AclBinding {
                resource_type: 2,
                resource_name: "t".into(),
                pattern_type: 3,
                principal: "User:a".into(),
                host: "*".into(),
                operation: 4,
                permission_type: 5,
            },
        }),
        MetadataRecord::RemoveAccessControlEntry { id },
        MetadataRecord::UserScramCredential(ScramCredential {
            user: "a".into(),
            mechanism: 1,
            salt: vec![2],
            stored_key: vec![3, 3],
            server_key: vec![4],
            iterations: 4096,
        }),
        MetadataRecord::RemoveUserScramCredential { user: "a".into(), mechanism: 1 },
        MetadataRecord::ClientQuota {
            entity: vec![("client-id".into(), None), ("user".into(), Some("a".into()))],
            key: "request_percentage".into(),
            value: Some(12.5),
        },
        MetadataRecord::DelegationToken(DelegationToken {
            token_id: "i".into(),
            owner: "User:a".into(),
            requester: "User:b".into(),
            renewers: vec!["User:c".into()],
            issue_timestamp_ms: 1,
            max_timestamp_ms: 2,
            expiration_timestamp_ms: 3,
        }),
        MetadataRecord::RemoveDelegationToken { token_id: "i".into() },
    ]
}

fn voters() -> MetadataRecord {
    let voter = |id| Voter { node_id: BrokerId(id), directory_id: Uuid::from_bytes([0xAB; 16]) };
    MetadataRecord::Voters(Arc::new(VoterSet {
        voters: vec![voter(1), voter(2)],
        outgoing: vec![voter(1)],
        learners: vec![voter(3)],
    }))
}

fn controller() -> MetadataRecord {
    MetadataRecord::RegisterController(ControllerRegistration {
        id: BrokerId(3),
        endpoint: Some(ControllerEndpoint { host: "h".into(), port: 9093 }),
        voter_override: VoterOverride::Removed(Uuid::from_bytes([0xAB; 16])),
    })
}

fn balancer_kinds() -> Vec<MetadataRecord> {
    let (broker_id, topic_id) = (BrokerId(3), Uuid::from_bytes([0xAB; 16]));
    let options = DrainOptions { allow_fewer_replicas: false, allow_fewer_racks: true };
    let queued = QueuedMove { target: vec![broker_id], reason: MoveReason::LostBroker };
    let records = [
        BalancerRecord::Broker { broker_id, mark: Some(BrokerMark::Draining(options)) },
        BalancerRecord::Move { partition: (topic_id, 7), queued: Some(queued) },
        BalancerRecord::ManualTopic { topic_id, reassigned_ms: Some(5) },
        BalancerRecord::Paused(true),
    ];
    records.map(MetadataRecord::Balancer).into()
}

fn tier_kinds() -> Vec<MetadataRecord> {
    let (id, leader_epoch) = (Uuid::from_bytes([0xAB; 16]), LeaderEpoch(2));
    let pointer = ManifestPointer {
        version: 1,
        manifest: Some(storage_types::object_key::ObjectId { version: 1, leader_epoch, random: 3 }),
        start_offset: Offset(4),
        end_offset: Offset(9),
        last_epoch: Some(leader_epoch),
        size_bytes: 5,
        max_timestamp_ms: 6,
        first_dirty_offset: Offset(7),
        min_local_offset: Offset(8),
    };
    let records = [
        TierRecord::Pointer { partition: (id, 7), pointer },
        TierRecord::Owner { owner: BucketOwner { generation: 1, id }, claimant: Some(BrokerId(3)) },
        TierRecord::DeletedTopic { topic_id: id, is_empty: true },
        TierRecord::Restoring(Some("k".into())),
        TierRecord::AnnouncedBackup(BackupPosition { term: 2, index: 9 }),
        TierRecord::IncompleteTransaction(
            (id, 7),
            IncompleteTransaction {
                producer_id: ProducerId(1),
                first_offset: Offset(2),
                end_offset: Offset(3),
            },
        ),
    ];
    records.map(MetadataRecord::Tier).into()
}

fn mirror_kinds() -> Vec<MetadataRecord> {
    let id = Uuid::from_bytes([0xAB; 16]);
    let mirror = Mirror {
        name: "m".into(),
        source_cluster_id: "c".into(),
        topics: NameFilter { include: vec!["t".into()], exclude: vec!["u".into()] },
        groups: NameFilter { include: vec!["g".into()], exclude: Vec::new() },
        syncs_acls: true,
        rate_limit: Some(5),
        config_overrides: [("k".into(), "v".into())].into(),
        replication_factor: Some(3),
        is_paused: false,
    };
    let topic = MirrorTopic {
        mirror: "m".into(),
        source_topic_id: Uuid::ZERO,
        since_ms: 1,
        state: MirrorState::Failed { reason: "r".into() },
        state_epoch: 2,
        state_since_ms: 3,
        is_forced: true,
        complete_at_ms: 4,
        cutover_ms: 5,
    };
    let point = CutoverPoint { end_offset: Offset(9), last_epoch: Some(LeaderEpoch(2)) };
    let aborted = vec![AbortedTransaction { producer_id: ProducerId(1), first_offset: Offset(8) }];
    let partition = MirrorPartition {
        first_local_epoch: Some(LeaderEpoch(4)),
        cutover: Some(Cutover { point, aborted }),
        truncate_to: Some(point),
    };
    let records = [
        MirrorRecord::Mirror(Arc::new(mirror)),
        MirrorRecord::RemoveMirror("m".into()),
        MirrorRecord::Topic(id, topic),
        MirrorRecord::Partition((id, 7), partition),
        MirrorRecord::SharedProducerIdsEnd(6),
    ];
    records.map(MetadataRecord::Mirror).into()
}

#[test]
fn a_snapshot_keeps_the_state_of_the_balancer() {
    let (empty, at) = (crate::MetadataImage::default(), crate::LogPosition::default());
    let mut records = Vec::new();
    crate::apply(&empty, at, &balancer_kinds()).unwrap().to_records(|record| records.push(record));
    assert_eq!(records, balancer_kinds());
}

#[test]
fn encoding_matches_the_golden_file() {
    let deleted = MetadataRecord::DeletedTopic { topic_id: Uuid::from_bytes([0xAB; 16]) };
    let cordoned = MetadataRecord::CordonBroker { broker_id: BrokerId(3), is_cordoned: true };
    let later_kinds = vec![voters(), controller(), deleted, cordoned];
    let records = [
        one_of_each(),
        one_of_each_security_kind(),
        later_kinds,
        balancer_kinds(),
        tier_kinds(),
        mirror_kinds(),
    ]
    .concat();
    let mut actual = String::new();
    for record in &records {
        let mut bytes = Vec::new();
        encode_record(record, &mut bytes);
        for byte in bytes {
            actual.push_str(&format!("{byte:02x}"));
        }
        actual.push('\n');
    }
    assert_eq!(actual, include_str!("golden.txt"));
    let golden = include_str!("golden.txt").lines().flat_map(|line| {
        (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap())
    });
    let bytes: Vec<u8> = std::iter::once(ENTRY_FORMAT).chain(golden).collect();
    assert_eq!(decode_entry(&bytes), Ok(records));
}

#[test]
fn a_newer_version_is_read_if_its_writer_allows_it() {
    let body = [cluster_id_body(), b"and more".to_vec()].concat();
    assert_eq!(decode_entry(&entry_of(CLUSTER_ID, 9, 1, &body)), Ok(vec![cluster_id()]));
    assert_eq!(
        decode_entry(&entry_of(CLUSTER_ID, 9, 2, &body)),
        Err(RecordError::NewerRecord { kind: CLUSTER_ID, version: 9, known: 1 })
    );
}

#[test]
fn unknown_kind_is_skipped_if_its_writer_allows_it() {
    let mut bytes = entry_of(200, 1, 0, b"whatever");
    bytes.extend_from_slice(&entry_of(CLUSTER_ID, 1, 1, &cluster_id_body())[1..]);
    assert_eq!(decode_entry(&bytes), Ok(vec![cluster_id()]));
    assert_eq!(
        decode_entry(&entry_of(200, 3, 1, b"whatever")).unwrap_err().to_string(),
        "a record of kind 200, version 3, was written by a newer release and cannot be skipped; \
         this release reads that kind up to version 0"
    );
}

#[test]
fn rejects_trailing_bytes_in_a_known_version() {
    let body = [cluster_id_body(), vec![0]].concat();
    assert_eq!(
        decode_entry(&entry_of(CLUSTER_ID, 1, 1, &body)),
        Err(RecordError::TrailingBytes { kind: CLUSTER_ID, left: 1 })
    );
}

#[test]
fn rejects_newer_format_and_unknown_resource_type() {
    assert_eq!(decode_entry(&[2]), Err(RecordError::NewerEntry(2)));
    let body = [&[99][..], &[0; 9]].concat();
    assert_eq!(
        decode_entry(&entry_of(CONFIG, 1, 1, &body)),
        Err(RecordError::UnknownResourceType(99))
    );
}

/// A count is checked against the remaining bytes before anything is allocated.
#[test]
fn huge_count_does_not_allocate() {
    let mut body = vec![0; 16 + 4];
    body.extend_from_slice(&u32::MAX.to_le_bytes());
    assert!(matches!(
        decode_entry(&entry_of(PARTITION, 1, 1, &body)),
        Err(RecordError::Corrupt(WireError::Truncated { needed, .. })) if needed > 1 << 33
    ));
}
