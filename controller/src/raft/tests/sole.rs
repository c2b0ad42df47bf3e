//! Tests a sole voter through its [`ControllerHandle`].

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use protocol_codec::{BrokerId, ErrorCode};
use raft::eraftpb::Entry;

use crate::acl::AclBinding;
use crate::command::{
    AlterConfigs, AnyCommand, AnyOutcome, ConfigChange, ConfigOperation, ConfigOperations,
    CreateAcls, CreateTopics, DeleteTopics, FenceBroker, TopicRef,
};
use crate::config::ControllerConfig;
use crate::encoding::encode_entry;
use crate::error::ControllerError;
use crate::handle::ControllerHandle;
use crate::image::MetadataImage;
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::record::MetadataRecord;
use crate::raft::mem_store::MemStore;
use crate::raft::propose::RECORDS_PER_ENTRY_MAX;
use crate::raft::sled_store::SledStore;
use crate::raft::store::RaftStore;
use crate::testing::{block_on, new_topic, register_and_unfence, start_without_peers};

fn start(store: impl RaftStore + 'static) -> ControllerHandle {
    let config = ControllerConfig::sole_voter(BrokerId(1), "cluster");
    start_without_peers(config, Box::new(store), Box::new(|_, _| {})).unwrap()
}

fn create(name: &str, partitions: i32) -> AnyCommand {
    AnyCommand::CreateTopics(CreateTopics {
        topics: vec![new_topic(name, partitions, 1)],
        default_num_partitions: 1,
        default_replication_factor: 1,
        ..CreateTopics::default()
    })
}

fn configure(topic: &str, name: &str) -> AnyCommand {
    let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.into() };
    let set = ConfigOperation::Set(Some("1".into()));
    let operations = ConfigOperations::Incremental(vec![(name.into(), set)]);
    AnyCommand::AlterConfigs(AlterConfigs {
        changes: vec![ConfigChange { resource, operations }],
        validate_only: false,
    })
}

fn created(outcome: &AnyOutcome) -> Result<(), ErrorCode> {
    let AnyOutcome::CreateTopics(results) = outcome else {
        panic!("expected a CreateTopics outcome: {outcome:?}")
    };
    results[0].result.clone().map(|_| ()).map_err(|error| error.code)
}

#[test]
fn cluster_id_and_features_survive_a_restart() {
    let store = MemStore::new();
    let first = start(store.clone());
    let image = block_on(first.ready()).unwrap();
    assert_eq!(image.cluster_id.as_deref(), Some("cluster"));
    assert_eq!(image.features.level("metadata.version"), 33);
    block_on(first.shutdown());

    let restarted = start(store);
    let after = block_on(restarted.ready()).unwrap();
    assert_eq!(after.cluster_id, image.cluster_id);
    assert_eq!(
        after.last_applied.term,
        image.last_applied.term + 1,
        "each startup begins a new term"
    );
}

/// Starts a node on this store and returns the reason that it fails.
fn startup_error(store: MemStore, cluster_id: &str) -> String {
    let config = ControllerConfig::sole_voter(BrokerId(1), cluster_id);
    let listener = Box::new(|_: &_, _: &_| {});
    let handle = match start_without_peers(config, Box::new(store), listener) {
        Ok(handle) => handle,
        Err(error) => return error.to_string(),
    };
    match block_on(handle.ready()) {
        Err(ControllerError::Stopped(reason)) => reason.to_string(),
        other => panic!("expected the node to fail: {other:?}"),
    }
}

#[test]
fn rejects_directory_of_another_cluster() {
    let store = MemStore::new();
    let first = start(store.clone());
    block_on(first.ready()).unwrap();
    block_on(first.shutdown());
    assert_eq!(
        startup_error(store, "other"),
        "the metadata belongs to the cluster cluster, but this node is configured for other"
    );
}

fn store_with_entry(data: Vec<u8>) -> MemStore {
    let mut store = MemStore::new();
    let entry = Entry { index: 1, term: 1, data: data.into(), ..Entry::default() };
    store.append(&[entry], None).unwrap();
    store
}

#[test]
fn rejects_metadata_of_a_newer_release() {
    let level = MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 34 };
    assert_eq!(
        startup_error(store_with_entry(encode_entry(&[level])), "cluster"),
        "the cluster has finalized metadata.version at level 34, but this release supports it up \
         to level 33"
    );
    assert_eq!(
        startup_error(store_with_entry(vec![7]), "cluster"),
        "entry 1 of the metadata log cannot be read: the entry has format 7, but this release \
         reads format 2; run the release that wrote it"
    );
}

#[test]
fn rejects_inconsistent_log() {
    let unregister = MetadataRecord::UnregisterBroker { broker_id: BrokerId(3), broker_epoch: 4 };
    let reason = startup_error(store_with_entry(encode_entry(&[unregister])), "cluster");
    let expected = "entry 1 of the metadata log contradicts the preceding entries: no broker 3 with epoch 4 \
         is registered. To recover: ";
    assert!(reason.starts_with(expected), "{reason}");
}

