//! ShareGroupDescribe for share groups, unknown groups and groups of another type.

use super::consumer_group_heartbeat::known_topic;
use super::share_group_heartbeat::join;
use crate::against::wire;
use protocol_codec::messages::share_group_describe::Request;
use protocol_codec::messages::{
    consumer_group_describe, delete_share_group_offsets, offset_delete,
};

#[test]
fn a_share_group_is_shown_with_who_has_what() {
    wire(|session| {
        let _ = known_topic(session, "share-described", 2);
        let _ = join(session, "share-described", "one", "share-described");
        let group_ids = vec!["share-described".into(), "nobody".into()];
        let request = Request { group_ids, include_authorized_operations: true };
        let mut groups = session.client.call(1, &request).groups;
        groups.sort_by_key(|group| group.group_id.clone());
        for group in groups {
            let assigned = group.members.iter().flat_map(|one| &one.assignment.topic_partitions);
            let assigned: Vec<_> =
                assigned.map(|one| (one.topic_name.clone(), one.partitions.clone())).collect();
            session.note("group", &(group.error_code, group.error_message, group.group_state));
            session.note("", &(group.assignor_name, group.authorized_operations, assigned));
        }
    });
}

#[test]
fn an_empty_id_and_a_group_of_another_type_are_rejected() {
    wire(|session| {
        let group_ids = vec!["".into()];
        let _ = session.ask(1, &Request { group_ids: group_ids.clone(), ..Default::default() });
        let _ =
            session.ask(1, &consumer_group_describe::Request { group_ids, ..Default::default() });
        let _ = session.ask(0, &delete_share_group_offsets::Request::default());

        let _ = known_topic(session, "share-no-offsets", 1);
        let _ = join(session, "share-no-offsets", "one", "share-no-offsets");
        let group_id = "share-no-offsets".into();
        let _ = session.ask(0, &offset_delete::Request { group_id, topics: Vec::new() });
    });
}
