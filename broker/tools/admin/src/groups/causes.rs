//! Obtains the causes of lag from the groups' coordinators, with DescribeLagCauses. Kafka reports none.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{BrokerErrors, Cluster, ClusterError, CoordinatorKeyType, SendTo};
use node_common::shell;
use protocol_codec::messages::describe_lag_causes::{self, Request};
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;

use super::GroupLag;

/// Coordinators respond from memory, so one that takes longer is unavailable.
const TIMEOUT: Duration = Duration::from_millis(1_500);

/// The cause of a group's lag in one or more partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LagCause {
    /// One of the names in `docs/operate/consumer-lag.md`, such as `stuck`.
    pub cause: String,
    /// False if the lag may be intended, or the evidence is insufficient.
    #[serde(rename = "problem")]
    pub is_problem: bool,
    /// The partition that `message` explains, as in `orders-3`.
    pub partition: String,
    /// The number of partitions with this cause, including that one.
    pub partitions: i32,
    /// One or more clauses, without an initial capital or a final period.
    pub message: String,
    pub steps: Vec<NextStep>,
    /// The time since the last activity of a stopped or inactive group.
    pub idle_ms: Option<i64>,
}

/// A command, and its purpose in the form "to show the transaction".
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NextStep {
    pub purpose: String,
    pub command: String,
}

/// The causes of each group, the most serious first.
pub type GroupCauses = BTreeMap<String, Vec<LagCause>>;

impl LagCause {
    fn new(entry: &describe_lag_causes::LagCause) -> Self {
        let step = |step: &describe_lag_causes::NextStep| NextStep {
            purpose: step.purpose.to_string(),
            command: step.command.to_string(),
        };
        let first = entry.partitions.first();
        Self {
            cause: entry.cause.to_string(),
            is_problem: entry.is_problem,
            partition: first.map(|it| format!("{}-{}", it.topic, it.partition)).unwrap_or_default(),
            partitions: entry.partition_count,
            message: entry.message.to_string(),
            steps: entry.steps.iter().map(step).collect(),
            idle_ms: Some(entry.idle_ms).filter(|ms| *ms >= 0),
        }
    }

    /// Returns the group, the partitions, the cause and the message as one line.
    pub fn summary(&self, group: &str) -> String {
        let Self { cause, message, .. } = self;
        format!("group {} lags on {} ({cause}): {message}", shell::quote(group), self.scope())
    }

    /// Names the partitions, as in `orders-3 and 2 more`.
    pub fn scope(&self) -> String {
        match self.partitions {
            ..=1 => self.partition.clone(),
            count => format!("{} and {} more", self.partition, count - 1),
        }
    }
}

/// Returns one entry per group and cause, for all groups that the user may describe, and the brokers whose causes
/// are missing or incomplete.
pub async fn causes(cluster: &Cluster, problems_only: bool) -> (GroupCauses, BrokerErrors) {
    let request = Request { group_ids: None, problems_only };
    let requests = cluster.brokers().into_iter().map(|id| (id, request.clone())).collect();
    let mut groups = GroupCauses::new();
    let mut errors = BrokerErrors::new();
    for (broker, response) in cluster.send_to_each_within(requests, TIMEOUT).await {
        match response {
            // Two brokers may report a group whose coordinator has just moved.
            Ok(response) => {
                for entries in response.causes.chunk_by(|a, b| a.group_id == b.group_id) {
                    let group = entries.first().map(|entry| entry.group_id.to_string());
                    groups
                        .extend(group.map(|it| (it, entries.iter().map(LagCause::new).collect())));
                }
                if response.is_incomplete {
                    let message = "it cannot measure the lag of some groups, because a partition leader or a \
                                   coordinator is unavailable; run barnabas cluster status";
                    let code = ErrorCode::LeaderNotAvailable;
                    let message = Some(message.to_owned());
                    errors.insert(broker, ClusterError::Rejected { code, message });
                }
            }
            Err(error) => errors.extend([(broker, error)]),
        }
    }
    (groups, errors)
}

/// Adds the causes to the lag of a group and to its partitions.
///
/// # Errors
/// The group's coordinator is unreachable.
pub async fn add_causes(cluster: &Cluster, lag: &mut GroupLag) -> Result<(), ClusterError> {
    let request =
        Request { group_ids: Some(vec![lag.group.as_str().into()]), problems_only: false };
    let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, &lag.group);
    let entries = match cluster.retry(|| cluster.send(coordinator, &request)).await {
        Err(ClusterError::Unsupported { .. }) => return Ok(()),
        response => response?.causes,
    };
    let mut by_partition = BTreeMap::new();
    for entry in &entries {
        let partitions = entry.partitions.iter();
        by_partition
            .extend(partitions.map(|it| (TopicPartition::new(&*it.topic, it.partition), entry)));
    }
    for topic in &mut lag.topics {
        for partition in &mut topic.partitions {
            let entry =
                by_partition.get(&TopicPartition::new(topic.topic.as_str(), partition.partition));
            partition.cause = entry.map(|entry| entry.cause.to_string());
        }
    }
    lag.causes = entries.iter().map(LagCause::new).collect();
    Ok(())
}
