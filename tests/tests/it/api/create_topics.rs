//! CreateTopics: defaults, assignments, configs, `validate_only` and all validation errors.

use crate::differential::compare_responses;
use protocol_codec::ErrorCode;
use protocol_codec::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, Request, Response,
};

fn topic(name: &str, partitions: i32, replication: i16) -> CreatableTopic {
    CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: replication,
        ..Default::default()
    }
}

fn request(topics: Vec<CreatableTopic>) -> Request {
    Request { topics, timeout_ms: 30_000, validate_only: false }
}

/// Clears the topic IDs and sorts the topics and configs.
fn comparable(mut response: Response) -> Response {
    for topic in &mut response.topics {
        topic.topic_id = protocol_codec::Uuid::ZERO;
        if let Some(configs) = &mut topic.configs {
            configs.sort_by(|a, b| a.name.cmp(&b.name));
        }
    }
    response.topics.sort_by(|a, b| a.name.cmp(&b.name));
    response
}

#[test]
fn creates_topics_in_every_version() {
    compare_responses(|session| {
        for version in 2..=7 {
            let (partitions, replication) = if version >= 4 { (-1, -1) } else { (2, 1) };
            let wanted = topic(&format!("create-v{version}"), partitions, replication);
            let response = session.client.call(version, &request(vec![wanted.clone()]));
            session.note(&format!("CreateTopics version {version}"), &comparable(response));
            let again = session.client.call(version, &request(vec![wanted]));
            session.note(&format!("CreateTopics version {version} again"), &comparable(again));
        }
    });
}

#[test]
fn returns_configs_verbatim() {
    compare_responses(|session| {
        let configs = [
            ("retention.ms", " 1000 "),
            ("segment.ms", "+5"),
            ("cleanup.policy", "compact , compact"),
            ("min.cleanable.dirty.ratio", ".5"),
            ("preallocate", "TRUE"),
        ];
        let config = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let configs = configs.map(config).to_vec();
        let response = session
            .client
            .call(7, &request(vec![CreatableTopic { configs, ..topic("create-written", 1, 1) }]));
        session.note("CreateTopics version 7 with configs", &comparable(response));
    });
}

#[test]
fn rejects_invalid_topics() {
    compare_responses(|session| {
        let config = |name: &str, value: Option<&str>| CreatableTopicConfig {
            name: name.into(),
            value: value.map(Into::into),
        };
        let assigned = |partition, brokers: &[i32]| CreatableReplicaAssignment {
            partition_index: partition,
            broker_ids: brokers.to_vec(),
        };
        let mut wrong = vec![
            topic("create-zero", 0, 1),
            topic("create-minus", -2, 1),
            topic("create-rf-zero", 1, 0),
            topic("create-rf", 1, 3),
            topic("not:legal", 1, 1),
            topic("", 1, 1),
            topic(".", 1, 1),
            topic(&"x".repeat(250), 1, 1),
        ];
        for (number, value) in [
            ("no.such.key", Some("1")),
            ("retention.ms", Some("x")),
            ("segment.bytes", Some("1")),
            ("cleanup.policy", Some("burn")),
            ("retention.ms", None),
        ]
        .into_iter()
        .enumerate()
        {
            let configs = vec![config(value.0, value.1)];
            wrong.push(CreatableTopic {
                configs,
                ..topic(&format!("create-config-{number}"), 1, 1)
            });
        }
        let both =
            CreatableTopic { assignments: vec![assigned(0, &[1])], ..topic("create-both", 1, 1) };
        wrong.push(both);
        for (number, assignments) in [
            vec![assigned(0, &[1]), assigned(2, &[1])],
            vec![assigned(0, &[7])],
            vec![assigned(0, &[1, 1])],
            vec![assigned(0, &[])],
            vec![assigned(0, &[1]), assigned(1, &[1])],
        ]
        .into_iter()
        .enumerate()
        {
            wrong.push(CreatableTopic {
                assignments,
                ..topic(&format!("create-assigned-{number}"), -1, -1)
            });
        }
        for topic in wrong {
            let name = topic.name.clone();
            let response = session.client.call(7, &request(vec![topic]));
            session.note(&format!("CreateTopics version 7 of {name:?}"), &comparable(response));
        }
    });
}

#[test]
fn validate_only_and_duplicate_names() {
    compare_responses(|session| {
        let dry = Request { validate_only: true, ..request(vec![topic("create-dry", 3, 1)]) };
        for version in [2, 5, 7] {
            let response = session.client.call(version, &dry);
            session.note(&format!("CreateTopics version {version} dry"), &comparable(response));
        }
        let twice = request(vec![topic("create-twice", 1, 1), topic("create-twice", 1, 1)]);
        let response = session.client.call(7, &twice);
        session.note("CreateTopics version 7 twice", &comparable(response));
    });
}

/// With any timeout, a creation that is reported as failed must not have happened, or a retry would fail.
#[test]
fn timed_out_request_creates_nothing() {
    compare_responses(|session| {
        for (round, timeout_ms) in [0, 1, -1, 0, 1].into_iter().enumerate() {
            let mut create = request(vec![topic(&format!("create-short-{round}"), 1, 1)]);
            create.timeout_ms = timeout_ms;
            let first = session.client.call(7, &create).topics[0].error_code;
            create.timeout_ms = 30_000;
            let second = session.client.call(7, &create).topics[0].error_code;
            let codes = [first, second].map(ErrorCode::from_code);
            // Kafka may time out before it starts the operation. Barnabas never does.
            let consistent = [
                [Some(ErrorCode::None), Some(ErrorCode::TopicAlreadyExists)],
                [Some(ErrorCode::RequestTimedOut), Some(ErrorCode::None)],
            ];
            assert!(consistent.contains(&codes), "{timeout_ms} ms: {codes:?}");
        }
    });
}
