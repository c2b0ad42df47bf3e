//! Single sign-on: the redirects of an OIDC login, and the refresh of its session.
//!
//! A login in progress exists only in a cookie, so any node can complete it.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{AppendHeaders, Html, IntoResponse as _, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Router};
use broker_client::json_api::console::Identity;
use broker_config::OauthConfig;
use broker_data_plane::broker::Broker;
use broker_security::metrics::LoginOutcome;
use broker_security::oauth::oidc::{self, Grant, OidcError, RelyingParty};
use controller::BoxFuture;
use node_common::blocking;
use node_common::fair_semaphore::FairSemaphore;
use node_common::logging::repeats::{self, Client};
use node_common::principal::Principal;
use serde::Deserialize;
use tokio::sync::{Mutex, Semaphore};

use super::caller::Caller;
use super::error::ApiError;
use super::sessions::Credential;
use super::user::ConsoleUsers;

/// The time that a person has to log in at the provider.
const LOGIN_SECONDS: u32 = 900;

/// Each request to the provider occupies a thread. Further requests wait.
const CONCURRENT_REQUESTS_MAX: usize = 4;

#[derive(Debug)]
struct SingleSignOn {
    broker: Arc<Broker>,
    party: RelyingParty,
    /// Whether browsers reach the console over HTTPS.
    is_secure: bool,
    /// Anyone can start a login, so the addresses of the clients take turns.
    logins: FairSemaphore<IpAddr>,
    /// Separate from `logins`, which unauthenticated clients can exhaust.
    refreshes: Semaphore,
}

/// The provider's response (RFC 6749, section 4.1.2).
#[derive(Default, Deserialize)]
#[serde(default)]
struct Callback {
    state: String,
    code: Option<String>,
    error: String,
    error_description: String,
}

#[derive(Debug)]
struct OidcSession {
    sso: Arc<SingleSignOn>,
    /// Locked during a refresh, because a provider may accept each refresh token only once.
    grant: Arc<Mutex<Grant>>,
}

pub(super) fn routes(broker: &Arc<Broker>) -> Router<crate::HttpState> {
    Router::new()
        .route("/oidc/login", get(login))
        .route("/oidc/callback", get(callback))
        .layer(Extension(SingleSignOn::new(broker).map(Arc::new)))
}

fn not_configured() -> Response {
    ApiError::not_found("single sign-on is not enabled; set barnabas.http.oidc.issuer.url")
        .into_response()
}

async fn login(Extension(sso): Extension<Option<Arc<SingleSignOn>>>, caller: Caller) -> Response {
    let Some(sso) = sso else { return not_configured() };
    let _permit = sso.logins.acquire(caller.address()).await;
    match blocking::allow(|| sso.party.begin()) {
        Ok((url, secret)) => {
            ([(header::SET_COOKIE, sso.cookie(&secret, LOGIN_SECONDS))], Redirect::to(&url))
                .into_response()
        }
        Err(error) => sso.failure(&caller, &api_error(&error)),
    }
}

async fn callback(
    Extension(sso): Extension<Option<Arc<SingleSignOn>>>,
    State(users): State<Arc<ConsoleUsers>>,
    caller: Caller,
    Query(query): Query<Callback>,
) -> Response {
    let Some(sso) = sso else { return not_configured() };
    let grant = match sso.complete(&caller, query).await {
        Ok(grant) => grant,
        Err(error) => return sso.failure(&caller, &error),
    };
    sso.record(LoginOutcome::Success);
    let user = grant.user.name.clone();
    let session = Arc::new(OidcSession { sso: sso.clone(), grant: Arc::new(Mutex::new(grant)) });
    let cookies = [users.start_session(&caller, &user, session), sso.cookie("", 0)];
    (AppendHeaders(cookies.map(|cookie| (header::SET_COOKIE, cookie))), Redirect::to("../"))
        .into_response()
}

impl SingleSignOn {
    fn new(broker: &Arc<Broker>) -> Option<Self> {
        let config = broker.config();
        let mut oidc = config.http.oidc.clone()?;
        // If only a listener has a groups claim, the deny ACLs of those groups must also apply in the console.
        if oidc.rules.groups.is_none() {
            oidc.rules.groups = config.sasl.oauth().find_map(OauthConfig::groups).cloned();
        }
        Some(Self {
            broker: broker.clone(),
            is_secure: oidc.redirect_url.starts_with("https:"),
            party: RelyingParty::new(oidc),
            logins: FairSemaphore::new(CONCURRENT_REQUESTS_MAX - 1, 1),
            refreshes: Semaphore::new(CONCURRENT_REQUESTS_MAX),
        })
    }

