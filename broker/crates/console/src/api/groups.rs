//! Lists and describes groups, and resets their offsets.
//!
//! The group ID is passed as a parameter because not every ID is a valid path segment.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use broker_client::admin::configs;
use broker_client::admin::configs::{Config, Resource};
use broker_client::admin::groups;
use broker_client::admin::groups::{GroupDescription, GroupLag, GroupListing};
use broker_client::admin::offsets::{At, Position};
use broker_client::admin::topics;
use serde::{Deserialize, Serialize};
use storage::TopicPartition;

use super::{ApiError, number};
use crate::visitor::{Editor, Visitor};

/// The page size. It is small because the lag of each group is fetched.
const GROUPS_MAX: usize = 50;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Which {
    search: String,
    from: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct Groups {
    /// The matching groups, starting at index `from`.
    groups: Vec<Row>,
    matching: usize,
    all: usize,
}

#[derive(Debug, Serialize)]
struct Row {
    #[serde(flatten)]
    group: GroupListing,
    lag: Option<i64>,
    /// A partition has no leader, so the actual lag may be higher.
    unserved: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Named {
    group: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Group {
    #[serde(flatten)]
    described: GroupDescription,
    lag: Option<GroupLag>,
    /// The group's config overrides.
    configs: Vec<Config>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Seek {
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
pub(super) struct Move {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    new_offset: i64,
}

pub(super) async fn list(
    visitor: Visitor,
    Query(which): Query<Which>,
) -> Result<Json<Groups>, ApiError> {
    let mut groups = groups::list(&visitor.cluster).await?;
    let all = groups.len();
    let search = which.search.to_lowercase();
    groups.retain(|one| one.group.to_lowercase().contains(&search));
    let matching = groups.len();
    let seen: Vec<GroupListing> = groups.into_iter().skip(which.from).take(GROUPS_MAX).collect();
    let read = seen.iter().filter(|one| one.reads_partitions());
    let names: Vec<String> = read.map(|one| one.group.clone()).collect();
    // The lag is omitted if the user may describe a group but not its topics.
    let lags = groups::lag(&visitor.cluster, &names).await.unwrap_or_default();
    let lags: BTreeMap<String, GroupLag> =
        lags.into_iter().map(|one| (one.group.clone(), one)).collect();
    let row = |group: GroupListing| {
        let lag = lags.get(&group.group);
        let unserved = lag.is_some_and(|one| one.unserved().next().is_some());
        Row { lag: lag.and_then(|one| one.lag), unserved, group }
    };
    Ok(Json(Groups { groups: seen.into_iter().map(row).collect(), matching, all }))
}

pub(super) async fn describe(
    visitor: Visitor,
    Query(Named { group }): Query<Named>,
) -> Result<Json<Group>, ApiError> {
    let described = groups::describe(&visitor.cluster, &group).await?;
    let lag = groups::lag(&visitor.cluster, std::slice::from_ref(&group)).await?.into_iter().next();
    if !lag.as_ref().is_some_and(GroupLag::is_there) {
        return Err(ApiError::missing(format!("group {group} does not exist")));
    }
    // The user may be allowed to describe a group but not its configs.
    let resource = Resource::Group(group);
    let mut configs = configs::describe(&visitor.cluster, &resource).await.unwrap_or_default();
    configs.retain(|one| one.source.is_own(&resource));
    Ok(Json(Group { described, lag, configs }))
}

pub(super) async fn seek(
    Editor(cluster): Editor,
    Json(seek): Json<Seek>,
) -> Result<Json<Vec<Move>>, ApiError> {
    let described = groups::describe(&cluster, &seek.group).await?;
    if !described.members.is_empty() {
        let members: Vec<String> = described
            .members
            .iter()
            .map(|one| format!("{} at {}", one.client_id, one.host))
            .collect();
        let why = format!("the group has active members; stop them first: {}", members.join(", "));
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    }
    let committed = groups::committed(&cluster, &described).await?;
    let partitions: Vec<TopicPartition> = match &seek.topic {
        Some(topic) => topics::partitions(&cluster, &[topic]).await?,
        None => committed.keys().cloned().collect(),
    };
    if partitions.is_empty() {
        let why = format!("group {} has no committed offsets; specify a topic", seek.group);
        return Err(ApiError::bad(why));
    }
    let to = match (seek.to.as_str(), seek.to.strip_prefix('@')) {
        ("start", _) => Position::At(At::Start),
        ("end", _) => Position::At(At::End),
        (_, Some(time)) => Position::At(At::Time(number(time)?)),
        (offset, None) => Position::Offset(number(offset)?),
    };
    let moved = to.find(&cluster, &partitions, &committed).await?;
    if !seek.dry_run {
        groups::commit(&cluster, &described, &moved).await?;
    }
    let one = |(place, new_offset): (&TopicPartition, &i64)| Move {
        topic: place.topic.to_string(),
        partition: place.partition,
        committed_offset: committed.get(place).copied(),
        new_offset: *new_offset,
    };
    Ok(Json(moved.iter().map(one).collect()))
}
