//! Operates tiered storage through the Tier API, which carries its requests and responses as JSON.
//!
//! Only Barnabas serves this API. The functions fail with [`ClusterError::Unsupported`] on Apache Kafka.

pub mod status;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api::call;
use broker_client::json_api::tier::TierRequest;

pub use broker_client::json_api::tier::{RestoreMode, RestoreReport, RestoreRequest, TopicReport};
pub use controller::features::tier::image::{REMOTE_STORAGE_ENABLE, is_true};

/// Restores a new cluster from its bucket. A dry run changes nothing.
///
/// # Errors
/// The restore is rejected or fails. After a failure, the same call continues it.
pub async fn restore(
    cluster: &Cluster,
    request: RestoreRequest,
) -> Result<RestoreReport, ClusterError> {
    call(cluster, SendTo::Any, &TierRequest::Restore(request)).await
}

/// Ends the incomplete restore from `url`, and returns the names of the restored topics that this deletes.
///
/// # Errors
/// No restore is in progress, or the request fails.
pub async fn abort_restore(
    cluster: &Cluster,
    url: &str,
    dry_run: bool,
) -> Result<Vec<String>, ClusterError> {
    call(cluster, SendTo::Any, &TierRequest::AbortRestore { url: url.to_owned(), dry_run }).await
}
