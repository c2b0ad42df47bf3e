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
use broker_http::ConnectionAddrs;
use broker_security::oauth::claims::strimzi_username;
use broker_security::oauth::jwt::Jwt;
use broker_server::broker::{Broker, CONSOLE_CLIENT_ID};
use broker_transport::budget::MemoryBudget;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::sleep_until;

use super::auth::{self, AuthMode, ConsoleConnectError};
use super::error::ApiError;
use super::sessions::{ConsoleSession, Sessions};

/// The memory budget for Kafka responses, shared by all console users.
const RESPONSE_MEMORY_BYTES: u64 = 64 << 20;

/// Every failed login takes this long, so that timing does not reveal which users exist.
const FAILED_LOGIN_DELAY: Duration = Duration::from_secs(1);

/// Each login hashes a password and opens a Kafka connection for an unauthenticated client. Further logins wait.
const CONCURRENT_LOGINS_MAX: usize = 4;

/// The name of a failed login is shortened, so that truncation of the log line does not remove the reason.
const LOGGED_USER_CHARS_MAX: usize = 100;

/// The sessions and cluster clients of all console users.
#[derive(Debug)]
pub(super) struct ConsoleUsers {
    broker: Arc<Broker>,
    client: ClientConfig,
    /// Clients for anonymous access, keyed by the local address and whether the cluster had a single broker.
    anonymous: Mutex<HashMap<(IpAddr, bool), Cluster>>,
    sessions: Sessions,
    logins: Semaphore,
}

/// An authenticated or anonymous console user.
#[derive(Clone, Debug)]
pub(super) struct ConsoleUser {
    pub(super) cluster: Cluster,
    /// `None` if the console requires no login.
    pub(super) user: Option<String>,
}

/// The cluster client of a console user with write access.
#[derive(Clone, Debug)]
pub(super) struct Editor(pub(super) Cluster);

/// The login status of a client, which may be unauthenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct LoginStatus {
    login: LoginRequirement,
    /// The login takes an OAuth token instead of a user name and password.
    token_auth: bool,
    user: Option<String>,
    /// Whether the console allows changes. ACLs may still deny them.
    writable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum LoginRequirement {
    /// No login is required.
    None,
    Required,
    /// No listener accepts a password or token.
    Unavailable,
}

