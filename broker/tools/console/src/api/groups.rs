//! Lists, describes and deletes groups, and resets their offsets.
//!
//! The group ID is passed as a parameter because not every ID is a valid path segment.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use broker_admin::configs::{self, ConfigTarget};
use broker_admin::groups::{self, GroupDescription, GroupLag, GroupListing, LagCause};
use broker_client::cluster::Cluster;
use broker_config::table::Scope;
use broker_data_plane::broker::Broker;
use broker_records::offsets::{self, OffsetSpec, Position};
use broker_security::{Operation, ResourceType};
use node_common::clock::Clock;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::sort::OrderBy as _;
use protocol_codec::TopicPartition;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::configs::DocumentedConfig;
use super::coordinators::{self, GROUPS_PER_BATCH, INSPECTION_TIMEOUT, RESPONSE_TIMEOUT};
use super::paging::{Counts, PageQuery, SortOrder, sort_order};
use super::permissions::on_resource;
use super::{ApiError, number, selection};
use crate::record_memory::RecordMemory;
use crate::user::{ConsoleUser, Editor};

/// The page size. It is small because the lag of each group is fetched.
const GROUPS_MAX: usize = 50;

const SORT_ORDERS: [SortOrder<GroupRow>; 5] = [
    ("group", false, |a, b| a.group.group.cmp(&b.group.group)),
    ("cause", false, |a, b| urgency(a).cmp(&urgency(b))),
    ("members", true, |a, b| a.details.members.cmp(&b.details.members)),
    ("lag", true, |a, b| a.details.lag.cmp(&b.details.lag)),
    ("time_lag_ms", true, |a, b| a.details.time_lag_ms.cmp(&b.details.time_lag_ms)),
];

/// The maximum number of members that an error message names.
const NAMED_MEMBERS_MAX: usize = 5;

