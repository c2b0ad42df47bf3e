//! Tests of the tier commands. Each decision also passes through the record encoding and a snapshot.

use std::sync::Arc;

use protocol_codec::{ErrorCode, LeaderEpoch, Offset, Uuid};
use storage_types::object_key::ObjectId;

use super::*;
use crate::acl::{ALLOW, AclBinding, LITERAL};
use crate::command::{
    AdvanceStartOffsets, AnnounceBackup, CommitPointers, ForgetDeletedTopic, PointerCommit,
    Restore, RestoreStep, SetBucketOwner, StartAdvance,
};
use crate::delta::MetadataDelta;
use crate::features::tier::image::{BucketOwner, ManifestPointer, PartitionId};
use crate::image::security::{AccessControlEntry, AclOrigin};

const OWNER: BucketOwner = BucketOwner { generation: 1, id: Uuid::ONE };
const OTHER: BucketOwner = BucketOwner { generation: 2, ..OWNER };
const CREATE: &str = "alter topic:t remote.storage.enable=true";

impl ScenarioCluster {
    /// Returns two brokers with a bucket and the tiered topic `t`, whose partition 0 is returned too.
    fn tiered() -> (Self, PartitionId) {
        let mut cluster = Self::default();
        for id in [1, 2] {
            cluster.run(&format!("register {id} bucket"));
            cluster.run(&format!("unfence {id}"));
        }
        cluster.run("create t");
        cluster.run(CREATE);
        let topic_id = cluster.image.topics.by_name("t").unwrap().id;
        (cluster, (topic_id, 0))
    }

    /// Returns the error code of the last element.
    fn tier(&mut self, command: impl Into<AnyCommand>) -> ErrorCode {
        let forwarded = serde_json::to_vec(&command.into()).unwrap();
        let outcome = self.decide(&serde_json::from_slice(&forwarded).unwrap());
        let mut snapshot = Vec::new();
        self.image.to_records(|record| snapshot.push(record));
        let loaded = apply(&MetadataImage::default(), self.image.last_applied, &snapshot).unwrap();
        assert_eq!(loaded, self.image);
        let result = match outcome {
            AnyOutcome::CommitPointers(mut all) | AnyOutcome::AdvanceStartOffsets(mut all) => {
                all.pop().unwrap()
            }
            AnyOutcome::SetBucketOwner(result) | AnyOutcome::Restore(result) => result,
            AnyOutcome::ForgetDeletedTopic(()) | AnyOutcome::AnnounceBackup(()) => Ok(()),
            other => panic!("{other:?}"),
        };
        result.map_or_else(|error| error.code, |()| ErrorCode::None)
    }

    fn claim(&mut self, expected: Option<BucketOwner>, owner: BucketOwner, by: i32) -> ErrorCode {
        self.tier(SetBucketOwner { expected, owner, claimant: BrokerId::from_wire(by) })
    }

    fn commit(&mut self, commit: PointerCommit) -> ErrorCode {
        self.tier(CommitPointers { owner: OWNER, commits: vec![commit] })
    }

    fn advance(&mut self, partition: PartitionId, epoch: i32, start: i64) -> ErrorCode {
        let leader_epoch = LeaderEpoch(epoch);
        let start_offset = Offset(start);
        self.tier(AdvanceStartOffsets(vec![StartAdvance { partition, leader_epoch, start_offset }]))
    }

    /// Returns the version, the start offset and the end offset.
    fn range(&self, partition: PartitionId) -> (u64, i64, i64) {
        let pointer = self.image.tier.pointer(partition);
        (pointer.version, pointer.start_offset.0, pointer.end_offset.0)
    }
}

fn upload(partition: PartitionId, version: u64, end: i64, random: u64) -> PointerCommit {
    let leader_epoch = LeaderEpoch(0);
    let pointer = ManifestPointer {
        version,
        manifest: Some(ObjectId { version, leader_epoch, random }),
        end_offset: Offset(end),
        last_epoch: Some(leader_epoch),
        size_bytes: 100,
        ..ManifestPointer::default()
    };
    PointerCommit { partition, leader_epoch, pointer }
}

