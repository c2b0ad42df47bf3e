//! `barnabas cluster status` and the web console after a node failure. `failover.rs` covers rolling restarts.

use std::process::Command;

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_topics::{self, DeleteTopicState};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::environment::barnabas_binary;
use tests::tool::output_of;
use tests::topics::{create_topic, create_topic_on};

use crate::commands::run_cli;
use crate::web_console::http_request;

#[test]
fn reports_a_fenced_node_and_blocks_further_stops() {
    let mut cluster = Cluster::start(&[("barnabas.http.listeners", "http://127.0.0.1:0")]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(&mut client, "letters", 3, &[]);
    cluster.wait_until_healthy();
    assert!(cluster.status("--can-stop 2").ok().contains("Node 2 can be stopped."));
    let healthy = cluster.status("--check").ok();
    assert!(
        healthy.contains("all 3 partitions have a leader and all replicas in sync"),
        "{healthy}"
    );

    create_topic_on(&mut client, "alone", &[3]);
    let _ = run_cli(
        &cluster.bootstrap_of(1),
        "topic create alone-strict -p 1 -r 3 --set min.insync.replicas=3",
    )
    .ok();
    cluster.kill(3);
    cluster.wait_until_fenced(3);
    let console = cluster.broker(1).process().wait_for_line("Web console: ");
    let (_, console) = console.split_once("Web console: http://").unwrap();
    let overview = http_request(console, "GET /api/overview", "Host: localhost");
    assert!(overview.contains(r#""id":3,"#) && overview.contains(r#""fenced":true"#), "{overview}");
    wait_until("the overview reports the rejected writes", || {
        let overview = http_request(console, "GET /api/overview", "Host: localhost");
        overview.contains(r#""under_min_isr":["alone-strict-0"]"#).then_some(())
    });
    assert!(
        run_cli(&cluster.bootstrap_of(1), "cluster status --check")
            .failed()
            .contains("is unhealthy")
    );
    let _ = run_cli(&cluster.bootstrap_of(1), "topic delete alone-strict --yes").ok();
    let records =
        http_request(console, "GET /api/topics/alone/records?from=start", "Host: localhost");
    assert!(records.contains(r#""leaderless":[0]"#), "{records}");
    let alone = DeleteTopicState { name: Some("alone".into()), ..Default::default() };
    let delete =
        delete_topics::Request { topics: vec![alone], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(6, &delete).responses[0].error_code, ErrorCode::None.code());
    wait_until("the topic is gone", || {
        (!cluster.status("--json").ok().contains("alone")).then_some(())
    });

    let rejected = cluster.status("--can-stop 2").failed();
    assert!(rejected.contains("letters-0 (ISR: ") && rejected.contains("majority"), "{rejected}");
    // A node that is already down is always safe to stop.
    let _ = cluster.status("--can-stop 3").ok();
    let output = cluster.status("--json").ok();
    for part in [
        r#""under_replicated_partitions":3,"#,
        r#""offline_partitions":0,"#,
        r#""isr":[1,2],"#,
        r#""fenced":true,"maintenance":false}],"voters""#,
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }

    let args = ["config", "get", "--broker", "3", "-b", &cluster.bootstrap_of(1)];
    let error = output_of(Command::new(barnabas_binary()).args(args), "").failed();
    assert!(error.contains("broker 3 is offline") && error.contains("start it"), "{error}");

    cluster.kill(2);
    wait_until("node 1 knows no active controller", || {
        cluster.status("").ok().contains("no active controller").then_some(())
    });
    let rejected = cluster.status("--can-stop 2").failed();
    assert!(rejected.contains("there is no active controller"), "{rejected}");
    let args = ["topic", "create", "new", "--timeout", "1s", "-b", &cluster.bootstrap_of(1)];
    let rejected = output_of(Command::new(barnabas_binary()).args(args), "").failed();
    assert!(rejected.contains("no active controller") && rejected.contains("start"), "{rejected}");
}

#[test]
fn waiting_until_a_node_can_stop_ends_at_its_limit() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_healthy();
    let _ = cluster.status("--can-stop 2 --wait --for 1m").ok();
    let unknown = cluster.status("--can-stop 9 --wait --for 1ms").failed();
    assert!(unknown.contains("no node 9"), "{unknown}");
    cluster.kill(3);
    cluster.wait_until_fenced(3);
    wait_until("node 2 is needed", || (!cluster.status("--can-stop 2").success).then_some(()));
    let expired = cluster.status("--can-stop 2 --wait --for 500ms").failed();
    assert!(expired.contains("Node 2 must not be stopped now"), "{expired}");
}
