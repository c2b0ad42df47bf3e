//! Per-listener config of OAUTHBEARER token validation (`sasl.oauthbearer.*`). The required keys match Kafka 4.4.
//!
//! Kafka accepts unsigned tokens unless a callback handler class is set. Here they must be enabled explicitly.

mod groups;
mod login;
mod oidc;
mod options;
mod strimzi;

use std::path::PathBuf;
use std::time::Duration;

use node_common::java_text;
use node_common::sasl_mechanism::SaslMechanism;

use self::options::{Options, file_path};
use super::error::ConfigError;
use super::jaas::LoginModules;
use super::listener_keys::ListenerKeys;
use super::settings::Layers;

pub use self::groups::GroupsClaim;
pub use self::login::{Assertion, CredentialSource, OauthLogin, TokenOrigin, TokenRefresh};
pub use self::oidc::OidcConfig;
pub use self::options::{OptionError, ProviderEndpoint};
pub(crate) use self::strimzi::global_options;
pub use self::strimzi::{StrimziRules, UsernameClaim};

/// How a listener validates OAUTHBEARER tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OauthConfig {
    /// Verifies signatures with the keys of an identity provider.
    Signed { rules: ClaimRules, keys: KeySource, refresh: JwksRefresh },
    /// Like `Signed`, with the rules of Strimzi's validator.
    Strimzi { rules: StrimziRules, keys: KeySource, refresh: JwksRefresh },
    /// Accepts unsigned tokens.
    Unsecured(UnsecuredRules),
}

/// The rules for the claims of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRules {
    /// The `aud` claim must contain one of these. If empty, any audience is accepted.
    pub expected_audience: Vec<String>,
    /// `None` accepts any issuer, provided that the signature is valid.
    pub expected_issuer: Option<String>,
    pub clock_skew_seconds: i64,
    pub scope_claim_name: String,
    pub sub_claim_name: String,
    pub groups: Option<GroupsClaim>,
}

/// The location of the identity provider's JWKS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    File(PathBuf),
    Url(Box<ProviderEndpoint>),
}

/// When the JWKS is loaded, and which of its keys are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JwksRefresh {
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub interval: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`
    pub backoff: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`
    pub backoff_max: Duration,
    /// The minimum time between refreshes for unknown keys, so that forged tokens cannot flood the provider.
    pub min_pause: Duration,
    /// How long the keys are trusted without a successful refresh. `None` means indefinitely.
    pub expiry: Option<Duration>,
    pub key_use: KeyUse,
}

/// The accepted values of a key's `use` parameter (RFC 7517).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyUse {
    Signature,
    SignatureOrUnset,
    Any,
}

const CLASS: &str = "sasl.server.callback.handler.class";
const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";

/// The simple class name of Kafka's validator, whose package has changed between releases.
const SIGNED_CLASS: &str = "OAuthBearerValidatorCallbackHandler";
const STRIMZI_CLASS: &str = "JaasServerOauthValidatorCallbackHandler";
const UNSECURED_CLASS: &str = "OAuthBearerUnsecuredValidatorCallbackHandler";

