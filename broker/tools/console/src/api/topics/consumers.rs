//! Finds the groups that consume a topic.
//!
//! Kafka has no request for this, so every group is inspected, within a time limit.

use axum::Json;
use axum::extract::Path;
use broker_admin::groups::{self, GroupLag, GroupListing};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use crate::api::coordinators::{GROUPS_PER_BATCH, INSPECTION_TIMEOUT, RESPONSE_TIMEOUT};
use crate::error::ApiError;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct TopicConsumers {
    /// Sorted by group ID.
    groups: Vec<ConsumingGroup>,
    /// The number of groups whose inspection failed or timed out. They may also consume the topic.
    unchecked: usize,
    /// The brokers that did not list their groups.
    failed_brokers: Vec<i32>,
}

#[derive(Debug, Serialize)]
struct ConsumingGroup {
    #[serde(flatten)]
    group: GroupListing,
    /// The lag on this topic.
    lag: Option<i64>,
    /// A partition has no leader, so the actual lag may be higher.
    leaderless: bool,
    /// The number of partitions that are assigned to a member.
    assigned_partitions: usize,
}

pub(super) async fn consumers(
    ConsoleUser { cluster, .. }: ConsoleUser,
    Path(topic): Path<String>,
) -> Result<Json<TopicConsumers>, ApiError> {
    let deadline = Instant::now() + INSPECTION_TIMEOUT;
    let (mut listed, errors) = groups::list_available(&cluster, RESPONSE_TIMEOUT).await?;
    listed.retain(GroupListing::reads_partitions);
    let failed_brokers = errors.into_keys().collect();
    let mut response =
        TopicConsumers { groups: Vec::new(), unchecked: listed.len(), failed_brokers };
    for batch in listed.chunks(GROUPS_PER_BATCH) {
        let names: Vec<String> = batch.iter().map(|entry| entry.group.clone()).collect();
        let lags = groups::lag_available(&cluster, &names, RESPONSE_TIMEOUT);
        let Ok(lags) = timeout_at(deadline, lags).await else { break };
        for (group, result) in batch.iter().zip(lags?) {
            let Ok((_, lag)) = result else { continue };
            response.unchecked -= 1;
            response.groups.extend(ConsumingGroup::new(group, &lag, &topic));
        }
    }
    Ok(Json(response))
}

impl ConsumingGroup {
    /// Returns `None` if the group has neither offsets nor an assignment in `topic`.
    fn new(group: &GroupListing, lag: &GroupLag, topic: &str) -> Option<Self> {
        let lag = lag.topics.iter().find(|entry| entry.topic == topic)?;
        Some(Self {
            group: group.clone(),
            lag: lag.lag,
            leaderless: lag.leaderless().next().is_some(),
            assigned_partitions: lag.partitions.iter().filter(|entry| entry.members > 0).count(),
        })
    }
}
