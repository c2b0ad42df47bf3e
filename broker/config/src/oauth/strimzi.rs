//! The `oauth.*` options of Strimzi's OAuth library, with the defaults of its version 0.18.
//!
//! An option that is not listed here prevents startup, because it could restrict access.

use std::time::Duration;

use super::options::{OptionError, Options, basic};
use super::{GroupsClaim, JwksRefresh, KeySource, KeyUse, OauthConfig};
use crate::jvm::SystemProperties;
use crate::settings::{Origin, Setting, Settings};

pub(super) const JWKS_URI: &str = "oauth.jwks.endpoint.uri";

/// The implemented options, without the prefix `oauth.`.
const IMPLEMENTED: &str = "access.token access.token.is.jwt access.token.location audience \
    check.access.token.type check.audience check.issuer client.assertion client.assertion.location \
    client.assertion.type client.credentials.grant.type client.id client.secret \
    connect.timeout.seconds fallback.username.claim fallback.username.prefix include.accept.header \
    jwks.endpoint.uri jwks.expiry.seconds jwks.ignore.key.use jwks.refresh.min.pause.seconds \
    jwks.refresh.seconds max.token.expiry.seconds password.grant.password password.grant.username \
    read.timeout.seconds refresh.token refresh.token.location scope server.bearer.token \
    server.bearer.token.location ssl.endpoint.identification.algorithm ssl.truststore.certificates \
    ssl.truststore.location ssl.truststore.password token.endpoint.uri username.claim \
    username.prefix valid.issuer.uri validation.skip.type.check groups.claim groups.claim.delimiter";

/// The options that do not affect access. They concern the JVM, retries or introspection.
const WITHOUT_EFFECT: &str = "config.id crypto.provider.bouncycastle \
    crypto.provider.bouncycastle.position enable.metrics fail.fast \
    http.retries http.retry.pause.millis ssl.secure.random.implementation \
    ssl.truststore.type userinfo.endpoint.uri valid.token.type";

/// The unsupported options, each with the closest built-in feature. They may be set to `false`.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("custom.claim.check", "restrict access with oauth.check.audience and ACLs"),
    ("force.jsonpath.username.extraction", "name a nested claim like ['user'].['name']"),
    ("introspection.endpoint.uri", "validate JWTs with oauth.jwks.endpoint.uri"),
    ("tokens.not.jwt", "validate JWTs with oauth.jwks.endpoint.uri"),
];

/// Strimzi's rules for the claims of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrimziRules {
    /// `None` accepts any issuer.
    pub issuer: Option<String>,
    /// `None` accepts any audience.
    pub audience: Option<String>,
    /// Whether the claim `typ`, or else `token_type`, must be `Bearer`.
    pub checks_token_type: bool,
    /// The first of these claims that a token has names the user.
    pub usernames: Vec<UsernameClaim>,
    pub groups: Option<GroupsClaim>,
}

/// A claim that holds a username.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsernameClaim {
    /// The names of the enclosing objects, followed by the name of the claim.
    pub path: Vec<String>,
    /// The text that precedes the claim's value in the username.
    pub prefix: String,
}

fn accepted() -> impl Iterator<Item = &'static str> {
    IMPLEMENTED.split_whitespace().chain(WITHOUT_EFFECT.split_whitespace())
}

/// Returns the options that are set for all listeners, as system properties or as variables like `OAUTH_CLIENT_ID`.
pub(crate) fn global_options(jvm: &SystemProperties, environment: &[(String, String)]) -> Settings {
    let variable = |wanted: &str| {
        let (name, value) = environment.iter().find(|(name, _)| name == wanted)?;
        Some(Setting { value: value.clone(), origin: Origin::Env(name.clone()) })
    };
    let read = |option: &str| {
        let name = format!("oauth.{option}");
        let upper_case = name.to_uppercase().replace('.', "_");
        let property = jvm.setting(&name).cloned();
        let setting = property.or_else(|| variable(&upper_case)).or_else(|| variable(&name))?;
        Some((name, setting))
    };
    accepted().chain(UNSUPPORTED.map(|(option, _)| option)).filter_map(read).collect()
}

/// Returns whether the global options configure a validator. Other programs also use names like `OAUTH_CLIENT_ID`.
pub(super) fn configures_validator(global: &Settings) -> bool {
    let names = [JWKS_URI, "oauth.introspection.endpoint.uri", "oauth.valid.issuer.uri"];
    names.into_iter().any(|name| global.contains_key(name))
}