impl OauthConfig {
    /// Reads the config of a listener. `jaas` holds the options of its login module.
    ///
    /// # Errors
    /// A required config is missing or invalid.
    pub(super) fn for_listener(
        layers: &Layers,
        listener: &str,
        jaas: &LoginModules,
    ) -> Result<Self, ConfigError> {
        let keys = ListenerKeys { layers, listener, mechanism: Some(SaslMechanism::OauthBearer) };
        let options = Options::for_listener(keys, jaas)?;
        let groups = GroupsClaim::read(keys)?;
        let read_strimzi = || {
            strimzi::validator(&options, groups.clone()).map_err(|error| error.for_listener(keys))
        };
        // Strimzi's listeners have an `unsecured` option only to satisfy Kafka's default login handler.
        let is_strimzi = jaas.option_names().any(|name| name.starts_with("oauth."))
            || (options.get(URL).is_none() && strimzi::configures_validator(&layers.strimzi));
        let unsecured = match options.class(CLASS) {
            Some(STRIMZI_CLASS) => return read_strimzi(),
            None | Some(UNSECURED_CLASS) if is_strimzi => return read_strimzi(),
            Some(SIGNED_CLASS) => false,
            Some(UNSECURED_CLASS) => true,
            Some(_) => {
                let reason = "Java classes cannot be loaded; \
                     org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler \
                     is built in";
                return Err(keys.rejected(CLASS, reason));
            }
            None => keys.text(URL)?.is_none() && jaas.option_names().any(UnsecuredRules::is_option),
        };
        if unsecured {
            let rules = UnsecuredRules::new(|name| jaas.option(name));
            return rules
                .map(|rules| Self::Unsecured(UnsecuredRules { groups, ..rules }))
                .map_err(|reason| keys.rejected("sasl.jaas.config", reason));
        }
        let Some(url) = keys.text(URL)? else {
            let reason = "OAUTHBEARER needs the JWKS of the identity provider as an https:// or file:// \
                 URL; for development, the option unsecuredLoginStringClaim_sub in \
                 sasl.jaas.config enables unsigned tokens";
            return Err(keys.rejected(URL, reason));
        };
        let source = if let Some(path) = file_path(&url) {
            KeySource::File(path)
        } else {
            let endpoint = options.endpoint(URL).map_err(|error| error.for_listener(keys))?;
            KeySource::Url(Box::new(ProviderEndpoint { sends_accept_header: false, ..endpoint }))
        };
        let milliseconds = |key| keys.number(key).map(Duration::from_millis);
        Ok(Self::Signed {
            rules: keys.rules()?,
            keys: source,
            refresh: JwksRefresh {
                interval: milliseconds("sasl.oauthbearer.jwks.endpoint.refresh.ms")?,
                backoff: milliseconds("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")?,
                backoff_max: milliseconds("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")?,
                min_pause: Duration::from_secs(1),
                expiry: None,
                key_use: KeyUse::SignatureOrUnset,
            },
        })
    }

    /// Returns the claim that lists a user's groups, or `None` if users have no groups.
    pub fn groups(&self) -> Option<&GroupsClaim> {
        match self {
            Self::Signed { rules, .. } => rules.groups.as_ref(),
            Self::Strimzi { rules, .. } => rules.groups.as_ref(),
            Self::Unsecured(rules) => rules.groups.as_ref(),
        }
    }

    /// Returns startup warnings about token checks that are disabled on `listener`.
    pub fn warnings(&self, listener: &str) -> Vec<String> {
        match self {
            Self::Unsecured(_) => vec![format!(
                "Listener {listener} accepts unsigned OAUTHBEARER tokens, so any client can claim \
                 any identity. Use this only for development"
            )],
            Self::Strimzi { rules, .. } => {
                let issuer = rules.issuer.is_none().then(|| {
                    format!("Listener {listener} accepts tokens with any iss claim (oauth.check.issuer=false); replace that option with oauth.valid.issuer.uri")
                });
                let groups = rules.groups.as_ref().is_some_and(|it| it.path.is_empty()).then(|| {
                    format!(
                        "Listener {listener} cannot evaluate oauth.groups.claim, so its users have the deny ACLs of \
                         all groups and the allow ACLs of none; use a path like $.realm_access.roles"
                    )
                });
                issuer.into_iter().chain(groups).collect()
            }
            Self::Signed { rules, .. } => {
                let warning = |key, claim, name| {
                    format!(
                        "Listener {listener} accepts tokens with any {claim} claim ({key}=true); replace that config with \
                         sasl.oauthbearer.expected.{name}"
                    )
                };
                let audience = rules
                    .expected_audience
                    .is_empty()
                    .then(|| warning(ANY_AUDIENCE, "aud", "audience"));
                let issuer =
                    rules.expected_issuer.is_none().then(|| warning(ANY_ISSUER, "iss", "issuer"));
                audience.into_iter().chain(issuer).collect()
            }
        }
    }
}

