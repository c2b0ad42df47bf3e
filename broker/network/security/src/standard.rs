//! Kafka's StandardAuthorizer, which enforces the ACLs in the cluster metadata.
//!
//! Super users are always allowed. All other principals are denied until the metadata is loaded. DENY takes precedence
//! over ALLOW. Unlike in Kafka, some operations on internal topics and groups need an ACL that names them.

mod index;
mod internal;
mod pattern_map;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use broker_config::AuthorizerConfig;
use controller::MetadataImage;
use controller::image::security::AclsImage;
use controller::image::topics::TopicsImage;
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;

pub use index::{AclIndex, AclMatch, Requester};

use self::internal::{RequiredAcl, required_acl};
use super::audit::{self, MatchingRule};
use super::{Authorizer, CLUSTER_NAME, Decision, Operation, Purpose, Resource, ResourceType};
use crate::context::RequestContext;
use crate::metrics::AuthorizerMetrics;

/// The placeholder name that Kafka uses for a resource that no specific ACL matches.
const ANY_NAME: &str = "hardcode";

/// The ACL-based authorizer.
#[derive(Debug)]
pub struct StandardAuthorizer {
    exceptions: AuthorizerConfig,
    /// `None` until this node has caught up with the cluster metadata.
    loaded: ArcSwapOption<LoadedAcls>,
    /// For the audit log.
    topics: ArcSwap<TopicsImage>,
    has_registry: AtomicBool,
    metrics: AuthorizerMetrics,
}

/// The ACLs and their index.
#[derive(Debug, Default)]
struct LoadedAcls {
    acls: AclsImage,
    index: AclIndex,
}

/// Returns the deciding rule for the result of an ACL lookup.
pub fn matching_rule<'a>(exceptions: &AuthorizerConfig, found: AclMatch<'a>) -> MatchingRule<'a> {
    match found {
        AclMatch::Acl(acl) => MatchingRule::Acl(acl),
        AclMatch::NoAcl if exceptions.everyone_if_no_acl_found => MatchingRule::DefaultAllow,
        AclMatch::NoAcl | AclMatch::NoneAllows => MatchingRule::DefaultDeny,
    }
}

/// Returns the deciding rule for a client that is not a super user. `has_registry` is whether the schema registry is
/// enabled.
pub fn deciding_rule<'a>(
    exceptions: &AuthorizerConfig,
    index: &'a AclIndex,
    has_registry: bool,
    client: Requester<'_>,
    (operation, kind, name): (Operation, ResourceType, &str),
) -> MatchingRule<'a> {
    let rule = matching_rule(exceptions, index.find(client, operation, kind, name));
    let Some(required) = required_acl(operation, kind, name, has_registry) else { return rule };
    // A client that may alter the cluster could create the ACL itself.
    let alter = index.find(client, Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    let is_final = rule.decision() == Decision::Denied
        || matching_rule(exceptions, alter).decision() == Decision::Allowed
        || index.names(client, operation, kind, name)
        || (required == RequiredAcl::NamedOrAllTopics && index.covers_all(client, operation, kind));
    if is_final { rule } else { MatchingRule::InternalResource }
}

/// Returns whether the client may perform `operation` on at least one resource of a type.
pub fn allow_any(
    exceptions: &AuthorizerConfig,
    index: &AclIndex,
    client: Requester<'_>,
    operation: Operation,
    kind: ResourceType,
) -> bool {
    let default_rule = matching_rule(exceptions, index.find(client, operation, kind, ANY_NAME));
    default_rule.decision() == Decision::Allowed || index.allows_any(client, operation, kind)
}

impl StandardAuthorizer {
    /// Creates an authorizer that allows only super users until it receives metadata.
    pub fn new(exceptions: AuthorizerConfig) -> Self {
        let metrics = AuthorizerMetrics::new(Instant::now());
        Self {
            exceptions,
            loaded: ArcSwapOption::empty(),
            topics: ArcSwap::default(),
            has_registry: AtomicBool::new(false),
            metrics,
        }
    }

    fn is_super(&self, principal: &Principal) -> bool {
        // Most clusters have only one or two super users.
        self.exceptions.super_users.contains(principal)
    }
}

impl Authorizer for StandardAuthorizer {
    fn authorize(
        &self,
        request: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        purpose: Purpose,
    ) -> Decision {
        let groups = request.connection.groups();
        let client = client(request, &groups);
        let loaded = self.loaded.load();
        let rule = match loaded.as_deref() {
            _ if self.is_super(client.principal) => MatchingRule::SuperUser,
            Some(loaded) => {
                let has_registry = self.has_registry.load(Ordering::Relaxed);
                let action = (operation, resource.kind(), resource.name());
                deciding_rule(&self.exceptions, &loaded.index, has_registry, client, action)
            }
            None => MatchingRule::NotReady,
        };
        let is_known = || {
            let kind = resource.kind();
            let name = resource.name();
            let exists = kind == ResourceType::Topic && self.topics.load().by_name(name).is_some();
            exists || loaded.as_deref().is_some_and(|loaded| loaded.index.has_literal(kind, name))
        };
        audit::log_decision(request, operation, resource, purpose, rule, is_known);
        let decision = rule.decision();
        self.metrics.record(decision == Decision::Allowed);
        decision
    }

    fn authorize_any(
        &self,
        request: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> Decision {
        let groups = request.connection.groups();
        let client = client(request, &groups);
        if self.is_super(client.principal) {
            return Decision::Allowed;
        }
        let loaded = self.loaded.load();
        let Some(index) = loaded.as_deref().map(|loaded| &loaded.index) else {
            return Decision::Denied;
        };
        if allow_any(&self.exceptions, index, client, operation, kind) {
            Decision::Allowed
        } else {
            Decision::Denied
        }
    }

    fn on_metadata_update(&self, image: &MetadataImage) {
        self.topics.store(Arc::new(image.topics.clone()));
        self.has_registry.store(image.has_registry(), Ordering::Relaxed);
        let before = self.loaded.load_full();
        if before.as_ref().is_none_or(|before| before.acls != image.acls) {
            let before = before.unwrap_or_default();
            let index = before.index.updated(&before.acls, &image.acls);
            self.loaded.store(Some(Arc::new(LoadedAcls { acls: image.acls.clone(), index })));
        }
    }

    fn collect(&self, now: Instant, out: &mut Exposition) {
        let acls = self.loaded.load().as_ref().map_or(0, |loaded| loaded.acls.count());
        self.metrics.collect(now, acls, out);
    }
}

fn client<'a>(request: &'a RequestContext, groups: &'a [Principal]) -> Requester<'a> {
    let connection = &request.connection;
    Requester { principal: connection.principal(), groups, address: connection.peer.ip() }
}
