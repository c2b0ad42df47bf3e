//! Permissions to create tokens for another user and to describe them, and token lifetimes.

use protocol_codec::StrBytes;
use protocol_codec::messages::create_delegation_token::{self, CreatableRenewers};
use protocol_codec::messages::describe_delegation_token::{self, DescribeDelegationTokenOwner};
use protocol_codec::messages::{create_acls, expire_delegation_token, renew_delegation_token};
use tests::client::Client;
use tests::coordinator::eventually;
use tests::secured::Secured;

use super::KEY;
use crate::differential::assert_matches_kafka;

/// Kafka's codes for resource types and ACL operations.
const DELEGATION_TOKEN: i8 = 6;
const USER: i8 = 7;
const DESCRIBE: i8 = 8;
const CREATE_TOKENS: i8 = 13;
const DESCRIBE_TOKENS: i8 = 14;

fn allow(admin: &mut Client, user: &str, operation: i8, (resource_type, name): (i8, &str)) {
    let acl = create_acls::AclCreation {
        resource_type,
        resource_name: StrBytes::from(name),
        resource_pattern_type: 3,
        principal: StrBytes::from(format!("User:{user}")),
        host: "*".into(),
        operation,
        permission_type: 3,
    };
    let response = admin.call(3, &create_acls::Request { creations: vec![acl] });
    assert_eq!(response.results[0].error_code, 0, "{response:?}");
}

/// Requests a token owned by alice.
fn create(client: &mut Client, renewer_type: &str) -> create_delegation_token::Response {
    let renewer =
        CreatableRenewers { principal_type: renewer_type.into(), principal_name: "dave".into() };
    let request = create_delegation_token::Request {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("alice".into()),
        renewers: vec![renewer],
        max_lifetime_ms: -1,
    };
    client.call(3, &request)
}

/// Describes the tokens that `client` can see, optionally only those of one owner.
fn visible_tokens(client: &mut Client, version: i16, owner: Option<&str>) -> (i16, Vec<String>) {
    let owner = owner.map(|name| DescribeDelegationTokenOwner {
        principal_type: "User".into(),
        principal_name: name.into(),
    });
    let request = describe_delegation_token::Request { owners: owner.map(|owner| vec![owner]) };
    let response = client.call(version, &request);
    let shown = |token: &describe_delegation_token::DescribedDelegationToken| {
        let renewers: Vec<&str> =
            token.renewers.iter().map(|renewer| &*renewer.principal_name).collect();
        format!(
            "{} by {:?} until {} renewers {renewers:?} secret {}",
            token.principal_name,
            token.token_requester_principal_name,
            token.expiry_timestamp - token.issue_timestamp,
            token.hmac.len(),
        )
    };
    (response.error_code, response.tokens.iter().map(shown).collect())
}

fn wait_until_visible(client: &mut Client, count: usize) {
    let visible = eventually(|| (visible_tokens(client, 3, None).1.len() == count).then_some(()));
    assert!(visible.is_some(), "{count} tokens never became visible");
}

fn run_scenario(bootstrap: &str, secured: &Secured) -> String {
    let client = |user: &str| Client::connect_as(&secured.access(user), bootstrap);
    let [mut admin, mut alice, mut bob, mut carol] = ["admin", "alice", "bob", "carol"].map(client);
    let rejected = [create(&mut bob, "User").error_code, create(&mut bob, "Group").error_code];
    let mut transcript = vec![format!("{rejected:?}")];
    allow(&mut admin, "bob", CREATE_TOKENS, (USER, "User:alice"));
    let token = eventually(|| Some(create(&mut bob, "User")).filter(|token| token.error_code == 0));
    let token = token.expect("bob is authorized");
    transcript.push(format!(
        "{} for {} {} {} secret {}",
        token.token_requester_principal_name,
        token.principal_name,
        token.expiry_timestamp_ms - token.issue_timestamp_ms,
        token.max_timestamp_ms - token.issue_timestamp_ms,
        token.hmac.len(),
    ));
    transcript.push(format!("{}", create(&mut bob, "Group").error_code));

    // Kafka's brokers apply the new token only after they have responded.
    wait_until_visible(&mut alice, 1);
    for client in [&mut admin, &mut alice, &mut bob, &mut carol] {
        for version in 1..=3 {
            transcript.push(format!("{:?}", visible_tokens(client, version, None)));
        }
        let none = describe_delegation_token::Request { owners: Some(Vec::new()) };
        transcript.push(format!("{:?}", client.call(3, &none)));
        transcript.push(format!("{:?}", visible_tokens(client, 3, Some("alice"))));
        transcript.push(format!("{:?}", visible_tokens(client, 3, Some("bob"))));
    }
    assert_eq!(create(&mut bob, "User").error_code, 0);
    wait_until_visible(&mut alice, 2);
    allow(&mut admin, "carol", DESCRIBE, (DELEGATION_TOKEN, &token.token_id));
    wait_until_visible(&mut carol, 1);
    allow(&mut admin, "carol", DESCRIBE_TOKENS, (USER, "User:alice"));
    wait_until_visible(&mut carol, 2);

    // Permission to describe a token does not allow changing it.
    let hmac = token.hmac;
    let renew = renew_delegation_token::Request { hmac: hmac.clone(), renew_period_ms: -1 };
    let expire = expire_delegation_token::Request { hmac, expiry_time_period_ms: 0 };
    for client in [&mut bob, &mut carol] {
        transcript.push(format!("{:?} {:?}", client.call(2, &renew), client.call(2, &expire)));
    }
    // The token expires now, and the next expiry check removes it.
    transcript.push(alice.call(2, &expire).error_code.to_string());
    wait_until_visible(&mut alice, 1);
    transcript.push(alice.call(2, &renew).error_code.to_string());
    transcript.join("\n") + "\n"
}

#[test]
fn token_permissions_match_kafka() {
    let secured = Secured::new("SASL_PLAINTEXT")
        .with_authorizer()
        .with(KEY, "t-hush")
        .with("delegation.token.max.lifetime.ms", "900000")
        .with("delegation.token.expiry.time.ms", "600000")
        .with("delegation.token.expiry.check.interval.ms", "200");
    let broker = secured.node().start();
    let ours = run_scenario(&broker.bootstrap(), &secured);
    broker.stop();
    assert_matches_kafka(&ours, || run_scenario(&secured.kafka().bootstrap(), &secured));
}
