//! Follows the source's `__consumer_offsets`, to find the groups that commit without members and without progress.
//!
//! An `assign()` consumer of a promoted topic gets no more records, and commits the same offset again and again. OffsetFetch
//! returns no time, so only this log reveals it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::fetch;
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use broker_client::topic::Topic;
use broker_coordinator::runtime::partition_for;
use bytes::Bytes;
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::codes::offset_spec::LATEST;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::records::compression::decompress;
use protocol_codec::records::{Batch, RecordIter, RecordView, split_batches};
use protocol_codec::{ErrorCode, TopicPartition};
use tokio::time::{Instant, timeout};

/// A round skips the rest of a busier partition. A consumer that keeps committing appears in a later round.
const PARTITION_BYTES_MAX: i32 = 256 << 10;

/// Enough for the 50 partitions that the topic has by default.
const RESPONSE_BYTES_MAX: i32 = 16 << 20;

const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;

/// The key of a committed offset begins with this type.
const OFFSET_RECORD_TYPE: i16 = 1;

/// Limits the delay for the sync of the offsets.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after the source has denied access, which it logs each time.
const DENIED_BACKOFF: Duration = Duration::from_secs(60);

/// The position of a mirror in the source's log of commits.
#[derive(Debug, Default)]
pub(super) struct CommitLog {
    /// The next offset of each partition that has a watched group.
    positions: BTreeMap<i32, i64>,
    /// The last time at which the source denied access.
    denied_at: Option<Instant>,
}

impl CommitLog {
    /// Returns those of `groups` that have committed since the previous call. It misses commits while the log is unreadable.
    pub(super) async fn poll(
        &mut self,
        mirror: &str,
        source: &Cluster,
        groups: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        let previous = std::mem::take(&mut self.positions);
        let mut found = BTreeSet::new();
        if groups.is_empty() || self.denied_at.is_some_and(|at| at.elapsed() < DENIED_BACKOFF) {
            return found;
        }
        match timeout(TIMEOUT, self.read(source, groups, &previous, &mut found)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                if self.denied_at.replace(Instant::now()).is_none() {
                    tracing::warn!(
                        mirror,
                        "Consumers that use assign() and make no progress on the source are not reported as left \
                         behind. Grant the mirror's user Read on the topic {OFFSETS_TOPIC}"
                    );
                }
            }
            result => tracing::debug!(mirror, ?result, "Failed to read the source's commits"),
        }
        found.retain(|group| groups.contains(group));
        found
    }

    /// Adds the groups with a commit after the `previous` positions to `found`. Other partitions begin at their end.
    async fn read(
        &mut self,
        source: &Cluster,
        groups: &BTreeSet<String>,
        previous: &BTreeMap<i32, i64>,
        found: &mut BTreeSet<String>,
    ) -> Result<(), ClusterError> {
        let topic = Topic::find(source, OFFSETS_TOPIC).await?;
        let Ok(count @ 1..) = i32::try_from(topic.leaders.len()) else { return Ok(()) };
        let watched: BTreeSet<i32> = groups.iter().map(|it| partition_for(it, count)).collect();
        let mut queries = OffsetQueries::new();
        let mut fetches: BTreeMap<i32, Vec<(i32, i64)>> = BTreeMap::new();
        for partition in watched {
            let Ok(leader) = topic.leader(partition) else { continue };
            if let Some(&fetch_offset) = previous.get(&partition) {
                fetches.entry(leader).or_default().push((partition, fetch_offset));
            } else {
                let id = TopicPartition::new(OFFSETS_TOPIC, partition);
                queries.entry(leader).or_default().push((id, LATEST));
            }
        }
        for (leader, partitions) in fetches {
            let mut request = fetch::request(OFFSETS_TOPIC, &partitions, PARTITION_BYTES_MAX);
            request.max_bytes = RESPONSE_BYTES_MAX;
            let response = source.send_up_to(fetch::VERSION_MAX, SendTo::Broker(leader), &request);
            for data in fetch::partitions(response.await?)? {
                self.positions.insert(data.partition_index, data.high_watermark);
                let records = data.records.as_ref().and_then(|it| it.in_memory().cloned());
                for batch in split_batches(records.unwrap_or_default()).map_while(Result::ok) {
                    found.extend(committers(&batch).unwrap_or_default());
                }
            }
        }
        for (id, end) in list_offsets::list(source, &queries, Isolation::ReadUncommitted).await? {
            self.positions.insert(id.partition, end);
        }
        Ok(())
    }
}

/// Returns the groups for which a batch has a commit of a client, or `None` if it is unreadable.
fn committers(batch: &Batch) -> Option<Vec<String>> {
    let header = batch.header();
    let compression = header.attributes.compression().ok()?;
    let payload = decompress(compression, &batch.payload(), DECOMPRESSED_BYTES_MAX).ok()?;
    let records = RecordIter::new(&payload, header.records_count).map_while(Result::ok);
    Some(records.filter_map(|record| committer(&record)).collect())
}

fn committer(record: &RecordView<'_>) -> Option<String> {
    let Key::OffsetCommit(key) = Key::decode(Bytes::copy_from_slice(record.key?)).ok()? else {
        return None;
    };
    match Value::decode(OFFSET_RECORD_TYPE, Bytes::copy_from_slice(record.value?)).ok()? {
        // A source that is a mirror itself rewrites its copies.
        Value::OffsetCommit(value) if !value.barnabas_copied => Some(key.group.to_string()),
        _ => None,
    }
}
