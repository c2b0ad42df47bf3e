//! A client cannot obtain another principal's identity or find out which users exist.

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_user_scram_credentials;
use tests::client::Client;
use tests::secured::Secured;

/// U+212A KELVIN SIGN equals `k` under Unicode case folding, but not under Java's `(?i)`.
#[test]
fn a_case_insensitive_mapping_rule_matches_only_ascii_letters() {
    let secured = Secured::new("SSL")
        .with_authorizer()
        .with("super.users", "User:node;User:kafka")
        .with("ssl.principal.mapping.rules", "RULE:(?i)^cn=([a-z]+)$/$1/L,DEFAULT");
    let broker = secured.node().start();
    let describe_users = |common_name: &str| {
        let mut client = Client::connect_as(&secured.access(common_name), &broker.bootstrap());
        client.call(0, &describe_user_scram_credentials::Request::default()).error_code
    };
    assert_eq!(describe_users("Kafka"), 0);
    assert_eq!(describe_users("\u{212a}afka"), ErrorCode::ClusterAuthorizationFailed.code());
    broker.stop();
}
