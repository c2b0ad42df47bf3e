//! Finds out whether the mirror's user can read all that the sync of groups needs.

use broker_client::access::allows;
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::features;
use broker_security::Operation;
use protocol_codec::ApiKey;
use protocol_codec::messages::describe_cluster;

use crate::fence::supports;

/// The state of groups that the source hides from the mirror's user without an error.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Visibility {
    /// Whether ListGroups omits the groups that the user may not describe.
    pub(crate) hides_groups: bool,
    /// Whether the sync of share groups needs ReadShareGroupState, and the source would deny it.
    pub(crate) hides_share_state: bool,
}

impl Visibility {
    pub(crate) async fn read(source: &Cluster) -> Result<Self, ClusterError> {
        let request = describe_cluster::Request {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = source.send(SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let lacks =
            |operation| allows(response.cluster_authorized_operations, operation) != Some(true);
        // Barnabas reports exact start offsets without that request.
        let is_kafka = !supports(&features::describe(source).await?, ApiKey::Mirror, 0);
        Ok(Self {
            hides_groups: lacks(Operation::Describe),
            hides_share_state: is_kafka && lacks(Operation::ClusterAction),
        })
    }
}
