//! ShareGroupDescribe for share groups, unknown groups and groups of another type.

use super::consumer_group_heartbeat::create_known_topic;
use super::share_group_heartbeat::join;
use crate::differential::compare_responses;
use protocol_codec::messages::share_group_describe::Request;
use protocol_codec::messages::{
    consumer_group_describe, delete_share_group_offsets, offset_delete,
};

#[test]
fn describes_members_and_assignments() {
    compare_responses(|session| {
        let _ = create_known_topic(session, "share-described", 2);
        let _ = join(session, "share-described", "one", "share-described");
        let group_ids = vec!["share-described".into(), "nobody".into()];
        let request = Request { group_ids, include_authorized_operations: true };
        let mut groups = session.client.call(1, &request).groups;
        groups.sort_by_key(|group| group.group_id.clone());
        for group in groups {
            let assigned =
                group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
            let assigned: Vec<_> = assigned
                .map(|topic| (topic.topic_name.clone(), topic.partitions.clone()))
                .collect();
            session.note("group", &(group.error_code, group.error_message, group.group_state));
            session.note("", &(group.assignor_name, group.authorized_operations, assigned));
        }
    });
}

#[test]
fn an_empty_id_and_a_group_of_another_type_are_rejected() {
    compare_responses(|session| {
        let group_ids = vec!["".into()];
        let _ = session.call(1, &Request { group_ids: group_ids.clone(), ..Default::default() });
        let _ =
            session.call(1, &consumer_group_describe::Request { group_ids, ..Default::default() });
        let _ = session.call(0, &delete_share_group_offsets::Request::default());

        let _ = create_known_topic(session, "share-no-offsets", 1);
        let _ = join(session, "share-no-offsets", "one", "share-no-offsets");
        let group_id = "share-no-offsets".into();
        let _ = session.call(0, &offset_delete::Request { group_id, topics: Vec::new() });
    });
}
