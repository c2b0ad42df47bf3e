//! `barnabas cluster status` and the web console after a node failure. `failover.rs` covers rolling restarts.

use std::process::Command;

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_topics::{self, DeleteTopicState};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::environment::barnabas_binary;
use tests::tool::output_of;
use tests::topics::{create_topic, create_topic_on};

use crate::page::answer;

#[test]
fn a_missing_node_is_seen_and_keeps_the_others_from_being_stopped() {
    let mut cluster = Cluster::start(&[("barnabas.http.listeners", "http://127.0.0.1:0")]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(&mut client, "letters", 3, &[]);
    cluster.wait_until_whole();
    assert!(cluster.status("--can-stop 2").ok().contains("Node 2 can be stopped."));
    let whole = cluster.status("").ok();
    assert!(whole.contains("all 3 partitions have a leader and all replicas in sync"), "{whole}");

    create_topic_on(&mut client, "alone", &[3]);
    cluster.kill(3);
    cluster.wait_until_missed(3);
    let page = cluster.broker(1).process().wait_for_line("Web console: ");
    let (_, page) = page.split_once("Web console: http://").unwrap();
    let overview = answer(page, "GET /api/overview", "Host: localhost");
    assert!(overview.contains(r#""id":3,"#) && overview.contains(r#""fenced":true"#), "{overview}");
    let records = answer(page, "GET /api/topics/alone/records?from=start", "Host: localhost");
    assert!(records.contains(r#""unserved":[0]"#), "{records}");
    let alone = DeleteTopicState { name: Some("alone".into()), ..Default::default() };
    let delete =
        delete_topics::Request { topics: vec![alone], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(6, &delete).responses[0].error_code, ErrorCode::None.code());
    wait_until("the topic is gone", || {
        (!cluster.status("--json").ok().contains("alone")).then_some(())
    });

    let refused = cluster.status("--can-stop 2").failed();
    assert!(refused.contains("letters-0 (in sync: ") && refused.contains("majority"), "{refused}");
    // A node that is already down is always safe to stop.
    let _ = cluster.status("--can-stop 3").ok();
    let said = cluster.status("-o json").ok();
    for part in [
        r#""underReplicatedPartitions":3,"#,
        r#""offlinePartitions":0,"#,
        r#""isr":[1,2],"#,
        r#""fenced":true}],"voters""#,
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }

    let words = ["config", "get", "--broker", "3", "-b", &cluster.bootstrap_of(1)];
    let away = output_of(Command::new(barnabas_binary()).args(words), "").failed();
    assert!(away.contains("broker 3 is offline") && away.contains("start it"), "{away}");

    cluster.kill(2);
    wait_until("node 1 knows no active controller", || {
        cluster.status("").ok().contains("no active controller").then_some(())
    });
    let refused = cluster.status("--can-stop 2").failed();
    assert!(refused.contains("there is no active controller"), "{refused}");
    let words = ["topic", "create", "new", "--timeout", "1000", "-b", &cluster.bootstrap_of(1)];
    let refused = output_of(Command::new(barnabas_binary()).args(words), "").failed();
    assert!(refused.contains("no active controller") && refused.contains("start"), "{refused}");
}
