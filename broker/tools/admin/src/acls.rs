//! Lists, creates and deletes ACLs, and explains authorization decisions.

mod authorizer;
mod explain;

use std::sync::Arc;

use broker_client::access;
pub use broker_client::access::any_acl as any;
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use controller::acl::{
    ALLOW, ANY, AclBinding, AclBindingFilter, DENY, LITERAL, OPERATIONS, PREFIXED, RESOURCE_TYPES,
    code_name,
};
use protocol_codec::messages::create_acls::AclCreation;
use protocol_codec::messages::delete_acls::DeleteAclsFilter;
use protocol_codec::messages::{create_acls, delete_acls};
use serde::{Deserialize, Serialize};

pub use self::authorizer::{authorizer_state, belongs_to_registry};
pub use self::explain::{AccessCheck, AuthorizerState, explain};

/// An ACL with names instead of protocol codes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acl {
    pub principal: String,
    /// `false` for a deny entry, which overrides any allow entry.
    #[serde(rename = "allow")]
    pub allows: bool,
    /// `Read`, `DescribeConfigs`, `All`.
    pub operation: String,
    /// `topic`, `group`, `transactional_id`, `cluster`.
    pub resource: String,
    pub name: String,
    /// Whether `name` is a prefix pattern.
    #[serde(rename = "prefixed")]
    pub is_prefixed: bool,
    pub host: String,
}

impl From<&AclBinding> for Acl {
    fn from(acl: &AclBinding) -> Self {
        Self {
            principal: acl.principal.to_string(),
            allows: acl.permission_type == ALLOW,
            operation: operation_name(acl.operation),
            resource: code_name(RESOURCE_TYPES, acl.resource_type).to_lowercase(),
            name: acl.resource_name.to_string(),
            is_prefixed: acl.pattern_type == PREFIXED,
            host: acl.host.to_string(),
        }
    }
}

impl Acl {
    /// Converts the names to protocol codes.
    ///
    /// # Errors
    /// A message if the operation or the resource type is unknown, or is `Any`, which only filters may use.
    pub fn binding(&self) -> Result<AclBinding, String> {
        let code = |names: &[&str], label: &str, name: &str| {
            let code = code_of(names, name).filter(|code| *code > ANY);
            // The first two names of each table are UNKNOWN and ANY.
            let valid = || names.get(2..).unwrap_or_default().join(", ");
            code.ok_or_else(|| format!("{name} is not an ACL {label}; expected one of {}", valid()))
        };
        Ok(AclBinding {
            resource_type: code(RESOURCE_TYPES, "resource type", &self.resource)?,
            resource_name: self.name.as_str().into(),
            pattern_type: if self.is_prefixed { PREFIXED } else { LITERAL },
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: code(OPERATIONS, "operation", &self.operation)?,
            permission_type: if self.allows { ALLOW } else { DENY },
        })
    }
}

/// Returns Kafka's code for `name`, which is its index in a table such as [`OPERATIONS`]. Ignores case and underscores.
pub fn code_of(names: &[&str], name: &str) -> Option<i8> {
    let plain = |text: &str| text.replace('_', "").to_lowercase();
    let index = names.iter().position(|candidate| plain(candidate) == plain(name.trim()))?;
    i8::try_from(index).ok()
}

/// Returns the operations that a producer, a consumer or both need on a resource type, as `kafka-acls.sh` grants them.
pub fn role_operations(resource_type: i8, producer: bool, consumer: bool) -> Vec<&'static str> {
    let (to_produce, to_consume): (&[&str], &[&str]) =
        match code_name(RESOURCE_TYPES, resource_type) {
            "TOPIC" => (&["Write", "Describe", "Create"], &["Read", "Describe"]),
            "GROUP" => (&[], &["Read"]),
            "TRANSACTIONAL_ID" => (&["Write", "Describe"], &[]),
            _ => (&[], &[]),
        };
    let to_produce = to_produce.iter().filter(|_| producer);
    to_produce.chain(to_consume.iter().filter(|_| consumer)).copied().collect()
}

/// Returns an operation's name as Kafka's tools print it, such as `DescribeConfigs`.
pub fn operation_name(code: i8) -> String {
    let pascal = |part: &str| {
        let (first, rest) = part.split_at(part.len().min(1));
        first.to_owned() + &rest.to_lowercase()
    };
    code_name(OPERATIONS, code).split('_').map(pascal).collect()
}

/// Returns a filter that matches exactly `acl`.
pub fn exactly(acl: &AclBinding) -> AclBindingFilter {
    AclBindingFilter {
        resource_type: acl.resource_type,
        resource_name: Some(acl.resource_name.clone()),
        pattern_type: acl.pattern_type,
        principal: Some(acl.principal.clone()),
        host: Some(acl.host.clone()),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

/// Returns the ACLs that match `filter`.
///
/// # Errors
/// The DescribeAcls request failed.
pub async fn find(
    cluster: &Cluster,
    filter: &AclBindingFilter,
) -> Result<Vec<AclBinding>, ClusterError> {
    cluster.retry(|| access::acls(cluster, filter)).await
}

/// Creates ACLs. Existing ones are unchanged.
///
/// # Errors
/// The first rejection. Other ACLs may have been created.
pub async fn add(cluster: &Cluster, acls: &[AclBinding]) -> Result<(), ClusterError> {
    let creation = |acl: &AclBinding| AclCreation {
        resource_type: acl.resource_type,
        resource_name: (&*acl.resource_name).into(),
        resource_pattern_type: acl.pattern_type,
        principal: (&*acl.principal).into(),
        host: (&*acl.host).into(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    };
    let request = create_acls::Request { creations: acls.iter().map(creation).collect() };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        let mut all = response.results.iter();
        all.try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
    };
    cluster.retry(attempt).await
}

/// Deletes all ACLs that match any of `filters`.
///
/// # Errors
/// The first rejection. Other ACLs may have been deleted.
pub async fn remove(cluster: &Cluster, filters: &[AclBindingFilter]) -> Result<(), ClusterError> {
    let text = |text: &Option<Arc<str>>| text.as_deref().map(Into::into);
    let filter = |filter: &AclBindingFilter| DeleteAclsFilter {
        resource_type_filter: filter.resource_type,
        resource_name_filter: text(&filter.resource_name),
        pattern_type_filter: filter.pattern_type,
        principal_filter: text(&filter.principal),
        host_filter: text(&filter.host),
        operation: filter.operation,
        permission_type: filter.permission_type,
    };
    let request = delete_acls::Request { filters: filters.iter().map(filter).collect() };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        let mut all = response.filter_results.iter();
        all.try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
    };
    cluster.retry(attempt).await
}
