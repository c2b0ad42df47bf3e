//! Copies the records that one cluster has received after a cutover to the other. See docs/internals/mirroring.md.
//!
//! The progress is in the copied records, whose producer ID identifies them. An interrupted transfer can therefore be
//! repeated from any machine. Every request is retried, so each one must also be safe after a lost response.

mod limits;
mod positions;
mod reader;
mod repair;
mod returning;
mod survey;

use std::time::Duration;

use broker_client::access::allows;
use broker_client::cluster::{Cluster, ClusterError};
use broker_client::json_api::mirror::transfer::{
    Direction, TopicStep, TransferPartition, TransferStep, TransferTopic,
};
use broker_client::json_api::mirror::{MirrorRequest, Selection};
use broker_client::topic::Topic;
use broker_security::Operation;
use protocol_codec::{ErrorCode, TopicPartition, Uuid};

pub use self::positions::GroupMove;
use self::reader::Log;
pub use self::repair::{PartitionRepair, RepairPlan};
pub use self::returning::ReturnPlan;
pub use self::survey::PartitionReturn;
use super::submit;
use broker_records::consumer::ConsumeError;
use broker_records::offsets::{OffsetSpec, Offsets};
use broker_records::producer::ProduceError;

/// The steps per request, which keeps it below the size limit of the Mirror API.
const STEPS_PER_REQUEST: usize = 500;

/// The reason why a transfer has stopped.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The transfer would lose or repeat records.
    #[error("{0}")]
    Refused(String),
    /// The copies of an earlier return do not match the records of this cluster from the source's `offset` on.
    #[error(
        "partition {partition} has removed records since an earlier return, so offset {offset} of the source no longer \
         matches and the copy cannot continue; omit the topic with --exclude, and then keep it in this cluster, fail it \
         back to a Barnabas source, or copy it to a new topic with another tool"
    )]
    Mismatch { partition: TopicPartition, offset: i64 },
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("a request to the source cluster failed: {0}")]
    Source(ClusterError),
    #[error("cannot read the records: {0}")]
    Consume(#[from] ConsumeError),
    #[error("cannot write the records of topic {0}: {1}")]
    Produce(String, ProduceError),
}

/// A mirror and the connections to both of its clusters.
#[derive(Debug)]
pub struct Transfer<'a> {
    mirror: &'a str,
    local: Cluster,
    source: Cluster,
    timeout: Duration,
}

/// A topic in both clusters.
#[derive(Debug)]
struct Pair {
    topic: TransferTopic,
    local: Log,
    source: Log,
    may_write_source: bool,
    /// The high watermarks and the last stable offsets of the source.
    ends: Offsets,
    stable_ends: Offsets,
}

impl Pair {
    /// Returns the last stable offset and the high watermark on the source. Both are 0 if it lacks the partition.
    fn source_ends(&self, partition: i32) -> (i64, i64) {
        let id = TopicPartition::new(&*self.topic.topic, partition);
        let find = |offsets: &Offsets| offsets.get(&id).copied().unwrap_or(0);
        (find(&self.stable_ends), find(&self.ends))
    }

    fn write_error(&self, error: ProduceError) -> TransferError {
        TransferError::Produce(self.topic.topic.clone(), error)
    }
}

/// Returns the selection of exactly one topic.
fn only(topic: &str) -> Selection {
    Selection { include: vec![topic.replace('.', r"\.")], exclude: Vec::new() }
}

fn step(topic: &TransferTopic, step: TransferStep) -> TopicStep {
    TopicStep { topic: topic.topic.clone(), state_epoch: topic.state_epoch, step }
}

impl<'a> Transfer<'a> {
    /// Creates a transfer, which retries a partition without progress for `timeout`. The caller must have verified the
    /// cluster ID of `source`.
    pub fn new(mirror: &'a str, local: &Cluster, source: &Cluster, timeout: Duration) -> Self {
        let [local, source] = [local, source].map(Cluster::waiting_for_brokers);
        Self { mirror, local, source, timeout }
    }

