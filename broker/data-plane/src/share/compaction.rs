//! Enables compaction on a `__share_group_state` topic that Kafka created.
//!
//! Kafka writes incremental updates and prunes the topic itself. Barnabas writes only snapshots and relies on
//! compaction, which would remove updates that are still needed. States that end in updates are therefore rewritten as
//! snapshots on load, and compaction is enabled once that is durable in all partitions.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_coordinator::share::coordinator::event::{Event, StateRequest};
use broker_coordinator::share::key::ShareKey;
use controller::command::{AlterConfigs, ConfigChange, ConfigOperation, ConfigOperations};
use controller::image::configs::ConfigResource;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use protocol_codec::Uuid;

use crate::share::context::ShareContext;

const POLICY: &str = "cleanup.policy";

/// The interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Enables compaction after startup. This requires leading all partitions of the topic, as a node does right after an
/// import from Kafka.
pub async fn enable(context: Arc<ShareContext>) {
    while let Some(partitions) = led_and_not_compacted(&context) {
        if all_are_written(context.shares.coordinator(), partitions).await {
            let set = (POLICY.into(), ConfigOperation::Set(Some("compact".into())));
            let resource = ConfigResource::topic(SHARE_STATE_TOPIC);
            let operations = ConfigOperations::Incremental(vec![set]);
            let changes = vec![ConfigChange { resource, operations }];
            let command = AlterConfigs { changes, validate_only: false };
            if let Err(error) = context.node.controller.submit(command).await {
                tracing::warn!("{SHARE_STATE_TOPIC} is not compacted yet: {error}");
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the topic's partition count if this broker leads all partitions and compaction is off.
fn led_and_not_compacted(context: &ShareContext) -> Option<usize> {
    let image = context.node.image();
    let topic = image.topics.by_name(SHARE_STATE_TOPIC)?;
    let policy = image.configs.value(&ConfigResource::topic(SHARE_STATE_TOPIC), POLICY)?;
    let is_led = topic.partitions().all(|partition| partition.leader == Some(context.node.node_id));
    (is_led && &**policy != "compact").then(|| topic.partitions().len())
}

/// Returns whether all partitions are loaded and their load-time writes are durable. A shard responds only after that.
async fn all_are_written(coordinator: &ShareCoordinator, partitions: usize) -> bool {
    let any_key = || ShareKey::new(&"".into(), Uuid::ZERO, 0);
    let event =
        |token| Event { token, key: any_key(), request: StateRequest::Summarize, stamp: None };
    let Ok(replies) = coordinator.submit_read_all(&[], event) else { return false };
    if replies.len() < partitions {
        return false;
    }
    for reply in replies {
        if !matches!(reply.await, Ok(Ok(_))) {
            return false;
        }
    }
    true
}
