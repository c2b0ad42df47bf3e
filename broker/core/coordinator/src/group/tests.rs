//! Tests of the runtime around the group state machine: durability before responses, loading, failures and timers.
//!
//! They use Tokio's paused clock, which advances when all tasks are idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_config::{BrokerConfig, Sources};
use bytes::Bytes;
use protocol_codec::messages::{
    describe_groups, heartbeat, join_group, leave_group, list_groups, offset_commit, offset_fetch,
    sync_group,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tokio::time::Instant;

use super::event::{ClientInfo, DeletedTopic, Event, OffsetFetch};
use super::*;
use crate::runtime::log::memory::MemoryLog;
use crate::runtime::log::{AppendError, CoordinatorLog, ReplayError};
use crate::runtime::{CoordinatorClock, Now};

mod failing;
mod replicas;

const GROUP: &str = "g";

struct Fixture {
    coordinator: GroupCoordinator,
    next_suffix: AtomicU64,
}

impl Fixture {
    /// A coordinator that leads the partition of [`GROUP`] and has loaded it.
    async fn start<L: CoordinatorLog + 'static>(log: &Arc<L>) -> Self {
        Self::start_with(log, GroupConfig::default()).await
    }

    async fn start_with<L: CoordinatorLog + 'static>(log: &Arc<L>, config: GroupConfig) -> Self {
        let started = Instant::now();
        let clock: CoordinatorClock = Arc::new(move || {
            let ms = i64::try_from(started.elapsed().as_millis()).unwrap();
            Now::exact(ms, 1_700_000_000_000 + ms)
        });
        let shared_log: Arc<dyn CoordinatorLog> = Arc::clone(log) as _;
        let coordinator = GroupCoordinator::new(config, shared_log, clock);
        tokio::spawn(coordinator.clone().run());
        let fixture = Self { coordinator, next_suffix: AtomicU64::new(1) };
        fixture.coordinator.elected(fixture.partition(), 0);
        fixture.until_loaded().await;
        fixture
    }

    fn partition(&self) -> i32 {
        self.coordinator.partition_for(GROUP)
    }

    async fn until_loaded(&self) {
        while self.list().await.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
            // A failed load is retried after a backoff.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn list(&self) -> list_groups::Response {
        self.coordinator.list_groups(&[]).await
    }

    async fn state(&self) -> String {
        let groups = self.coordinator.describe_groups(5, vec![GROUP.into()]).await;
        let [group]: [describe_groups::DescribedGroup; 1] = groups.try_into().unwrap();
        assert_eq!(group.error_code, 0);
        group.group_state.to_string()
    }

    async fn join(&self, member_id: &str) -> join_group::Response {
        let protocol = join_group::JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: Bytes::from_static(b"meta"),
        };
        let request = join_group::Request {
            group_id: GROUP.into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 60_000,
            member_id: member_id.into(),
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let suffix = self.next_suffix.fetch_add(1, Ordering::Relaxed);
        let client = ClientInfo { id: "c".into(), host: "/127.0.0.1".into() };
        self.coordinator.join_group(5, client, suffix.to_string().into(), request).await
    }

    async fn sync(&self, member: &join_group::Response) -> sync_group::Response {
        let assignment = sync_group::SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: Bytes::from_static(b"all"),
        };
        let request = sync_group::Request {
            group_id: GROUP.into(),
            generation_id: member.generation_id,
            member_id: member.member_id.clone(),
            assignments: vec![assignment],
            ..Default::default()
        };
        self.coordinator.sync_group(3, request).await
    }

    /// Creates a stable group with one member.
    async fn stable_member(&self) -> join_group::Response {
        let rejected = self.join("").await;
        assert_eq!(rejected.error_code, ErrorCode::MemberIdRequired.code());
        let member = self.join(&rejected.member_id).await;
        assert_eq!(member.error_code, 0);
        assert_eq!(&self.sync(&member).await.assignment[..], b"all");
        member
    }

    async fn heartbeat(&self, member: &join_group::Response) -> i16 {
        let request = heartbeat::Request {
            group_id: GROUP.into(),
            generation_id: member.generation_id,
            member_id: member.member_id.clone(),
            ..Default::default()
        };
        self.coordinator.heartbeat(request).await.error_code
    }

    async fn commit(&self, offset: i64) -> i16 {
        let partition = offset_commit::OffsetCommitRequestPartition {
            committed_offset: offset,
            ..Default::default()
        };
        let topic = offset_commit::OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = offset_commit::Request {
            group_id: GROUP.into(),
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.coordinator.offset_commit(7, request).await;
        response.topics[0].partitions[0].error_code
    }

    async fn fetch(&self) -> i64 {
        let topic = offset_fetch::OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group =
            OffsetFetch { group_id: GROUP.into(), topics: Some(vec![topic]), ..Default::default() };
        let (fetched, _) = self.coordinator.offset_fetch(vec![group]).await.remove(0);
        assert_eq!(fetched.error_code, 0);
        fetched.topics[0].partitions[0].committed_offset
    }
}

