//! `barnabas cluster unregister`: removes a decommissioned broker from the cluster metadata.

use broker_client::admin::placement;
use broker_client::cluster::{SendTo, check};
use clap::Args;
use protocol_codec::messages::unregister_broker::Request;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::ClusterArgs;

#[derive(Debug, Args)]
pub(in crate::cli) struct UnregisterArgs {
    /// The broker to unregister. It must be stopped and have no replicas.
    #[arg(value_name = "ID")]
    broker: i32,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UnregisterArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let broker = self.broker;
        self.cluster.run(async |cluster| {
            let current = placement::describe(&cluster).await?;
            if current.brokers.iter().any(|online| online.id == broker) {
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
            let request = Request { broker_id: broker };
            let attempt = || async {
                let response = cluster.send(SendTo::Controller, &request).await?;
                check(response.error_code, response.error_message.as_deref())
            };
            cluster.retry(attempt).await?;
            print_stderr(&format!("broker {broker} is no longer registered"));
            Ok(())
        })
    }
}
