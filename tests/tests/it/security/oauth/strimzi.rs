//! Listeners that are configured for Strimzi's OAuth library.

use serde_json::{Value, json};

use super::*;

const PREFIX: &str = "listener.name.sasl_plaintext.oauthbearer";

fn strimzi_node(secured: &Secured, provider: &Provider, options: &str) -> Node {
    let jaas = format!(
        "{MODULE} unsecuredLoginStringClaim_sub=\"unused\" oauth.valid.issuer.uri=\"idp\" \
         oauth.jwks.endpoint.uri=\"{}\" oauth.ssl.truststore.location=\"{}\" {options};",
        provider.url,
        secured.authority().pem().display()
    );
    node(secured, provider)
        .with("sasl.oauthbearer.jwks.endpoint.url", "")
        .with(&format!("{PREFIX}.sasl.jaas.config"), &jaas)
}

fn claims(changes: &Value) -> String {
    let mut claims = json!({"sub": "alice", "iss": "idp", "aud": "kafka", "typ": "Bearer", "exp": 4_000_000_000_u64});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims.to_string()
}

#[test]
fn never_accepts_unsigned_tokens() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let claims = claims(&json!({}));
    let unsigned = format!("{}.{}.", BASE64.encode(r#"{"alg":"none"}"#), BASE64.encode(&claims));
    let package = "io.strimzi.kafka.oauth.server";
    let with_classes = strimzi_node(&secured, &provider, "")
        .with("principal.builder.class", &format!("{package}.OAuthKafkaPrincipalBuilder"))
        .with(
            &format!("{PREFIX}.sasl.server.callback.handler.class"),
            &format!("{package}.JaasServerOauthValidatorCallbackHandler"),
        );
    for node in [strimzi_node(&secured, &provider, ""), with_classes] {
        let broker = node.start();
        assert!(!authenticates(&broker.bootstrap(), &unsigned));
        assert!(authenticates(&broker.bootstrap(), &provider.sign(&claims)));
        broker.stop();
    }
}

#[test]
fn options_select_the_checks_and_the_principal() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let options = "oauth.check.audience=true oauth.client.id=kafka \
        oauth.username.claim=\"['user'].['name']\" oauth.username.prefix=\"user-\" \
        oauth.fallback.username.claim=sub oauth.fallback.username.prefix=\"client-\" \
        oauth.server.bearer.token=account oauth.include.accept.header=false";
    let node = strimzi_node(&secured, &provider, options);
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    for changes in [
        json!({"iss": "other"}),
        json!({"aud": ["other"]}),
        json!({"typ": "Refresh"}),
        json!({"exp": 1}),
        json!({"exp": "1"}),
        json!({"aud": "other kafka2"}),
        json!({"sub": null}),
    ] {
        assert!(!authenticates(&bootstrap, &provider.sign(&claims(&changes))), "{changes}");
    }
    for (changes, user) in [
        (json!({}), "client-alice"),
        (json!({"aud": "other kafka", "exp": "4000000000"}), "client-alice"),
        (json!({"user": {"name": "bob"}}), "user-bob"),
    ] {
        let mut client = Client::connect(&bootstrap);
        let mechanism = "OAUTHBEARER".into();
        assert_eq!(client.call(1, &sasl_handshake::Request { mechanism }).error_code, 0);
        // The error for another authorization ID names the principal.
        let token = provider.sign(&claims(&changes));
        let auth_bytes = format!("n,a=other,\u{1}auth=Bearer {token}\u{1}\u{1}").into();
        let response = client.call(2, &sasl_authenticate::Request { auth_bytes });
        let message = response.error_message.as_deref().unwrap_or_default();
        assert!(message.ends_with(&format!("({user})")), "{response:?}");
    }
    let request = provider.requests.lock().unwrap()[0].clone();
    assert!(
        request.contains("Bearer account") && !request.contains("application/json"),
        "{request}"
    );
    broker.stop();
}

#[test]
fn expired_keys_verify_no_token() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let options = r#"oauth.jwks.refresh.seconds="1" oauth.jwks.expiry.seconds="2""#;
    let node = strimzi_node(&secured, &provider, options);
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let token = provider.sign(&claims(&json!({})));
    assert!(authenticates(&bootstrap, &token));
    provider.is_down.store(true, SeqCst);
    wait_until("the keys expire", || {
        try_send_token(&mut Client::connect(&bootstrap), &token).is_none().then_some(())
    });
    broker.stop();
}

#[test]
fn options_select_the_groups() {
    assert_groups("$.access.roles", true);
}

#[test]
fn an_unsupported_groups_path_applies_all_deny_acls() {
    assert_groups("$.access[?(@.roles)]", false);
}

fn assert_groups(path: &str, is_supported: bool) {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let options = format!(r#"oauth.groups.claim="{path}" oauth.groups.claim.delimiter="|""#);
    let node = strimzi_node(&secured, &provider, &options)
        .with("authorizer.class.name", AUTHORIZER)
        .with("super.users", "User:admin");
    let broker = node.start();
    let connect = |changes: Value| {
        wait_until("the broker verifies the token", || {
            let mut client = Client::connect(&node.bootstrap());
            try_send_token(&mut client, &provider.sign(&claims(&changes)))?;
            Some(client)
        })
    };
    let mut admin = connect(json!({"sub": "admin"}));
    groups::create_orders(&mut admin);
    groups::add_acl(&mut admin, "User:*", controller::acl::ALLOW);
    for (roles, expected) in [
        (json!("other|developers"), is_supported),
        (json!("developers|interns"), false),
        (json!([{}]), false),
    ] {
        assert_eq!(
            groups::sees_orders(&mut connect(json!({"access": {"roles": roles}}))),
            expected,
            "{roles}"
        );
    }
    broker.stop();
}
