//! Sends requests to several brokers concurrently.

use std::collections::BTreeMap;

use protocol_codec::messages::Request;
use tokio::task::JoinSet;

use super::{Cluster, ClusterError, To};

impl Cluster {
    /// Sends each request to its broker and returns the results by broker ID.
    pub async fn ask_each<R>(
        &self,
        requests: Vec<(i32, R)>,
    ) -> BTreeMap<i32, Result<R::Response, ClusterError>>
    where
        R: Request + Send + Sync + 'static,
        R::Response: Send + 'static,
    {
        let mut asked = JoinSet::new();
        for (broker, request) in requests {
            let cluster = self.clone();
            asked.spawn(async move { (broker, cluster.ask(To::Broker(broker), &request).await) });
        }
        asked.join_all().await.into_iter().collect()
    }
}
