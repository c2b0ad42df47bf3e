//! Registry, the API behind `barnabas schema`. The `registry` module covers the REST requests that it carries.

use protocol_codec::ErrorCode;
use protocol_codec::messages::registry::Request;
use serde_json::json;
use tests::client::Client;
use tests::registry::Registry;
use tests::secured::Secured;

#[test]
fn a_client_cannot_send_the_requests_of_brokers() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let mut node = secured.node();
    let _registry = Registry::on(&mut node);
    let broker = node.start();
    let request = json!({"method": "DELETE", "path": "/subjects/a", "query": "", "body": ""});
    let write = json!({"principal": ["User", "admin"], "groups": [], "host": "127.0.0.1", "request": request});
    for user in ["admin", "alice"] {
        let mut client = Client::connect_as(&secured.access(user), &broker.bootstrap());
        for body in
            [json!({"peer": {"write": write}}), json!({"peer": {"read": null}}), json!("problem")]
        {
            let response = client.call(0, &Request { body: body.to_string().into() });
            let is_denied = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
            assert_eq!(is_denied, user == "alice", "{body} as {user}");
        }
    }
}