    async fn topics(
        &self,
        selection: &Selection,
        direction: Direction,
    ) -> Result<Vec<TransferTopic>, ClusterError> {
        let mirror = self.mirror.to_owned();
        let request =
            MirrorRequest::DescribeTransfer { mirror, topics: selection.clone(), direction };
        submit(&self.local, &request).await
    }

    fn advance_request(&self, steps: &[TopicStep]) -> MirrorRequest {
        MirrorRequest::AdvanceTransfer { mirror: self.mirror.to_owned(), steps: steps.to_vec() }
    }

    /// Submits the steps of a return. The controller ignores a repeated one.
    async fn advance(&self, steps: &[TopicStep]) -> Result<(), ClusterError> {
        for steps in steps.chunks(STEPS_PER_REQUEST) {
            submit::<()>(&self.local, &self.advance_request(steps)).await?;
        }
        Ok(())
    }

    /// Finds a topic in both clusters. Fails unless the source's is the one that was mirrored, and has all its records.
    async fn open(&self, topic: &TransferTopic) -> Result<Pair, TransferError> {
        let name = &topic.topic;
        let refuse = |reason: &str| Err(TransferError::Refused(format!("topic {name} {reason}")));
        let attempt = || async {
            let entry = self.source.topics_with_operations(Some(&[name])).await?.pop();
            Ok((Topic::read(name, entry.as_ref())?, entry.unwrap_or_default()))
        };
        let (found, entry) = self.source.retry(attempt).await.map_err(TransferError::Source)?;
        if ![Uuid::ZERO.to_string(), found.id.to_string()].contains(&topic.source_topic_id) {
            return refuse("was recreated on the source; omit it with --exclude");
        }
        let may = |operation| allows(entry.topic_authorized_operations, operation) != Some(false);
        if !may(Operation::Read) {
            return refuse("cannot be read on the source; grant this user Read on it");
        }
        let has_failed_back = entry.partitions.iter().any(|remote| {
            let index = usize::try_from(remote.partition_index).ok();
            let first = index.and_then(|index| topic.partitions.get(index)?.first_local_epoch);
            first.is_some_and(|first| remote.leader_epoch > first)
        });
        if has_failed_back {
            return refuse("has failed back, so the source mirrors it; omit it with --exclude");
        }
        let count = found.leaders.len();
        let local_count = topic.partitions.len();
        if (1..count).contains(&local_count) {
            return refuse(&format!(
                "has {count} partitions on the source, but {local_count} in this cluster; add the others with \
                 barnabas topic alter --partitions"
            ));
        }
        let source = Log { cluster: self.source.clone(), topic: found, timeout: self.timeout };
        // In this order, a transaction that is open at either time separates the two offsets.
        let stable_ends =
            source.offsets(OffsetSpec::CommittedEnd).await.map_err(TransferError::Source)?;
        let ends = source.offsets(OffsetSpec::End).await.map_err(TransferError::Source)?;
        let found = self.local.retry(|| Topic::find(&self.local, name)).await?;
        let local = Log { cluster: self.local.clone(), topic: found, timeout: self.timeout };
        let may_write_source = may(Operation::Write);
        let pair =
            Pair { topic: topic.clone(), local, source, may_write_source, ends, stable_ends };
        for TransferPartition { partition, repaired_to, .. } in &topic.partitions {
            let (_, end) = pair.source_ends(*partition);
            if end < *repaired_to {
                return refuse(&format!(
                    "has lost records on the source, where partition {partition} ends at offset {end} instead of \
                     {repaired_to}; omit it with --exclude"
                ));
            }
        }
        Ok(pair)
    }
}

/// Returns an error that [`Cluster::retry`] retries.
fn not_yet(message: String) -> ClusterError {
    ClusterError::Rejected { code: ErrorCode::RequestTimedOut, message: Some(message) }
}
