//! Tokens of an identity provider, by which a client gets in with OAUTHBEARER: where they come from, and new ones before
//! they expire. The keys are those of Java's clients, the older ones in `sasl.jaas.config` among them.

use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_common::sasl_mechanism::SaslMechanism;
use broker_config::{LoginModules, SaslIdentity, truststore};
use broker_security::http_client::agent;
use broker_security::oauth::jws::Jws;
use serde::Deserialize;

use crate::cli::output::complain;
use crate::cli::zone::now_ms;

/// A provider that needs longer does not answer.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// No token is nearly so long.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// Part of a token's life after which there has to be a new one: connections log in again a little later.
const RENEWED_AFTER: f64 = 0.7;

/// Between two attempts to get one, and at least between two tokens.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// Where tokens come from.
#[derive(Debug)]
pub(super) struct Tokens {
    source: Source,
    /// What the provider does not say and brokers want to know, as RFC 7628 has it behind a token.
    extensions: String,
}

#[derive(Debug)]
enum Source {
    /// A file, in which somebody puts new ones.
    File(PathBuf),
    Provider(Provider),
}

struct Provider {
    url: String,
    agent: ureq::Agent,
    /// `Basic ...`
    authorization: String,
    scope: Option<String>,
}

/// What a provider answers.
#[derive(Deserialize)]
struct Answer {
    access_token: String,
    /// In seconds.
    expires_in: Option<u64>,
}

/// A login that is good for a while.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) identity: SaslIdentity,
    /// None: nobody says for how long.
    pub(super) lives: Option<Duration>,
}

impl Tokens {
    /// As the properties of a client say it.
    pub(super) fn of<'a>(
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
            return Ok(Self { source: Source::File(path), extensions });
        }
        let either = |key: &str, option: &str| {
            value(key).map(str::to_owned).or(jaas.option(option).map(str::to_owned))
        };
        let needed = |key: &str, option: &str| {
            either(key, option).ok_or_else(|| format!("OAUTHBEARER requires {key}"))
        };
        let id = needed("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
        let secret = needed("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
        let provider = Provider {
            url: url.to_owned(),
            agent: agent(url, truststore(jaas).as_ref(), ANSWER_MAX)?,
            authorization: format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}"))),
            scope: either("sasl.oauthbearer.scope", "scope"),
        };
        Ok(Self { source: Source::Provider(provider), extensions })
    }

    /// Gets one. Blocks.
    pub(super) fn fetch(&self) -> Result<Token, String> {
        let (token, expires_in) = match &self.source {
            Source::File(path) => {
                let read = std::fs::read_to_string(path);
                let why = |error| format!("cannot read a token from {}: {error}", path.display());
                (read.map_err(why)?.trim().to_owned(), None)
            }
            Source::Provider(provider) => {
                let answer = provider.ask()?;
                (answer.access_token, answer.expires_in.map(Duration::from_secs))
            }
        };
        let lives = expires_in.or_else(|| Jws::parse(&token).ok()?.life(now_ms()));
        let identity = SaslIdentity {
            mechanism: SaslMechanism::OauthBearer,
            user: "the owner of this token".to_owned(),
            password: token + &self.extensions,
            is_by_token: false,
        };
        Ok(Token { identity, lives })
    }

    /// Has a new one there in time, as long as somebody logs in with it.
    pub(super) fn keep_fresh(
        self: Arc<Self>,
        lives: Duration,
        login: &Arc<ArcSwapOption<SaslIdentity>>,
    ) {
        let login = Arc::downgrade(login);
        let renew = move || {
            let mut pause = lives.mul_f64(RENEWED_AFTER);
            loop {
                // Commands that look again and again make a client each time: its thread ends soon after it.
                let mut left = pause.max(PAUSE_MIN);
                while !left.is_zero() && login.strong_count() > 0 {
                    let nap = left.min(PAUSE_MIN);
                    std::thread::sleep(nap);
                    left -= nap;
                }
                let Some(login) = login.upgrade() else { return };
                pause = match self.fetch() {
                    Ok(Token { identity, lives }) => {
                        login.store(Some(Arc::new(identity)));
                        let Some(lives) = lives else { return };
                        lives.mul_f64(RENEWED_AFTER)
                    }
                    Err(why) => {
                        complain(&why);
                        PAUSE_MIN
                    }
                };
            }
        };
        if let Err(error) = std::thread::Builder::new().spawn(renew) {
            complain(&format!(
                "cannot start the token refresh, so this command will fail when its token expires: {error}"
            ));
        }
    }
}

impl Provider {
    fn ask(&self) -> Result<Answer, String> {
        let why = |error: &dyn std::fmt::Display| {
            format!("cannot fetch a token from {}: {error}", self.url)
        };
        let grant = ("grant_type", "client_credentials");
        let scope = self.scope.as_deref().map(|scope| ("scope", scope));
        let request = self.agent.post(&self.url).header("Authorization", &self.authorization);
        let answer = request.header("Accept", "application/json");
        let answer = answer.send_form([grant].into_iter().chain(scope)).map_err(|e| why(&e))?;
        let body = answer.into_body().into_reader().take(ANSWER_BYTES_MAX);
        serde_json::from_reader(body).map_err(|error| why(&error))
    }
}

/// The client's secret stays out of logs.
impl std::fmt::Debug for Provider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenEndpoint").field("url", &self.url).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;

    use super::*;

    fn tokens(properties: &[(&str, &str)], jaas: &str) -> Result<Tokens, String> {
        let value = |key: &str| properties.iter().find(|one| one.0 == key).map(|one| one.1);
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
        Tokens::of(value, &LoginModules::parse(&format!("{module} {jaas};")).unwrap())
    }

    #[test]
    fn a_token_in_a_file_is_shown_with_what_belongs_to_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let claims = BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":1700000100}"#);
        let token = format!("e30.{claims}.AA");
        std::fs::write(file.path(), format!("{token}\n")).unwrap();
        let url = format!("file://{}", file.path().display());
        let url = [("sasl.oauthbearer.token.endpoint.url", &*url)];
        let shown = tokens(&url, "extension_logicalCluster=\"lkc-1\"").unwrap().fetch().unwrap();
        assert_eq!(shown.identity.password, format!("{token}\u{1}logicalCluster=lkc-1"));
        assert_eq!(shown.lives, Some(Duration::ZERO), "it has expired");
        let life = Jws::parse(&token).unwrap().life(1_700_000_000_000);
        assert_eq!(life, Some(Duration::from_secs(100)));
    }

    #[test]
    fn what_is_missing_is_named() {
        let missing = tokens(&[], "").unwrap_err();
        assert!(missing.contains("sasl.oauthbearer.token.endpoint.url"), "{missing}");
        let url = [("sasl.oauthbearer.token.endpoint.url", "http://localhost:1/token")];
        let missing = tokens(&url, "clientId=\"a\"").unwrap_err();
        assert!(missing.contains("client.credentials.client.secret"), "{missing}");
        assert!(tokens(&url, "clientId=\"a\" clientSecret=\"b\"").is_ok());
    }
}
