//! Tests of valid and invalid OAUTHBEARER configs.

use super::*;
use crate::tls::{StoreConfig, StoreSource};
use crate::{BrokerConfig, Sources};

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

fn load(more: &[&str]) -> Result<(OauthConfig, Vec<String>), String> {
    load_in(&[], more)
}

fn load_in(
    variables: &[(&str, &str)],
    more: &[&str],
) -> Result<(OauthConfig, Vec<String>), String> {
    let environment =
        variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let all = [
        "listeners=A://localhost:9092,B://localhost:9093",
        "listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT",
        "inter.broker.listener.name=B",
        "sasl.enabled.mechanisms=OAUTHBEARER",
    ];
    let overrides = all.iter().chain(more).map(|given| (*given).to_owned()).collect();
    let sources = Sources { overrides, environment, ..Sources::default() };
    let loaded = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
    let config = loaded.config.sasl.oauth().next().cloned();
    Ok((config.ok_or("no OAUTHBEARER config")?, loaded.warnings))
}

#[test]
fn reads_listener_oauth_config() {
    let jaas = format!(
        "listener.name.a.oauthbearer.sasl.jaas.config={MODULE} ssl.truststore.location=\"/ca.pem\";"
    );
    let (config, warnings) = load(&[
        "sasl.oauthbearer.jwks.endpoint.url=https://idp/keys",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms=7",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms=8",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=9",
        "sasl.oauthbearer.expected.audience=kafka,other",
        "sasl.oauthbearer.expected.issuer=https://elsewhere",
        "listener.name.a.oauthbearer.sasl.oauthbearer.expected.issuer=https://idp",
        "sasl.oauthbearer.clock.skew.seconds=5",
        "sasl.oauthbearer.scope.claim.name=scp",
        "listener.name.a.sasl.oauthbearer.sub.claim.name=email",
        &jaas,
    ])
    .unwrap();
    let truststore = StoreConfig {
        source: StoreSource::File("/ca.pem".into()),
        password: None,
        key_password: None,
    };
    let expected = OauthConfig::Signed {
        rules: ClaimRules {
            expected_audience: vec!["kafka".to_owned(), "other".to_owned()],
            expected_issuer: Some("https://idp".to_owned()),
            clock_skew_seconds: 5,
            scope_claim_name: "scp".to_owned(),
            sub_claim_name: "email".to_owned(),
            groups: None,
        },
        keys: KeySource::Url(Box::new(ProviderEndpoint {
            url: "https://idp/keys".to_owned(),
            truststore: Some(truststore),
            verifies_hostname: true,
            connect_timeout: Duration::from_secs(20),
            read_timeout: Duration::from_secs(20),
            sends_accept_header: false,
            authorization: None,
        })),
        refresh: JwksRefresh {
            interval: Duration::from_millis(7),
            backoff: Duration::from_millis(8),
            backoff_max: Duration::from_millis(9),
            min_pause: Duration::from_secs(1),
            expiry: None,
            key_use: KeyUse::SignatureOrUnset,
        },
    };
    assert_eq!(config, expected);
    assert!(!warnings.iter().any(|warning| warning.contains("oauthbearer")), "{warnings:?}");
}

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url=file:///keys.json";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience=true";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer=true";

#[test]
fn unverified_claims_need_opt_in_and_warn() {
    let message = load(&[URL, ANY_ISSUER]).unwrap_err();
    assert!(message.contains("requires \"sasl.oauthbearer.expected.audience\""), "{message}");
    let message = load(&[URL, ANY_AUDIENCE]).unwrap_err();
    assert!(message.contains("requires \"sasl.oauthbearer.expected.issuer\""), "{message}");
    let (config, warnings) = load(&[URL, ANY_AUDIENCE, ANY_ISSUER]).unwrap();
    assert!(matches!(config, OauthConfig::Signed { keys: KeySource::File(_), .. }));
    let message = warnings.join("\n");
    assert!(message.contains("with any aud claim") && message.contains("with any iss claim"));
}

/// Kafka, in contrast, accepts unsigned tokens by default.
#[test]
fn unsigned_tokens_need_opt_in() {
    let jaas =
        |option: &str| format!("listener.name.a.oauthbearer.sasl.jaas.config={MODULE} {option};");
    for given in [&[][..], &[&*jaas("")]] {
        let message = load(given).unwrap_err();
        assert!(message.contains("needs the JWKS of the identity provider"), "{message}");
    }
    let class = "listener.name.a.oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.common.\
                 security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
    for given in [&*jaas("unsecuredLoginStringClaim_sub=\"admin\""), class] {
        let (config, warnings) = load(&[given]).unwrap();
        assert!(matches!(config, OauthConfig::Unsecured(_)), "{config:?}");
        let message = warnings.join("\n");
        assert!(message.contains("accepts unsigned OAUTHBEARER tokens"), "{message}");
    }
    let message = load(&["sasl.server.callback.handler.class=com.example.Mine"]).unwrap_err();
    assert!(message.contains("Java classes cannot be loaded"), "{message}");
}

fn strimzi_jaas(options: &str) -> String {
    let key = "listener.name.a.oauthbearer.sasl.jaas.config";
    format!("{key}={MODULE} unsecuredLoginStringClaim_sub=\"unused\" {options};")
}

#[test]
fn incomplete_or_unsupported_strimzi_options_prevent_startup() {
    let keys = r#"oauth.jwks.endpoint.uri="https://idp/keys""#;
    let with = |option: &str| format!(r#"{keys} oauth.check.issuer="false" oauth.{option}"#);
    for (options, expected) in [
        (r#"oauth.client.id="a""#.to_owned(), "oauth.jwks.endpoint.uri is required"),
        (keys.to_owned(), "oauth.valid.issuer.uri is required"),
        (with(r#"custom.claim.check="@.a""#), "oauth.custom.claim.check is not supported"),
        (with(r#"check.audiance="true""#), "oauth.check.audiance is not supported"),
        (with(r#"check.audience="true""#), "oauth.client.id is required"),
        (with(r#"username.claim="[?(@.a)]""#), "expected a claim name or a path"),
    ] {
        let message = load(&[&strimzi_jaas(&options)]).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn strimzi_variables_and_system_properties_disable_unsigned_tokens() {
    let variables = [
        ("OAUTH_JWKS_ENDPOINT_URI", "https://idp/keys"),
        ("OAUTH_VALID_ISSUER_URI", "variable"),
        ("KAFKA_OPTS", "-Doauth.valid.issuer.uri=property"),
    ];
    let (config, _) = load_in(&variables, &[&strimzi_jaas("")]).unwrap();
    let OauthConfig::Strimzi { rules, .. } = &config else { panic!("{config:?}") };
    assert_eq!(rules.issuer.as_deref(), Some("property"));
}

#[test]
fn harmless_strimzi_options_do_not_prevent_startup() {
    let options = r#"oauth.jwks.endpoint.uri="https://idp/keys" oauth.check.issuer="false""#;
    for variable in [
        ("OAUTH_FORCE_JSONPATH_USERNAME_EXTRACTION", "false"),
        ("OAUTH_TOKENS_NOT_JWT", "false"),
        ("OAUTH_READ_TIMEOUT_SECONDS", "-1"),
    ] {
        let (config, _) = load_in(&[variable], &[&strimzi_jaas(options)]).unwrap();
        assert!(matches!(config, OauthConfig::Strimzi { .. }), "{config:?}");
    }
    let (config, _) = load_in(&[("OAUTH_CLIENT_ID", "other")], &[&strimzi_jaas("")]).unwrap();
    assert!(matches!(config, OauthConfig::Unsecured(_)), "{config:?}");
}
