//! Lists and unregisters the registered brokers.

use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use protocol_codec::messages::describe_cluster::{DescribeClusterBroker, Request, Response};
use protocol_codec::messages::unregister_broker;
use protocol_codec::wire::EncodeError;

/// Describes the cluster, including the fenced brokers that a Metadata response omits. Kafka reports them only since
/// 4.0. Makes a single attempt.
///
/// # Errors
/// The request fails.
pub async fn describe(cluster: &Cluster) -> Result<Response, ClusterError> {
    let request = Request { include_fenced_brokers: true, ..Default::default() };
    let response = match cluster.send(SendTo::Any, &request).await {
        Err(ClusterError::Call(ClientError::Encode(EncodeError::NotInVersion { .. }))) => {
            cluster.send(SendTo::Any, &Request::default()).await?
        }
        response => response?,
    };
    check(response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// Returns the fenced brokers. The list is empty for Kafka before 4.0, which does not report them.
///
/// # Errors
/// The request fails after retries.
pub async fn fenced(cluster: &Cluster) -> Result<Vec<DescribeClusterBroker>, ClusterError> {
    match cluster.retry(|| describe(cluster)).await {
        Ok(response) => Ok(response.brokers.into_iter().filter(|entry| entry.is_fenced).collect()),
        Err(ClusterError::Unsupported { .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Removes a broker's registration from the metadata.
///
/// # Errors
/// The UnregisterBroker request fails, for example because the broker has the only replica of a partition.
pub async fn unregister(cluster: &Cluster, broker_id: i32) -> Result<(), ClusterError> {
    let request = unregister_broker::Request { broker_id };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        check(response.error_code, response.error_message.as_deref())
    };
    cluster.retry(attempt).await
}
