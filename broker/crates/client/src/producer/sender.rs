//! The task that writes to one partition.
//!
//! Up to five batches are in flight, which is how many a leader tracks per producer. When one fails, it and all later
//! ones are resent in order with the same sequence numbers. The leader discards duplicates and rejects gaps.

use std::collections::VecDeque;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use protocol_codec::messages::api_versions;
use protocol_codec::messages::produce::{
    self, PartitionProduceData, PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use protocol_codec::records::header::increment_sequence;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode, Uuid};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

use super::queue::{Loose, Queue};
use super::split::split;
use super::{Acks, Latencies, ProduceError, Producer, ProducerConfig, Written};
use crate::cluster::{Broker, Cluster, ClusterError, check};
use crate::topic::Topic;
use crate::{ClientError, Link};

/// The maximum number of in-flight batches. A leader deduplicates this many per producer.
const UNDER_WAY_MAX: usize = 5;

/// The `timeout_ms` of a Produce request: how long the leader waits for the ISR.
const REPLICATION_TIME: Duration = Duration::from_secs(10);

/// The last Produce version that identifies topics by name.
const VERSION_OF_NAMES: i16 = 12;

/// The initial retry backoff. It doubles after each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(10);

const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The result of InitProducerId.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

pub(super) struct Sender {
    cluster: Cluster,
    topic: Topic,
    config: ProducerConfig,
    identity: Option<Identity>,
    queue: Arc<Queue>,
    room: Arc<Semaphore>,
    acknowledged: Arc<AtomicU64>,
    latencies: Option<Arc<Latencies>>,
    next_sequence: i32,
    /// The unacknowledged batches, oldest first.
    window: VecDeque<Batch>,
    written: Written,
}

/// An encoded batch with its sequence numbers assigned.
struct Batch {
    bytes: Bytes,
    records: i32,
    charged: usize,
    /// The enqueue time of each record, if latencies are measured.
    since: Vec<Instant>,
    /// May be polled only while the batch is in flight.
    answer: Option<Answer>,
}

type Answer = Pin<Box<dyn Future<Output = Result<produce::Response, ClientError>> + Send>>;

impl Sender {
    pub(super) fn new(producer: &Producer, partition: i32, queue: Arc<Queue>) -> Self {
        Self {
            cluster: producer.cluster.clone(),
            topic: producer.topic.clone(),
            config: producer.config,
            identity: producer.identity,
            queue,
            room: producer.room.clone(),
            acknowledged: producer.acknowledged.clone(),
            latencies: producer.latencies.clone(),
            next_sequence: 0,
            window: VecDeque::new(),
            written: Written { partition, records: 0, last_batch: None },
        }
    }

    /// Sends batches until the queue is finished. On failure it closes the semaphore, so that `send` stops waiting.
    pub(super) async fn run(mut self) -> Result<Written, ProduceError> {
        let ended = self.persist().await;
        if ended.is_err() {
            self.room.close();
        }
        ended.map(|()| self.written)
    }