impl ListenerKeys<'_> {
    fn rules(&self) -> Result<ClaimRules, ConfigError> {
        let expected_audience = self.list(AUDIENCE)?;
        let expected_issuer = self.text(ISSUER)?;
        if expected_audience.is_empty() && !self.flag(ANY_AUDIENCE)? {
            return Err(self.rejected(
                AUDIENCE,
                not_verified(
                    AUDIENCE,
                    "audience (\"aud\")",
                    "the audience(s) that identify this cluster",
                    ANY_AUDIENCE,
                    "audience",
                ),
            ));
        }
        if expected_issuer.is_none() && !self.flag(ANY_ISSUER)? {
            return Err(self.rejected(
                ISSUER,
                not_verified(
                    ISSUER,
                    "issuer (\"iss\")",
                    "the issuer URL of the OAuth/OIDC provider that signs the tokens",
                    ANY_ISSUER,
                    "issuer",
                ),
            ));
        }
        let claim = |key| self.text(key).map(Option::unwrap_or_default);
        let skew = self.number("sasl.oauthbearer.clock.skew.seconds")?;
        Ok(ClaimRules {
            expected_audience,
            expected_issuer,
            clock_skew_seconds: i64::try_from(skew).unwrap_or(i64::MAX),
            scope_claim_name: claim("sasl.oauthbearer.scope.claim.name")?,
            sub_claim_name: claim("sasl.oauthbearer.sub.claim.name")?,
            groups: GroupsClaim::read(*self)?,
        })
    }
}

/// Returns Kafka's error message for a claim that cannot be verified.
fn not_verified(key: &str, claim: &str, expected: &str, allow_key: &str, noun: &str) -> String {
    format!(
        "The OAuth validator for the broker requires \"{key}\" to be configured so that the token's {claim} \
         claim can be verified, but it was not set. Set \"{key}\" to {expected}, or set \"{allow_key}\" to true to accept \
         tokens regardless of their {noun}."
    )
}

#[cfg(test)]
mod tests;

/// The prefix of the JAAS options for unsigned tokens, on both clients and servers.
const PREFIX: &str = "unsecured";

/// The validation rules for unsigned tokens, from the options of the login module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredRules {
    pub principal_claim_name: String,
    pub scope_claim_name: String,
    pub required_scope: Vec<String>,
    pub clock_skew_ms: i64,
    pub groups: Option<GroupsClaim>,
}

const SKEW: &str = "unsecuredValidatorAllowableClockSkewMs";

/// The error of [`UnsecuredRules::new`].
#[derive(Debug, thiserror::Error)]
#[error("{SKEW} must be a non-negative number of milliseconds")]
pub struct InvalidClockSkew;

impl UnsecuredRules {
    /// Returns whether a JAAS option with this name enables unsigned tokens.
    pub fn is_option(name: &str) -> bool {
        name.starts_with(PREFIX)
    }

    /// Reads the rules from JAAS options.
    ///
    /// # Errors
    /// The clock skew is not a non-negative integer.
    pub fn new<'a>(option: impl Fn(&str) -> Option<&'a str>) -> Result<Self, InvalidClockSkew> {
        let given = |name| option(name).map(java_text::trim).filter(|value| !value.is_empty());
        let clock_skew_ms = match given(SKEW).map(str::parse::<i32>) {
            None => 0,
            Some(Ok(skew)) if skew >= 0 => skew.into(),
            Some(_) => return Err(InvalidClockSkew),
        };
        let required = given("unsecuredValidatorRequiredScope").unwrap_or_default();
        Ok(Self {
            principal_claim_name: given("unsecuredValidatorPrincipalClaimName")
                .unwrap_or("sub")
                .to_owned(),
            scope_claim_name: given("unsecuredValidatorScopeClaimName")
                .unwrap_or("scope")
                .to_owned(),
            required_scope: required.split_ascii_whitespace().map(str::to_owned).collect(),
            clock_skew_ms,
            groups: None,
        })
    }
}
