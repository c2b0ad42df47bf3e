//! The handlers of the data plane: one file per API, named after its messages. Those of the admin APIs are in
//! `broker_server::handlers`.
//!
//! A handler is `async fn handle(broker: &Broker, context: &RequestContext, request: api::Request) -> api::Response`.
//! The codec omits the fields that a version lacks, so handlers check the version only where its semantics differ.

pub mod absent;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod api_versions;
pub mod authorized_operations;
pub mod by_topic;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod delete_share_group_state;
pub(crate) mod end_txn;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub mod group_heartbeat;
pub(crate) mod heartbeat;
pub(crate) mod init_producer_id;
pub(crate) mod initialize_share_group_state;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_offsets;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod producer_state;
pub(crate) mod quorum_command;
pub(crate) mod quorum_fetch;
pub(crate) mod quorum_hello;
pub(crate) mod quorum_messages;
pub(crate) mod read_only;
pub(crate) mod read_share_group_state;
pub(crate) mod read_share_group_state_summary;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_heartbeat;
pub mod share_partition;
pub(crate) mod share_state;
pub(crate) mod sync_group;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_share_group_state;
pub(crate) mod write_txn_markers;

use broker_security::context::RequestContext;
use protocol_codec::ApiKey;

use crate::broker::is_own_tool;

crate::api_table!(crate::dispatch_table, data);

/// Returns whether the CLI or the web console sent the request, and it writes no records. Its errors are not counted: these
/// tools probe for resources and permissions, and show any real failure to their user.
pub(crate) fn is_inspection(context: &RequestContext) -> bool {
    // The default client ID is that of the broker's own clients, whose errors are real.
    is_own_tool(context)
        && context.client_id.as_deref() != Some("barnabas")
        && context.api_key != ApiKey::Produce
}