fn new_log() -> Arc<MemoryLog> {
    Arc::new(MemoryLog::default())
}

#[tokio::test(start_paused = true)]
async fn a_member_joins_works_and_leaves() {
    let fixture = Fixture::start(&new_log()).await;
    let member = fixture.stable_member().await;
    assert_eq!((member.generation_id, &*member.leader), (1, &*member.member_id));
    assert_eq!(fixture.heartbeat(&member).await, 0);
    assert_eq!(fixture.state().await, "Stable");
    let identity =
        leave_group::MemberIdentity { member_id: member.member_id, ..Default::default() };
    let request = leave_group::Request {
        group_id: GROUP.into(),
        members: vec![identity],
        ..Default::default()
    };
    let left = fixture.coordinator.leave_group(5, request).await;
    assert_eq!((left.error_code, left.members[0].error_code), (0, 0));
    assert_eq!(fixture.state().await, "Empty");
}

#[tokio::test(start_paused = true)]
async fn non_leader_returns_not_coordinator() {
    let fixture = Fixture::start(&new_log()).await;
    fixture.coordinator.resigned(fixture.partition());
    assert_eq!(fixture.join("").await.error_code, ErrorCode::NotCoordinator.code());
    assert_eq!(fixture.commit(1).await, ErrorCode::NotCoordinator.code());
    let member = join_group::Response { member_id: "m".into(), ..Default::default() };
    assert_eq!(fixture.heartbeat(&member).await, ErrorCode::NotCoordinator.code());
    assert_eq!(fixture.list().await, list_groups::Response::default());
}

#[tokio::test(start_paused = true)]
async fn only_heartbeats_succeed_while_loading() {
    let fixture = Fixture::start(&new_log()).await;
    assert_eq!(fixture.commit(0).await, 0);
    fixture.coordinator.elected(fixture.partition(), 1);
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(fixture.commit(1).await, loading);
    assert_eq!(fixture.list().await.error_code, loading);
    let member = join_group::Response { member_id: "m".into(), ..Default::default() };
    assert_eq!(fixture.heartbeat(&member).await, 0);
    fixture.until_loaded().await;
    assert_eq!(fixture.commit(1).await, 0);
}

#[tokio::test(start_paused = true)]
async fn responses_wait_for_durability() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    log.hold();
    let mut commit = Box::pin(fixture.commit(42));
    let mut fetch = Box::pin(fixture.fetch());
    tokio::select! {
        biased;
        _ = &mut commit => panic!("responded before the batch was durable"),
        _ = &mut fetch => panic!("read an offset that is not durable"),
        () = tokio::task::yield_now() => {}
    }
    assert!(log.release_one());
    assert_eq!((commit.await, fetch.await), (0, 42));
}

#[tokio::test(start_paused = true)]
async fn commits_during_a_write_form_one_batch() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    log.hold();
    let commits = async {
        tokio::join!(fixture.commit(1), fixture.commit(2), fixture.commit(3), fixture.commit(4))
    };
    let release = async {
        while log.release_one() {
            tokio::task::yield_now().await
        }
    };
    let (errors, ()) = tokio::join!(biased; commits, release);
    assert_eq!(errors, (0, 0, 0, 0));
    assert_eq!(log.batches(fixture.partition()).len(), 2);
    assert_eq!(fixture.fetch().await, 4);
}

/// The record is still written, which is safe because a retried commit is idempotent.
#[tokio::test(start_paused = true)]
async fn offset_commit_times_out_as_configured() {
    let log = new_log();
    let sources = Sources {
        overrides: vec!["offsets.commit.timeout.ms=7000".to_owned()],
        ..Sources::default()
    };
    let config = GroupConfig::new(&BrokerConfig::load(&sources).unwrap().config);
    let fixture = Fixture::start_with(&log, config).await;
    log.hold();
    let release_after = async |seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert!(log.release_one());
    };
    assert_eq!(tokio::join!(fixture.commit(1), release_after(6)).0, 0);
    let timed_out = tokio::join!(fixture.commit(2), release_after(8)).0;
    assert_eq!(timed_out, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(fixture.fetch().await, 2);
}

#[tokio::test(start_paused = true)]
async fn failed_write_reloads_state_from_log() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.commit(1).await, 0);
    log.fail_next(AppendError::NotReplicated);
    assert_eq!(fixture.commit(2).await, ErrorCode::CoordinatorNotAvailable.code());
    fixture.until_loaded().await;
    assert_eq!(fixture.fetch().await, 1);
    assert_eq!(fixture.commit(3).await, 0);
    assert_eq!(fixture.fetch().await, 3);
}

