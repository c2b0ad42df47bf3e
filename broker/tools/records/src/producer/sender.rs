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

use broker_client::cluster::{Broker, Cluster, ClusterError, check};
use broker_client::configs::ConfigTarget;
use broker_client::topic::Topic;
use broker_client::{ClientError, ConnectionState};
use bytes::Bytes;
use node_common::backoff::Backoff;
use protocol_codec::messages::api_versions;
use protocol_codec::messages::produce::{
    self, PartitionProduceData, PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use protocol_codec::records::Compression;
use protocol_codec::records::header::increment_sequence;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode, Uuid};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

use super::queue::{OpenBatch, Queue};
use super::split::split;
use super::{
    Acks, Latencies, PartitionSummary, ProduceError, Producer, ProducerConfig, ProducerLimits,
};
use crate::config::read_bytes_config;
use crate::memory;

/// The maximum number of in-flight batches. A leader deduplicates this many per producer.
const IN_FLIGHT_MAX: usize = 5;

/// The last Produce version that identifies topics by name.
const LAST_VERSION_WITH_NAMES: i16 = 12;

/// The longest delay after a failed Produce request, which is the default of `retry.backoff.max.ms`.
const BACKOFF_MAX_MS: u64 = 1_000;

/// Only a larger batch can exceed the default limits of a topic or of a request.
const LARGE_BYTES: usize = 1 << 20;

/// The result of InitProducerId.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

pub(super) struct Sender {
    cluster: Cluster,
    topic: Topic,
    config: ProducerConfig,
    limits: ProducerLimits,
    identity: Option<ProducerIdAndEpoch>,
    queue: Arc<Queue>,
    buffer_memory: Arc<Semaphore>,
    acknowledged: Arc<AtomicU64>,
    latencies: Option<Arc<Latencies>>,
    next_sequence: i32,
    /// The unacknowledged batches, oldest first.
    window: VecDeque<ProducerBatch>,
    /// The error of the batch after the window. It waits for the window, so that all written records are counted.
    seal_error: Option<ProduceError>,
    /// The largest batch that needs no request for the topic's limit.
    accepted_bytes: usize,
    written: PartitionSummary,
}

/// An encoded batch with its sequence numbers assigned.
struct ProducerBatch {
    bytes: Bytes,
    records: i32,
    charged: usize,
    /// How often the batch has been sent.
    sends: u32,
    /// The enqueue time of each record, if latencies are measured.
    since: Vec<Instant>,
    /// May be polled only while the batch is in flight.
    response: Option<ResponseFuture>,
}

type ResponseFuture = Pin<Box<dyn Future<Output = Result<produce::Response, ClientError>> + Send>>;

impl Sender {
    pub(super) fn new(
        producer: &Producer,
        partition: i32,
        queue: Arc<Queue>,
        acknowledged: Arc<AtomicU64>,
    ) -> Self {
        Self {
            cluster: producer.cluster.clone(),
            topic: producer.topic.clone(),
            config: producer.config,
            limits: producer.limits,
            identity: producer.identity,
            queue,
            buffer_memory: producer.buffer_memory.clone(),
            acknowledged,
            latencies: producer.latencies.clone(),
            next_sequence: producer.first_sequence,
            window: VecDeque::new(),
            seal_error: None,
            accepted_bytes: LARGE_BYTES,
            written: PartitionSummary { partition, records: 0, last_batch: None },
        }
    }

    /// Sends batches until the queue is finished. On failure it closes the semaphore, so that `send` stops waiting.
    pub(super) async fn run(mut self) -> Result<PartitionSummary, ProduceError> {
        let result = self.write_with_retries().await;
        if result.is_err() {
            self.buffer_memory.close();
        }
        match result {
            Ok(()) => Ok(self.written),
            // A later `send` returns this error, which must not look like that of its own record.
            Err(ProduceError::Build(error)) => {
                Err(ProduceError::Batch { partition: self.written.partition, error })
            }
            Err(other) => Err(other),
        }
    }

