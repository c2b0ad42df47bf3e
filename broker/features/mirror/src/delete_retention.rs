//! Observes the source's `delete.retention.ms`. The config of a mirror topic cannot replace that, because it has only
//! the latest value, is not synced during a pause, and can be overridden.

use broker_client::cluster::Cluster;
use broker_client::configs::{self, Config, ConfigTarget};
use controller::command::MirrorTopicChange;

use crate::context::{Context, message};
use crate::local::LocalTopic;

pub(crate) const KEY: &str = "delete.retention.ms";

/// Returns the value among the configs of a topic, in milliseconds.
pub(crate) fn value(configs: &[Config]) -> Option<i64> {
    configs::value(configs, KEY)?.parse().ok()
}

/// Records the changed values of `topics` in the metadata. It skips a topic with an error, which the sync of its configs
/// reports.
pub(crate) async fn observe(
    context: &Context,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
) -> Result<(), String> {
    let names: Vec<&str> = topics.iter().map(|local| local.name()).collect();
    let described = configs::describe(source, ConfigTarget::Topic, &names, Some(&[KEY])).await;
    let described = described.map_err(|error| format!("cannot read {KEY}: {error}"))?;
    let mut changes = Vec::new();
    for local in topics {
        if let Some(Ok(configs)) = described.get(local.name())
            && let Some(ms) = value(configs)
            && local.mirrored.delete_retention.is_none_or(|it| it.current_ms != ms)
        {
            changes.push(local.change(MirrorTopicChange::SetDeleteRetention(ms)));
        }
    }
    if changes.is_empty() { Ok(()) } else { context.submit_all(changes).await.map_err(message) }
}
