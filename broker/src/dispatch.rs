//! From a frame to a handler and back: the one table of served APIs, and the one wrapper around
//! every request.
//!
//! The wrapper reads the header, refuses what is not served, charges ([`Cost`]) and decodes the request, asks the
//! authorizer where one resource decides over the whole request (the row says so), runs the handler
//! within a span, isolates its panics, tells the quota what it has cost, encodes the answer and
//! counts. Handlers see none of this; they ask the authorizer themselves for the topics that a
//! request names ([`Broker::allows`]), and the row says what ([`Check`]). See [`crate::security`]
//! and [`crate::quota`].

use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use protocol_codec::ApiKey;
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::{self, Request};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};

use crate::broker::Broker;
use crate::context::{ConnectionInfo, RequestContext};
use crate::coordinator::owned::owned_str;
use crate::handlers;
use crate::quota::Usage;
use crate::security::sasl::{Frame, Unexpected};
use crate::security::{Operation, Resource, ResourceType};

mod check;
mod cost;
mod reply;
mod running;

pub use check::{Check, Question, declares};
pub use cost::Cost;
pub use reply::{Answer, Answered, Reply, Response, ToBroker};
pub use running::Running;

/// A started request: decoding, handling and encoding, as one future.
pub type RequestFuture<'a> = Pin<Box<dyn Future<Output = Result<Answered, Fault>> + Send + 'a>>;

/// Where the requests of an API run: on the task of their connection, or where blocking is allowed
/// ([`crate::blocking`]), which costs some microseconds and holds up nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// On the connection's task, unless the request itself is long.
    Short,
    /// On the connection's task unless it carries more than a megabyte of records. The handler sees to
    /// what they unpack to.
    Records,
    /// Where blocking is allowed: a few bytes may ask for much, or for something on a disk.
    Long,
}

impl Runs {
    /// Whether a request of so many bytes runs where blocking is allowed.
    pub fn is_long(self, request_bytes: usize) -> bool {
        request_bytes
            > match self {
                Self::Short => 16 << 10,
                Self::Records => 1 << 20,
                Self::Long => 0,
            }
    }
}

/// Who may call an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serves {
    /// Whoever reaches a listener: an operator may ask a controller for these too (KIP-919).
    Everybody,
    /// Whoever reaches a listener for clients.
    Clients,
    /// The other nodes of the metadata quorum, by its own listener alone. ApiVersions does not name
    /// these.
    Quorum,
}

/// What a request that waits means for the rest of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waits {
    /// Nothing starts before it is answered.
    Alone,
    /// Another one like it may start.
    Overlapping,
    /// Nothing starts either, and it may last for as long as its client likes, or by how much he names. When he
    /// has closed the connection it ends.
    WhileConnected,
}

/// One served API.
#[derive(Debug)]
pub struct Api {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub serves: Serves,
    pub runs: Runs,
    pub waits: Waits,
    pub check: Check,
    run: for<'a> fn(&'a Broker, RequestContext, Reader, usize) -> RequestFuture<'a>,
}

/// Why a request ends its connection.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("malformed request: {0}")]
    Header(DecodeError),
    #[error("malformed {api} request, version {version}: {error}")]
    Decode { api: ApiKey, version: i16, error: DecodeError },
    #[error("{api} version {version} is not supported")]
    NotServed { api: ApiKey, version: i16 },
    #[error("the answer to {api} version {version} cannot be encoded: {error}")]
    Encode { api: ApiKey, version: i16, error: EncodeError },
    #[error("the handler of {api} version {version} panicked")]
    Panic { api: ApiKey, version: i16 },
    #[error(
        "the {api} request needs about {bytes} bytes of memory, and the limit is {limit} bytes; send smaller \
         requests or increase queued.max.request.bytes"
    )]
    TooExpensive { api: ApiKey, bytes: usize, limit: usize },
    #[error(
        "the {api} request waited too long for memory and blocked other requests; send fewer large requests at a \
         time or increase queued.max.request.bytes"
    )]
    Overloaded { api: ApiKey },
    /// A Produce with acks=0 failed: closing the connection is all that can be said.
    #[error("a request without an answer failed")]
    NothingToSay,
    #[error(transparent)]
    Unexpected(#[from] Unexpected),
    /// The client has not authenticated. What he is told leaves first.
    #[error("the client is refused")]
    Refused(Option<Response>),
}

