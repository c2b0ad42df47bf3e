//! Authenticates console users and gives each a cluster client with that user's permissions.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{FromRef, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use broker_client::ClientConfig;
use broker_client::cluster::Cluster;
use broker_common::logging::repeats;
use broker_common::logging::repeats::Client;
use broker_common::principal::Principal;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_config::{BrokerConfig, OauthConfig, SaslIdentity};
use broker_security::oauth::jws::Jws;
use broker_server::broker::Broker;
use broker_transport::budget::MemoryBudget;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::sleep_until;

use super::connections::Ends;
use super::entrance::{self, Entrance, NoEntrance};
use super::error::ApiError;
use super::sessions::{Session, Sessions};

/// The memory budget for Kafka responses, shared by all console users.
const MEMORY: u64 = 64 << 20;

/// Every failed login takes this long, so that timing does not reveal which users exist.
const REFUSED_AFTER: Duration = Duration::from_secs(1);

/// Each login hashes a password and opens a Kafka connection for an unauthenticated client. Further logins wait.
const CONCURRENT_LOGINS_MAX: usize = 4;

/// The name of a failed login is shortened, so that truncation of the log line does not remove the reason.
const LOGGED_USER_CHARS_MAX: usize = 100;

/// The sessions and cluster clients of all console users.
#[derive(Debug)]
pub(super) struct Visitors {
    broker: Arc<Broker>,
    client: ClientConfig,
    /// Clients for anonymous access, keyed by the local address and whether the cluster had a single broker.
    open: Mutex<HashMap<(IpAddr, bool), Cluster>>,
    sessions: Sessions,
    logins: Semaphore,
}

/// An authenticated or anonymous console user.
#[derive(Clone, Debug)]
pub(super) struct Visitor {
    pub(super) cluster: Cluster,
    /// `None` if the console requires no login.
    pub(super) user: Option<String>,
}

/// The cluster client of a console user with write access.
#[derive(Clone, Debug)]
pub(super) struct Editor(pub(super) Cluster);

/// The login status of a client, which may be unauthenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Standing {
    login: Login,
    /// The login takes an OAuth token instead of a user name and password.
    by_token: bool,
    user: Option<String>,
    /// Whether the console allows changes. ACLs may still deny them.
    may_change: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Login {
    /// No login is required.
    None,
    Needed,
    /// No listener accepts a password or token.
    Impossible,
}