    async fn complete(&self, caller: &Caller, query: Callback) -> Result<Grant, ApiError> {
        let secret = caller.cookie(self.cookie_name()).unwrap_or_default();
        let Some(verifier) = oidc::verifier(secret, &query.state) else {
            let message =
                "this login has expired, or was started in another browser or at another address";
            return Err(ApiError::bad_request(message));
        };
        let Some(code) = &query.code else {
            let reason = format!("{} {}", query.error, query.error_description);
            return Err(api_error(&OidcError::Rejected(reason)));
        };
        let _permit = self.logins.acquire(caller.address()).await;
        let now_ms = self.broker.clock().wall_ms();
        let grant = blocking::allow(|| self.party.complete(code, verifier, now_ms))
            .map_err(|error| api_error(&error))?;
        let config = self.broker.config();
        let user = Principal::user(&grant.user.name);
        if config.http.oidc.as_ref().is_some_and(|it| it.username_prefix.is_empty())
            && config.authorizer.as_ref().is_some_and(|it| it.super_users.contains(&user))
        {
            let message = format!(
                "{user} is a super user, which requires a non-empty barnabas.http.oidc.username.prefix"
            );
            return Err(ApiError::new(StatusCode::FORBIDDEN, message));
        }
        Ok(grant)
    }

    async fn refresh(&self, grant: &mut Grant) -> Result<Identity, ApiError> {
        let _permit = self.refreshes.acquire().await;
        let result = blocking::allow(|| self.party.refresh(grant, self.broker.clock().wall_ms()));
        result.map_err(|error| {
            self.record(LoginOutcome::ReauthenticationFailure);
            tracing::info!("Cannot extend the console session of {:?}: {error}", grant.user.name);
            api_error(&error)
        })?;
        self.record(LoginOutcome::ReauthenticationSuccess);
        Ok(identity_of(grant))
    }

    /// The prefix keeps other hosts of the domain from setting the cookie, and so from choosing a person's account.
    fn cookie_name(&self) -> &'static str {
        if self.is_secure { "__Host-barnabas-login" } else { "barnabas-login" }
    }

    /// With `SameSite=Strict`, the browser would omit the cookie when it returns from the provider.
    fn cookie(&self, value: &str, seconds: u32) -> String {
        let name = self.cookie_name();
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{name}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Lax{secure}")
    }

    fn record(&self, outcome: LoginOutcome) {
        self.broker.authenticator().record_oidc(outcome);
    }

    /// Logs and counts a failed login, and returns the page that explains it.
    fn failure(&self, caller: &Caller, error: &ApiError) -> Response {
        self.record(LoginOutcome::Failure);
        let host = caller.address();
        let reason = error.message();
        repeats::for_client(Client { principal: Principal::anonymous(), host }, || {
            tracing::warn!(peer = %host, "Single sign-on failed: {reason:?}");
        });
        let reason = reason.replace('&', "&amp;").replace('<', "&lt;");
        let page = format!(
            "<!doctype html><html lang=en><title>Single sign-on failed</title>\
             <link rel=stylesheet href=../style.css><header></header><main class='panel login'>\
             <h1>Single sign-on failed</h1>\
             <p>Reason: {reason}</p><p><a href=../>Return to the login page</a></p></main></html>"
        );
        (error.status(), Html(page)).into_response()
    }
}

fn identity_of(grant: &Grant) -> Identity {
    Identity { user: grant.user.name.clone(), groups: grant.user.groups.names() }
}

impl Credential for OidcSession {
    fn identity(self: Arc<Self>) -> BoxFuture<Result<Identity, ApiError>> {
        Box::pin(async move {
            let mut grant = self.grant.clone().lock_owned().await;
            if self.sso.broker.clock().wall_ms() < grant.user.expires_ms {
                return Ok(identity_of(&grant));
            }
            // The task stores the new refresh token even if the caller stops waiting.
            let task = tokio::spawn(async move { self.sso.refresh(&mut grant).await });
            task.await.unwrap_or_else(|error| {
                Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
            })
        })
    }
}

/// Only the status 401 ends a session, so sessions survive an outage of the provider.
fn api_error(error: &OidcError) -> ApiError {
    let status = match error {
        OidcError::Unavailable { .. } => StatusCode::SERVICE_UNAVAILABLE,
        OidcError::Rejected(_) | OidcError::Token(_) => StatusCode::UNAUTHORIZED,
    };
    ApiError::new(status, error.to_string())
}
