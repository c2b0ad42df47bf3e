//! An idempotent producer for one topic. Each record is written exactly once and in partition order, or [`Producer`]
//! returns an error.
//!
//! There is no linger time. Each partition's task sends a partial batch when nothing is in flight, and full batches at
//! any time. A single record is therefore sent immediately, and batches grow under load. The tests are in
//! `consumer/tests.rs`.

mod latencies;
pub mod pace;
pub mod partitioner;
mod queue;
mod sender;
mod split;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::topic::Topic;
use node_common::sort::OrderBy as _;
use protocol_codec::ErrorCode;
use protocol_codec::messages::init_producer_id;
use protocol_codec::records::{BuildError, Compression, Header};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::latencies::Latencies;
use self::partitioner::Partitioner;
use self::queue::Queue;
use self::sender::{ProducerIdAndEpoch, Sender};

/// The settings of a [`Producer`] that few callers change.
#[derive(Clone, Copy, Debug)]
pub struct ProducerLimits {
    /// The limit for unacknowledged bytes, like `buffer.memory`. `send` waits when it is reached. With 1, each record
    /// waits for the previous one.
    pub buffer_bytes: u32,
    /// The size of a batch before compression, like `batch.size`. If a topic has a lower limit, batches are split.
    pub batch_bytes: usize,
    /// How often a batch is sent again, like `retries`.
    pub retries: u32,
    /// The first delay after a failed Produce request, like `retry.backoff.ms`.
    pub backoff_ms: u32,
    /// The `timeout_ms` of a Produce request: how long the leader waits for the ISR.
    pub replication_timeout: Duration,
}

impl Default for ProducerLimits {
    fn default() -> Self {
        Self {
            buffer_bytes: 32 << 20,
            // This fits the default `max.message.bytes`.
            batch_bytes: 1_000_000,
            retries: u32::MAX,
            backoff_ms: 10,
            replication_timeout: Duration::from_secs(10),
        }
    }
}

/// The settings of a [`Producer`].
#[derive(Clone, Copy, Debug)]
pub struct ProducerConfig {
    pub acks: Acks,
    pub compression: Compression,
    /// `None` uses the codec's default level.
    pub compression_level: Option<i32>,
    /// How long to retry a partition that makes no progress.
    pub delivery_timeout: Duration,
}

/// The producer's `acks` setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    #[default]
    All,
    Leader,
    /// `acks=0`. If the connection closes, the producer cannot know which records were lost.
    Zero,
}

/// A record to be written.
#[derive(Clone, Copy, Debug)]
pub struct ProducerRecord<'a> {
    /// `None` chooses the partition by key, like Kafka's default partitioner.
    pub partition: Option<i32>,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header<'a>],
}

/// A summary of the records written to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSummary {
    pub partition: i32,
    pub records: u64,
    /// The base offset of the last batch. `None` with `acks=0` or if the batch was reported as a duplicate.
    pub last_batch: Option<i64>,
}

/// A fatal producer error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("partition {partition}: {error}")]
    Partition { partition: i32, error: ClusterError },
    /// The record that was passed to [`Producer::send`] cannot be queued.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// A record that was queued earlier cannot be encoded.
    #[error("partition {partition}: {error}")]
    Batch { partition: i32, error: BuildError },
}

/// Writes to one topic.
#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    topic: Topic,
    config: ProducerConfig,
    limits: ProducerLimits,
    /// `None` disables idempotence.
    identity: Option<ProducerIdAndEpoch>,
    first_sequence: i32,
    partitioner: Partitioner,
    /// The queues of the partitions that have been written to.
    queues: HashMap<i32, Arc<Queue>>,
    senders: JoinSet<Result<PartitionSummary, ProduceError>>,
    /// One permit per byte that may still be buffered.
    buffer_memory: Arc<Semaphore>,
    /// The number of acknowledged records of each partition.
    acknowledged: HashMap<i32, Arc<AtomicU64>>,
    /// The acknowledgement latencies, if they are measured.
    latencies: Option<Arc<Latencies>>,
    /// The error of the first partition that failed.
    failure: Option<ProduceError>,
}

