//! Tests of the dispatch wrapper with a denying authorizer and a throttling quota.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_quota::{Quota, Usage};
use broker_security::{Authorizer, Decision, Purpose, ResourceType};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use protocol_codec::frame::encode_request;
use protocol_codec::header::ResponseHeader;
use protocol_codec::messages::{
    Message, Request, add_partitions_to_txn, api_versions, describe_log_dirs, describe_quorum,
    fetch, heartbeat, join_group, leave_group, list_config_resources, list_offsets,
    list_partition_reassignments, metadata, produce, sync_group, write_txn_markers,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::run::testing::TestNode;
use broker_data_plane::api::APIS;
use broker_data_plane::broker::RequestGuards;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::{Operation, Resource};
use protocol_codec::ApiKey;
use protocol_codec::wire::Reader;

#[test]
fn table_is_sorted_and_matches_kafka_versions() {
    assert!(APIS.is_sorted_by_key(|api| api.key));
    for api in APIS {
        assert_eq!(api.versions, api.key.versions(), "{}", api.key);
    }
}

struct Client(TcpStream);

impl Client {
    async fn connect(node: &TestNode) -> Self {
        Self(TcpStream::connect(node.address()).await.unwrap())
    }

    async fn send<R: Request>(&mut self, version: i16, request: &R) {
        let frame = encode_request(BytesMut::new(), version, 7, Some("guarded"), request).unwrap();
        self.0.write_all(&frame.buf).await.unwrap();
    }

    async fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        let len = usize::try_from(self.0.read_i32().await.unwrap()).unwrap();
        let mut frame = vec![0; len];
        self.0.read_exact(&mut frame).await.unwrap();
        let mut reader = Reader::new(Bytes::from(frame));
        ResponseHeader::decode(&mut reader, R::KEY, version).unwrap();
        R::Response::decode(&mut reader, version).unwrap()
    }

    async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request).await;
        self.receive::<R>(version).await
    }
}

/// Denies everything and records each check.
#[derive(Debug, Default)]
struct DenyAll(Mutex<Vec<String>>);

impl Authorizer for DenyAll {
    fn authorize(
        &self,
        request: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        _: Purpose,
    ) -> Decision {
        assert_eq!(request.connection.principal().to_string(), "User:ANONYMOUS");
        self.0.lock().push(format!("{operation:?} {resource:?}"));
        Decision::Denied
    }

