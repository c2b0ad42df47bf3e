//! Inter-broker connections for coordinators and partition leaders: one per broker and [`Link`], opened on first use and kept.
//!
//! A broker never connects to itself. A single node has no credentials for its own listener, so callers handle the
//! local case in-process.

use std::sync::Arc;
use std::time::Duration;

use broker_client::{Client, ClientConfig};
use bytes::Bytes;
use controller::BoxFuture;
use node_common::address::Address;
use node_common::watchdog;
use protocol_codec::messages::{Request, produce};
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, BrokerId, ErrorCode, StrBytes, Uuid};

use crate::node::{Link, NodeContext};

/// A topic name and a partition index.
pub type TopicPartitionKey = (StrBytes, i32);

/// The last version of Produce that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;

/// Handles a Produce request of the given version on this broker, without ACL checks.
pub type LocalProducer =
    Arc<dyn Fn(i16, produce::Request) -> BoxFuture<produce::Response> + Send + Sync>;

/// Writes a batch of the broker itself with `acks=all` to one partition, whose leader may be this broker.
///
/// # Errors
/// Returns the partition's error, or a retriable one if the leader is unreachable or its disk hangs. The batch may have
/// been written.
pub async fn produce_batch(
    node: &NodeContext,
    local: &LocalProducer,
    leader: Option<BrokerId>,
    partition: TopicPartitionKey,
    batch: Bytes,
    timeout: Duration,
) -> Result<(), ErrorCode> {
    let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
    let (name, index) = partition.clone();
    let partition_data =
        vec![produce::PartitionProduceData { index, records: Some(Records::Memory(batch)) }];
    let topic_data = vec![produce::TopicProduceData { name, partition_data, ..Default::default() }];
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    let request = produce::Request { acks: -1, timeout_ms, topic_data, ..Default::default() };
    let response = if leader == node.node_id {
        let handled = watchdog::spawn(local(PRODUCE_VERSION, request)).await;
        handled.map_err(|_| ErrorCode::UnknownServerError)?.ok_or(ErrorCode::KafkaStorageError)?
    } else {
        send_to_leader(node, leader, &[partition], PRODUCE_VERSION, &request).await?
    };
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let code = partitions.next().and_then(|partition| ErrorCode::from_code(partition.error_code));
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}

/// Sends a request to the leader of `partitions`, and waits for as long as it leads all of them.
///
/// # Errors
/// The leader is unknown, unreachable or has changed. The request may still be delivered at any later time, so the
/// receiver must be able to reject it, for example by its leader epoch.
pub async fn send_to_leader<R: Request>(
    node: &NodeContext,
    leader: BrokerId,
    partitions: &[TopicPartitionKey],
    version: i16,
    request: &R,
) -> Result<R::Response, ErrorCode> {
    let link = match R::KEY {
        ApiKey::Produce => Link::Produce,
        ApiKey::WriteTxnMarkers => Link::Markers,
        ApiKey::AddPartitionsToTxn => Link::Verification,
        ApiKey::ShareGroupHeartbeat => Link::ShareReports,
        _ => Link::Coordinators,
    };
    let client = client_on(node, leader, link).ok_or(ErrorCode::LeaderNotAvailable)?;
    let response = tokio::select! {
        response = client.call(version, request) => response,
        // A frozen broker may keep its connections open.
        () = leader_changed(node, leader, partitions) => return Err(ErrorCode::NotLeaderOrFollower),
        () = node.connectivity.until_unreachable(leader) => return Err(ErrorCode::NetworkException),
    };
    response.map_err(|error| {
        tracing::debug!(leader = leader.0, api = %R::KEY, %error, "Failed to reach a partition leader");
        ErrorCode::NetworkException
    })
}

/// Returns the connection to another broker's registered address. Returns `None` for this broker.
pub fn client_for(node: &NodeContext, id: BrokerId) -> Option<Client> {
    client_on(node, id, Link::Coordinators)
}

/// Like [`client_for`], but returns the connection for the given purpose.
pub fn client_on(node: &NodeContext, id: BrokerId, link: Link) -> Option<Client> {
    if id == node.node_id {
        return None;
    }
    let listener = node.config().listeners.inter_broker.clone();
    let image = node.image();
    let endpoint = image.brokers.get(id)?.endpoint(&listener)?;
    let address = Address { host: endpoint.host.clone(), port: endpoint.port };
    let mut clients = node.links.0.lock();
    if clients.get(&(id, link)).is_none_or(|client| *client.address() != address) {
        let purpose = match link {
            Link::Backups => "backups".to_owned(),
            Link::Console => "console".to_owned(),
            Link::ConsoleProofs => "console-proofs".to_owned(),
            Link::Coordinators => "coordinators".to_owned(),
            Link::Lag => "lag".to_owned(),
            Link::Markers => "markers".to_owned(),
            Link::MirrorQueries => "mirror-queries".to_owned(),
            Link::Mirrors => "mirrors".to_owned(),
            Link::RegistryReads => "registry-reads".to_owned(),
            Link::RegistryWrites => "registry-writes".to_owned(),
            Link::Repair => "repair".to_owned(),
            Link::ShareReports => "share-reports".to_owned(),
            Link::Verification => "verification".to_owned(),
            Link::Produce => format!("writer-{}", image.brokers.get(node.node_id)?.incarnation_id),
        };
        let client_id = format!("broker-{}-{purpose}", node.node_id).into();
        let config = ClientConfig::for_peer(&node.config().peers, node.to_brokers.clone());
        clients.insert((id, link), Client::connect(address, ClientConfig { client_id, ..config }));
    }
    clients.get(&(id, link)).cloned()
}

/// Returns whether `client_id` belongs to the [`Link::Produce`] connection of a registered broker.
///
/// Without an authorizer, no ACL distinguishes a broker from a client. The ID therefore ends with the sender's incarnation
/// ID, which is random and which no client API returns. `broker_security::context::without_secret` hides it in metrics.
pub fn is_writer_client_id(node: &NodeContext, client_id: &str) -> bool {
    let matches = || {
        let (id, incarnation_id) = client_id.strip_prefix("broker-")?.split_once("-writer-")?;
        let expected = node.image().brokers.get(BrokerId(id.parse().ok()?))?.incarnation_id;
        Some(incarnation_id.parse::<Uuid>().ok()? == expected)
    };
    matches().unwrap_or(false)
}

/// Waits until `leader` no longer leads all of these partitions.
pub async fn leader_changed(
    node: &NodeContext,
    leader: BrokerId,
    partitions: &[TopicPartitionKey],
) {
    loop {
        let image = node.image();
        let leads = |(topic, index): &TopicPartitionKey| {
            let partition = image.topics.by_name(topic).and_then(|topic| topic.partition(*index));
            partition.is_some_and(|partition| partition.leader == Some(leader))
        };
        if !partitions.iter().all(leads) {
            return;
        }
        if node.controller.wait_for_applied(image.last_applied.index + 1).await.is_err() {
            // This node is shutting down, so the metadata will not change again.
            return;
        }
    }
}
