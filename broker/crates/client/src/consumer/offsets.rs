//! Resolves positions such as earliest, latest or a timestamp to offsets.

use std::collections::{BTreeMap, HashMap};

use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use storage::TopicPartition;

use crate::cluster::{Cluster, ClusterError};
use crate::list_offsets;
use crate::list_offsets::Isolation;
use crate::list_offsets::OffsetQueries;
use crate::topic::Topic;

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekPosition {
    /// The log start offset.
    Start,
    /// The offset after the last readable record.
    End,
    /// This many offsets before the end. Compaction and transaction markers can make the number of records smaller.
    Last(u64),
    /// This offset, limited to the end.
    Offset(i64),
    /// The first record at or after this timestamp in ms, or the end if there is no such record.
    Time(i64),
}

/// Resolves each partition's position to an offset.
///
/// # Errors
/// A partition has no leader, or a ListOffsets request failed.
pub async fn find(
    cluster: &Cluster,
    topic: &Topic,
    positions: &[(i32, SeekPosition)],
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, ClusterError> {
    let needs_start =
        |position: &SeekPosition| matches!(position, SeekPosition::Start | SeekPosition::Last(_));
    let needs_end = |position: &SeekPosition| !matches!(position, SeekPosition::Start);
    let select = |needs: &dyn Fn(&SeekPosition) -> bool, time: i64| -> Vec<(i32, i64)> {
        positions
            .iter()
            .filter(|(_, position)| needs(position))
            .map(|(id, _)| (*id, time))
            .collect()
    };
    let times = positions.iter().filter_map(|(id, position)| match position {
        SeekPosition::Time(time) => Some((*id, *time)),
        _ => None,
    });
    let times = list(cluster, topic, times.collect(), isolation).await?;
    let starts = list(cluster, topic, select(&needs_start, EARLIEST), isolation).await?;
    let ends = list(cluster, topic, select(&needs_end, LATEST), isolation).await?;
    let lookup = |offsets: &HashMap<i32, i64>, id: i32| offsets.get(&id).copied().unwrap_or(0);
    let offset = |(id, position): &(i32, SeekPosition)| {
        let offset = match position {
            SeekPosition::Start => lookup(&starts, *id),
            SeekPosition::End => lookup(&ends, *id),
            SeekPosition::Last(count) => {
                let back = lookup(&ends, *id).saturating_sub_unsigned(*count);
                back.max(lookup(&starts, *id))
            }
            SeekPosition::Offset(offset) => lookup(&ends, *id).min(*offset),
            SeekPosition::Time(_) => match lookup(&times, *id) {
                // All records are older than the timestamp.
                none if none < 0 => lookup(&ends, *id),
                offset => offset,
            },
        };
        (*id, offset)
    };
    Ok(positions.iter().map(offset).collect())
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
    Ok(found.into_iter().map(|(key, offset)| (key.partition, offset)).collect())
}