    fn authorize_any(
        &self,
        _: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> Decision {
        self.0.lock().push(format!("{operation:?} any {kind:?}"));
        Decision::Denied
    }
}

/// Throttles one API.
#[derive(Debug)]
struct Throttle {
    api: ApiKey,
    time: Duration,
    seen: Mutex<Vec<(ApiKey, String, usize)>>,
    /// The APIs of requests that were exempt from throttling.
    exempt: Mutex<Vec<ApiKey>>,
}

impl Throttle {
    fn new(api: ApiKey, time: Duration) -> Arc<Self> {
        Arc::new(Self { api, time, seen: Mutex::default(), exempt: Mutex::default() })
    }
}

impl Quota for Throttle {
    fn record(&self, usage: &Usage<'_>) -> Duration {
        let Usage { api, client_id, request_bytes, .. } = *usage;
        self.seen.lock().push((api, client_id.to_owned(), request_bytes));
        if usage.is_inter_broker {
            self.exempt.lock().push(api);
        }
        if usage.api == self.api { self.time } else { Duration::ZERO }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_requests_get_kafka_error_codes() {
    let authorizer = Arc::new(DenyAll::default());
    let guards = RequestGuards { authorizer: authorizer.clone(), ..RequestGuards::default() };
    let node = TestNode::start_guarded(&[], guards).await;
    let mut client = Client::connect(&node).await;
    let cluster = ErrorCode::ClusterAuthorizationFailed.code();
    let group = ErrorCode::GroupAuthorizationFailed.code();
    let log_dirs = client.call(5, &describe_log_dirs::Request::default()).await;
    assert_eq!((log_dirs.error_code, log_dirs.results.len()), (cluster, 0));
    let quorum = client.call(2, &describe_quorum::Request::default()).await;
    assert_eq!((quorum.error_code, quorum.topics.len()), (cluster, 0));
    let moving = client.call(0, &list_partition_reassignments::Request::default()).await;
    assert_eq!(moving.error_code, cluster);
    let configs = client.call(1, &list_config_resources::Request::default()).await;
    assert_eq!((configs.error_code, configs.config_resources.len()), (cluster, 0));
    let named = || "g".into();
    let join = join_group::Request { group_id: named(), ..Default::default() };
    assert_eq!(client.call(9, &join).await.error_code, group);
    let sync = sync_group::Request { group_id: named(), ..Default::default() };
    assert_eq!(client.call(5, &sync).await.error_code, group);
    let beat = heartbeat::Request { group_id: named(), ..Default::default() };
    assert_eq!(client.call(4, &beat).await.error_code, group);
    let leave = leave_group::Request { group_id: named(), ..Default::default() };
    assert_eq!(client.call(5, &leave).await.error_code, group);
    let checks = authorizer.0.lock().clone();
    assert_eq!(
        checks,
        [
            "Describe Cluster",
            "Describe Cluster",
            "Describe Cluster",
            "DescribeConfigs Cluster",
            "Read Group(\"g\")",
            "Read Group(\"g\")",
            "Read Group(\"g\")",
            "Read Group(\"g\")",
        ]
    );
    // ApiVersions needs no authorization.
    let versions = client.call(2, &api_versions::Request::default()).await;
    assert_eq!(versions.error_code, 0);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_authorized_individually() {
    let authorizer = Arc::new(DenyAll::default());
    let guards = RequestGuards { authorizer: authorizer.clone(), ..RequestGuards::default() };
    let node = TestNode::start_guarded(&[], guards).await;
    let mut client = Client::connect(&node).await;
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let mut batch = BatchBuilder::new();
    batch.append(1_700_000_000_000, None, Some(b"value"), &[]).unwrap();
    let records = Some(Records::Memory(batch.build().unwrap()));
    let data = produce::PartitionProduceData { index: 0, records };
    let topic = produce::TopicProduceData {
        name: "t".into(),
        partition_data: vec![data],
        ..Default::default()
    };
    let produce = produce::Request { acks: -1, topic_data: vec![topic], ..Default::default() };
    let response = client.call(9, &produce).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, denied);

    let topic = fetch::FetchTopic {
        topic: "t".into(),
        partitions: vec![fetch::FetchPartition::default()],
        ..Default::default()
    };
    let fetch = fetch::Request { topics: vec![topic], ..Default::default() };
    let response = client.call(12, &fetch).await;
    assert_eq!(response.responses[0].partitions[0].error_code, denied);

    let topic = list_offsets::ListOffsetsTopic {
        name: "t".into(),
        partitions: vec![list_offsets::ListOffsetsPartition::default()],
    };
    let offsets = list_offsets::Request { topics: vec![topic], ..Default::default() };
    let response = client.call(5, &offsets).await;
    assert_eq!(response.topics[0].partitions[0].error_code, denied);

    let topic = metadata::MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
    let metadata = metadata::Request {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let response = client.call(9, &metadata).await;
    assert_eq!((response.topics[0].error_code, response.topics[0].partitions.len()), (denied, 0));
    // A request for all topics returns only the authorized ones.
    let all = client.call(9, &metadata::Request { topics: None, ..Default::default() }).await;
    assert_eq!((all.topics.len(), all.brokers.len()), (0, 1));
    let checks = authorizer.0.lock().clone();
    assert_eq!(
        checks,
        [
            "Write Topic(\"t\")",
            "Read Topic(\"t\")",
            "Describe Topic(\"t\")",
            "Describe Topic(\"t\")"
        ]
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_client_gets_throttle_time_and_is_muted() {
    let time = Duration::from_millis(400);
    let quota = Throttle::new(ApiKey::Metadata, time);
    let guards = RequestGuards { quota: Some(quota.clone()), ..RequestGuards::default() };
    let node = TestNode::start_guarded(&[], guards).await;
    let mut client = Client::connect(&node).await;
    let start = Instant::now();
    client.send(9, &metadata::Request::default()).await;
    client.send(4, &api_versions::Request::default()).await;
    assert_eq!(client.receive::<metadata::Request>(9).await.throttle_time_ms, 400);
    // The second request was sent before the response arrived, but is read only after the throttle time.
    let versions = client.receive::<api_versions::Request>(4).await;
    assert!(start.elapsed() >= time, "responded after {:?}", start.elapsed());
    assert_eq!(versions.throttle_time_ms, 0);
    let seen = quota.seen.lock().clone();
    let apis: Vec<_> = seen.iter().map(|(api, client, ..)| (*api, client.as_str())).collect();
    assert_eq!(apis, [(ApiKey::Metadata, "guarded"), (ApiKey::ApiVersions, "guarded")]);
    assert!(seen.iter().all(|(_, _, request_bytes)| *request_bytes > 10));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inter_broker_apis_are_throttled_without_cluster_action() {
    let apis = [ApiKey::WriteTxnMarkers, ApiKey::AddPartitionsToTxn];
    let denied =
        RequestGuards { authorizer: Arc::new(DenyAll::default()), ..RequestGuards::default() };
    for (guards, exempt) in [(denied, &[][..]), (RequestGuards::default(), &apis)] {
        let quota = Throttle::new(ApiKey::Produce, Duration::ZERO);
        let guards = RequestGuards { quota: Some(quota.clone()), ..guards };
        let node = TestNode::start_guarded(&[], guards).await;
        let mut client = Client::connect(&node).await;
        client.call(1, &write_txn_markers::Request::default()).await;
        client.call(4, &add_partitions_to_txn::Request::default()).await;
        // Clients use the older versions.
        client.call(3, &add_partitions_to_txn::Request::default()).await;
        assert_eq!(quota.seen.lock().len(), 3);
        assert_eq!(*quota.exempt.lock(), exempt);
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_connection_is_not_idle() {
    let quota = Throttle::new(ApiKey::Metadata, Duration::from_millis(700));
    let guards = RequestGuards { quota: Some(quota), ..RequestGuards::default() };
    let node = TestNode::start_guarded(&["connections.max.idle.ms=300"], guards).await;
    let mut client = Client::connect(&node).await;
    client.send(9, &metadata::Request::default()).await;
    client.send(4, &api_versions::Request::default()).await;
    client.receive::<metadata::Request>(9).await;
    client.receive::<api_versions::Request>(4).await;
    node.stop().await;
}

/// Reports a fixed CPU backlog and no throttle time.
#[derive(Debug)]
struct Backlog(Duration);

impl Quota for Backlog {
    fn record(&self, _: &Usage<'_>) -> Duration {
        Duration::ZERO
    }

    fn cpu_backlog(&self, _: &ConnectionInfo, _: &str) -> Duration {
        self.0
    }

    fn wants_cpu_time(&self) -> bool {
        true
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cpu_backlog_delays_new_connections_and_unacknowledged_requests() {
    let backlog = Duration::from_millis(200);
    let denied =
        RequestGuards { authorizer: Arc::new(DenyAll::default()), ..RequestGuards::default() };
    let guards = RequestGuards { quota: Some(Arc::new(Backlog(backlog))), ..denied };
    let node = TestNode::start_guarded(&[], guards).await;
    let start = Instant::now();
    let mut client = Client::connect(&node).await;
    client.send(9, &produce::Request { acks: 0, ..Default::default() }).await;
    assert_eq!(client.call(4, &api_versions::Request::default()).await.throttle_time_ms, 0);
    assert!(start.elapsed() >= 2 * backlog, "responded after {:?}", start.elapsed());
    node.stop().await;
}

/// Reports an hour of backlog until it is lifted, and keeps the client IDs of the queries.
#[derive(Debug, Default)]
struct LongBacklog {
    is_lifted: Mutex<bool>,
    client_ids: Mutex<Vec<String>>,
    queried: tokio::sync::Notify,
}

impl Quota for LongBacklog {
    fn record(&self, _: &Usage<'_>) -> Duration {
        Duration::ZERO
    }

    fn cpu_backlog(&self, _: &ConnectionInfo, client_id: &str) -> Duration {
        let seconds = if *self.is_lifted.lock() { 0 } else { 3600 };
        self.client_ids.lock().push(client_id.to_owned());
        self.queried.notify_one();
        Duration::from_secs(seconds)
    }

    fn wants_cpu_time(&self) -> bool {
        true
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cpu_backlog_wait_ends_with_the_client_or_the_quota() {
    let quota = Arc::new(LongBacklog::default());
    let denied =
        RequestGuards { authorizer: Arc::new(DenyAll::default()), ..RequestGuards::default() };
    let guards = RequestGuards { quota: Some(quota.clone()), ..denied };
    let node = TestNode::start_guarded(&[], guards).await;
    let mut producer = Client::connect(&node).await;
    producer.send(9, &produce::Request { acks: 0, ..Default::default() }).await;
    producer.send(4, &api_versions::Request::default()).await;
    producer.0.shutdown().await.unwrap();
    quota.queried.notified().await;

    let mut impatient = Client::connect(&node).await;
    impatient.send(9, &produce::Request { acks: 1, ..Default::default() }).await;
    impatient.0.shutdown().await.unwrap();
    assert!(impatient.0.read_u8().await.is_err());

    *quota.is_lifted.lock() = true;
    producer.receive::<api_versions::Request>(4).await;
    assert!(!quota.client_ids.lock().iter().any(String::is_empty));
    node.stop().await;
}
