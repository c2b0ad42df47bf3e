//! Kafka's StandardAuthorizer, which enforces the ACLs in the cluster metadata.
//!
//! Super users are always allowed. All other principals are denied until the metadata is loaded. DENY takes precedence
//! over ALLOW.

mod by_name;
mod index;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use broker_common::principal::Principal;
use broker_common::prometheus::exposition::Exposition;
use broker_config::Exceptions;
use controller::MetadataImage;
use controller::image::security::AclsImage;
use controller::image::topics::TopicsImage;

pub use index::{AclIndex, Client, Found};

use super::audit::{self, Rule};
use super::{Authorizer, Decision, Operation, Purpose, Resource, ResourceType};
use crate::context::RequestContext;
use crate::metrics::AuthorizerMetrics;

/// The placeholder name that Kafka uses for a resource that no specific ACL matches.
const ANY_NAME: &str = "hardcode";

/// The ACL-based authorizer.
#[derive(Debug)]
pub struct StandardAuthorizer {
    exceptions: Exceptions,
    /// `None` until this node has caught up with the cluster metadata.
    known: ArcSwapOption<Known>,
    /// For the audit log.
    topics: ArcSwap<TopicsImage>,
    metrics: AuthorizerMetrics,
}

/// The ACLs and their index.
#[derive(Debug, Default)]
struct Known {
    acls: AclsImage,
    index: AclIndex,
}

/// Returns the deciding rule for the result of an ACL lookup.
pub fn judge<'a>(exceptions: &Exceptions, found: Found<'a>) -> Rule<'a> {
    match found {
        Found::Acl(acl) => Rule::Acl(acl),
        Found::NoAcl if exceptions.everyone_if_no_acl_found => Rule::DefaultAllow,
        Found::NoAcl | Found::NoneAllows => Rule::DefaultDeny,
    }
}

/// Returns whether the client may perform `operation` on at least one resource of a type.
pub fn allow_any(
    exceptions: &Exceptions,
    index: &AclIndex,
    client: Client<'_>,
    operation: Operation,
    kind: ResourceType,
) -> bool {
    let of_others = judge(exceptions, index.find(client, operation, kind, ANY_NAME));
    of_others.decision() == Decision::Allowed || index.allows_any(client, operation, kind)
}

impl StandardAuthorizer {
    /// Creates an authorizer that allows only super users until it receives metadata.
    pub fn new(exceptions: Exceptions) -> Self {
        let metrics = AuthorizerMetrics::new(Instant::now());
        Self { exceptions, known: ArcSwapOption::empty(), topics: ArcSwap::default(), metrics }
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
        let client = client(request);
        let known = self.known.load();
        let rule = match known.as_deref() {
            _ if self.is_super(client.principal) => Rule::SuperUser,
            Some(known) => {
                let (kind, name) = (resource.kind(), resource.name());
                judge(&self.exceptions, known.index.find(client, operation, kind, name))
            }
            None => Rule::NotReady,
        };
        let is_known = || {
            let (kind, name) = (resource.kind(), resource.name());
            let is_there =
                kind == ResourceType::Topic && self.topics.load().by_name(name).is_some();
            is_there || known.as_deref().is_some_and(|known| known.index.names(kind, name))
        };
        audit::note(request, operation, resource, purpose, rule, is_known);
        let decision = rule.decision();
        self.metrics.note(decision == Decision::Allowed);
        decision
    }

    fn authorize_any(
        &self,
        request: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> Decision {
        let client = client(request);
        if self.is_super(client.principal) {
            return Decision::Allowed;
        }
        let known = self.known.load();
        let Some(index) = known.as_deref().map(|known| &known.index) else {
            return Decision::Denied;
        };
        if allow_any(&self.exceptions, index, client, operation, kind) {
            Decision::Allowed
        } else {
            Decision::Denied
        }
    }

    fn follow(&self, image: &MetadataImage) {
        self.topics.store(Arc::new(image.topics.clone()));
        let before = self.known.load_full();
        if before.as_ref().is_none_or(|before| before.acls != image.acls) {
            let before = before.unwrap_or_default();
            let index = before.index.following(&before.acls, &image.acls);
            self.known.store(Some(Arc::new(Known { acls: image.acls.clone(), index })));
        }
    }

    fn collect(&self, now: Instant, out: &mut Exposition) {
        let acls = self.known.load().as_ref().map_or(0, |known| known.acls.iter().count());
        self.metrics.collect(now, acls, out);
    }
}

fn client(request: &RequestContext) -> Client<'_> {
    let connection = &request.connection;
    Client { principal: connection.principal(), address: connection.peer.ip() }
}
