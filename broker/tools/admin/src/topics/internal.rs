//! Keeps the CLI and the web console from damaging the topics that hold the cluster's own state.

use broker_client::cluster::ClusterError;
use node_common::internal_topics::{
    OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC,
};
use protocol_codec::ErrorCode;

/// Rejects an internal topic or `_schemas`. Call it before deleting or trimming a topic, or adding partitions.
///
/// # Errors
/// The topic belongs to a coordinator or to the schema registry.
pub fn protect_internal(topic: &str) -> Result<(), ClusterError> {
    let content = match topic {
        OFFSETS_TOPIC => "the committed offsets of all groups",
        TRANSACTION_STATE_TOPIC => "the state of all transactions",
        SHARE_STATE_TOPIC => "the progress of all share groups",
        SCHEMAS_TOPIC => "the schemas of the registry",
        _ => return Ok(()),
    };
    let message = format!(
        "{topic} is an internal topic, and this change can lose {content}; to make it anyway, \
         run barnabas topic delete, trim or alter with --allow-internal"
    );
    Err(ClusterError::Rejected { code: ErrorCode::InvalidRequest, message: Some(message) })
}
