//! Reads the size limits of topics and brokers.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::configs::{self, ConfigTarget};

/// Returns the value of a config that is a number of bytes, if the cluster reports it.
pub(crate) async fn read_bytes_config(
    cluster: &Cluster,
    target: ConfigTarget,
    key: &str,
) -> Result<Option<usize>, ClusterError> {
    let to = target.destination();
    let request = configs::request(&[target], Some(&[key]));
    let found = configs::read_one(cluster.send(to, &request).await?)?;
    Ok(configs::value(&found, key).and_then(|value| value.parse().ok()))
}
