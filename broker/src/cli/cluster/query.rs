//! Finds a bootstrap node that can describe the cluster.

use std::time::Duration;

use broker_admin::status::{ClusterView, describe};
use broker_admin::tier;
use broker_admin::tier::status::{BrokerStatus, TierStatus};
use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api;
use broker_client::json_api::tier::TierRequest;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::ConnectArgs;

/// Returns the view of the first node that can describe the cluster.
pub(in crate::cli) async fn fetch_view(
    reach: &ConnectArgs,
    timeout: Duration,
) -> Result<ClusterView, Failure> {
    Ok(connect(reach, timeout).await?.1)
}

/// Like [`fetch_view`], and also returns the state of tiered storage if the bootstrap node uses it.
pub(super) async fn fetch_status(
    reach: &ConnectArgs,
    timeout: Duration,
) -> Result<(ClusterView, Option<TierStatus>), Failure> {
    let (cluster, view) = connect(reach, timeout).await?;
    // Without tiered storage, the command does not wait for any other broker.
    let first: Result<Option<BrokerStatus>, _> =
        json_api::call(&cluster, SendTo::Any, &TierRequest::Status).await;
    let online = view.brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| broker.id);
    let tier = match first {
        Ok(None) | Err(ClusterError::Unsupported { .. }) => Ok(None),
        Ok(Some(_)) => tier::status::describe(&cluster, online).await,
        Err(error) => Err(error),
    };
    let tier = tier.unwrap_or_else(|error| {
        print_stderr(&format!("cannot describe tiered storage: {error}"));
        None
    });
    Ok((view, tier))
}

/// Finds the first node that can describe the cluster. A node can respond but be cut off from the others.
async fn connect(
    reach: &ConnectArgs,
    timeout: Duration,
) -> Result<(Cluster, ClusterView), Failure> {
    let mut targets = reach.nodes().find().map_err(Failure::new)?;
    let mut last_failure = None;
    loop {
        let cluster = match reach.connect(&targets, timeout).await {
            Ok(cluster) => cluster,
            Err(failure) => return Err(last_failure.unwrap_or(failure)),
        };
        match describe(&cluster).await {
            Ok(view) => return Ok((cluster, view)),
            Err(error) => last_failure = Some(Failure::from(error)),
        }
        targets.retain(|entry| entry.address.parse().as_ref() != Ok(cluster.seed()));
    }
}
