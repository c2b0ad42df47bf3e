//! Lists the existing topics that violate a topic policy.

use std::collections::{BTreeMap, HashMap};

use broker_client::cluster::{Cluster, ClusterError};
use broker_config::policy::{Policies, Subject};

use super::finding::{Check, Finding, Report};
use crate::configs::{self, ConfigTarget};
use crate::topics;

/// The number of topics that one finding names.
const TOPICS_SHOWN: usize = 20;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let defaults = configs::describe(cluster, &ConfigTarget::AllBrokers).await?;
    let defaults: BTreeMap<&str, &str> =
        defaults.iter().filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))).collect();
    let policies = Policies::parse(&defaults);
    let mut report = Report::default();
    for error in &policies.errors {
        let message = format!(
            "{error}; it is ignored until you correct it with barnabas config set --all-brokers"
        );
        report.findings.push(Finding::problem(Check::Config, message));
    }
    let subjects = policies.subjects();
    if subjects.is_empty() {
        return Ok(report);
    }
    let topics = topics::list(cluster).await?;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    // Every topic has this key, so its absence means that the user may not read the topic's configs.
    let readable = configs::describe_for_topics(cluster, &names, "cleanup.policy").await?;
    if readable.len() < names.len() {
        report.skip(
            Check::Config,
            "checking topic policies requires DescribeConfigs permission on all topics",
        );
    }
    let mut values = HashMap::new();
    for subject in subjects {
        if let Subject::Config(key) = subject {
            values.insert(key.name, configs::describe_for_topics(cluster, &names, key.name).await?);
        }
    }
    let mut violators: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for topic in &topics {
        let value_of = |subject: Subject| match subject {
            Subject::Name => Some(topic.name.clone()),
            Subject::Partitions => Some(topic.partitions.to_string()),
            Subject::ReplicationFactor => Some(topic.replication_factor.to_string()),
            Subject::Config(key) => match values.get(key.name)?.get(&topic.name) {
                Some(config) => config.value.clone(),
                // Brokers omit the keys that Kafka lacks while they are unset.
                None => readable.get(&topic.name).and(key.default).map(str::to_owned),
            },
        };
        for violation in policies.violations(&topic.name, &value_of) {
            violators.entry(violation.message).or_default().push(&topic.name);
        }
    }
    report.findings.extend(violators.iter().map(|(message, topics)| finding(message, topics)));
    Ok(report)
}

fn finding(violation: &str, topics: &[&str]) -> Finding {
    let (shown, rest) = topics.split_at(topics.len().min(TOPICS_SHOWN));
    let subject = match (shown, rest.len()) {
        ([topic], _) => format!("topic {topic}"),
        (_, 0) => format!("each of the topics {}", shown.join(", ")),
        (_, more) => format!("each of the topics {} and {more} more", shown.join(", ")),
    };
    Finding::advice(
        Check::Config,
        format!("{subject} {violation}; change the topic, or exclude it from the policy"),
    )
}
