//! Clients cannot make the metrics grow without a bound, or hide the lag of a group.

use tests::barnabas::Node;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::topics::create_topic;

use super::groups::{assert_committed, commit};
use super::producers::{append, writable_topic};
use super::{call_all, connect_to_coordinator};

const BYTES_MAX: usize = 1 << 20;
const OMITTED: &str = "barnabas_metrics_omitted_series";

fn lag(text: &str, group: &str, partition: &str) -> Option<f64> {
    let labels = format!(r#"consumergroup="{group}",topic="t",partition="{partition}""#);
    value(text, &format!("kafka_consumergroup_lag{{{labels}}}"))
}

#[test]
fn totals_replace_the_series_of_partitions_at_the_limit() {
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new()
        .with("barnabas.http.listeners", &format!("http://{http}"))
        .with("barnabas.http.metrics.max.bytes", &BYTES_MAX.to_string());
    let broker = node.start();
    let mut client = connect_to_coordinator(&broker.bootstrap());
    let partitions = writable_topic(&mut client, 100);
    append(&mut client, "t", &partitions);
    let _ = create_topic(&mut client, "idle", 50, &[]);
    assert_committed(&client.call(9, &commit("small", ["t"], 1)));
    assert_committed(&client.call(9, &commit("large", ["t"], 100)));

    let before = scrape(&http);
    assert_eq!(value(&before, OMITTED), None);
    assert!(lag(&before, "large", "99") >= Some(1.0));
    assert_eq!(lag(&before, "large", "all"), None);
    assert!(before.contains("\nkafka_log_log_logendoffset{"));

    let flood = (0..600).map(|number| commit(&format!("{number:0200}"), ["idle"], 50));
    call_all(&broker.bootstrap(), 9, flood, |response| assert_committed(&response));
    let after = scrape(&http);
    let (_, body) = after.split_once("\r\n\r\n").expect("a response with a body");
    assert!(body.len() <= BYTES_MAX, "{} bytes", body.len());
    assert!(value(body, OMITTED) > Some(50_000.0));
    assert!(lag(body, "small", "0") >= Some(1.0));
    let sum = r#"kafka_consumergroup_lag_sum{consumergroup="large",topic="t"}"#;
    assert_eq!(lag(body, "large", "all"), value(&before, sum));
    assert_eq!(value(body, "barnabas_node_ready"), Some(1.0));
    broker.stop();
}
