//! Tests of the share coordinator: leader changes, delayed requests and records written by Kafka.

use std::sync::Arc;
use std::time::Duration;

use broker_config::{BrokerConfig, Sources};
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataImage, MetadataRecord};
use protocol_codec::coordinator_records::share_group_state::{
    Key, ShareUpdateKey, ShareUpdateValue, Value, share_update,
};
use protocol_codec::{ErrorCode, Uuid};

use super::event::{Event, StateRequest, StateResponse};
use super::record::{ShareStateRecord, StateChange};
use super::stamp::Stamp;
use super::{ShareCoordinator, ShareCoordinatorConfig, ShareStateMachine};
use crate::runtime::log::memory::MemoryLog;
use crate::runtime::machine::MachineRecord;
use crate::runtime::{Now, StateMachine, Token};
use crate::share::key::ShareKey;
use crate::share::state::{PersistedState, RecordState, StateBatch};

const NOW: Now = Now::exact(1, 1_000);

/// A state machine and its log.
struct Fixture {
    machine: ShareStateMachine,
    log: Vec<ShareStateRecord>,
    /// The stamp of the next requests.
    stamp: Option<Stamp>,
}

impl Fixture {
    fn new() -> Self {
        let config = ShareCoordinatorConfig {
            topic_partitions: 1,
            write_timeout: Duration::from_secs(5),
            budget: Arc::default(),
        };
        let mut machine = ShareStateMachine::new(Arc::new(config));
        machine.on_metadata(NOW, &with_topic());
        Self { machine, log: Vec::new(), stamp: None }
    }

    fn at(&mut self, metadata_index: i64, sequence: i64) -> &mut Self {
        self.stamp = Some(Stamp { metadata_index, sequence });
        self
    }

    fn handle(&mut self, request: StateRequest) -> StateResponse {
        let event = Event { token: Token(0), key: key(), request, stamp: self.stamp };
        let mut out = self.machine.handle(NOW, event);
        self.log.append(&mut out.records);
        out.replies.remove(0).1
    }

    fn done(&mut self, request: StateRequest) -> Result<(), ErrorCode> {
        match self.handle(request) {
            StateResponse::Done(done) => done.map_err(|error| error.code),
            other => panic!("{other:?}"),
        }
    }

    fn read(&mut self, leader_epoch: i32) -> Result<(i32, PersistedState), ErrorCode> {
        match self.handle(StateRequest::Read { leader_epoch }) {
            StateResponse::State(state) => state.map_err(|error| error.code),
            other => panic!("{other:?}"),
        }
    }

    /// Returns a new coordinator that has replayed the encoded log.
    fn reloaded(&self) -> Self {
        let mut again = Self::new();
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            let record = ShareStateRecord::decode(key, value).unwrap().unwrap();
            again.machine.replay(&record);
            again.log.push(record);
        }
        again
    }
}

/// Returns an image that contains the topic.
fn with_topic() -> Arc<MetadataImage> {
    let topic_id = Uuid::ONE;
    let mut records = vec![MetadataRecord::Topic { name: "t".into(), topic_id }];
    records.extend((0..=3).map(|partition_id| MetadataRecord::Partition {
        topic_id,
        partition_id,
        registration: PartitionRegistration::default(),
    }));
    let image = MetadataImage::default();
    Arc::new(controller::apply(&image, LogPosition::default(), &records).unwrap())
}

fn key() -> ShareKey {
    ShareKey { group: "g".into(), topic_id: Uuid::ONE, partition: 3 }
}

fn batch(first: i64, last: i64, state: RecordState) -> StateBatch {
    StateBatch { first, last, state, deliveries: 1 }
}

fn write(leader_epoch: i32, start_offset: i64, batches: &[StateBatch]) -> StateRequest {
    let state = PersistedState { start_offset, complete_count: 2, batches: batches.to_vec() };
    StateRequest::Write { state_epoch: 1, leader_epoch, state }
}

#[test]
fn fragmented_state_is_limited_also_after_a_reload() {
    let mut coordinator = Fixture::new();
    assert_eq!(
        coordinator.done(StateRequest::Initialize { state_epoch: 1, start_offset: 0 }),
        Ok(())
    );
    assert!(coordinator.read(0).is_ok());
    let gaps = |offsets: std::ops::Range<i64>| {
        let batches = offsets.map(|n| batch(2 * n + 1, 2 * n + 1, RecordState::Acknowledged));
        write(0, 0, &batches.collect::<Vec<_>>())
    };
    assert_eq!(coordinator.done(gaps(0..100)), Ok(()));

    let mut coordinator = coordinator.reloaded();
    coordinator.machine.config.budget.set_limit(8_000);
    assert_eq!(coordinator.done(gaps(100..120)), Err(ErrorCode::ReplicaNotAvailable));
    assert_eq!(coordinator.done(write(0, 100, &[])), Ok(()), "a state can always shrink");
    assert_eq!(coordinator.done(gaps(100..120)), Ok(()));
}

