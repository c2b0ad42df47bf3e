//! Unsigned OAUTHBEARER tokens, with which any client can claim any identity. They are for development only, and must
//! be enabled with `unsecured...` JAAS options. The rules match Kafka's `OAuthBearerUnsecuredValidatorCallbackHandler`.

use std::collections::BTreeSet;

use broker_config::oauth::UnsecuredRules;
use node_common::java_text;
use serde_json::Value;

use super::claims::{self, Bearer};
use super::jwt::{JsonObject, Jwt};

/// The reason why an unsigned token is rejected, and the required scope if that is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredTokenError {
    pub reason: &'static str,
    pub missing_scope: Option<String>,
}

/// Validates an unsigned token and returns its subject and expiry.
///
/// # Errors
/// The token is malformed, signed or expired, or it lacks the principal claim or a required scope.
pub fn check(
    rules: &UnsecuredRules,
    token: &str,
    now_ms: i64,
) -> Result<Bearer, UnsecuredTokenError> {
    let reject = |reason| UnsecuredTokenError { reason, missing_scope: None };
    let jwt = Jwt::parse(token).map_err(|_| reject("it is not a valid JWT"))?;
    if jwt.header("alg") != Some("none") || !jwt.signature.is_empty() {
        return Err(reject("it is signed, and this listener accepts only unsigned tokens"));
    }
    let expires = time_ms(&jwt.claims, "exp").map_err(reject)?.ok_or(reject("it has no exp"))?;
    let issued = time_ms(&jwt.claims, "iat").map_err(reject)?;
    if issued.is_some_and(|issued| issued > now_ms + rules.clock_skew_ms) {
        return Err(reject("it was issued in the future"));
    }
    if now_ms - rules.clock_skew_ms >= expires {
        return Err(reject("it has expired"));
    }
    if issued.is_some_and(|issued| expires <= issued) {
        return Err(reject("it expires before it was issued"));
    }
    let name = jwt.claims.get(&rules.principal_claim_name).and_then(Value::as_str);
    let name = name
        .filter(|name| !java_text::trim(name).is_empty())
        .ok_or(reject("its principal claim is missing or empty"))?;
    let scope = scope(rules, &jwt.claims);
    if rules.required_scope.iter().any(|required| !scope.contains(required.as_str())) {
        let missing_scope = Some(format!("[{}]", rules.required_scope.join(", ")));
        return Err(UnsecuredTokenError { reason: "it lacks a scope", missing_scope });
    }
    let groups = claims::groups(rules.groups.as_ref(), &jwt.claims)
        .map_err(|_| reject("its groups claim is not a list of names"))?;
    Ok(Bearer { name: name.to_owned(), groups, expires_ms: expires })
}

fn scope<'a>(rules: &UnsecuredRules, claims: &'a JsonObject) -> BTreeSet<&'a str> {
    let scopes = match claims.get(&rules.scope_claim_name) {
        Some(Value::Array(scopes)) => scopes.as_slice(),
        Some(scope) => std::slice::from_ref(scope),
        None => &[],
    };
    scopes.iter().filter_map(Value::as_str).map(java_text::trim).collect()
}

fn time_ms(claims: &JsonObject, name: &str) -> Result<Option<i64>, &'static str> {
    let Some(found) = claims.get(name) else { return Ok(None) };
    let seconds = found.as_f64().ok_or("a time claim is not a number")?;
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates at i64::MAX")]
    Ok(Some((seconds * 1000.0).round() as i64))
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
    use node_common::principal::Groups;

    use super::*;

    fn token(header: &str, claims: &str) -> String {
        let [header, claims] = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        format!("{header}.{claims}.")
    }

    #[test]
    fn validates_unsigned_tokens_like_kafka() {
        let options = [
            ("unsecuredValidatorPrincipalClaimName", "name"),
            ("unsecuredValidatorRequiredScope", "read  write"),
            ("unsecuredValidatorAllowableClockSkewMs", "1000"),
        ];
        let option = |name: &str| options.iter().find(|(key, _)| *key == name).map(|(_, v)| *v);
        let rules = UnsecuredRules::new(option).unwrap();
        let none = r#"{"alg":"none"}"#;
        let both = r#""scope":["write","read"]"#;
        let alice =
            Ok(Bearer { name: "alice".to_owned(), groups: Groups::default(), expires_ms: 100_500 });
        let good = token(none, &format!(r#"{{"name":"alice","exp":100.5,"iat":99,{both}}}"#));
        assert_eq!(check(&rules, &good, 98_000), alice);
        assert_eq!(check(&rules, &good, 101_499), alice);
        for (header, claims, now_ms, reason) in [
            (r#"{"alg":"HS256"}"#, r#"{"name":"a","exp":100}"#, 0, "it is signed"),
            (none, r#"{"name":"a"}"#, 0, "it has no exp"),
            (none, r#"{"name":"a","exp":"soon"}"#, 0, "a time claim is not a number"),
            (none, r#"{"name":"a","exp":100}"#, 101_000, "it has expired"),
            (none, r#"{"name":"a","exp":100,"iat":10}"#, 8_999, "it was issued in the future"),
            (none, r#"{"name":"a","exp":10,"iat":10}"#, 9_500, "it expires before"),
            (none, r#"{"sub":"a","exp":100}"#, 0, "its principal claim is missing or empty"),
            (none, r#"{"name":"a","exp":100,"scope":"read"}"#, 0, "it lacks a scope"),
        ] {
            let error = check(&rules, &token(header, claims), now_ms).unwrap_err();
            assert!(error.reason.starts_with(reason), "{claims}: {error:?}");
            let scope = (reason == "it lacks a scope").then(|| "[read, write]".to_owned());
            assert_eq!(error.missing_scope, scope);
        }
        assert!(check(&rules, "x.y", 0).is_err());
    }
}
