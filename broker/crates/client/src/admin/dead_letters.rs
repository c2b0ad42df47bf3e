//! Checks that a topic can serve as the dead letter queue (DLQ) of a share group. Brokers accept any name and report
//! lost records only in their log.

use super::configs::{Config, Resource, describe, of_topics};
use crate::cluster::{Cluster, ClusterError};

const ENABLE: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// Returns why DLQ records cannot be written to `topic` and how to fix it, or `None` if they can.
///
/// # Errors
/// The configs cannot be read.
pub async fn obstacle(cluster: &Cluster, topic: &str) -> Result<Option<String>, ClusterError> {
    let Some(id) = cluster.brokers().first().copied() else { return Ok(None) };
    let of_broker = describe(cluster, &Resource::Broker(id)).await?;
    let of_topic = of_topics(cluster, &[topic], ENABLE).await?;
    Ok(judge(topic, &of_broker, of_topic.get(topic)))
}

fn judge(topic: &str, of_broker: &[Config], enable: Option<&Config>) -> Option<String> {
    let of_broker = |key: &str| of_broker.iter().find(|one| one.name == key)?.value.as_deref();
    let prefix = of_broker(PREFIX).unwrap_or_default();
    if !topic.starts_with(prefix) {
        return Some(format!("its name must begin with {prefix} (broker config {PREFIX})"));
    }
    match enable.map(|one| one.value.as_deref()) {
        Some(Some("true")) => None,
        None if of_broker(CREATE) == Some("true") => None,
        None => Some(format!(
            "it does not exist; run barnabas topic create {topic} --set {ENABLE}=true"
        )),
        Some(_) => Some(format!(
            "it is not enabled as a DLQ; run barnabas config set --topic {topic} {ENABLE}=true"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::configs::Source;
    use super::*;

    fn config(name: &str, value: &str) -> Config {
        Config {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: Source::Default,
            is_sensitive: false,
            is_read_only: false,
        }
    }

    #[test]
    fn dead_letters_need_a_topic_that_takes_them() {
        let of_broker = |creates| [config(PREFIX, "dlq."), config(CREATE, creates)];
        let judged = |topic, creates, enable: Option<&str>| {
            let enable = enable.map(|value| config(ENABLE, value));
            judge(topic, &of_broker(creates), enable.as_ref()).unwrap_or_default()
        };
        assert_eq!(judged("dlq.a", "false", Some("true")), "");
        assert_eq!(judged("dlq.a", "true", None), "");
        assert!(judged("morgue", "true", Some("true")).contains("begin with dlq."));
        assert!(judged("dlq.a", "false", None).contains("barnabas topic create dlq.a"));
        assert!(judged("dlq.a", "true", Some("false")).contains("barnabas config set"));
    }
}
