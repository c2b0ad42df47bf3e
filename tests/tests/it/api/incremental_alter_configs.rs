//! IncrementalAlterConfigs (KIP-339): set, delete, append, subtract and validation errors.

use crate::differential::{Session, compare_responses};
use protocol_codec::messages::describe_configs;
use protocol_codec::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, Request,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn request(resource_type: i8, name: &str, changes: &[(&str, i8, Option<&str>)]) -> Request {
    let config = |(key, operation, value): &(&str, i8, Option<&str>)| AlterableConfig {
        name: (*key).into(),
        config_operation: *operation,
        value: value.map(Into::into),
    };
    let configs = changes.iter().map(config).collect();
    Request {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs,
        }],
        validate_only: false,
    }
}

fn describe(
    session: &mut Session,
    resource_type: i8,
    name: &str,
    key: &str,
) -> describe_configs::Response {
    session.wait_for_metadata();
    let resource = describe_configs::DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: Some(vec![key.into()]),
    };
    let request = describe_configs::Request {
        resources: vec![resource],
        include_synonyms: true,
        include_documentation: false,
    };
    session.client.call(4, &request)
}

fn note_config(session: &mut Session, key: &str) {
    let response = describe(session, TOPIC, "alter", key);
    let config = response.results[0]
        .configs
        .first()
        .map(|config| (config.value.clone(), config.config_source));
    session.note(&format!("{key} is"), &config);
}

#[test]
fn alters_topic_configs() {
    compare_responses(|session| {
        let _ = session.topic("alter", 1);
        for version in 0..=1 {
            for (key, operation, value) in [
                ("cleanup.policy", SET, Some("compact")),
                ("cleanup.policy", APPEND, Some("delete")),
                ("cleanup.policy", APPEND, Some("delete")),
                ("cleanup.policy", SUBTRACT, Some("compact")),
                ("cleanup.policy", DELETE, None),
                ("retention.ms", SET, Some("1000")),
                ("retention.ms", SET, None),
                ("retention.ms", DELETE, None),
                ("retention.ms", APPEND, Some("1")),
                ("retention.ms", SET, Some("never")),
                ("no.such.key", SET, Some("1")),
                ("no.such.key", DELETE, None),
            ] {
                let _ = session.call(version, &request(TOPIC, "alter", &[(key, operation, value)]));
                note_config(session, key);
            }
        }
        let twice = [("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))];
        let _ = session.call(1, &request(TOPIC, "alter", &twice));
        let half_wrong = [("retention.ms", SET, Some("7")), ("segment.bytes", SET, Some("1"))];
        let _ = session.call(1, &request(TOPIC, "alter", &half_wrong));
        note_config(session, "retention.ms");
        let _ = session.call(
            1,
            &Request {
                validate_only: true,
                ..request(TOPIC, "alter", &[("retention.ms", SET, Some("7"))])
            },
        );
        note_config(session, "retention.ms");
    });
}

/// Compares the source and the format of altered values. No other scenario uses these keys, because all share one
/// Kafka.
#[test]
fn describes_altered_values_and_sources() {
    compare_responses(|session| {
        let _ = session.topic("alter-shown", 1);
        for (resource_type, name, key, value) in [
            (BROKER, "", "log.cleaner.io.buffer.size", " 524289 "),
            (BROKER, "1", "log.cleaner.io.buffer.size", " 524290 "),
            (BROKER, "1", "listener.name.plaintext.ssl.truststore.location", " /x "),
            (BROKER, "1", "alter-shown.key", "x"),
            (TOPIC, "alter-shown", "retention.ms", " 1000 "),
            (TOPIC, "alter-shown", "internal.segment.bytes", " 1000 "),
            (GROUP, "alter-shown", "share.isolation.level", " read_committed "),
            (GROUP, "alter-shown", "consumer.session.timeout.ms", "+50000"),
            (GROUP, "alter-shown", "streams.assignor.name", "x"),
            (CLIENT_METRICS, "alter-shown", "interval.ms", " 1000 "),
            (CLIENT_METRICS, "alter-shown", "match", "client_id"),
            (CLIENT_METRICS, "alter-shown", "match", "nothing=x"),
            (BROKER_LOGGER, "", "root", "INFO"),
        ] {
            let _ = session.call(1, &request(resource_type, name, &[(key, SET, Some(value))]));
            let response = describe(session, resource_type, name, key);
            session.note(&format!("{key}={value:?} of {resource_type} {name:?}"), &response);
        }
        for (resource_type, name, key) in [
            (BROKER, "", "log.cleaner.io.buffer.size"),
            (BROKER, "1", "log.cleaner.io.buffer.size"),
            (BROKER, "1", "listener.name.plaintext.ssl.truststore.location"),
            (BROKER, "1", "alter-shown.key"),
            (GROUP, "alter-shown", "share.isolation.level"),
            (GROUP, "alter-shown", "consumer.session.timeout.ms"),
            (CLIENT_METRICS, "alter-shown", "interval.ms"),
        ] {
            let _ = session.call(1, &request(resource_type, name, &[(key, DELETE, None)]));
            let response = describe(session, resource_type, name, key);
            session.note(&format!("without {key} of {resource_type} {name:?}"), &response);
        }
    });
}

/// Covers dynamic broker configs that tools set at runtime.
#[test]
fn replication_throttles_and_metric_reporters() {
    compare_responses(|session| {
        let rates = [
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ];
        let jmx = "org.apache.kafka.common.metrics.JmxReporter";
        let rates = rates.iter().flat_map(|key| [" 1000 ", "0", "-1", "x"].map(|to| (*key, to)));
        let reporters = ["x", jmx, ""].map(|to| ("metric.reporters", to));
        for (key, value) in rates.chain(reporters) {
            for broker in ["1", ""] {
                let _ = session.call(1, &request(BROKER, broker, &[(key, SET, Some(value))]));
                let response = describe(session, BROKER, "1", key);
                session.note(&format!("{key}={value:?} of {broker:?}"), &response);
                let _ = session.call(1, &request(BROKER, broker, &[(key, DELETE, None)]));
            }
        }
    });
}

#[test]
fn unknown_and_invalid_resources() {
    compare_responses(|session| {
        let set = [("retention.ms", SET, Some("1"))];
        for (resource_type, name) in [
            (TOPIC, "alter-missing"),
            (TOPIC, ""),
            (BROKER, "x"),
            (BROKER, "7"),
            (BROKER_LOGGER, "x"),
            (BROKER_LOGGER, "7"),
            (99, "x"),
        ] {
            let _ = session.call(1, &request(resource_type, name, &set));
        }
        let _ = session.call(1, &request(BROKER, "1", &[("num.partitions", SET, Some("3"))]));
        let _ =
            session.call(1, &request(BROKER, "1", &[("log.cleaner.backoff.ms", SET, Some("x"))]));
    });
}
