//! Automatic topic creation, for Metadata requests and for internal topics.
//!
//! As in Kafka, the triggering request does not wait. Its response reports that the topic does not exist, and the
//! client finds the topic when it retries.

use std::collections::HashSet;
use std::sync::Arc;

use broker_config::{BrokerConfig, LiveConfig};
use broker_security::context::RequestContext;
use controller::command::{Charged, CreateTopics, MutatingClient, NewTopic, Throttled};
use controller::{ControllerHandle, MetadataImage};
use node_common::fair_share::FairShare;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;

/// The limit for the topics that are being created. One user's share is about 10,000 topics. A topic that does not fit
/// is skipped, and its client requests it again.
const IN_FLIGHT_BYTES_MAX: usize = 13_500 * TOPIC_BYTES;

/// The memory of one pending topic, with the longest legal name.
const TOPIC_BYTES: usize = 512;

/// Creates topics in the background.
#[derive(Clone, Debug)]
pub struct AutoTopicCreator {
    controller: ControllerHandle,
    config: Arc<LiveConfig>,
    in_flight: Arc<Mutex<PendingTopics>>,
}

/// The topics that are being created.
#[derive(Debug)]
struct PendingTopics {
    names: HashSet<Arc<str>>,
    by_user: FairShare<Arc<str>>,
}

impl PendingTopics {
    fn new() -> Self {
        Self { names: HashSet::new(), by_user: FairShare::new(IN_FLIGHT_BYTES_MAX) }
    }

    /// Adds a topic and returns its name, unless it is pending already or exceeds the user's share. Internal topics have
    /// no user and always fit.
    fn add(&mut self, name: &str, user: Option<&Arc<str>>) -> Option<Arc<str>> {
        if self.names.contains(name) {
            return None;
        }
        if let Some(user) = user {
            self.by_user.try_charge(user, TOPIC_BYTES).ok()?;
        }
        let name: Arc<str> = name.into();
        self.names.insert(name.clone());
        Some(name)
    }
}

impl AutoTopicCreator {
    /// Creates a topic creator that submits to `controller`.
    pub fn new(controller: ControllerHandle, config: Arc<LiveConfig>) -> Self {
        Self { controller, config, in_flight: Arc::new(Mutex::new(PendingTopics::new())) }
    }

    /// Starts creating the topics that are not already pending. The names must be valid. The topics count against the
    /// mutation quota of `client`, if one is given.
    pub fn create<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        client: Option<MutatingClient>,
    ) {
        let config = self.config.load();
        let image = self.controller.image();
        let brokers = image.brokers.replication_factor_max();
        let user = client.as_ref().map(|client| client.user.clone());
        let topics: Vec<NewTopic> = {
            let mut in_flight = self.in_flight.lock();
            let added = names.into_iter().filter_map(|name| in_flight.add(name, user.as_ref()));
            let build = |name: Arc<str>| {
                if &*name == SCHEMAS_TOPIC
                    && (image.tier.restoring.is_some() || image.has_registry())
                {
                    schemas_topic(&config, brokers)
                } else {
                    new_topic(name, &config, brokers)
                }
            };
            added.map(build).collect()
        };
        if topics.is_empty() {
            return;
        }
        let names = topics.iter().map(|topic| topic.name.clone()).collect();
        let pending = PendingCreation { names, user, in_flight: self.in_flight.clone() };
        let command = Charged { client, command: create_command(topics, &config, &image) };
        spawn(submit(self.controller.clone(), command, pending));
    }
}

/// Builds the command for topics that the broker creates by itself. A count of -1 selects the default.
pub fn create_command(
    topics: Vec<NewTopic>,
    config: &BrokerConfig,
    image: &MetadataImage,
) -> CreateTopics {
    CreateTopics {
        topics,
        validate_only: false,
        default_num_partitions: config.topics.num_partitions,
        default_replication_factor: config.default_replication_factor(image),
        is_factor_automatic: config.is_factor_automatic(),
    }
}

/// The topics of one CreateTopics command. Dropping it, even in a panic, allows them to be requested again.
struct PendingCreation {
    names: Vec<Arc<str>>,
    user: Option<Arc<str>>,
    in_flight: Arc<Mutex<PendingTopics>>,
}

impl Drop for PendingCreation {
    fn drop(&mut self) {
        let mut in_flight = self.in_flight.lock();
        for name in &self.names {
            in_flight.names.remove(name);
        }
        if let Some(user) = &self.user {
            in_flight.by_user.release(user, self.names.len() * TOPIC_BYTES);
        }
    }
}

