//! DeleteTopics by name and by ID, including unknown topics.

use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::delete_topics::{DeleteTopicState, Request};

#[test]
fn by_name_in_every_version() {
    compare_responses(|session| {
        for version in 1..=5 {
            let name = format!("delete-v{version}");
            let _ = session.topic(&name, 2);
            let request = Request {
                topic_names: vec![name.as_str().into()],
                timeout_ms: 30_000,
                ..Default::default()
            };
            let _ = session.call(version, &request);
            let _ = session.call(version, &request);
        }
    });
}

#[test]
fn by_id_and_name_in_version_6() {
    compare_responses(|session| {
        let id = session.topic("delete-id", 1);
        let _ = session.topic("delete-name", 1);
        let by_id = |topic_id| DeleteTopicState { name: None, topic_id };
        let by_name =
            |name: &str| DeleteTopicState { name: Some(name.into()), topic_id: Uuid::ZERO };
        let cases = [
            vec![by_id(id)],
            vec![by_id(id)],
            vec![by_name("delete-name")],
            vec![by_name("delete-name")],
            vec![by_id(Uuid::ZERO)],
            vec![DeleteTopicState { name: Some("delete-name".into()), topic_id: id }],
        ];
        for topics in cases {
            let _ = session.call(6, &Request { topics, timeout_ms: 30_000, ..Default::default() });
        }
    });
}

/// A topic that is recreated under the same name is empty and has a new ID.
#[test]
fn recreated_topic_is_empty() {
    compare_responses(|session| {
        let first = session.topic("delete-again", 1);
        session.produce("delete-again", 0, &["old"]);
        let request = Request {
            topic_names: vec!["delete-again".into()],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let _ = session.call(5, &request);
        let second = session.topic("delete-again", 1);
        assert_ne!(first, second);
        session.produce("delete-again", 0, &["new"]);
    });
}
