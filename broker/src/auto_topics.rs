//! Topics that are created because somebody asked for them: by Metadata, or as an internal topic.
//!
//! As in Kafka the asking request does not wait: it is told that the topic does not exist (yet),
//! and finds it when it asks again.

use std::collections::HashSet;
use std::sync::Arc;

use controller::ControllerHandle;
use controller::command::{Command, CreateTopics, NewTopic, Outcome};
use controller::mutation_quota::MutatingClient;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;

use crate::config::{BrokerConfig, LiveConfig};
use crate::group::OFFSETS_TOPIC;
use crate::share::coordinator::SHARE_STATE_TOPIC;
use crate::transaction::TRANSACTION_STATE_TOPIC;

/// Topics that may be under creation at a time; requests for more are passed over until then.
const IN_FLIGHT_MAX: usize = 10_000;

/// Creates topics in the background.
#[derive(Clone, Debug)]
pub struct AutoTopics {
    controller: ControllerHandle,
    config: Arc<LiveConfig>,
    in_flight: Arc<Mutex<HashSet<Arc<str>>>>,
}

impl AutoTopics {
    pub fn new(controller: ControllerHandle, config: Arc<LiveConfig>) -> Self {
        Self { controller, config, in_flight: Arc::default() }
    }

    /// Starts the creation of those topics that are not under way. Their names are legal. They count
    /// against the quota of `client`, if there is one.
    pub fn create<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        client: Option<MutatingClient>,
    ) {
        let config = self.config.load();
        let brokers = self.controller.image().brokers.unfenced().count();
        let mut topics = Vec::new();
        {
            let mut in_flight = self.in_flight.lock();
            for name in names {
                if in_flight.len() >= IN_FLIGHT_MAX {
                    break;
                }
                let name: Arc<str> = name.into();
                if in_flight.insert(name.clone()) {
                    topics.push(new_topic(name, &config, brokers));
                }
            }
        }
        if topics.is_empty() {
            return;
        }
        let command = CreateTopics {
            topics,
            validate_only: false,
            default_num_partitions: config.topics.num_partitions,
            default_replication_factor: config.topics.default_replication_factor,
        };
        let names = command.topics.iter().map(|topic| topic.name.clone()).collect();
        let under_way = UnderWay { names, in_flight: self.in_flight.clone() };
        let command = Command::CreateTopics(command);
        let command = match client {
            Some(client) => client.charge(command, &self.controller.image().client_quotas),
            None => command,
        };
        tokio::spawn(submit(self.controller.clone(), command, under_way));
    }
}

/// The topics of one creation. However it ends, by a panic too, they may be asked for again.
struct UnderWay {
    names: Vec<Arc<str>>,
    in_flight: Arc<Mutex<HashSet<Arc<str>>>>,
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let mut in_flight = self.in_flight.lock();
        for name in &self.names {
            in_flight.remove(name);
        }
    }
}

async fn submit(controller: ControllerHandle, command: Command, under_way: UnderWay) {
    let outcome = match controller.submit(command).await {
        Ok(Outcome::Throttled { outcome, .. }) => Ok(*outcome),
        other => other,
    };
    match outcome {
        Ok(Outcome::CreateTopics(results)) => {
            for topic in results {
                match topic.result {
                    Ok(created) => tracing::info!(
                        topic = %topic.name, partitions = created.num_partitions,
                        "Topic created automatically"
                    ),
                    Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
                    // Its client asks again.
                    Err(error) if error.code == ErrorCode::ThrottlingQuotaExceeded => {
                        tracing::debug!(topic = %topic.name, "Topic is not created yet: {error}");
                    }
                    Err(error) => tracing::warn!(
                        topic = %topic.name, "Topic cannot be created automatically: {error}"
                    ),
                }
            }
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(
            names = ?under_way.names, "Topics cannot be created automatically: {error}"
        ),
    }
}

/// An internal topic does not wait for brokers that are not there yet: it grows when they join.
fn new_topic(name: Arc<str>, config: &BrokerConfig, brokers: usize) -> NewTopic {
    let (offsets, transactions, share) = (&config.offsets, &config.transactions, &config.share);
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
            let (num_partitions, replication_factor) = (-1, -1);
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
