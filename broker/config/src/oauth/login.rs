//! How a node or the CLI obtains OAUTHBEARER tokens, from Kafka's configs (KIP-768, KIP-1139) or Strimzi's options.

use std::path::PathBuf;
use std::time::Duration;

use super::options::{OptionError, Options, ProviderEndpoint, basic, file_path};
use crate::error::ConfigError;
use crate::jaas::LoginModules;
use crate::listener_keys::ListenerKeys;
use crate::secret::Secret;

const HANDLER: &str = "sasl.login.callback.handler.class";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const STRIMZI_URL: &str = "oauth.token.endpoint.uri";

/// The identifiers of RFC 7523.
const JWT_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const JWT_ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The source of the tokens for outgoing connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OauthLogin {
    pub origin: TokenOrigin,
    /// The names and values of the SASL extensions (KIP-342).
    pub extensions: Vec<(String, String)>,
    pub refresh: TokenRefresh,
}

/// Where a token comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenOrigin {
    /// The credential itself is the token.
    Local(CredentialSource),
    /// A token endpoint issues the token in response to `form` (RFC 6749).
    Endpoint { endpoint: Box<ProviderEndpoint>, form: Vec<(&'static str, CredentialSource)> },
}

/// A value that is read or created each time it is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialSource {
    Text(Secret),
    /// A file that another process keeps up to date.
    File(PathBuf),
    Signed(Box<Assertion>),
    /// An unsigned JWT. `options` has the JAAS options that start with `unsecuredLogin`, without that prefix.
    Unsigned {
        options: Vec<(String, String)>,
        lifetime: Duration,
    },
}

/// A JWT that the client signs with its private key (`sasl.oauthbearer.assertion.*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assertion {
    /// `RS256` or `ES256`.
    pub algorithm: String,
    /// A PKCS#8 key in PEM format.
    pub key_file: PathBuf,
    pub passphrase: Option<Secret>,
    /// A JSON file with the objects `header` and `payload`.
    pub template_file: Option<PathBuf>,
    pub claims: Vec<(&'static str, String)>,
    pub lifetime: Duration,
    /// How long before its creation the assertion is valid.
    pub backdating: Duration,
    pub includes_id: bool,
}

/// When a token is replaced (`sasl.login.refresh.*`), and the backoff after a failure (`sasl.login.retry.*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenRefresh {
    /// In thousandths of the lifetime.
    window: u32,
    /// In thousandths of the lifetime.
    jitter: u32,
    min_period: Duration,
    buffer: Duration,
    lifetime_max: Duration,
    backoff: Duration,
    backoff_max: Duration,
}

impl CredentialSource {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(Secret::new(text))
    }
}

impl OauthLogin {
    /// Reads the properties of a Java client. `value` returns the value of a property.
    ///
    /// # Errors
    /// A required setting is missing or invalid, or a class is not built in.
    pub fn for_client<'a>(
        value: impl Fn(&str) -> Option<&'a str>,
        jaas: &LoginModules,
    ) -> Result<Self, OptionError> {
        Self::read(&Options::new(value, jaas))
    }

    /// Reads the configs with which a node authenticates to a listener of other nodes.
    pub(crate) fn for_listener(
        keys: ListenerKeys<'_>,
        jaas: &LoginModules,
    ) -> Result<Self, ConfigError> {
        Self::read(&Options::for_listener(keys, jaas)?).map_err(|error| error.for_listener(keys))
    }

    fn read(options: &Options) -> Result<Self, OptionError> {
        let has_strimzi_source = options.get(STRIMZI_URL).is_some()
            || options.credential("oauth.access.token").is_some();
        let is_unsecured = !options.with_prefix("unsecuredLogin").is_empty()
            && options.get(super::strimzi::JWKS_URI).or(options.get(super::URL)).is_none();
        let origin = match options.class(HANDLER) {
            Some("OAuthBearerLoginCallbackHandler") => kafka_origin(options),
            Some("JaasClientOauthLoginCallbackHandler") => strimzi_origin(options),
            Some("OAuthBearerUnsecuredLoginCallbackHandler") => unsigned_origin(options),
            Some(_) => Err(not_built_in(HANDLER, "OAuthBearerLoginCallbackHandler")),
            None if options.get(URL).is_none() && has_strimzi_source => strimzi_origin(options),
            None if options.get(URL).is_none() && is_unsecured => unsigned_origin(options),
            None => kafka_origin(options),
        }?;
        let prefixes = ["extension_", "oauth.sasl.extension.", "unsecuredLoginExtension_"];
        let extensions = prefixes.map(|prefix| options.with_prefix(prefix)).concat();
        Ok(Self { origin, extensions, refresh: TokenRefresh::read(options)? })
    }
}

