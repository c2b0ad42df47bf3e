//! The topics that a broker creates at startup: `barnabas.create.topics`, or `KAFKA_CREATE_TOPICS`.

use controller::command::NewTopic;
use controller::state::topic_name;
use node_common::internal_topics::is_coordinator_topic;

use super::BrokerConfig;
use super::error::ConfigError;
use super::settings::Layers;

pub(super) const KEY: &str = "barnabas.create.topics";

const POLICIES: [&str; 2] = ["compact", "delete"];

/// Returns the configured topics. An omitted number is -1, which selects the default.
///
/// # Errors
/// An entry is malformed, or two entries conflict.
pub(super) fn read(layers: &Layers) -> Result<Vec<NewTopic>, ConfigError> {
    let setting = layers.get(KEY);
    let mut topics: Vec<NewTopic> = Vec::new();
    for entry in entries(setting.map_or("", |setting| &setting.value)) {
        let invalid = |reason: String| ConfigError::Rejected {
            at: setting.into(),
            message: format!(
                "{KEY} has the invalid entry {entry:?}: {reason}; expected a comma-separated list of \
                 name:partitions:replicas[:policy], such as orders:3:1,users:1:1:compact"
            ),
        };
        let topic = parse(&entry).map_err(invalid)?;
        // Kafka treats `.` and `_` as the same character, because metric names do.
        let unified = |topic: &NewTopic| topic.name.replace('.', "_");
        match topics.iter().find(|earlier| unified(earlier) == unified(&topic)) {
            None => topics.push(topic),
            Some(earlier) if *earlier == topic => {}
            Some(earlier) => {
                return Err(invalid(format!("it conflicts with the entry for {}", earlier.name)));
            }
        }
    }
    Ok(topics)
}

/// Splits at commas and line breaks, except for the comma in the policy `compact,delete`.
fn entries(text: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for part in text.split([',', '\n']).map(str::trim).filter(|part| !part.is_empty()) {
        match entries.last_mut() {
            Some(last) if POLICIES.contains(&part) && last.split(':').count() == 4 => {
                last.push(',');
                last.push_str(part);
            }
            _ => entries.push(part.to_owned()),
        }
    }
    entries
}

fn parse(entry: &str) -> Result<NewTopic, String> {
    let mut fields = entry.splitn(4, ':').map(str::trim);
    let name = fields.next().unwrap_or_default();
    if let Some(reason) = topic_name::invalid_reason(name) {
        return Err(reason);
    }
    // With the default configs of an ordinary topic, retention would delete the state of the coordinators.
    if is_coordinator_topic(name) {
        return Err("the broker creates this internal topic itself, so remove the entry".to_owned());
    }
    let mut count = |label: &str| match fields.next() {
        None => Ok(-1),
        Some(text) => text.parse::<i16>().ok().filter(|count| *count > 0).ok_or_else(|| {
            format!("the number of {label} is {text:?}, but must be from 1 to {}", i16::MAX)
        }),
    };
    let partitions = count("partitions")?;
    let replication_factor = count("replicas")?;
    let policy = fields.next().filter(|policy| !policy.is_empty());
    if let Some(policy) = policy
        && !policy.split(',').all(|part| POLICIES.contains(&part))
    {
        return Err(format!(
            "the cleanup policy is {policy:?}, but must be compact, delete or both"
        ));
    }
    let config = policy.map(|policy| ("cleanup.policy".into(), Some(policy.into())));
    Ok(NewTopic {
        name: name.into(),
        num_partitions: partitions.into(),
        replication_factor,
        assignments: Vec::new(),
        configs: config.into_iter().collect(),
    })
}

impl BrokerConfig {
    /// Returns the number of brokers that must be running before `topic` can be created. On a single node that no other
    /// node can join this is 1, like every other replication factor. It is -1 if that depends on the cluster.
    pub fn initial_replication_factor(&self, topic: &NewTopic) -> i16 {
        match topic.replication_factor {
            _ if self.roles.is_controller() && self.listeners.controller.is_empty() => 1,
            -1 => self.explicit_replication_factor().unwrap_or(-1),
            factor => factor,
        }
    }

    /// Returns whether this node has initial topics and needs no other node to create them. It then creates them before
    /// it serves its first client.
    pub fn creates_initial_topics_alone(&self) -> bool {
        let is_unreplicated = |topic| self.initial_replication_factor(topic) <= 1;
        self.roles.is_broker()
            && self.controller.quorum.is_empty()
            && !self.initial_topics.is_empty()
            && self.initial_topics.iter().all(is_unreplicated)
    }
}

/// Returns a warning for each topic that gets fewer replicas than configured, or one if the node creates no topics.
pub(super) fn warnings(config: &BrokerConfig) -> Vec<String> {
    if !config.roles.is_broker() && !config.initial_topics.is_empty() {
        return vec![format!(
            "{KEY} has no effect with process.roles=controller; set it on a broker"
        )];
    }
    let is_lowered =
        |topic: &&NewTopic| config.initial_replication_factor(topic) < topic.replication_factor;
    let warning = |topic: &NewTopic| {
        format!(
            "{KEY}: the topic {} gets 1 replica instead of {}, because this is a single node without \
             a controller listener. Change the entry, or configure a cluster.",
            topic.name, topic.replication_factor
        )
    };
    config.initial_topics.iter().filter(is_lowered).map(warning).collect()
}