/// Reads the equivalent of `JaasServerOauthValidatorCallbackHandler`. `groups` applies without `oauth.groups.claim`.
pub(super) fn validator(
    options: &Options,
    groups: Option<GroupsClaim>,
) -> Result<OauthConfig, OptionError> {
    for (option, _) in options.with_prefix("oauth.") {
        if !option.starts_with("sasl.extension.") && accepted().all(|known| known != option) {
            let known = UNSUPPORTED.iter().find(|(known, _)| *known == option);
            let name = format!("oauth.{option}");
            if known.is_some() && matches!(options.flag(&name, true), Ok(false)) {
                continue;
            }
            let fix = known.map_or("correct or remove it", |(_, fix)| *fix);
            return Err(OptionError::new(&name, format!("is not supported; {fix}")));
        }
    }
    options.required(
        JWKS_URI,
        "on a listener with oauth.* options, which never accepts unsigned tokens",
    )?;
    if !options.flag("oauth.access.token.is.jwt", true)? {
        return Err(OptionError::new(
            "oauth.access.token.is.jwt",
            "must be true, because only JWTs can be validated",
        ));
    }
    let mut endpoint = options.endpoint(JWKS_URI)?;
    let bearer = options.credential("oauth.server.bearer.token").map(|token| ("Bearer", token));
    let client = options.get("oauth.client.id").zip(options.get("oauth.client.secret"));
    endpoint.authorization = bearer.or(client.map(|(id, secret)| basic(id, secret)));
    let keys = KeySource::Url(Box::new(endpoint));
    Ok(OauthConfig::Strimzi { rules: rules(options, groups)?, keys, refresh: refresh(options)? })
}

fn refresh(options: &Options) -> Result<JwksRefresh, OptionError> {
    const INTERVAL: &str = "oauth.jwks.refresh.seconds";
    let interval = options.seconds(INTERVAL, 300)?;
    let expiry = options.seconds("oauth.jwks.expiry.seconds", 360)?;
    if interval.is_zero() || interval >= expiry {
        let interval = interval.as_secs();
        let expiry = expiry.as_secs();
        let problem = format!(
            "is {interval}; expected a positive number below oauth.jwks.expiry.seconds ({expiry})"
        );
        return Err(OptionError::new(INTERVAL, problem));
    }
    let min_pause = options.seconds("oauth.jwks.refresh.min.pause.seconds", 1)?;
    let ignores_use = options.flag("oauth.jwks.ignore.key.use", false)?;
    Ok(JwksRefresh {
        interval,
        backoff: min_pause.max(Duration::from_secs(1)),
        backoff_max: min_pause.max(Duration::from_secs(10)),
        min_pause,
        expiry: Some(expiry),
        key_use: if ignores_use { KeyUse::Any } else { KeyUse::Signature },
    })
}

fn rules(options: &Options, groups: Option<GroupsClaim>) -> Result<StrimziRules, OptionError> {
    const ISSUER: &str = "oauth.valid.issuer.uri";
    if options.flag("oauth.check.issuer", true)? {
        options.required(ISSUER, "unless oauth.check.issuer is false")?;
    }
    let audience = || options.required("oauth.client.id", "by oauth.check.audience");
    let audience = options.flag("oauth.check.audience", false)?.then(audience).transpose()?;
    let fallback = username(options, "oauth.fallback.username")?;
    if fallback.is_some() {
        options.required("oauth.username.claim", "by oauth.fallback.username.claim")?;
    }
    let subject = || UsernameClaim { path: vec!["sub".to_owned()], prefix: String::new() };
    let preferred = username(options, "oauth.username")?.unwrap_or_else(subject);
    let skips_type = options.flag("oauth.validation.skip.type.check", false)?;
    Ok(StrimziRules {
        issuer: options.get(ISSUER).map(str::to_owned),
        audience: audience.map(str::to_owned),
        checks_token_type: options.flag("oauth.check.access.token.type", !skips_type)?,
        usernames: [preferred].into_iter().chain(fallback).collect(),
        groups: GroupsClaim::from_strimzi(options).or(groups),
    })
}

/// Reads the options `NAME.claim` and `NAME.prefix`.
fn username(options: &Options, name: &str) -> Result<Option<UsernameClaim>, OptionError> {
    let option = format!("{name}.claim");
    let prefix = options.get(&format!("{name}.prefix"));
    if options.get(&option).or(prefix).is_none() {
        return Ok(None);
    }
    let claim = options.required(&option, &format!("by {name}.prefix"))?;
    let Some(path) = claim_path(claim.trim()) else {
        let problem = format!("is {claim}; expected a claim name or a path like ['user'].['name']");
        return Err(OptionError::new(&option, problem));
    };
    Ok(Some(UsernameClaim { path, prefix: prefix.unwrap_or_default().to_owned() }))
}

/// Parses a claim name, or a JSONPath that starts with a bracket and consists only of member names.
fn claim_path(text: &str) -> Option<Vec<String>> {
    if !text.starts_with('[') {
        return Some(vec![text.to_owned()]);
    }
    member_names(text)
}

/// Parses member names like `a.b` or `['a'].['b']`.
pub(super) fn member_names(mut text: &str) -> Option<Vec<String>> {
    let mut path = Vec::new();
    while !text.is_empty() {
        let (name, rest) = match text.strip_prefix("['") {
            Some(quoted) => quoted.split_once("']")?,
            None => text.split_at(text.find(['.', '[']).unwrap_or(text.len())),
        };
        if name.is_empty() || name.contains(['\'', '\\', '*', '(']) {
            return None;
        }
        path.push(name.to_owned());
        text = rest.strip_prefix('.').unwrap_or(rest);
    }
    Some(path)
}