    async fn write_with_retries(&mut self) -> Result<(), ProduceError> {
        let partition = self.written.partition;
        let first_ms = u64::from(self.limits.backoff_ms);
        let first_backoff = Backoff::from_millis(first_ms, first_ms.max(BACKOFF_MAX_MS));
        let mut backoff = first_backoff.clone();
        let mut progress = (0, Instant::now());
        loop {
            let error = match self.write().await {
                Ok(()) => return Ok(()),
                Err(ProduceError::Cluster(error)) => error,
                Err(other) => return Err(other),
            };
            if error.code() == Some(ErrorCode::MessageTooLarge) && self.split_oldest()? {
                continue;
            }
            if self.written.records > progress.0 {
                progress = (self.written.records, Instant::now());
                backoff = first_backoff.clone();
            }
            let deadline = progress.1 + self.config.delivery_timeout;
            // With `acks=0`, sent batches are not retained and cannot be resent.
            let is_lost = self.config.acks == Acks::Zero && self.written.records > 0;
            let is_exhausted = !backoff.ends_by(deadline)
                || self.window.front().is_some_and(|oldest| oldest.sends > self.limits.retries);
            if is_lost || is_exhausted || !error.is_transient_or_unknown_topic() {
                let error = self.with_sizes(error).await;
                return Err(ProduceError::Partition { partition, error });
            }
            backoff.wait().await;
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
        let newest = if self.topic.id == Uuid::ZERO { LAST_VERSION_WITH_NAMES } else { i16::MAX };
        let version = broker.version(ApiKey::Produce, newest).await?;
        let mut link = broker.client().link();
        link.mark_unchanged();
        // The number of batches at the front of the window that are in flight.
        let mut in_flight = 0;
        loop {
            // A leader accepts any sequence number from an unknown producer, so the first batch is sent alone.
            let in_flight_max = if self.written.records == 0 { 1 } else { IN_FLIGHT_MAX };
            while in_flight < in_flight_max && self.fill_window(in_flight)? {
                match self.oversized(in_flight, self.accepted_bytes).await {
                    Some(error) if in_flight == 0 => return Err(error.into()),
                    // The earlier batches must be acknowledged first.
                    Some(_) => break,
                    None => self.send_batch(&broker, version, in_flight).await?,
                }
                in_flight += 1;
            }
            let has_capacity = in_flight < in_flight_max;
            let oldest = self.window.front_mut().and_then(|oldest| oldest.response.as_mut());
            let response = match oldest {
                None if self.queue.is_finished() => {
                    if self.config.acks == Acks::Zero {
                        confirm_received(&broker, &link).await?;
                    }
                    return Ok(());
                }
                None => {
                    self.queue.changed().await;
                    continue;
                }
                Some(response) => tokio::select! {
                    response = response => response,
                    () = self.queue.changed(), if has_capacity => continue,
                },
            };
            self.handle_response(response.map_err(ClusterError::from)?).await?;
            in_flight -= 1;
        }
    }

    /// Returns whether the window has a batch at `index`, taking one from the queue if necessary.
    fn fill_window(&mut self, index: usize) -> Result<bool, ProduceError> {
        if index < self.window.len() {
            return Ok(true);
        }
        if self.seal_error.is_none() {
            let Some(open) = self.queue.take(index > 0) else { return Ok(false) };
            match self.seal(open) {
                Ok(batch) => {
                    self.window.push_back(batch);
                    return Ok(true);
                }
                Err(error) => self.seal_error = Some(error),
            }
        }
        self.seal_error.take_if(|_| index == 0).map_or(Ok(false), Err)
    }

    /// Returns the error for a batch of the window that is one compressed record, is larger than `unchecked_bytes`, and
    /// exceeds the topic's limit. Before compression, nobody could know its size.
    async fn oversized(&mut self, index: usize, unchecked_bytes: usize) -> Option<ClusterError> {
        let bytes = self.window.get(index).filter(|batch| batch.records == 1)?.bytes.len();
        if bytes <= unchecked_bytes || self.config.compression == Compression::None {
            return None;
        }
        let limit = max_message_bytes(&self.cluster, &self.topic.name).await.unwrap_or(usize::MAX);
        self.accepted_bytes = limit.max(LARGE_BYTES);
        let message = format!(
            "the record has {bytes} bytes after compression, which exceeds the limit of {limit} bytes"
        );
        let code = ErrorCode::MessageTooLarge;
        (bytes > limit).then_some(ClusterError::Rejected { code, message: Some(message) })
    }

    /// Adds the sizes to a final error that a large batch may have caused.
    async fn with_sizes(&mut self, error: ClusterError) -> ClusterError {
        let sent = self.window.iter().filter(|batch| batch.sends > 0);
        let bytes = sent.map(|batch| batch.bytes.len()).max().unwrap_or(0);
        match error {
            ClusterError::Rejected { code: ErrorCode::MessageTooLarge, message: None } => {
                self.oversized(0, 0).await.unwrap_or(error)
            }
            ClusterError::Call(ClientError::Disconnected { peer, reason })
                if bytes > LARGE_BYTES =>
            {
                let reason = format!(
                    "{reason}; the request had over {bytes} bytes, so check that the broker's \
                     socket.request.max.bytes is larger, or split the record"
                );
                ClientError::Disconnected { peer, reason: reason.into() }.into()
            }
            _ => error,
        }
    }

    fn seal(&mut self, open: OpenBatch) -> Result<ProducerBatch, ProduceError> {
        let OpenBatch { builder, charged, since } = open;
        let records = builder.records_count();
        let numbered = match self.identity {
            Some(ProducerIdAndEpoch { id, epoch }) => {
                builder.producer(id, epoch, self.next_sequence)
            }
            None => builder,
        };
        let ProducerConfig { compression, compression_level, .. } = self.config;
        let bytes = numbered.compression(compression, compression_level).build()?;
        // The client copies the batch into its request.
        memory::check_available(bytes.len())?;
        self.next_sequence = increment_sequence(self.next_sequence, records);
        Ok(ProducerBatch { bytes, records, charged, sends: 0, since, response: None })
    }

    /// Sends a batch of the window.
    async fn send_batch(
        &mut self,
        broker: &Broker,
        version: i16,
        index: usize,
    ) -> Result<(), ClusterError> {
        let Some(batch) = self.window.get_mut(index) else { return Ok(()) };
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
                Acks::Zero => 0,
            },
            timeout_ms: i32::try_from(self.limits.replication_timeout.as_millis())
                .unwrap_or(i32::MAX),
            topic_data: vec![topic],
        };
        batch.sends = batch.sends.saturating_add(1);
        batch.response = Some(if self.config.acks == Acks::Zero {
            broker.client().send_one_way(version, &request).await?;
            Box::pin(ready(Ok(implicit_success())))
        } else {
            Box::pin(broker.client().send(version, &request).await?.response())
        });
        Ok(())
    }

    /// Handles the response for the oldest batch.
    async fn handle_response(&mut self, response: produce::Response) -> Result<(), ClusterError> {
        let throttled = u64::try_from(response.throttle_time_ms).unwrap_or(0);
        let partition =
            response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        let partition = partition.unwrap_or(PartitionProduceResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..Default::default()
        });
        let is_duplicate = partition.error_code == ErrorCode::DuplicateSequenceNumber.code();
        if !is_duplicate {
            check(partition.error_code, reason(&partition).as_deref())?;
        }
        if let Some(batch) = self.window.pop_front() {
            let records = u64::from(batch.records.unsigned_abs());
            self.written.records += records;
            self.written.last_batch = Some(partition.base_offset).filter(|offset| *offset >= 0);
            self.acknowledged.fetch_add(records, Ordering::Relaxed);
            self.buffer_memory.add_permits(batch.charged);
            if let Some(latencies) = &self.latencies {
                latencies.record(&batch.since, Instant::now());
            }
        }
        // The broker mutes the connection for the throttle time, so further requests could time out.
        sleep(Duration::from_millis(throttled)).await;
        Ok(())
    }

    /// Splits the oldest batch in two and keeps the sequence numbers. Returns `false` if it has only one record.
    fn split_oldest(&mut self) -> Result<bool, ProduceError> {
        let Some(oldest) = self.window.front() else { return Ok(false) };
        let ProducerConfig { compression, compression_level, .. } = self.config;
        let Some(halves) = split(&oldest.bytes, compression, compression_level)? else {
            return Ok(false);
        };
        self.queue.limit(halves.plain_bytes);
        let Some(ProducerBatch { mut charged, mut since, .. }) = self.window.pop_front() else {
            return Ok(false);
        };
        for (bytes, records) in halves.batches.into_iter().rev() {
            // The second half carries the whole charge, because it is acknowledged last.
            let charged = std::mem::take(&mut charged);
            let since = std::mem::take(&mut since);
            self.window.push_front(ProducerBatch {
                bytes,
                records,
                charged,
                sends: 0,
                since,
                response: None,
            });
        }
        Ok(true)
    }
}

