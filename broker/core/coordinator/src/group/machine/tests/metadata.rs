//! The groups that a metadata change visits. After every event of every test, the machine also compares its indexes
//! with a scan.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::security::AccessControlEntry;
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataRecord};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol_codec::messages::consumer_group_heartbeat;
use protocol_codec::{BrokerId, StrBytes, Uuid};

use super::NOW;
use super::script::{World, topics, viewer};
use crate::group::GroupConfig;
use crate::group::background_task::BackgroundTask;
use crate::group::event::{ClientInfo, ConsumerHeartbeat, Event, Token};
use crate::group::kind::Group;
use crate::group::machine::GroupMachine;
use crate::runtime::StateMachine;

fn world() -> World {
    World::with(GroupConfig { commits_new_partitions: true, ..GroupConfig::default() })
}

/// Returns the groups that a record schedules for a refresh, and those that it schedules for counting.
fn visited_by(record: MetadataRecord) -> [String; 2] {
    let mut world = world();
    for line in [
        "topics t:1 u:1 v:1",
        "beat a topics=t group=named",
        "beat a topics=new group=early",
        "beat a pattern=u group=regex",
        "commit t-0 group=stopped",
        "commit v-0 group=pending producer=7",
        "join v=3 protocols=range:v group=classic",
        "time 0",
    ] {
        world.run(line);
    }
    let image = controller::apply(world.image(), LogPosition::default(), &[record]).unwrap();
    world.machine.on_metadata(NOW, &Arc::new(image));
    let names = |ids: &BTreeSet<StrBytes>| ids.iter().map(|id| &**id).collect::<Vec<_>>().join(" ");
    [names(&world.machine.to_refresh), names(&world.machine.to_count)]
}

#[test]
fn a_change_visits_only_the_groups_that_it_concerns() {
    let id = |name: u8| Uuid::from_bytes([name; 16]);
    let topic = |name: &str| MetadataRecord::Topic { name: name.into(), topic_id: id(1) };
    let partition = |name, partition_id, leader| MetadataRecord::Partition {
        topic_id: id(name),
        partition_id,
        registration: PartitionRegistration { leader, ..Default::default() },
    };
    let config = |kind, name: &str| MetadataRecord::Config {
        resource: ConfigResource::new(kind, name),
        name: "key".into(),
        value: Some("value".into()),
    };
    let acl = AccessControlEntry { id: Uuid::ONE, binding: Default::default(), origin: None };
    for (record, expected) in [
        (topic("other"), ["regex", ""]),
        (topic("new"), ["early regex", "early"]),
        (partition(b't', 1, None), ["named regex", "named stopped"]),
        (partition(b'v', 1, None), ["regex", "classic pending"]),
        (partition(b't', 0, Some(BrokerId(1))), ["", ""]),
        (MetadataRecord::RemoveTopic { topic_id: id(b'u') }, ["regex", "regex"]),
        (MetadataRecord::AccessControlEntry(acl), ["regex", ""]),
        (config(ConfigResourceType::Group, "named"), ["named", ""]),
        (config(ConfigResourceType::Group, "unknown"), ["", ""]),
        (config(ConfigResourceType::Broker, ""), ["early named regex", ""]),
    ] {
        assert_eq!(visited_by(record.clone()), expected, "{record:?}");
    }
}

#[test]
fn a_pattern_matches_a_topic_that_is_created_during_its_first_resolution() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    machine.on_metadata(NOW, &topics(&["t:1".to_owned()]));
    let request = consumer_group_heartbeat::Request {
        group_id: "g".into(),
        member_id: "a".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("u".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let client = ClientInfo { id: "c".into(), host: "/127.0.0.1".into() };
    let beat = Box::new(ConsumerHeartbeat::new(request, client, viewer(1)));
    let mut tasks = machine.handle(NOW, Event::ConsumerHeartbeat(Token(1), beat)).tasks;
    machine.on_metadata(NOW, &topics(&["t:1", "u:1"].map(str::to_owned)));
    tasks.extend(machine.on_time(NOW).tasks);
    while let Some(BackgroundTask { group_id, epoch, spec, .. }) = tasks.pop() {
        let result = Some(spec.run(|_, _| true));
        tasks.extend(machine.handle(NOW, Event::TaskDone { group_id, epoch, result }).tasks);
    }
    assert!(machine.groups["g"].is_subscribed_to("u"));
}

fn command() -> impl Strategy<Value = String> {
    let group = || select(vec!["g", "h", "i"]);
    let topic = || select(vec!["t", "u", "v"]);
    let beats = vec!["topics=t", "topics=u+v", "pattern=[tu]", "pattern=v", "epoch=-1"];
    let beat = (select(vec!["a", "b"]), select(beats), group())
        .prop_map(|(member, beat, group)| format!("beat {member} {beat} group={group}"));
    let commit = (topic(), 0..2u8, select(vec!["", "producer=7"]), group()).prop_map(
        |(topic, index, producer, group)| {
            format!("commit {topic}-{index} {producer} group={group}")
        },
    );
    let deletion = (topic(), group())
        .prop_map(|(topic, group)| format!("delete-offsets {topic}-0 {topic}-1 group={group}"));
    let images = vec!["t:1", "t:1 u:1", "t:2 u:1 v:1", "t:2 u:3 v:1", "t:2:1 v:2"];
    let other = vec![
        "end 7 commit",
        "end 7 abort",
        "delete-groups g h",
        "delete-topic t",
        "time 50000",
        "time 700000",
        "restart",
    ];
    prop_oneof![
        4 => beat,
        4 => commit,
        1 => deletion,
        3 => select(images).prop_map(|topics| format!("topics {topics}")),
        3 => select(other).prop_map(str::to_owned),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_indexes_find_what_a_scan_finds(commands in vec(command(), 1..40)) {
        let mut world = world();
        for command in commands {
            if command == "delete-topic t" {
                // A topic that stayed in the image would get initial offsets again.
                world.run("topics u:1");
            }
            world.run(&command);
            let machine = &world.machine;
            if command == "delete-topic t" {
                prop_assert!(machine.offsets.groups().all(|(_, topics)| !topics.contains_key("t")));
            }
            for group in machine.groups.values() {
                if let Group::Consumer(group) = group && !group.members.is_empty() {
                    prop_assert_eq!(group.hash_of(world.image()), group.specific.metadata_hash);
                }
            }
        }
    }
}
