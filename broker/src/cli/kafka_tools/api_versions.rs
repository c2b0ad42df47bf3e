//! Emulates `kafka-broker-api-versions`, whose exit code is a common health check.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::Parser;
use node_common::sort::CollectBTree as _;
use protocol_codec::ApiKey;
use protocol_codec::codes::endpoint;
use protocol_codec::messages::api_versions::{self, ApiVersion};
use protocol_codec::messages::describe_cluster::{self, DescribeClusterBroker};

use super::nodes::ConnectionArgs;
use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// List the API versions that brokers support (compatible with kafka-broker-api-versions.sh).
#[derive(Debug, Parser)]
pub(super) struct ApiVersions {
    #[command(flatten)]
    nodes: ConnectionArgs,
}

/// A short timeout, because health checks poll this tool and need a fast failure.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

impl ToolOptions for ApiVersions {
    fn run(self) -> Result<(), Failure> {
        self.nodes.run_within(CONNECT_TIMEOUT, async |cluster| {
            print(&describe_nodes(&cluster, endpoint::BROKER).await?)
        })
    }
}

/// Formats the API versions of each broker or each controller.
pub(super) async fn describe_nodes(
    cluster: &Cluster,
    endpoint_type: i8,
) -> Result<String, ClusterError> {
    /// The last version without fenced brokers.
    const VERSION: i16 = 1;
    let request = describe_cluster::Request { endpoint_type, ..Default::default() };
    let response = cluster.retry(|| cluster.send_up_to(VERSION, SendTo::Any, &request)).await?;
    check(response.error_code, response.error_message.as_deref())?;
    let mut text = String::new();
    for broker in &response.brokers {
        let DescribeClusterBroker { broker_id, host, port, rack, .. } = broker;
        let rack = rack.as_deref().unwrap_or("null");
        // Writing to a string cannot fail.
        let _ = write!(text, "{host}:{port} (id: {broker_id} rack: {rack} isFenced: false) -> ");
        match versions(cluster, *broker_id).await {
            Ok(versions) => text += &table(&versions),
            Err(error) => {
                let _ = writeln!(text, "ERROR: {error}");
            }
        }
    }
    Ok(text)
}

async fn versions(cluster: &Cluster, broker: i32) -> Result<Vec<ApiVersion>, ClusterError> {
    let request = api_versions::Request::default();
    // Version 0 has all the fields needed here, and every broker supports it.
    let response = cluster.send_up_to(0, SendTo::Broker(broker), &request).await?;
    check(response.error_code, None)?;
    Ok(response.api_keys)
}

fn table(versions: &[ApiVersion]) -> String {
    let lines: BTreeMap<i16, String> =
        versions.iter().map(|api| (api.api_key, line(api))).collect_btree();
    format!("(\n\t{}\n)\n", lines.into_values().collect::<Vec<_>>().join(",\n\t"))
}

fn line(version: &ApiVersion) -> String {
    let ApiVersion { api_key, min_version: min, max_version: max } = version;
    let known = ApiKey::from_code(*api_key);
    let name = known.map_or("UNKNOWN", ApiKey::name);
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let usable = known.map(|known| match known.versions() {
        ours if ours.end() < min => " [unusable: node too new]".to_owned(),
        ours if max < ours.start() => " [unusable: node too old]".to_owned(),
        ours => format!(" [usable: {}]", ours.end().min(max)),
    });
    format!("{name}({api_key}): {range}{}", usable.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_listed_by_number() {
        let api =
            |api_key, min_version, max_version| ApiVersion { api_key, min_version, max_version };
        assert_eq!(
            table(&[api(46, 0, 0), api(0, 0, 99), api(29999, 1, 2), api(1, 30, 31)]),
            "(\n\tProduce(0): 0 to 99 [usable: 13],\n\tFetch(1): 30 to 31 [unusable: node too new],\
             \n\tListPartitionReassignments(46): 0 [usable: 0],\n\tUNKNOWN(29999): 1 to 2\n)\n"
        );
    }
}
