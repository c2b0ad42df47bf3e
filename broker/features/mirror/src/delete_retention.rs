//! Observes the source's `delete.retention.ms`. The config of a mirror topic cannot replace that, because it has only
//! the latest value, is not synced during a pause, and can be overridden.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use controller::command::MirrorTopicChange;
use controller::image::configs::ConfigResourceType;
use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResult, Request, Response,
};

use crate::context::{Context, LocalTopic, message};

pub(crate) const KEY: &str = "delete.retention.ms";

/// Limits a response to about 300 KB.
const TOPICS_PER_REQUEST: usize = 1000;

/// Returns the request for the values of `topics`.
pub(crate) fn request(topics: &[&str]) -> Request {
    let resources = topics.iter().map(|name| DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: (*name).into(),
        configuration_keys: Some(vec![KEY.into()]),
    });
    Request { resources: resources.collect(), ..Default::default() }
}

/// Returns the value of each topic in milliseconds.
pub(crate) fn values(response: &Response) -> BTreeMap<&str, Result<i64, ClusterError>> {
    response.results.iter().map(|result| (&*result.resource_name, value(result))).collect()
}

fn value(result: &DescribeConfigsResult) -> Result<i64, ClusterError> {
    check(result.error_code, result.error_message.as_deref())?;
    let config = result.configs.iter().find(|config| *config.name == *KEY);
    config.and_then(|it| it.value.as_deref()?.parse().ok()).ok_or_else(unreported)
}

/// Returns the error for a response without the value.
pub(crate) fn unreported() -> ClusterError {
    let message = Some(format!("the source did not report {KEY}"));
    ClusterError::Rejected { code: ErrorCode::InvalidConfig, message }
}

/// Records the changed values of `topics` in the metadata. It skips a topic with an error, which the sync of its configs
/// reports.
pub(crate) async fn observe(
    context: &Context,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
) -> Result<(), String> {
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let names: Vec<&str> = chunk.iter().map(|local| local.name()).collect();
        let response = source.send(SendTo::Any, &request(&names)).await;
        let response = response.map_err(|error| format!("cannot read {KEY}: {error}"))?;
        let values = values(&response);
        let mut changes = Vec::new();
        for local in chunk {
            if let Some(Ok(ms)) = values.get(local.name())
                && local.mirrored.delete_retention.is_none_or(|it| it.current_ms != *ms)
            {
                changes.push(local.change(MirrorTopicChange::SetDeleteRetention(*ms)));
            }
        }
        if !changes.is_empty() {
            context.submit_all(changes).await.map_err(message)?;
        }
    }
    Ok(())
}