#[tokio::test(start_paused = true)]
async fn repeated_failures_delay_the_reload() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    for _ in 0..2 {
        fixture.until_loaded().await;
        log.fail_next(AppendError::NotReplicated);
        assert_eq!(fixture.commit(1).await, ErrorCode::CoordinatorNotAvailable.code());
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(fixture.list().await.error_code, ErrorCode::CoordinatorLoadInProgress.code());
    fixture.until_loaded().await;
    assert_eq!(fixture.commit(2).await, 0);
}

#[tokio::test(start_paused = true)]
async fn restart_restores_groups_and_offsets() {
    let log = new_log();
    let member = {
        let fixture = Fixture::start(&log).await;
        let member = fixture.stable_member().await;
        fixture.coordinator.stop();
        assert_eq!(fixture.heartbeat(&member).await, ErrorCode::CoordinatorNotAvailable.code());
        member
    };
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.state().await, "Stable");
    assert_eq!(fixture.heartbeat(&member).await, 0);
    assert_eq!(&fixture.sync(&member).await.assignment[..], b"all");
}

#[tokio::test(start_paused = true)]
async fn pending_join_fails_when_leadership_moves() {
    let fixture = Fixture::start(&new_log()).await;
    let rejected = fixture.join("").await;
    let resign = async {
        tokio::task::yield_now().await;
        fixture.coordinator.resigned(fixture.partition());
    };
    let (joined, ()) = tokio::join!(fixture.join(&rejected.member_id), resign);
    assert_eq!(joined.error_code, ErrorCode::NotCoordinator.code());
}

/// Overrides the check interval, which defaults to ten minutes.
#[tokio::test(start_paused = true)]
async fn offsets_are_kept_as_long_as_configured() {
    let overrides = ["offsets.retention.minutes=2", "offsets.retention.check.interval.ms=1000"];
    let overrides = overrides.map(String::from).to_vec();
    let sources = Sources { overrides, ..Sources::default() };
    let config = GroupConfig::new(&BrokerConfig::load(&sources).unwrap().config);
    let fixture = Fixture::start_with(&new_log(), config).await;
    assert_eq!(fixture.commit(5).await, 0);
    tokio::time::sleep(Duration::from_secs(118)).await;
    assert_eq!(fixture.fetch().await, 5);
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(fixture.fetch().await, -1);
}

#[tokio::test(start_paused = true)]
async fn expired_session_removes_member() {
    let fixture = Fixture::start(&new_log()).await;
    let member = fixture.stable_member().await;
    tokio::time::sleep(Duration::from_millis(9_900)).await;
    assert_eq!(fixture.heartbeat(&member).await, 0);
    tokio::time::sleep(Duration::from_millis(9_900)).await;
    assert_eq!(fixture.state().await, "Stable");
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(fixture.state().await, "Empty");
    assert_eq!(fixture.heartbeat(&member).await, ErrorCode::UnknownMemberId.code());
}

#[tokio::test(start_paused = true)]
async fn rejects_empty_ids_and_invalid_timeouts() {
    let fixture = Fixture::start(&new_log()).await;
    let invalid = ErrorCode::InvalidGroupId.code();
    let coordinator = &fixture.coordinator;
    let beat = heartbeat::Request::default();
    assert_eq!(coordinator.heartbeat(beat).await.error_code, invalid);
    assert_eq!(coordinator.sync_group(3, sync_group::Request::default()).await.error_code, invalid);
    assert_eq!(
        coordinator.sync_group(5, sync_group::Request::default()).await.error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    for (session_timeout_ms, version) in [(5_999, 9), (1_800_001, 0)] {
        let group_id = StrBytes::from(GROUP);
        let request = join_group::Request { group_id, session_timeout_ms, ..Default::default() };
        let response =
            coordinator.join_group(version, ClientInfo::default(), "1".into(), request).await;
        assert_eq!(response.error_code, ErrorCode::InvalidSessionTimeout.code());
        let expected_name = (version < 7).then(StrBytes::default);
        assert_eq!(response.protocol_name, expected_name);
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_see_groups_members_and_offsets() {
    let fixture = Fixture::start(&new_log()).await;
    assert_eq!(fixture.commit(42).await, 0);
    let member = fixture.stable_member().await;
    assert_eq!(fixture.heartbeat(&member).await, 0);
    let mut seen = Vec::new();
    fixture.coordinator.visit(|group| {
        let committed = group.committed().flat_map(|(topic, partitions)| {
            partitions.map(move |(index, offset)| format!("{topic}-{index}={offset}"))
        });
        let committed: Vec<_> = committed.collect();
        seen.push((group.id().to_owned(), group.state(), group.member_count(), committed));
    });
    assert_eq!(seen, [("g".to_owned(), "Stable", 1, vec!["t-0=42".to_owned()])]);
}