/// Declares the table. A row: name, versions, handler, whom it serves, where it runs, its [`Cost`] in brackets
/// unless that is the default, how it waits if not alone, and what the client must be allowed to do. That is one of
///
/// - `Read Group`: the wrapper asks, for the cluster or for the group that the request names, and answers
///   with the error code of the whole response;
/// - `handler [Write Topic, ...]`: the handler asks these, and nothing else;
/// - `unchecked "why"`: whoever reaches the listener is answered.
macro_rules! apis {
    ($($key:ident $min:literal..=$max:literal $module:ident $serves:ident $runs:ident
        $([$cost:ident])? $($waits:ident)? => $who:ident $what:tt;)*) => {
        /// Every API that is served, by number. ApiVersions is derived from it.
        pub static APIS: &[Api] = &[$(Api {
            key: ApiKey::$key,
            versions: $min..=$max,
            serves: Serves::$serves,
            runs: Runs::$runs,
            waits: apis!(@waits $($waits)?),
            check: apis!(@check $who $what),
            run: |broker, context, reader, request_bytes| Box::pin(async move {
                let cost = &apis!(@cost $($cost)?);
                let (request, mut admission) =
                    cost::admit::<messages::$module::Request>(broker, &context, cost, reader).await?;
                apis!(@ask $who $what $module (broker context request request_bytes));
                let handler = pin!(handlers::$module::handle(broker, &context, request));
                let answer = admission.run(broker, cost, handler).await;
                let answered = finish(broker, &context, request_bytes, answer, Serves::$serves)?;
                Ok(admission.finish(answered))
            }),
        },)*];
    };
    (@cost) => { Cost::DEFAULT };
    (@cost $cost:ident) => { Cost::$cost };
    (@waits) => { Waits::Alone };
    (@waits overlaps) => { Waits::Overlapping };
    (@waits while_connected) => { Waits::WhileConnected };
    (@check unchecked $why:literal) => { Check::Unchecked($why) };
    (@check handler [$($operation:ident $kind:ident),+]) => {
        Check::Handler(&[$((Operation::$operation, ResourceType::$kind)),+])
    };
    (@check $operation:ident $kind:ident) => {
        Check::First((Operation::$operation, ResourceType::$kind))
    };
    (@ask unchecked $why:literal $module:ident $request:tt) => {};
    (@ask handler $questions:tt $module:ident $request:tt) => {};
    (@ask $operation:ident $kind:ident $module:ident
        ($broker:ident $context:ident $request:ident $request_bytes:ident)) => {
        let resource = apis!(@resource $kind $request);
        if !$broker.allows(&$context, Operation::$operation, resource) {
            let error_code = resource.denied().into();
            #[allow(clippy::needless_update, reason = "some answers have nothing else")]
            let answer = messages::$module::Response { error_code, ..Default::default() };
            return end($broker, &$context, $request_bytes, answer, Asker::Client);
        }
    };
    (@resource Cluster $request:ident) => { Resource::Cluster };
    (@resource Group $request:ident) => { Resource::Group(&$request.group_id) };
}

