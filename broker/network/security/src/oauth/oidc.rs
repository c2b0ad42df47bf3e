//! The OIDC authorization code flow with PKCE (RFC 7636), for the web console.
//!
//! The ID token identifies the user, so the cluster needs no OAUTHBEARER listener. The functions block while they wait
//! for the provider. A node keeps no state for a login in progress.
//!
//! A claim that the tokens lack comes from the UserInfo endpoint (OIDC Core, section 5.4). If that request fails, so does
//! the login or the refresh, because a group may have deny ACLs.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_config::ClaimRules;
use broker_config::oauth::OidcConfig;
use node_common::json;
use node_common::principal::Groups;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AccessToken, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, Scope, StandardRevocableToken, TokenResponse, TokenUrl,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use subtle::ConstantTimeEq as _;

use super::TokenError;
use super::claims::{self, Bearer};
use super::jwks::Jwks;
use super::jwt::{JsonObject, Jwt};
use super::request::{RESPONSE_BYTES_MAX, Seconds};
use crate::http_client::{HttpClient, HttpError};

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the discovery document and the keys are cached.
const CACHE_LIFETIME: Duration = Duration::from_secs(300);

/// How long the groups of an expired ID token apply if refreshes return no new one.
const STALE_GROUPS_MS_MAX: i64 = 3_600_000;

/// The longest time between refreshes that return no ID token.
const REFRESH_INTERVAL_MS_MAX: i64 = 300_000;

/// The standard claims that are not unique, and that users can often edit (OIDC Core, section 5.7).
const PROFILE_CLAIMS: &str = "preferred_username name nickname given_name middle_name family_name profile website phone_number";

const GOOGLE_ISSUER: &str = "https://accounts.google.com";

type TokenResult = Result<Tokens, RequestTokenError<OidcError, BasicErrorResponse>>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// A token response. The type of `oauth2` rejects a quoted `expires_in`.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Tokens {
    access_token: AccessToken,
    id_token: Option<String>,
    refresh_token: Option<RefreshToken>,
    expires_in: Option<Seconds>,
}

impl TokenResponse for Tokens {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        self.expires_in.as_ref()?.duration()
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        self.refresh_token.as_ref()
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}

/// The provider's metadata (OIDC Discovery, section 3).
#[derive(Debug, Deserialize)]
struct Discovery {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Debug)]
struct Provider {
    discovery: Discovery,
    keys: Jwks,
    client: Client,
    loaded_at: Instant,
}

/// The reason why a login or a refresh failed. The message contains no token or secret.
#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    /// A later attempt may succeed.
    #[error("the identity provider at {url} cannot be used: {reason}")]
    Unavailable { url: String, reason: String },
    #[error("the identity provider rejected the request: {0}")]
    Rejected(String),
    #[error("the ID token was rejected: {0}")]
    Token(String),
}

/// The result of a login or a refresh.
#[derive(Clone, Debug)]
pub struct Grant {
    pub user: Bearer,
    id_token: IdToken,
    refresh_token: Option<RefreshToken>,
}

/// What a session keeps of its latest ID token.
#[derive(Clone, Debug)]
struct IdToken {
    subject: String,
    expires_ms: i64,
    /// `None` if the token has no groups claim.
    groups: Option<Groups>,
}

/// Reads the claims about a user from one token response and, at most once, from UserInfo.
struct Sources<'a> {
    party: &'a RelyingParty,
    provider: Arc<Provider>,
    access_token: &'a str,
    user_info: Option<JsonObject>,
}

/// The client of one OIDC provider.
#[derive(Debug)]
pub struct RelyingParty {
    config: OidcConfig,
    cache: Mutex<Option<Arc<Provider>>>,
}

/// Returns the PKCE verifier in a secret from [`RelyingParty::begin`], or `None` if `state` belongs to another login.
pub fn verifier<'a>(secret: &'a str, state: &str) -> Option<&'a str> {
    let (expected, verifier) = secret.split_once('.')?;
    bool::from(expected.as_bytes().ct_eq(state.as_bytes())).then_some(verifier)
}

impl RelyingParty {
    /// Creates a client, which contacts the provider only when it is used.
    pub fn new(config: OidcConfig) -> Self {
        Self { config, cache: Mutex::default() }
    }

    /// Returns the URL of the provider's login page, and a secret that the browser must keep until it returns.
    ///
    /// # Errors
    /// The provider is unavailable, or its metadata does not match the config.
    pub fn begin(&self) -> Result<(String, String), OidcError> {
        let provider = self.provider()?;
        Ok(provider.login_page(&self.config.scopes))
    }

