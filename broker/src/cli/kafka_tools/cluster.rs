//! Emulates `kafka-cluster`.

use broker_admin::{brokers, quorum};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::{Args, Command, Parser, Subcommand};
use node_common::sort::OrderBy as _;
use protocol_codec::messages::describe_cluster::{self, DescribeClusterBroker};

use super::nodes::AnyNodeArgs;
use super::{ToolOptions, api_versions, print};
use crate::cli::failure::Failure;

/// Show the cluster ID, and list and unregister nodes (compatible with kafka-cluster.sh).
#[derive(Debug, Parser)]
#[command(infer_long_args = true, infer_subcommands = true, mut_subcommands = with_short_options)]
pub(super) struct ClusterTool {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the cluster ID.
    ClusterId(AnyNodeArgs),
    /// List the addresses of the brokers or the controllers.
    ListEndpoints {
        #[command(flatten)]
        nodes: AnyNodeArgs,
        #[arg(long, conflicts_with = "bootstrap_controller")]
        include_fenced_brokers: bool,
    },
    /// List the API versions of each broker or controller.
    ApiVersions(AnyNodeArgs),
    /// Unregister a broker.
    Unregister(UnregisterArgs),
    /// Unregister a controller.
    UnregisterController(UnregisterArgs),
}

#[derive(Debug, Args)]
struct UnregisterArgs {
    #[command(flatten)]
    nodes: AnyNodeArgs,
    /// The ID of the node.
    #[arg(short, long)]
    id: i32,
}

/// Adds the spellings of the connection options that only this tool has.
fn with_short_options(action: Command) -> Command {
    action
        .mut_arg("bootstrap_server", |option| option.short('b'))
        .mut_arg("bootstrap_controller", |option| option.short('C'))
        .mut_arg("command_config", |option| option.short('c').alias("config"))
}

impl ToolOptions for ClusterTool {
    fn run(self) -> Result<(), Failure> {
        print(&match self.action {
            Action::ClusterId(nodes) => match nodes.run(async |cluster| Ok(cluster.id()))? {
                Some(id) => format!("Cluster ID: {id}\n"),
                None => "No cluster ID found. The Kafka version is probably too old.\n".to_owned(),
            },
            Action::ListEndpoints { nodes, include_fenced_brokers } => {
                let request = describe_cluster::Request {
                    endpoint_type: nodes.endpoint_type(),
                    include_fenced_brokers,
                    ..Default::default()
                };
                let found = nodes.run(async |cluster| Ok(describe(&cluster, &request).await?))?;
                endpoints(found, nodes.has_controllers())
            }
            Action::ApiVersions(nodes) => nodes.run(async |cluster| {
                Ok(api_versions::describe_nodes(&cluster, nodes.endpoint_type()).await?)
            })?,
            Action::Unregister(UnregisterArgs { nodes, id }) => {
                nodes.run(async |cluster| Ok(brokers::unregister(&cluster, id).await?))?;
                format!("Broker {id} is no longer registered.\n")
            }
            Action::UnregisterController(UnregisterArgs { nodes, id }) => {
                nodes.run(async |cluster| Ok(quorum::unregister(&cluster, id).await?))?;
                format!("Controller {id} is no longer registered.\n")
            }
        })
    }
}

async fn describe(
    cluster: &Cluster,
    request: &describe_cluster::Request,
) -> Result<Vec<DescribeClusterBroker>, ClusterError> {
    let response = cluster.retry(|| cluster.send(SendTo::Any, request)).await?;
    check(response.error_code, response.error_message.as_deref())?;
    Ok(response.brokers)
}

/// Formats the table of `list-endpoints`. As in Kafka, the widths of the columns ignore the headings.
fn endpoints(mut nodes: Vec<DescribeClusterBroker>, are_controllers: bool) -> String {
    nodes.order_by_key(|node| node.broker_id);
    let hosts = nodes.iter().map(|node| node.host.len()).max().unwrap_or(100);
    let racks = nodes.iter().filter_map(|node| Some(node.rack.as_deref()?.len())).max();
    let racks = racks.unwrap_or(10);
    let line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        let state = if are_controllers { String::new() } else { format!("{state:10} ") };
        format!("{id:10} {host:hosts$} {port:10} {rack:racks$} {state}{kind:15}\n")
    };
    let mut text = line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    for node in &nodes {
        text += &line([
            &node.broker_id.to_string(),
            &node.host,
            &node.port.to_string(),
            node.rack.as_deref().unwrap_or("null"),
            if node.is_fenced { "fenced" } else { "unfenced" },
            if are_controllers { "controller" } else { "broker" },
        ]);
    }
    text
}
