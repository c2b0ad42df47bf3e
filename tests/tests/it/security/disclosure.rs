//! The information that a client gets before it authenticates. SECURITY.md lists it.

use protocol_codec::messages::api_versions;
use serde_json::{Value, json};
use tests::client::Client;
use tests::ports::free_port;
use tests::secured::{Secured, password};

use crate::web_console::{http_request, post_anonymously};

#[test]
fn api_versions_reports_the_clock_and_the_state_only_after_authentication() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let node = secured.node();
    let broker = node.start();
    let request = api_versions::Request {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        barnabas_check_clock: true,
        barnabas_check_state: true,
        ..Default::default()
    };
    let reported = |mut client: Client| {
        let response = client.call(3, &request);
        [
            response.barnabas_system_time_ms,
            response.barnabas_trusted_time_ms,
            response.barnabas_violations,
            response.barnabas_repairs,
            response.barnabas_damaged_replicas,
            response.barnabas_unreachable_brokers,
            response.barnabas_slow_replicas,
        ]
        .map(|value| value != -1)
    };
    assert_eq!(reported(Client::connect(&broker.bootstrap())), [false; 7]);
    assert_eq!(reported(Client::connect_as(&secured.admin(), &broker.bootstrap())), [true; 7]);
    broker.stop();
}

#[test]
fn the_web_console_identifies_the_cluster_only_after_a_login() {
    let address = format!("127.0.0.1:{}", free_port());
    let secured = Secured::new("SASL_PLAINTEXT");
    let node = secured.node().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let response = http_request(&address, "GET /api/session", "Host: localhost");
    let session: Value = response.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    let expected = json!({
        "node_id": null, "cluster_id": null, "version": null, "cluster_name": null, "user": null,
        "login": "required", "writable": false,
        "password_auth": true, "token_auth": false, "oidc_auth": false, "certificate_auth": false,
    });
    assert_eq!(session, expected);
    // The name of the session cookie contains the cluster ID.
    let response = http_request(&address, "POST /api/logout", "Host: localhost");
    assert!(response.contains("200 OK") && !response.contains("set-cookie"), "{response}");
    let login = json!({"user": "admin", "password": password("admin")}).to_string();
    let response = post_anonymously(&address, "/api/login", &login);
    let cookie = response.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap();
    let headers = format!("Host: localhost\r\nCookie: {cookie}");
    let response = http_request(&address, "POST /api/logout", &headers);
    assert!(response.contains("=; Max-Age=0"), "{response}");
    broker.stop();
}