#[test]
fn listener_runs_before_the_reply_and_the_image() {
    let seen: Arc<Mutex<Vec<Arc<MetadataImage>>>> = Arc::default();
    let listener_seen = seen.clone();
    let handle = start_without_peers(
        ControllerConfig::sole_voter(BrokerId(1), "cluster"),
        Box::new(MemStore::new()),
        Box::new(move |delta, image| {
            assert!(!delta.is_empty());
            listener_seen.lock().push(image.clone());
        }),
    )
    .unwrap();
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    let outcome = block_on(handle.submit_any(create("orders", 3))).unwrap();
    assert_eq!(created(&outcome), Ok(()));
    let last = seen.lock().last().cloned().unwrap();
    assert_eq!(last.topics.by_name("orders").unwrap().partition_count(), 3);
    assert_eq!(handle.image(), last);
}

/// A listener may block on a disk or a resolver, and must not block the quorum.
#[test]
fn blocked_listener_does_not_block_the_node() {
    let (release, wait) = std::sync::mpsc::channel::<()>();
    let handle = start_without_peers(
        ControllerConfig::sole_voter(BrokerId(1), "cluster"),
        Box::new(MemStore::new()),
        Box::new(move |_, image| {
            if image.topics.by_name("slow").is_some() {
                let _ended = wait.recv();
            }
        }),
    )
    .unwrap();
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    let before = handle.quorum_status().high_watermark;
    block_on(async {
        let slow = handle.submit_any(create("slow", 1));
        let next = async {
            while handle.quorum_status().high_watermark == before {
                tokio::task::yield_now().await;
            }
            assert!(
                handle.image().topics.is_empty(),
                "the image is hidden until the listener returns"
            );
            let next = handle.submit_any(create("next", 1));
            drop(release);
            next.await
        };
        let (slow, next) = tokio::join!(slow, next);
        assert_eq!((created(&slow.unwrap()), created(&next.unwrap())), (Ok(()), Ok(())));
    });
    assert_eq!(handle.image().topics.len(), 2);
}

#[test]
fn concurrent_commands_see_each_other() {
    let handle = start(MemStore::new());
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    let outcomes = block_on(async {
        let (first, second) =
            tokio::join!(handle.submit_any(create("a", 1)), handle.submit_any(create("a", 1)));
        [first.unwrap(), second.unwrap()]
    });
    let mut results = outcomes.map(|outcome| created(&outcome));
    results.sort_by_key(Result::is_err);
    assert_eq!(results, [Ok(()), Err(ErrorCode::TopicAlreadyExists)]);
}

#[test]
fn queued_commands_share_writes() {
    let store = MemStore::new();
    let handle = start(store.clone());
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    let before = store.appends();
    block_on(async {
        let commands = (0..200).map(|n| handle.submit_any(create(&format!("t{n}"), 1)));
        for outcome in crate::testing::join_all(commands).await {
            assert_eq!(created(&outcome.unwrap()), Ok(()));
        }
    });
    let writes = store.appends() - before;
    assert!(writes < 200, "200 commands took {writes} writes");
    assert_eq!(handle.image().topics.len(), 200);
}

#[test]
fn full_disk_rejects_changes_until_space_is_freed() {
    let store = MemStore::new();
    let handle = start(store.clone());
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    store.set_full(true);
    assert_eq!(block_on(handle.submit_any(create("a", 1))), Err(ControllerError::NoSpace));
    store.set_full(false);
    assert_eq!(created(&block_on(handle.submit_any(create("a", 1))).unwrap()), Ok(()));
    store.set_full(true);
    // Only commands that free space or that consumers need are allowed.
    let rejected = block_on(handle.submit_any(configure("a", "max.message.bytes")));
    assert_eq!(rejected, Err(ControllerError::NoSpace));
    let delete = TopicRef { name: Some("a".into()), ..TopicRef::default() };
    let delete = AnyCommand::DeleteTopics(DeleteTopics { topics: vec![delete] });
    for allowed in [create("__consumer_offsets", 1), configure("a", "retention.ms"), delete] {
        block_on(handle.submit_any(allowed)).unwrap();
    }
    assert!(handle.image().topics.by_name("a").is_none());
}

/// A broker with tens of thousands of partitions must not produce an entry that stalls the quorum.
#[test]
fn broker_fencing_is_split_into_entries() {
    let handle = start(MemStore::new());
    block_on(handle.ready()).unwrap();
    let broker_epoch = block_on(register_and_unfence(&handle, 1));
    let partitions = i32::try_from(RECORDS_PER_ENTRY_MAX).unwrap() + 1;
    assert_eq!(created(&block_on(handle.submit_any(create("wide", partitions))).unwrap()), Ok(()));
    let before = handle.image().last_applied.index;
    let fence = AnyCommand::FenceBroker(FenceBroker { broker_id: BrokerId(1), broker_epoch });
    assert_eq!(block_on(handle.submit_any(fence)), Ok(AnyOutcome::FenceBroker(Ok(()))));
    let image = handle.image();
    assert_eq!(image.last_applied.index - before, 2);
    let topic = image.topics.by_name("wide").unwrap();
    assert!(topic.partitions().all(|partition| partition.leader.is_none()));
    assert!(!image.brokers.is_active(BrokerId(1)));
}

