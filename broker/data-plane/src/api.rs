//! The table of served APIs: versions, listeners, scheduling and required ACLs.
//!
//! ApiVersions, the dispatcher, the documentation and the ACL tests are all derived from this table.

pub mod check;

use std::ops::RangeInclusive;

use broker_security::context::{ConnectionInfo, ListenerKind};
use broker_security::{Operation, ResourceType};
use protocol_codec::ApiKey;

pub use self::check::{Action, Check, declares};

/// Where the requests of an API run: on the connection's task, or in a context that allows blocking
/// ([`node_common::blocking`]). The latter costs a few microseconds but does not delay other connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// On the connection's task, unless the request is large.
    Short,
    /// On the connection's task, unless the request exceeds 1 MiB. The handler accounts for decompression itself.
    Records,
    /// In a blocking context, because a small request can cause much work or disk I/O.
    Long,
}

impl Runs {
    /// Returns whether a request of this size runs in a blocking context.
    pub fn is_long(self, request_bytes: usize) -> bool {
        request_bytes
            > match self {
                Self::Short => 16 << 10,
                Self::Records => 1 << 20,
                Self::Long => 0,
            }
    }
}

/// The listeners on which an API is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serves {
    /// Broker and controller listeners (KIP-919).
    Universal,
    /// Broker listeners only.
    Clients,
    /// The controller listener only, for other nodes of the metadata quorum. ApiVersions does not list these.
    Quorum,
}

/// How a waiting request affects the later requests on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waits {
    /// No other request starts until this one has its response.
    Alone,
    /// Other overlapping requests may start.
    Overlapping,
    /// No other request starts, and the client controls how long the wait lasts. The request is cancelled if the client
    /// disconnects.
    WhileConnected,
}

/// One row of the API table.
#[derive(Debug)]
pub struct Api {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub serves: Serves,
    pub runs: Runs,
    pub waits: Waits,
    pub check: Check,
}

/// Returns the table row of an API, or `None` if it is not supported.
pub fn find(key: ApiKey) -> Option<&'static Api> {
    let index = APIS.binary_search_by_key(&key, |api| api.key).ok()?;
    APIS.get(index)
}

impl Serves {
    /// Returns whether the listener of `connection` serves such an API.
    pub fn is_reachable_by(self, connection: &ConnectionInfo) -> bool {
        match self {
            Self::Universal => true,
            Self::Clients => connection.kind == ListenerKind::Broker,
            Self::Quorum => connection.kind == ListenerKind::Controller,
        }
    }
}

/// Declares the API table. Each row has: the name, the versions, the handler module, [`Serves`], [`Runs`], the `Cost`
/// in brackets unless it is the default, [`Waits`] unless it is `Alone`, and the authorization check. A `data` module is
/// in this crate, and an `admin` module is in `broker-server`. The check is one of:
///
/// - `Read Group`: the wrapper authorizes the cluster or the request's group, and sets the top-level error code;
/// - `handler [Write Topic, ...]`: the handler performs these checks and no others;
/// - `unchecked "reason"`: the API needs no authorization.
macro_rules! apis {
    (; $($key:ident $min:literal..=$max:literal $group:ident::$module:ident $serves:ident $runs:ident
        $([$cost:ident])? $($waits:ident)? => $check:ident $args:tt;)*) => {
        /// All supported APIs, sorted by key. The ApiVersions response is derived from this table.
        pub static APIS: &[Api] = &[$(Api {
            key: ApiKey::$key,
            versions: $min..=$max,
            serves: Serves::$serves,
            runs: Runs::$runs,
            waits: apis!(@waits $($waits)?),
            check: apis!(@check $check $args),
        },)*];
    };
    (@waits) => { Waits::Alone };
    (@waits overlaps) => { Waits::Overlapping };
    (@waits while_connected) => { Waits::WhileConnected };
    (@check unchecked $reason:literal) => { Check::Unchecked($reason) };
    (@check handler [$($operation:ident $kind:ident),+]) => {
        Check::Handler(&[$((Operation::$operation, ResourceType::$kind)),+])
    };
    (@check $operation:ident $kind:ident) => {
        Check::First((Operation::$operation, ResourceType::$kind))
    };
}

