//! Emulates `kafka-metadata-quorum describe --status`, which health checks use.

use broker_admin::quorum;
use broker_client::cluster::{ClusterError, SendTo};
use clap::{Parser, Subcommand};
use node_common::address::Address;
use protocol_codec::Uuid;
use protocol_codec::messages::describe_quorum::{Node, ReplicaState, Response};

use super::nodes::AnyNodeArgs;
use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// Describe the metadata quorum (compatible with kafka-metadata-quorum.sh describe --status).
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub(super) struct MetadataQuorum {
    #[command(flatten)]
    nodes: AnyNodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Describe the metadata quorum.
    Describe {
        /// Print a summary.
        #[arg(long, required = true)]
        status: bool,
    },
}

impl ToolOptions for MetadataQuorum {
    fn run(self) -> Result<(), Failure> {
        let text = self.nodes.run(async |cluster| {
            let attempt = || async {
                let response = cluster.send(SendTo::Any, &quorum::request()).await?;
                quorum::read(response.clone())?;
                Ok::<_, ClusterError>(response)
            };
            let response = cluster.retry(attempt).await?;
            status(&cluster.id().unwrap_or_default(), &response).ok_or_else(|| {
                Failure::new("the metadata quorum has no leader; run barnabas doctor")
            })
        })?;
        print(&text)
    }
}

/// Formats the summary. Returns `None` if the leader is not among the voters.
fn status(cluster_id: &str, response: &Response) -> Option<String> {
    let quorum = response.topics.first()?.partitions.first()?;
    let voters = &quorum.current_voters;
    let leader = voters.iter().find(|voter| voter.replica_id == quorum.leader_id)?;
    let slowest = voters.iter().min_by_key(|voter| voter.log_end_offset)?;
    let lag_ms = match (leader.last_caught_up_timestamp, slowest.last_caught_up_timestamp) {
        _ if slowest.replica_id == leader.replica_id => 0,
        (leader_ms @ 0.., slowest_ms @ 0..) => leader_ms - slowest_ms,
        _ => -1,
    };
    let rows = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        (
            "MaxFollowerLag:",
            leader.log_end_offset.saturating_sub(slowest.log_end_offset).to_string(),
        ),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", members(voters, &response.nodes)),
        ("CurrentObservers:", members(&quorum.observers, &response.nodes)),
    ];
    Some(rows.map(|(label, value)| format!("{label:24}{value}\n")).concat())
}

fn members(replicas: &[ReplicaState], nodes: &[Node]) -> String {
    let member = |replica: &ReplicaState| {
        let mut fields = vec![format!("\"id\": {}", replica.replica_id)];
        if replica.replica_directory_id != Uuid::ZERO {
            fields.push(format!("\"directoryId\": \"{}\"", replica.replica_directory_id));
        }
        let own = nodes.iter().filter(|node| node.node_id == replica.replica_id);
        let endpoints = own.flat_map(|node| &node.listeners).map(|listener| {
            let address = Address::new(&*listener.host, listener.port);
            serde_json::Value::from(format!("{}://{address}", listener.name)).to_string()
        });
        let endpoints: Vec<String> = endpoints.collect();
        if !endpoints.is_empty() {
            fields.push(format!("\"endpoints\": [{}]", endpoints.join(", ")));
        }
        format!("{{{}}}", fields.join(", "))
    };
    format!("[{}]", replicas.iter().map(member).collect::<Vec<_>>().join(", "))
}
