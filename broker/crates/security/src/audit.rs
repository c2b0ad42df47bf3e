//! The audit log: who was allowed or denied what, in Kafka's words, under the target
//! `kafka.authorizer.logger`.
//!
//! A denial of what a client has asked for is said at INFO, what is allowed at DEBUG, and what only
//! decides what an answer shows at TRACE. Denials of a client that repeat are one line and a count; those
//! of what the cluster knows are counted by themselves, or made-up names would hide them.

use std::fmt;

use broker_common::logging::audit::TARGET;
use broker_common::logging::repeats;
use controller::acl::{
    self, AclBinding, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES,
};

use super::{Decision, Operation, Purpose, Resource, ResourceType};
use crate::context::RequestContext;

/// What has decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule<'a> {
    SuperUser,
    Acl(&'a AclBinding),
    DefaultAllow,
    DefaultDeny,
    /// The entries are not known yet.
    NotReady,
}

impl Rule<'_> {
    pub fn decision(&self) -> Decision {
        match self {
            Self::SuperUser | Self::DefaultAllow => Decision::Allowed,
            Self::Acl(acl) if acl.permission_type == acl::ALLOW => Decision::Allowed,
            Self::Acl(_) | Self::DefaultDeny | Self::NotReady => Decision::Denied,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::DefaultAllow => f.write_str("DefaultAllow"),
            Self::DefaultDeny => f.write_str("DefaultDeny"),
            Self::NotReady => f.write_str("AuthorizerNotReady"),
            Self::Acl(acl) => write!(f, "MatchingAcl(acl={})", Acl(acl)),
        }
    }
}

/// An entry in Kafka's words.
#[derive(Debug)]
pub(super) struct Acl<'a>(pub(super) &'a AclBinding);

impl fmt::Display for Acl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(acl) = self;
        write!(
            f,
            "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
             operation={}, permissionType={}]",
            acl::word(RESOURCE_TYPES, acl.resource_type),
            acl.resource_name,
            acl::word(PATTERN_TYPES, acl.pattern_type),
            acl.principal,
            acl.host,
            acl::word(OPERATIONS, acl.operation),
            acl::word(PERMISSION_TYPES, acl.permission_type),
        )
    }
}

/// One line of the audit log.
struct Line<'a> {
    request: &'a RequestContext,
    operation: Operation,
    resource: Resource<'a>,
    rule: Rule<'a>,
}

impl fmt::Display for Line<'_> {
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
            acl::word(OPERATIONS, operation.code()),
            connection.peer.ip(),
            type_name(resource.kind()),
            resource.name(),
            request.api_key,
        )
    }
}

/// As Kafka writes it in its logs and tools.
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

/// Writes down what was decided. `is_known`, asked about what is denied: the cluster has such a resource, or an ACL
/// names it.
#[allow(clippy::if_same_then_else, reason = "repeated log lines are counted per call site")]
pub(super) fn note(
    request: &RequestContext,
    operation: Operation,
    resource: Resource<'_>,
    purpose: Purpose,
    rule: Rule<'_>,
    is_known: impl FnOnce() -> bool,
) {
    let line = Line { request, operation, resource, rule };
    match (rule.decision(), purpose) {
        (Decision::Denied, Purpose::Act) => {
            let connection = &request.connection;
            let (principal, host) = (connection.principal().clone(), connection.peer.ip());
            let client = repeats::Client { principal, host };
            repeats::about(client, || {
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
