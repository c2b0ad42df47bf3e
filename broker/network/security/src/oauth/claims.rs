//! Validates the claims of a verified JWT, following the rules of Kafka's `BrokerJwtValidator` or of Strimzi.

use std::collections::BTreeSet;

use broker_config::ClaimRules;
use broker_config::oauth::{GroupsClaim, StrimziRules};
use node_common::java_text;
use node_common::principal::Groups;
use serde_json::Value;

use super::jwt::JsonObject;

/// The subject, groups and expiry of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    pub name: String,
    pub groups: Groups,
    pub expires_ms: i64,
}

/// The reason why the claims are invalid. The message contains no token data except the audience and the issuer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    #[error("it has no claim {0:?} of the expected type")]
    Missing(String),
    #[error("it expired {0} s ago; check the clock of this machine")]
    Expired(i64),
    #[error("it is not valid for another {0} s; check the clock of this machine")]
    NotYetValid(i64),
    #[error("it expires before it was issued")]
    Inconsistent,
    #[error("its audience is {found}, expected one of {expected:?}")]
    Audience { found: String, expected: Vec<String> },
    #[error("its issuer is {found}, expected {expected:?}")]
    Issuer { found: String, expected: String },
    #[error("its claim {0:?} has a duplicate or empty scope")]
    Scope(String),
    #[error("its claim {0:?} starts or ends with a space or a control character")]
    PaddedSubject(String),
    #[error(
        "its claim typ or token_type is not \"Bearer\"; if the provider omits it, set oauth.check.access.token.type=false"
    )]
    TokenType,
    #[error(
        "the provider omitted its claim {0:?}, because the user has too many groups; include only the groups of this application"
    )]
    OmittedGroups(String),
}

/// Validates the claims and returns the subject and expiry.
///
/// # Errors
/// A required claim is missing or invalid, or the token is expired or not yet valid.
pub fn check(rules: &ClaimRules, claims: &JsonObject, now_ms: i64) -> Result<Bearer, ClaimError> {
    let now = now_ms.div_euclid(1000);
    let expires = seconds(claims, "exp")?;
    let issued = seconds(claims, "iat")?;
    if now - rules.clock_skew_seconds >= expires {
        return Err(ClaimError::Expired(now - expires));
    }
    if claims.contains_key("nbf") {
        let not_before = seconds(claims, "nbf")?;
        if now + rules.clock_skew_seconds < not_before {
            return Err(ClaimError::NotYetValid(not_before - now));
        }
        if expires < not_before {
            return Err(ClaimError::Inconsistent);
        }
    }
    if expires < issued {
        return Err(ClaimError::Inconsistent);
    }
    check_audience(&rules.expected_audience, claims)?;
    check_issuer(rules.expected_issuer.as_deref(), claims)?;
    check_scope(rules, claims)?;
    let name = username(&rules.sub_claim_name, claims)?;
    let groups = groups(rules.groups.as_ref(), claims)?;
    Ok(Bearer { name: name.to_owned(), groups, expires_ms: expires.saturating_mul(1000) })
}

/// Returns the name of the user in `claim`.
pub(super) fn username<'a>(claim: &str, claims: &'a JsonObject) -> Result<&'a str, ClaimError> {
    let name = claims.get(claim).and_then(Value::as_str).unwrap_or_default();
    if name.is_empty() {
        return Err(ClaimError::Missing(claim.to_owned()));
    }
    // Kafka trims the subject, which lets the identity provider's user "admin " act as "admin".
    if java_text::trim(name) != name {
        return Err(ClaimError::PaddedSubject(claim.to_owned()));
    }
    Ok(name)
}

/// Validates the claims as Strimzi does, which allows no clock skew and reads neither `iat` nor `nbf`.
pub(super) fn check_strimzi(
    rules: &StrimziRules,
    claims: &JsonObject,
    now_ms: i64,
) -> Result<Bearer, ClaimError> {
    // Unlike RFC 7519, Strimzi accepts a quoted expiry, and several audiences in one string.
    let text = |name: &str| claims.get(name).and_then(Value::as_str).unwrap_or_default();
    let quoted = text("exp").parse::<u32>().map(i64::from);
    let expires_ms = quoted.or_else(|_| seconds(claims, "exp"))?.saturating_mul(1000);
    if now_ms >= expires_ms {
        return Err(ClaimError::Expired((now_ms - expires_ms) / 1000));
    }
    if text("aud").split(' ').all(|audience| rules.audience.as_deref() != Some(audience)) {
        check_audience(rules.audience.as_slice(), claims)?;
    }
    check_issuer(rules.issuer.as_deref(), claims)?;
    let token_type = claims.get("typ").or(claims.get("token_type")).and_then(Value::as_str);
    if rules.checks_token_type && token_type != Some("Bearer") {
        return Err(ClaimError::TokenType);
    }
    // Strimzi accepts a token whatever its groups claim contains.
    let groups = groups(rules.groups.as_ref(), claims).unwrap_or_else(|_| Groups::unknown());
    Ok(Bearer { name: strimzi_username(rules, claims)?, groups, expires_ms })
}

