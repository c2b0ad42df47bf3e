//! Resolves positions such as earliest, latest or a timestamp to offsets.

use std::collections::{BTreeMap, HashMap};

use protocol_codec::codes::place::{EARLIEST, LATEST};
use storage::TopicPartition;

use crate::cluster::{Cluster, ClusterError};
use crate::list_offsets;
use crate::list_offsets::Asked;
use crate::list_offsets::Isolation;
use crate::topic::Topic;

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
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
    places: &[(i32, Place)],
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, ClusterError> {
    let needs_start = |place: &Place| matches!(place, Place::Start | Place::Last(_));
    let needs_end = |place: &Place| !matches!(place, Place::Start);
    let which = |needs: &dyn Fn(&Place) -> bool, time: i64| -> Vec<(i32, i64)> {
        places.iter().filter(|(_, place)| needs(place)).map(|(id, _)| (*id, time)).collect()
    };
    let times = places.iter().filter_map(|(id, place)| match place {
        Place::Time(time) => Some((*id, *time)),
        _ => None,
    });
    let times = list(cluster, topic, times.collect(), isolation).await?;
    let starts = list(cluster, topic, which(&needs_start, EARLIEST), isolation).await?;
    let ends = list(cluster, topic, which(&needs_end, LATEST), isolation).await?;
    let known = |of: &HashMap<i32, i64>, id: i32| of.get(&id).copied().unwrap_or(0);
    let offset = |(id, place): &(i32, Place)| {
        let offset = match place {
            Place::Start => known(&starts, *id),
            Place::End => known(&ends, *id),
            Place::Last(count) => {
                let back = known(&ends, *id).saturating_sub_unsigned(*count);
                back.max(known(&starts, *id))
            }
            Place::Offset(offset) => known(&ends, *id).min(*offset),
            Place::Time(_) => match known(&times, *id) {
                // All records are older than the timestamp.
                none if none < 0 => known(&ends, *id),
                offset => offset,
            },
        };
        (*id, offset)
    };
    Ok(places.iter().map(offset).collect())
}

/// Sends ListOffsets for timestamps or the special values `EARLIEST` and `LATEST`.
async fn list(
    cluster: &Cluster,
    topic: &Topic,
    wanted: Vec<(i32, i64)>,
    isolation: Isolation,
) -> Result<HashMap<i32, i64>, ClusterError> {
    let mut asked = Asked::new();
    for (number, time) in wanted {
        let partition = TopicPartition::new(&*topic.name, number);
        asked.entry(topic.leader(number)?).or_default().push((partition, time));
    }
    let found = list_offsets::list(cluster, &asked, isolation).await?;
    Ok(found.into_iter().map(|(one, offset)| (one.partition, offset)).collect())
}