apis! {
    Produce                      3..=13  produce                      Clients   Records [PRODUCE] overlaps
        => handler [Write Topic, Write TransactionalId];
    Fetch                        4..=18  fetch                        Clients   Short while_connected
        => handler [Read Topic, ClusterAction Cluster];
    ListOffsets                  1..=11  list_offsets                 Clients   Long
        => handler [Describe Topic];
    Metadata                     0..=13  metadata                     Clients   Long [PARTITIONS] while_connected
        => handler [Describe Topic, Create Cluster, Create Topic, Describe Cluster];
    OffsetCommit                 2..=10  offset_commit                Clients   Short
        => handler [Read Group, Read Topic];
    OffsetFetch                  1..=10  offset_fetch                 Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    FindCoordinator              0..=6   find_coordinator             Clients   Short
        => handler [Describe Group, Describe TransactionalId, ClusterAction Cluster];
    JoinGroup                    0..=9   join_group                   Clients   Short [REBALANCE] while_connected
        => handler [Read Group];
    Heartbeat                    0..=4   heartbeat                    Clients   Short => Read Group;
    LeaveGroup                   0..=5   leave_group                  Clients   Short => Read Group;
    SyncGroup                    0..=5   sync_group                   Clients   Short [REBALANCE] while_connected
        => Read Group;
    DescribeGroups               0..=6   describe_groups              Clients   Long [LISTING]
        => handler [Describe Group];
    ListGroups                   0..=5   list_groups                  Clients   Long [LISTING]
        => handler [Describe Cluster, Describe Group];
    SaslHandshake                0..=1   sasl_handshake               Everybody Short [SASL]
        => unchecked "it is how a client comes to have a name";
    ApiVersions                  0..=5   api_versions                 Everybody Short [SASL]
        => unchecked "says what can be asked";
    CreateTopics                 2..=7   create_topics                Everybody Short [CONFIGS]
        => handler [Create Cluster, Create Topic, DescribeConfigs Topic];
    DeleteTopics                 1..=6   delete_topics                Everybody Short
        => handler [Delete Cluster, Describe Topic, Delete Topic];
    DeleteRecords                0..=2   delete_records               Clients   Long
        => handler [Delete Topic];
    InitProducerId               0..=5   init_producer_id             Clients   Short
        => handler [Write TransactionalId, IdempotentWrite Cluster, Write Topic];
    OffsetForLeaderEpoch         2..=4   offset_for_leader_epoch      Clients   Short
        => handler [ClusterAction Cluster, Describe Topic];
    AddPartitionsToTxn           0..=5   add_partitions_to_txn        Clients   Short overlaps
        => handler [ClusterAction Cluster, Write TransactionalId, Write Topic];
    AddOffsetsToTxn              0..=4   add_offsets_to_txn           Clients   Short
        => handler [Write TransactionalId, Read Group];
    EndTxn                       0..=5   end_txn                      Clients   Short
        => handler [Write TransactionalId];
    WriteTxnMarkers              1..=2   write_txn_markers            Clients   Short overlaps
        => handler [Alter Cluster, ClusterAction Cluster];
    TxnOffsetCommit              0..=6   txn_offset_commit            Clients   Short
        => handler [Write TransactionalId, Read Group, Read Topic];
    DescribeAcls                 1..=3   describe_acls                Everybody Long [LISTING]
        => Describe Cluster;
    CreateAcls                   1..=3   create_acls                  Everybody Short
        => handler [Alter Cluster];
    DeleteAcls                   1..=3   delete_acls                  Everybody Long [LISTING]
        => handler [Alter Cluster];
    DescribeConfigs              1..=4   describe_configs             Everybody Long [CONFIGS]
        => handler [DescribeConfigs Topic, DescribeConfigs Cluster, DescribeConfigs Group];
    AlterConfigs                 0..=2   alter_configs                Everybody Short [ALTER_CONFIGS]
        => handler [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group,
                    Write Topic, Create Cluster, Create Topic];
    DescribeLogDirs              1..=5   describe_log_dirs            Clients   Long [PARTITIONS]
        => Describe Cluster;
    SaslAuthenticate             0..=2   sasl_authenticate            Everybody Short [SASL]
        => unchecked "it is how a client comes to have a name";
    CreatePartitions             0..=3   create_partitions            Everybody Short
        => handler [Alter Topic];
    CreateDelegationToken        1..=3   create_delegation_token      Everybody Short
        => handler [CreateTokens User];
    RenewDelegationToken         1..=2   renew_delegation_token       Everybody Long
        => unchecked "whoever has the token's secret, and is its owner or renewer";
    ExpireDelegationToken        1..=2   expire_delegation_token      Everybody Long
        => handler [Alter Cluster];
    DescribeDelegationToken      1..=3   describe_delegation_token    Clients   Long [LISTING]
        => handler [Describe DelegationToken, DescribeTokens User];
    DeleteGroups                 0..=3   delete_groups                Clients   Short
        => handler [Delete Group];
    ElectLeaders                 0..=2   elect_leaders                Everybody Short [PARTITIONS]
        => handler [Alter Cluster];
    IncrementalAlterConfigs      0..=1   incremental_alter_configs    Everybody Short [ALTER_CONFIGS]
        => handler [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group,
                    Write Topic, Create Cluster, Create Topic];
    AlterPartitionReassignments  0..=1   alter_partition_reassignments Everybody Short
        => handler [Alter Cluster];
    ListPartitionReassignments   0..=0   list_partition_reassignments Everybody Long [PARTITIONS]
        => Describe Cluster;
    OffsetDelete                 0..=0   offset_delete                Clients   Short
        => handler [Delete Group, Read Topic];
    DescribeClientQuotas         0..=1   describe_client_quotas       Clients   Long [LISTING]
        => handler [DescribeConfigs Cluster];
    AlterClientQuotas            0..=1   alter_client_quotas          Everybody Short
        => handler [AlterConfigs Cluster];
    DescribeUserScramCredentials 0..=0   describe_user_scram_credentials Clients Short [LISTING]
        => handler [Describe Cluster];
    AlterUserScramCredentials    0..=0   alter_user_scram_credentials Everybody Short
        => handler [Alter Cluster];
    DescribeQuorum               0..=2   describe_quorum              Everybody Short
        => Describe Cluster;
    UpdateFeatures               0..=2   update_features              Everybody Short
        => Alter Cluster;
    DescribeCluster              0..=2   describe_cluster             Everybody Short
        => handler [Describe Cluster];
    DescribeProducers            0..=0   describe_producers           Clients   Long [LISTING]
        => handler [Read Topic];
    UnregisterBroker             0..=0   unregister_broker            Everybody Short
        => Alter Cluster;
    DescribeTransactions         0..=0   describe_transactions        Clients   Long [LISTING]
        => handler [Describe TransactionalId, Describe Topic];
    ListTransactions             0..=2   list_transactions            Clients   Long [LISTING]
        => handler [Describe TransactionalId];
    ConsumerGroupHeartbeat       0..=1   consumer_group_heartbeat     Clients   Short
        => handler [Read Group, Describe Topic];
    ConsumerGroupDescribe        0..=1   consumer_group_describe      Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    GetTelemetrySubscriptions    0..=0   get_telemetry_subscriptions  Clients   Short
        => unchecked "says which metrics the client itself shall push";
    PushTelemetry                0..=0   push_telemetry               Clients   Long
        => unchecked "takes what an operator has asked this client for, and within limits";
    ListConfigResources          0..=1   list_config_resources        Clients   Long [LISTING]
        => DescribeConfigs Cluster;
    DescribeTopicPartitions      0..=0   describe_topic_partitions    Clients   Long [PARTITIONS]
        => handler [Describe Topic];
    ShareGroupHeartbeat          1..=1   share_group_heartbeat        Clients   Short
        => handler [Read Group, Describe Topic];
    ShareGroupDescribe           1..=1   share_group_describe         Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    ShareFetch                   1..=2   share_fetch                  Clients   Short while_connected
        => handler [Read Group, Read Topic];
    ShareAcknowledge             1..=2   share_acknowledge            Clients   Short while_connected
        => handler [Read Group, Read Topic];
    AddRaftVoter                 0..=1   add_raft_voter               Everybody Short
        => Alter Cluster;
    RemoveRaftVoter              0..=0   remove_raft_voter            Everybody Short
        => Alter Cluster;
    InitializeShareGroupState    0..=0   initialize_share_group_state Clients   Short overlaps
        => handler [ClusterAction Cluster];
    ReadShareGroupState          0..=0   read_share_group_state       Clients   Short overlaps
        => handler [ClusterAction Cluster];
    WriteShareGroupState         0..=1   write_share_group_state      Clients   Short overlaps
        => handler [ClusterAction Cluster];
    DeleteShareGroupState        0..=0   delete_share_group_state     Clients   Short overlaps
        => handler [ClusterAction Cluster];
    ReadShareGroupStateSummary   0..=1   read_share_group_state_summary Clients Short overlaps
        => handler [ClusterAction Cluster];
    StreamsGroupHeartbeat        0..=1   streams_group_heartbeat      Clients   Short
        => handler [Read Group, Describe Topic, Create Cluster, Create Topic, DescribeConfigs Topic];
    StreamsGroupDescribe         0..=1   streams_group_describe       Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    DescribeShareGroupOffsets    0..=1   describe_share_group_offsets Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    AlterShareGroupOffsets       0..=0   alter_share_group_offsets    Clients   Short
        => handler [Read Group, Read Topic];
    DeleteShareGroupOffsets      0..=0   delete_share_group_offsets   Clients   Short
        => handler [Delete Group, Read Topic];
    QuorumMessages               0..=0   quorum_messages              Quorum    Short
        => ClusterAction Cluster;
    QuorumHello                  0..=0   quorum_hello                 Quorum    Short
        => ClusterAction Cluster;
    QuorumCommand                0..=0   quorum_command               Quorum    Short overlaps
        => ClusterAction Cluster;
    QuorumFetch                  0..=0   quorum_fetch                 Quorum    Short
        => ClusterAction Cluster;
}