/// Returns the groups in `claim`. A claim that cannot be read is an error, because a group may have deny ACLs.
pub(super) fn groups(
    claim: Option<&GroupsClaim>,
    claims: &JsonObject,
) -> Result<Groups, ClaimError> {
    let Some(GroupsClaim { path, delimiter }) = claim else { return Ok(Groups::default()) };
    let name = path.join(".");
    let names: Option<Vec<&str>> = match (nested(claims, path), delimiter) {
        _ if path.is_empty() => return Ok(Groups::unknown()),
        // Microsoft Entra ID replaces more than 200 groups with a reference (OIDC Core, section 5.6.2).
        (None, _) if claims.get("_claim_names").is_some_and(|it| it.get(&name).is_some()) => {
            return Err(ClaimError::OmittedGroups(name));
        }
        (None | Some(Value::Null), _) => Some(Vec::new()),
        (Some(Value::Array(names)), _) => names.iter().map(Value::as_str).collect(),
        (Some(Value::String(names)), Some(delimiter)) => {
            Some(names.split(delimiter.as_str()).map(java_text::trim).collect())
        }
        (Some(value), _) => value.as_str().map(|name| vec![name]),
    };
    names.map(Groups::new).ok_or(ClaimError::Missing(name))
}

/// Returns whether the claims say anything about the groups, even that there are none.
pub(super) fn has_groups(claim: Option<&GroupsClaim>, claims: &JsonObject) -> bool {
    claim.is_some_and(|it| nested(claims, &it.path).is_some_and(|value| !value.is_null()))
        || groups(claim, claims) != Ok(Groups::default())
}

fn nested<'a>(claims: &'a JsonObject, path: &[String]) -> Option<&'a Value> {
    let (first, rest) = path.split_first()?;
    rest.iter().try_fold(claims.get(first)?, |object, name| object.get(name))
}

/// Returns the username, including its prefix, under Strimzi's rules.
///
/// # Errors
/// The token has none of the configured claims, or the claim has surrounding white space.
fn strimzi_username(rules: &StrimziRules, claims: &JsonObject) -> Result<String, ClaimError> {
    for claim in &rules.usernames {
        let name = match nested(claims, &claim.path) {
            Some(Value::String(name)) if !name.is_empty() => name.clone(),
            Some(Value::Number(number)) => number.to_string(),
            _ => continue,
        };
        if java_text::trim(&name) != name {
            return Err(ClaimError::PaddedSubject(claim.path.join(".")));
        }
        return Ok(format!("{}{name}", claim.prefix));
    }
    let preferred = rules.usernames.first().map(|claim| claim.path.join("."));
    Err(ClaimError::Missing(preferred.unwrap_or_default()))
}

fn check_audience(accepted: &[String], claims: &JsonObject) -> Result<(), ClaimError> {
    if accepted.is_empty() {
        return Ok(());
    }
    let is_expected =
        |audience: &Value| accepted.iter().any(|expected| audience.as_str() == Some(expected));
    match claims.get("aud") {
        Some(Value::Array(audiences)) if audiences.iter().any(is_expected) => Ok(()),
        Some(audience) if is_expected(audience) => Ok(()),
        found => Err(ClaimError::Audience {
            found: found.map_or("missing".to_owned(), Value::to_string),
            expected: accepted.to_vec(),
        }),
    }
}

fn check_issuer(expected: Option<&str>, claims: &JsonObject) -> Result<(), ClaimError> {
    let Some(expected) = expected else { return Ok(()) };
    match claims.get("iss") {
        Some(Value::String(issuer)) if issuer == expected => Ok(()),
        found => Err(ClaimError::Issuer {
            found: found.map_or("missing".to_owned(), Value::to_string),
            expected: expected.to_owned(),
        }),
    }
}

/// Rejects duplicate and empty scopes, as Kafka does. Scopes are not otherwise used.
fn check_scope(rules: &ClaimRules, claims: &JsonObject) -> Result<(), ClaimError> {
    let name = &rules.scope_claim_name;
    let scopes = match claims.get(name) {
        Some(Value::Array(scopes)) => scopes.as_slice(),
        Some(scope @ Value::String(_)) => std::slice::from_ref(scope),
        _ => return Ok(()),
    };
    let mut seen = BTreeSet::new();
    let is_new = |scope: &Value| {
        let scope = java_text::trim(scope.as_str().unwrap_or_default());
        !scope.is_empty() && seen.insert(scope.to_owned())
    };
    if scopes.iter().all(is_new) { Ok(()) } else { Err(ClaimError::Scope(name.clone())) }
}

/// Reads a time claim as whole seconds since the Unix epoch.
fn seconds(claims: &JsonObject, name: &str) -> Result<i64, ClaimError> {
    let found = claims.get(name);
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates at i64::MAX")]
    let number = found.and_then(|n| n.as_i64().or_else(|| n.as_f64().map(|n| n as i64)));
    let seconds = number.filter(|seconds| *seconds >= 0);
    seconds.ok_or_else(|| ClaimError::Missing(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_read_completely_or_not_at_all() {
        for (claims, delimiter, expected) in [
            (json!({"g": ["b", "a,c", "b", ""]}), Some(","), Some("a,c|b")),
            (json!({"g": "b, a"}), Some(","), Some("a|b")),
            (json!({"g": "CN=a,O=b"}), None, Some("CN=a,O=b")),
            (json!({}), None, Some("")),
            (json!({"g": ["a", {"name": "b"}]}), None, None),
            (json!({"g": {"a": true}}), None, None),
            (json!({"_claim_names": {"g": "src1"}}), None, None),
        ] {
            let claim =
                GroupsClaim { path: vec!["g".to_owned()], delimiter: delimiter.map(str::to_owned) };
            let found = groups(Some(&claim), claims.as_object().unwrap()).ok();
            assert_eq!(
                found.map(|groups| groups.names().join("|")).as_deref(),
                expected,
                "{claims}"
            );
        }
    }
}
