//! Produce: appends one batch to each partition in the request.
//!
//! Everything up to the append runs inline, without switching tasks. Only `acks=all` waits, until the batch is
//! committed. The first batch of a transaction is appended after verification ([`transactions`]), and a batch that is
//! slow to validate or whose disk is slow or hung may have to wait ([`queue`]).

mod acks;
mod admission;
mod check;
mod leaders;
mod queue;
mod rejection;
mod retry;
mod transactions;
mod window;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use broker_component::Rejection;
use broker_config::ValidateCompressed;
use broker_metrics::Writes;
use broker_replication::Partition;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::produce_wait::DelayedProduce;
use broker_replication::replica_manager::TopicReplicas;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use node_common::blocking;
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, Request, Response, TopicProduceData,
    TopicProduceResponse,
};
use protocol_codec::records::{BatchHeader, CompressedCheck, RecordError, ValidatedBatch};
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode, LeaderEpoch, StrBytes};
use storage::{
    Admission, AppendError, AppendInfo, Log, Occupancy, ProducerBatch, RequiredAcks, Unwritable,
    Verification, VerificationGuard, with_group_commit,
};

use self::check::{BatchValidator, is_early_error};
use self::leaders::{add_leader_hints, find_topic};
use self::queue::{GaveWay, Permits, Placement, QueuedBatch, Turn};
use self::rejection::{BatchRejection, append_rejection, empty_response, set_error};
use self::transactions::{UnverifiedBatch, VERSIONS};
use crate::broker::Broker;
use crate::handlers::absent::{absent, absent_by_name};
use crate::handlers::read_only::{is_repair, read_only};
use crate::response::{Fault, IntoReply, Reply};

/// The only client id that may write to internal topics, as in Kafka.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The first version that identifies topics by id.
const IDS_FROM: i16 = 13;

/// The number of invalid records that one response lists. A record of a few bytes gets a message of 100 bytes or more.
const RECORD_ERRORS_MAX: usize = 1000;

/// The result of trying to append a valid batch.
enum WriteOutcome {
    Appended(AppendInfo),
    /// The transaction coordinator must verify the partition first.
    NeedsVerification(VerificationGuard),
    /// The log directory is hung, and nothing was written.
    Hung,
}

/// A Produce response, which is not sent for `acks=0`.
#[derive(Debug)]
pub(crate) struct ProduceReply {
    pub response: Response,
    acks: i16,
    /// The reason why the request dropped its remaining batches. The response is then empty.
    gave_way: Option<GaveWay>,
}

impl IntoReply for ProduceReply {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.response.throttle_time_ms)
    }

    fn error_code(&self) -> i16 {
        protocol_codec::messages::Response::first_error_code(&self.response)
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        match self.gave_way {
            Some(GaveWay::SlowValidation) => return Err(Fault::SlowValidation),
            Some(GaveWay::HungDisk) => return Err(Fault::HungDisk),
            Some(GaveWay::UnknownOrder) => return Err(Fault::UnknownOrder),
            None => {}
        }
        if self.acks != 0 {
            let response = crate::response::Response::encode(context, &self.response, vec![]);
            return response.map(Reply::Response);
        }
        let mut partitions =
            self.response.responses.iter().flat_map(|topic| &topic.partition_responses);
        // With acks=0, closing the connection is the only way to signal an error.
        if partitions.any(|partition| partition.error_code != 0) {
            return Err(Fault::UnackedProduceFailed);
        }
        Ok(Reply::Nothing)
    }
}

