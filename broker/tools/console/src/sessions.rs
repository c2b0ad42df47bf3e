//! Web console sessions. The node that has authenticated a user holds the session, and the other nodes query it.
//!
//! The ID of a session is `NODE.SECRET`.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use broker_client::json_api::console::{ConsoleAction, Identity};
use broker_client::json_api::decode_response;
use broker_data_plane::SessionStore;
use broker_data_plane::broker::Broker;
use broker_replication::inter_broker::client_on;
use broker_replication::node::Link;
use controller::BoxFuture;
use node_common::salt;
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use protocol_codec::messages::console::Response;
use tokio::time::timeout;

use super::assume;
use super::error::ApiError;
use super::per_user::PerUser;

/// A session expires after this time without requests.
const IDLE_TIMEOUT: Duration = Duration::from_secs(12 * 3600);

/// How long a node caches the response of a session's holder, and so how long it may accept a session that has ended.
const CACHE_TIME: Duration = Duration::from_secs(1);

/// How long a request waits for a [`Credential`]. Other nodes wait twice as long for the holder.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(5);

/// The requests of another node are processed in order. After a timeout, credentials therefore get only
/// [`STALLED_TIMEOUT`] for this long, so that an unresponsive identity provider does not block the other sessions.
const STALL_TIME: Duration = Duration::from_secs(30);
const STALLED_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a node waits for a fenced holder. It may be frozen, and the login page appears only after this time.
const FENCED_TIMEOUT: Duration = Duration::from_secs(1);

const SECRET_BYTES_MAX: usize = 64;

/// The basis of a session, such as a password or a token.
pub(super) trait Credential: fmt::Debug + Send + Sync {
    /// Returns the current identity. An error with status 401 ends the session, and other errors are transient. Calls
    /// can overlap and can be cancelled.
    fn identity(self: Arc<Self>) -> BoxFuture<Result<Identity, ApiError>>;
}

#[derive(Debug)]
pub(super) struct Sessions {
    broker: Arc<Broker>,
    /// The sessions of this node, by secret.
    held: PerUser<String, Arc<dyn Credential>>,
    /// The sessions of other nodes by ID, with the time at which they were valid.
    cached: Mutex<HashMap<String, (Instant, Identity)>>,
    /// When a credential last exceeded [`VERIFY_TIMEOUT`].
    stalled_at: Mutex<Option<Instant>>,
}

impl Sessions {
    /// Creates the sessions of a node, and makes them available to the other nodes.
    pub(super) fn new(broker: Arc<Broker>) -> Arc<Self> {
        let sessions = Arc::new(Self {
            broker,
            held: PerUser::new(IDLE_TIMEOUT),
            cached: Mutex::default(),
            stalled_at: Mutex::default(),
        });
        let store: Weak<dyn SessionStore> = Arc::<Self>::downgrade(&sessions);
        sessions.broker.net().console.sessions.get_or_init(|| store);
        sessions
    }

    /// Starts a session and returns its ID.
    pub(super) fn start(&self, user: &str, credential: Arc<dyn Credential>) -> String {
        let secret = salt::random();
        self.held.insert(secret.clone(), user, credential, Instant::now());
        format!("{}.{secret}", self.broker.node_id())
    }

    /// Returns `None` if the session has ended or its holder is unreachable, because a new login helps in both cases.
    pub(super) async fn find(self: &Arc<Self>, id: &str) -> Result<Option<Identity>, ApiError> {
        let Some((holder, secret)) = parse(id) else { return Ok(None) };
        if holder == self.broker.node_id() {
            return self.clone().resolve(secret).await.map_err(unavailable);
        }
        let now = Instant::now();
        self.cached.lock().retain(|_, (at, _)| now.saturating_duration_since(*at) < CACHE_TIME);
        let cached = self.cached.lock().get(id).cloned();
        if let Some((_, identity)) = cached {
            return Ok(Some(identity));
        }
        let Some(response) = self.call_holder(holder, ConsoleAction::Resolve { secret }).await
        else {
            return Ok(None);
        };
        let identity: Option<Identity> =
            decode_response(&response).map_err(|error| unavailable(error.to_string()))?;
        if let Some(identity) = &identity {
            self.cached.lock().insert(id.to_owned(), (now, identity.clone()));
        }
        Ok(identity)
    }

    /// Ends a session of any node.
    pub(super) async fn log_out(&self, id: &str) -> Result<(), ApiError> {
        let Some((holder, secret)) = parse(id) else { return Ok(()) };
        if holder == self.broker.node_id() {
            self.end(&secret);
            return Ok(());
        }
        let response = self.call_holder(holder, ConsoleAction::End { secret }).await;
        self.cached.lock().remove(id);
        match response {
            Some(response) if response.error_code == 0 => Ok(()),
            _ => Err(unavailable(format!(
                "node {holder} holds the session and did not confirm its end; the cookie was deleted"
            ))),
        }
    }

    async fn call_holder(&self, holder: BrokerId, action: ConsoleAction) -> Option<Response> {
        let client = client_on(self.broker.node(), holder, Link::Console)?;
        let request = assume::request(&self.broker, action);
        let is_fenced = self.broker.image().brokers.get(holder)?.fenced;
        let limit = if is_fenced { FENCED_TIMEOUT } else { 2 * VERIFY_TIMEOUT };
        timeout(limit, client.call(0, &request)).await.ok()?.ok()
    }
}

impl SessionStore for Sessions {
    fn resolve(self: Arc<Self>, secret: String) -> BoxFuture<Result<Option<Identity>, String>> {
        Box::pin(async move {
            let Some(credential) = self.held.get(&secret, Instant::now()) else { return Ok(None) };
            let is_stalled = self.stalled_at.lock().is_some_and(|at| at.elapsed() < STALL_TIME);
            let limit = if is_stalled { STALLED_TIMEOUT } else { VERIFY_TIMEOUT };
            match timeout(limit, credential.identity()).await {
                Ok(Ok(identity)) => Ok(Some(identity)),
                Ok(Err(error)) if error.status() == StatusCode::UNAUTHORIZED => {
                    self.end(&secret);
                    Ok(None)
                }
                Ok(Err(error)) => Err(error.message().to_owned()),
                Err(_) => {
                    if !is_stalled {
                        *self.stalled_at.lock() = Some(Instant::now());
                    }
                    Err("the identity provider has not renewed the session yet".to_owned())
                }
            }
        })
    }

    fn end(&self, secret: &str) {
        self.held.remove(&secret.to_owned());
    }
}

fn parse(id: &str) -> Option<(BrokerId, String)> {
    let (holder, secret) =
        id.split_once('.').filter(|(_, secret)| secret.len() <= SECRET_BYTES_MAX)?;
    Some((BrokerId(holder.parse().ok()?), secret.to_owned()))
}

fn unavailable(reason: String) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
}