#[test]
fn a_commit_needs_the_owner_the_leader_epoch_and_the_next_version() {
    let (mut cluster, partition) = ScenarioCluster::tiered();
    let first = upload(partition, 1, 10, u64::MAX);
    cluster.claim(None, OWNER, 1);
    assert_eq!(cluster.commit(first), ErrorCode::InconsistentClusterId, "not confirmed");
    cluster.claim(Some(OWNER), OWNER, -1);
    let before = Arc::new(cluster.image.clone());
    assert_eq!([cluster.commit(first), cluster.commit(first)], [ErrorCode::None; 2]);
    let delta = MetadataDelta::between(&before, &cluster.image);
    assert!(delta.is_only_pointers() && !delta.is_empty());
    assert_eq!(delta.pointers_changed, [partition].into());

    let next = upload(partition, 2, 20, 0);
    let with =
        |manifest| PointerCommit { pointer: ManifestPointer { manifest, ..next.pointer }, ..next };
    for (commit, expected) in [
        (upload(partition, 1, 20, 0), ErrorCode::InvalidUpdateVersion),
        (upload(partition, 3, 20, 0), ErrorCode::InvalidUpdateVersion),
        (upload(partition, 2, 9, 0), ErrorCode::InvalidRequest),
        (with(first.pointer.manifest), ErrorCode::InvalidRequest),
        (with(None), ErrorCode::InvalidRequest),
        (upload((partition.0, 9), 1, 20, 0), ErrorCode::UnknownTopicOrPartition),
    ] {
        assert_eq!(cluster.commit(commit), expected, "{commit:?}");
    }
    let leader = cluster.image.topics.by_name("t").unwrap().partition(0).unwrap().leader.unwrap();
    cluster.run(&format!("fence {leader}"));
    assert_eq!(cluster.commit(next), ErrorCode::FencedLeaderEpoch);
    assert_eq!(cluster.advance(partition, 0, 5), ErrorCode::FencedLeaderEpoch);
    assert_eq!(cluster.image.tier.pointer(partition), first.pointer);
}

#[test]
fn a_clean_restart_ends_the_leader_epoch_of_a_sole_replica_only_if_it_is_tiered() {
    let (mut cluster, _) = ScenarioCluster::tiered();
    cluster.run("create remote assign=0:1");
    cluster.run("create local assign=0:1");
    cluster.run("alter topic:remote remote.storage.enable=true");
    let stopped = cluster.image.brokers.get(BrokerId(1)).unwrap().epoch;
    cluster.run(&format!("register 1 bucket stopped={stopped}"));
    let state = |topic| {
        let partition = cluster.image.topics.by_name(topic).unwrap().partition(0).unwrap();
        (partition.leader, partition.leader_epoch.0, partition.possible_losses)
    };
    assert_eq!(["remote", "local"].map(state), [1, 0].map(|epoch| (Some(BrokerId(1)), epoch, 0)));
}

#[test]
fn the_start_offset_advances_without_a_version_and_never_decreases() {
    let (mut cluster, partition) = ScenarioCluster::tiered();
    cluster.advance(partition, 0, 3);
    assert_eq!(cluster.range(partition), (0, 3, 3));
    cluster.claim(None, OWNER, -1);
    cluster.commit(upload(partition, 1, 10, 0));
    cluster.advance(partition, 0, 2);
    assert_eq!(cluster.range(partition), (1, 3, 10));
    cluster.advance(partition, 0, 25);
    assert_eq!(cluster.commit(upload(partition, 2, 20, 0)), ErrorCode::None, "an expired upload");
    assert_eq!(cluster.range(partition), (2, 25, 25));
    assert_eq!(cluster.image.tier.pointer(partition).last_epoch, None);
    let twice = CommitPointers { owner: OWNER, commits: vec![upload(partition, 3, 30, 0); 2] };
    assert_eq!(cluster.tier(twice), ErrorCode::InvalidRequest);
}

