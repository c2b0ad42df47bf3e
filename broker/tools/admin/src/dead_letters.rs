//! Checks that a topic can serve as the dead letter queue (DLQ) of a share group. Brokers accept any name and report
//! lost records only in their log.

use broker_client::cluster::{Cluster, ClusterError};
use node_common::shell;

use super::configs::{Config, ConfigTarget, describe, describe_for_topics};

const ENABLE: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// Returns why DLQ records cannot be written to `topic` and how to fix it, or `None` if they can.
///
/// # Errors
/// The configs cannot be read.
pub async fn check_dlq_topic(
    cluster: &Cluster,
    topic: &str,
) -> Result<Option<String>, ClusterError> {
    let Some(id) = cluster.brokers().first().copied() else { return Ok(None) };
    let broker_configs = describe(cluster, &ConfigTarget::Broker(id)).await?;
    let topic_configs = describe_for_topics(cluster, &[topic], ENABLE).await?;
    Ok(find_problem(topic, &broker_configs, topic_configs.get(topic)))
}

fn find_problem(topic: &str, broker_configs: &[Config], enable: Option<&Config>) -> Option<String> {
    let broker_value =
        |key: &str| broker_configs.iter().find(|entry| entry.name == key)?.value.as_deref();
    let prefix = broker_value(PREFIX).unwrap_or_default();
    if !topic.starts_with(prefix) {
        return Some(format!("its name must begin with {prefix} (broker config {PREFIX})"));
    }
    match enable.map(|entry| entry.value.as_deref()) {
        Some(Some("true")) => None,
        None if broker_value(CREATE) == Some("true") => None,
        None => Some(format!(
            "it does not exist; run barnabas topic create {}",
            shell::operand_with(topic, &format!("--set {ENABLE}=true"))
        )),
        Some(_) => Some(format!(
            "it is not enabled as a DLQ; run barnabas config set {} {ENABLE}=true",
            shell::option("--topic", topic)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::configs::ConfigValueSource;
    use super::*;

    fn config(name: &str, value: &str) -> Config {
        Config {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: ConfigValueSource::Default,
            is_sensitive: false,
            is_read_only: false,
        }
    }

    #[test]
    fn dlq_topic_needs_prefix_and_enable_config() {
        let broker_configs = |auto_create| [config(PREFIX, "dlq."), config(CREATE, auto_create)];
        let problem = |topic, auto_create, enable: Option<&str>| {
            let enable = enable.map(|value| config(ENABLE, value));
            find_problem(topic, &broker_configs(auto_create), enable.as_ref()).unwrap_or_default()
        };
        assert_eq!(problem("dlq.a", "false", Some("true")), "");
        assert_eq!(problem("dlq.a", "true", None), "");
        assert!(problem("morgue", "true", Some("true")).contains("begin with dlq."));
        assert!(problem("dlq.a", "false", None).contains("barnabas topic create dlq.a"));
        assert!(problem("dlq.a", "true", Some("false")).contains("barnabas config set"));
    }
}
