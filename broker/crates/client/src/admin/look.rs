//! A look into a topic: a page of records from somewhere on, or before somewhere, without any group.
//!
//! What a look costs is bounded, whatever the topic holds: so many records, so many bytes read, and of large keys and
//! values only the beginning is kept. Who searches goes on where a look has ended, for as long as he likes.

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

/// More partitions are not looked into at once.
const PARTITIONS_MAX: usize = 100;

/// So many bytes are read at a time, all partitions together ...
const LOOK_BYTES: usize = 16 << 20;

/// ... but of each at least so many.
const PARTITION_BYTES_MIN: usize = 1 << 20;

/// The memory for the records of a page, all partitions together. Each partition may exceed its share by one record.
const KEPT_BYTES: usize = 8 << 20;

/// The number of partitions that are fetched at the same time for one page.
const CONCURRENT_PARTITIONS: usize = 8;

/// Offsets of a partition that a search towards the start goes through at a time.
const SEARCHED_BACK: i64 = 2_000;

/// A key, value or header, or the beginning of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub beginning: Bytes,
    /// Of the whole.
    pub size: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    /// In milliseconds since 1970.
    pub timestamp: i64,
    pub key: Option<Part>,
    pub value: Option<Part>,
    pub headers: Vec<(String, Option<Part>)>,
    /// Describes the data that a limit omitted: headers of this record, or the rest of its batch.
    pub note: Option<String>,
}

/// What somebody looks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// So many records at most.
    pub records: usize,
    /// Only those that have this somewhere in key, value or headers.
    pub text: String,
    /// Of each key, value and header so many bytes are kept ...
    pub part_bytes: usize,
    /// ... and so many of what may have been written with a schema: it is read from the beginning to the end.
    pub schema_bytes: usize,
}

/// From where, and which way. The places are offsets by partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// The oldest records from these places on.
    On(BTreeMap<i32, i64>),
    /// The youngest records before these places.
    Back(BTreeMap<i32, i64>),
    /// The youngest records behind these places; what lies between may be skipped.
    Newest(BTreeMap<i32, i64>),
}

/// What was seen, the oldest record first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub records: Vec<Record>,
    /// Where the next page towards the start ends, and where the one towards the end begins.
    pub before: BTreeMap<i32, i64>,
    pub after: BTreeMap<i32, i64>,
    /// Records that were looked at, and offsets that a look at the newest has left out.
    pub looked_at: usize,
    pub skipped: i64,
    /// Partitions that nobody leads now. `before` and `after` have their places as they were.
    pub unserved: Vec<i32>,
    /// There is nothing more this way, at the moment.
    pub is_last: bool,
}

/// Looks into the partitions of a topic for which there is a place.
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
        // What an open transaction has written comes when it is committed: the next page has to begin before it.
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
            // It had none when it was asked for these, and has one by now.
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

/// Those of these partitions that nobody leads now.
///
/// # Errors
/// One of the others is not there at all.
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

/// Which offsets of a partition are looked at. `among` so many partitions the newest records are shared out.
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