impl Visitors {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        let client = ClientConfig {
            client_id: "barnabas-page".into(),
            request_timeout: Duration::from_secs(15),
            lost_after: Duration::from_secs(3),
            start_time: Duration::ZERO,
            budget: MemoryBudget::new(MEMORY),
            ..ClientConfig::default()
        };
        let logins = Semaphore::new(CONCURRENT_LOGINS_MAX);
        Self { broker, client, open: Mutex::default(), sessions: Sessions::default(), logins }
    }

    pub(super) fn standing(&self, headers: &HeaderMap, ends: Ends) -> Standing {
        let user = self.session(headers, ends).map(|session| session.user);
        let entrance = Entrance::of(&self.broker.config());
        let login = match entrance {
            Entrance::Open(_) => Login::None,
            Entrance::Login(_) | Entrance::Token(_) => Login::Needed,
            Entrance::Closed => Login::Impossible,
        };
        let by_token = matches!(entrance, Entrance::Token(_));
        Standing { login, by_token, may_change: user.is_some() || self.all_may_change(), user }
    }

    /// Returns whether anonymous users may make changes.
    fn all_may_change(&self) -> bool {
        self.broker.config().http.takes_changes
    }

    fn session(&self, headers: &HeaderMap, ends: Ends) -> Option<Session> {
        let session = self.sessions.find(secret(headers, ends)?, Instant::now())?;
        // Brokers that joined later must present a verified certificate before they receive the password.
        (!session.was_alone || entrance::is_alone(&self.broker)).then_some(session)
    }

    /// Authenticates a request by its session cookie, or admits it anonymously if the node requires no login.
    pub(super) async fn admit(&self, headers: &HeaderMap, ends: Ends) -> Result<Visitor, ApiError> {
        if let Some(session) = self.session(headers, ends) {
            return Ok(Visitor { cluster: session.cluster, user: Some(session.user) });
        }
        let entrance = Entrance::of(&self.broker.config());
        let listener = match entrance {
            Entrance::Open(listener) => listener,
            Entrance::Login(_) | Entrance::Token(_) => {
                return Err(ApiError::new(StatusCode::UNAUTHORIZED, "login required"));
            }
            Entrance::Closed => {
                let why = "this node's Kafka listeners require client certificates, which the web \
                     console cannot present; add a SASL_SSL listener with SCRAM-SHA-512";
                return Err(ApiError::new(StatusCode::FORBIDDEN, why));
            }
        };
        // All of 127.0.0.0/8 reaches this node, and each address must not get its own connections.
        let here = ends.here.ip();
        let reached_at = if here.is_loopback() { Ipv4Addr::LOCALHOST.into() } else { here };
        let way = (reached_at, entrance::is_alone(&self.broker));
        let known = self.open.lock().get(&way).cloned();
        let cluster = match known {
            Some(cluster) => cluster,
            None => {
                let client = self.client.clone();
                let entered = entrance::enter(&self.broker, &listener, reached_at, None, client);
                let cluster = entered.await.map_err(|why| closed(&why, reached_at))?;
                self.open.lock().entry(way).or_insert(cluster).clone()
            }
        };
        Ok(Visitor { cluster, user: None })
    }

    /// Authenticates a user at the Kafka listener and returns the session cookie. For OAuth, `password` is the token,
    /// which also determines the user name.
    pub(super) async fn log_in(
        &self,
        ends: Ends,
        user: String,
        password: String,
    ) -> Result<String, ApiError> {
        let permit = self.logins.acquire().await;
        let refuse_at = tokio::time::Instant::now() + REFUSED_AFTER;
        let config = self.broker.config().clone();
        let (listener, mechanism) = match Entrance::of(&config) {
            Entrance::Login(listener) => {
                let image = self.broker.image();
                let mechanism = entrance::mechanism(&config, &image, &listener.name, &user);
                (listener, mechanism)
            }
            Entrance::Token(listener) => (listener, Some(SaslMechanism::OauthBearer)),
            Entrance::Open(_) | Entrance::Closed => {
                return Err(ApiError::new(
                    StatusCode::BAD_REQUEST,
                    "this node does not require a login",
                ));
            }
        };
        let Some(mechanism) = mechanism else {
            return Err(ApiError::new(
                StatusCode::BAD_REQUEST,
                "this node does not accept passwords",
            ));
        };
        let is_token = mechanism == SaslMechanism::OauthBearer;
        let shown = is_token.then(|| Jws::parse(&password).ok()).flatten();
        let life = shown.as_ref().and_then(|token| token.life(self.broker.clock().wall_ms()));
        let ends_at = life.and_then(|life| Instant::now().checked_add(life));
        let subject = subject_claim(&config, &listener.name);
        let named = shown.as_ref().and_then(|token| token.claims.get(subject)?.as_str());
        let user = named.map_or(user, str::to_owned);
        let was_alone = entrance::is_alone(&self.broker);
        let identity = SaslIdentity { mechanism, user: user.clone(), password, is_by_token: false };
        let reached_at = ends.here.ip();
        let client = self.client.clone();
        let entered =
            entrance::enter(&self.broker, &listener, reached_at, Some(identity), client).await;
        drop(permit);
        let host = ends.browser.ip();
        match entered {
            Ok(cluster) => {
                repeats::about(Client { principal: Principal::user(&user), host }, || {
                    tracing::info!(browser = %host, "{user:?} logged in to the web console");
                });
                let secret = self
                    .sessions
                    .begin(Session { user, cluster, was_alone, ends_at }, Instant::now());
                let only_encrypted = if ends.is_encrypted { "; Secure" } else { "" };
                Ok(format!("{}={secret}; HttpOnly; SameSite=Strict{only_encrypted}", cookie(ends)))
            }
            Err(why) => {
                let user: String = user.chars().take(LOGGED_USER_CHARS_MAX).collect();
                repeats::about(Client { principal: Principal::anonymous(), host }, || {
                    tracing::warn!(browser = %host, "Web console login failed for {user:?}: {why}");
                });
                sleep_until(refuse_at).await;
                let why =
                    format!("authentication failed for {user}; see this node's log for the reason");
                Err(ApiError::new(StatusCode::UNAUTHORIZED, why))
            }
        }
    }

    pub(super) fn log_out(&self, headers: &HeaderMap, ends: Ends) {
        if let Some(secret) = secret(headers, ends) {
            self.sessions.end(secret);
        }
    }
}

/// Returns the JWT claim that names the principal. Limits are per user, so the client must not choose the name.
fn subject_claim<'a>(config: &'a BrokerConfig, listener: &str) -> &'a str {
    let mut mechanisms =
        config.sasl.listener(listener).into_iter().flat_map(|sasl| &sasl.mechanisms);
    match mechanisms.find_map(|enabled| enabled.oauth.as_ref()) {
        Some(OauthConfig::Signed { rules, .. }) => &rules.sub_claim_name,
        Some(OauthConfig::Unsecured(_)) | None => "sub",
    }
}

/// Cookies are scoped to a host, not a port, so the name includes the port to keep nodes on one machine apart.
fn cookie(ends: Ends) -> String {
    format!("barnabas-{}", ends.here.port())
}

fn secret(headers: &HeaderMap, ends: Ends) -> Option<&str> {
    let name = cookie(ends);
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|cookies| cookies.split(';')).map(str::trim);
    pairs.find_map(|pair| pair.strip_prefix(name.as_str())?.strip_prefix('='))
}

fn closed(why: &NoEntrance, reached_at: IpAddr) -> ApiError {
    let hint = match why {
        NoEntrance::Cluster(_) if !reached_at.is_loopback() => {
            "; the web console only uses Kafka listeners that you can reach yourself: open it on \
             the broker's machine, or add a Kafka listener on this address"
        }
        _ => "",
    };
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{why}{hint}"))
}

impl<S: Send + Sync> FromRequestParts<S> for Visitor {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let missing =
            || ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the route has no authentication");
        parts.extensions.get().cloned().ok_or_else(missing)
    }
}

impl<S> FromRequestParts<S> for Editor
where
    Arc<Visitors>: FromRef<S>,
    S: Send + Sync,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let visitor = Visitor::from_request_parts(parts, state).await?;
        if visitor.user.is_none() && !Arc::<Visitors>::from_ref(state).all_may_change() {
            let why = "changes require a login unless barnabas.http.write=true";
            return Err(ApiError::new(StatusCode::FORBIDDEN, why));
        }
        Ok(Self(visitor.cluster))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Ends {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let missing = || ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "no connection");
        parts.extensions.get().copied().ok_or_else(missing)
    }
}
