//! Serves the REST API over HTTP (`barnabas.registry.listeners`).

mod access;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use broker_client::json_api::registry::RestRequest;
use broker_config::listeners::HTTPS;
use broker_http::{Connection, ConnectionAddrs, Peer, guard};
use broker_replication::node::NodeContext;
use broker_security::authenticator::Authenticator;
use broker_security::context::RequestContext;
use broker_security::tls::NodeTls;
use bytes::Bytes;
use node_common::fair_pool::{Charge, FairPool};
use node_common::memory::defaults;
use node_common::principal::Principal;
use protocol_codec::ApiKey;

use self::access::Access;
use crate::error::{FORBIDDEN, RegistryError, TOO_LARGE};
use crate::rest::{self, CONTENT_TYPE, MAX_BODY_BYTES};
use crate::service::Registry;

/// The least that a request is charged, so that the short response to a change always fits.
const REQUEST_BYTES_MIN: usize = 4 << 10;

const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// A listener that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("barnabas.registry.listeners: cannot listen on {address}: {error}")]
pub struct ListenError {
    address: String,
    error: io::Error,
}

struct Server {
    registry: Arc<Registry>,
    node: Arc<NodeContext>,
    access: Access,
    /// The bytes of request bodies and of unsent responses.
    budget: FairPool<Principal>,
}

/// A response body that is charged until it has been sent.
struct ChargedBody {
    text: String,
    _charge: Charge<Principal>,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// Starts the configured listeners, and returns their URLs.
///
/// # Errors
/// An address cannot be bound.
pub async fn start(
    registry: Arc<Registry>,
    node: Arc<NodeContext>,
    authenticator: Arc<Authenticator>,
    tls: Arc<NodeTls>,
) -> Result<Vec<String>, ListenError> {
    let config = Arc::clone(&node.config());
    let mut urls = Vec::new();
    if config.registry.listeners.is_empty() {
        return Ok(urls);
    }
    let access = Access::new(&config, authenticator, tls.clone()).await;
    let budget = FairPool::new(defaults::REGISTRY_REQUESTS.bytes());
    let router: Router = Router::new().fallback(handle).with_state(Arc::new(Server {
        registry,
        node,
        access,
        budget,
    }));
    let has_sasl =
        config.listeners.bound.iter().any(|it| config.listeners.protocol(&it.name).has_sasl());
    for endpoint in &config.registry.listeners {
        let failed = |error| ListenError { address: endpoint.to_string().to_lowercase(), error };
        let no_tls =
            || failed(io::Error::other("listener.security.protocol.map disables TLS for HTTPS"));
        let tls = (endpoint.name == HTTPS)
            .then(|| tls.server(HTTPS).cloned().ok_or_else(no_tls))
            .transpose()?;
        let (listener, authority) =
            broker_http::bind(&endpoint.host, endpoint.port).await.map_err(failed)?;
        let url = format!("{}://{authority}", endpoint.name.to_lowercase());
        tracing::info!("The schema registry listens on {url}");
        if has_sasl && tls.is_none() && !endpoint.is_loopback() {
            tracing::warn!(
                "Clients send their passwords and tokens to {url} without encryption. Use https:// in \
                 barnabas.registry.listeners, or a TLS proxy"
            );
        }
        urls.push(url);
        tokio::spawn(broker_http::serve(listener, tls, router.clone()));
    }
    Ok(urls)
}

async fn handle(
    State(server): State<Arc<Server>>,
    Extension(addrs): Extension<ConnectionAddrs>,
    Extension(peer): Extension<Arc<Peer>>,
    Extension(http): Extension<Connection>,
    request: Request,
) -> Response {
    let (status, body) =
        server.execute(addrs, &peer, &http, request).await.unwrap_or_else(|error| {
            let response = rest::Response::from(error);
            (response.status, response.body.into())
        });
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    if status == StatusCode::UNAUTHORIZED {
        headers
            .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Barnabas\""));
    }
    response
}

impl Server {
    /// Returns the status and the body of the response. The body of the request is read only after authentication.
    async fn execute(
        &self,
        addrs: ConnectionAddrs,
        peer: &Peer,
        http: &Connection,
        request: Request,
    ) -> Result<(u16, Bytes), RegistryError> {
        let (head, body) = request.into_parts();
        // Other clients may use any name of the node, such as that of a load balancer.
        if may_be_web_page(&head.headers)
            && let Some(reason) = guard::rejection(&head.headers, &self.node.config())
        {
            return Err(RegistryError::new(FORBIDDEN, reason));
        }
        let credentials = head.headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes);
        let connection = self.access.authenticate(&self.node, addrs, peer, credentials).await?;
        let _request = http.begin(&connection.principal().to_string()).ok_or_else(overloaded)?;
        let bytes = broker_http::body_bytes(&body, MAX_BODY_BYTES)
            .ok_or_else(too_large)?
            .max(REQUEST_BYTES_MIN);
        let mut charge = self
            .budget
            .try_charge(connection.principal().clone(), bytes)
            .map_err(|_| overloaded())?;
        let client = head.headers.get("confluent-client-version").and_then(|it| it.to_str().ok());
        let request = RestRequest {
            method: head.method.as_str().to_owned(),
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            client: client.unwrap_or_default().to_owned(),
            body: read_text(body).await?,
        };
        if self.access.is_revoked(&self.node, &connection) {
            return Err(RegistryError::new(FORBIDDEN, "The user was deleted during the request."));
        }
        let context = RequestContext {
            api_key: ApiKey::Registry,
            api_version: 0,
            correlation_id: 0,
            client_id: None,
            connection,
            received: Instant::now(),
            response_bytes_max: usize::MAX,
        };
        let response = self.registry.handle(&context, request).await;
        let response_bytes = self.budget.capped(response.body.len());
        charge.check_growth(response_bytes.saturating_sub(bytes)).map_err(|_| overloaded())?;
        charge.set_amount(response_bytes);
        Ok((
            response.status,
            Bytes::from_owner(ChargedBody { text: response.body, _charge: charge }),
        ))
    }
}

fn may_be_web_page(headers: &HeaderMap) -> bool {
    // The `fetch` of Node.js resembles a browser, but a browser sends both or neither of these, and a page can set neither.
    let is_node = headers.contains_key("sec-fetch-mode") && !headers.contains_key("sec-fetch-site");
    headers.contains_key(header::ORIGIN) || (guard::is_browser(headers) && !is_node)
}

async fn read_text(body: Body) -> Result<String, RegistryError> {
    let bytes = tokio::time::timeout(BODY_TIMEOUT, broker_http::read_body(body, MAX_BODY_BYTES))
        .await
        .map_err(|_| {
            RegistryError::new(
                408,
                format!("The request body did not arrive within {BODY_TIMEOUT:?}."),
            )
        })?
        .map_err(|error| {
            RegistryError::new(400, format!("The request body cannot be read: {error}."))
        })?
        .ok_or_else(too_large)?;
    String::from_utf8(bytes)
        .map_err(|_| RegistryError::new(400, "The request body is not valid UTF-8."))
}

fn too_large() -> RegistryError {
    let message = format!(
        "The request body has more than {MAX_BODY_BYTES} bytes. Split the schema with references."
    );
    RegistryError::new(TOO_LARGE, message)
}

fn overloaded() -> RegistryError {
    RegistryError::new(429, "This user has too many requests or unread responses. Retry later.")
}