/// Passes `$argument`, a semicolon and the rows of the API table to the macro `$generate`.
#[macro_export]
macro_rules! api_table {
    ($generate:path $(, $argument:ident)?) => { $generate! { $($argument)?;
    Produce                      3..=13  data::produce                           Clients   Records [PRODUCE] overlaps
        => handler [Write Topic, Write TransactionalId];
    Fetch                        4..=18  data::fetch                             Clients   Short [FETCH] while_connected
        => handler [Read Topic, ClusterAction Cluster];
    ListOffsets                  1..=11  data::list_offsets                      Clients   Long
        => handler [Describe Topic];
    Metadata                     0..=13  data::metadata                          Clients   Long [PARTITIONS] while_connected
        => handler [Describe Topic, Create Cluster, Create Topic, Describe Cluster];
    OffsetCommit                 2..=10  data::offset_commit                     Clients   Short
        => handler [Read Group, Read Topic];
    OffsetFetch                  1..=10  data::offset_fetch                      Clients   Long [OFFSETS]
        => handler [Describe Group, Describe Topic];
    FindCoordinator              0..=6   data::find_coordinator                  Clients   Short
        => handler [Describe Group, Describe TransactionalId, ClusterAction Cluster];
    JoinGroup                    0..=9   data::join_group                        Clients   Short [REBALANCE] while_connected
        => handler [Read Group];
    Heartbeat                    0..=4   data::heartbeat                         Clients   Short => Read Group;
    LeaveGroup                   0..=5   data::leave_group                       Clients   Short => Read Group;
    SyncGroup                    0..=5   data::sync_group                        Clients   Short [REBALANCE] while_connected
        => Read Group;
    DescribeGroups               0..=6   admin::describe_groups                  Clients   Long [LISTING]
        => handler [Describe Group];
    ListGroups                   0..=5   admin::list_groups                      Clients   Long [LISTING]
        => handler [Describe Cluster, Describe Group];
    SaslHandshake                0..=1   data::sasl_handshake                    Universal Short [SASL]
        => unchecked "part of authentication";
    ApiVersions                  0..=5   data::api_versions                      Universal Short [SASL]
        => unchecked "only lists the supported APIs";
    CreateTopics                 2..=7   admin::create_topics                    Universal Short [CONFIGS]
        => handler [Create Cluster, Create Topic, DescribeConfigs Topic, Write Topic];
    DeleteTopics                 1..=6   admin::delete_topics                    Universal Short
        => handler [Delete Cluster, Describe Topic, Delete Topic];
    DeleteRecords                0..=2   admin::delete_records                   Clients   Long
        => handler [Delete Topic];
    InitProducerId               0..=5   data::init_producer_id                  Clients   Short
        => handler [Write TransactionalId, IdempotentWrite Cluster, Write Topic];
    OffsetForLeaderEpoch         2..=4   data::offset_for_leader_epoch           Clients   Short
        => handler [ClusterAction Cluster, Describe Topic];
    AddPartitionsToTxn           0..=5   data::add_partitions_to_txn             Clients   Short overlaps
        => handler [ClusterAction Cluster, Write TransactionalId, Write Topic];
    AddOffsetsToTxn              0..=4   data::add_offsets_to_txn                Clients   Short
        => handler [Write TransactionalId, Read Group];
    EndTxn                       0..=5   data::end_txn                           Clients   Short
        => handler [Write TransactionalId];
    WriteTxnMarkers              1..=2   data::write_txn_markers                 Clients   Short overlaps
        => handler [Alter Cluster, ClusterAction Cluster];
    TxnOffsetCommit              0..=6   data::txn_offset_commit                 Clients   Short
        => handler [Write TransactionalId, Read Group, Read Topic];
    DescribeAcls                 1..=3   admin::describe_acls                    Universal Long [LISTING]
        => Describe Cluster;
    CreateAcls                   1..=3   admin::create_acls                      Universal Short
        => handler [Alter Cluster];
    DeleteAcls                   1..=3   admin::delete_acls                      Universal Long [LISTING]
        => handler [Alter Cluster];
    DescribeConfigs              1..=4   admin::describe_configs                 Universal Long [CONFIGS]
        => handler [DescribeConfigs Topic, DescribeConfigs Cluster, DescribeConfigs Group];
    AlterConfigs                 0..=2   admin::alter_configs                    Universal Short [ALTER_CONFIGS]
        => handler [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group,
                    Write Topic, Create Cluster, Create Topic];
    AlterReplicaLogDirs          1..=2   admin::alter_replica_log_dirs           Clients   Long
        => handler [Alter Cluster];
    DescribeLogDirs              1..=5   admin::describe_log_dirs                Clients   Long [PARTITIONS]
        => Describe Cluster;
    SaslAuthenticate             0..=2   data::sasl_authenticate                 Universal Short [SASL]
        => unchecked "part of authentication";
    CreatePartitions             0..=3   admin::create_partitions                Universal Short
        => handler [Alter Topic];
    CreateDelegationToken        1..=3   admin::create_delegation_token          Universal Short
        => handler [CreateTokens User];
    RenewDelegationToken         1..=2   admin::renew_delegation_token           Universal Long
        => unchecked "requires the token's HMAC and being its owner or a renewer";
    ExpireDelegationToken        1..=2   admin::expire_delegation_token          Universal Long
        => handler [Alter Cluster];
    DescribeDelegationToken      1..=3   admin::describe_delegation_token        Clients   Long [LISTING]
        => handler [Describe DelegationToken, DescribeTokens User];
    DeleteGroups                 0..=3   admin::delete_groups                    Clients   Short
        => handler [Delete Group];
    ElectLeaders                 0..=2   admin::elect_leaders                    Universal Short [PARTITIONS]
        => handler [Alter Cluster];
    IncrementalAlterConfigs      0..=1   admin::incremental_alter_configs        Universal Short [ALTER_CONFIGS]
        => handler [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group,
                    Write Topic, Create Cluster, Create Topic];
    AlterPartitionReassignments  0..=1   admin::alter_partition_reassignments    Universal Short
        => handler [Alter Cluster];
    ListPartitionReassignments   0..=0   admin::list_partition_reassignments     Universal Long [PARTITIONS]
        => Describe Cluster;
    OffsetDelete                 0..=0   admin::offset_delete                    Clients   Short
        => handler [Delete Group, Read Topic];
    DescribeClientQuotas         0..=1   admin::describe_client_quotas           Clients   Long [LISTING]
        => handler [DescribeConfigs Cluster];
    AlterClientQuotas            0..=1   admin::alter_client_quotas              Universal Short
        => handler [AlterConfigs Cluster];
    DescribeUserScramCredentials 0..=0   admin::describe_user_scram_credentials  Clients Short [LISTING]
        => handler [Describe Cluster];
    AlterUserScramCredentials    0..=0   admin::alter_user_scram_credentials     Universal Short
        => handler [Alter Cluster];
    DescribeQuorum               0..=2   admin::describe_quorum                  Universal Short
        => Describe Cluster;
    UpdateFeatures               0..=2   admin::update_features                  Universal Short
        => Alter Cluster;
    DescribeCluster              0..=2   admin::describe_cluster                 Universal Short
        => handler [Describe Cluster];
    DescribeProducers            0..=0   admin::describe_producers               Clients   Long [LISTING]
        => handler [Read Topic];
    UnregisterBroker             0..=0   admin::unregister_broker                Universal Short
        => Alter Cluster;
    DescribeTransactions         0..=0   admin::describe_transactions            Clients   Long [LISTING]
        => handler [Describe TransactionalId, Describe Topic];
    ListTransactions             0..=2   admin::list_transactions                Clients   Long [LISTING]
        => handler [Describe TransactionalId];
    ConsumerGroupHeartbeat       0..=1   data::consumer_group_heartbeat          Clients   Short
        => handler [Read Group, Describe Topic];
    ConsumerGroupDescribe        0..=1   admin::consumer_group_describe          Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    GetTelemetrySubscriptions    0..=0   admin::get_telemetry_subscriptions      Clients   Short
        => unchecked "only returns the client's own metric subscription";
    PushTelemetry                0..=0   admin::push_telemetry                   Clients   Long
        => unchecked "only accepts subscribed metrics, within limits";
    ListConfigResources          0..=1   admin::list_config_resources            Clients   Long [LISTING]
        => DescribeConfigs Cluster;
    DescribeTopicPartitions      0..=0   admin::describe_topic_partitions        Clients   Long [PARTITIONS]
        => handler [Describe Topic];
    ShareGroupHeartbeat          1..=1   data::share_group_heartbeat             Clients   Short
        => handler [Read Group, Describe Topic, ClusterAction Cluster];
    ShareGroupDescribe           1..=1   admin::share_group_describe             Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    ShareFetch                   1..=2   data::share_fetch                       Clients   Short [SHARE_FETCH] while_connected
        => handler [Read Group, Read Topic];
    ShareAcknowledge             1..=2   data::share_acknowledge                 Clients   Short while_connected
        => handler [Read Group, Read Topic];
    AddRaftVoter                 0..=1   admin::add_raft_voter                   Universal Short
        => Alter Cluster;
    RemoveRaftVoter              0..=0   admin::remove_raft_voter                Universal Short
        => Alter Cluster;
    InitializeShareGroupState    0..=0   data::initialize_share_group_state      Clients   Short overlaps
        => handler [ClusterAction Cluster];
    ReadShareGroupState          0..=0   data::read_share_group_state            Clients   Short overlaps
        => handler [ClusterAction Cluster];
    WriteShareGroupState         0..=1   data::write_share_group_state           Clients   Short overlaps
        => handler [ClusterAction Cluster];
    DeleteShareGroupState        0..=0   data::delete_share_group_state          Clients   Short overlaps
        => handler [ClusterAction Cluster];
    ReadShareGroupStateSummary   0..=1   data::read_share_group_state_summary    Clients Short overlaps
        => handler [ClusterAction Cluster];
    StreamsGroupHeartbeat        0..=1   admin::streams_group_heartbeat          Clients   Short
        => handler [Read Group, Describe Topic, Create Cluster, Create Topic, DescribeConfigs Topic, Write Topic,
                    Alter Cluster];
    StreamsGroupDescribe         0..=1   admin::streams_group_describe           Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    DescribeShareGroupOffsets    0..=1   admin::describe_share_group_offsets     Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic];
    AlterShareGroupOffsets       0..=0   admin::alter_share_group_offsets        Clients   Short
        => handler [Read Group, Read Topic];
    DeleteShareGroupOffsets      0..=0   admin::delete_share_group_offsets       Clients   Short
        => handler [Delete Group, Read Topic];
    UnregisterController         0..=0   admin::unregister_controller            Universal Short
        => Alter Cluster;
    QuorumMessages               0..=0   data::quorum_messages                   Quorum    Short
        => ClusterAction Cluster;
    QuorumHello                  0..=0   data::quorum_hello                      Quorum    Short
        => ClusterAction Cluster;
    QuorumCommand                0..=0   data::quorum_command                    Quorum    Short overlaps
        => ClusterAction Cluster;
    QuorumFetch                  0..=0   data::quorum_fetch                      Quorum    Short
        => ClusterAction Cluster;
    Balancer                     0..=0   admin::balancer                         Clients   Long [PARTITIONS]
        => handler [Describe Cluster, Alter Cluster];
    DescribeLoad                 0..=0   admin::describe_load                    Clients   Long [LISTING]
        => handler [Describe Cluster, Describe Topic, Describe Group];
    Tier                         0..=0   admin::tier                             Clients   Long
        => handler [Describe Cluster, Alter Cluster, ClusterAction Cluster];
    Schedule                     0..=0   admin::schedule                         Clients   Long [LISTING]
        => handler [Describe Topic, Read Topic];
    Mirror                       0..=0   admin::mirror                           Clients   Long
        => handler [Describe Cluster, Alter Cluster, ClusterAction Cluster];
    Registry                     0..=0   admin::registry                         Clients   Short
        => handler [Read Topic, Write Topic, Delete Topic, AlterConfigs Topic, AlterConfigs Cluster, DescribeConfigs Cluster, Describe Cluster, ClusterAction Cluster];
    DescribeLag                  0..=0   admin::describe_lag                     Clients   Long [LAG]
        => handler [Describe Topic, ClusterAction Cluster];
    Console                      0..=0   admin::console                          Clients   Short
        => ClusterAction Cluster;
    DescribeLagCauses            0..=0   admin::describe_lag_causes              Clients   Long [LISTING]
        => handler [Describe Group, Describe Topic, Describe TransactionalId, Describe Cluster];
    Scrub                        0..=0   admin::scrub                            Clients   Short
        => Alter Cluster;
    DescribeNode                 0..=0   admin::describe_node                    Universal Long [LISTING]
        => handler [Describe Cluster, Alter Cluster, ClusterAction Cluster];
    } };
}

api_table!(apis);
