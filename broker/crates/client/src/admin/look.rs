//! Browses a topic: reads one page of records forward or backward from given offsets, without a consumer group.
//!
//! The cost of a page is bounded in records and bytes read, and large keys and values are truncated. A search continues
//! page by page for as long as the caller wants.

mod merge;
mod partition;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::ErrorCode;
use storage::TopicPartition;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use self::partition::{Limits, Span, look_back, look_on};
use super::asking::by_leader;
use super::offsets::{self, At, not_led};
use super::topics;
use crate::cluster::{Cluster, ClusterError};

pub use self::partition::whole;

/// The maximum number of partitions per page.
const PARTITIONS_MAX: usize = 100;

/// The read budget of a page, shared by all partitions.
const LOOK_BYTES: usize = 16 << 20;

/// The minimum read budget of each partition.
const PARTITION_BYTES_MIN: usize = 1 << 20;

/// The memory for the records of a page, all partitions together. Each partition may exceed its share by one record.
const KEPT_BYTES: usize = 8 << 20;

/// The number of partitions that are fetched at the same time for one page.
const CONCURRENT_PARTITIONS: usize = 8;

/// The number of offsets per partition that a backward search scans for one page.
const SEARCHED_BACK: i64 = 2_000;

/// A key, value or header value, possibly truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub beginning: Bytes,
    /// The size in bytes before truncation.
    pub size: usize,
}

/// A record prepared for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<Part>,
    pub value: Option<Part>,
    pub headers: Vec<(String, Option<Part>)>,
    /// Describes the data that a limit omitted: headers of this record, or the rest of its batch.
    pub note: Option<String>,
}

/// The filter and size limits for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The maximum number of records.
    pub records: usize,
    /// Only records that contain this text in the key, value or headers match.
    pub text: String,
    /// The number of bytes kept of each key and value.
    pub part_bytes: usize,
    /// Schema-encoded data up to this size is kept whole, because a prefix cannot be decoded.
    pub schema_bytes: usize,
}

/// The direction of a page and the offset in each partition where it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// The oldest records at or after these offsets.
    On(BTreeMap<i32, i64>),
    /// The newest records before these offsets.
    Back(BTreeMap<i32, i64>),
    /// The newest records at or after these offsets. Records in between may be skipped.
    Newest(BTreeMap<i32, i64>),
}

/// A page of records, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub records: Vec<Record>,
    /// `before` holds the offsets for the previous page, and `after` those for the next page.
    pub before: BTreeMap<i32, i64>,
    pub after: BTreeMap<i32, i64>,
    /// The number of records scanned. `skipped` counts the offsets that [`Cursor::Newest`] jumped over.
    pub looked_at: usize,
    pub skipped: i64,
    /// Partitions without a leader. Their offsets in `before` and `after` are unchanged.
    pub unserved: Vec<i32>,
    /// There are currently no more records in this direction.
    pub is_last: bool,
}

/// Reads a page from the partitions in the cursor.
///
/// # Errors
/// The cursor has too many partitions or an unknown one, or a fetch fails.
pub async fn page(
    cluster: &Cluster,
    topic: &str,
    way: &Way,
    wanted: &Wanted,
) -> Result<Page, ClusterError> {
    let (Way::On(places) | Way::Back(places) | Way::Newest(places)) = way;
    if places.len() > PARTITIONS_MAX {
        let message = format!("{topic} has {} partitions; choose one of them", places.len());
        return Err(ClusterError::Refused {
            code: ErrorCode::InvalidRequest,
            message: Some(message),
        });
    }
    cluster.persist(|| page_once(cluster, topic, way, wanted)).await
}

