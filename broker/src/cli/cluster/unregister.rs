//! `barnabas cluster unregister`: removes a decommissioned broker or controller from the cluster metadata.

use broker_admin::{brokers, placement, quorum};
use broker_client::cluster::Cluster;
use clap::Args;

use crate::cli::failure::Failure;
use crate::cli::session::ClusterArgs;
use crate::cli::style::print_done;

#[derive(Debug, Args)]
pub(in crate::cli) struct UnregisterArgs {
    /// The node to unregister. It must be stopped, and a broker must have no replicas.
    #[arg(value_name = "ID")]
    node: i32,
    /// Unregister the node's controller role instead of its broker role. The node must no longer be a voter.
    #[arg(long)]
    controller: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UnregisterArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        if self.controller {
            return self
                .cluster
                .run(async |cluster| unregister_controller(&cluster, self.node).await);
        }
        let broker = self.node;
        self.cluster.run(async |cluster| {
            let current = placement::describe(&cluster).await?;
            if current.brokers.contains(&broker) {
                return Err(Failure::new(format!(
                    "broker {broker} is online; drain it and stop it first"
                )));
            }
            let mut partitions = current.replicas.iter();
            if let Some((partition, _)) = partitions.find(|(_, ids)| ids.contains(&broker)) {
                return Err(Failure::new(format!(
                    "broker {broker} still has replicas, for example of {partition}; run barnabas \
                     cluster drain {broker} first"
                )));
            }
            brokers::unregister(&cluster, broker).await?;
            print_done(&format!("Unregistered broker {broker}."));
            Ok(())
        })
    }
}

async fn unregister_controller(cluster: &Cluster, node: i32) -> Result<(), Failure> {
    let current = quorum::describe(cluster).await?;
    if current.voters.iter().any(|voter| voter.id == node) {
        return Err(Failure::new(format!(
            "controller {node} is a voter; run barnabas cluster remove-controller {node} first"
        )));
    }
    if current.observers.iter().any(|observer| observer.id == node && observer.is_online()) {
        return Err(Failure::new(format!(
            "node {node} is running and would register again; stop it first"
        )));
    }
    quorum::unregister(cluster, node).await?;
    print_done(&format!("Unregistered controller {node}."));
    Ok(())
}