impl ConsoleUsers {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        let client = ClientConfig {
            client_id: CONSOLE_CLIENT_ID.into(),
            request_timeout: Duration::from_secs(15),
            lost_after: Duration::from_secs(3),
            startup_grace: Duration::ZERO,
            budget: MemoryBudget::new(RESPONSE_MEMORY_BYTES),
            ..ClientConfig::default()
        };
        let logins = Semaphore::new(CONCURRENT_LOGINS_MAX);
        Self { broker, client, anonymous: Mutex::default(), sessions: Sessions::default(), logins }
    }

    pub(super) fn login_status(&self, headers: &HeaderMap, addrs: ConnectionAddrs) -> LoginStatus {
        let user = self.session(headers, addrs).map(|session| session.user);
        let mode = AuthMode::of(&self.broker.config());
        let login = match mode {
            AuthMode::Open(_) => LoginRequirement::None,
            AuthMode::Login(_) | AuthMode::Token(_) => LoginRequirement::Required,
            AuthMode::Closed => LoginRequirement::Unavailable,
        };
        let token_auth = matches!(mode, AuthMode::Token(_));
        LoginStatus {
            login,
            token_auth,
            writable: user.is_some() || self.allows_anonymous_writes(),
            user,
        }
    }

    /// Returns whether anonymous users may make changes.
    fn allows_anonymous_writes(&self) -> bool {
        self.broker.config().http.allows_changes
    }

    fn session(&self, headers: &HeaderMap, addrs: ConnectionAddrs) -> Option<ConsoleSession> {
        let session = self.sessions.find(secret(headers, addrs)?, Instant::now())?;
        // Brokers that joined later must present a verified certificate before they receive the password.
        (!session.was_single_broker || auth::is_single_broker(&self.broker)).then_some(session)
    }

    /// Authenticates a request by its session cookie, or admits it anonymously if the node requires no login.
    pub(super) async fn admit(
        &self,
        headers: &HeaderMap,
        addrs: ConnectionAddrs,
    ) -> Result<ConsoleUser, ApiError> {
        if let Some(session) = self.session(headers, addrs) {
            return Ok(ConsoleUser { cluster: session.cluster, user: Some(session.user) });
        }
        let mode = AuthMode::of(&self.broker.config());
        let listener = match mode {
            AuthMode::Open(listener) => {
                auth::reachable(&self.broker.config(), listener, addrs.local.ip())
            }
            AuthMode::Login(_) | AuthMode::Token(_) => {
                return Err(ApiError::new(StatusCode::UNAUTHORIZED, "login required"));
            }
            AuthMode::Closed => {
                let message = "this node's Kafka listeners require client certificates, which the web \
                     console cannot present; add a SASL_SSL listener with SCRAM-SHA-512";
                return Err(ApiError::new(StatusCode::FORBIDDEN, message));
            }
        };
        // All of 127.0.0.0/8 reaches this node, and each address must not get its own connections.
        let local = addrs.local.ip();
        let local_ip = if local.is_loopback() { Ipv4Addr::LOCALHOST.into() } else { local };
        let key = (local_ip, auth::is_single_broker(&self.broker));
        let cached = self.anonymous.lock().get(&key).cloned();
        let cluster = match cached {
            Some(cluster) => cluster,
            None => {
                let client = self.client.clone();
                let connected = auth::connect(&self.broker, &listener, local_ip, None, client);
                let cluster =
                    connected.await.map_err(|error| unavailable_error(&error, local_ip))?;
                self.anonymous.lock().entry(key).or_insert(cluster).clone()
            }
        };
        Ok(ConsoleUser { cluster, user: None })
    }

    /// Authenticates a user at the Kafka listener and returns the session cookie. For OAuth, `password` is the token,
    /// which also determines the user name.
    pub(super) async fn log_in(
        &self,
        addrs: ConnectionAddrs,
        user: String,
        password: String,
    ) -> Result<String, ApiError> {
        let permit = self.logins.acquire().await;
        let reject_at = tokio::time::Instant::now() + FAILED_LOGIN_DELAY;
        let config = self.broker.config().clone();
        let (listener, mechanism) = match AuthMode::of(&config) {
            AuthMode::Login(listener) => {
                let image = self.broker.image();
                let mechanism = auth::mechanism(&config, &image, &listener.name, &user);
                (listener, mechanism)
            }
            AuthMode::Token(listener) => (listener, Some(SaslMechanism::OauthBearer)),
            AuthMode::Open(_) | AuthMode::Closed => {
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
        let jwt = is_token.then(|| Jwt::parse(&password).ok()).flatten();
        let lifetime =
            jwt.as_ref().and_then(|token| token.remaining_lifetime(self.broker.clock().wall_ms()));
        let expires_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        let user =
            jwt.and_then(|token| token_user(&config, &listener.name, &token)).unwrap_or(user);
        let was_single_broker = auth::is_single_broker(&self.broker);
        let identity = SaslIdentity {
            mechanism,
            user: user.clone(),
            password,
            is_delegation_token: false,
            oauth: None,
            kerberos: None,
        };
        let local_ip = addrs.local.ip();
        let client = self.client.clone();
        let connected =
            auth::connect(&self.broker, &listener, local_ip, Some(identity), client).await;
        drop(permit);
        let host = addrs.peer.ip();
        match connected {
            Ok(cluster) => {
                repeats::for_client(Client { principal: Principal::user(&user), host }, || {
                    tracing::info!(peer = %host, "{user:?} logged in to the web console");
                });
                let secret = self.sessions.insert(
                    ConsoleSession { user, cluster, was_single_broker, expires_at },
                    Instant::now(),
                );
                let secure = if addrs.is_encrypted { "; Secure" } else { "" };
                Ok(format!("{}={secret}; HttpOnly; SameSite=Strict{secure}", cookie_name(addrs)))
            }
            Err(error) => {
                let user: String = user.chars().take(LOGGED_USER_CHARS_MAX).collect();
                repeats::for_client(Client { principal: Principal::anonymous(), host }, || {
                    tracing::warn!(peer = %host, "Web console login failed for {user:?}: {error}");
                });
                sleep_until(reject_at).await;
                Err(login_error(&user, &error))
            }
        }
    }

    pub(super) fn log_out(&self, headers: &HeaderMap, addrs: ConnectionAddrs) {
        if let Some(secret) = secret(headers, addrs) {
            self.sessions.end(secret);
        }
    }
}

/// Returns the user that a token names. Limits are per user, so the client must not choose the name.
fn token_user(config: &BrokerConfig, listener: &str, token: &Jwt<'_>) -> Option<String> {
    let mut mechanisms =
        config.sasl.listener(listener).into_iter().flat_map(|sasl| &sasl.mechanisms);
    let claim = match mechanisms.find_map(|enabled| enabled.oauth.as_ref()) {
        Some(OauthConfig::Signed { rules, .. }) => rules.sub_claim_name.as_str(),
        Some(OauthConfig::Strimzi { rules, .. }) => {
            return strimzi_username(rules, &token.claims).ok();
        }
        Some(OauthConfig::Unsecured(_)) | None => "sub",
    };
    token.claims.get(claim)?.as_str().map(str::to_owned)
}

/// Cookies are scoped to a host, not a port, so the name includes the port to keep nodes on one machine apart.
fn cookie_name(addrs: ConnectionAddrs) -> String {
    format!("barnabas-{}", addrs.local.port())
}

fn secret(headers: &HeaderMap, addrs: ConnectionAddrs) -> Option<&str> {
    let name = cookie_name(addrs);
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|cookies| cookies.split(';')).map(str::trim);
    pairs.find_map(|pair| pair.strip_prefix(name.as_str())?.strip_prefix('='))
}

