//! Malformed requests that Kafka accepts: trailing bytes, invalid UTF-8, wrong tagged field sizes, and any negative
//! length as null.

use super::join_group::request as join;
use super::{offset_commit, offset_fetch};
use crate::against::{Session, wire};
use protocol_codec::Uuid;
use protocol_codec::messages::{
    Request, api_versions, create_topics, describe_groups, fetch, find_coordinator,
    incremental_alter_configs as alter_configs, list_groups, metadata,
};
use std::fmt::Debug;

/// A placeholder that is replaced with invalid UTF-8 after encoding.
const UNREADABLE: &str = "\u{1}\u{2}\u{3}\u{4}";

/// A Latin-1 character and an encoded surrogate, both invalid in UTF-8.
const BYTES: [u8; 4] = [0xfc, 0xed, 0xa0, 0x80];

/// The result of decoding these bytes in Java.
const READ: &str = "\u{fffd}\u{fffd}";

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
fn answer<R: Request>(
    session: &mut Session,
    version: i16,
    request: &R,
    alter: impl FnOnce(&mut Vec<u8>),
) -> R::Response {
    session.client.send_altered(version, request, alter);
    session.client.receive::<R>(version).expect("a response")
}

/// Replaces [`PLACEHOLDER`] with [`INVALID_UTF8`].
fn unreadable() -> impl FnOnce(&mut Vec<u8>) {
    |frame| replace(frame, UNREADABLE.as_bytes(), &BYTES)
}

/// Like [`call_altered`], but records the response.
fn ask<R: Request>(
    session: &mut Session,
    version: i16,
    request: &R,
    alter: impl FnOnce(&mut Vec<u8>),
) where
    R::Response: Debug,
{
    let answer = answer(session, version, request, alter);
    session.note(&format!("{} version {version}", R::NAME), &answer);
}

fn mask_cluster(session: &mut Session) {
    let metadata = session.client.call(9, &metadata::Request::default());
    session.mask(metadata.cluster_id.expect("the id of the cluster"), "CLUSTER");
}

#[test]
fn bytes_after_the_end() {
    wire(|session| {
        mask_cluster(session);
        let topics = metadata::Request { topics: Some(Vec::new()), ..Default::default() };
        for version in [1, 9, 13] {
            ask(session, version, &topics, |frame| frame.extend([0, 1, 0xff]));
        }
        let versions = api_versions::Request {
            client_software_name: "loose".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let answer = answer(session, 3, &versions, |frame| frame.extend([7; 100]));
        session.note("ApiVersions", &answer.error_code);
    });
}

#[test]
fn sizes_and_nulls() {
    wire(|session| {
        // Tagged field 0 holds "x" in 2 bytes, but declares 99.
        let request = fetch::Request { cluster_id: Some("x".into()), ..Default::default() };
        ask(session, 12, &request, |frame| replace(frame, &[0, 2, 2, b'x'], &[0, 99, 2, b'x']));
        let _ = session.topic("loose-null", 1);
        let all = metadata::Request { topics: None, ..Default::default() };
        let listed = answer(session, 1, &all, |frame| {
            frame.truncate(frame.len() - 4);
            frame.extend((-7_i32).to_be_bytes());
        });
        session.note("the topic list is empty", &listed.topics.is_empty());
        // The client ID has a length of -2.
        let none = metadata::Request { topics: Some(Vec::new()), ..Default::default() };
        ask(session, 1, &none, |frame| {
            replace(frame, b"\0\x02it", &[0xff, 0xfe]);
            frame.drain(14..16);
        });
    });
}

#[test]
fn names_that_are_not_utf8() {
    wire(|session| {
        let topic = create_topics::CreatableTopic {
            name: UNREADABLE.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let create = create_topics::Request { topics: vec![topic], ..Default::default() };
        ask(session, 5, &create, unreadable());
        ask(session, 7, &create, unreadable());
        mask_cluster(session);
        let named =
            metadata::MetadataRequestTopic { name: Some(UNREADABLE.into()), ..Default::default() };
        let metadata = metadata::Request { topics: Some(vec![named]), ..Default::default() };
        ask(session, 4, &metadata, unreadable());
        ask(session, 12, &metadata, unreadable());
        let _ = session.topic("loose", 1);
        let config = alter_configs::AlterableConfig {
            name: "retention.ms".into(),
            config_operation: 0,
            value: Some(UNREADABLE.into()),
        };
        let resource = alter_configs::AlterConfigsResource {
            resource_type: 2,
            resource_name: "loose".into(),
            configs: vec![config],
        };
        let alter = alter_configs::Request { resources: vec![resource], ..Default::default() };
        ask(session, 1, &alter, unreadable());
    });
}

#[test]
fn groups_and_notes_that_are_not_utf8() {
    wire(|session| {
        session.wait_for_coordinator(READ);
        let id = session.topic("loose-groups", 1);
        let mut commit = offset_commit::request(8, UNREADABLE, "loose-groups", Uuid::ZERO, 0, 42);
        commit.topics[0].partitions[0].committed_metadata = Some(UNREADABLE.into());
        ask(session, 8, &commit, unreadable());
        let topics = [("loose-groups", id)];
        ask(session, 7, &offset_fetch::request(7, UNREADABLE, Some(&topics)), unreadable());
        // The group is stored under the decoded name.
        let _ = session.ask(9, &offset_fetch::request(9, READ, Some(&topics)));
        let find = find_coordinator::Request {
            coordinator_keys: vec![UNREADABLE.into()],
            ..Default::default()
        };
        ask(session, 4, &find, unreadable());
        let mut static_member = join("loose-static", "", &["range"]);
        static_member.group_instance_id = Some(UNREADABLE.into());
        let member = answer(session, 5, &static_member, unreadable());
        session.mask(&member.member_id, "STATIC");
        session.note("a static member", &member);
        // The client ID from the header becomes part of the member ID.
        let joined = answer(session, 3, &join(READ, "", &["range"]), |frame| {
            replace(frame, b"\0\x02it", &[0, 2, 0xff, 0xfe]);
        });
        session.mask(&joined.member_id, "MEMBER");
        let describe =
            describe_groups::Request { groups: vec![UNREADABLE.into()], ..Default::default() };
        ask(session, 5, &describe, unreadable());
        let listed = session.client.call(4, &list_groups::Request::default());
        let is_listed = listed.groups.iter().any(|group| &*group.group_id == READ);
        session.note("the group is listed", &is_listed);
    });
}
