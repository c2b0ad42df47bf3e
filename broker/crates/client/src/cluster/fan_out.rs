//! Sends requests to several brokers concurrently.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_common::task::TaskSet;
use protocol_codec::ErrorCode;
use protocol_codec::messages::Request;

use super::{Cluster, ClusterError, SendTo};

/// The error of each broker that did not return its part of a result, by broker ID.
pub type BrokerErrors = BTreeMap<i32, ClusterError>;

impl Cluster {
    /// Sends each request to its broker and returns the results by broker ID.
    pub async fn send_to_each<R>(
        &self,
        requests: Vec<(i32, R)>,
    ) -> BTreeMap<i32, Result<R::Response, ClusterError>>
    where
        R: Request + Send + Sync + 'static,
        R::Response: Send + 'static,
    {
        let mut tasks = TaskSet::default();
        for (broker, request) in requests {
            let cluster = self.clone();
            tasks.spawn(
                async move { (broker, cluster.send(SendTo::Broker(broker), &request).await) },
            );
        }
        tasks.join_all().await.into_iter().collect()
    }

    /// Like [`Self::send_to_each`], but the result is `RequestTimedOut` for a broker that takes longer than `timeout`.
    pub async fn send_to_each_within<R>(
        &self,
        requests: Vec<(i32, R)>,
        timeout: Duration,
    ) -> BTreeMap<i32, Result<R::Response, ClusterError>>
    where
        R: Request + Send + Sync + 'static,
        R::Response: Send + 'static,
    {
        let mut tasks = TaskSet::default();
        for (broker, request) in requests {
            let cluster = self.clone();
            tasks.spawn(async move {
                let response = cluster.send(SendTo::Broker(broker), &request);
                let result = tokio::time::timeout(timeout, response).await.unwrap_or_else(|_| {
                    let message = Some(format!("no response within {timeout:?}"));
                    Err(ClusterError::Refused { code: ErrorCode::RequestTimedOut, message })
                });
                (broker, result)
            });
        }
        tasks.join_all().await.into_iter().collect()
    }
}
