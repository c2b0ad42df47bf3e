//! AlterConfigs, the non-incremental API, which resets all keys that the request omits.

use crate::differential::compare_responses;
use protocol_codec::messages::alter_configs::{AlterConfigsResource, AlterableConfig, Request};
use protocol_codec::messages::describe_configs;

const TOPIC: i8 = 2;

fn request(name: &str, configs: &[(&str, Option<&str>)]) -> Request {
    resource_request(TOPIC, name, configs)
}

fn resource_request(resource_type: i8, name: &str, configs: &[(&str, Option<&str>)]) -> Request {
    let config = |(key, value): &(&str, Option<&str>)| AlterableConfig {
        name: (*key).into(),
        value: value.map(Into::into),
    };
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.iter().map(config).collect(),
    };
    Request { resources: vec![resource], validate_only: false }
}

#[test]
fn all_configs_are_replaced() {
    compare_responses(|session| {
        let _ = session.topic("replace", 1);
        let sets: [&[(&str, Option<&str>)]; 5] = [
            &[("retention.ms", Some("1000")), ("cleanup.policy", Some("compact"))],
            &[("retention.ms", Some("2000"))],
            &[("retention.ms", Some("x"))],
            &[("no.such.key", Some("x"))],
            &[],
        ];
        for version in 0..=2 {
            for configs in sets {
                let _ = session.call(version, &request("replace", configs));
                session.wait_for_metadata();
                let resource = describe_configs::DescribeConfigsResource {
                    resource_type: TOPIC,
                    resource_name: "replace".into(),
                    configuration_keys: Some(vec!["retention.ms".into(), "cleanup.policy".into()]),
                };
                let response = session.client.call(
                    4,
                    &describe_configs::Request { resources: vec![resource], ..Default::default() },
                );
                let mut values: Vec<_> = response.results[0]
                    .configs
                    .iter()
                    .map(|config| (config.name.clone(), config.value.clone(), config.config_source))
                    .collect();
                values.sort();
                session.note("now", &values);
            }
            let _ = session.call(version, &request("replace-missing", &[]));
        }
    });
}

/// Uses `validate_only`, because all scenarios share one Kafka.
#[test]
fn validates_broker_configs() {
    compare_responses(|session| {
        for (resource_type, name) in [(4, "1"), (4, ""), (4, "7"), (4, "-1"), (4, "x"), (8, "")] {
            for (key, value) in [
                ("num.io.threads", "9"),
                ("num.io.threads", "100"),
                ("background.threads", "1"),
                ("max.connections", "0"),
                ("log.cleanup.policy", "delete, delete"),
                ("ssl.engine.factory.class", "x"),
                ("compression.zstd.level", " 77 "),
                ("num.partitions", "3"),
                ("no.such.key", "x"),
            ] {
                let request = resource_request(resource_type, name, &[(key, Some(value))]);
                let _ = session.call(2, &Request { validate_only: true, ..request });
            }
        }
    });
}
