//! A `__share_group_state` that Kafka has made becomes a compacted topic, as ours are.
//!
//! Kafka writes changes of states and deletes by itself what counts no more of its topic. Here nobody does that: each
//! record has a whole state, and compaction is enough. It would take changes that still count, though. So the states
//! that consist of such are written anew when they are loaded, and the topic is compacted once that is durable in all
//! of its partitions.

use std::sync::Arc;
use std::time::Duration;

use broker_common::internal_topics::SHARE_STATE_TOPIC;
use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_coordinator::share::coordinator::event::{Event, Question};
use broker_coordinator::share::key::ShareKey;
use controller::command::{AlterConfigs, Command, ConfigChange, ConfigOperation, ConfigOperations};
use controller::image::configs::ConfigResource;
use protocol_codec::Uuid;

use crate::share::context::ShareContext;

const POLICY: &str = "cleanup.policy";

/// Before the partitions are looked at again.
const PAUSE: Duration = Duration::from_millis(200);

/// Sees to that after a start. Only whose node leads the whole topic knows all of it, and a node that has just taken
/// over Kafka's data does.
pub async fn turn_on(context: Arc<ShareContext>) {
    while let Some(partitions) = led_and_not_compacted(&context) {
        if all_are_written(context.shares.coordinator(), partitions).await {
            let set = (POLICY.into(), ConfigOperation::Set(Some("compact".into())));
            let resource = ConfigResource::topic(SHARE_STATE_TOPIC);
            let operations = ConfigOperations::Incremental(vec![set]);
            let changes = vec![ConfigChange { resource, operations }];
            let command = Command::AlterConfigs(AlterConfigs { changes, validate_only: false });
            if let Err(error) = context.node.controller.submit(command).await {
                tracing::warn!("{SHARE_STATE_TOPIC} is not compacted yet: {error}");
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// How many partitions the topic has, if there is anything to do.
fn led_and_not_compacted(context: &ShareContext) -> Option<usize> {
    let image = context.node.image();
    let topic = image.topics.by_name(SHARE_STATE_TOPIC)?;
    let policy = image.configs.value(&ConfigResource::topic(SHARE_STATE_TOPIC), POLICY)?;
    let is_led = topic.partitions().all(|one| one.leader == context.node.node_id);
    (is_led && &**policy != "compact").then(|| topic.partitions().len())
}

/// Whether all partitions are loaded, and what that has written is durable: nobody is answered before.
async fn all_are_written(coordinator: &ShareCoordinator, partitions: usize) -> bool {
    let anything = || ShareKey::new(&"".into(), Uuid::ZERO, 0);
    let ask = |token| Event { token, key: anything(), question: Question::Summarize, stamp: None };
    let Ok(asked) = coordinator.ask_all(ask) else { return false };
    if asked.len() < partitions {
        return false;
    }
    for answer in asked {
        if !matches!(answer.await, Ok(Ok(_))) {
            return false;
        }
    }
    true
}
