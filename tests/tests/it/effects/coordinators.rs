//! The coordinators follow the dynamic configs of the broker and of their internal topics.

use bytes::Bytes;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{describe_groups, join_group, offset_commit, sync_group};
use protocol_codec::records::{BatchHeader, Compression, split_batches};
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, BROKER, TOPIC};
use tests::coordinator::{
    GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, eventually, retry_transient, wait_for_coordinator,
};
use tests::member::Member;
use tests::topics::create_topic;
use tests::transactions::Producer;

use super::{fetched, join};

const OFFSETS: &str = "__consumer_offsets";
const PARTITIONS: i32 = 30;

fn node() -> Node {
    Node::new()
        .with("offsets.topic.num.partitions", "1")
        .with("transaction.state.log.num.partitions", "1")
}

/// Returns a client of a broker whose group coordinator is ready.
fn connect(bootstrap: &str) -> Client {
    let mut client = Client::connect(bootstrap);
    let _ = create_topic(&mut client, "t", PARTITIONS, &[]);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "g");
    let request = describe_groups::Request { groups: vec!["g".into()], ..Default::default() };
    assert_eq!(retry_transient(|| client.call(5, &request).groups[0].error_code), 0);
    client
}

/// Forms a classic group of 100 members with 1.1 MB of metadata, and returns the error code of the leader's SyncGroup.
fn sync_large_group(bootstrap: &str, group: &str) -> i16 {
    const MEMBERS: usize = 100;
    let mut request = join_group::Request { group_id: group.into(), ..join(60_000) };
    request.rebalance_timeout_ms = 60_000;
    request.protocols[0].metadata = Bytes::from(vec![0; 11_000]);
    let mut leader = Client::connect(bootstrap);
    let first = leader.call(3, &request);
    assert_eq!(first.error_code, 0);
    let mut others: Vec<Client> = (1..MEMBERS).map(|_| Client::connect(bootstrap)).collect();
    for other in &mut others {
        other.send(3, &request);
    }
    let describe = describe_groups::Request { groups: vec![group.into()], ..Default::default() };
    let has_all = || (leader.call(5, &describe).groups[0].members.len() == MEMBERS).then_some(());
    eventually(has_all).expect("all members join");
    let joined = leader.call(3, &join_group::Request { member_id: first.member_id, ..request });
    assert_eq!(joined.members.len(), MEMBERS);
    let sync = sync_group::Request {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    leader.call(2, &sync).error_code
}

#[test]
fn a_large_group_follows_the_size_limit_of_each_level() {
    let too_large = ErrorCode::UnknownServerError.code();
    let node = node();
    let mut broker = node.start();
    let bootstrap = node.bootstrap();
    let client = &mut connect(&bootstrap);
    assert_eq!(sync_large_group(&bootstrap, "default"), too_large);
    let levels = [
        ((TOPIC, OFFSETS), "max.message.bytes"),
        ((BROKER, "1"), "message.max.bytes"),
        ((BROKER, ""), "message.max.bytes"),
    ];
    for (level, (resource, key)) in levels.into_iter().enumerate() {
        configs::set(client, resource, &[(key, "2000000")]);
        assert_eq!(sync_large_group(&bootstrap, &format!("set-{level}")), 0, "{resource:?}");
        configs::delete(client, resource, key);
        let error = sync_large_group(&bootstrap, &format!("deleted-{level}"));
        assert_eq!(error, too_large, "{resource:?}");
    }
    let _ = broker.process().wait_for_line("Raise max.message.bytes on the topic");

    configs::set(client, (TOPIC, OFFSETS), &[("max.message.bytes", "2000000")]);
    broker.kill();
    let _broker = node.start();
    let client = &mut Client::connect(&bootstrap);
    assert_eq!(retry_transient(|| commit(client)), 0);
    assert_eq!(sync_large_group(&bootstrap, "restarted"), 0);
}

#[test]
fn a_large_group_fits_with_a_static_limit_or_a_codec() {
    let settings = [("message.max.bytes", "2000000"), ("offsets.topic.compression.codec", "3")];
    for (key, value) in settings {
        let node = node().with(key, value);
        let broker = node.start();
        let _client = connect(&broker.bootstrap());
        assert_eq!(sync_large_group(&broker.bootstrap(), "g"), 0, "{key}");
    }
}

/// Commits about 8 kB of offsets in one request.
fn commit(client: &mut Client) -> i16 {
    let partition = |partition_index| offset_commit::OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("x".repeat(200).into()),
        ..Default::default()
    };
    let topic = offset_commit::OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..Default::default()
    };
    let request = offset_commit::Request {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    client.call(5, &request).topics[0].partitions[0].error_code
}

fn offset_batches(client: &mut Client) -> Vec<BatchHeader> {
    split_batches(fetched(client, OFFSETS)).map(|batch| *batch.unwrap().header()).collect()
}

#[test]
fn commits_continue_in_smaller_batches_after_the_limit_is_lowered() {
    let node = node();
    let broker = node.start();
    let client = &mut connect(&broker.bootstrap());
    configs::set(client, (TOPIC, OFFSETS), &[("max.message.bytes", "1000")]);
    assert_eq!(commit(client), 0);
    let batches = offset_batches(client);
    // The first commit also stores the topic's partition count.
    assert_eq!(batches.iter().map(|batch| batch.records_count).sum::<i32>(), PARTITIONS + 1);
    assert!(batches.iter().all(|batch| batch.size() <= 1000), "{batches:?}");
}

#[test]
fn the_compression_type_of_the_offsets_topic_overrides_the_codec() {
    let node = node().with("offsets.topic.compression.codec", "3");
    let broker = node.start();
    let client = &mut connect(&broker.bootstrap());
    for (kind, codec) in [
        ("gzip", Compression::Gzip),
        ("uncompressed", Compression::None),
        ("producer", Compression::Lz4),
    ] {
        configs::set(client, (TOPIC, OFFSETS), &[("compression.type", kind)]);
        assert_eq!(commit(client), 0);
        let last = offset_batches(client).pop().unwrap();
        assert_eq!(last.attributes.compression(), Ok(codec), "{kind}");
    }
}

#[test]
fn a_transaction_follows_the_size_limit_of_its_topic() {
    const STATE: (i8, &str) = (TOPIC, "__transaction_state");
    let node = node().with("message.max.bytes", "500");
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let producer = Producer::uninitialized(&"x".repeat(600));
    wait_for_coordinator(client, TRANSACTION_KEY_TYPE, &producer.transactional_id);
    let init =
        |client: &mut Client| retry_transient(|| producer.init(client, 4).err().unwrap_or(0));
    assert_eq!(init(client), ErrorCode::InvalidRequest.code());
    configs::set(client, STATE, &[("max.message.bytes", "2000")]);
    assert_eq!(init(client), 0);
}

#[test]
fn the_assignment_interval_follows_each_level() {
    const KEY: &str = "group.consumer.assignment.interval.ms";
    let node = node().with("group.consumer.max.assignment.interval.ms", "600000");
    let broker = node.start();
    let client = &mut connect(&broker.bootstrap());
    let is_delayed = |client: &mut Client, group: &str| {
        let [first, second] =
            ["a", "b"].map(|id| Member::new(group, id, "t").heartbeat(client).member_epoch);
        first == second
    };
    for name in ["1", ""] {
        configs::set(client, (BROKER, name), &[(KEY, "600000")]);
        assert!(is_delayed(client, &format!("set{name}")), "{name}");
        configs::delete(client, (BROKER, name), KEY);
        assert!(!is_delayed(client, &format!("deleted{name}")), "{name}");
    }
}
