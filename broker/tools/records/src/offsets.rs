//! Resolves offsets with ListOffsets and deletes records with DeleteRecords.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, check};
use broker_client::list_offsets::{Isolation, list};
use node_common::sort::CollectBTree as _;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::messages::delete_records;
use protocol_codec::{ErrorCode, StrBytes, TopicPartition};

use broker_client::grouping::{by_leader, by_topic};

/// Below the timeout of the connection, so that the leader responds even if a replica does not.
const TRIM_TIMEOUT_MS: i32 = 10_000;

const UNCONFIRMED_TRIM: &str = "not all replicas have confirmed the deletion: start the offline brokers and repeat the \
                                command, or the records can reappear";

/// The response does not tell the causes apart. This suggests no other `cleanup.policy`, which could delete records.
const FORBIDDEN_TRIM: &str = "only a writable topic whose cleanup.policy includes delete can be trimmed, and not while a \
                              mirror transfers its records: see barnabas topic describe and barnabas mirror list";

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// A symbolic offset that ListOffsets resolves for each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Start,
    /// The high watermark.
    End,
    /// The last stable offset.
    CommittedEnd,
    /// The first record at or after this time (milliseconds since the Unix epoch), or the end if there is none.
    Time(i64),
}

/// Resolves `spec` for each partition. Leaderless and unknown partitions are omitted.
///
/// # Errors
/// A Metadata or ListOffsets request fails.
pub fn find<'a>(
    cluster: &'a Cluster,
    partitions: &'a [TopicPartition],
    spec: OffsetSpec,
) -> ClusterFuture<'a, Offsets> {
    Box::pin(async move {
        let mut found = cluster.retry(|| find_once(cluster, partitions, spec)).await?;
        let is_older =
            |(partition, offset): (&TopicPartition, &i64)| (*offset < 0).then(|| partition.clone());
        let older: Vec<TopicPartition> = found.iter().filter_map(is_older).collect();
        if !older.is_empty() {
            found.extend(cluster.retry(|| find_once(cluster, &older, OffsetSpec::End)).await?);
        }
        Ok(found)
    })
}

/// Makes one attempt. The offset is -1 if all records are older than the given time.
pub async fn find_once(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets, ClusterError> {
    let (time, isolation) = match spec {
        OffsetSpec::Start => (EARLIEST, Isolation::ReadUncommitted),
        OffsetSpec::End => (LATEST, Isolation::ReadUncommitted),
        OffsetSpec::CommittedEnd => (LATEST, Isolation::ReadCommitted),
        OffsetSpec::Time(time) => (time.max(0), Isolation::ReadUncommitted),
    };
    list_at(cluster, partitions, time, isolation).await
}

/// Makes one attempt with the `timestamp` field of ListOffsets, whose negative values are symbolic. The offset is -1 if
/// there is none. Leaderless and unknown partitions are omitted.
///
/// # Errors
/// A Metadata or ListOffsets request fails.
pub async fn list_at(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    time: i64,
    isolation: Isolation,
) -> Result<Offsets, ClusterError> {
    let leaders = by_leader(cluster, partitions).await?.into_iter();
    let timed = |led: Vec<TopicPartition>| led.into_iter().map(|entry| (entry, time)).collect();
    let targets = leaders.map(|(leader, led)| (leader, timed(led))).collect_btree();
    list(cluster, &targets, isolation).await
}

/// A position in a partition, as given by the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The log start offset.
    Start,
    /// The offset after the last readable record.
    End,
    /// The first record at or after this time (milliseconds since the Unix epoch), or the end if there is none.
    Time(i64),
    Offset(i64),
    /// A number of offsets relative to the current offset, or to the end for a new consumer. Negative values move
    /// backward. Compaction and transaction markers can make the number of records smaller.
    Shift(i64),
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
            find(cluster, partitions, OffsetSpec::Start),
            find(cluster, partitions, OffsetSpec::End),
        )?;
        if let Some(leaderless) = partitions.iter().find(|entry| !ends.contains_key(entry)) {
            return Err(no_leader_error(leaderless));
        }
        let targets = match self {
            Self::Start => starts.clone(),
            Self::End => ends.clone(),
            Self::Time(time) => find(cluster, partitions, OffsetSpec::Time(time)).await?,
            Self::Offset(offset) => {
                if let Some(reason) = past_end_message(offset, &ends) {
                    let code = ErrorCode::OffsetOutOfRange;
                    return Err(ClusterError::Rejected { code, message: Some(reason) });
                }
                ends.keys().map(|entry| (entry.clone(), offset)).collect_btree()
            }
            Self::Shift(records) => {
                let shifted = |(entry, start): (&TopicPartition, &i64)| {
                    let from = current.get(entry).unwrap_or(start);
                    (entry.clone(), from.saturating_add(records))
                };
                starts.iter().map(shifted).collect_btree()
            }
        };
        let within = |(entry, offset): (TopicPartition, i64)| {
            let start = starts.get(&entry).copied()?;
            let end = ends.get(&entry).copied()?;
            Some((entry, offset.min(end).max(start)))
        };
        Ok(targets.into_iter().filter_map(within).collect_btree())
    }
}

/// Returns an error message if `offset` is past the end of any partition.
fn past_end_message(offset: i64, ends: &Offsets) -> Option<String> {
    let (partition, end) = ends.iter().find(|(_, end)| **end < offset)?;
    Some(format!(
        "offset {offset} is past the end of {partition} (end offset {end}); choose a lower offset, or \
         select only partitions that have reached it"
    ))
}

/// Returns the error for a partition without a leader.
pub fn no_leader_error(partition: &TopicPartition) -> ClusterError {
    let message = Some(format!("{partition}: the partition has no leader"));
    ClusterError::Rejected { code: ErrorCode::LeaderNotAvailable, message }
}

/// Deletes all records before these offsets and returns the new log start offsets.
///
/// # Errors
/// The error of the first partition that failed. Others may have been trimmed. Retrying is safe.
pub async fn trim(cluster: &Cluster, before: &Offsets) -> Result<Offsets, ClusterError> {
    cluster.retry(|| trim_once(cluster, before)).await
}

async fn trim_once(cluster: &Cluster, before: &Offsets) -> Result<Offsets, ClusterError> {
    let partitions: Vec<TopicPartition> = before.keys().cloned().collect();
    let leaders = by_leader(cluster, &partitions).await?;
    let led =
        |partition: &TopicPartition| leaders.values().flatten().any(|entry| entry == partition);
    if let Some(leaderless) = partitions.iter().find(|partition| !led(partition)) {
        return Err(no_leader_error(leaderless));
    }
    let request = |(leader, led): (&i32, &Vec<TopicPartition>)| (*leader, delete(led, before));
    let requests = leaders.iter().map(request).collect();
    let mut starts = Offsets::new();
    for (_, response) in cluster.send_to_each(requests).await {
        for topic in response?.topics {
            for entry in topic.partitions {
                let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                let message = match entry.error_code {
                    code if code == ErrorCode::RequestTimedOut.code() => Some(UNCONFIRMED_TRIM),
                    code if code == ErrorCode::PolicyViolation.code() => Some(FORBIDDEN_TRIM),
                    _ => None,
                };
                check(entry.error_code, message).map_err(|error| error.with_context(&partition))?;
                starts.insert(partition, entry.low_watermark);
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
    delete_records::Request { topics, timeout_ms: TRIM_TIMEOUT_MS }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_offset_past_the_end() {
        let ends = [(0, 19), (1, 7)].map(|(id, end)| (TopicPartition::new("letters", id), end));
        let beyond = |offset| past_end_message(offset, &Offsets::from(ends.clone()));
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
