//! The metrics for authentication results and authorizer decisions.

use protocol_codec::messages::metadata;
use tests::client::{Client, call_once, call_once_as};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::secured::Secured;
use tests::topics::try_create_topic;

#[test]
fn authentications_and_decisions_are_counted() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured.node().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let (bootstrap, alice) = (broker.bootstrap(), secured.access("alice"));
    let decided = |decision: &str| {
        let labels =
            "config=\"authorizer.class.name\",class=\"StandardAuthorizer\",role=\"broker\"";
        let name = format!("kafka_server_plugins_authorization_{decision}_rate_per_minute");
        value(&scrape(&address), &format!("{name}{{{labels}}}")).unwrap()
    };
    let denied_before = decided("denied");
    let rejected = try_create_topic(&mut Client::connect_as(&alice, &bootstrap), "t", 1, &[]);
    assert_eq!(rejected.error_code, 29);
    assert!(decided("denied") > denied_before);

    let request = metadata::Request::default();
    for _ in 0..2 {
        assert!(
            call_once_as(Some(&alice.clone().with_password("wrong")), &bootstrap, 12, &request)
                .is_none()
        );
    }
    assert!(call_once(&bootstrap, 12, &request).is_none(), "the listener requires TLS");
    let metrics = scrape(&address);
    for (outcome, mechanism, count) in [
        ("successful_authentication", "PLAIN", 1.0),
        ("failed_authentication", "PLAIN", 2.0),
        ("failed_authentication", "SCRAM-SHA-256", 0.0),
        ("failed_authentication", "SSL", 1.0),
    ] {
        let name = format!("kafka_server_socket_server_metrics_{outcome}_total");
        let sample = format!("{name}{{listener=\"SASL_SSL\",mechanism=\"{mechanism}\"}}");
        assert_eq!(value(&metrics, &sample), Some(count), "{sample}\n{metrics}");
    }
    broker.stop();
}