    async fn persist(&mut self) -> Result<(), ProduceError> {
        let partition = self.written.partition;
        let mut pause = PAUSE_MIN;
        let mut progress = (0, Instant::now());
        loop {
            let error = match self.write().await {
                Ok(()) => return Ok(()),
                Err(ProduceError::Cluster(error)) => error,
                Err(other) => return Err(other),
            };
            if error.code() == Some(ErrorCode::MessageTooLarge) && self.cut_oldest()? {
                continue;
            }
            if self.written.records > progress.0 {
                (progress, pause) = ((self.written.records, Instant::now()), PAUSE_MIN);
            }
            let deadline = progress.1 + self.config.patience;
            // With `acks=0`, sent batches are not retained and cannot be resent.
            let is_lost = self.config.acks == Acks::Nobody && self.written.records > 0;
            if is_lost || !error.may_pass_later() || Instant::now() + pause > deadline {
                return Err(ProduceError::Partition { partition, error });
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
            // The leader may have changed. A failed refresh is repeated after the next attempt.
            if let Ok(topic) = Topic::find(&self.cluster, &self.topic.name).await {
                self.topic = topic;
            }
        }
    }

    /// Writes to the cached leader until the queue is finished or a batch fails.
    async fn write(&mut self) -> Result<(), ProduceError> {
        let leader = self.topic.leader(self.written.partition)?;
        let broker = self.cluster.broker(leader).await?;
        let newest = if self.topic.id == Uuid::ZERO { VERSION_OF_NAMES } else { i16::MAX };
        let version = broker.version(ApiKey::Produce, newest).await?;
        let mut link = broker.client().link();
        link.mark_unchanged();
        // The number of batches at the front of the window that are in flight.
        let mut under_way = 0;
        loop {
            // A leader accepts any sequence number from an unknown producer, so the first batch is sent alone.
            let most = if self.written.records == 0 { 1 } else { UNDER_WAY_MAX };
            while under_way < most && self.has(under_way)? {
                self.start(&broker, version, under_way).await?;
                under_way += 1;
            }
            let has_room = under_way < most;
            let oldest = self.window.front_mut().and_then(|oldest| oldest.answer.as_mut());
            let answer = match oldest {
                None if self.queue.has_ended() => {
                    if self.config.acks == Acks::Nobody {
                        part(&broker, &link).await?;
                    }
                    return Ok(());
                }
                None => {
                    self.queue.changed().await;
                    continue;
                }
                Some(answer) => tokio::select! {
                    answer = answer => answer,
                    () = self.queue.changed(), if has_room => continue,
                },
            };
            self.settle(answer.map_err(ClusterError::from)?).await?;
            under_way -= 1;
        }
    }

    /// Returns whether the window has a batch at `index`, taking one from the queue if necessary.
    fn has(&mut self, at: usize) -> Result<bool, ProduceError> {
        if at < self.window.len() {
            return Ok(true);
        }
        let Some(loose) = self.queue.take(at > 0) else { return Ok(false) };
        let batch = self.number(loose)?;
        self.window.push_back(batch);
        Ok(true)
    }

    fn number(&mut self, loose: Loose) -> Result<Batch, ProduceError> {
        let Loose { builder, charged, since } = loose;
        let records = builder.records_count();
        let numbered = match self.identity {
            Some(Identity { id, epoch }) => builder.producer(id, epoch, self.next_sequence),
            None => builder,
        };
        let ProducerConfig { compression, compression_level, .. } = self.config;
        let bytes = numbered.compression(compression, compression_level).build()?;
        self.next_sequence = increment_sequence(self.next_sequence, records);
        Ok(Batch { bytes, records, charged, since, answer: None })
    }

    /// Sends a batch of the window.
    async fn start(
        &mut self,
        broker: &Broker,
        version: i16,
        at: usize,
    ) -> Result<(), ClusterError> {
        let Some(batch) = self.window.get_mut(at) else { return Ok(()) };
        let partition = PartitionProduceData {
            index: self.written.partition,
            records: Some(Records::Memory(batch.bytes.clone())),
        };
        let topic = TopicProduceData {
            name: self.topic.name.clone(),
            topic_id: self.topic.id,
            partition_data: vec![partition],
        };
        let request = produce::Request {
            transactional_id: None,
            acks: match self.config.acks {
                Acks::All => -1,
                Acks::Leader => 1,
                Acks::Nobody => 0,
            },
            timeout_ms: i32::try_from(REPLICATION_TIME.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![topic],
        };
        batch.answer = Some(if self.config.acks == Acks::Nobody {
            broker.client().tell(version, &request).await?;
            Box::pin(ready(Ok(taken_for_granted())))
        } else {
            Box::pin(broker.client().send(version, &request).await?.answer())
        });
        Ok(())
    }

    /// Handles the response for the oldest batch.
    async fn settle(&mut self, answer: produce::Response) -> Result<(), ClusterError> {
        let throttled = u64::try_from(answer.throttle_time_ms).unwrap_or(0);
        let said = answer.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        let said = said.unwrap_or(PartitionProduceResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..Default::default()
        });
        let is_known = said.error_code == ErrorCode::DuplicateSequenceNumber.code();
        if !is_known {
            check(said.error_code, reason(&said).as_deref())?;
        }
        if let Some(batch) = self.window.pop_front() {
            let records = u64::from(batch.records.unsigned_abs());
            self.written.records += records;
            self.written.last_batch = Some(said.base_offset).filter(|offset| *offset >= 0);
            self.acknowledged.fetch_add(records, Ordering::Relaxed);
            self.room.add_permits(batch.charged);
            if let Some(latencies) = &self.latencies {
                latencies.end(&batch.since, Instant::now());
            }
        }
        // The broker mutes the connection for the throttle time, so further requests could time out.
        sleep(Duration::from_millis(throttled)).await;
        Ok(())
    }

    /// Splits the oldest batch in two and keeps the sequence numbers. Returns `false` if it has only one record.
    fn cut_oldest(&mut self) -> Result<bool, ProduceError> {
        let Some(oldest) = self.window.front() else { return Ok(false) };
        let ProducerConfig { compression, compression_level, .. } = self.config;
        let Some(halves) = split(&oldest.bytes, compression, compression_level)? else {
            return Ok(false);
        };
        self.queue.limit(halves.plain_bytes);
        let Some(Batch { mut charged, mut since, .. }) = self.window.pop_front() else {
            return Ok(false);
        };
        for (bytes, records) in halves.batches.into_iter().rev() {
            // The second half carries the whole charge, because it is acknowledged last.
            let (charged, since) = (std::mem::take(&mut charged), std::mem::take(&mut since));
            self.window.push_front(Batch { bytes, records, charged, since, answer: None });
        }
        Ok(true)
    }
}

/// With `acks=0`, checks that the leader has read all requests and that the connection was never replaced.
async fn part(broker: &Broker, link: &watch::Receiver<Link>) -> Result<(), ClusterError> {
    // The broker processes the requests of a connection in order.
    let answer = broker.client().call(0, &api_versions::Request::default()).await;
    if answer.is_ok() && !link.has_changed().unwrap_or(true) {
        return Ok(());
    }
    let why = "in-flight records may be lost; with acks=0 a broker also closes the connection when it rejects a record";
    let peer = broker.client().address().clone();
    Err(ClientError::Disconnected { peer, why: why.into() }.into())
}

/// Returns a successful response as a stand-in for `acks=0`.
fn taken_for_granted() -> produce::Response {
    let partition = PartitionProduceResponse { base_offset: -1, ..Default::default() };
    let topic = TopicProduceResponse { partition_responses: vec![partition], ..Default::default() };
    produce::Response { responses: vec![topic], ..Default::default() }
}

/// Returns the leader's error message, preferring a record-level one.
fn reason(said: &PartitionProduceResponse) -> Option<String> {
    let of_record = said.record_errors.iter().find_map(|one| one.batch_index_error_message.clone());
    of_record.or_else(|| said.error_message.clone()).map(|message| message.to_string())
}
