//! Authenticates console users and gives each a cluster client with that user's permissions.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{FromRef, FromRequestParts};
use axum::http::StatusCode;
use axum::http::request::Parts;
use broker_client::ClientConfig;
use broker_client::cluster::Cluster;
use broker_client::json_api::console::Identity;
use broker_data_plane::broker::{Broker, CONSOLE_CLIENT_ID};
use broker_http::ConnectionAddrs;
use broker_http::access::{KafkaListeners, Methods};
use broker_security::authenticator::http::FormLogin;
use broker_security::context::ConnectionInfo;
use broker_transport::budget::MemoryBudget;
use controller::BoxFuture;
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::memory::defaults;
use node_common::principal::Principal;
use node_common::sasl_mechanism::SaslMechanism;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::OnceCell;
use tokio::time::sleep_until;

use super::assume;
use super::auth::{self, ConsoleConnectError};
use super::caller::Caller;
use super::error::ApiError;
use super::per_user::PerUser;
use super::sessions::{Credential, Sessions};

/// Every failed login takes this long, so that timing does not reveal which users exist.
const FAILED_LOGIN_DELAY: Duration = Duration::from_secs(1);

/// The connections of a user may be closed after this time without requests.
const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The sessions and cluster clients of all console users.
#[derive(Debug)]
pub(super) struct ConsoleUsers {
    broker: Arc<Broker>,
    client: ClientConfig,
    /// Clients for anonymous access, keyed by the local address and whether the cluster had a single broker.
    anonymous: Mutex<HashMap<(IpAddr, bool), Cluster>>,
    /// Clients with an assumed identity, by that identity and the caller's address. Concurrent first requests share one.
    clients: PerUser<(Identity, IpAddr), Arc<OnceCell<Cluster>>>,
    sessions: Arc<Sessions>,
    listeners: OnceCell<KafkaListeners>,
}

/// An authenticated or anonymous console user.
#[derive(Clone, Debug)]
pub(super) struct ConsoleUser {
    pub(super) cluster: Cluster,
    /// `None` if the console requires no login.
    pub(super) user: Option<String>,
    pub(super) groups: Vec<String>,
    /// The address that ACLs see.
    pub(super) address: IpAddr,
}

/// The cluster client of a console user with write access.
#[derive(Clone, Debug)]
pub(super) struct Editor(pub(super) Cluster);

/// The login status of a client, which may be unauthenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct LoginStatus {
    login: LoginRequirement,
    password_auth: bool,
    token_auth: bool,
    oidc_auth: bool,
    /// Whether a client certificate identifies the user, who then has no session to end.
    certificate_auth: bool,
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
    /// The client has no way to log in.
    Unavailable,
}

impl LoginStatus {
    /// Returns whether the client has logged in or does not need to.
    pub(super) fn has_access(&self) -> bool {
        self.login == LoginRequirement::None || self.user.is_some()
    }
}