/// Returns the topic's limit for a batch, if the cluster reports it.
async fn max_message_bytes(cluster: &Cluster, topic: &str) -> Option<usize> {
    let target = ConfigTarget::Topic(topic.to_owned());
    read_bytes_config(cluster, target, "max.message.bytes").await.ok()?
}

/// With `acks=0`, checks that the leader has read all requests and that the connection was never replaced.
async fn confirm_received(
    broker: &Broker,
    link: &watch::Receiver<ConnectionState>,
) -> Result<(), ClusterError> {
    // The broker processes the requests of a connection in order.
    let response = broker.client().call(0, &api_versions::Request::default()).await;
    if response.is_ok() && !link.has_changed().unwrap_or(true) {
        return Ok(());
    }
    let reason = "in-flight records may be lost; with acks=0 a broker also closes the connection when it rejects a record";
    let peer = broker.client().address().clone();
    Err(ClientError::Disconnected { peer, reason: reason.into() }.into())
}

/// Returns a successful response as a stand-in for `acks=0`.
fn implicit_success() -> produce::Response {
    let partition = PartitionProduceResponse { base_offset: -1, ..Default::default() };
    let topic = TopicProduceResponse { partition_responses: vec![partition], ..Default::default() };
    produce::Response { responses: vec![topic], ..Default::default() }
}

/// Returns the leader's error message, preferring a record-level one.
fn reason(partition: &PartitionProduceResponse) -> Option<String> {
    let record_error =
        partition.record_errors.iter().find_map(|error| error.batch_index_error_message.clone());
    record_error.or_else(|| partition.error_message.clone()).map(|message| message.to_string())
}
