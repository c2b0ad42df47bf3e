//! How monitoring sees each group type: in `/metrics` under Kafka's names, and in tools that know only classic groups.

use std::process::Command;

use protocol_codec::messages::{alter_share_group_offsets as alter, share_group_heartbeat};
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{OF_GROUP, eventually, settled, wait_for_coordinator};
use tests::environment::workspace;
use tests::member::Member;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::tool::output_of;
use tests::topics::create_topic;

use super::consumer_group_heartbeat::settle;
use super::offset_commit;
use super::streams_group_heartbeat::{joining, work};
use super::sync_group::consume_alone;

/// Joins the share group `shared`.
fn share(client: &mut Client) {
    let mut beat = share_group_heartbeat::Request {
        group_id: "shared".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    let has_joined = eventually(|| {
        let answer = client.call(1, &beat);
        beat.member_epoch = answer.member_epoch;
        answer.assignment.filter(|one| !one.topic_partitions.is_empty())
    });
    assert!(has_joined.is_some());
}

#[test]
fn each_kind_of_group_is_counted() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let topic = create_topic(&mut client, "t", 2, &[]);
    wait_for_coordinator(&mut client, OF_GROUP, "modern");

    settle(&mut client, &mut [&mut Member::new("modern", "m", "t")], &[2]);
    let _ = work(&mut client, &joining("application", "m", "t"));
    share(&mut client);
    for partition in [0, 1, 1] {
        let commit = offset_commit::request(9, "simple", "t", topic.topic_id, partition, 0);
        assert_eq!(client.call(9, &commit).topics[0].partitions[0].error_code, 0);
    }

    let said = scrape(&address);
    for (sample, expected) in [
        ("group_count{protocol=\"classic\"}", 1.0),
        ("classic_group_count{state=\"Empty\"}", 1.0),
        ("consumer_group_count{state=\"Stable\"}", 1.0),
        ("consumer_group_count{state=\"Empty\"}", 0.0),
        ("group_count{protocol=\"streams\"}", 1.0),
        ("share_group_count{state=\"Stable\"}", 1.0),
        ("offset_count", 2.0),
        ("offset_commit_count", 3.0),
    ] {
        let sample = format!("kafka_server_group_coordinator_metrics_{sample}");
        assert_eq!(value(&said, &sample), Some(expected), "{sample}\n{said}");
    }
    for kind in ["consumer", "share", "streams"] {
        let sample = format!("kafka_server_group_coordinator_metrics_{kind}_group_rebalance_count");
        assert!(value(&said, &sample) >= Some(1.0), "{sample}\n{said}");
    }
    let older = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    assert_eq!(value(&said, older), Some(1.0), "as in Kafka, it counts only classic groups");
    broker.stop();
}

/// Kafka reports all groups except the classic one as dead to such a tool.
#[test]
fn an_old_monitor_sees_members_and_offsets_of_each_kind() {
    let node = Node::new();
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let topic = create_topic(client, "t", 2, &[]);
    wait_for_coordinator(client, OF_GROUP, "modern");
    // Build the monitor first, because that may take longer than the session timeout.
    let monitor = || Command::new(workspace().join("tests/clients/run"));
    let _ = output_of(monitor().arg("monitor"), "").ok();

    for (group, offset) in [("application", 3), ("classic", 4), ("modern", 5)] {
        let commit = offset_commit::request(9, group, "t", topic.topic_id, 0, offset);
        assert_eq!(settled(|| client.call(9, &commit).topics[0].partitions[0].error_code), 0);
    }
    // The start offsets of a share group are not committed offsets.
    let partitions = vec![alter::AlterShareGroupOffsetsRequestPartition::default()];
    let topics =
        vec![alter::AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
    let begin = alter::Request { group_id: "shared".into(), topics };
    assert_eq!(settled(|| client.call(0, &begin).error_code), 0);

    consume_alone(client, "classic", "t", b"");
    let [mut one, mut two] = ["one", "two"].map(|id| Member::new("modern", id, "t"));
    settle(client, &mut [&mut one, &mut two], &[1, 1]);
    let _ = work(client, &joining("application", "m", "t"));
    share(client);

    let seen = output_of(monitor().args(["monitor", &broker.bootstrap(), "t"]), "").ok();
    let expected = [
        "application: Stable, 1 members read [0 1], at [3 -1]",
        "classic: Stable, 1 members read [0], at [4 -1]",
        "modern: Stable, 2 members read [0 1], at [5 -1]",
        "shared: Stable, 1 members read [0 1], at [-1 -1]",
    ];
    assert_eq!(seen.lines().collect::<Vec<_>>(), expected);
    broker.stop();
}
