//! Sends requests to several brokers concurrently.

use std::collections::BTreeMap;
use std::time::Duration;

use node_common::sort::OrderBy as _;
use node_common::task::TaskSet;
use protocol_codec::messages::Request;

use super::{Cluster, ClusterError, RawResponse, SendTo};
use crate::AnyRequest;

/// The error of each broker that did not return its part of a result, by broker ID.
pub type BrokerErrors = BTreeMap<i32, ClusterError>;

/// The result of each broker, ordered by broker ID.
type Results<T> = Vec<(i32, Result<T, ClusterError>)>;

impl Cluster {
    /// Sends each request to its broker and returns the results, ordered by broker ID.
    pub async fn send_to_each<R: Request + Send + Sync + 'static>(
        &self,
        requests: Vec<(i32, R)>,
    ) -> Results<R::Response> {
        self.send_to_each_within(requests, Duration::MAX).await
    }

    /// Like [`Self::send_to_each`], but the result is `RequestTimedOut` for a broker that takes longer than `timeout`.
    pub async fn send_to_each_within<R: Request + Send + Sync + 'static>(
        &self,
        requests: Vec<(i32, R)>,
        timeout: Duration,
    ) -> Results<R::Response> {
        let mut tasks = TaskSet::default();
        for (broker, request) in requests {
            self.spawn_exchange(&mut tasks, broker, Box::new(request), timeout);
        }
        let mut results = tasks.join_all().await;
        results.order_by_key(|(broker, _)| *broker);
        results
            .into_iter()
            .map(|(id, result)| (id, result.and_then(RawResponse::decode::<R>)))
            .collect()
    }

    fn spawn_exchange(
        &self,
        tasks: &mut TaskSet<(i32, Result<RawResponse, ClusterError>)>,
        broker: i32,
        request: Box<dyn AnyRequest + Send + Sync>,
        timeout: Duration,
    ) {
        let cluster = self.clone();
        tasks.spawn(async move {
            let response = cluster.exchange(i16::MAX, SendTo::Broker(broker), &*request);
            let result = tokio::time::timeout(timeout, response).await;
            let result = result.unwrap_or_else(|_| Err(ClusterError::timed_out(timeout)));
            (broker, result)
        });
    }
}
