//! Tests of the login page. `tests/tests/it/security/oauth/sso.rs` covers whole logins.

use serde_json::json;

use super::*;

#[test]
fn only_google_gets_parameters_instead_of_the_scope_offline_access() {
    for (issuer, scopes, expected, is_offline) in [
        ("https://accounts.google.com", "openid offline_access email", "openid+email", true),
        ("https://accounts.google.com", "openid email", "openid+email", false),
        ("https://login.example.com", "openid offline_access", "openid+offline_access", false),
    ] {
        let discovery = json!({
            "issuer": issuer, "authorization_endpoint": issuer, "token_endpoint": issuer, "jwks_uri": issuer,
        });
        let provider = Provider {
            discovery: serde_json::from_value(discovery).unwrap(),
            keys: Jwks::default(),
            client: Client::new(ClientId::new("console".to_owned())),
            loaded_at: Instant::now(),
        };
        let (url, _) = provider.login_page(&Vec::from_iter(scopes.split(' ').map(String::from)));
        assert!(url.split('&').any(|pair| pair == format!("scope={expected}")), "{url}");
        assert_eq!(url.contains("&access_type=offline&prompt=consent"), is_offline, "{url}");
    }
}
