//! DescribeConfigs: values, sources, synonyms and unknown resources.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_configs::{DescribeConfigsResource, Request, Response};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

fn request(resource_type: i8, name: &str, keys: Option<&[&str]>) -> Request {
    let configuration_keys = keys.map(|keys| keys.iter().map(|key| (*key).into()).collect());
    let resources = vec![DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys,
    }];
    Request { resources, include_synonyms: true, include_documentation: false }
}

/// Sorts the configs, whose order is unspecified.
fn sorted(mut response: Response) -> Response {
    for result in &mut response.results {
        result.configs.sort_by(|a, b| a.name.cmp(&b.name));
    }
    response
}

#[test]
fn topic_configs_in_every_version() {
    compare_responses(|session| {
        let _ = session.topic("describe-configs", 1);
        for version in 1..=4 {
            for keys in
                [None, Some(&["retention.ms", "cleanup.policy", "no.such.key"][..]), Some(&[])]
            {
                let response =
                    session.client.call(version, &request(TOPIC, "describe-configs", keys));
                session.note(
                    &format!("DescribeConfigs version {version} {keys:?}"),
                    &sorted(response),
                );
            }
        }
    });
}

/// Compares only keys whose values do not depend on the host.
#[test]
fn broker_configs() {
    compare_responses(|session| {
        let keys = [
            "log.retention.hours",
            "log.retention.ms",
            "num.partitions",
            "message.max.bytes",
            "log.cleaner.backoff.ms",
            "ssl.key.password",
            "auto.create.topics.enable",
        ];
        for name in ["1", ""] {
            let response = session.client.call(4, &request(BROKER, name, Some(&keys)));
            session
                .note(&format!("DescribeConfigs version 4 of broker {name:?}"), &sorted(response));
        }
    });
}

#[test]
fn unknown_and_invalid_resources() {
    compare_responses(|session| {
        for (resource_type, name) in [
            (TOPIC, "describe-configs-missing"),
            (TOPIC, "not:legal"),
            (BROKER, "7"),
            (BROKER, "x"),
            (BROKER, "-1"),
            (BROKER_LOGGER, ""),
            (BROKER_LOGGER, "7"),
            (BROKER_LOGGER, "x"),
            (CLIENT_METRICS, ""),
            (GROUP, ""),
            (99, "x"),
        ] {
            let response = session.client.call(4, &request(resource_type, name, None));
            session
                .note(&format!("DescribeConfigs version 4 of {resource_type} {name:?}"), &response);
        }
    });
}