/// The state shared by all partitions of one request.
struct ProduceContext<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    version: i16,
    acks: RequiredAcks,
    may_write_internal: bool,
    validator: BatchValidator,
    wait: Option<DelayedProduce>,
    /// The number of batches processed so far, which is the index of the current batch in `wait`.
    count: usize,
    /// This broker still leads one of the partitions but has stopped accepting writes for it.
    has_resigned: bool,
    /// How the first batch of a transaction is verified.
    first_in_transaction: Verification,
    /// `None` unless a batch is transactional.
    transactional_id: Option<StrBytes>,
    unverified: Vec<UnverifiedBatch>,
    queued: Vec<QueuedBatch>,
    record_errors_left: usize,
    /// Set if the request waits for replication through the bucket.
    window: Option<window::WindowSlot<'a>>,
    /// The connection must close, because it cannot tell whether a batch follows a rejected one.
    must_reconnect: AtomicBool,
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> ProduceReply {
    let acks = request.acks;
    let Some(required_acks) = acks::parse(acks) else {
        let response = error_response(&request, ErrorCode::InvalidRequiredAcks);
        return ProduceReply { response, acks, gave_way: None };
    };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let transactional_id = request.transactional_id.clone();
    let may_write_as =
        |id: &StrBytes| broker.allows(context, Operation::Write, Resource::TransactionalId(id));
    let is_transactional = has_transactional(&request);
    if is_transactional && !transactional_id.as_ref().is_some_and(may_write_as) {
        let response = error_response(&request, ErrorCode::TransactionalIdAuthorizationFailed);
        return ProduceReply { response, acks, gave_way: None };
    }
    let mut produce = ProduceContext::new(broker, context, required_acks);
    if let Some(id) = transactional_id.filter(|_| is_transactional) {
        broker.held_back().readers().producers.on_write(&id, context);
        produce.transactional_id = Some(id);
    }
    let mut response = with_group_commit(|| produce.append_all(request));
    if !produce.queued.is_empty() || !produce.unverified.is_empty() {
        let _first = context.connection.hold();
        // Boxed, so that the future of an ordinary request stays small.
        let remaining = Box::pin(async {
            produce.append_queued(timeout, &mut response).await?;
            produce.verify(timeout, &mut response).await
        });
        if let Err(reason) = remaining.await {
            return ProduceReply { response: Response::default(), acks, gave_way: Some(reason) };
        }
    }
    produce.wait(timeout, &mut response).await;
    add_leader_hints(broker, context, &mut response);
    let gave_way = produce.must_reconnect.get_mut().then_some(GaveWay::UnknownOrder);
    ProduceReply { response, acks, gave_way }
}

/// Handles a request that this broker has created itself. No ACL applies.
pub(crate) async fn handle_internal(broker: &Broker, version: i16, request: Request) -> Response {
    let context = RequestContext::internal(ApiKey::Produce, version);
    handle(broker, &context, request).await.response
}

/// Returns whether any batch is transactional. Unreadable batches are rejected later.
fn has_transactional(request: &Request) -> bool {
    let mut batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    batches.any(|data| match &data.records {
        Some(Records::Memory(records)) => {
            BatchHeader::read(records).is_ok_and(|header| header.attributes.is_transactional())
        }
        _ => false,
    })
}

/// Returns a response with the same error for every partition.
fn error_response(request: &Request, code: ErrorCode) -> Response {
    let reject = |data: &PartitionProduceData| {
        let mut partition = empty_response(data.index);
        set_error(&mut partition, code, None);
        partition
    };
    let responses = request.topic_data.iter().map(|topic| TopicProduceResponse {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partition_responses: topic.partition_data.iter().map(reject).collect(),
    });
    Response { responses: responses.collect(), ..Default::default() }
}

impl<'a> ProduceContext<'a> {
    fn new(broker: &'a Broker, context: &'a RequestContext, acks: RequiredAcks) -> Self {
        let config = broker.config();
        let compressed = match config.validate_compressed {
            ValidateCompressed::Full => CompressedCheck::Records,
            ValidateCompressed::Header => CompressedCheck::Header,
        };
        let version = context.api_version;
        Self {
            broker,
            context,
            version,
            acks,
            may_write_internal: context.client_id.as_deref() == Some(ADMIN_CLIENT_ID),
            validator: BatchValidator {
                version,
                compressed,
                now_ms: broker.clock().wall_ms(),
                decompressed: 0,
                is_own_write: broker.is_own_request(context),
                refresh: check::Refresh::NotNeeded,
            },
            wait: None,
            count: 0,
            has_resigned: false,
            first_in_transaction: VERSIONS.initial_verification(version, &config),
            transactional_id: None,
            unverified: Vec::new(),
            queued: Vec::new(),
            record_errors_left: RECORD_ERRORS_MAX,
            window: None,
            must_reconnect: AtomicBool::new(false),
        }
    }

