//! Fetches and refreshes OAUTHBEARER tokens for the CLI. It reads the Java client's configs, including the legacy
//! options in `sasl.jaas.config`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_common::sasl_mechanism::SaslMechanism;
use broker_config::{LoginModules, SaslIdentity, truststore};
use broker_security::http_client::HttpClient;
use broker_security::oauth::jwt::Jwt;
use serde::Deserialize;

use crate::cli::output::print_stderr;
use crate::cli::zone::now_ms;

/// The timeout for a request to the identity provider.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The size limit for a token response, far above any real token.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The fraction of a token's lifetime after which it is refreshed. Connections reauthenticate slightly later.
const REFRESH_FRACTION: f64 = 0.7;

/// The retry backoff, and the minimum interval between refreshes.
const REFRESH_BACKOFF: Duration = Duration::from_secs(5);

/// Fetches OAuth tokens.
#[derive(Debug)]
pub(super) struct TokenRetriever {
    source: TokenSource,
    /// The SASL extensions, encoded to follow the token (RFC 7628).
    extensions: String,
}

#[derive(Debug)]
enum TokenSource {
    /// A file that another process keeps up to date.
    File(PathBuf),
    Provider(TokenEndpoint),
}

struct TokenEndpoint {
    url: String,
    client: HttpClient,
    /// `Basic ...`
    authorization: String,
    scope: Option<String>,
}

/// The token endpoint's response.
#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    /// In seconds.
    expires_in: Option<u64>,
}

/// SASL credentials with a limited lifetime.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) identity: SaslIdentity,
    /// `None` if the lifetime is unknown.
    pub(super) lifetime: Option<Duration>,
}

impl TokenRetriever {
    /// Builds a retriever from client properties.
    pub(super) fn from_properties<'a>(
        value: impl Fn(&str) -> Option<&'a str>,
        jaas: &LoginModules,
    ) -> Result<Self, String> {
        const URL: &str = "sasl.oauthbearer.token.endpoint.url";
        let url = value(URL).ok_or_else(|| {
            format!("OAUTHBEARER requires {URL}: the token endpoint, or a file:// URL of a token")
        })?;
        let extension = |name: &str| {
            let key = name.strip_prefix("extension_")?;
            Some(format!("\u{1}{key}={}", jaas.option(name)?))
        };
        let extensions = jaas.option_names().filter_map(extension).collect();
        if let Some(path) = url.strip_prefix("file:") {
            let path = path.strip_prefix("//").unwrap_or(path).into();
            return Ok(Self { source: TokenSource::File(path), extensions });
        }
        let either = |key: &str, option: &str| {
            value(key).map(str::to_owned).or(jaas.option(option).map(str::to_owned))
        };
        let needed = |key: &str, option: &str| {
            either(key, option).ok_or_else(|| format!("OAUTHBEARER requires {key}"))
        };
        let id = needed("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
        let secret = needed("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
        let provider = TokenEndpoint {
            url: url.to_owned(),
            client: HttpClient::new(
                url,
                truststore(jaas).as_ref(),
                REQUEST_TIMEOUT,
                RESPONSE_BYTES_MAX,
            )
            .map_err(|error| error.to_string())?,
            authorization: format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}"))),
            scope: either("sasl.oauthbearer.scope", "scope"),
        };
        Ok(Self { source: TokenSource::Provider(provider), extensions })
    }

    /// Fetches a token. This call blocks.
    pub(super) fn fetch(&self) -> Result<Token, String> {
        let (token, expires_in) = match &self.source {
            TokenSource::File(path) => {
                let read = std::fs::read_to_string(path);
                let to_message =
                    |error| format!("cannot read a token from {}: {error}", path.display());
                (read.map_err(to_message)?.trim().to_owned(), None)
            }
            TokenSource::Provider(provider) => {
                let response = provider.request_token()?;
                (response.access_token, response.expires_in.map(Duration::from_secs))
            }
        };
        let lifetime = expires_in.or_else(|| Jwt::parse(&token).ok()?.remaining_lifetime(now_ms()));
        let identity = SaslIdentity {
            mechanism: SaslMechanism::OauthBearer,
            user: "the owner of this token".to_owned(),
            password: token + &self.extensions,
            is_delegation_token: false,
            kerberos: None,
        };
        Ok(Token { identity, lifetime })
    }

    /// Starts a thread that refreshes the token before it expires, until `login` is dropped.
    pub(super) fn spawn_refresh(
        self: Arc<Self>,
        lifetime: Duration,
        login: &Arc<ArcSwapOption<SaslIdentity>>,
    ) {
        let login = Arc::downgrade(login);
        let renew = move || {
            let mut delay = lifetime.mul_f64(REFRESH_FRACTION);
            loop {
                // Polling commands create a client each time, so this thread must exit soon after its client.
                let mut left = delay.max(REFRESH_BACKOFF);
                while !left.is_zero() && login.strong_count() > 0 {
                    let step = left.min(REFRESH_BACKOFF);
                    std::thread::sleep(step);
                    left -= step;
                }
                let Some(login) = login.upgrade() else { return };
                delay = match self.fetch() {
                    Ok(Token { identity, lifetime }) => {
                        login.store(Some(Arc::new(identity)));
                        let Some(lifetime) = lifetime else { return };
                        lifetime.mul_f64(REFRESH_FRACTION)
                    }
                    Err(error) => {
                        print_stderr(&error);
                        REFRESH_BACKOFF
                    }
                };
            }
        };
        if let Err(error) = std::thread::Builder::new().spawn(renew) {
            print_stderr(&format!(
                "cannot start the token refresh, so this command will fail when its token expires: {error}"
            ));
        }
    }
}

