//! Authenticates and authorizes the requests for `/metrics`, which names topics, groups and clients.
//!
//! A scraper sends its credentials with every request. The authenticator hashes a correct password only once, and the
//! audit log collapses repeated denials, so neither needs a session.

use std::sync::Arc;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker_config::BrokerConfig;
use broker_data_plane::broker::Broker;
use broker_http::{Connection, InProgress, access};
use broker_security::authenticator::http::HttpLoginError;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::{Operation, Resource};
use node_common::principal::Principal;
use protocol_codec::ApiKey;

use crate::caller::Caller;
use crate::user::ConsoleUsers;

/// The reason why a client gets no metrics.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScrapeError {
    #[error(
        "metrics require the password (Basic), the token (Bearer) or the client certificate of a user of a Kafka \
         listener at this address; to serve them to everyone, set barnabas.http.metrics.public=true"
    )]
    Unauthenticated,
    #[error("{0} needs the Describe permission on the cluster to read metrics; add an ACL")]
    Denied(Principal),
    #[error("this node has not loaded its users, ACLs or token keys yet; retry later")]
    NotLoaded,
    #[error("this user has too many requests in progress; retry later")]
    Overloaded,
}

impl IntoResponse for ScrapeError {
    fn into_response(self) -> Response {
        let body = format!("{self}\n");
        match self {
            Self::Unauthenticated => {
                let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"metrics\"")];
                (StatusCode::UNAUTHORIZED, challenge, body).into_response()
            }
            Self::Denied(_) => (StatusCode::FORBIDDEN, body).into_response(),
            Self::NotLoaded => (StatusCode::SERVICE_UNAVAILABLE, body).into_response(),
            Self::Overloaded => (StatusCode::TOO_MANY_REQUESTS, body).into_response(),
        }
    }
}

/// Returns whether the metrics are served without authentication.
pub(super) fn is_public(config: &BrokerConfig) -> bool {
    let is_open =
        || config.authorizer.is_none() && config.http.oidc.is_none() && access::is_open(config);
    config.http.has_public_metrics || is_open()
}

/// Checks that the caller may read the metrics. Returns its request, or `None` if the metrics are public.
pub(super) async fn admit(
    broker: &Broker,
    users: &ConsoleUsers,
    caller: &Caller,
    connection: &Connection,
) -> Result<Option<InProgress>, ScrapeError> {
    if is_public(&broker.config()) {
        return Ok(None);
    }
    let client = authenticate(broker, users, caller).await?;
    let principal = client.principal().clone();
    let internal = RequestContext::internal(ApiKey::DescribeCluster, 0);
    let context = RequestContext { connection: client, ..internal };
    // The ACLs may finish loading right after a denial, so this is read first.
    let has_acls = broker.authenticator().has_caught_up();
    if !broker.allows(&context, Operation::Describe, Resource::Cluster) {
        return Err(if has_acls { ScrapeError::Denied(principal) } else { ScrapeError::NotLoaded });
    }
    connection.begin(&principal.name).map(Some).ok_or(ScrapeError::Overloaded)
}

async fn authenticate(
    broker: &Broker,
    users: &ConsoleUsers,
    caller: &Caller,
) -> Result<Arc<ConnectionInfo>, ScrapeError> {
    let methods = users.methods(caller).await;
    let peer = (caller.address(), 0).into();
    if let Some(header) = caller.authorization().filter(|_| !methods.sasl.is_empty()) {
        let now_ms = broker.clock().wall_ms();
        let login = broker.authenticator().http_login(header, &methods.sasl, peer, now_ms).await;
        return login.map_err(|error| match error {
            HttpLoginError::Invalid => ScrapeError::Unauthenticated,
            HttpLoginError::Transient => ScrapeError::NotLoaded,
        });
    }
    let principal = methods.implicit.as_ref().ok_or(ScrapeError::Unauthenticated)?.principal();
    // With single sign-on, the port may be reachable from networks that the open Kafka listeners are not.
    if broker.config().http.oidc.is_some() && *principal == Principal::anonymous() {
        return Err(ScrapeError::Unauthenticated);
    }
    // ACLs must see the address of the client, and not that of a trusted proxy.
    Ok(Arc::new(ConnectionInfo::assumed(0, "", peer, &principal.name, &[])))
}