impl TokenRefresh {
    fn read(options: &Options) -> Result<Self, OptionError> {
        let thousandths = |key: &str| -> Result<u32, OptionError> {
            let fraction = options.number::<f64>(key)?.unwrap_or_default();
            Ok((fraction.clamp(0.0, 1.0) * 1000.0).round() as u32)
        };
        let milliseconds = |key: &str| -> Result<Duration, OptionError> {
            Ok(Duration::from_millis(options.number::<u64>(key)?.unwrap_or_default()))
        };
        // Strimzi's default of -1 means no limit.
        let limit = options.number::<i32>("oauth.max.token.expiry.seconds")?;
        let limit = limit.filter(|seconds| *seconds > 0).unwrap_or(i32::MAX);
        Ok(Self {
            window: thousandths("sasl.login.refresh.window.factor")?,
            jitter: thousandths("sasl.login.refresh.window.jitter")?,
            min_period: options.seconds("sasl.login.refresh.min.period.seconds", 0)?,
            buffer: options.seconds("sasl.login.refresh.buffer.seconds", 0)?,
            lifetime_max: Duration::from_secs(limit.unsigned_abs().into()),
            backoff: milliseconds("sasl.login.retry.backoff.ms")?,
            backoff_max: milliseconds("sasl.login.retry.backoff.max.ms")?,
        })
    }

    /// Returns the time after which a token with this `lifetime` is replaced. `random` selects the jitter.
    pub fn delay(&self, lifetime: Duration, random: u64) -> Duration {
        let lifetime = lifetime.min(self.lifetime_max);
        let jitter = random as u32 % (self.jitter + 1);
        let delay = lifetime * (self.window + jitter) / 1000;
        if self.min_period + self.buffer > lifetime {
            // Kafka then keeps no buffer at all, so that a brief outage of the provider lets the token expire.
            return delay.min(lifetime / 2);
        }
        delay.clamp(self.min_period, lifetime - self.buffer)
    }

    /// Returns the backoff before a retry. `retries` is 0 for the first one.
    pub fn backoff(&self, retries: u32) -> Duration {
        self.backoff.saturating_mul(2_u32.saturating_pow(retries)).min(self.backoff_max)
    }
}

fn not_built_in(key: &str, class: &str) -> OptionError {
    let package = "org.apache.kafka.common.security.oauthbearer";
    OptionError::new(
        key,
        format!("names a Java class, which cannot be loaded; {package}.{class} is built in"),
    )
}

fn unsigned_origin(options: &Options) -> Result<TokenOrigin, OptionError> {
    let lifetime = options.seconds("unsecuredLoginLifetimeSeconds", 3600)?;
    let options = options.with_prefix("unsecuredLogin");
    Ok(TokenOrigin::Local(CredentialSource::Unsigned { options, lifetime }))
}

fn kafka_origin(options: &Options) -> Result<TokenOrigin, OptionError> {
    let url = options
        .required(URL, "to obtain tokens: the token endpoint, or a file:// URL of a token")?;
    let is_jwt_grant = match options.class(RETRIEVER) {
        None
        | Some("DefaultJwtRetriever" | "ClientCredentialsJwtRetriever" | "FileJwtRetriever") => {
            false
        }
        Some("JwtBearerJwtRetriever") => true,
        Some(_) => return Err(not_built_in(RETRIEVER, "DefaultJwtRetriever")),
    };
    if let Some(path) = file_path(url) {
        return Ok(TokenOrigin::Local(CredentialSource::File(path)));
    }
    let client = |name: &str, option: &str| {
        let key = format!("sasl.oauthbearer.client.credentials.client.{name}");
        let value = options.required(&key, "for the client credentials grant");
        value.or_else(|error| options.get(option).ok_or(error))
    };
    let has = |name: &str| options.get(&format!("sasl.oauthbearer.assertion.{name}")).is_some();
    let text = CredentialSource::text;
    let mut endpoint = Box::new(options.endpoint(URL)?);
    let grant = if is_jwt_grant { JWT_GRANT } else { "client_credentials" };
    let mut form = vec![("grant_type", text(grant))];
    if is_jwt_grant {
        form.push(("assertion", assertion(options)?));
    } else if has("file") || has("private.key.file") {
        form.push(("client_assertion_type", text(JWT_ASSERTION)));
        form.push(("client_assertion", assertion(options)?));
        form.extend(client("id", "clientId").ok().map(|id| ("client_id", text(id))));
    } else {
        endpoint.authorization =
            Some(basic(client("id", "clientId")?, client("secret", "clientSecret")?));
    }
    let scope = options.get("sasl.oauthbearer.scope").or(options.get("scope"));
    form.extend(scope.map(|scope| ("scope", text(scope))));
    Ok(TokenOrigin::Endpoint { endpoint, form })
}