impl ConsoleUsers {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        let client = ClientConfig {
            client_id: CONSOLE_CLIENT_ID.into(),
            request_timeout: Duration::from_secs(15),
            lost_after: Duration::from_secs(3),
            startup_grace: Duration::ZERO,
            budget: MemoryBudget::new(defaults::CONSOLE_FETCHES.bytes() as u64),
            ..ClientConfig::default()
        };
        Self {
            client,
            anonymous: Mutex::default(),
            clients: PerUser::new(CLIENT_IDLE_TIMEOUT),
            sessions: Sessions::new(broker.clone()),
            listeners: OnceCell::new(),
            broker,
        }
    }

    pub(super) async fn login_status(&self, caller: &Caller) -> LoginStatus {
        // While a session cannot be verified, the user must be able to log in by another method.
        let session = self.session(caller).await.unwrap_or_default();
        let certified = self.certified(caller).await;
        let certificate_auth = session.is_none() && certified.is_some();
        let user = session.or(certified).map(|identity| identity.user);
        let (password_auth, token_auth) = accepted(self.methods(caller).await);
        let config = self.broker.config();
        let oidc_auth = config.http.oidc.is_some();
        let login = if auth::open_listener(&config).is_some() {
            LoginRequirement::None
        } else if password_auth || token_auth || oidc_auth || user.is_some() {
            LoginRequirement::Required
        } else {
            LoginRequirement::Unavailable
        };
        let writable = user.is_some() || self.allows_anonymous_writes();
        LoginStatus {
            login,
            password_auth,
            token_auth,
            oidc_auth,
            certificate_auth,
            user,
            writable,
        }
    }

    /// Returns whether anonymous users may make changes.
    fn allows_anonymous_writes(&self) -> bool {
        self.broker.config().http.allows_changes
    }

    pub(super) async fn methods<'a>(&self, caller: &'a Caller) -> &'a Methods {
        let config = Arc::clone(&self.broker.config());
        let listeners = self
            .listeners
            .get_or_init(|| KafkaListeners::new(&config, self.broker.tls().clone()))
            .await;
        listeners.methods(&config, caller.addrs, &caller.peer)
    }

    async fn session(&self, caller: &Caller) -> Result<Option<Identity>, ApiError> {
        let Some(id) = caller.cookie(&self.cookie_name()) else { return Ok(None) };
        self.sessions.find(id).await
    }

    async fn certified(&self, caller: &Caller) -> Option<Identity> {
        if caller.peer.certificates.is_empty() {
            return None;
        }
        let client = self.methods(caller).await.implicit.as_ref()?;
        (*client.principal() != Principal::anonymous()).then(|| identity_of(client))
    }

    /// Authenticates a request by its cookie or certificate, or admits it anonymously if the node requires no login.
    pub(super) async fn admit(&self, caller: &Caller) -> Result<ConsoleUser, ApiError> {
        let session = self.session(caller).await?;
        let Some(identity) = session.or(self.certified(caller).await) else {
            return self.admit_anonymous(caller).await;
        };
        let address = caller.address();
        let cluster = self.client_of(&identity, address).await?;
        Ok(ConsoleUser { cluster, user: Some(identity.user), groups: identity.groups, address })
    }

    /// Admits a caller that can reach an open Kafka listener.
    async fn admit_anonymous(&self, caller: &Caller) -> Result<ConsoleUser, ApiError> {
        let address = caller.address();
        let mut cluster = self.client_of_open_listener(caller.addrs).await?;
        // ACLs see that client at the address of this node, which often has more permissions than the caller's.
        if self.broker.config().authorizer.is_some() {
            let user = Principal::anonymous().name.to_string();
            cluster = self.client_of(&Identity { user, groups: Vec::new() }, address).await?;
        }
        Ok(ConsoleUser { cluster, user: None, groups: Vec::new(), address })
    }

    async fn client_of(&self, identity: &Identity, address: IpAddr) -> Result<Cluster, ApiError> {
        let key = (identity.clone(), address);
        let client = self.clients.get(&key, Instant::now()).unwrap_or_else(|| {
            let client = Arc::default();
            self.clients.insert(key, &identity.user, Arc::clone(&client), Instant::now());
            client
        });
        let connect = || async {
            // Fetched records keep their memory while they wait for the user's turn at a thread.
            let owner = ConnectionInfo::assumed(0, "", (address, 0).into(), &identity.user, &[]);
            let config =
                ClientConfig { budget: self.client.budget.share_of(&owner), ..self.client.clone() };
            let connected = assume::connect(&self.broker, identity.clone(), address, config).await;
            let not_serving = || unavailable_error(&ConsoleConnectError::NotServing, address);
            Ok(connected.ok_or_else(not_serving)??)
        };
        client.get_or_try_init(connect).await.cloned()
    }

    async fn client_of_open_listener(&self, addrs: ConnectionAddrs) -> Result<Cluster, ApiError> {
        let listener = auth::open_listener(&self.broker.config()).ok_or_else(login_required)?;
        let listener = auth::reachable(&self.broker.config(), listener, addrs.local.ip());
        // All of 127.0.0.0/8 reaches this node, and each address must not get its own connections.
        let local = addrs.local.ip();
        let local_ip = if local.is_loopback() { Ipv4Addr::LOCALHOST.into() } else { local };
        let key = (local_ip, auth::is_single_broker(&self.broker));
        if let Some(cluster) = self.anonymous.lock().get(&key) {
            return Ok(cluster.clone());
        }
        let connected = auth::connect(&self.broker, &listener, local_ip, self.client.clone());
        let cluster = connected.await.map_err(|error| unavailable_error(&error, local_ip))?;
        Ok(self.anonymous.lock().entry(key).or_insert(cluster).clone())
    }

    /// Verifies a password, or a token if `user` is empty or no listener accepts passwords. Returns the session cookie.
    pub(super) async fn log_in(
        &self,
        caller: &Caller,
        user: &str,
        secret: &str,
    ) -> Result<String, ApiError> {
        let reject_at = tokio::time::Instant::now() + FAILED_LOGIN_DELAY;
        let methods = self.methods(caller).await;
        let user = match accepted(methods) {
            (false, false) => {
                return Err(ApiError::bad_request(
                    "no Kafka listener at this address accepts a password or a token",
                ));
            }
            (has_passwords, true) if user.is_empty() || !has_passwords => None,
            _ => Some(user),
        };
        let peer = (caller.address(), 0).into();
        let now_ms = self.broker.clock().wall_ms();
        let failure = match self
            .broker
            .authenticator()
            .form_login(user, secret, &methods.sasl, peer, now_ms)
            .await
        {
            Ok(login) => {
                let user = login.client.principal().name.clone();
                let credential = KafkaCredential { broker: self.broker.clone(), login };
                return Ok(self.session_cookie(
                    caller,
                    &user,
                    Arc::new(credential),
                    caller.is_secure(),
                ));
            }
            Err(failure) => failure,
        };
        sleep_until(reject_at).await;
        if failure.is_transient {
            let message =
                "authentication is temporarily unavailable; see this node's log for the reason";
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message));
        }
        let message = match user {
            Some(user) => {
                format!("authentication failed for {user}: the username or the password is wrong")
            }
            None => format!("authentication failed: {}", failure.reason),
        };
        Err(ApiError::new(StatusCode::UNAUTHORIZED, message))
    }

    /// Starts a session in the OIDC callback. The returned cookie has the path that browsers infer for `api/login`.
    pub(super) fn start_session(
        &self,
        caller: &Caller,
        user: &str,
        credential: Arc<dyn Credential>,
    ) -> String {
        let config = self.broker.config();
        let url = config.http.oidc.as_ref().map_or("", |oidc| oidc.redirect_url.as_str());
        let prefix =
            url.splitn(4, '/').nth(3).unwrap_or_default().trim_end_matches("oidc/callback");
        let cookie = self.session_cookie(caller, user, credential, url.starts_with("https:"));
        format!("{cookie}; Path=/{prefix}api")
    }

    fn session_cookie(
        &self,
        caller: &Caller,
        user: &str,
        credential: Arc<dyn Credential>,
        is_secure: bool,
    ) -> String {
        let host = caller.address();
        repeats::for_client(Client { principal: Principal::user(user), host }, || {
            tracing::info!(peer = %host, "{user:?} logged in to the web console");
        });
        let name = self.cookie_name();
        let id = self.sessions.start(user, credential);
        format!("{name}={id}; HttpOnly; SameSite=Strict{}", if is_secure { "; Secure" } else { "" })
    }

    pub(super) async fn log_out(&self, caller: &Caller) -> Result<(), ApiError> {
        let Some(id) = caller.cookie(&self.cookie_name()) else { return Ok(()) };
        self.sessions.log_out(id).await
    }

    /// Cookies are scoped to a host, not a port, so the name includes the cluster ID to keep clusters apart.
    pub(super) fn cookie_name(&self) -> String {
        let mut id =
            self.broker.identity().cluster_id().map(ToString::to_string).unwrap_or_default();
        id.retain(|letter| letter.is_ascii_alphanumeric());
        format!("barnabas-{id}")
    }
}

/// A password or a token that a Kafka listener accepts. Neither is kept.
#[derive(Debug)]
struct KafkaCredential {
    broker: Arc<Broker>,
    login: FormLogin,
}

impl Credential for KafkaCredential {
    fn identity(self: Arc<Self>) -> BoxFuture<Result<Identity, ApiError>> {
        let is_current =
            self.broker.authenticator().is_current(&self.login, self.broker.clock().wall_ms());
        let identity = is_current.then(|| identity_of(&self.login.client));
        Box::pin(std::future::ready(identity.ok_or_else(login_required)))
    }
}

/// Returns whether the client may send a password, and whether it may send a token.
fn accepted(methods: &Methods) -> (bool, bool) {
    let has = |wanted: SaslMechanism| methods.sasl.iter().any(|(_, it)| *it == wanted);
    let has_scram = has(SaslMechanism::ScramSha256) || has(SaslMechanism::ScramSha512);
    (has_scram || has(SaslMechanism::Plain), has(SaslMechanism::OauthBearer))
}

fn identity_of(client: &ConnectionInfo) -> Identity {
    Identity { user: client.principal().name.to_string(), groups: client.groups().names() }
}

fn login_required() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "login required")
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