impl TokenEndpoint {
    fn request_token(&self) -> Result<TokenResponse, String> {
        let to_message = |error: &dyn std::fmt::Display| {
            format!("cannot fetch a token from {}: {error}", self.url)
        };
        let grant = ("grant_type", "client_credentials");
        let scope = self.scope.as_deref().map(|scope| ("scope", scope));
        let form: Vec<_> = [grant].into_iter().chain(scope).collect();
        let response = self.client.post_form(&self.url, &self.authorization, &form);
        let body = response.map_err(|error| to_message(&error))?;
        serde_json::from_slice(&body).map_err(|error| to_message(&error))
    }
}

/// Omits the client secret.
impl std::fmt::Debug for TokenEndpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenEndpoint").field("url", &self.url).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;

    use super::*;

    fn tokens(properties: &[(&str, &str)], jaas: &str) -> Result<TokenRetriever, String> {
        let value = |key: &str| properties.iter().find(|pair| pair.0 == key).map(|pair| pair.1);
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
        TokenRetriever::from_properties(
            value,
            &LoginModules::parse(&format!("{module} {jaas};")).unwrap(),
        )
    }

    #[test]
    fn reads_token_file_and_appends_extensions() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let claims = BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":1700000100}"#);
        let token = format!("e30.{claims}.AA");
        std::fs::write(file.path(), format!("{token}\n")).unwrap();
        let url = format!("file://{}", file.path().display());
        let url = [("sasl.oauthbearer.token.endpoint.url", &*url)];
        let fetched = tokens(&url, "extension_logicalCluster=\"lkc-1\"").unwrap().fetch().unwrap();
        assert_eq!(fetched.identity.password, format!("{token}\u{1}logicalCluster=lkc-1"));
        assert_eq!(fetched.lifetime, Some(Duration::ZERO), "it has expired");
        let life = Jwt::parse(&token).unwrap().remaining_lifetime(1_700_000_000_000);
        assert_eq!(life, Some(Duration::from_secs(100)));
    }

    #[test]
    fn error_names_the_missing_config() {
        let missing = tokens(&[], "").unwrap_err();
        assert!(missing.contains("sasl.oauthbearer.token.endpoint.url"), "{missing}");
        let url = [("sasl.oauthbearer.token.endpoint.url", "http://localhost:1/token")];
        let missing = tokens(&url, "clientId=\"a\"").unwrap_err();
        assert!(missing.contains("client.credentials.client.secret"), "{missing}");
        assert!(tokens(&url, "clientId=\"a\" clientSecret=\"b\"").is_ok());
    }
}