    /// Redeems an authorization code. `now_ms` is the Unix time.
    ///
    /// # Errors
    /// The provider is unavailable, rejects the code, or returns no valid ID token.
    pub fn complete(&self, code: &str, verifier: &str, now_ms: i64) -> Result<Grant, OidcError> {
        let provider = self.provider()?;
        let client =
            provider.client.clone().set_token_uri(provider.discovery.token_endpoint.clone());
        let result = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(PkceCodeVerifier::new(verifier.to_owned()))
            .request(&|request: HttpRequest| self.post(request));
        let tokens = provider.tokens(result)?;
        self.grant(provider, &tokens, None, now_ms)
    }

    /// Extends `grant` for the same user. The ID token is optional (OIDC Core, section 12.2).
    ///
    /// # Errors
    /// As for [`Self::complete`], or the provider issued no refresh token. The grant then remains expired.
    pub fn refresh(&self, grant: &mut Grant, now_ms: i64) -> Result<(), OidcError> {
        let Some(token) = &grant.refresh_token else {
            return Err(invalid(
                &"it has expired, and there is no refresh token; add offline_access to barnabas.http.oidc.scopes",
            ));
        };
        let provider = self.provider()?;
        let client =
            provider.client.clone().set_token_uri(provider.discovery.token_endpoint.clone());
        let result = client
            .exchange_refresh_token(token)
            .request(&|request: HttpRequest| self.post(request));
        let mut tokens = provider.tokens(result)?;
        // The old refresh token may be spent, so the new one must outlast an outage during the remaining requests.
        tokens.refresh_token = tokens.refresh_token.take().or(grant.refresh_token.take());
        grant.refresh_token.clone_from(&tokens.refresh_token);
        *grant = self.grant(provider, &tokens, Some(&*grant), now_ms)?;
        Ok(())
    }

    fn grant(
        &self,
        provider: Arc<Provider>,
        tokens: &Tokens,
        previous: Option<&Grant>,
        now_ms: i64,
    ) -> Result<Grant, OidcError> {
        let access_token = tokens.access_token.secret();
        let mut sources = Sources { party: self, provider, access_token, user_info: None };
        let (id_token, mut user) = if let Some(token) = &tokens.id_token {
            let (id_token, name) = sources.identify(token, now_ms)?;
            let groups = id_token.groups.clone().unwrap_or_default();
            let user = Bearer { name, groups, expires_ms: id_token.expires_ms };
            (id_token, user)
        } else {
            let previous = previous
                .ok_or_else(|| invalid(&"the provider sent none; allow the scope openid"))?;
            let lifetime_ms = tokens.expires_in().and_then(|it| i64::try_from(it.as_millis()).ok());
            let expires_ms = now_ms + lifetime_ms.unwrap_or(i64::MAX).min(REFRESH_INTERVAL_MS_MAX);
            (previous.id_token.clone(), Bearer { expires_ms, ..previous.user.clone() })
        };
        if previous
            .is_some_and(|it| it.id_token.subject != id_token.subject || it.user.name != user.name)
        {
            return Err(invalid(&"it names another user than the previous one"));
        }
        if let Some(groups) = sources.other_groups(&id_token)? {
            user.groups = groups;
        } else if tokens.id_token.is_none()
            && self.config.rules.groups.is_some()
            && now_ms.saturating_sub(id_token.expires_ms) > STALE_GROUPS_MS_MAX
        {
            return Err(invalid(
                &"it expired an hour ago, so its groups may be outdated; log in again",
            ));
        }
        Ok(Grant { user, id_token, refresh_token: tokens.refresh_token.clone() })
    }

    fn provider(&self) -> Result<Arc<Provider>, OidcError> {
        let cached = self.cache.lock().clone();
        cached
            .filter(|it| it.loaded_at.elapsed() < CACHE_LIFETIME)
            .map_or_else(|| self.discover(), Ok)
    }

