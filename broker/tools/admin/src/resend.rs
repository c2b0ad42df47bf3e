//! Sends selected records, such as dead letters, to the topic that they came from or to another one.
//!
//! A [`Plan`] fixes the records and their targets, so nothing is sent that the user has not seen counted, and records that
//! fail again are not picked up. Keys, values and headers keep their bytes. The timestamp is the current time, because
//! retention could delete an old record before it is consumed.

mod origin;
mod selection;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use controller::state::topic_name::{TOPIC_NAME_LENGTH_MAX, invalid_reason};
use node_common::clock::Clock;
use node_common::internal_topics;
use protocol_codec::records::Compression;
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;

use self::origin::Origin;
pub use self::selection::{Selection, SelectionError};
use broker_records::browse::{ExactReader, ExactRecord};
use broker_records::producer::partitioner::{Partitioner, random_seed};
use broker_records::producer::{Acks, ProduceError, Producer, ProducerConfig};

/// An original whose timestamp exceeds that of its dead letter by more than this clock skew is taken for another record.
const CLOCK_SKEW_MS: i64 = 60_000;

/// The topics that may receive records. The user names them, because any producer can write dead-letter headers.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// All records go to this topic.
    Topic(&'a str),
    /// Each dead letter returns to the topic in its headers, which must be one of these.
    Origins(&'a [String]),
}

/// The records to send, and those that cannot be sent.
#[derive(Debug, Serialize)]
pub struct Plan {
    /// The topic of the selected records.
    pub topic: String,
    /// Ordered by topic and partition.
    pub targets: Vec<Target>,
    pub unsendable: Vec<Unsendable>,
    #[serde(skip)]
    user: Option<String>,
}

/// The selected records that go to one partition.
#[derive(Debug, Serialize)]
pub struct Target {
    pub topic: String,
    pub partition: i32,
    pub records: usize,
    pub offsets: Selection,
}

/// The selected records that cannot be sent for one reason.
#[derive(Debug, Serialize)]
pub struct Unsendable {
    pub reason: String,
    pub offsets: Selection,
}

/// The result of sending a plan. Each record of its targets is in one of the three selections.
#[derive(Debug, Default, Serialize)]
pub struct Outcome {
    pub sent: Selection,
    /// Records without a response, which may have been written.
    pub unconfirmed: Selection,
    pub unsent: Selection,
    /// The reason why not all records were sent.
    pub error: Option<String>,
}

/// The reason why a record cannot be sent.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("there is no committed record at this offset")]
    NoRecord,
    #[error("the record has no dead-letter headers that name a topic; choose the target topic")]
    NoOrigin,
    #[error(
        "the dead-letter headers name topic {0}, which is not a permitted target; permit it only if its consumers are \
         the source of these dead letters"
    )]
    NotPermitted(String),
    #[error("the dead letter has no copy of the record, and topic {0} no longer has the original")]
    NoOriginal(String),
    #[error(
        "the dead letter has no copy of the record, and the record at its offset in topic {0} is newer than the dead \
         letter; unless the topic was recreated, resend the record from there"
    )]
    NewerOriginal(String),
    #[error(
        "the dead letter has no copy of the record, so it can only return to topic {0}; to copy the original to another \
         topic, resend it from there"
    )]
    ForeignOriginal(String),
    #[error("the dead-letter headers have an invalid topic name")]
    InvalidOrigin,
    #[error("{0} is an internal topic")]
    Internal(String),
    #[error("topic {0} has no partition {1}")]
    NoPartition(String, i32),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// Reads the selected records and the originals of dead letters.
struct Resolver<'a> {
    topic: &'a str,
    to: Destination<'a>,
    selected: ExactReader,
    originals: ExactReader,
}

/// The target topics, or why they are unavailable.
type Topics = BTreeMap<String, Result<(Topic, Partitioner), ClusterError>>;

impl<'a> Resolver<'a> {
    fn new(cluster: &Cluster, topic: &'a str, to: Destination<'a>, user: Option<&str>) -> Self {
        let reader = || ExactReader::new(cluster, Isolation::ReadCommitted, user);
        Self { topic, to, selected: reader(), originals: reader() }
    }

