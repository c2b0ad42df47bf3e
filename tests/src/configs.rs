//! Sets dynamic configs with IncrementalAlterConfigs, as `kafka-configs.sh` does.

use protocol_codec::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig, Request,
};

use crate::client::Client;

pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const CLIENT_METRICS: i8 = 16;
pub const GROUP: i8 = 32;

/// Sets configs of one resource.
pub fn set(client: &mut Client, resource: (i8, &str), configs: &[(&str, &str)]) {
    alter(client, resource, configs.iter().map(assignment).collect());
}

/// Tries to set a config that the broker must refuse, and returns the error message.
pub fn refusal(client: &mut Client, resource: (i8, &str), config: (&str, &str)) -> String {
    let response = send(client, resource, vec![assignment(&config)]);
    assert_ne!(response.error_code, 0, "{config:?} was accepted");
    response.error_message.expect("a refusal has a message").to_string()
}

fn assignment(&(key, value): &(&str, &str)) -> AlterableConfig {
    AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) }
}

/// Deletes a config of one resource.
pub fn delete(client: &mut Client, resource: (i8, &str), key: &str) {
    let config = AlterableConfig { name: key.into(), config_operation: 1, value: None };
    alter(client, resource, vec![config]);
}

fn alter(client: &mut Client, resource: (i8, &str), configs: Vec<AlterableConfig>) {
    let response = send(client, resource, configs);
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
}

fn send(
    client: &mut Client,
    (resource_type, name): (i8, &str),
    configs: Vec<AlterableConfig>,
) -> AlterConfigsResourceResponse {
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs };
    client.call(1, &Request { resources: vec![resource], validate_only: false }).responses.remove(0)
}

/// Sets a cluster-wide default broker config.
pub fn set_for_all_brokers(client: &mut Client, key: &str, value: &str) {
    set(client, (BROKER, ""), &[(key, value)]);
}