fn login_error(user: &str, error: &ConsoleConnectError) -> ApiError {
    let (status, problem) = match error {
        ConsoleConnectError::Cluster(error)
            if !error.to_string().contains(broker_client::NOT_VERIFIED) =>
        {
            (StatusCode::UNAUTHORIZED, "authentication failed")
        }
        _ => (StatusCode::SERVICE_UNAVAILABLE, "authentication is temporarily unavailable"),
    };
    ApiError::new(status, format!("{problem} for {user}; see this node's log for the reason"))
}

fn unavailable_error(error: &ConsoleConnectError, local_ip: IpAddr) -> ApiError {
    let hint = match error {
        ConsoleConnectError::Cluster(_) if !local_ip.is_loopback() => {
            "; the web console only uses Kafka listeners that you can reach yourself: open it on \
             the broker's machine, or add a Kafka listener on this address"
        }
        _ => "",
    };
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{error}{hint}"))
}

impl<S: Send + Sync> FromRequestParts<S> for ConsoleUser {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let missing =
            || ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the route has no authentication");
        parts.extensions.get().cloned().ok_or_else(missing)
    }
}

impl<S> FromRequestParts<S> for Editor
where
    Arc<ConsoleUsers>: FromRef<S>,
    S: Send + Sync,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let console_user = ConsoleUser::from_request_parts(parts, state).await?;
        if console_user.user.is_none()
            && !Arc::<ConsoleUsers>::from_ref(state).allows_anonymous_writes()
        {
            let message = "changes require a login unless barnabas.http.write=true";
            return Err(ApiError::new(StatusCode::FORBIDDEN, message));
        }
        Ok(Self(console_user.cluster))
    }
}