fn assertion(options: &Options) -> Result<CredentialSource, OptionError> {
    let key = |name: &str| format!("sasl.oauthbearer.assertion.{name}");
    if let Some(path) = options.get(&key("file")) {
        return Ok(CredentialSource::File(path.into()));
    }
    let claim =
        |name: &'static str| Some((name, options.get(&key(&format!("claim.{name}")))?.to_owned()));
    Ok(CredentialSource::Signed(Box::new(Assertion {
        algorithm: options.get(&key("algorithm")).unwrap_or_default().to_uppercase(),
        key_file: options.required(&key("private.key.file"), "to sign an assertion")?.into(),
        passphrase: options.get(&key("private.key.passphrase")).map(Secret::new),
        template_file: options.get(&key("template.file")).map(PathBuf::from),
        claims: ["aud", "iss", "sub"].into_iter().filter_map(claim).collect(),
        lifetime: options.seconds(&key("claim.exp.seconds"), 0)?,
        backdating: options.seconds(&key("claim.nbf.seconds"), 0)?,
        includes_id: options.flag(&key("claim.jti.include"), false)?,
    })))
}

fn strimzi_origin(options: &Options) -> Result<TokenOrigin, OptionError> {
    if let Some(token) = options.credential("oauth.access.token") {
        return Ok(TokenOrigin::Local(token));
    }
    let text = CredentialSource::text;
    let mut endpoint = Box::new(options.endpoint(STRIMZI_URL)?);
    let id = options.required("oauth.client.id", "to obtain tokens")?;
    let mut secret = options.get("oauth.client.secret");
    let assertion = options.credential("oauth.client.assertion").filter(|_| secret.is_none());
    let grant = options.get("oauth.client.credentials.grant.type").unwrap_or("client_credentials");
    let mut form = if let Some(token) = options.credential("oauth.refresh.token") {
        vec![
            ("grant_type", text("refresh_token")),
            ("refresh_token", token),
            ("client_id", text(id)),
        ]
    } else if let Some(user) = options.get("oauth.password.grant.username") {
        let password =
            options.required("oauth.password.grant.password", "for the password grant")?;
        // A public client identifies itself with an empty secret.
        secret = secret.or(Some(""));
        vec![
            ("grant_type", text("password")),
            ("username", text(user)),
            ("password", text(password)),
        ]
    } else if let Some(assertion) = assertion {
        let kind = options.get("oauth.client.assertion.type").unwrap_or(JWT_ASSERTION);
        vec![
            ("grant_type", text(grant)),
            ("client_id", text(id)),
            ("client_assertion_type", text(kind)),
            ("client_assertion", assertion),
        ]
    } else {
        options.required("oauth.client.secret", "for the client credentials grant")?;
        vec![("grant_type", text(grant))]
    };
    // Unlike Kafka by default, Strimzi encodes both values (RFC 6749, section 2.3.1).
    let encode =
        |value: &str| form_urlencoded::byte_serialize(value.as_bytes()).collect::<String>();
    endpoint.authorization = secret.map(|secret| basic(&encode(id), &encode(secret)));
    for name in ["scope", "audience"] {
        form.extend(options.get(&format!("oauth.{name}")).map(|value| (name, text(value))));
    }
    Ok(TokenOrigin::Endpoint { endpoint, form })
}
