//! Checks that the internal topics are as durable as the topics with `barnabas.durability=fsync`. Otherwise a power
//! failure keeps the records of these topics, but loses the outcomes of their transactions, their offsets or schemas.

use broker_client::cluster::{Cluster, ClusterError};
use controller::image::configs::DURABILITY;
use node_common::internal_topics;

use super::finding::{Check, Finding, Report};
use crate::configs::{Config, describe_for_topics};
use crate::topics;
use node_common::names::abbreviate;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let topics = topics::list(cluster).await?;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let durabilities = describe_for_topics(cluster, &names, DURABILITY).await?;
    // Brokers omit the key while it has its default.
    let is_fsynced = |name: &str| durabilities.get(name).is_none_or(|it| has_value(it, "fsync"));
    let mut fsynced = Vec::new();
    let mut unsynced = Vec::new();
    for name in names {
        match (internal_topics::find(name), is_fsynced(name)) {
            (None, true) => fsynced.push(name.to_owned()),
            (Some(_), false) => unsynced.push(name),
            _ => {}
        }
    }
    let mut report = Report::default();
    if fsynced.is_empty() {
        return Ok(report);
    }
    let intervals = describe_for_topics(cluster, &unsynced, "flush.messages").await?;
    for topic in unsynced.into_iter().filter_map(internal_topics::find) {
        let name = topic.name;
        let contents = topic.contents;
        if !intervals.get(name).is_some_and(|interval| has_value(interval, "1")) {
            let message = format!(
                "{DURABILITY} is fsync for {} but not for {name}, so a power failure of several \
                 machines can lose recent changes to {contents}; run barnabas config set --topic \
                 {name} {DURABILITY}=fsync",
                abbreviate(&fsynced)
            );
            report.findings.push(Finding::advice(Check::Config, message));
        }
    }
    Ok(report)
}

fn has_value(config: &Config, value: &str) -> bool {
    config.value.as_deref() == Some(value)
}
