//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets on an existing group.

use super::consumer_group_heartbeat::known_topic;
use super::share_group_heartbeat::join;
use crate::against::wire;
use crate::commands::note;
use protocol_codec::messages::share_group_heartbeat::Request as Heartbeat;
use protocol_codec::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as describe,
};

#[test]
fn where_a_share_group_is_can_be_seen_and_changed() {
    wire(|session| {
        let _ = known_topic(session, "share-offsets", 1);
        session.produce("share-offsets", 0, &["a", "b", "c"]);
        let group = "share-offsets";
        let _ = join(session, group, "one", group);
        let show = |group: &str| {
            let group_id = group.into();
            let asked = describe::DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
            describe::Request { groups: vec![asked] }
        };
        let change = |start_offset| {
            let partitions = vec![alter::AlterShareGroupOffsetsRequestPartition {
                partition_index: 0,
                start_offset,
            }];
            let topic_name = group.into();
            let topics = vec![alter::AlterShareGroupOffsetsRequestTopic { topic_name, partitions }];
            alter::Request { group_id: group.into(), topics }
        };
        let end = || {
            let topic_name = group.into();
            let topics = vec![delete::DeleteShareGroupOffsetsRequestTopic { topic_name }];
            delete::Request { group_id: group.into(), topics }
        };
        let _ = session.ask(1, &show("share-nobody"));
        let _ = session.ask(1, &show(group));
        let mut absent = show(group);
        let topic = describe::DescribeShareGroupOffsetsRequestTopic {
            topic_name: "share-no-topic".into(),
            partitions: vec![0],
        };
        absent.groups[0].topics = Some(vec![topic]);
        let told = session.client.call(1, &absent).groups[0].topics[0].partitions.remove(0);
        session.note("unknown topic", &(told.error_code, told.start_offset));
        // The group still has a member.
        let _ = session.ask(0, &change(1));
        let _ = session.ask(0, &alter::Request { topics: Vec::new(), ..change(1) });
        let _ = session.ask(0, &end());
        let leave = Heartbeat {
            group_id: group.into(),
            member_id: "one".into(),
            member_epoch: -1,
            ..Default::default()
        };
        let _ = session.client.call(1, &leave);
        let _ = session.ask(0, &change(1));
        let _ = session.ask(1, &show(group));
        // The same operations through the CLI.
        let mut said = String::new();
        for words in [
            "group describe share-offsets",
            "group seek share-offsets --to end --yes",
            "group lag share-offsets",
        ] {
            note(&mut said, &session.bootstrap, words);
        }
        assert!(said.contains("The group starts at the end of each topic"), "{said}");
        session.line(&said);
        let _ = session.ask(0, &end());
        let _ = session.ask(1, &show(group));
        // No offsets are left to delete.
        let _ = session.ask(0, &end());
    });
}