#[test]
fn disabling_empties_the_pointer_and_deleting_remembers_the_topic() {
    let (mut cluster, partition) = ScenarioCluster::tiered();
    cluster.claim(None, OWNER, -1);
    cluster.commit(upload(partition, 1, 10, 0));
    cluster.advance(partition, 0, 3);
    cluster.run("alter topic:t -remote.storage.enable");
    assert_eq!(cluster.image.tier.pointer(partition), ManifestPointer::empty(2, Offset(3)));
    assert_eq!(cluster.commit(upload(partition, 3, 20, 0)), ErrorCode::InvalidConfig);
    cluster.run(CREATE);
    assert_eq!(cluster.commit(upload(partition, 2, 20, 0)), ErrorCode::InvalidUpdateVersion);

    cluster.run("create untiered");
    cluster.run("delete t");
    cluster.run("delete untiered");
    assert_eq!(cluster.tier(ForgetDeletedTopic(Uuid::ONE)), ErrorCode::None);
    assert!(cluster.image.tier.pointers.is_empty());
    assert!(cluster.image.tier.deleted_topics.iter().eq([&partition.0]));
    cluster.tier(ForgetDeletedTopic(partition.0));
    assert!(cluster.image.tier.deleted_topics.is_empty());
}

#[test]
fn a_claim_has_one_claimant_and_is_final_after_the_first_commit() {
    let (mut cluster, partition) = ScenarioCluster::tiered();
    let conflict = ErrorCode::InvalidUpdateVersion;
    assert_eq!(cluster.claim(None, OWNER, 2), ErrorCode::None);
    assert_eq!(cluster.claim(None, OTHER, 1), conflict);
    assert_eq!(cluster.claim(Some(OWNER), OWNER, 1), conflict);
    cluster.run("fence 2");
    assert_eq!(cluster.claim(Some(OWNER), OWNER, 1), ErrorCode::None);
    assert_eq!(cluster.claim(Some(OWNER), OWNER, -1), ErrorCode::None);
    assert_eq!(cluster.claim(Some(OWNER), OWNER, 1), conflict);

    let (mut cluster, _) = ScenarioCluster::tiered();
    cluster.claim(None, OWNER, -1);
    assert_eq!(cluster.commit(upload(partition, 1, 10, 0)), ErrorCode::None);
    assert_eq!(cluster.claim(Some(OWNER), OTHER, 1), conflict);
}

#[test]
fn tiering_needs_a_bucket_on_every_broker() {
    let (mut cluster, _) = ScenarioCluster::tiered();
    let rejected = cluster.run("register 3");
    assert!(rejected.contains("Topic t is tiered") && rejected.contains("barnabas.tier.url"));
    cluster.run("alter topic:t remote.storage.enable=false");
    cluster.run("register 3");
    assert!(cluster.run(CREATE).contains("Broker 3 has no barnabas.tier.url"));
    assert_eq!(cluster.claim(None, OWNER, 1), ErrorCode::InvalidConfig);
    assert_eq!(cluster.image.tier.owner, None);
}

#[test]
fn the_announced_backup_never_decreases_and_needs_no_further_backup() {
    let (mut cluster, _) = ScenarioCluster::tiered();
    cluster.claim(None, OWNER, -1);
    let position = cluster.image.backup_position();
    cluster.tier(AnnounceBackup(position));
    assert_eq!(cluster.image.backup_position(), position);
    cluster.tier(AnnounceBackup(Default::default()));
    assert_eq!(cluster.image.tier.announced_backup, position);
    assert_eq!(cluster.image.last_applied.index, position.index + 2);
}

#[test]
fn a_restored_acl_still_belongs_to_its_mirror() {
    let (mut cluster, _) = ScenarioCluster::tiered();
    let entry = |resource_type, mirror: Option<&str>| AccessControlEntry {
        id: Uuid::ONE,
        binding: AclBinding {
            resource_type,
            resource_name: "kafka-cluster".into(),
            pattern_type: LITERAL,
            principal: "User:alice".into(),
            host: "*".into(),
            operation: 3,
            permission_type: ALLOW,
        },
        origin: mirror.map(|it| AclOrigin { mirror: it.into(), source_cluster_id: "c".into() }),
    };
    let entries = [entry(2, Some("m")), entry(3, None), entry(4, Some("n"))];
    for step in [
        RestoreStep::Begin { backup: "b".into(), deleted_topics: Vec::new() },
        RestoreStep::Acls(entries[..2].to_vec()),
        RestoreStep::Finish { acls: entries[2..].to_vec() },
    ] {
        assert_eq!(cluster.tier(Restore { owner: Some(OTHER), step }), ErrorCode::None);
    }
    for expected in entries {
        let found = cluster.image.acls.iter().find(|it| it.binding == expected.binding);
        assert_eq!(found.unwrap().origin, expected.origin);
    }
}