/// The row of an API.
pub fn find(key: ApiKey) -> Option<&'static Api> {
    let index = APIS.binary_search_by_key(&key, |api| api.key).ok()?;
    APIS.get(index)
}

/// Starts the request in a frame.
pub fn start<'a>(
    broker: &'a Broker,
    connection: &Arc<ConnectionInfo>,
    frame: Bytes,
) -> Result<Running<'a>, Fault> {
    if let Some(exchange) = connection.exchange()
        && broker.authenticator().admit(exchange, &frame, || broker.clock().wall_ms())?
            == Frame::Bare
        && let Some(row) = find(ApiKey::SaslAuthenticate)
    {
        return Ok(start_bare_message(row, broker, connection, frame));
    }
    if let Some(context) = newer_api_versions(connection, &frame)
        && let Some(row) = find(ApiKey::ApiVersions)
    {
        let trace = running::Trace::of(&context);
        let answer = handlers::api_versions::too_new(&context).map(Answered::from);
        let future = Box::pin(std::future::ready(answer));
        return Ok(Running::new(row, frame.len(), broker.metrics(), trace, future));
    }
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).map_err(Fault::Header)?;
    let (api, version) = (header.api_key, header.api_version);
    let is_served = |row: &&Api| row.versions.contains(&version) && connection.reaches(row.serves);
    let Some(row) = find(api).filter(is_served) else {
        return Err(Fault::NotServed { api, version });
    };
    // A slice would keep the frame, and its part of the memory budget, for as long as the request waits.
    let client_id = match row.waits {
        Waits::WhileConnected => header.client_id.as_ref().map(owned_str),
        Waits::Alone | Waits::Overlapping => header.client_id,
    };
    let context = RequestContext {
        api_key: api,
        api_version: version,
        correlation_id: header.correlation_id,
        client_id,
        connection: connection.clone(),
        received: Instant::now(),
        answer_bytes_max: broker.net().answers.room_bytes(),
    };
    let trace = running::Trace::of(&context);
    let future = (row.run)(broker, context, reader, request_bytes);
    Ok(Running::new(row, request_bytes, broker.metrics(), trace, future))
}