#[test]
fn replaced_leader_is_fenced() {
    let mut coordinator = Fixture::new();
    assert_eq!(coordinator.read(0), Err(ErrorCode::InvalidRequest));
    assert_eq!(coordinator.done(write(0, 0, &[])), Err(ErrorCode::InvalidRequest));
    let initialize = |state_epoch| StateRequest::Initialize { state_epoch, start_offset: -1 };
    assert_eq!(coordinator.done(initialize(1)), Ok(()));
    assert_eq!(coordinator.done(initialize(0)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(coordinator.read(4).map(|(epoch, state)| (epoch, state.start_offset)), Ok((1, -1)));
    assert_eq!(coordinator.done(write(4, 10, &[batch(12, 15, RecordState::Acknowledged)])), Ok(()));
    assert_eq!(coordinator.done(write(4, 10, &[batch(14, 20, RecordState::Available)])), Ok(()));

    let mut coordinator = coordinator.reloaded();
    let (_, state) = coordinator.read(5).unwrap();
    let expected =
        [batch(12, 13, RecordState::Acknowledged), batch(14, 20, RecordState::Available)];
    assert_eq!((state.start_offset, &*state.batches), (10, &expected[..]));
    assert_eq!(coordinator.done(write(4, 99, &[])), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(coordinator.read(4), Err(ErrorCode::FencedLeaderEpoch));
    // After an offset reset, the leader must read the state again before it writes.
    assert_eq!(coordinator.done(initialize(2)), Ok(()));
    assert_eq!(coordinator.done(write(5, 99, &[])), Err(ErrorCode::FencedStateEpoch));

    assert_eq!(coordinator.done(StateRequest::Delete), Ok(()));
    assert_eq!(coordinator.done(StateRequest::Delete), Ok(()));
    assert_eq!(coordinator.reloaded().read(9), Err(ErrorCode::InvalidRequest));
}

#[test]
fn delayed_and_duplicated_requests_do_not_undo_later_ones() {
    let initialize = || StateRequest::Initialize { state_epoch: 1, start_offset: 0 };
    let release = || write(4, 0, &[batch(12, 15, RecordState::Available)]);
    let accepted = [batch(12, 15, RecordState::Acknowledged)];
    let mut coordinator = Fixture::new();
    coordinator.at(7, 50).done(initialize()).unwrap();
    coordinator.at(6, 0).read(4).unwrap();
    coordinator.at(6, 1).done(release()).unwrap();
    coordinator.at(6, 2).done(write(4, 10, &accepted)).unwrap();

    // The stamps survive a coordinator failover.
    let mut coordinator = coordinator.reloaded();
    let delayed = Err(ErrorCode::FencedStateEpoch);
    assert_eq!(coordinator.at(6, 1).done(release()), delayed);
    assert_eq!(coordinator.at(7, 49).done(StateRequest::Delete), delayed);
    assert_eq!(coordinator.at(6, 99).done(initialize()), delayed);
    assert_eq!(coordinator.at(7, 50).done(initialize()), Ok(()), "a retry is acknowledged");

    // The leader restarts in the same epoch. A write of its previous process is still in flight.
    let (_, state) = coordinator.at(8, 0).read(4).unwrap();
    assert_eq!((state.start_offset, &*state.batches), (10, &accepted[..]));
    assert_eq!(coordinator.at(6, 3).done(release()), delayed);

    assert_eq!(coordinator.at(7, 51).done(StateRequest::Delete), Ok(()));
    assert_eq!(coordinator.at(8, 1).read(4), Err(ErrorCode::InvalidRequest));
}

#[test]
fn state_of_deleted_topics_is_removed() {
    let mut coordinator = Fixture::new();
    coordinator.done(StateRequest::Initialize { state_epoch: 0, start_offset: 0 }).unwrap();
    coordinator.machine.on_metadata(NOW, &Arc::default());
    assert!(coordinator.machine.next_deadline().is_some());
    let out = coordinator.machine.on_time(NOW);
    assert_eq!(out.records, [ShareStateRecord { key: key(), change: StateChange::Tombstone }]);
    assert_eq!(coordinator.machine.next_deadline(), None);
}

#[test]
fn replays_updates_written_by_kafka() {
    let mut coordinator = Fixture::new();
    coordinator.done(StateRequest::Initialize { state_epoch: 0, start_offset: 0 }).unwrap();
    let ShareKey { group: group_id, topic_id, partition } = key();
    let update = ShareUpdateValue {
        leader_epoch: 7,
        start_offset: 2,
        state_batches: vec![share_update::StateBatch {
            first_offset: 4,
            last_offset: 5,
            delivery_state: 4,
            delivery_count: 3,
        }],
        ..Default::default()
    };
    let key = Key::ShareUpdate(ShareUpdateKey { group_id, topic_id, partition }).encode().unwrap();
    let value = Value::ShareUpdate(update).encode(0).unwrap();
    coordinator.machine.replay(&ShareStateRecord::decode(key, Some(value)).unwrap().unwrap());
    assert_eq!(coordinator.read(6), Err(ErrorCode::FencedLeaderEpoch));
    let (_, state) = coordinator.read(7).unwrap();
    let batches = [StateBatch { deliveries: 3, ..batch(4, 5, RecordState::Archived) }];
    assert_eq!((state.start_offset, &*state.batches), (2, &batches[..]));

    // The topic will be compacted, so the load rewrites updates as a snapshot.
    let loaded = coordinator.machine.on_loaded(NOW).records;
    let [ShareStateRecord { change: StateChange::Snapshot(snapshot), .. }] = &loaded[..] else {
        panic!("{loaded:?}")
    };
    assert_eq!((snapshot.start_offset, snapshot.leader_epoch), (2, 7));
    assert!(coordinator.machine.on_loaded(NOW).records.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_write_times_out_as_configured() {
    let overrides = vec!["share.coordinator.write.timeout.ms=7000".to_owned()];
    let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config;
    let log = Arc::new(MemoryLog::default());
    let coordinator =
        ShareCoordinator::new(ShareCoordinatorConfig::new(&config), log.clone(), Arc::new(|| NOW));
    coordinator.update_metadata(&with_topic());
    coordinator.elected(coordinator.partition_for(&key().coordinator_id()), 0);
    log.hold();
    let key = key();
    for (seconds, expected) in [(6, Ok(())), (8, Err(ErrorCode::CoordinatorNotAvailable))] {
        let write = coordinator.change(
            &key,
            StateRequest::Initialize { state_epoch: 1, start_offset: 0 },
            None,
        );
        let commit = async {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            assert!(log.release_one());
        };
        assert_eq!(tokio::join!(write, commit).0.map_err(|error| error.code), expected);
    }
}

#[test]
fn a_state_with_many_ranges_is_packed() {
    let mut fixture = Fixture::new();
    fixture.done(StateRequest::Initialize { state_epoch: 1, start_offset: 0 }).unwrap();
    fixture.read(0).unwrap();
    let batch = |index: i64| {
        let (state, deliveries) = if index % 100 == 7 {
            (RecordState::Archiving, 5)
        } else {
            (RecordState::Acknowledged, 1)
        };
        StateBatch {
            first: (1 << 40) + index * 10,
            last: (1 << 40) + index * 10 + 8,
            state,
            deliveries,
        }
    };
    let batches = (0..16_000).map(batch).collect();
    let state = PersistedState { start_offset: 5, complete_count: 9, batches };
    fixture
        .done(StateRequest::Write { state_epoch: 1, leader_epoch: 0, state: state.clone() })
        .unwrap();
    let (_, value) = fixture.log.last().unwrap().encode().unwrap();
    assert!(value.unwrap().len() < 33_000);
    assert_eq!(fixture.reloaded().read(1), Ok((1, state)));
    assert_eq!(super::packed::unpack(&[2, 0]), None, "an empty batch is malformed");
}

#[test]
fn the_packed_encoding_is_stable() {
    let batches = [
        StateBatch { first: 100, last: 102, state: RecordState::Acknowledged, deliveries: 1 },
        StateBatch { first: 104, last: 104, state: RecordState::Archived, deliveries: 5 },
    ];
    let bytes = [0xc8, 0x01, 12, 2, 6, 8, 10];
    assert_eq!(super::packed::pack(&batches).unwrap(), bytes);
    assert_eq!(super::packed::unpack(&bytes).unwrap(), batches);
}

#[tokio::test(start_paused = true)]
async fn only_summaries_are_served_under_min_isr() {
    let config =
        ShareCoordinatorConfig { topic_partitions: 50, ..(*Fixture::new().machine.config).clone() };
    let log = Arc::new(MemoryLog::default());
    let key = key();
    let coordinator = ShareCoordinator::new(config, log.clone(), Arc::new(|| NOW));
    coordinator.update_metadata(&with_topic());
    coordinator.elected(crate::runtime::partition_for(&key.coordinator_id(), 50), 0);
    let initialize = StateRequest::Initialize { state_epoch: 1, start_offset: 7 };
    coordinator.change(&key, initialize, None).await.unwrap();

    log.set_short_of_replicas(true);
    let error = coordinator.read(&key, 0, None).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(coordinator.summarize(&key).await.unwrap().start_offset, 7);
}

#[test]
fn the_summary_of_an_uninitialized_partition_has_no_progress() {
    let summary = Fixture::new().machine.summary(&key());
    assert_eq!((summary.start_offset, summary.complete_count, summary.written_epoch), (-1, -1, -1));
}

/// Tagged fields with their default value are omitted, so the record stays the same as Kafka's.
#[test]
fn a_missing_stamp_is_encoded_as_the_default_of_its_fields() {
    for (stamp, fields) in
        [(None, (-1, -1)), (Some(Stamp { metadata_index: 0, sequence: 3 }), (0, 3))]
    {
        assert_eq!((Stamp::encode(stamp), Stamp::decode(fields.0, fields.1)), (fields, stamp));
    }
}
