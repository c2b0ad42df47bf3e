//! Creates the topics of `barnabas.create.topics` that do not exist. Existing topics are never changed.
//!
//! A node that needs no other node does so before it serves clients. In a cluster, the broker serves clients while it
//! waits for the other brokers, because their startup may depend on its health check. It is not ready in the meantime.

use std::sync::Arc;
use std::time::Duration;

use broker_quorum::discovery::WAIT_LOG_INTERVAL;
use broker_restore::RestorePending;
use controller::command::NewTopic;
use controller::image::topics::DEFAULT_REPLICATION_FACTOR;
use controller::{ControllerError, MetadataImage};
use node_common::task::spawn;
use protocol_codec::ErrorCode;
use tokio::time::{Instant, sleep};

use super::StartError;
use broker_data_plane::auto_topics::create_command;
use broker_data_plane::broker::Broker;

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// How long after startup a topic waits for known brokers that it does not strictly need. Otherwise the first broker of
/// a new cluster would get all partitions.
const PLACEMENT_DELAY: Duration = Duration::from_secs(3);

/// Creates the topics, or starts a task for them if they need other nodes or must wait for a restore.
pub(super) async fn start(broker: &Arc<Broker>) -> Result<(), StartError> {
    wait_for_first_registrations(broker).await;
    let is_immediate =
        broker.config().creates_initial_topics_alone() && broker.pending_restore().is_none();
    if broker.config().initial_topics.is_empty() || is_immediate {
        return create_all(broker).await;
    }
    let broker = broker.clone();
    spawn(async move {
        // The backup probably has the same topics.
        while let Some(reason) = broker.pending_restore() {
            if reason != RestorePending::Unchecked {
                // A load balancer must let the operator reach this broker.
                broker.readiness().set_initial_topics_created();
            }
            sleep(RETRY_BACKOFF).await;
        }
        match create_all(&broker).await {
            Ok(()) | Err(StartError::Command(ControllerError::Stopped(_))) => {}
            Err(error) => tracing::error!("This broker will not become ready: {error}"),
        }
    });
    Ok(())
}

/// Waits briefly for the other voters of a new cluster to register as brokers. Until then, a topic with the default
/// replication factor would start with too few replicas.
async fn wait_for_first_registrations(broker: &Broker) {
    let config = Arc::clone(&broker.config());
    if !config.roles.is_controller() || config.explicit_replication_factor().is_some() {
        return;
    }
    let deadline = Instant::now() + PLACEMENT_DELAY;
    let is_incomplete = |image: Arc<MetadataImage>| {
        let expected = image.voters.voters.len().min(DEFAULT_REPLICATION_FACTOR);
        image.brokers.len() < expected && image.topics.iter().next().is_none()
    };
    while is_incomplete(broker.image()) && Instant::now() < deadline {
        sleep(RETRY_BACKOFF).await;
    }
}

async fn create_all(broker: &Broker) -> Result<(), StartError> {
    let config = Arc::clone(&broker.config());
    let resolve = |topic: &NewTopic| NewTopic {
        replication_factor: config.initial_replication_factor(topic),
        ..topic.clone()
    };
    let mut topics: Vec<NewTopic> = config.initial_topics.iter().map(resolve).collect();
    // A topic that waits for more brokers must not delay the others.
    topics.sort_by_key(|topic| topic.replication_factor);
    let voters = if config.roles.is_controller() { config.controller.quorum.len() } else { 0 };
    let placement_deadline = Instant::now() + PLACEMENT_DELAY;
    for topic in &topics {
        let needed = usize::try_from(topic.replication_factor).unwrap_or(1);
        let mut next_log = Instant::now() + WAIT_LOG_INTERVAL;
        while broker.image().topics.by_name(&topic.name).is_none() {
            let (active, known) = broker_counts(broker);
            let is_placeable = active >= known.max(voters)
                || config.creates_initial_topics_alone()
                || Instant::now() >= placement_deadline;
            let problem = if active < needed {
                Some(format!(
                    "needs {needed} brokers, but the cluster has {active}. Start more brokers, or \
                     lower the number of replicas"
                ))
            } else if is_placeable {
                let Attempt::Retry(reason) = create(broker, topic).await? else { break };
                Some(format!("has not been created yet: {reason}"))
            } else {
                None
            };
            if let Some(problem) = problem.filter(|_| Instant::now() >= next_log) {
                next_log = Instant::now() + WAIT_LOG_INTERVAL;
                tracing::warn!("barnabas.create.topics: the topic {} {problem}", topic.name);
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
    broker.readiness().set_initial_topics_created();
    Ok(())
}

/// Returns the numbers of active and of registered brokers.
fn broker_counts(broker: &Broker) -> (usize, usize) {
    let brokers = &broker.image().brokers;
    (brokers.iter().filter(|registered| registered.is_active()).count(), brokers.len())
}

/// The result of submitting a topic to the controller.
enum Attempt {
    Created,
    /// A topic policy forbids the topic.
    Skipped,
    /// The attempt failed for this reason, which may be temporary.
    Retry(String),
}

async fn create(broker: &Broker, topic: &NewTopic) -> Result<Attempt, StartError> {
    let command = create_command(vec![topic.clone()], &broker.config(), &broker.image());
    let result = match broker.controller().submit(command).await {
        Ok(mut results) => results.pop().map(|topic| topic.result),
        Err(error @ (ControllerError::NotController { .. } | ControllerError::OutcomeUnknown)) => {
            return Ok(Attempt::Retry(error.to_string()));
        }
        Err(error) => return Err(error.into()),
    };
    let failed = |reason: &dyn std::fmt::Display| {
        let name = &topic.name;
        StartError::Failed(format!(
            "barnabas.create.topics: cannot create the topic {name}: {reason}"
        ))
    };
    match result.ok_or_else(|| failed(&"the controller returned no result"))? {
        Ok(created) => {
            let partitions = created.num_partitions;
            tracing::info!(topic = %topic.name, partitions, "Created a topic of barnabas.create.topics");
            Ok(Attempt::Created)
        }
        // Another broker was faster, or a broker has just been fenced.
        Err(error)
            if error.code == ErrorCode::TopicAlreadyExists
                || error.code == ErrorCode::InvalidReplicationFactor =>
        {
            Ok(Attempt::Retry(error.to_string()))
        }
        // The broker must start, because only a running cluster can change the policy.
        Err(error) if broker_config::policy::is_violation(&error) => {
            tracing::error!("{}", failed(&error));
            Ok(Attempt::Skipped)
        }
        Err(error) => Err(failed(&error)),
    }
}
