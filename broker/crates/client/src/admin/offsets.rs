//! Resolves offsets with ListOffsets and deletes records with DeleteRecords.

use std::collections::BTreeMap;

use protocol_codec::codes::place::{EARLIEST, LATEST};
use protocol_codec::messages::delete_records;
use protocol_codec::{ErrorCode, StrBytes};
use storage::TopicPartition;

use super::asking::{by_leader, by_topic};
use crate::cluster::{Cluster, ClusterError, check};
use crate::list_offsets::Isolation;
use crate::list_offsets::list;

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// A symbolic offset that ListOffsets resolves for each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// The log start offset.
    Start,
    /// The high watermark.
    End,
    /// The last stable offset.
    CommittedEnd,
    /// The first record at or after this time (milliseconds since the Unix epoch), or the end if there is none.
    Time(i64),
}

/// A target position in a partition, as given by the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    At(At),
    Offset(i64),
    /// A number of records relative to the current offset. Negative values move backward.
    Shift(i64),
}

/// Resolves `spec` for each partition. Leaderless and unknown partitions are omitted.
///
/// # Errors
/// A Metadata or ListOffsets request fails.
pub async fn find(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    at: At,
) -> Result<Offsets, ClusterError> {
    let mut found = cluster.persist(|| find_now(cluster, partitions, at)).await?;
    let is_older =
        |(partition, offset): (&TopicPartition, &i64)| (*offset < 0).then(|| partition.clone());
    let older: Vec<TopicPartition> = found.iter().filter_map(is_older).collect();
    if !older.is_empty() {
        found.extend(cluster.persist(|| find_now(cluster, &older, At::End)).await?);
    }
    Ok(found)
}

/// Makes one attempt. The offset is -1 if all records are older than the given time.
pub(super) async fn find_now(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    at: At,
) -> Result<Offsets, ClusterError> {
    let (time, isolation) = match at {
        At::Start => (EARLIEST, Isolation::ReadUncommitted),
        At::End => (LATEST, Isolation::ReadUncommitted),
        At::CommittedEnd => (LATEST, Isolation::ReadCommitted),
        At::Time(time) => (time.max(0), Isolation::ReadUncommitted),
    };
    let leaders = by_leader(cluster, partitions).await?.into_iter();
    let timed = |led: Vec<TopicPartition>| led.into_iter().map(|one| (one, time)).collect();
    let asked = leaders.map(|(leader, led)| (leader, timed(led))).collect();
    list(cluster, &asked, isolation).await
}

impl Position {
    /// Resolves this position in each partition, clamped to the partition's start and end offsets. A shift is relative
    /// to `current`, or to the start offset if the partition is not in `current`.
    ///
    /// # Errors
    /// A partition has no leader, or an absolute offset is past the end, which is probably a mistake.
    pub async fn find(
        self,
        cluster: &Cluster,
        partitions: &[TopicPartition],
        current: &Offsets,
    ) -> Result<Offsets, ClusterError> {
        let (starts, ends) = tokio::try_join!(
            find(cluster, partitions, At::Start),
            find(cluster, partitions, At::End),
        )?;
        if let Some(orphan) = partitions.iter().find(|one| !ends.contains_key(one)) {
            return Err(not_led(orphan));
        }
        let wanted = match self {
            Self::At(At::Start) => starts.clone(),
            Self::At(At::End) => ends.clone(),
            Self::At(time) => find(cluster, partitions, time).await?,
            Self::Offset(offset) => {
                if let Some(why) = beyond(offset, &ends) {
                    let code = ErrorCode::OffsetOutOfRange;
                    return Err(ClusterError::Refused { code, message: Some(why) });
                }
                ends.keys().map(|one| (one.clone(), offset)).collect()
            }
            Self::Shift(records) => {
                let shifted = |(one, start): (&TopicPartition, &i64)| {
                    let from = current.get(one).unwrap_or(start);
                    (one.clone(), from.saturating_add(records))
                };
                starts.iter().map(shifted).collect()
            }
        };
        let within = |(one, offset): (TopicPartition, i64)| {
            let (start, end) = (starts.get(&one).copied()?, ends.get(&one).copied()?);
            Some((one, offset.min(end).max(start)))
        };
        Ok(wanted.into_iter().filter_map(within).collect())
    }
}

/// Returns an error message if `offset` is past the end of any partition.
fn beyond(offset: i64, ends: &Offsets) -> Option<String> {
    let (partition, end) = ends.iter().find(|(_, end)| **end < offset)?;
    Some(format!(
        "offset {offset} is past the end of {partition} (end offset {end}); use end to select the end offset"
    ))
}

/// Returns the error for a partition without a leader.
pub(super) fn not_led(partition: &TopicPartition) -> ClusterError {
    let message = Some(format!("{partition}: the partition has no leader"));
    ClusterError::Refused { code: ErrorCode::LeaderNotAvailable, message }
}

/// Deletes all records before these offsets and returns the new log start offsets.
///
/// # Errors
/// The error of the first partition that failed. Others may have been trimmed. Retrying is safe.
pub async fn trim(cluster: &Cluster, before: &Offsets) -> Result<Offsets, ClusterError> {
    cluster.persist(|| trim_once(cluster, before)).await
}

async fn trim_once(cluster: &Cluster, before: &Offsets) -> Result<Offsets, ClusterError> {
    let partitions: Vec<TopicPartition> = before.keys().cloned().collect();
    let leaders = by_leader(cluster, &partitions).await?;
    let led = |partition: &TopicPartition| leaders.values().flatten().any(|one| one == partition);
    if let Some(orphan) = partitions.iter().find(|partition| !led(partition)) {
        return Err(not_led(orphan));
    }
    let request = |(leader, led): (&i32, &Vec<TopicPartition>)| (*leader, delete(led, before));
    let requests = leaders.iter().map(request).collect();
    let mut starts = Offsets::new();
    for answer in cluster.ask_each(requests).await.into_values() {
        for topic in answer?.topics {
            for one in topic.partitions {
                let partition = TopicPartition::new(&*topic.name, one.partition_index);
                check(one.error_code, None).map_err(|error| error.about(&partition))?;
                starts.insert(partition, one.low_watermark);
            }
        }
    }
    Ok(starts)
}

fn delete(partitions: &[TopicPartition], before: &Offsets) -> delete_records::Request {
    let topic = |(name, partitions): (&str, Vec<i32>)| delete_records::DeleteRecordsTopic {
        name: StrBytes::from(name),
        partitions: partitions
            .into_iter()
            .filter_map(|partition_index| {
                let offset = *before.get(&TopicPartition::new(name, partition_index))?;
                Some(delete_records::DeleteRecordsPartition { partition_index, offset })
            })
            .collect(),
    };
    let topics = by_topic(partitions).into_iter().map(topic).collect();
    delete_records::Request { topics, timeout_ms: super::TIMEOUT_MS }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_that_has_not_been_is_none() {
        let ends = [(0, 19), (1, 7)].map(|(id, end)| (TopicPartition::new("letters", id), end));
        let beyond = |offset| beyond(offset, &Offsets::from(ends.clone()));
        assert_eq!(beyond(7), None);
        assert!(
            beyond(8).unwrap().starts_with("offset 8 is past the end of letters-1 (end offset 7)")
        );
        assert!(
            beyond(170)
                .unwrap()
                .starts_with("offset 170 is past the end of letters-0 (end offset 19)")
        );
    }
}
