//! Metadata: all topics, topics by name or ID, invalid names and auto-creation.

use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::metadata::{MetadataRequestTopic, Request, Response};
use tests::coordinator::eventually;

fn request_for(names: &[&str]) -> Request {
    let topic =
        |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    Request {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

/// Clears the cluster ID, which differs between the brokers.
fn without_cluster(mut response: Response) -> Response {
    response.cluster_id = None;
    response
}

#[test]
fn every_version_describes_a_topic() {
    compare_responses(|session| {
        let _ = session.topic("metadata-all", 3);
        for version in 0..=13 {
            let mut request = request_for(&["metadata-all"]);
            request.allow_auto_topic_creation = version < 4;
            let response = session.client.call(version, &request);
            session.note(&format!("Metadata version {version}"), &without_cluster(response));
        }
    });
}

#[test]
fn distinguishes_unknown_from_invalid_names() {
    compare_responses(|session| {
        let long = "x".repeat(250);
        for version in [4, 9, 12, 13] {
            for name in ["metadata-unknown", "not:legal", "", ".", "..", &long] {
                let response = session.client.call(version, &request_for(&[name]));
                session.note(&format!("Metadata version {version} of {name:?}"), &response.topics);
            }
        }
    });
}

#[test]
fn empty_topic_list_differs_from_null() {
    compare_responses(|session| {
        let _ = session.topic("metadata-none", 1);
        for version in [1, 13] {
            let response = session
                .client
                .call(version, &Request { allow_auto_topic_creation: true, ..request_for(&[]) });
            session.note(&format!("Metadata version {version} of nothing"), &response.topics);
            let all = session.client.call(version, &Request { topics: None, ..Default::default() });
            let listed =
                all.topics.iter().any(|topic| topic.name.as_deref() == Some("metadata-none"));
            session.note(&format!("Metadata version {version} of all lists the topic"), &listed);
        }
    });
}

#[test]
fn topics_are_found_by_id() {
    compare_responses(|session| {
        let id = session.topic("metadata-id", 1);
        for topic_id in [id, Uuid::from_bytes([7; 16])] {
            let topic = MetadataRequestTopic { topic_id, name: None };
            let request = Request { topics: Some(vec![topic]), ..Default::default() };
            for version in [12, 13] {
                let response = session.client.call(version, &request);
                session.note(&format!("Metadata version {version} by id"), &response.topics);
            }
        }
    });
}

#[test]
fn lists_authorized_operations_on_request() {
    compare_responses(|session| {
        let _ = session.topic("metadata-operations", 1);
        let request = Request {
            include_topic_authorized_operations: true,
            include_cluster_authorized_operations: true,
            ..request_for(&["metadata-operations", "not:legal", "metadata-missing"])
        };
        let response = session.client.call(10, &request);
        session.note("Metadata version 10 with operations", &without_cluster(response));
    });
}

/// The first response is an error, and the topic appears shortly afterwards.
#[test]
fn auto_creates_a_missing_topic() {
    compare_responses(|session| {
        let request =
            Request { allow_auto_topic_creation: true, ..request_for(&["metadata-auto"]) };
        let first = session.client.call(9, &request);
        session.note("Metadata version 9 creates", &first.topics);
        let created = eventually(|| {
            let has_leader = |response: &Response| {
                response.topics[0].partitions.iter().any(|partition| partition.leader_id >= 0)
            };
            Some(session.client.call(9, &request)).filter(has_leader)
        });
        session
            .note("Metadata version 9 after that", &created.expect("the topic is created").topics);
    });
}