#[derive(Debug, Serialize)]
pub(super) struct GroupList {
    groups: Vec<GroupRow>,
    #[serde(flatten)]
    counts: Counts,
    /// The reasons why groups may be missing.
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
struct GroupRow {
    #[serde(flatten)]
    group: GroupListing,
    #[serde(flatten)]
    details: RowDetails,
    /// The causes of the lag, the most serious first.
    causes: Vec<LagCause>,
}

/// The fields of a row that need requests for its group.
#[derive(Debug, Default, Serialize)]
struct RowDetails {
    members: Option<usize>,
    /// The topics with committed offsets or assigned partitions.
    topics: Vec<String>,
    lag: Option<i64>,
    time_lag_ms: Option<i64>,
    /// The end offset of a partition is unavailable, so the actual lag may be higher.
    leaderless: bool,
    /// The reason why the members and the lag are unknown.
    error: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct GroupQuery {
    group: String,
}

#[derive(Debug, Serialize)]
pub(super) struct GroupDetails {
    #[serde(flatten)]
    described: GroupDescription,
    lag: GroupLag,
    /// The group's config overrides. `None` if the user may not describe them.
    configs: Option<Vec<DocumentedConfig>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteRequest {
    group: String,
    /// Deletes only the offsets for this topic.
    topic: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetOffsetsRequest {
    group: String,
    /// `start`, `end`, an offset, `+N` or `-N` records, or `@` followed by milliseconds since the Unix epoch.
    to: String,
    /// The topic to reset. Defaults to all partitions with committed offsets.
    topic: Option<String>,
    /// The partitions of `topic` to reset. Defaults to all.
    #[serde(default)]
    partitions: Vec<i32>,
    /// Computes the new offsets without committing them.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SkipRequest {
    group: String,
    topic: String,
    partition: i32,
    /// The offset of the record. Only a dry run may omit it, and then selects the group's next record.
    offset: Option<i64>,
    /// Allows skipping the records between the committed offset and `offset`.
    #[serde(default)]
    and_earlier: bool,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct OffsetChange {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    new_offset: i64,
    end_offset: Option<i64>,
}

pub(super) async fn list(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Query(query): Query<PageQuery>,
) -> Result<Json<GroupList>, ApiError> {
    let deadline = Instant::now() + INSPECTION_TIMEOUT;
    let ((_, sorts_by_detail, compare), is_descending) = sort_order(&query.sort, &SORT_ORDERS)?;
    // The causes are requested from the brokers that the last Metadata response has named.
    user.cluster.metadata(Some(&[])).await?;
    let (listed, (mut causes, cause_errors)) = tokio::join!(
        groups::list_available(&user.cluster, RESPONSE_TIMEOUT),
        groups::causes(&user.cluster, false),
    );
    let (all, errors) = listed?;
    let mut warnings = coordinators::warnings(&broker, OFFSETS_TOPIC, "groups", &errors);
    for (id, error) in cause_errors.iter().filter(|(id, _)| !errors.contains_key(id)) {
        warnings.push(format!("Causes of lag may be missing from broker {id}: {error}."));
    }
    let (matching, counts) = query.search(all, |entry| entry.group.clone());
    let row = |group: GroupListing| {
        let causes = causes.remove(&group.group).unwrap_or_default();
        GroupRow { group, details: RowDetails::default(), causes }
    };
    let mut rows: Vec<GroupRow> = matching.into_iter().map(row).collect();
    if sorts_by_detail {
        add_details(&user.cluster, &mut rows, deadline).await?;
        let mut errors = rows.iter().filter_map(|row| row.details.error.as_ref());
        if let Some(first) = errors.next() {
            let count = 1 + errors.count();
            let total = rows.len();
            warnings.push(format!(
                "The position of {count} of {total} groups in this order is unknown: {first}."
            ));
        }
    }
    // The sort is stable, so equal rows stay in the order of their names.
    rows.order_by(|a, b| if is_descending { compare(b, a) } else { compare(a, b) });
    let mut groups = query.slice(rows, GROUPS_MAX);
    if !sorts_by_detail {
        add_details(&user.cluster, &mut groups, deadline).await?;
    }
    Ok(Json(GroupList { groups, counts, warnings }))
}

/// Returns a key that is lowest for problems, and then for the groups that became inactive last.
fn urgency(row: &GroupRow) -> (bool, bool, Option<i64>) {
    let first = row.causes.first();
    (first.is_none(), first.is_none_or(|it| !it.is_problem), first.and_then(|it| it.idle_ms))
}

/// Fills in the details of the rows. Those that are unavailable at the deadline get an error instead.
async fn add_details(
    cluster: &Cluster,
    rows: &mut [GroupRow],
    deadline: Instant,
) -> Result<(), ApiError> {
    let mut measured = 0;
    for batch in rows.chunks_mut(GROUPS_PER_BATCH) {
        let names: Vec<String> = batch.iter().map(|row| row.group.group.clone()).collect();
        let lags = groups::lag_available(cluster, &names, RESPONSE_TIMEOUT);
        let Ok(lags) = timeout_at(deadline, lags).await else { break };
        measured += batch.len();
        for (row, result) in batch.iter_mut().zip(lags?) {
            row.details = match result {
                Ok((described, lag)) => RowDetails::new(&described, &lag),
                Err(error) => RowDetails::failed(error.to_string()),
            };
        }
    }
    for row in rows.iter_mut().skip(measured) {
        row.details = RowDetails::failed(format!(
            "the lag could not be measured within {INSPECTION_TIMEOUT:?}; search for fewer groups"
        ));
    }
    Ok(())
}

impl RowDetails {
    fn new(described: &GroupDescription, lag: &GroupLag) -> Self {
        Self {
            members: Some(described.members.len()),
            topics: lag.topics.iter().map(|topic| topic.topic.clone()).collect(),
            lag: lag.lag,
            time_lag_ms: lag.time_lag_ms,
            leaderless: lag.leaderless().next().is_some(),
            error: None,
        }
    }

    fn failed(error: String) -> Self {
        Self { error: Some(error), ..Self::default() }
    }
}

pub(super) async fn describe(
    user: ConsoleUser,
    Query(GroupQuery { group }): Query<GroupQuery>,
) -> Result<Json<GroupDetails>, ApiError> {
    let names = std::slice::from_ref(&group);
    let found = groups::lag_available(&user.cluster, names, RESPONSE_TIMEOUT).await?.pop();
    let found = found.transpose();
    let found =
        found.map_err(on_resource(&user, Operation::Describe, ResourceType::Group, &group))?;
    let Some((described, mut lag)) = found.filter(|(_, lag)| lag.exists()) else {
        return Err(ApiError::not_found(format!("group {group} does not exist")));
    };
    groups::add_causes(&user.cluster, &mut lag).await?;
    let resource = ConfigTarget::Group(group.clone());
    let configs = configs::describe(&user.cluster, &resource).await.ok();
    let configs = configs.map(|mut all| {
        all.retain(|entry| entry.source.is_own(&resource));
        all.into_iter().map(|config| DocumentedConfig::new(Scope::Group, config)).collect()
    });
    Ok(Json(GroupDetails { described, lag, configs }))
}

pub(super) async fn delete(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(DeleteRequest { group, topic }): Json<DeleteRequest>,
) -> Result<Json<()>, ApiError> {
    let deleted = if let Some(topic) = topic {
        let described = groups::describe(&cluster, &group).await;
        let described = described.map_err(on_resource(
            &user,
            Operation::Describe,
            ResourceType::Group,
            &group,
        ))?;
        groups::delete_offsets(&cluster, &described, &topic).await
    } else {
        describe_inactive(&user, &group).await?;
        groups::delete(&cluster, &group).await
    };
    deleted.map_err(on_resource(&user, Operation::Delete, ResourceType::Group, &group))?;
    Ok(Json(()))
}

pub(super) async fn reset_offsets(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(request): Json<ResetOffsetsRequest>,
) -> Result<Json<Vec<OffsetChange>>, ApiError> {
    let position = position(&request.to, Clock::new().wall_ms())?;
    let mut described = describe_inactive(&user, &request.group).await?;
    let committed = groups::committed(&cluster, &described).await?;
    groups::infer_kind(&cluster, &mut described).await;
    let selected =
        selection::partitions(&cluster, request.topic.as_deref(), &request.partitions).await?;
    let partitions = selected.unwrap_or_else(|| committed.keys().cloned().collect());
    if partitions.is_empty() {
        let message = format!("group {} has no committed offsets; specify a topic", request.group);
        return Err(ApiError::bad_request(message));
    }
    let offsets = position.find(&cluster, &partitions, &committed).await?;
    let ends = offsets::find(&cluster, &partitions, OffsetSpec::End).await?;
    if !request.dry_run {
        let result = groups::commit(&cluster, &described, &offsets).await;
        result.map_err(on_resource(&user, Operation::Read, ResourceType::Group, &request.group))?;
    }
    let change = |(partition, new_offset): (&TopicPartition, &i64)| OffsetChange {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        committed_offset: committed.get(partition).copied(),
        new_offset: *new_offset,
        end_offset: ends.get(partition).copied(),
    };
    Ok(Json(offsets.iter().map(change).collect()))
}

pub(super) async fn skip_record(
    Editor(cluster): Editor,
    user: ConsoleUser,
    State(memory): State<Arc<RecordMemory>>,
    Json(request): Json<SkipRequest>,
) -> Result<Json<groups::Skip>, ApiError> {
    let SkipRequest { group, topic, partition, offset, and_earlier, dry_run } = request;
    if offset.map_or(!dry_run, i64::is_negative) {
        return Err(ApiError::bad_request(
            "specify the offset of the record; a dry run returns it",
        ));
    }
    let described = describe_inactive(&user, &group).await?;
    selection::partitions(&cluster, Some(&topic), &[partition]).await?;
    let _permit = memory.admit(user.user.clone()).await;
    let partition = TopicPartition::new(&*topic, partition);
    let skip =
        groups::Skip::plan(&cluster, &described, &partition, offset, user.user.as_deref()).await?;
    if dry_run {
        return Ok(Json(skip));
    }
    if skip.earlier_records > 0 && !and_earlier {
        let message = format!(
            "the group resumes at offset {}, so this would also skip the records before offset {}; \
             set and_earlier to allow that",
            skip.resume_offset, skip.offset
        );
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let result = skip.apply(&cluster, &described).await;
    result.map_err(on_resource(&user, Operation::Read, ResourceType::Group, &group))?;
    Ok(Json(skip))
}

/// Describes a group, and fails if it has members.
async fn describe_inactive(user: &ConsoleUser, group: &str) -> Result<GroupDescription, ApiError> {
    let described = groups::describe(&user.cluster, group).await;
    let described =
        described.map_err(on_resource(user, Operation::Describe, ResourceType::Group, group))?;
    if described.members.is_empty() {
        return Ok(described);
    }
    let named = described.members.iter().take(NAMED_MEMBERS_MAX);
    let mut members: Vec<String> =
        named.map(|entry| format!("{} at {}", entry.client_id, entry.host)).collect();
    if described.members.len() > NAMED_MEMBERS_MAX {
        members.push(format!("{} more", described.members.len() - NAMED_MEMBERS_MAX));
    }
    let message = format!("the group has active members; stop them first: {}", members.join(", "));
    Err(ApiError::new(StatusCode::CONFLICT, message))
}

fn position(text: &str, now_ms: i64) -> Result<Position, ApiError> {
    match (text, text.strip_prefix('@')) {
        ("start", _) => Ok(Position::Start),
        ("end", _) => Ok(Position::End),
        (_, Some(time)) if number(time)? > now_ms => Err(ApiError::bad_request(
            "the time is in the future; reset to the latest offset instead",
        )),
        (_, Some(time)) => number(time).map(Position::Time),
        _ if text.starts_with(['+', '-']) => number(text).map(Position::Shift),
        _ => number(text).map(Position::Offset),
    }
}
