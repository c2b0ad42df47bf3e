//! Sends the requests of the Mirror API for the CLI, the web console and `doctor`.

pub mod transfer;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api;
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus};
use protocol_codec::ErrorCode;
use serde::de::DeserializeOwned;

/// Sends a request once, and returns the body that [`MirrorRequest`] documents for it.
///
/// # Errors
/// The request fails or is rejected. Apache Kafka yields `Unsupported`.
pub async fn call<T: DeserializeOwned>(
    cluster: &Cluster,
    request: &MirrorRequest,
) -> Result<T, ClusterError> {
    json_api::call(cluster, SendTo::Any, request).await
}

/// Like [`call`], but retries. The request must be safe to repeat.
async fn submit<T: DeserializeOwned>(
    cluster: &Cluster,
    request: &MirrorRequest,
) -> Result<T, ClusterError> {
    cluster.retry(|| call(cluster, request)).await
}

/// Returns the status of all mirrors.
///
/// # Errors
/// See [`call`].
pub async fn list(cluster: &Cluster) -> Result<Vec<MirrorStatus>, ClusterError> {
    submit(cluster, &MirrorRequest::Describe { mirror: None }).await
}

/// Returns the status of one mirror.
///
/// # Errors
/// The mirror does not exist, or the request fails.
pub async fn describe(cluster: &Cluster, name: &str) -> Result<MirrorStatus, ClusterError> {
    let request = MirrorRequest::Describe { mirror: Some(name.to_owned()) };
    submit::<Vec<_>>(cluster, &request).await?.pop().ok_or_else(|| ClusterError::Rejected {
        code: ErrorCode::ResourceNotFound,
        message: Some(format!("mirror {name} does not exist; run barnabas mirror list")),
    })
}
