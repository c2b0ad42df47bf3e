//! Providers that omit claims from the ID token, as Okta and Authelia do, and the responses of Microsoft Entra ID.

use super::*;

/// Starts a node that names users by their email address. Returns it with the address of its console.
fn start_node(secured: &Secured) -> (impl Sized, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured
        .node()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .with("barnabas.http.oidc.username.claim", "email");
    let broker = node.start();
    create_orders(&mut Client::connect_as(&secured.admin(), &node.bootstrap()));
    ((broker, node), address)
}

/// Returns the response to the callback of a login.
fn log_in(address: &str) -> String {
    let (callback, login) = begin(address);
    get(address, &callback, &login)
}

fn member_of(groups: &[&str]) -> Value {
    json!({"sub": "7", "groups": groups})
}

#[test]
fn a_session_never_lacks_the_groups_of_user_info() {
    let (secured, issuer) = start_issuer();
    let (_node, address) = start_node(&secured);
    let issuer = || issuer.lock().unwrap();
    let denied = member_of(&["developers", "interns"]);
    issuer().changes = json!({"groups": null});
    for sends_id_token in [true, false] {
        issuer().sends_id_token = true;
        issuer().user_info = (200, denied.clone());
        let response = log_in(&address);
        let expect = |status: u16| {
            let response = get(&address, "/api/topics/orders", cookie_of(&response));
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{status}: {response}");
        };
        issuer().sends_id_token = sends_id_token;
        let signed = issuer().signer.sign(&member_of(&["developers"]).to_string());
        for (user_info, status) in [
            ((200, member_of(&["developers"])), 200),
            ((200, denied.clone()), 403),
            // The session survives an outage, although the refresh has spent its token.
            ((500, Value::Null), 503),
            ((200, json!("<html>")), 503),
            ((200, json!(signed)), 200),
            // Providers omit the claim for a user without groups.
            ((200, json!({"sub": "7"})), 403),
            ((401, Value::Null), 401),
        ] {
            issuer().user_info = user_info;
            expect(status);
        }
    }
}

#[test]
fn a_login_needs_user_info_only_for_missing_claims() {
    let (secured, issuer) = start_issuer();
    let (_node, address) = start_node(&secured);
    let issuer = || issuer.lock().unwrap();
    let no_groups = json!({"groups": null});
    let no_flag = json!({"email_verified": null});
    let email = |flag: bool| (200, json!({"sub": "7", "email": "c@d", "email_verified": flag}));
    let down = (500, Value::Null);
    let assert_result = |expected: &str| {
        let mut response = log_in(&address);
        if header(&response, "set-cookie").is_some() {
            response = get(&address, "/api/session", cookie_of(&response));
        }
        assert!(response.contains(expected) && !response.contains("opaque-"), "{response}");
    };
    // Version 1 of Microsoft Entra ID's endpoint quotes this number.
    issuer().expires_in = json!("0");
    for (changes, user_info, expected) in [
        (json!({}), down.clone(), "oidc:a@b"),
        (json!({"groups": []}), down.clone(), "oidc:a@b"),
        (json!({"email_verified": null, "xms_edov": "1"}), down.clone(), "oidc:a@b"),
        (json!({"email_verified": null, "xms_edov": "0"}), email(true), "is not verified"),
        (json!({"email_verified": false}), email(true), "is not verified"),
        (json!({"email": null}), email(true), "oidc:c@d"),
        (json!({"email": null}), email(false), "is not verified"),
        // The flag of UserInfo does not vouch for the address in the ID token.
        (no_flag.clone(), email(true), "oidc:c@d"),
        (no_flag, (200, json!({"sub": "7", "email_verified": true})), "is not verified"),
        (no_groups.clone(), (200, json!({"sub": "8", "groups": []})), "another user"),
        (no_groups.clone(), (200, json!({"sub": "7", "groups": {}})), "of the expected type"),
        (no_groups.clone(), (403, Value::Null), "add these claims to the ID token"),
        (no_groups, down, "HTTP status 500"),
    ] {
        issuer().changes = changes;
        issuer().user_info = user_info;
        assert_result(expected);
    }
    // Only an access token that has the claim makes the request unnecessary.
    issuer().access_claims = Some(json!({"sub": "7"}));
    assert_result("HTTP status 500");
    issuer().access_claims = Some(member_of(&["developers"]));
    assert_result("oidc:a@b");
}