#[test]
fn rejects_commands_after_shutdown() {
    let handle = start(MemStore::new());
    block_on(handle.ready()).unwrap();
    block_on(handle.shutdown());
    let rejected = block_on(handle.submit_any(create("a", 1)));
    assert_eq!(rejected, Err(ControllerError::Stopped("it was shut down".into())));
}

#[test]
fn an_idle_node_writes_nothing() {
    let store = MemStore::new();
    let handle = start(store.clone());
    block_on(handle.ready()).unwrap();
    block_on(register_and_unfence(&handle, 1));
    let appends = store.appends();
    let applied = handle.image().last_applied;
    // A command that changes nothing wakes the node but causes no write.
    let unknown = AnyCommand::DeleteTopics(DeleteTopics { topics: Vec::new() });
    block_on(handle.submit_any(unknown)).unwrap();
    assert_eq!((store.appends(), handle.image().last_applied), (appends, applied));
}

#[test]
fn quorum_status_reports_leader_and_log_end() {
    let handle = start(MemStore::new());
    let image = block_on(handle.ready()).unwrap();
    let status = handle.quorum_status();
    let end = i64::try_from(image.last_applied.index).unwrap() + 1;
    assert_eq!(status.leader, Some(BrokerId(1)));
    assert_eq!((status.high_watermark, status.voters[0].log_end_offset), (end, Some(end)));
}

#[test]
fn disk_store_restores_the_image() {
    let dir = tempfile::tempdir().unwrap();
    let open = || SledStore::open(dir.path()).unwrap();
    let started = Instant::now();
    let first = start(open());
    block_on(first.ready()).unwrap();
    println!("fresh: {:?}", started.elapsed());
    block_on(register_and_unfence(&first, 1));
    let started = Instant::now();
    let outcome = block_on(first.submit_any(create("wide", 1000))).unwrap();
    println!("1,000 partitions: {:?}", started.elapsed());
    assert_eq!(created(&outcome), Ok(()));
    let before = first.image();
    block_on(first.shutdown());

    let started = Instant::now();
    let restarted = start(open());
    let after = block_on(restarted.ready()).unwrap();
    println!("restart: {:?}", started.elapsed());
    assert_eq!(after.topics, before.topics);
    assert_eq!(after.brokers, before.brokers);
}

/// The test config rules panic on a `min.insync.replicas` that is not a number.
#[test]
fn panicking_command_does_not_stop_the_controller() {
    let node = start(MemStore::new());
    block_on(node.ready()).unwrap();
    block_on(register_and_unfence(&node, 1));
    block_on(node.submit_any(create("t", 1))).unwrap();
    let set = ConfigOperation::Set(Some("no number".into()));
    let change = ConfigChange {
        resource: ConfigResource::topic("t"),
        operations: ConfigOperations::Incremental(vec![("min.insync.replicas".into(), set)]),
    };
    let alter = AlterConfigs { changes: vec![change], validate_only: false };
    block_on(node.submit_any(AnyCommand::AlterConfigs(alter))).unwrap();
    let broker_id = BrokerId(1);
    let broker_epoch = node.image().brokers.get(BrokerId(1)).unwrap().epoch;
    let fence = AnyCommand::FenceBroker(FenceBroker { broker_id, broker_epoch });
    let rejected = block_on(node.submit_any(fence));
    assert!(matches!(rejected, Err(ControllerError::Internal(_))), "{rejected:?}");
    assert_eq!(created(&block_on(node.submit_any(create("u", 1))).unwrap()), Ok(()));
}

/// A larger entry would not reach the followers before their election timeout.
#[test]
fn client_command_size_is_limited() {
    let handle = start(MemStore::new());
    block_on(handle.ready()).unwrap();
    let create = |bytes| {
        let acl = AclBinding {
            resource_type: 2,
            resource_name: "a".repeat(bytes).into(),
            pattern_type: 3,
            principal: "User:alice".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        };
        block_on(handle.submit_any(AnyCommand::CreateAcls(CreateAcls { acls: vec![acl] })))
    };
    assert!(matches!(create(16 << 20), Err(ControllerError::TooLarge { .. })));
    assert_eq!(handle.image().acls.iter().count(), 0);
    assert_eq!(create(16_000_000), Ok(AnyOutcome::CreateAcls(vec![Ok(())])));
}

/// Otherwise, a user could prevent their own deletion by creating tokens.
#[test]
fn the_removal_of_all_delegation_tokens_fits_into_one_entry() {
    // This is the maximum of `barnabas.metadata.max.delegation.token.bytes`.
    let tokens = (64 << 20) / crate::image::security::DelegationToken::size_of(["User:a"]);
    let token_id = protocol_codec::Uuid::ONE.to_string().into();
    let records = vec![MetadataRecord::RemoveDelegationToken { token_id }; tokens];
    let bytes = encode_entry(&records).len();
    assert!(bytes <= crate::raft::propose::REQUESTED_BYTES_MAX, "{bytes}");
}