    /// Returns the record to send for a selected one, and its origin if that is a dead letter.
    async fn resolve(
        &mut self,
        (partition, offset): (i32, i64),
    ) -> Result<(ExactRecord, Option<Origin>), Problem> {
        let partition = TopicPartition::new(self.topic, partition);
        let mut record = self.selected.get(&partition, offset).await?.ok_or(Problem::NoRecord)?;
        let origin = Origin::take(&mut record);
        let has_copy = record.key.is_some() || record.value.is_some();
        // A producer chooses the name, which would otherwise reach requests and messages at any length.
        let is_invalid = |it: &Origin| {
            it.topic.len() > TOPIC_NAME_LENGTH_MAX || invalid_reason(&it.topic).is_some()
        };
        match (self.to, &origin) {
            (_, None) => {}
            (Destination::Topic(_), _) if has_copy => {}
            (_, Some(origin)) if is_invalid(origin) => return Err(Problem::InvalidOrigin),
            // Forged headers must not copy a record that only the user may read to a topic that their producer reads.
            (Destination::Topic(to), Some(origin)) if to != origin.topic => {
                return Err(Problem::ForeignOriginal(origin.topic.clone()));
            }
            (Destination::Origins(permitted), Some(origin))
                if !permitted.contains(&origin.topic) =>
            {
                return Err(Problem::NotPermitted(origin.topic.clone()));
            }
            _ => {}
        }
        if let Some(origin) = origin.as_ref().filter(|_| !has_copy) {
            let missing = || Problem::NoOriginal(origin.topic.clone());
            let (partition, offset) = origin.position().ok_or_else(missing)?;
            let original = self.originals.get(&partition, offset).await?.ok_or_else(missing)?;
            if original.timestamp_ms > record.timestamp_ms.saturating_add(CLOCK_SKEW_MS) {
                return Err(Problem::NewerOriginal(origin.topic.clone()));
            }
            record = original;
        }
        Ok((record, origin))
    }

    /// Returns the partition to which a selected record is sent.
    async fn target(
        &mut self,
        cluster: &Cluster,
        position: (i32, i64),
        topics: &mut Topics,
    ) -> Result<(String, i32), Problem> {
        let (record, origin) = self.resolve(position).await?;
        let (name, partition) = match (origin, self.to) {
            (origin, Destination::Topic(to)) if origin.as_ref().is_none_or(|it| it.topic != to) => {
                (to.to_owned(), (to == self.topic).then_some(position.0))
            }
            (Some(origin), _) => (origin.topic, origin.partition),
            (None, _) => return Err(Problem::NoOrigin),
        };
        if internal_topics::find(&name).is_some() {
            return Err(Problem::Internal(name));
        }
        let found = match topics.remove(&name) {
            Some(found) => found,
            None => Topic::find(cluster, &name).await.map(|topic| {
                let partitioner = Partitioner::new(&topic, random_seed());
                (topic, partitioner)
            }),
        };
        let found = topics.entry(name.clone()).or_insert(found);
        let (topic, partitioner) = found.as_mut().map_err(|error| error.clone())?;
        // With a size of 0, all records without a key go to one partition and keep their order.
        let partition = partition.unwrap_or_else(|| partitioner.choose(record.key.as_deref(), 0));
        if !topic.leaders.contains_key(&partition) {
            return Err(Problem::NoPartition(name, partition));
        }
        Ok((name, partition))
    }
}

/// Reads the selected records of `topic` and finds their targets.
///
/// A dead letter goes to its original partition, unless `to` is another topic. There, the key selects the partition. If
/// `to` is `topic`, a record stays in its partition. No topic is created. `user` is the console user, if any.
///
/// # Errors
/// `topic` does not exist, or a request fails for a transient reason.
pub fn plan<'a>(
    cluster: &'a Cluster,
    topic: &'a str,
    selection: &'a Selection,
    to: Destination<'a>,
    user: Option<&'a str>,
) -> ClusterFuture<'a, Plan> {
    Box::pin(async move {
        Topic::find(cluster, topic).await?;
        let mut resolver = Resolver::new(cluster, topic, to, user);
        let mut topics = Topics::new();
        let mut targets: BTreeMap<(String, i32), Selection> = BTreeMap::new();
        let mut unsendable: BTreeMap<String, Selection> = BTreeMap::new();
        for &position in &selection.0 {
            let offsets = match resolver.target(cluster, position, &mut topics).await {
                Ok(target) => targets.entry(target).or_default(),
                Err(Problem::Cluster(error))
                    if error.is_transient() && !error.is_unknown_topic() =>
                {
                    return Err(error);
                }
                Err(problem) => unsendable.entry(problem.to_string()).or_default(),
            };
            offsets.0.insert(position);
        }
        let targets = targets.into_iter().map(|((topic, partition), offsets)| Target {
            topic,
            partition,
            records: offsets.0.len(),
            offsets,
        });
        let unsendable =
            unsendable.into_iter().map(|(reason, offsets)| Unsendable { reason, offsets });
        Ok(Plan {
            topic: topic.to_owned(),
            targets: targets.collect(),
            unsendable: unsendable.collect(),
            user: user.map(str::to_owned),
        })
    })
}