/// A message of a SASL mechanism without a request around it.
fn start_bare_message<'a>(
    row: &'static Api,
    broker: &'a Broker,
    connection: &Arc<ConnectionInfo>,
    frame: Bytes,
) -> Running<'a> {
    let context = RequestContext {
        api_key: row.key,
        api_version: 0,
        correlation_id: 0,
        client_id: None,
        connection: connection.clone(),
        received: Instant::now(),
        answer_bytes_max: usize::MAX,
    };
    let (trace, request_bytes) = (running::Trace::of(&context), frame.len());
    let future = Box::pin(async move {
        handlers::sasl_authenticate::bare_message(broker, &context, &frame).await
    });
    Running::new(row, request_bytes, broker.metrics(), trace, future)
}

/// An ApiVersions request in a version that is not served. What follows its correlation id may be
/// of any shape and is not looked at.
fn newer_api_versions(connection: &Arc<ConnectionInfo>, frame: &Bytes) -> Option<RequestContext> {
    let [k0, k1, v0, v1, correlation_id @ ..] = *frame.first_chunk::<8>()?;
    let api_version = i16::from_be_bytes([v0, v1]);
    let is_newer = i16::from_be_bytes([k0, k1]) == ApiKey::ApiVersions.code()
        && !ApiKey::ApiVersions.versions().contains(&api_version);
    is_newer.then(|| RequestContext {
        api_key: ApiKey::ApiVersions,
        api_version,
        correlation_id: i32::from_be_bytes(correlation_id),
        client_id: None,
        connection: connection.clone(),
        received: Instant::now(),
        answer_bytes_max: usize::MAX,
    })
}