async fn submit(
    controller: ControllerHandle,
    command: Charged<CreateTopics>,
    pending: PendingCreation,
) {
    match controller.submit(command).await {
        Ok(Throttled { outcome: results, .. }) => {
            for topic in results {
                match topic.result {
                    Ok(created) => tracing::info!(
                        topic = %topic.name, partitions = created.num_partitions,
                        user = pending.user.as_deref(),
                        "Topic created automatically"
                    ),
                    Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
                    // The client will retry.
                    Err(error) if error.code == ErrorCode::ThrottlingQuotaExceeded => {
                        tracing::debug!(topic = %topic.name, "Automatic topic creation is throttled: {error}");
                    }
                    Err(error) => tracing::warn!(
                        topic = %topic.name, "Topic cannot be created automatically: {error}"
                    ),
                }
            }
        }
        Err(error) => tracing::warn!(
            names = ?pending.names, "Topics cannot be created automatically: {error}"
        ),
    }
}

/// Builds the request for the topic of the schema registry, which is replicated and compacted like the offsets topic.
fn schemas_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let mut topic = new_topic(OFFSETS_TOPIC.into(), config, brokers);
    let disabled = ["remote.storage.enable", "unclean.leader.election.enable"];
    topic.configs.extend(disabled.map(|name| (name.into(), Some("false".into()))));
    NewTopic { name: SCHEMAS_TOPIC.into(), num_partitions: 1, ..topic }
}

/// Builds the request for one topic. An internal topic's replication factor is capped at the number of registered
/// brokers, and grows when more join.
pub fn new_topic(name: Arc<str>, config: &BrokerConfig, brokers: usize) -> NewTopic {
    let offsets = &config.offsets;
    let transactions = &config.transactions;
    let share = &config.share;
    let mut configs = vec![("cleanup.policy", "compact".to_owned())];
    let (num_partitions, replication_factor) = match &*name {
        OFFSETS_TOPIC => {
            configs.push(("compression.type", "producer".to_owned()));
            configs.push(("segment.bytes", offsets.offsets_topic_segment_bytes.to_string()));
            (offsets.offsets_topic_num_partitions, offsets.offsets_topic_replication_factor)
        }
        TRANSACTION_STATE_TOPIC => {
            configs.push(("compression.type", "uncompressed".to_owned()));
            configs.push(("min.insync.replicas", transactions.state_log_min_isr.to_string()));
            configs.push(("segment.bytes", transactions.state_log_segment_bytes.to_string()));
            configs.push(("unclean.leader.election.enable", "false".to_owned()));
            (transactions.state_log_num_partitions, transactions.state_log_replication_factor)
        }
        SHARE_STATE_TOPIC => {
            configs.push(("compression.type", "producer".to_owned()));
            configs.push(("min.insync.replicas", share.state_topic_min_isr.to_string()));
            configs.push(("segment.bytes", share.state_topic_segment_bytes.to_string()));
            configs.push(("unclean.leader.election.enable", "false".to_owned()));
            (share.state_topic_num_partitions, share.state_topic_replication_factor)
        }
        _ => {
            // As in Kafka, the broker's explicit values precede the controller's, but only for automatic creation.
            let num_partitions = config.explicit_num_partitions().unwrap_or(-1);
            let replication_factor = config.explicit_replication_factor().unwrap_or(-1);
            return NewTopic { name, num_partitions, replication_factor, ..NewTopic::default() };
        }
    };
    let brokers = i16::try_from(brokers.max(1)).unwrap_or(i16::MAX);
    let configs = configs.into_iter().map(|(name, value)| (name.into(), Some(value.into())));
    NewTopic {
        name,
        num_partitions,
        replication_factor: replication_factor.min(brokers),
        configs: configs.collect(),
        ..NewTopic::default()
    }
}

/// Returns the client's identity for the controller mutation quota.
pub fn mutating_client(context: &RequestContext, understands_rejection: bool) -> MutatingClient {
    let user = context.connection.principal().name.clone();
    MutatingClient { user, client_id: Arc::from(&*context.client_id()), understands_rejection }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_cannot_block_the_creation_of_other_topics() {
        let in_flight = Arc::new(Mutex::new(PendingTopics::new()));
        let [alice, bob] = ["alice", "bob"].map(|user| Some(Arc::<str>::from(user)));
        let add = |name: &str, user: &Option<Arc<str>>| in_flight.lock().add(name, user.as_ref());
        let names: Vec<_> = (0..20_000).filter_map(|n| add(&n.to_string(), &alice)).collect();
        assert_eq!(names.len(), 10_125);
        assert!(add("0", &bob).is_none(), "the topic is pending already");
        assert!(add("other", &bob).is_some());
        assert!(add(OFFSETS_TOPIC, &None).is_some());
        drop(PendingCreation { names, user: alice, in_flight: in_flight.clone() });
        assert_eq!(in_flight.lock().by_user.total(), TOPIC_BYTES);
    }
}
