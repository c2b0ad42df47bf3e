//! Finds rejected writes, near limits, blocked scheduled deliveries, and mirror and group problems for the overview.

use broker_admin::doctor::{Level, check_limits, delivery_problems};
use broker_admin::mirror;
use broker_admin::{groups, schedule};
use broker_client::cluster::{Cluster, ClusterError};
use broker_data_plane::broker::Broker;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::metadata;
use serde::Serialize;

use super::deadline::within;

/// The maximum length of each list.
const LISTED_MAX: usize = 20;

#[derive(Debug, Default, Serialize)]
pub(super) struct Problems {
    /// The partitions that reject writes with `acks=all`. Internal topics are listed by topic name only.
    under_min_isr: Vec<String>,
    under_min_isr_count: usize,
    limit_problems: Vec<String>,
    delivery_problems: Vec<String>,
    mirror_problems: Vec<String>,
    group_problems: Vec<GroupProblem>,
    group_problem_count: usize,
    /// The reasons why `group_problems` may be incomplete.
    group_errors: Vec<String>,
}

/// A group and the most serious cause of its lag.
#[derive(Debug, Serialize)]
struct GroupProblem {
    group: String,
    cause: String,
}

impl Problems {
    /// Finds the partitions below their minimum ISR. The limits come from this node's metadata, because a producer
    /// rarely has the DescribeConfigs permission.
    pub(super) fn of(broker: &Broker, metadata: &metadata::Response) -> Self {
        let image = broker.image();
        let config = broker.config();
        let mut found = Self::default();
        let mut topics: Vec<_> = metadata.topics.iter().collect();
        topics.order_by_key(|topic| (topic.is_internal, &topic.name));
        for topic in topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let mut configured = None;
            for entry in &topic.partitions {
                let index = entry.partition_index;
                let in_sync = entry.isr_nodes.len();
                if entry.leader_id < 0 || in_sync >= entry.replica_nodes.len() {
                    continue;
                }
                let min_isr = *configured.get_or_insert_with(|| {
                    config.topic_log_config(&image.configs, name).min_insync_replicas
                });
                let partition = image.topics.by_name(name).and_then(|it| it.partition(index));
                if partition.is_none_or(|it| in_sync >= it.effective_min_isr(min_isr)) {
                    continue;
                }
                found.under_min_isr_count += 1;
                let label =
                    if topic.is_internal { name.to_owned() } else { format!("{name}-{index}") };
                let listed = &mut found.under_min_isr;
                if listed.len() < LISTED_MAX && listed.last() != Some(&label) {
                    listed.push(label);
                }
            }
        }
        found
    }

    /// Adds the near limits at which requests fail, which requires Describe on the cluster.
    pub(super) async fn check_limits(&mut self, cluster: &Cluster) {
        let Some(Ok(report)) = within(check_limits(cluster)).await else { return };
        let problems = report.findings.into_iter().filter(|it| it.level == Level::Problem);
        self.limit_problems = problems.map(|finding| finding.message).collect();
    }

    /// Adds the problems of the schedule topics that the user may describe.
    pub(super) async fn check_deliveries(&mut self, cluster: &Cluster) {
        let topics = within(schedule::describe(cluster, None)).await;
        self.delivery_problems = messages(topics, delivery_problems);
    }

    /// Adds the groups whose lag is a problem, among those that the user may describe.
    pub(super) async fn check_groups(&mut self, cluster: &Cluster) {
        let (groups, errors) = groups::causes(cluster, true).await;
        let errors = errors.iter().map(|(id, error)| format!("broker {id}: {error}"));
        self.group_errors = errors.take(LISTED_MAX).collect();
        self.group_problem_count = groups.len();
        let problems = groups.into_iter().filter_map(|(group, causes)| {
            Some(GroupProblem { group, cause: causes.into_iter().next()?.cause })
        });
        self.group_problems = problems.take(LISTED_MAX).collect();
    }

    /// Adds the problems of all mirrors, which requires Describe on the cluster.
    pub(super) async fn check_mirrors(&mut self, cluster: &Cluster) {
        self.mirror_problems = messages(within(mirror::list(cluster)).await, |status| {
            status
                .problems
                .iter()
                .map(|problem| format!("mirror {}: {problem}", status.mirror))
                .collect()
        });
    }
}

/// A status that is unknown is also a problem, so that the cluster does not appear healthy.
fn messages<T>(
    statuses: Option<Result<Vec<T>, ClusterError>>,
    problems: fn(&T) -> Vec<String>,
) -> Vec<String> {
    match statuses {
        Some(Ok(statuses)) => statuses.iter().flat_map(problems).take(LISTED_MAX).collect(),
        Some(Err(error)) => vec![format!("the status is unknown: {error}")],
        None => vec!["the status is unknown, because a broker is slow to respond".to_owned()],
    }
}
