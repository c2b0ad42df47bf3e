//! The JSON bodies of the Registry API, which carries the schema registry's REST requests over the Kafka protocol.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use protocol_codec::messages::registry;
use protocol_codec::{ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::JsonRequest;

/// The error code of a cluster in which no broker enables the registry.
pub const DISABLED: ErrorCode = ErrorCode::UnsupportedEndpointType;

/// The body of a Registry request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RegistryRequest {
    /// Executes a request as the connection's principal, and returns a [`RestResponse`].
    Rest(RestRequest),
    /// Returns the condition that an operator must fix before the registry accepts writes, or `null`. It needs Describe
    /// on the cluster.
    Problem,
    /// Returns warnings about the schemas that cannot validate data, among the readable subjects of `topic`, or else of
    /// all topics with full validation.
    Unchecked { topic: Option<String> },
    /// Returns the [`WriteAccess`] of the connection's principal to the subjects of `topics`. It needs DescribeConfigs on
    /// the cluster.
    WriteAccess { topics: Vec<String> },
    /// A request between brokers. It needs ClusterAction on the cluster.
    Peer(PeerRequest),
}

/// A request between brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerRequest {
    /// Returns one line of JSON, followed by the next committed batches of `_schemas`.
    Read(Option<Position>),
    /// Executes the write of the principal with this type and name, and returns a [`RestResponse`].
    Write { principal: (String, String), groups: Vec<String>, host: IpAddr, request: RestRequest },
    /// Returns the [`WriteAccess`] of a principal such as `User:alice`, without the denied operations.
    WriteAccess { principal: String },
    /// Appends records of a backup, reserves the IDs up to `reserved`, and returns a [`RestResponse`].
    Restore { records: Vec<TextRecord>, reserved: i32 },
    /// Like `Restore`, but appends only the SCHEMA records whose ID the subject lacks.
    Merge { records: Vec<TextRecord>, reserved: i32 },
    /// Returns whether the group of Confluent's registry has members. It is sent to the group's coordinator.
    HasExternalWriter,
}

/// The conditions other than the stored schemas that decide on a principal's writes. A dry run applies them to a copy of
/// the schemas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteAccess {
    /// The principal, such as `User:alice`.
    pub principal: String,
    /// The reason that the registry rejects all writes, with the fix.
    pub rejection: Option<String>,
    /// The memory that is left for the schemas of all principals.
    pub free_bytes: usize,
    /// The memory that is left for the schemas of this principal.
    pub free_principal_bytes: usize,
    /// `max.message.bytes` of `_schemas`.
    pub max_batch_bytes: usize,
    /// The codes of the operations that are denied on the cluster (Kafka's `AclOperation`).
    pub denied_on_cluster: Vec<i8>,
    /// The codes of the operations that are denied on each requested topic.
    pub denied_on_topics: BTreeMap<String, Vec<i8>>,
}

/// The key and the value of a record of `_schemas`.
pub type TextRecord = (String, Option<String>);

/// The end of the records that a broker has read from `_schemas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub topic_id: Uuid,
    pub offset: i64,
    /// The leader epoch of the previous offset, which reveals a truncation.
    pub epoch: Option<i32>,
    /// The removal offset of the log during the last read, which reveals missed tombstones.
    pub removal_offset: i64,
}

/// A request of the REST API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestRequest {
    /// The HTTP method in upper case.
    pub method: String,
    /// The percent-encoded path, such as `/subjects/a%2Fb/versions`.
    pub path: String,
    /// The percent-encoded query without `?`.
    pub query: String,
    /// The header `Confluent-Client-Version`, such as `python/2.16.2`, or an empty string.
    #[serde(default)]
    pub client: String,
    pub body: String,
}

impl RestRequest {
    /// Creates a request. `target` is a path with an optional query.
    pub fn new(method: &str, target: &str, body: String) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let [method, path, query] = [method, path, query].map(str::to_owned);
        Self { method, path, query, client: String::new(), body }
    }
}

/// A response of the REST API, which may describe an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestResponse {
    /// The HTTP status code.
    pub status: u16,
    pub body: String,
}

impl JsonRequest for RegistryRequest {
    type Message = registry::Request;

    fn message(body: Bytes) -> Self::Message {
        registry::Request { body }
    }
}
