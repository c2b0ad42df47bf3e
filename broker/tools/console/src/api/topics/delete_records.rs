//! Deletes records from the start of partitions, like `barnabas topic trim`.
//!
//! The deletion takes the offsets of the preview instead of a position, so records that arrive in between are kept.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, Query};
use broker_admin::topics;
use broker_records::offsets::{self, OffsetSpec, Offsets, Position};
use node_common::clock::Clock;
use node_common::sort::CollectBTree as _;
use protocol_codec::{ErrorCode, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::api::number;
use crate::error::ApiError;
use crate::user::{ConsoleUser, Editor};

#[derive(Debug, Deserialize)]
pub(super) struct PreviewQuery {
    /// The first record to keep: `end`, an offset, or `@` followed by milliseconds since the Unix epoch.
    before: String,
    /// Defaults to all partitions.
    partition: Option<i32>,
}

/// The effect of a deletion on one partition.
#[derive(Debug, Serialize)]
pub(super) struct PlannedDeletion {
    partition: i32,
    start_offset: i64,
    new_start_offset: i64,
    end_offset: i64,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteRecordsRequest {
    /// The new start offset of each partition.
    offsets: BTreeMap<i32, u64>,
}

pub(super) async fn preview(
    ConsoleUser { cluster, .. }: ConsoleUser,
    Path(topic): Path<String>,
    Query(query): Query<PreviewQuery>,
) -> Result<Json<Vec<PlannedDeletion>>, ApiError> {
    let position = match (query.before.as_str(), query.before.strip_prefix('@')) {
        ("end", _) => Position::End,
        (_, Some(time)) => Position::Time(number(time)?),
        (offset, None) => Position::Offset(number(offset)?),
    };
    if matches!(position, Position::Time(time) if time > Clock::new().wall_ms()) {
        return Err(ApiError::bad_request("the time is in the future; check the time zone"));
    }
    let mut partitions = topics::partitions(&cluster, &[&topic]).await?;
    if let Some(only) = query.partition {
        partitions.retain(|entry| entry.partition == only);
        if partitions.is_empty() {
            return Err(ApiError::not_found(format!("topic {topic} has no partition {only}")));
        }
    }
    let starts = offsets::find(&cluster, &partitions, OffsetSpec::Start).await?;
    // A partition without a leader is not worth the automatic retries of status 503 while a dialog waits.
    let targets = position.find(&cluster, &partitions, &starts).await;
    let targets = targets.map_err(|error| match error.code() {
        Some(ErrorCode::LeaderNotAvailable) => ApiError::bad_request(error.to_string()),
        _ => error.into(),
    })?;
    let ends = offsets::find(&cluster, &partitions, OffsetSpec::End).await?;
    let planned = |(entry, target): (&TopicPartition, &i64)| {
        Some(PlannedDeletion {
            partition: entry.partition,
            start_offset: *starts.get(entry)?,
            new_start_offset: *target,
            end_offset: *ends.get(entry)?,
        })
    };
    Ok(Json(targets.iter().filter_map(planned).collect()))
}

pub(super) async fn delete(
    Editor(cluster): Editor,
    Path(topic): Path<String>,
    Json(request): Json<DeleteRecordsRequest>,
) -> Result<Json<()>, ApiError> {
    topics::protect_internal(&topic)?;
    // This rejects an unknown or unauthorized topic at once. DeleteRecords would treat it as leaderless and retry.
    topics::partitions(&cluster, &[&topic]).await?;
    let target = |(partition, offset): (i32, u64)| {
        (TopicPartition::new(&*topic, partition), i64::try_from(offset).unwrap_or(i64::MAX))
    };
    let targets: Offsets = request.offsets.into_iter().map(target).collect_btree();
    offsets::trim(&cluster, &targets).await?;
    Ok(Json(()))
}
