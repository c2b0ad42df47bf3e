//! Obtains the lag at committed offsets from the partitions' leaders, with DescribeLag.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use protocol_codec::messages::describe_lag::{LagQuery, OffsetLag, Request, Response};

use super::share::GroupOffsets;

/// A set of offsets, and the lag at those whose leader has responded.
#[derive(Debug, Default)]
pub(super) struct LeaderLags {
    topics: BTreeMap<String, BTreeMap<i32, LagByOffset>>,
}

type LagByOffset = BTreeMap<i64, Option<OffsetLag>>;

impl LeaderLags {
    /// Returns the request for each leader. A leader may spend half of `timeout` on reading its logs.
    fn requests(
        &self,
        leader_of: &dyn Fn(&str, i32) -> Option<i32>,
        timeout: Duration,
    ) -> Vec<(i32, Request)> {
        let timeout_ms = i32::try_from(timeout.as_millis() / 2).unwrap_or(i32::MAX);
        let mut queries: BTreeMap<i32, Vec<LagQuery>> = BTreeMap::new();
        for (topic, partitions) in &self.topics {
            for (&partition, lags) in partitions {
                let Some(leader) = leader_of(topic, partition) else { continue };
                let topic = topic.as_str().into();
                let offsets = lags.keys().copied().collect();
                queries.entry(leader).or_default().push(LagQuery {
                    topic,
                    partition,
                    offsets,
                    clients: Vec::new(),
                });
            }
        }
        queries
            .into_iter()
            .map(|(id, partitions)| (id, Request { timeout_ms, partitions }))
            .collect()
    }

    /// Stores the response to one of the [`requests`](Self::requests).
    fn record(&mut self, request: &Request, response: Response) {
        for (query, result) in request.partitions.iter().zip(response.partitions) {
            let partitions = self.topics.entry(query.topic.to_string()).or_default();
            let lags = query.offsets.iter().copied().zip(result.lags.into_iter().map(Some));
            partitions.entry(query.partition).or_default().extend(lags);
        }
    }

    /// Returns the lag at an offset, or `None` if its leader has not reported it.
    pub(super) fn get(&self, topic: &str, partition: i32, offset: i64) -> Option<&OffsetLag> {
        self.topics.get(topic)?.get(&partition)?.get(&offset)?.as_ref()
    }

    /// Adds the offsets of a group to those that are measured.
    pub(super) fn add_group(&mut self, offsets: &GroupOffsets) {
        for (partition, offset) in &offsets.starts {
            let partitions = self.topics.entry(partition.topic.to_string()).or_default();
            partitions.entry(partition.partition).or_default().insert(*offset, None);
        }
    }

    /// Queries the leaders. The lag stays unknown on those that fail or, like Kafka, lack the API.
    pub(super) async fn fetch(
        &mut self,
        cluster: &Cluster,
        timeout: Duration,
    ) -> Result<(), ClusterError> {
        let names: Vec<&str> = self.topics.keys().map(String::as_str).collect();
        let metadata = cluster.metadata(Some(&names)).await?;
        let mut leaders: BTreeMap<&str, BTreeMap<i32, i32>> = BTreeMap::new();
        for topic in &metadata.topics {
            let led = topic.partitions.iter().filter(|entry| entry.leader_id >= 0);
            let led = led.map(|entry| (entry.partition_index, entry.leader_id));
            leaders.entry(topic.name.as_deref().unwrap_or_default()).or_default().extend(led);
        }
        let requests =
            self.requests(&|topic, index| leaders.get(topic)?.get(&index).copied(), timeout);
        // Both lists are sorted by broker ID.
        let responses = cluster.send_to_each_within(requests.clone(), timeout).await;
        for ((_, request), (_, response)) in requests.iter().zip(responses) {
            if let Ok(response) = response {
                self.record(request, response);
            }
        }
        Ok(())
    }
}
