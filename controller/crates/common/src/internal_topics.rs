//! Detects internal topics with too few replicas, for the startup log, `doctor` and `cluster status`.

/// Kafka's default replication factor for internal topics. It is the lowest that keeps two replicas
/// after the loss of a broker.
const REPLICATION_FACTOR: usize = 3;

/// Each internal topic, the key of its replication factor, and the feature that depends on it.
const TOPICS: [(&str, &str, &str); 3] = [
    (OFFSETS_TOPIC, "offsets.topic.replication.factor", "consumer groups"),
    (TRANSACTION_STATE_TOPIC, "transaction.state.log.replication.factor", "transactions"),
    (SHARE_STATE_TOPIC, "share.coordinator.state.topic.replication.factor", "share groups"),
];

/// Returns a warning with the fix for each internal topic that has too few replicas for a cluster of
/// `brokers` brokers.
///
/// `replicas` returns the lowest replica count among the partitions of a topic, or `None` if the topic
/// does not exist.
pub fn replication_warnings(
    brokers: usize,
    replicas: impl Fn(&str) -> Option<usize>,
) -> Vec<String> {
    let expected = REPLICATION_FACTOR.min(brokers);
    let warning = |(topic, key, feature): (&str, &str, &str)| {
        let actual = replicas(topic).filter(|actual| *actual < expected)?;
        Some(format!(
            "{topic} has replication factor {actual} instead of {expected}, so {feature} can stop \
             while one broker is down, and lose their state with its disk. Set {key}={expected} on all \
             nodes and restart them; the controller then adds the replicas"
        ))
    };
    TOPICS.into_iter().filter_map(warning).collect()
}

/// Name of the internal topic.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Name of the internal topic.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

/// Name of the internal topic.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The topic of the schema registry. Unlike an internal topic, it can be written by clients and mirrored.
pub const SCHEMAS_TOPIC: &str = "_schemas";