    fn discover(&self) -> Result<Arc<Provider>, OidcError> {
        let OidcConfig { issuer, client_id, client_secret, redirect_url, .. } = &self.config;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let discovery: Discovery =
            json::from_slice(&self.get(&url)?).map_err(|error| unavailable(&url, &error))?;
        if discovery.issuer != *issuer {
            let found = &discovery.issuer;
            let reason =
                format!("its issuer is {found:?}, but barnabas.http.oidc.issuer.url is {issuer:?}");
            return Err(unavailable(&url, &reason));
        }
        let keys = Jwks::parse(&self.get(&discovery.jwks_uri)?)
            .map_err(|error| unavailable(&discovery.jwks_uri, &error))?;
        let redirect = RedirectUrl::new(redirect_url.clone()).map_err(|error| {
            unavailable(&url, &format!("barnabas.http.oidc.redirect.url is invalid: {error}"))
        })?;
        let mut client = Client::new(ClientId::new(client_id.clone())).set_redirect_uri(redirect);
        if let Some(secret) = client_secret {
            client = client.set_client_secret(ClientSecret::new(secret.reveal().to_owned()));
        }
        let methods = discovery.token_endpoint_auth_methods_supported.as_ref();
        if methods.is_some_and(|methods| methods.iter().all(|it| it != "client_secret_basic")) {
            client = client.set_auth_type(AuthType::RequestBody);
        }
        let provider = Arc::new(Provider { discovery, keys, client, loaded_at: Instant::now() });
        *self.cache.lock() = Some(provider.clone());
        Ok(provider)
    }

    fn http(&self, url: &str) -> Result<HttpClient, OidcError> {
        if self.config.issuer.starts_with("https:") && !url.starts_with("https:") {
            return Err(unavailable(url, &"its issuer uses HTTPS, but this endpoint does not"));
        }
        HttpClient::new(url, self.config.truststore.as_ref(), TIMEOUT, RESPONSE_BYTES_MAX)
            .map_err(|error| unavailable(url, &error))
    }

    fn get(&self, url: &str) -> Result<Vec<u8>, OidcError> {
        self.http(url)?.get(url, None).map_err(|error| unavailable(url, &error))
    }

    fn post(&self, request: HttpRequest) -> Result<HttpResponse, OidcError> {
        let (head, body) = request.into_parts();
        let url = head.uri.to_string();
        let result = self.http(&url)?.post_grant(&url, head.headers, body);
        let (status, body) = result.map_err(|error| unavailable(&url, &error))?;
        let mut response = HttpResponse::new(body);
        *response.status_mut() = status;
        Ok(response)
    }
}

impl Sources<'_> {
    /// Validates an ID token, and returns it with the name of its user.
    fn identify(&mut self, token: &str, now_ms: i64) -> Result<(IdToken, String), OidcError> {
        let OidcConfig { rules, client_id, .. } = &self.party.config;
        let found = self.verify(token)?.map_err(|error| invalid(&error))?;
        let by_subject = ClaimRules { sub_claim_name: "sub".to_owned(), ..rules.clone() };
        let Bearer { name: subject, groups, expires_ms } =
            claims::check(&by_subject, &found, now_ms).map_err(|error| invalid(&error))?;
        if found.get("azp").is_some_and(|party| party.as_str() != Some(client_id.as_str())) {
            return Err(invalid(&"it was issued to another client"));
        }
        let name = self.username(&found, &subject)?;
        let groups = claims::has_groups(rules.groups.as_ref(), &found).then_some(groups);
        Ok((IdToken { subject, expires_ms, groups }, name))
    }

    /// An address and its flag come from the same source, so that the flag cannot vouch for another address.
    fn username(&mut self, id_token: &JsonObject, subject: &str) -> Result<String, OidcError> {
        let OidcConfig { rules, username_prefix, .. } = &self.party.config;
        let claim = rules.sub_claim_name.as_str();
        let is_complete = id_token.get(claim).is_some_and(|it| !it.is_null())
            && (claim != "email" || is_email_verified(id_token).is_some());
        let user_info = if is_complete { None } else { self.user_info(subject)? };
        let found = user_info.filter(|it| it.contains_key(claim)).unwrap_or(id_token);
        let name = claims::username(claim, found).map_err(|error| invalid(&error))?;
        if claim == "email" && is_email_verified(found) != Some(true) {
            return Err(invalid(
                &"its email address is not verified; the claim email_verified must be true",
            ));
        }
        if PROFILE_CLAIMS.split(' ').any(|profile_claim| profile_claim == claim) {
            return Ok(format!("{username_prefix}{name}#{subject}"));
        }
        Ok(format!("{username_prefix}{name}"))
    }

    /// Returns the current groups of a user whose ID token lists none, or `None` if no other source applies.
    fn other_groups(&mut self, id_token: &IdToken) -> Result<Option<Groups>, OidcError> {
        let claim = self.party.config.rules.groups.as_ref();
        if claim.is_none() || id_token.groups.as_ref().is_some_and(|it| !it.is_empty()) {
            return Ok(None);
        }
        let read = |found: &JsonObject| claims::groups(claim, found).map_err(|it| invalid(&it));
        // By default, Keycloak lists roles only in the access token, where the Kafka listeners read them.
        if let Ok(access) = self.verify(self.access_token)?
            && claims::has_groups(claim, &access)
        {
            return read(&access).map(Some);
        }
        if id_token.groups.is_some() {
            return Ok(None);
        }
        self.user_info(&id_token.subject)?.map(read).transpose()
    }

    /// Returns the claims of UserInfo, or `None` if the provider has no such endpoint.
    fn user_info(&mut self, subject: &str) -> Result<Option<&JsonObject>, OidcError> {
        if self.user_info.is_none()
            && let Some(url) = self.provider.discovery.userinfo_endpoint.clone()
        {
            let found = self.fetch_user_info(&url)?;
            // The access token could belong to someone else (OIDC Core, section 5.3.2).
            if found.get("sub").and_then(Value::as_str) != Some(subject) {
                return Err(invalid(&"the UserInfo endpoint describes another user"));
            }
            self.user_info = Some(found);
        }
        Ok(self.user_info.as_ref())
    }

    fn fetch_user_info(&mut self, url: &str) -> Result<JsonObject, OidcError> {
        let authorization = format!("Bearer {}", self.access_token);
        let response = self.party.http(url)?.get(url, Some(&authorization));
        let body = response.map_err(|error| match error {
            HttpError::Status(status @ (400 | 401 | 403)) => OidcError::Rejected(format!(
                "the tokens lack the username or the groups, and {url} returned HTTP status {status}; \
                 add these claims to the ID token, or allow the client to use that endpoint"
            )),
            error => unavailable(url, &error),
        })?;
        if let Ok(found) = json::from_slice::<JsonObject>(&body) {
            return Ok(found);
        }
        // A client can be registered for signed responses.
        self.verify(String::from_utf8_lossy(&body).trim())?.map_err(|_| {
            unavailable(url, &"its response is neither a JSON object nor a JWT of this provider")
        })
    }

    /// Returns the claims of a token that the provider has signed. The outer error is an outage of the provider.
    fn verify(&mut self, token: &str) -> Result<Result<JsonObject, TokenError>, OidcError> {
        let verified = self.provider.verify(token);
        if verified.is_ok() || Jwt::parse(token).is_err() {
            return Ok(verified);
        }
        // The provider may have rotated its keys.
        self.provider = self.party.discover()?;
        Ok(self.provider.verify(token))
    }
}

