//! The table of the topics and groups that hold the cluster's own state. All their protections derive from it.
//!
//! The authorizer restricts their use, and the controller rejects the changes that would break them for any client.

/// The topic of the group coordinator.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic of the transaction coordinator.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

/// The topic of the share coordinator.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The topic of the schema registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// The default group in which the servers of Confluent's registry and of Karapace elect the writer of [`SCHEMAS_TOPIC`].
pub const REGISTRY_GROUP: &str = "schema-registry";

/// Kafka's default replication factor for internal topics. It is the lowest that keeps two replicas
/// after the loss of a broker.
const REPLICATION_FACTOR: usize = 3;

/// A topic that holds state of the cluster.
#[derive(Debug)]
pub struct InternalTopic {
    pub name: &'static str,
    pub owner: Owner,
    /// The state in the topic, as a phrase for messages.
    pub contents: &'static str,
    /// The group whose members take the topic over from the brokers.
    pub group: Option<&'static str>,
}

/// The component that writes an internal topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A coordinator, as in Kafka. The topic is neither mirrored, tiered nor restored.
    Coordinator {
        /// The broker config with the replication factor.
        replication_key: &'static str,
        /// The feature that depends on the topic, as a phrase for messages.
        feature: &'static str,
    },
    /// The schema registry. While it is disabled, the topic is left to other registries.
    Registry,
}

const TOPICS: &[InternalTopic] = &[
    InternalTopic {
        name: OFFSETS_TOPIC,
        owner: Owner::Coordinator {
            replication_key: "offsets.topic.replication.factor",
            feature: "consumer groups",
        },
        contents: "the committed offsets of all groups",
        group: None,
    },
    InternalTopic {
        name: TRANSACTION_STATE_TOPIC,
        owner: Owner::Coordinator {
            replication_key: "transaction.state.log.replication.factor",
            feature: "transactions",
        },
        contents: "the state of all transactions",
        group: None,
    },
    InternalTopic {
        name: SHARE_STATE_TOPIC,
        owner: Owner::Coordinator {
            replication_key: "share.coordinator.state.topic.replication.factor",
            feature: "share groups",
        },
        contents: "the progress of all share groups",
        group: None,
    },
    InternalTopic {
        name: SCHEMAS_TOPIC,
        owner: Owner::Registry,
        contents: "the schemas of the registry",
        group: Some(REGISTRY_GROUP),
    },
];

impl InternalTopic {
    /// Returns whether the topic's owner runs, given whether the schema registry is enabled.
    pub fn is_in_use(&self, has_registry: bool) -> bool {
        self.owner != Owner::Registry || has_registry
    }
}

/// Returns the internal topic with this name, whether or not it is in use.
#[inline]
pub fn find(topic: &str) -> Option<&'static InternalTopic> {
    TOPICS.iter().find(|internal| internal.name == topic)
}

/// Returns the internal topic that belongs to the members of `group`.
pub fn find_by_group(group: &str) -> Option<&'static InternalTopic> {
    TOPICS.iter().find(|internal| internal.group == Some(group))
}

/// Returns whether a coordinator owns `topic`. These are the topics that the Kafka protocol marks as internal.
#[inline]
pub fn is_coordinator_topic(topic: &str) -> bool {
    find(topic).is_some_and(|internal| matches!(internal.owner, Owner::Coordinator { .. }))
}

/// Returns whether `topic` is an internal topic, or has the prefix that Kafka reserves for them.
pub fn is_reserved(topic: &str) -> bool {
    topic.starts_with("__") || find(topic).is_some()
}

/// Returns a warning with the fix for each coordinator's topic that has too few replicas for a cluster of
/// `brokers` brokers.
///
/// `replicas` returns the lowest replica count among the partitions of a topic, or `None` if the topic
/// does not exist.
pub fn replication_warnings(
    brokers: usize,
    replicas: impl Fn(&str) -> Option<usize>,
) -> Vec<String> {
    let expected = REPLICATION_FACTOR.min(brokers);
    let warning = |internal: &InternalTopic| {
        let Owner::Coordinator { replication_key: key, feature } = internal.owner else {
            return None;
        };
        let topic = internal.name;
        let actual = replicas(topic).filter(|actual| *actual < expected)?;
        Some(format!(
            "{topic} has replication factor {actual} instead of {expected}, so {feature} can stop \
             while one broker is down, and lose their state with its disk. Set {key}={expected} on all \
             nodes and restart them; the controller then adds the replicas"
        ))
    };
    TOPICS.iter().filter_map(warning).collect()
}