/// The result of an attempt to queue a record without waiting.
enum Attempt {
    Queued,
    /// The record belongs in `queue`, and needs `charged` bytes of the buffer.
    BufferFull {
        queue: Arc<Queue>,
        charged: u32,
    },
}

impl Producer {
    /// Creates a producer for a topic, which is auto-created if the cluster allows it.
    ///
    /// # Errors
    /// The topic does not exist, or the user is not authorized to write.
    pub async fn open(
        cluster: &Cluster,
        topic: &str,
        config: ProducerConfig,
    ) -> Result<Self, ClusterError> {
        Self::for_topic(cluster, Topic::find_or_create(cluster, topic).await?, config).await
    }

    /// Creates a producer for a topic whose metadata is known.
    ///
    /// # Errors
    /// InitProducerId failed, for example because the user is not authorized to write.
    pub async fn for_topic(
        cluster: &Cluster,
        topic: Topic,
        config: ProducerConfig,
    ) -> Result<Self, ClusterError> {
        let identity = match config.acks {
            Acks::All | Acks::Leader => Some(Self::init_producer_id(cluster).await?),
            // With idempotence, one lost batch would make the leader reject all later sequence numbers.
            Acks::Zero => None,
        };
        Ok(Self::new(cluster, topic, config, identity))
    }

    /// Creates a producer with a given ID and epoch, whose first record in each partition has `first_sequence`.
    pub fn resume(
        cluster: &Cluster,
        topic: Topic,
        config: ProducerConfig,
        (id, epoch, first_sequence): (i64, i16, i32),
    ) -> Self {
        let identity = Some(ProducerIdAndEpoch { id, epoch });
        Self { first_sequence, ..Self::new(cluster, topic, config, identity) }
    }

    fn new(
        cluster: &Cluster,
        topic: Topic,
        config: ProducerConfig,
        identity: Option<ProducerIdAndEpoch>,
    ) -> Self {
        let limits = ProducerLimits::default();
        Self {
            cluster: cluster.clone(),
            partitioner: Partitioner::new(&topic, partitioner::random_seed()),
            topic,
            config,
            limits,
            identity,
            first_sequence: 0,
            queues: HashMap::new(),
            senders: JoinSet::new(),
            buffer_memory: Arc::new(Semaphore::new(limits.buffer_bytes as usize)),
            acknowledged: HashMap::new(),
            latencies: None,
            failure: None,
        }
    }