impl Plan {
    /// Returns the number of records to send.
    pub fn records(&self) -> usize {
        self.targets.iter().map(|target| target.records).sum()
    }

    /// Sends the records with `acks=all`, in the order of their offsets. It stops after an error or once `is_cancelled`
    /// is set. `timeout` limits the retries for a partition that makes no progress.
    pub async fn send(
        &self,
        cluster: &Cluster,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        outcome.unsent.0.extend(self.targets.iter().flat_map(|target| &target.offsets.0));
        let by_topic: Vec<_> = self.targets.chunk_by(|a, b| a.topic == b.topic).collect();
        for targets in by_topic {
            let result = self.send_to(cluster, targets, timeout, is_cancelled, &mut outcome).await;
            outcome.error = result.err();
            if outcome.error.is_some() {
                break;
            }
        }
        outcome
    }

    /// Sends to the `targets` of one topic, and moves the records out of [`Outcome::unsent`].
    async fn send_to(
        &self,
        cluster: &Cluster,
        targets: &[Target],
        delivery_timeout: Duration,
        is_cancelled: &AtomicBool,
        outcome: &mut Outcome,
    ) -> Result<(), String> {
        let Some(Target { topic: name, .. }) = targets.first() else { return Ok(()) };
        let failed = |error: ProduceError| format!("topic {name}: {error}");
        let acks = Acks::All;
        let compression = Compression::None;
        let config =
            ProducerConfig { acks, compression, compression_level: None, delivery_timeout };
        let open = async {
            let topic = cluster.retry(|| Topic::find(cluster, name)).await?;
            Producer::for_topic(cluster, topic, config).await
        };
        let mut producer = open.await.map_err(|error| failed(error.into()))?;
        let mut partitions = BTreeMap::new();
        for target in targets {
            partitions.extend(target.offsets.0.iter().map(|&it| (it, target.partition)));
        }
        let mut resolver =
            Resolver::new(cluster, &self.topic, Destination::Topic(name), self.user.as_deref());
        let mut last_queued = None;
        let queueing = async {
            for (&position, &partition) in &partitions {
                if is_cancelled.load(Ordering::Relaxed) {
                    return Err("the command was interrupted".to_owned());
                }
                let (record, _) = resolver.resolve(position).await.map_err(|problem| {
                    format!("partition {} at offset {}: {problem}", position.0, position.1)
                })?;
                let record = ExactRecord { timestamp_ms: Clock::new().wall_ms(), ..record };
                record.send(&mut producer, partition).await.map_err(failed)?;
                last_queued = Some(position);
            }
            Ok(())
        };
        let queued: Result<(), String> = queueing.await;
        let finished = producer.finish().await;
        for Target { partition, offsets, .. } in targets {
            let is_rejected = matches!(&finished, Err(error) if is_rejection(error, *partition));
            let acknowledged = producer.acknowledged_in(*partition);
            for (index, position) in (0_u64..).zip(&offsets.0) {
                if index < acknowledged {
                    outcome.sent.0.insert(*position);
                } else if Some(*position) <= last_queued && !is_rejected {
                    outcome.unconfirmed.0.insert(*position);
                } else {
                    break;
                }
                outcome.unsent.0.remove(position);
            }
        }
        finished.map_err(failed).and(queued)
    }
}

/// Returns whether the leader of `partition` has certainly not written the unacknowledged records. It has rejected their
/// first batch, and so the later ones are out of sequence.
fn is_rejection(error: &ProduceError, partition: i32) -> bool {
    use ErrorCode::{InvalidRecord, MessageTooLarge, TopicAuthorizationFailed};
    matches!(error, ProduceError::Partition { partition: failed, error }
        if *failed == partition
            && matches!(error.code(), Some(InvalidRecord | MessageTooLarge | TopicAuthorizationFailed)))
}
