//! Console, the API between the web consoles of brokers. `web_console/login.rs` covers its use by brokers.

use protocol_codec::messages::console::Request;
use protocol_codec::{ErrorCode, Uuid};
use serde_json::json;
use tests::client::Client;
use tests::secured::Secured;

#[test]
fn not_even_a_super_user_can_assume_an_identity() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let assume = json!({"identity": {"user": "admin", "groups": []}, "address": "127.0.0.1"});
    for user in ["node", "alice"] {
        let mut client = Client::connect_as(&secured.access(user), &broker.bootstrap());
        for id in [String::new(), Uuid::ZERO.to_string(), Uuid::ONE.to_string()] {
            let body = json!({"incarnation_id": id, "action": {"assume": assume}});
            let response = client.call(0, &Request { body: body.to_string().into() });
            assert_eq!(
                response.error_code,
                ErrorCode::ClusterAuthorizationFailed.code(),
                "{user}: {body}"
            );
        }
    }
}
