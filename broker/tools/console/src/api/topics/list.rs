//! The topic list and the summary of one topic.
//!
//! Names and health come from this node's metadata. The details (size, record count, rates and cleanup policy) need
//! requests to other brokers, so they are optional and are fetched only for the returned page, unless they define the order.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, Query};
use broker_admin::load::{self, TrafficRate};
use broker_admin::topics::{self, TopicHealth, TopicSummary, TopicUsage};
use broker_client::cluster::Cluster;
use node_common::sort::OrderBy as _;
use serde::{Deserialize, Serialize};

use crate::api::nodes;
use crate::api::paging::{SortOrder, sort_order};
use crate::error::ApiError;
use crate::user::ConsoleUser;

/// The page size of the topic list.
const TOPICS_MAX: usize = 100;

const SORT_ORDERS: [SortOrder<TopicRow>; 8] = [
    ("name", false, |a, b| a.summary.topic.name.cmp(&b.summary.topic.name)),
    ("partitions", false, |a, b| a.summary.topic.partitions.cmp(&b.summary.topic.partitions)),
    ("replication_factor", false, |a, b| {
        a.summary.topic.replication_factor.cmp(&b.summary.topic.replication_factor)
    }),
    // The worst topics come first.
    ("health", false, |a, b| b.summary.health.cmp(&a.summary.health)),
    ("size_bytes", true, |a, b| a.usage.size_bytes.cmp(&b.usage.size_bytes)),
    ("records", true, |a, b| a.usage.records.cmp(&b.usage.records)),
    ("cleanup_policy", true, |a, b| a.usage.cleanup_policy.cmp(&b.usage.cleanup_policy)),
    ("rate", true, |a, b| a.records_in().total_cmp(&b.records_in())),
];

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TopicListQuery {
    search: String,
    internal: bool,
    /// Lists only topics that are not healthy.
    unhealthy: bool,
    /// A sort key, with the prefix `-` for descending order. The default is `name`.
    sort: String,
    /// Requests the details. A sort key that is a detail implies it.
    details: bool,
    from: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicList {
    /// The matching topics, starting at index `from`.
    topics: Vec<TopicRow>,
    matching: usize,
    total: usize,
    /// Whether the rows have details. Without them, the health also ignores unreachable brokers that are not fenced.
    details: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicRow {
    #[serde(flatten)]
    summary: TopicSummary,
    #[serde(flatten)]
    usage: TopicUsage,
    rate: Option<TrafficRate>,
}

impl TopicRow {
    fn new(summary: TopicSummary) -> Self {
        Self { summary, usage: TopicUsage::default(), rate: None }
    }

    fn records_in(&self) -> f64 {
        self.rate.unwrap_or_default().records_in
    }
}

pub(super) async fn list(
    ConsoleUser { cluster, .. }: ConsoleUser,
    Query(query): Query<TopicListQuery>,
) -> Result<Json<TopicList>, ApiError> {
    let ((_, sorts_by_detail, compare), is_descending) = sort_order(&query.sort, &SORT_ORDERS)?;
    let details = query.details || sorts_by_detail;
    let unreachable = if details { unreachable_brokers(&cluster).await? } else { BTreeSet::new() };
    let mut summaries = topics::summaries_without(&cluster, None, &unreachable).await?;
    summaries.retain(|summary| query.internal || !summary.topic.is_internal);
    let total = summaries.len();
    let search = query.search.trim().to_lowercase();
    summaries.retain(|summary| {
        summary.topic.name.to_lowercase().contains(&search)
            && !(query.unhealthy && summary.health == TopicHealth::Healthy)
    });
    let matching = summaries.len();
    let mut rows: Vec<TopicRow> = summaries.into_iter().map(TopicRow::new).collect();
    if sorts_by_detail {
        add_details(&cluster, &mut rows).await?;
    }
    // The sort is stable, so equal rows stay in the order of their names.
    rows.order_by(|a, b| if is_descending { compare(b, a) } else { compare(a, b) });
    let mut topics: Vec<TopicRow> = rows.into_iter().skip(query.from).take(TOPICS_MAX).collect();
    if details && !sorts_by_detail {
        add_details(&cluster, &mut topics).await?;
    }
    Ok(Json(TopicList { topics, matching, total, details }))
}

pub(super) async fn summary(
    ConsoleUser { cluster, .. }: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<TopicRow>, ApiError> {
    // This reports an unknown or unauthorized topic, which the summaries would omit.
    topics::partitions(&cluster, &[&name]).await?;
    let unreachable = unreachable_brokers(&cluster).await?;
    let summaries = topics::summaries_without(&cluster, Some(&[&name]), &unreachable).await?;
    let mut rows: Vec<TopicRow> = summaries.into_iter().map(TopicRow::new).collect();
    add_details(&cluster, &mut rows).await?;
    rows.pop().map(Json).ok_or_else(|| ApiError::not_found(format!("topic {name} does not exist")))
}

async fn unreachable_brokers(cluster: &Cluster) -> Result<BTreeSet<i32>, ApiError> {
    let metadata = cluster.metadata(Some(&[])).await?;
    Ok(nodes::unreachable(cluster, &metadata).await)
}

async fn add_details(cluster: &Cluster, rows: &mut [TopicRow]) -> Result<(), ApiError> {
    let names: Vec<&str> = rows.iter().map(|row| row.summary.topic.name.as_str()).collect();
    let metadata = cluster.metadata(Some(&[])).await?;
    let (usage, rates) =
        tokio::join!(topics::usage(cluster, &names), load::topic_rates(cluster, &metadata));
    let mut usage = usage?;
    for row in rows {
        let name = &row.summary.topic.name;
        row.usage = usage.remove(name).unwrap_or_default();
        row.rate = Some(rates.get(name).copied().unwrap_or_default());
    }
    Ok(())
}
