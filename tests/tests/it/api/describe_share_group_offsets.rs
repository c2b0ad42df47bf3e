//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets on an existing group.

use super::consumer_group_heartbeat::create_known_topic;
use super::share_group_heartbeat::join;
use crate::commands::{record_cli, run_cli};
use crate::differential::compare_responses;
use protocol_codec::messages::share_group_heartbeat::Request as Heartbeat;
use protocol_codec::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as describe,
};

#[test]
fn describes_alters_and_deletes_offsets() {
    compare_responses(|session| {
        let _ = create_known_topic(session, "share-offsets", 1);
        session.produce("share-offsets", 0, &["a", "b", "c"]);
        let group = "share-offsets";
        let _ = join(session, group, "one", group);
        let show = |group: &str| {
            let group_id = group.into();
            let entry = describe::DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
            describe::Request { groups: vec![entry] }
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
        let _ = session.call(1, &show("share-nobody"));
        let _ = session.call(1, &show(group));
        let mut absent = show(group);
        let topic = describe::DescribeShareGroupOffsetsRequestTopic {
            topic_name: "share-no-topic".into(),
            partitions: vec![0],
        };
        absent.groups[0].topics = Some(vec![topic]);
        let partition = session.client.call(1, &absent).groups[0].topics[0].partitions.remove(0);
        session.note("unknown topic", &(partition.error_code, partition.start_offset));
        // The group still has a member.
        let _ = session.call(0, &change(1));
        let _ = session.call(0, &alter::Request { topics: Vec::new(), ..change(1) });
        let _ = session.call(0, &end());
        let leave = Heartbeat {
            group_id: group.into(),
            member_id: "one".into(),
            member_epoch: -1,
            ..Default::default()
        };
        let _ = session.client.call(1, &leave);
        let _ = session.call(0, &change(1));
        let _ = session.call(1, &show(group));
        // The same operations through the CLI.
        let mut output = String::new();
        for command in [
            "group describe share-offsets",
            "group seek share-offsets --to end --yes",
            "group lag share-offsets",
        ] {
            record_cli(&mut output, &session.bootstrap, command);
        }
        assert!(output.contains("The group starts at the end of each topic"), "{output}");
        session.line(&output);
        let _ = session.call(0, &end());
        let _ = session.call(1, &show(group));
        // No offsets are left to delete.
        let _ = session.call(0, &end());

        assert_eq!(session.client.call(0, &change(1)).error_code, 0);
        let command = "group delete-offsets share-offsets --topic share-offsets --yes";
        let _ = run_cli(&session.bootstrap, command).ok();
        assert!(run_cli(&session.bootstrap, command).stderr.contains("has no offsets"));
    });
}