    async fn init_producer_id(cluster: &Cluster) -> Result<ProducerIdAndEpoch, ClusterError> {
        let attempt = || async {
            // The timeout is ignored without a transactional ID. Kafka's clients send this value.
            let transaction_timeout_ms = i32::MAX;
            let request = init_producer_id::Request {
                transactional_id: None,
                transaction_timeout_ms,
                ..Default::default()
            };
            let response = cluster.send(SendTo::Any, &request).await?;
            // Write permission on any one topic is enough for InitProducerId.
            let is_read_only = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
            let message = is_read_only.then_some("not authorized to write to any topic");
            check(response.error_code, message)?;
            Ok(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch })
        };
        cluster.retry(attempt).await
    }

    /// Replaces the default limits. Call it before the first record is sent.
    #[must_use]
    pub fn with_limits(self, limits: ProducerLimits) -> Self {
        let buffer_memory = Arc::new(Semaphore::new(limits.buffer_bytes as usize));
        Self { limits, buffer_memory, ..self }
    }

    /// Reads the topic's metadata again, so that later records also go to partitions that were added. If the request
    /// fails, nothing changes.
    pub async fn refresh_partitions(&mut self) {
        if let Ok(topic) = Topic::find(&self.cluster, &self.topic.name).await {
            self.partitioner = Partitioner::new(&topic, partitioner::random_seed());
            self.topic = topic;
        }
    }

    /// Enables measuring acknowledgement latencies. Call it before the first record is sent.
    pub fn measure(&mut self) -> Arc<Latencies> {
        self.latencies.get_or_insert_default().clone()
    }

    /// Queues a record, waiting for buffer space if necessary. Only [`Self::finish`] confirms that it was written.
    ///
    /// # Errors
    /// The record or its partition is invalid, or an earlier record failed.
    pub async fn send(&mut self, record: &ProducerRecord<'_>) -> Result<(), ProduceError> {
        let Attempt::BufferFull { queue, charged } = self.try_send(record)? else { return Ok(()) };
        match self.buffer_memory.clone().acquire_many_owned(charged).await {
            Ok(permits) => permits.forget(),
            // A failed sender has closed the semaphore.
            Err(_) => return Err(self.failure().await),
        }
        Ok(queue.append(record, charged, self.latencies.is_some().then(Instant::now))?)
    }

    /// Queues a record if the buffer has space.
    fn try_send(&mut self, record: &ProducerRecord<'_>) -> Result<Attempt, ProduceError> {
        let size = queue::size(record);
        let partition = match record.partition {
            Some(partition) => partition,
            None => self.partitioner.choose(record.key, size),
        };
        let queue = self.queue(partition)?;
        // A record larger than the whole buffer waits until the buffer is empty.
        let charged = u32::try_from(size).unwrap_or(u32::MAX).min(self.limits.buffer_bytes);
        if self.buffer_memory.try_acquire_many(charged).map(SemaphorePermit::forget).is_err() {
            return Ok(Attempt::BufferFull { queue, charged });
        }
        queue.append(record, charged, self.latencies.is_some().then(Instant::now))?;
        Ok(Attempt::Queued)
    }

    /// Waits until a partition fails and returns the error. It lets an idle caller notice failures.
    pub async fn failure(&mut self) -> ProduceError {
        loop {
            if let Some(failure) = &self.failure {
                return failure.clone();
            }
            match self.senders.join_next().await {
                Some(result) => self.failure = joined(result).err(),
                // Nothing was sent yet.
                None => std::future::pending().await,
            }
        }
    }

    /// Waits until all records are acknowledged.
    ///
    /// # Errors
    /// A partition failed. [`Self::acknowledged`] returns how many records were written.
    pub async fn finish(&mut self) -> Result<Vec<PartitionSummary>, ProduceError> {
        for (_, queue) in self.queues.drain() {
            queue.close();
        }
        let mut written = Vec::new();
        while let Some(result) = self.senders.join_next().await {
            match joined(result) {
                Ok(summary) => written.push(summary),
                // The other partitions still finish.
                Err(error) => {
                    self.failure.get_or_insert(error);
                }
            }
        }
        written.order_by_key(|summary: &PartitionSummary| summary.partition);
        self.failure.clone().map_or(Ok(written), Err)
    }

    /// Returns the number of acknowledged records.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.keys().map(|partition| self.acknowledged_in(*partition)).sum()
    }

    /// Returns the number of acknowledged records of a partition. They are the first ones that were sent to it.
    pub fn acknowledged_in(&self, partition: i32) -> u64 {
        self.acknowledged.get(&partition).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    fn queue(&mut self, partition: i32) -> Result<Arc<Queue>, ClusterError> {
        if let Some(queue) = self.queues.get(&partition) {
            return Ok(queue.clone());
        }
        if !self.topic.leaders.contains_key(&partition) {
            // Returns the error for an unknown partition.
            self.topic.leader(partition)?;
        }
        let queue = Arc::new(Queue::new(self.limits.batch_bytes));
        let acknowledged = self.acknowledged.entry(partition).or_default().clone();
        self.senders.spawn(Sender::new(self, partition, queue.clone(), acknowledged).run());
        self.queues.insert(partition, queue.clone());
        Ok(queue)
    }
}

fn joined(
    result: Result<Result<PartitionSummary, ProduceError>, tokio::task::JoinError>,
) -> Result<PartitionSummary, ProduceError> {
    match result {
        Ok(result) => result,
        // Sender tasks are never aborted.
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}
