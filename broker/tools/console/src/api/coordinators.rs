//! Explains why a list of groups or transactions is incomplete during an outage.

use std::time::Duration;

use broker_client::cluster::BrokerErrors;
use broker_data_plane::broker::Broker;

/// The time that a coordinator or partition leader has to respond before a view is shown without its data.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for inspecting all groups.
pub(super) const INSPECTION_TIMEOUT: Duration = Duration::from_secs(8);

/// The number of groups whose offsets are in memory at the same time.
pub(super) const GROUPS_PER_BATCH: usize = 100;

/// Returns one sentence for each cause of missing `items`, whose coordinators store their state in `topic`.
pub(super) fn warnings(
    broker: &Broker,
    topic: &str,
    items: &str,
    errors: &BrokerErrors,
) -> Vec<String> {
    let failed = errors.iter().map(|(id, error)| {
        format!("The {items} that broker {id} coordinates are missing: {error}.")
    });
    let offline = offline_partitions(broker, topic).map(|offline| {
        format!("The {items} that are stored in offline partitions are missing: {offline}.")
    });
    let isolated = broker.connectivity().is_isolated().then(|| {
        format!(
            "Broker {} has lost the active controller and other brokers, so it does not serve the \
             {items} that another broker may have taken over.",
            broker.node_id()
        )
    });
    failed.chain(offline).chain(isolated).collect()
}

/// Describes the offline partitions of a coordinator's topic, if any. No broker reports an error for them.
///
/// The count comes from this node's metadata, because most users may not describe internal topics.
pub(super) fn offline_partitions(broker: &Broker, topic: &str) -> Option<String> {
    let image = broker.image();
    let partitions = image.topics.by_name(topic)?.partitions();
    let total = partitions.len();
    let offline = partitions.filter(|partition| partition.leader.is_none()).count();
    (offline > 0).then(|| format!("{topic} has no leader for {offline} of {total} partitions"))
}
