//! The last steps of startup for `barnabas dev`: creating topics and reporting readiness.

use std::io;

use controller::command::NewTopic;
use controller::image::configs::SCHEDULE_TARGET;
use node_common::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC};

use super::StartError;
use broker_data_plane::auto_topics::{create_command, new_topic};
use broker_data_plane::broker::Broker;
use broker_data_plane::fault_rules::FaultRules;

/// Receives the broker, the URLs of its web console and those of its schema registry.
type ReadyCallback = Box<dyn FnOnce(&Broker, &[String], &[String]) -> io::Result<()>>;

/// The additional startup steps of a single node for application tests.
#[expect(missing_debug_implementations, reason = "it contains a closure")]
pub struct DevOptions {
    pub topics: Vec<NewTopic>,
    /// Called once the topics exist. An error shuts the node down.
    pub on_ready: ReadyCallback,
}

impl DevOptions {
    /// Creates the topics, enables fault rules and calls `on_ready`.
    ///
    /// The internal topics are created too. Otherwise the first FindCoordinator request would fail, and librdkafka
    /// retries it only after a second.
    pub(super) async fn finish_startup(
        self,
        broker: &Broker,
        http_urls: &[String],
        registry_urls: &[String],
    ) -> Result<(), StartError> {
        let config = broker.config().clone();
        let internal = [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC];
        let internal = internal.into_iter().map(|name| new_topic(name.into(), &config, 1));
        let is_schedule =
            |topic: &NewTopic| topic.configs.iter().any(|(key, _)| **key == *SCHEDULE_TARGET);
        let (schedules, others): (Vec<_>, Vec<_>) = self.topics.into_iter().partition(is_schedule);
        create_topics(broker, internal.chain(others).collect()).await?;
        // The target of a schedule topic must exist before the request that creates the schedule topic.
        if !schedules.is_empty() {
            create_topics(broker, schedules).await?;
        }
        broker.net().fault_rules.get_or_init(FaultRules::default);
        (self.on_ready)(broker, http_urls, registry_urls)
            .map_err(|error| StartError::Failed(format!("cannot write to stdout: {error}")))
    }
}

async fn create_topics(broker: &Broker, topics: Vec<NewTopic>) -> Result<(), StartError> {
    let command = create_command(topics, &broker.config(), &broker.image());
    for topic in broker.controller().submit(command).await? {
        if let Err(error) = topic.result {
            let name = topic.name;
            return Err(StartError::Failed(format!("cannot create topic '{name}': {error}")));
        }
    }
    Ok(())
}