    fn append_all(&mut self, request: Request) -> Response {
        let broker = self.broker;
        let topics = broker.replicas().topics();
        let mut response = Response::default();
        response.responses.reserve_exact(request.topic_data.len());
        for topic in request.topic_data {
            let by_id = self.version >= IDS_FROM;
            let found =
                if by_id { topics.by_id(&topic.topic_id) } else { topics.by_name(&topic.name) };
            let is_denied = match found {
                Some(found) => !self.may_write(&found.name),
                None => self.is_denied_elsewhere(&topic),
            };
            let mut topic_response = TopicProduceResponse {
                name: topic.name,
                topic_id: topic.topic_id,
                partition_responses: Vec::with_capacity(topic.partition_data.len()),
            };
            for data in topic.partition_data {
                let mut partition = empty_response(data.index);
                let appended = if is_denied {
                    Err(ErrorCode::TopicAuthorizationFailed.into())
                } else if let Some(topic) = found {
                    self.append(topic, &data)
                } else {
                    Err(self.unknown(&topic_response, data.index).into())
                };
                let bytes = data.records.as_ref().map_or(0, Records::len) as u64;
                let requested = (&*topic_response.name, topic_response.topic_id);
                self.set_result(requested, &mut partition, appended, bytes);
                self.count += 1;
                topic_response.partition_responses.push(partition);
            }
            response.responses.push(topic_response);
        }
        response
    }

    fn may_write(&self, topic: &str) -> bool {
        self.context.connection.is_internal()
            || self.broker.allows(self.context, Operation::Write, Resource::Topic(topic))
    }

    /// Returns whether the client lacks Write permission on a topic without a local replica. It then does not learn
    /// whether the topic exists. An unknown topic id has no name to authorize.
    fn is_denied_elsewhere(&self, topic: &TopicProduceData) -> bool {
        if self.version < IDS_FROM {
            return !self.may_write(&topic.name);
        }
        let image = self.broker.image();
        image.topics.by_id(&topic.topic_id).is_some_and(|found| !self.may_write(&found.name))
    }

