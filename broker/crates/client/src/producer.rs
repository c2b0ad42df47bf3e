//! Writing records to a topic, idempotently: each is there once, in order within its partition, or [`Producer`] says
//! that it is not.
//!
//! There is no time that records wait for others. Each partition has a task that takes what is there when nothing is
//! under way, and full batches always; so a single record leaves at once, and batches grow by themselves as soon as
//! records come faster than they are acknowledged. `consumer/tests.rs` reads again what it writes.

mod latencies;
mod partitioner;
mod queue;
mod sender;
mod split;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::init_producer_id;
use protocol_codec::records::{BuildError, Compression, Header};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::latencies::Latencies;
use self::partitioner::Partitioner;
use self::queue::Queue;
use self::sender::{Identity, Sender};
use super::cluster::{Cluster, ClusterError, To, check};
use super::topic::Topic;

/// Bytes of records that were taken and are not acknowledged. Who sends more waits.
const UNACKNOWLEDGED_BYTES_MAX: usize = 32 << 20;

/// A batch of this size goes through wherever nobody has lowered `max.message.bytes`; where somebody has, it is
/// cut.
const BATCH_BYTES_MAX: usize = 1_000_000;

/// How a producer writes.
#[derive(Clone, Copy, Debug)]
pub struct ProducerConfig {
    pub acks: Acks,
    pub compression: Compression,
    /// The codec's own if there is none.
    pub compression_level: Option<i32>,
    /// How long a partition may take no records before it is given up.
    pub patience: Duration,
}

/// Who has a record when it counts as written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    #[default]
    All,
    Leader,
    /// Nobody is waited for. What is lost with a connection is lost, and that there was such an end is all that is
    /// known of it.
    Nobody,
}

/// A record to be written.
#[derive(Clone, Copy, Debug)]
pub struct ProducerRecord<'a> {
    /// Where to; by default its key decides, as with Kafka's own clients.
    pub partition: Option<i32>,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header<'a>],
}

/// What was written to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub partition: i32,
    pub records: u64,
    /// Where the last batch begins; unknown if the cluster has only said that it has it already.
    pub last_batch: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("partition {partition}: {error}")]
    Partition { partition: i32, error: ClusterError },
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Writes to one topic.
#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    topic: Topic,
    config: ProducerConfig,
    /// None: leaders do not know it again.
    identity: Option<Identity>,
    partitioner: Partitioner,
    /// Of the partitions to which something was written.
    queues: HashMap<i32, Arc<Queue>>,
    senders: JoinSet<Result<Written, ProduceError>>,
    /// Room for bytes that are not acknowledged.
    room: Arc<Semaphore>,
    acknowledged: Arc<AtomicU64>,
    /// How long records wait for that, if somebody wants to know.
    latencies: Option<Arc<Latencies>>,
    /// Why the first partition was given up.
    failure: Option<ProduceError>,
}

impl Producer {
    /// A producer for a topic, which is made if the cluster makes topics for those who ask.
    ///
    /// # Errors
    /// There is no such topic, or nobody may write here.
    pub async fn open(
        cluster: &Cluster,
        topic: &str,
        config: ProducerConfig,
    ) -> Result<Self, ClusterError> {
        Self::to(cluster, Topic::find_or_create(cluster, topic).await?, config).await
    }

    /// The same for a topic that was found.
    ///
    /// # Errors
    /// Nobody may write here.
    pub async fn to(
        cluster: &Cluster,
        topic: Topic,
        config: ProducerConfig,
    ) -> Result<Self, ClusterError> {
        let identity = match config.acks {
            Acks::All | Acks::Leader => Some(Self::identify(cluster).await?),
            // A leader that knows a producer takes nothing of him after a batch that was lost.
            Acks::Nobody => None,
        };
        Ok(Self {
            cluster: cluster.clone(),
            partitioner: Partitioner::new(&topic, partitioner::anywhere()),
            topic,
            config,
            identity,
            queues: HashMap::new(),
            senders: JoinSet::new(),
            room: Arc::new(Semaphore::new(UNACKNOWLEDGED_BYTES_MAX)),
            acknowledged: Arc::default(),
            latencies: None,
            failure: None,
        })
    }