/// Returns `None` if the claims do not say. Microsoft Entra ID has its own claim, which is at times `"1"`, and omits
/// both by default, even for unverified addresses.
fn is_email_verified(found: &JsonObject) -> Option<bool> {
    let mut flags = ["email_verified", "xms_edov"].into_iter().filter_map(|name| found.get(name));
    let flag = flags.find(|flag| !flag.is_null())?;
    Some(flag.as_bool() == Some(true) || matches!(flag.as_str(), Some("true" | "1")))
}

impl Provider {
    /// Returns the URL of a new login, and its secret.
    fn login_page(&self, scopes: &[String]) -> (String, String) {
        let client =
            self.client.clone().set_auth_uri(self.discovery.authorization_endpoint.clone());
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut request = client.authorize_url(CsrfToken::new_random).set_pkce_challenge(challenge);
        for scope in scopes {
            // Google rejects this scope. Without the prompt, only a person's first login gets a refresh token.
            request = if scope == "offline_access" && self.discovery.issuer == GOOGLE_ISSUER {
                request
                    .add_extra_param("access_type", "offline")
                    .add_extra_param("prompt", "consent")
            } else {
                request.add_scope(Scope::new(scope.clone()))
            };
        }
        let (url, state) = request.url();
        (url.into(), format!("{}.{}", state.secret(), verifier.secret()))
    }

    fn tokens(&self, result: TokenResult) -> Result<Tokens, OidcError> {
        result.map_err(|error| match error {
            RequestTokenError::Request(error) => error,
            RequestTokenError::ServerResponse(response) => {
                OidcError::Rejected(response.to_string())
            }
            // The details of a parse error could quote a token.
            RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
                unavailable(&self.discovery.token_endpoint, &"its response is not a token response")
            }
        })
    }

    /// Returns the claims of a token that this provider has signed.
    fn verify(&self, token: &str) -> Result<JsonObject, TokenError> {
        let jwt = Jwt::parse(token)?;
        self.keys.verify(&jwt)?;
        Ok(jwt.claims)
    }
}

fn unavailable(url: &str, reason: &dyn ToString) -> OidcError {
    OidcError::Unavailable { url: url.to_owned(), reason: reason.to_string() }
}

fn invalid(reason: &dyn ToString) -> OidcError {
    OidcError::Token(reason.to_string())
}
