//! Where partitions begin and end, which offset a time stands for, and forgetting what comes before one.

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

/// A place that every partition has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// The first record that is still there.
    Start,
    /// Behind the last one that consumers see.
    End,
    /// The same for those who see committed records only: before the first transaction that is open.
    CommittedEnd,
    /// The first record that is as young as this, in milliseconds since 1970, or the end.
    Time(i64),
}

/// Where somebody wants to be in partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    At(At),
    Offset(i64),
    /// Records on from where one is, or back if it is negative.
    Shift(i64),
}

/// The offsets of a place. Partitions that nobody leads now, or that are not there, are missing.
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

/// One attempt. A time that no record is as young as has the offset -1.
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
    /// The offset that is meant in each partition. What was deleted begins at its start, and who goes on from where he
    /// is gets no further than the end. `current` is where one is; partitions without that shift from their start.
    ///
    /// # Errors
    /// An offset is none that there has been: whoever says it has mistyped it, or means another partition.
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

/// Why an offset is none of these partitions, which end here.
fn beyond(offset: i64, ends: &Offsets) -> Option<String> {
    let (partition, end) = ends.iter().find(|(_, end)| **end < offset)?;
    Some(format!(
        "offset {offset} is past the end of {partition} (end offset {end}); use end to select the end offset"
    ))
}

/// Nobody leads a partition, so it neither takes nor gives anything.
pub(super) fn not_led(partition: &TopicPartition) -> ClusterError {
    let message = Some(format!("{partition}: the partition has no leader"));
    ClusterError::Refused { code: ErrorCode::LeaderNotAvailable, message }
}

/// Deletes all records before these offsets, and returns where the partitions begin now.
///
/// # Errors
/// The first partition where it failed. Others may have been trimmed; to do it again does no harm.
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
