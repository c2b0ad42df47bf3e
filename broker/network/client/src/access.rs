//! Reads the permissions, ACLs, SCRAM users and quotas of a cluster. No function retries its request.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_security::Operation;
use controller::acl::{ANY, AclBinding, AclBindingFilter};
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::describe_user_scram_credentials::{
    self, DescribeUserScramCredentialsResult, UserName,
};
use protocol_codec::messages::{describe_acls, describe_client_quotas};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, SendTo, check};

/// A quota entity: a name for each of `user`, `client-id` and `ip` that applies. `None` is the default entity.
pub type Entity = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Quota {
    pub entity: Entity,
    /// The values by Kafka's quota key, such as `producer_byte_rate`.
    pub values: BTreeMap<String, f64>,
}

/// Returns whether a set of authorized operations (KIP-430) has `operation`, or `None` if the broker has not reported it.
pub fn allows(operations: i32, operation: Operation) -> Option<bool> {
    (operations != i32::MIN).then_some(operations & (1 << operation.code()) != 0)
}

/// Returns a filter that matches every ACL.
pub fn any_acl() -> AclBindingFilter {
    AclBindingFilter {
        resource_type: ANY,
        pattern_type: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

/// Returns the ACLs that match `filter`.
///
/// # Errors
/// The DescribeAcls request fails. The code is `SECURITY_DISABLED` if the cluster has no authorizer.
pub async fn acls(
    cluster: &Cluster,
    filter: &AclBindingFilter,
) -> Result<Vec<AclBinding>, ClusterError> {
    let text = |text: &Option<Arc<str>>| text.as_deref().map(Into::into);
    let request = describe_acls::Request {
        resource_type_filter: filter.resource_type,
        resource_name_filter: text(&filter.resource_name),
        pattern_type_filter: filter.pattern_type,
        principal_filter: text(&filter.principal),
        host_filter: text(&filter.host),
        operation: filter.operation,
        permission_type: filter.permission_type,
    };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    let acls = response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| AclBinding {
            resource_type: resource.resource_type,
            resource_name: Arc::from(&*resource.resource_name),
            pattern_type: resource.pattern_type,
            principal: Arc::from(&*acl.principal),
            host: Arc::from(&*acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    });
    Ok(acls.collect())
}

/// Returns all users that have SCRAM credentials, or only the named one.
///
/// # Errors
/// The DescribeUserScramCredentials request fails.
pub async fn scram_users(
    cluster: &Cluster,
    name: Option<&str>,
) -> Result<Vec<DescribeUserScramCredentialsResult>, ClusterError> {
    let users = name.map(|name| vec![UserName { name: name.into() }]);
    let request = describe_user_scram_credentials::Request { users };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    // An unknown user is returned with a per-user error code.
    Ok(response.results.into_iter().filter(|entry| entry.error_code == 0).collect())
}

/// Returns the quotas that `request` selects. The default request selects all.
///
/// # Errors
/// The DescribeClientQuotas request fails.
pub async fn quotas(
    cluster: &Cluster,
    request: &describe_client_quotas::Request,
) -> Result<Vec<Quota>, ClusterError> {
    let response = cluster.send(SendTo::Any, request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    let quota = |item: describe_client_quotas::EntryData| {
        let name = |name: protocol_codec::StrBytes| name.to_string();
        let part = |part: describe_client_quotas::EntityData| {
            (part.entity_type.to_string(), part.entity_name.map(name))
        };
        let value = |item: describe_client_quotas::ValueData| (item.key.to_string(), item.value);
        Quota {
            entity: item.entity.into_iter().map(part).collect_btree(),
            values: item.values.into_iter().map(value).collect_btree(),
        }
    };
    Ok(response.entries.unwrap_or_default().into_iter().map(quota).collect())
}
