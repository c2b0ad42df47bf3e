//! The authorizer audit log, in Kafka's format and under the target `kafka.authorizer.logger`.
//!
//! Denied operations are logged at INFO, allowed ones at DEBUG, and checks that only filter a response at TRACE.
//! Repeated denials of one client are collapsed into one line with a count. Denials for known resources are counted
//! separately, so that requests for made-up names cannot hide them.

use std::fmt;

use controller::acl::{
    self, AclBinding, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES,
};
use node_common::logging::audit::TARGET;
use node_common::logging::repeats;

use super::{Decision, Operation, Purpose, Resource, ResourceType};
use crate::context::RequestContext;

/// The rule that determined an authorization decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchingRule<'a> {
    SuperUser,
    Acl(&'a AclBinding),
    DefaultAllow,
    DefaultDeny,
    /// The resource is internal, and the rule that would allow the operation does not name it.
    InternalResource,
    /// The ACLs are not loaded yet.
    NotReady,
}

impl MatchingRule<'_> {
    /// Returns the decision that this rule implies.
    pub fn decision(&self) -> Decision {
        match self {
            Self::SuperUser | Self::DefaultAllow => Decision::Allowed,
            Self::Acl(acl) if acl.permission_type == acl::ALLOW => Decision::Allowed,
            Self::Acl(_) | Self::DefaultDeny | Self::InternalResource | Self::NotReady => {
                Decision::Denied
            }
        }
    }
}

impl fmt::Display for MatchingRule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::DefaultAllow => f.write_str("DefaultAllow"),
            Self::DefaultDeny => f.write_str("DefaultDeny"),
            Self::InternalResource => f.write_str("InternalResourceNeedsNamedAcl"),
            Self::NotReady => f.write_str("AuthorizerNotReady"),
            Self::Acl(acl) => write!(f, "MatchingAcl(acl={})", Acl(acl)),
        }
    }
}

/// Displays an ACL in Kafka's format.
#[derive(Debug)]
pub(super) struct Acl<'a>(pub(super) &'a AclBinding);

impl fmt::Display for Acl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(acl) = self;
        write!(
            f,
            "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
             operation={}, permissionType={}]",
            acl::code_name(RESOURCE_TYPES, acl.resource_type),
            acl.resource_name,
            acl::code_name(PATTERN_TYPES, acl.pattern_type),
            acl.principal,
            acl.host,
            acl::code_name(OPERATIONS, acl.operation),
            acl::code_name(PERMISSION_TYPES, acl.permission_type),
        )
    }
}

/// One line of the audit log.
struct AuditLine<'a> {
    request: &'a RequestContext,
    operation: Operation,
    resource: Resource<'a>,
    rule: MatchingRule<'a>,
}

impl fmt::Display for AuditLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request, operation, resource, rule } = self;
        let connection = &request.connection;
        let decision = match rule.decision() {
            Decision::Allowed => "Allowed",
            Decision::Denied => "Denied",
        };
        write!(
            f,
            "Principal = {} is {decision} operation = {} from host = {} on resource = {}:LITERAL:{} \
             for request = {} with resourceRefCount = 1 based on rule {rule}",
            connection.principal(),
            acl::code_name(OPERATIONS, operation.code()),
            connection.peer.ip(),
            type_name(resource.kind()),
            resource.name(),
            request.api_key,
        )
    }
}

/// Returns the name of a resource type as in Kafka's logs and tools.
pub fn type_name(kind: ResourceType) -> &'static str {
    match kind {
        ResourceType::Topic => "Topic",
        ResourceType::Group => "Group",
        ResourceType::Cluster => "Cluster",
        ResourceType::TransactionalId => "TransactionalId",
        ResourceType::DelegationToken => "DelegationToken",
        ResourceType::User => "User",
    }
}

/// Logs a decision. `is_known` is called only for denials, and returns whether the resource exists or an ACL names it.
#[allow(clippy::if_same_then_else, reason = "repeated log lines are counted per call site")]
pub(super) fn log_decision(
    request: &RequestContext,
    operation: Operation,
    resource: Resource<'_>,
    purpose: Purpose,
    rule: MatchingRule<'_>,
    is_known: impl FnOnce() -> bool,
) {
    let line = AuditLine { request, operation, resource, rule };
    match (rule.decision(), purpose) {
        (Decision::Denied, Purpose::Act) => {
            let connection = &request.connection;
            let principal = connection.principal().clone();
            let host = connection.peer.ip();
            let client = repeats::Client { principal, host };
            repeats::for_client(client, || {
                if is_known() {
                    tracing::info!(target: TARGET, "{line}");
                } else {
                    tracing::info!(target: TARGET, "{line}");
                }
            });
        }
        (Decision::Allowed, Purpose::Act) => tracing::debug!(target: TARGET, "{line}"),
        (_, Purpose::Filter) => tracing::trace!(target: TARGET, "{line}"),
    }
}