    /// Waits until the appended batches are committed, and sets errors for those that are not.
    async fn wait(&mut self, timeout: Duration, response: &mut Response) {
        if self.has_resigned {
            // Wait for the new leader, or the client's metadata would still name this broker.
            self.broker.replicas().leadership_transfer().wait_complete().await;
        }
        let Some(wait) = self.wait.take() else {
            return;
        };
        let failed = wait.wait_with(self.context.connection.extensions.get(), timeout).await;
        if failed.is_empty() {
            return;
        }
        let partitions =
            response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses);
        let mut partitions: Vec<_> = partitions.collect();
        for (number, error) in failed {
            if let Some(partition) = partitions.get_mut(number) {
                set_error(partition, error.error_code(), Some(error.to_string()));
            }
        }
    }

    /// Writes the result of an append to the response. `None` means that the batch is queued or awaits verification.
    fn set_result(
        &self,
        topic: admission::RequestedTopic<'_>,
        partition: &mut PartitionProduceResponse,
        appended: Result<Option<AppendInfo>, BatchRejection>,
        bytes: u64,
    ) {
        match appended {
            Ok(Some(appended)) => {
                partition.base_offset = appended.base_offset.0;
                partition.log_append_time_ms = appended.log_append_time_ms;
                partition.log_start_offset = appended.log_start_offset.0;
            }
            Ok(None) => {}
            Err(rejection) => {
                let metrics = self.broker.metrics();
                metrics.topics.produce_failed(None, bytes);
                metrics.requests.record_errors(ApiKey::Produce, rejection.code, 1);
                self.record_unavailable(topic, partition.index, rejection.code);
                rejection.write_to(partition);
            }
        }
    }

    /// Returns the error for a topic without a local replica.
    fn unknown(&self, topic: &TopicProduceResponse, partition: i32) -> ErrorCode {
        let image = self.broker.image();
        match find_topic(&image, self.version, &topic.name, &topic.topic_id) {
            None if self.version >= IDS_FROM => ErrorCode::UnknownTopicId,
            topic => absent(topic, partition),
        }
    }

    fn append(
        &mut self,
        topic: &Arc<TopicReplicas>,
        data: &PartitionProduceData,
    ) -> Result<Option<AppendInfo>, BatchRejection> {
        if !self.may_write_internal && is_coordinator_topic(&topic.name) {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        let absent = || absent_by_name(&self.broker.image(), &topic.name, data.index);
        let partition = topic.partition(data.index).ok_or_else(absent)?;
        let (log, leadership) = partition.producer_log()?;
        let Some(Records::Memory(records)) = &data.records else {
            return Err(RecordError::NoBatch.code().into());
        };
        if partition.is_read_only()
            && !is_repair(&self.broker.image(), partition, leadership.epoch, records)
        {
            return Err(self.reject_read_only(partition, log, records));
        }
        let placement = Placement {
            number: self.count,
            leader_epoch: leadership.epoch,
            verification: self.first_in_transaction,
        };
        self.append_records((partition, log), records, placement, Permits::default())
    }

    #[cold]
    fn reject_read_only(&self, partition: &Partition, log: &Log, records: &[u8]) -> BatchRejection {
        if log.is_blocked() {
            // Looking up the producer would block.
            return ErrorCode::NotLeaderOrFollower.into();
        }
        // The image can be older or newer than the replica's state, and a retry then gets the right result.
        let message = match read_only(&self.broker.image(), partition.topic_id()) {
            Some(reason) if !reason.is_temporary => {
                return BatchRejection::from(ErrorCode::PolicyViolation)
                    .with_message(reason.message);
            }
            Some(reason) => reason.message,
            None => "The topic is temporarily read-only".to_owned(),
        };
        self.record_retriable(partition, log, records);
        BatchRejection::from(ErrorCode::NotEnoughReplicas).with_message(message)
    }

    #[cold]
    fn reject_by_config(&self, partition: &Partition, log: &Log, records: &[u8]) -> BatchRejection {
        // Retries would keep the transaction open, and block its other partitions.
        let code = if BatchHeader::read(records).is_ok_and(|it| it.attributes.is_transactional()) {
            ErrorCode::PolicyViolation
        } else {
            self.record_retriable(partition, log, records);
            ErrorCode::NotEnoughReplicas
        };
        let message = "The topic has barnabas.read.only=true: write to the cluster that it has moved to, \
             or remove that config";
        BatchRejection::from(code).with_message(message.to_owned())
    }

    /// Validates and appends one batch. `permits` has the turns that the request has waited for.
    fn append_records(
        &mut self,
        (partition, log): (&Arc<Partition>, &Arc<Log>),
        records: &Bytes,
        placement: Placement,
        mut permits: Permits,
    ) -> Result<Option<AppendInfo>, BatchRejection> {
        if !self.admit_or_enqueue((partition, log), records, placement, &mut permits.disk) {
            return Ok(None);
        }
        let mut turn = Turn { broker: self.broker, context: self.context, permit: permits.cpu };
        let config = log.config();
        if config.barnabas_read_only {
            return Err(self.reject_by_config(partition, log, records));
        }
        if self.acks == RequiredAcks::All
            && !partition.has_enough_in_sync(config.min_insync_replicas)
        {
            self.record_retriable(partition, log, records);
            return Err(BatchRejection::from(ErrorCode::NotEnoughReplicas).with_log_start(log));
        }
        let mut copy = config.produce_checks.is_some().then(Vec::new);
        let batch = match self.validator.validate(records, &config, &mut turn, copy.as_mut()) {
            Some(Ok(batch)) => batch,
            None => {
                self.enqueue(partition, records, placement);
                return Ok(None);
            }
            Some(Err(error)) => {
                let rejection = BatchRejection::from_record_error(
                    &error,
                    partition.topic_partition(),
                    &mut self.record_errors_left,
                );
                let is_early = is_early_error(&error);
                return Err(if is_early { rejection } else { rejection.with_log_start(log) });
            }
        };
        if config.uses_bucket_transport && self.acks == RequiredAcks::All && self.window.is_none() {
            let topic = &partition.topic_partition().topic;
            self.window = Some(window::occupy(self.broker, self.context, topic, &batch));
        }
        if let Some(copy) = copy {
            let at = partition.topic_partition();
            match self.validator.run_checks(at, &batch, &copy, &config, &mut turn) {
                Ok(false) => {
                    self.enqueue(partition, records, placement);
                    return Ok(None);
                }
                // The rules can change before a retry, whose producer must still learn that the batch was appended.
                Err(rejection) if !retry::has_original(log, &batch) => {
                    if rejection.code == Rejection::STALE {
                        self.record_retriable(partition, log, records);
                    }
                    return Err(rejection.into());
                }
                _ => {}
            }
        }
        drop(turn);
        let Placement { number, leader_epoch, verification } = placement;
        match self.write((partition, log), &batch, leader_epoch, verification, number)? {
            WriteOutcome::Appended(appended) => Ok(Some(appended)),
            WriteOutcome::NeedsVerification(guard) => {
                self.unverified
                    .push(UnverifiedBatch::new(partition, records, batch, placement, guard));
                Ok(None)
            }
            WriteOutcome::Hung => {
                self.enqueue(partition, records, placement);
                Ok(None)
            }
        }
    }

    /// Appends a validated batch and registers it for the `acks=all` wait.
    fn write(
        &mut self,
        (partition, log): (&Arc<Partition>, &Arc<Log>),
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        verification: Verification,
        number: usize,
    ) -> Result<WriteOutcome, BatchRejection> {
        let _active = self.broker.append_turns().start_append(log);
        self.check_connection(partition, log, batch)?;
        let config = log.config();
        let acks = acks::for_log(self.acks, config.durability);
        let now_ms = self.validator.now_ms;
        let may_flush = acks != RequiredAcks::All && config.flush_messages < i64::MAX;
        let charge = |first: &ProducerBatch, occupancy: Occupancy| {
            self.charge_producer(partition, first, occupancy)
        };
        let appended = blocking::allow_if(may_flush, || {
            let admission = if self.validator.is_own_write {
                Admission { verification, charge_producer: None, allows_oversize: true }
            } else {
                Admission { verification, charge_producer: Some(&charge), allows_oversize: false }
            };
            partition.append(log, batch, admission, leader_epoch, acks, now_ms)
        });
        let appended = match appended {
            Ok(appended) => appended,
            Err(AppendError::Unverified(guard)) => {
                return Ok(WriteOutcome::NeedsVerification(guard));
            }
            Err(AppendError::Unwritable(Unwritable::DirHung { .. })) => {
                return Ok(WriteOutcome::Hung);
            }
            Err(ref error @ AppendError::StateLimit(_)) => {
                let rejection =
                    BatchRejection::from(error.error_code()).with_message(error.to_string());
                return Err(rejection.with_log_start(log));
            }
            Err(error) => {
                self.has_resigned |= matches!(error, AppendError::NotLeader { .. });
                let rejection = append_rejection(partition, &error);
                // Kafka rejects a fenced transactional batch during verification, without the log start offset.
                let is_fenced = rejection.code == ErrorCode::InvalidProducerEpoch
                    && batch.header().attributes.is_transactional();
                return Err(if is_fenced { rejection } else { rejection.with_log_start(log) });
            }
        };
        if !appended.duplicate {
            self.count_appended(partition, batch);
        } else if !self.validator.is_own_write {
            retry::check(self.broker, log, batch, &appended)?;
        }
        let end = appended.last_offset + 1;
        if self.acks == RequiredAcks::All && partition.has_followers() {
            let wait = self.wait.get_or_insert_default();
            wait.add_replicated(log, end, leader_epoch, number);
        } else if acks == RequiredAcks::All {
            self.wait.get_or_insert_default().add(log, end, leader_epoch, number);
        }
        Ok(WriteOutcome::Appended(appended))
    }

    fn count_appended(&self, partition: &Partition, batch: &ValidatedBatch) {
        let metrics = self.broker.metrics();
        let records = u64::try_from(batch.header().records_count).unwrap_or(0);
        let bytes = batch.size() as u64;
        metrics.topics.produced(partition.counters(), records, bytes);
        partition.traffic().produced(records, bytes);
        if !self.validator.is_own_write {
            let writes = Writes { records, bytes, last_ms: self.validator.now_ms };
            metrics.clients.produced(self.context, partition.topic_id(), writes);
        }
    }
}
