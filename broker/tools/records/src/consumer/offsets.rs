//! Resolves positions such as earliest, latest or a timestamp to offsets.

use std::collections::{BTreeMap, HashMap};

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use broker_client::topic::Topic;
use node_common::sort::CollectBTree as _;
use protocol_codec::TopicPartition;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};

use crate::offsets::Position;

/// Resolves each partition's position to an offset, which is at most the end offset.
///
/// # Errors
/// A partition has no leader, or a ListOffsets request failed.
pub async fn find(
    cluster: &Cluster,
    topic: &Topic,
    positions: &[(i32, Position)],
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, ClusterError> {
    let needs_start =
        |position: &Position| matches!(position, Position::Start | Position::Shift(_));
    let needs_end = |position: &Position| !matches!(position, Position::Start);
    let select = |needs: &dyn Fn(&Position) -> bool, time: i64| -> Vec<(i32, i64)> {
        positions
            .iter()
            .filter(|(_, position)| needs(position))
            .map(|(id, _)| (*id, time))
            .collect()
    };
    let times = positions.iter().filter_map(|(id, position)| match position {
        Position::Time(time) => Some((*id, *time)),
        _ => None,
    });
    let times = list(cluster, topic, times.collect(), isolation).await?;
    let starts = list(cluster, topic, select(&needs_start, EARLIEST), isolation).await?;
    let ends = list(cluster, topic, select(&needs_end, LATEST), isolation).await?;
    let lookup = |offsets: &HashMap<i32, i64>, id: i32| offsets.get(&id).copied().unwrap_or(0);
    let offset = |(id, position): &(i32, Position)| {
        let offset = match position {
            Position::Start => lookup(&starts, *id),
            Position::End => lookup(&ends, *id),
            Position::Shift(count) => {
                lookup(&ends, *id).saturating_add((*count).min(0)).max(lookup(&starts, *id))
            }
            Position::Offset(offset) => lookup(&ends, *id).min(*offset),
            Position::Time(_) => match lookup(&times, *id) {
                // All records are older than the timestamp.
                none if none < 0 => lookup(&ends, *id),
                offset => offset,
            },
        };
        (*id, offset)
    };
    Ok(positions.iter().map(offset).collect_btree())
}

/// Sends ListOffsets for timestamps or the special values `EARLIEST` and `LATEST`.
async fn list(
    cluster: &Cluster,
    topic: &Topic,
    wanted: Vec<(i32, i64)>,
    isolation: Isolation,
) -> Result<HashMap<i32, i64>, ClusterError> {
    let mut queries = OffsetQueries::new();
    for (number, time) in wanted {
        let partition = TopicPartition::new(&*topic.name, number);
        queries.entry(topic.leader(number)?).or_default().push((partition, time));
    }
    let found = list_offsets::list(cluster, &queries, isolation).await?;
    Ok(found.into_iter().map(|(key, offset)| (key.partition, offset)).collect_btree())
}
