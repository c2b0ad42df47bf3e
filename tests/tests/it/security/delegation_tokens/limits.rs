//! A user without ACLs cannot fill the metadata with delegation tokens.

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_delegation_token::{self, CreatableRenewers, Response};
use protocol_codec::messages::{describe_delegation_token, expire_delegation_token};
use tests::client::Client;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::secured::Secured;

use super::KEY;

const LIMIT_KEY: &str = "barnabas.metadata.max.delegation.token.bytes";

/// Requests a token with `count` renewers whose names have `length` bytes.
fn create(client: &mut Client, count: usize, length: usize) -> Response {
    let renewer = CreatableRenewers {
        principal_type: "User".into(),
        principal_name: "r".repeat(length).into(),
    };
    let request =
        create_delegation_token::Request { renewers: vec![renewer; count], ..Default::default() };
    client.call(3, &request)
}

#[test]
fn tokens_are_limited_in_size_and_per_requester() {
    let http = format!("127.0.0.1:{}", free_port());
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer().with(KEY, "t-hush");
    let node = secured.node().with(LIMIT_KEY, "100000");
    let node = node
        .with("barnabas.http.listeners", &format!("http://{http}"))
        .with("barnabas.http.metrics.public", "true");
    let connect = |user| Client::connect_as(&secured.access(user), &node.bootstrap());
    let rejected = ErrorCode::PolicyViolation.code();
    let mut broker = node.start();
    let mut alice = connect("alice");
    for (count, length) in [(128, 32_000), (2, 20_000), (1000, 0)] {
        assert_eq!(create(&mut alice, count, length).error_code, rejected, "{count} renewers");
    }
    let _ = broker.process().wait_for_line("Name fewer or shorter renewers");

    // Seven tokens of about 10,400 bytes fit into three quarters of the limit.
    let tokens: Vec<Response> = (0..8).map(|_| create(&mut alice, 1, 10_000)).collect();
    let codes: Vec<i16> = tokens.iter().map(|token| token.error_code).collect();
    assert_eq!(codes, [0, 0, 0, 0, 0, 0, 0, rejected]);
    let _ = broker.process().wait_for_line(&format!("raise {LIMIT_KEY}"));
    let bytes = value(&scrape(&http), r#"barnabas_limit_used{limit="delegation_token_bytes"}"#);
    assert!(bytes.is_some_and(|bytes| (70_000.0..75_000.0).contains(&bytes)), "{bytes:?}");
    let hmac = tokens[0].hmac.clone();
    let expire = expire_delegation_token::Request { hmac, expiry_time_period_ms: -1 };
    assert_eq!(alice.call(2, &expire).error_code, 0);
    assert_eq!(create(&mut alice, 1, 10_000).error_code, 0);
    assert_eq!(create(&mut connect("bob"), 1, 10_000).error_code, 0);
    broker.stop();

    // Existing tokens load even if they exceed a lower limit.
    let node = node.with(LIMIT_KEY, "1000");
    let broker = node.start();
    let mut alice = Client::connect_as(&secured.access("alice"), &broker.bootstrap());
    let all = describe_delegation_token::Request { owners: None };
    assert_eq!(alice.call(3, &all).tokens.len(), 7);
    assert_eq!(create(&mut alice, 0, 0).error_code, rejected);
}