    async fn identify(cluster: &Cluster) -> Result<Identity, ClusterError> {
        let identify = || async {
            // Without a transactional id the time means nothing; this is what Kafka's clients say.
            let transaction_timeout_ms = i32::MAX;
            let request = init_producer_id::Request {
                transactional_id: None,
                transaction_timeout_ms,
                ..Default::default()
            };
            let answer = cluster.ask(To::Any, &request).await?;
            // One topic that a user may write to gives him this right too.
            let is_reader = answer.error_code == ErrorCode::ClusterAuthorizationFailed.code();
            let why = is_reader.then_some("not authorized to write to any topic");
            check(answer.error_code, why)?;
            Ok(Identity { id: answer.producer_id, epoch: answer.producer_epoch })
        };
        cluster.persist(identify).await
    }

    /// From now on measures how long records wait until they are acknowledged. To be called before the first one.
    pub fn measure(&mut self) -> Arc<Latencies> {
        self.latencies.get_or_insert_default().clone()
    }

    /// Takes a record, as soon as there is room for it. It is written when [`Self::finish`] says so.
    ///
    /// # Errors
    /// It cannot be written, or an earlier one could not.
    pub async fn send(&mut self, record: &ProducerRecord<'_>) -> Result<(), ProduceError> {
        let size = queue::size(record);
        let partition = match record.partition {
            Some(partition) => partition,
            None => self.partitioner.choose(record.key, size),
        };
        let queue = self.queue(partition)?;
        // One that is larger than all room is sent when there is nothing else.
        let charged = u32::try_from(size.min(UNACKNOWLEDGED_BYTES_MAX)).unwrap_or(u32::MAX);
        let is_there = self.room.try_acquire_many(charged).map(SemaphorePermit::forget).is_ok();
        if !is_there {
            match self.room.clone().acquire_many_owned(charged).await {
                Ok(room) => room.forget(),
                // Nothing is acknowledged any more.
                Err(_) => return Err(self.failure().await),
            }
        }
        queue.append(record, charged, self.latencies.is_some().then(Instant::now))?;
        Ok(())
    }

    /// Waits until a partition is given up, and says why. For who has nothing to send at the moment.
    pub async fn failure(&mut self) -> ProduceError {
        loop {
            if let Some(failure) = &self.failure {
                return failure.clone();
            }
            match self.senders.join_next().await {
                Some(ended) => self.failure = joined(ended).err(),
                // Nothing was sent yet.
                None => std::future::pending().await,
            }
        }
    }

    /// Waits until all that was sent is acknowledged.
    ///
    /// # Errors
    /// Something is not; [`Self::acknowledged`] says how much is.
    pub async fn finish(&mut self) -> Result<Vec<Written>, ProduceError> {
        for (_, queue) in self.queues.drain() {
            queue.close();
        }
        let mut written = Vec::new();
        while let Some(ended) = self.senders.join_next().await {
            match joined(ended) {
                Ok(one) => written.push(one),
                // The others go on: what can be written is.
                Err(error) => {
                    self.failure.get_or_insert(error);
                }
            }
        }
        written.sort_by_key(|one: &Written| one.partition);
        self.failure.clone().map_or(Ok(written), Err)
    }

    /// How many records are acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    fn queue(&mut self, partition: i32) -> Result<Arc<Queue>, ClusterError> {
        if let Some(queue) = self.queues.get(&partition) {
            return Ok(queue.clone());
        }
        if !self.topic.leaders.contains_key(&partition) {
            // Says so.
            self.topic.leader(partition)?;
        }
        let queue = Arc::new(Queue::new(BATCH_BYTES_MAX));
        self.senders.spawn(Sender::new(self, partition, queue.clone()).run());
        self.queues.insert(partition, queue.clone());
        Ok(queue)
    }
}

fn joined(
    ended: Result<Result<Written, ProduceError>, tokio::task::JoinError>,
) -> Result<Written, ProduceError> {
    match ended {
        Ok(ended) => ended,
        // Nobody aborts a sender.
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}
