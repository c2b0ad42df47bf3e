//! Lists and describes groups, and resets their offsets.
//!
//! The group ID is passed as a parameter because not every ID is a valid path segment.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use broker_client::admin::configs;
use broker_client::admin::configs::{Config, ConfigTarget};
use broker_client::admin::groups;
use broker_client::admin::groups::{GroupDescription, GroupLag, GroupListing};
use broker_client::admin::topics;
use broker_client::list_offsets::Position;
use serde::{Deserialize, Serialize};
use storage::TopicPartition;

use super::{ApiError, number};
use crate::user::{ConsoleUser, Editor};

/// The page size. It is small because the lag of each group is fetched.
const GROUPS_MAX: usize = 50;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct GroupListQuery {
    search: String,
    from: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct GroupList {
    /// The matching groups, starting at index `from`.
    groups: Vec<GroupRow>,
    matching: usize,
    total: usize,
}

#[derive(Debug, Serialize)]
struct GroupRow {
    #[serde(flatten)]
    group: GroupListing,
    lag: Option<i64>,
    /// A partition has no leader, so the actual lag may be higher.
    leaderless: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct GroupQuery {
    group: String,
}

#[derive(Debug, Serialize)]
pub(super) struct GroupDetails {
    #[serde(flatten)]
    described: GroupDescription,
    lag: Option<GroupLag>,
    /// The group's config overrides.
    configs: Vec<Config>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ResetOffsetsRequest {
    group: String,
    /// `start`, `end`, an offset, or `@` followed by milliseconds since the Unix epoch.
    to: String,
    /// The topic to reset. Defaults to all partitions with committed offsets.
    topic: Option<String>,
    /// Computes the new offsets without committing them.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct OffsetChange {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    new_offset: i64,
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(query): Query<GroupListQuery>,
) -> Result<Json<GroupList>, ApiError> {
    let mut groups = groups::list(&user.cluster).await?;
    let total = groups.len();
    let search = query.search.to_lowercase();
    groups.retain(|entry| entry.group.to_lowercase().contains(&search));
    let matching = groups.len();
    let page: Vec<GroupListing> = groups.into_iter().skip(query.from).take(GROUPS_MAX).collect();
    let read = page.iter().filter(|entry| entry.reads_partitions());
    let names: Vec<String> = read.map(|entry| entry.group.clone()).collect();
    // The lag is omitted if the user may describe a group but not its topics.
    let lags = groups::lag(&user.cluster, &names).await.unwrap_or_default();
    let lags: BTreeMap<String, GroupLag> =
        lags.into_iter().map(|entry| (entry.group.clone(), entry)).collect();
    let row = |group: GroupListing| {
        let lag = lags.get(&group.group);
        let leaderless = lag.is_some_and(|entry| entry.leaderless().next().is_some());
        GroupRow { lag: lag.and_then(|entry| entry.lag), leaderless, group }
    };
    Ok(Json(GroupList { groups: page.into_iter().map(row).collect(), matching, total }))
}

pub(super) async fn describe(
    user: ConsoleUser,
    Query(GroupQuery { group }): Query<GroupQuery>,
) -> Result<Json<GroupDetails>, ApiError> {
    let described = groups::describe(&user.cluster, &group).await?;
    let lag = groups::lag(&user.cluster, std::slice::from_ref(&group)).await?.into_iter().next();
    if !lag.as_ref().is_some_and(GroupLag::exists) {
        return Err(ApiError::not_found(format!("group {group} does not exist")));
    }
    // The user may be allowed to describe a group but not its configs.
    let resource = ConfigTarget::Group(group);
    let mut configs = configs::describe(&user.cluster, &resource).await.unwrap_or_default();
    configs.retain(|entry| entry.source.is_own(&resource));
    Ok(Json(GroupDetails { described, lag, configs }))
}

pub(super) async fn seek(
    Editor(cluster): Editor,
    Json(seek): Json<ResetOffsetsRequest>,
) -> Result<Json<Vec<OffsetChange>>, ApiError> {
    let described = groups::describe(&cluster, &seek.group).await?;
    if !described.members.is_empty() {
        let members: Vec<String> = described
            .members
            .iter()
            .map(|entry| format!("{} at {}", entry.client_id, entry.host))
            .collect();
        let message =
            format!("the group has active members; stop them first: {}", members.join(", "));
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let committed = groups::committed(&cluster, &described).await?;
    let partitions: Vec<TopicPartition> = match &seek.topic {
        Some(topic) => topics::partitions(&cluster, &[topic]).await?,
        None => committed.keys().cloned().collect(),
    };
    if partitions.is_empty() {
        let message = format!("group {} has no committed offsets; specify a topic", seek.group);
        return Err(ApiError::bad_request(message));
    }
    let to = match (seek.to.as_str(), seek.to.strip_prefix('@')) {
        ("start", _) => Position::Start,
        ("end", _) => Position::End,
        (_, Some(time)) => Position::Time(number(time)?),
        (offset, None) => Position::Offset(number(offset)?),
    };
    let offsets = to.find(&cluster, &partitions, &committed).await?;
    if !seek.dry_run {
        groups::commit(&cluster, &described, &offsets).await?;
    }
    let change = |(partition, new_offset): (&TopicPartition, &i64)| OffsetChange {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        committed_offset: committed.get(partition).copied(),
        new_offset: *new_offset,
    };
    Ok(Json(offsets.iter().map(change).collect()))
}