async fn page_once(
    cluster: &Cluster,
    topic: &str,
    way: &Way,
    wanted: &Wanted,
) -> Result<Page, ClusterError> {
    let (Way::On(places) | Way::Back(places) | Way::Newest(places)) = way;
    let partitions: Vec<_> = places.keys().map(|one| TopicPartition::new(topic, *one)).collect();
    let (starts, ends, leaders) = tokio::try_join!(
        offsets::find(cluster, &partitions, At::Start),
        // Records of an open transaction become visible on commit, so the next page must start before them.
        offsets::find(cluster, &partitions, At::CommittedEnd),
        by_leader(cluster, &partitions),
    )?;
    let unserved = unserved(cluster, topic, &partitions, &leaders).await?;
    let read_bytes = (LOOK_BYTES / places.len().max(1)).max(PARTITION_BYTES_MIN);
    let kept_bytes = KEPT_BYTES / places.len().max(1);
    let limits = Limits { read_bytes, kept_bytes };
    let wanted = &Wanted { schema_bytes: wanted.schema_bytes.min(kept_bytes), ..wanted.clone() };
    let fetches = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
    let mut skipped = 0;
    let mut looks = JoinSet::new();
    for (leader, partition) in
        leaders.into_iter().flat_map(|(leader, led)| led.into_iter().map(move |one| (leader, one)))
    {
        let (Some(start), Some(end)) = (starts.get(&partition), ends.get(&partition)) else {
            // The partition had no leader during ListOffsets and has gained one since.
            return Err(not_led(&partition));
        };
        let there = Span { from: *start, to: *end };
        let place = places.get(&partition.partition).copied().unwrap_or_default();
        let place = place.max(there.from).min(there.to);
        let span = span(way, place, there, wanted, places.len());
        if let Way::Newest(_) = way {
            skipped += span.from - place;
        }
        let is_back = matches!(way, Way::Back(_));
        let (cluster, wanted, fetches) = (cluster.clone(), wanted.clone(), fetches.clone());
        looks.spawn(async move {
            let _permit = fetches.acquire().await;
            let broker = cluster.broker(leader).await?;
            let mut seen = if is_back {
                look_back(&broker, &partition, span, &wanted, limits).await?
            } else {
                look_on(&broker, &partition, span, &wanted, limits).await?
            };
            seen.is_last |=
                if is_back { seen.span.from <= there.from } else { seen.span.to >= there.to };
            Ok::<_, ClusterError>(seen)
        });
    }
    let seen = looks.join_all().await.into_iter().collect::<Result<Vec<_>, ClusterError>>()?;
    let mut page = match way {
        Way::Back(_) => merge::youngest(seen, wanted.records),
        Way::On(_) | Way::Newest(_) => merge::oldest(seen, wanted.records),
    };
    for (partition, place) in places.iter().filter(|(partition, _)| unserved.contains(partition)) {
        page.before.insert(*partition, *place);
        page.after.insert(*partition, *place);
    }
    Ok(Page { skipped, unserved, ..page })
}

/// Returns the partitions that have no leader.
///
/// # Errors
/// `UnknownTopicOrPartition` if a partition does not exist.
async fn unserved(
    cluster: &Cluster,
    topic: &str,
    partitions: &[TopicPartition],
    leaders: &BTreeMap<i32, Vec<TopicPartition>>,
) -> Result<Vec<i32>, ClusterError> {
    let is_led = |one: &&TopicPartition| leaders.values().flatten().any(|led| led == *one);
    let orphans: Vec<_> = partitions.iter().filter(|one| !is_led(one)).collect();
    if orphans.is_empty() {
        return Ok(Vec::new());
    }
    let there = topics::partitions(cluster, &[topic]).await?;
    if let Some(unknown) = orphans.iter().find(|one| !there.contains(one)) {
        return Err(ClusterError::Refused {
            code: ErrorCode::UnknownTopicOrPartition,
            message: Some(format!("partition {unknown} does not exist")),
        });
    }
    Ok(orphans.iter().map(|one| one.partition).collect())
}

/// Returns the offset range to scan in a partition. The newest records are split evenly across all partitions.
fn span(way: &Way, place: i64, there: Span, wanted: &Wanted, among: usize) -> Span {
    let records = i64::try_from(wanted.records).unwrap_or(i64::MAX);
    match way {
        Way::On(_) => Span { from: place, to: there.to },
        Way::Back(_) => {
            let back = if wanted.text.is_empty() { records } else { records.max(SEARCHED_BACK) };
            Span { from: place.saturating_sub(back).max(there.from), to: place }
        }
        Way::Newest(_) => {
            let share = (records / i64::try_from(among).unwrap_or(i64::MAX)).max(1);
            Span { from: place.max(there.to.saturating_sub(share)), to: there.to }
        }
    }
}
