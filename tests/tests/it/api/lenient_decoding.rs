//! Malformed requests that Kafka accepts: trailing bytes, invalid UTF-8, wrong tagged field sizes, and any negative
//! length as null.

use super::join_group::request as join;
use super::{offset_commit, offset_fetch};
use crate::differential::{Session, compare_responses};
use protocol_codec::Uuid;
use protocol_codec::messages::{
    Request, api_versions, create_topics, describe_groups, fetch, find_coordinator,
    incremental_alter_configs as alter_configs, list_groups, metadata,
};
use std::fmt::Debug;

/// A placeholder that is replaced with invalid UTF-8 after encoding.
const PLACEHOLDER: &str = "\u{1}\u{2}\u{3}\u{4}";

/// A Latin-1 character and an encoded surrogate, both invalid in UTF-8.
const INVALID_UTF8: [u8; 4] = [0xfc, 0xed, 0xa0, 0x80];

/// The result of decoding these bytes in Java.
const DECODED: &str = "\u{fffd}\u{fffd}";

fn replace(frame: &mut [u8], from: &[u8], to: &[u8]) {
    let mut found = 0;
    for at in 0..=frame.len() - from.len() {
        if frame[at..].starts_with(from) {
            frame[at..at + to.len()].copy_from_slice(to);
            found += 1;
        }
    }
    assert!(found > 0, "{from:?} is not in the request");
}

/// Sends a request whose encoded frame is modified by `alter`, and returns the response.
fn call_altered<R: Request>(
    session: &mut Session,
    version: i16,
    request: &R,
    alter: impl FnOnce(&mut Vec<u8>),
) -> R::Response {
    session.client.send_altered(version, request, alter);
    session.client.receive::<R>(version).expect("a response")
}

/// Replaces [`PLACEHOLDER`] with [`INVALID_UTF8`].
fn invalid_utf8() -> impl FnOnce(&mut Vec<u8>) {
    |frame| replace(frame, PLACEHOLDER.as_bytes(), &INVALID_UTF8)
}

/// Like [`call_altered`], but records the response.
fn note_altered<R: Request>(
    session: &mut Session,
    version: i16,
    request: &R,
    alter: impl FnOnce(&mut Vec<u8>),
) where
    R::Response: Debug,
{
    let response = call_altered(session, version, request, alter);
    session.note(&format!("{} version {version}", R::NAME), &response);
}

fn mask_cluster(session: &mut Session) {
    let metadata = session.client.call(9, &metadata::Request::default());
    session.mask(metadata.cluster_id.expect("the id of the cluster"), "CLUSTER");
}

#[test]
fn ignores_trailing_bytes() {
    compare_responses(|session| {
        mask_cluster(session);
        let topics = metadata::Request { topics: Some(Vec::new()), ..Default::default() };
        for version in [1, 9, 13] {
            note_altered(session, version, &topics, |frame| frame.extend([0, 1, 0xff]));
        }
        let versions = api_versions::Request {
            client_software_name: "loose".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let response = call_altered(session, 3, &versions, |frame| frame.extend([7; 100]));
        session.note("ApiVersions", &response.error_code);
    });
}

#[test]
fn accepts_wrong_tag_sizes_and_negative_lengths() {
    compare_responses(|session| {
        // Tagged field 0 holds "x" in 2 bytes, but declares 99.
        let request = fetch::Request { cluster_id: Some("x".into()), ..Default::default() };
        note_altered(session, 12, &request, |frame| {
            replace(frame, &[0, 2, 2, b'x'], &[0, 99, 2, b'x'])
        });
        let _ = session.topic("loose-null", 1);
        let all = metadata::Request { topics: None, ..Default::default() };
        let listed = call_altered(session, 1, &all, |frame| {
            frame.truncate(frame.len() - 4);
            frame.extend((-7_i32).to_be_bytes());
        });
        session.note("the topic list is empty", &listed.topics.is_empty());
        // The client ID has a length of -2.
        let none = metadata::Request { topics: Some(Vec::new()), ..Default::default() };
        note_altered(session, 1, &none, |frame| {
            replace(frame, b"\0\x02it", &[0xff, 0xfe]);
            frame.drain(14..16);
        });
    });
}

#[test]
fn invalid_utf8_in_names() {
    compare_responses(|session| {
        let topic = create_topics::CreatableTopic {
            name: PLACEHOLDER.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let create = create_topics::Request { topics: vec![topic], ..Default::default() };
        note_altered(session, 5, &create, invalid_utf8());
        note_altered(session, 7, &create, invalid_utf8());
        mask_cluster(session);
        let named =
            metadata::MetadataRequestTopic { name: Some(PLACEHOLDER.into()), ..Default::default() };
        let metadata = metadata::Request { topics: Some(vec![named]), ..Default::default() };
        note_altered(session, 4, &metadata, invalid_utf8());
        note_altered(session, 12, &metadata, invalid_utf8());
        let _ = session.topic("loose", 1);
        let config = alter_configs::AlterableConfig {
            name: "retention.ms".into(),
            config_operation: 0,
            value: Some(PLACEHOLDER.into()),
        };
        let resource = alter_configs::AlterConfigsResource {
            resource_type: 2,
            resource_name: "loose".into(),
            configs: vec![config],
        };
        let alter = alter_configs::Request { resources: vec![resource], ..Default::default() };
        note_altered(session, 1, &alter, invalid_utf8());
    });
}

#[test]
fn invalid_utf8_in_group_ids_and_metadata() {
    compare_responses(|session| {
        session.wait_for_coordinator(DECODED);
        let id = session.topic("loose-groups", 1);
        let mut commit = offset_commit::request(8, PLACEHOLDER, "loose-groups", Uuid::ZERO, 0, 42);
        commit.topics[0].partitions[0].committed_metadata = Some(PLACEHOLDER.into());
        note_altered(session, 8, &commit, invalid_utf8());
        let topics = [("loose-groups", id)];
        note_altered(
            session,
            7,
            &offset_fetch::request(7, PLACEHOLDER, Some(&topics)),
            invalid_utf8(),
        );
        // The group is stored under the decoded name.
        let _ = session.call(9, &offset_fetch::request(9, DECODED, Some(&topics)));
        let find = find_coordinator::Request {
            coordinator_keys: vec![PLACEHOLDER.into()],
            ..Default::default()
        };
        note_altered(session, 4, &find, invalid_utf8());
        let mut static_member = join("loose-static", "", &["range"]);
        static_member.group_instance_id = Some(PLACEHOLDER.into());
        let member = call_altered(session, 5, &static_member, invalid_utf8());
        session.mask(&member.member_id, "STATIC");
        session.note("a static member", &member);
        // The client ID from the header becomes part of the member ID.
        let joined = call_altered(session, 3, &join(DECODED, "", &["range"]), |frame| {
            replace(frame, b"\0\x02it", &[0, 2, 0xff, 0xfe]);
        });
        session.mask(&joined.member_id, "MEMBER");
        let describe =
            describe_groups::Request { groups: vec![PLACEHOLDER.into()], ..Default::default() };
        note_altered(session, 5, &describe, invalid_utf8());
        let listed = session.client.call(4, &list_groups::Request::default());
        let is_listed = listed.groups.iter().any(|group| &*group.group_id == DECODED);
        session.note("the group is listed", &is_listed);
    });
}