/// For whom a request was done. What is refused was asked by a client, whoever he says that he is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asker {
    Client,
    Broker,
}

/// Ends a request that has been done.
fn finish(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    answer: impl Answer,
    serves: Serves,
) -> Result<Answered, Fault> {
    let is_for_broker = answer.is_for_broker() || serves == Serves::Quorum;
    let asker = if is_for_broker { Asker::Broker } else { Asker::Client };
    end(broker, context, request_bytes, answer, asker)
}

/// Tells the quota of the request, and the client what the quota says.
fn end(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    mut answer: impl Answer,
    asker: Asker,
) -> Result<Answered, Fault> {
    let is_broker = has_broker_client_id(context);
    let is_handshake = matches!(
        context.api_key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    );
    if asker == Asker::Client && !is_handshake && !is_broker {
        context.connection.count_as_client(&broker.net().clients);
    }
    let mut throttle = broker.client_quotas().record(&Usage {
        connection: &context.connection,
        client_id: context.client_id.as_deref().unwrap_or_default(),
        api: context.api_key,
        request_bytes,
        acquired_bytes: answer.acquired_bytes(),
        is_answered: answer.is_told(),
        is_between_brokers: asker == Asker::Broker,
    });
    if let Some(told_ms) = answer.throttle_time_ms() {
        // The controller may have something to say, too.
        throttle = throttle.max(Duration::from_millis(u64::try_from(*told_ms).unwrap_or(0)));
        *told_ms = i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX);
    }
    let is_for_node = asker == Asker::Broker;
    Ok(Answered { reply: answer.encode(context)?, throttle, charge: None, is_for_node })
}

/// Returns whether the client ID is one that brokers use, such as `broker-1-fetcher`. Any client can claim such an ID.
fn has_broker_client_id(context: &RequestContext) -> bool {
    let suffix = context.client_id.as_deref().and_then(|id| id.strip_prefix("broker-"));
    suffix.is_some_and(|suffix| suffix.starts_with(|c: char| c.is_ascii_digit()))
}

/// Whether the request in this frame may start while another one like it waits.
pub fn overlaps(frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    key.and_then(ApiKey::from_code)
        .and_then(find)
        .is_some_and(|api| api.waits == Waits::Overlapping)
}

fn decode<R: Request>(context: &RequestContext, reader: &mut Reader) -> Result<R, Fault> {
    let version = context.api_version;
    let fault = |error| Fault::Decode { api: R::KEY, version, error };
    let request = R::decode(reader, version).map_err(fault)?;
    let surplus = reader.remaining();
    if surplus > 0 {
        // Kafka ignores them, and librdkafka sends three after a Metadata request for all topics.
        tracing::debug!(api = %R::KEY, version, surplus, "Bytes after the end of a request");
    }
    Ok(request)
}

#[cfg(test)]
mod tests;
