//! Reports the permissions and limits of a principal's writes, for a dry run. It neither writes nor creates `_schemas`.

use std::sync::Arc;

use broker_client::json_api::registry::{PeerRequest, WriteAccess};
use broker_security::context::RequestContext;
use broker_security::{Operation, Purpose, Resource};
use node_common::blocking;
use node_common::internal_topics::SCHEMAS_TOPIC;

use super::Registry;
use super::log::Unavailable;

/// The operations that the routes of the REST API need.
const OPERATIONS: [Operation; 5] = [
    Operation::Read,
    Operation::Write,
    Operation::Delete,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

impl Registry {
    /// Returns the access of the principal of `context` to the subjects of `topics`.
    pub(crate) async fn write_access(
        self: &Arc<Self>,
        context: &RequestContext,
        topics: Vec<String>,
    ) -> Result<WriteAccess, String> {
        self.catch_up().await.map_err(|error| error.message)?;
        let principal = context.connection.principal().to_string();
        let request = PeerRequest::WriteAccess { principal };
        let has_topic = self.host.node.image().topics.by_name(SCHEMAS_TOPIC).is_some();
        let body = if has_topic {
            self.call_leader(SCHEMAS_TOPIC, 0, request).await.map_err(|error| error.to_string())?
        } else {
            self.serve_peer(request).await?
        };
        let mut access: WriteAccess =
            serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        let denied = |resource: Resource<'_>| -> Vec<i8> {
            self.as_caller(context, |caller| {
                let is_denied = |it: &Operation| !(caller.allows)(*it, resource, Purpose::Filter);
                OPERATIONS.into_iter().filter(is_denied).map(|it| it as i8).collect()
            })
        };
        access.denied_on_cluster = denied(Resource::Cluster);
        let _turn = self.readers.acquire(context.connection.principal().clone()).await;
        blocking::allow(|| {
            for topic in topics {
                let operations = denied(Resource::Topic(&topic));
                access.denied_on_topics.insert(topic, operations);
            }
        });
        Ok(access)
    }

    /// Returns the part of the access that only the leader of `_schemas` knows.
    pub(super) async fn leader_access(
        self: &Arc<Self>,
        principal: String,
    ) -> Result<WriteAccess, Unavailable> {
        self.catch_up().await.map_err(|error| error.message)?;
        let has_topic = self.host.node.image().topics.by_name(SCHEMAS_TOPIC).is_some();
        let partition = has_topic.then(|| self.partition()).transpose()?;
        let rejection = self.rejection(partition.as_ref()).await?;
        let store = self.store();
        let limits = self.limits();
        let used = store.size_of_owner(&principal);
        Ok(WriteAccess {
            principal,
            rejection,
            free_bytes: limits.max_bytes.saturating_sub(store.size()),
            free_principal_bytes: limits.max_principal_bytes.saturating_sub(used),
            max_batch_bytes: limits.max_batch_bytes,
            ..WriteAccess::default()
        })
    }
}
