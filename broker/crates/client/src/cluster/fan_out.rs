//! Sends requests to several brokers concurrently.

use std::collections::BTreeMap;

use protocol_codec::messages::Request;
use tokio::task::JoinSet;

use super::{Cluster, ClusterError, SendTo};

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
        let mut tasks = JoinSet::new();
        for (broker, request) in requests {
            let cluster = self.clone();
            tasks.spawn(
                async move { (broker, cluster.send(SendTo::Broker(broker), &request).await) },
            );
        }
        tasks.join_all().await.into_iter().collect()
    }
}
