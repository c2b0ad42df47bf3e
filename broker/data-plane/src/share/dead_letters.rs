//! Dead-letter queues (KIP-1191): writes one DLQ record for each record that a share group archives. It names the
//! source, and contains a copy only if the group's config enables that.
//!
//! The broker writes the records with its own authority. The topic must therefore opt in and have the configured
//! prefix, and the principal that configures it needs `Write` on it (see the AlterConfigs handler).
//!
//! Each range of records has its own task. A waiting task holds no record data; see [`CopyLimits`].

mod batch;

use std::sync::Arc;

use broker_coordinator::share::partition::ArchivedRange;
use broker_replication::inter_broker::{LocalProducer, produce_batch};
use controller::command::NewTopic;
use controller::image::configs::ConfigResource;
use node_common::backoff::Backoff;
use node_common::internal_topics::is_reserved;
use node_common::memory::defaults;
use node_common::{blocking, watchdog};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use self::batch::{DeadLetterBatch, Format, Omission};
use super::leader::ShareLeader;
use super::persister::RETRY_TIMEOUT;
use crate::auto_topics::create_command;
use crate::share::context::ShareContext;

/// The topic config that allows share groups to write DLQ records to it.
const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// The maximum number of DLQ records per batch.
const BATCH_RECORDS_MAX: i64 = 100;

/// The largest batch that is written, even if the topic's `max.message.bytes` is higher.
const BATCH_BYTES_MAX: u32 = 64 << 20;

/// The backoff after a failed write.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(200, 5_000);

/// Bounds the memory that all dead-letter writes of a broker use together. Tasks wait for it; no record is dropped.
#[derive(Debug)]
pub(crate) struct CopyLimits {
    /// Allows one task at a time to read and decompress source batches.
    copying: Semaphore,
    in_flight_bytes: Semaphore,
}

impl Default for CopyLimits {
    fn default() -> Self {
        Self {
            copying: Semaphore::new(1),
            in_flight_bytes: Semaphore::new(defaults::DEAD_LETTERS.bytes()),
        }
    }
}

/// The partition of a dead-letter topic that receives the records of one source partition.
struct Destination {
    index: i32,
    leader: Option<BrokerId>,
    is_compacted: bool,
    batch_bytes_max: u32,
}

/// The outcome of one successful write.
struct Written {
    /// The source offset of the last record.
    last: i64,
    omitted: Vec<(i64, Omission)>,
}

/// Why a DLQ record was not written.
#[derive(Debug, thiserror::Error)]
enum DlqError {
    #[error("no dead-letter topic is configured")]
    NoTopic,
    #[error("{topic} does not start with {prefix} (errors.deadletterqueue.topic.name.prefix)")]
    Prefix { topic: String, prefix: String },
    #[error("the name {0} is reserved for internal topics")]
    Internal(String),
    #[error("{0} does not exist, and errors.deadletterqueue.auto.create.topics.enable is false")]
    Missing(String),
    #[error("{0} is not a dead-letter topic: its errors.deadletterqueue.group.enable is false")]
    NotEnabled(String),
    #[error("it cannot be created ({0})")]
    NotCreated(String),
    #[error("the write failed: {0}")]
    Rejected(ErrorCode),
    #[error("the partition has a new leader, which will write the records")]
    LeaderChanged,
}

/// Writes the DLQ records for a range. The range stays in the `Archiving` state while the topic is unavailable, and is
/// archived once the write succeeds or the group has no valid DLQ topic.
pub(crate) async fn write_range(
    context: &ShareContext,
    local: &LocalProducer,
    leader: &Arc<ShareLeader>,
    range: &ArchivedRange,
) {
    let mut first = range.first;
    let source = leader.partition.topic_partition();
    while first <= range.last {
        let last = range.last.min(first + BATCH_RECORDS_MAX - 1);
        let part = ArchivedRange { first, last, ..*range };
        match write_with_retry(context, local, leader, &part).await {
            Ok(Written { last, omitted }) => {
                context.shares.archive_metrics().add_dlq_records(
                    &leader.key.group,
                    &source.topic,
                    last - first + 1,
                );
                report_omitted(context, leader, &omitted);
                first = last + 1;
            }
            Err(DlqError::LeaderChanged) => return,
            Err(error) => {
                tracing::error!(
                    group = %leader.key.group, partition = %source, first, last = range.last,
                    "Archiving records without writing them to the dead-letter topic: {error}"
                );
                break;
            }
        }
    }
    leader.finish_archiving(range);
}

fn report_omitted(context: &ShareContext, leader: &ShareLeader, omitted: &[(i64, Omission)]) {
    let Some((offset, omission)) = omitted.first() else { return };
    let group = &leader.key.group;
    let partition = leader.partition.topic_partition();
    context.shares.archive_metrics().omitted(group, &partition.topic, omitted.len());
    tracing::warn!(
        %group, %partition, offset, records = omitted.len(),
        "Wrote dead-letter records without a copy of the source record: {omission}"
    );
}

async fn write_with_retry(
    context: &ShareContext,
    local: &LocalProducer,
    leader: &Arc<ShareLeader>,
    range: &ArchivedRange,
) -> Result<Written, DlqError> {
    let mut backoff = RETRY_BACKOFF;
    let mut warns_at = Some(Instant::now() + RETRY_TIMEOUT);
    while leader.serves() && context.node.image().topics.by_id(&leader.key.topic_id).is_some() {
        // The group's DLQ topic may be changed or unset between attempts.
        let group = leader.group.load_full();
        let topic = group.dead_letter_topic.as_deref().ok_or(DlqError::NoTopic)?;
        let copies = group.copies_dead_letters;
        let error = match write(context, local, leader, topic, *range, copies).await {
            // Each attempt builds a new batch for the topic's current configs, so no rejection is permanent.
            Err(DlqError::Rejected(error)) => error.to_string(),
            Err(error @ DlqError::NotCreated(_)) => error.to_string(),
            done => return done,
        };
        if warns_at.take_if(|at| *at <= Instant::now()).is_some() {
            tracing::warn!(
                group = %leader.key.group, partition = %leader.partition.topic_partition(), first = range.first,
                "Cannot write to the dead-letter topic {topic}: {error}. Retrying. Run `barnabas \
                 doctor` for the cause, or unset the group's errors.deadletterqueue.topic.name to \
                 archive the records without dead-letter records"
            );
        }
        backoff.wait().await;
    }
    Err(DlqError::LeaderChanged)
}

/// Makes one attempt to write the dead-letter records for the first offsets of `range`.
async fn write(
    context: &ShareContext,
    local: &LocalProducer,
    from: &Arc<ShareLeader>,
    topic: &str,
    range: ArchivedRange,
    copies: bool,
) -> Result<Written, DlqError> {
    let to = destination(context, from, topic).await?;
    let (batch, _memory) = build_batch(context, from, range, &to, copies).await?;
    let DeadLetterBatch { bytes, last, omitted } = batch;
    let sent = produce_batch(
        &context.node,
        local,
        to.leader,
        (topic.into(), to.index),
        bytes,
        RETRY_TIMEOUT,
    );
    sent.await.map_err(DlqError::Rejected)?;
    Ok(Written { last, omitted })
}

/// Waits for memory and builds a batch. The returned permit accounts for the batch until it is written.
async fn build_batch<'a>(
    context: &'a ShareContext,
    from: &Arc<ShareLeader>,
    range: ArchivedRange,
    to: &Destination,
    copies: bool,
) -> Result<(DeadLetterBatch, SemaphorePermit<'a>), DlqError> {
    let limits = context.shares.copy_limits();
    // Only one task of each share partition waits for the shared limits, so the partitions take turns.
    let _first_of_partition = from.dead_letter_queue.lock().await;
    // The semaphores are never closed.
    let _copying = if copies { limits.copying.acquire().await.ok() } else { None };
    // A batch that may be larger than the budget takes all of it, so that a small node omits no more records.
    let budget = u32::try_from(defaults::DEAD_LETTERS.bytes()).unwrap_or(u32::MAX);
    let memory = limits.in_flight_bytes.acquire_many(to.batch_bytes_max.min(budget)).await;
    let mut memory = memory.map_err(|_| DlqError::LeaderChanged)?;
    if !from.serves() {
        return Err(DlqError::LeaderChanged);
    }
    let format = Format {
        copies,
        needs_keys: to.is_compacted,
        bytes_max: to.batch_bytes_max as usize,
        timestamp_ms: context.node.clock.wall_ms(),
    };
    let leader = Arc::clone(from);
    let tier = context.tier.clone();
    // The permits stay with this task, so a hung disk does not stop the partitions on other disks.
    let build = async move {
        blocking::allow_if(copies, || batch::build(&leader, tier.as_ref(), range, format))
    };
    let batch = match watchdog::spawn(build).await {
        Ok(Some(Ok(Some(batch)))) => batch,
        // The first record is being downloaded, or the disk is hung.
        Ok(Some(Ok(None)) | None) => return Err(DlqError::Rejected(ErrorCode::KafkaStorageError)),
        Ok(Some(Err(_))) | Err(_) => return Err(DlqError::Rejected(ErrorCode::UnknownServerError)),
    };
    drop(memory.split(memory.num_permits().saturating_sub(batch.bytes.len())));
    Ok((batch, memory))
}

/// Checks that `topic` accepts dead-letter records, and starts its creation if it is missing and may be created.
async fn destination(
    context: &ShareContext,
    from: &ShareLeader,
    topic: &str,
) -> Result<Destination, DlqError> {
    let config = context.node.config();
    let prefix = &config.share.dead_letter_prefix;
    if !topic.starts_with(prefix.as_str()) {
        return Err(DlqError::Prefix { topic: topic.to_owned(), prefix: prefix.clone() });
    }
    // Config validation rejects such a name, but an imported group may have one.
    if is_reserved(topic) {
        return Err(DlqError::Internal(topic.to_owned()));
    }
    let creates = config.share.creates_dead_letter_topics;
    drop(config);
    let image = context.node.image();
    let Some(metadata) = image.topics.by_name(topic) else {
        if !creates {
            return Err(DlqError::Missing(topic.to_owned()));
        }
        create(context, topic).await?;
        return Err(DlqError::Rejected(ErrorCode::LeaderNotAvailable));
    };
    let enabled = image.configs.value(&ConfigResource::topic(topic), ENABLE);
    if enabled.is_none_or(|value| !value.eq_ignore_ascii_case("true")) {
        return Err(DlqError::NotEnabled(topic.to_owned()));
    }
    let index = from.key.partition % metadata.partition_count().max(1);
    let leader = metadata.partition(index).and_then(|partition| partition.leader);
    let log = context.node.config().topic_log_config(&image.configs, topic);
    let accepted = u32::try_from(log.max_message_bytes.min(log.segment_bytes)).unwrap_or(0);
    let batch_bytes_max = accepted.min(BATCH_BYTES_MAX);
    Ok(Destination { index, leader, is_compacted: log.cleanup_policy.compact, batch_bytes_max })
}

async fn create(context: &ShareContext, topic: &str) -> Result<(), DlqError> {
    let new = NewTopic {
        name: topic.into(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![(ENABLE.into(), Some("true".into()))],
        ..NewTopic::default()
    };
    let command = create_command(vec![new], &context.node.config(), &context.node.image());
    let outcome = context.node.controller.submit(command).await;
    let topics = outcome.map_err(|error| DlqError::NotCreated(error.to_string()))?;
    if let Some(error) = topics.into_iter().find_map(|topic| topic.result.err())
        && error.code != ErrorCode::TopicAlreadyExists
    {
        return Err(DlqError::NotCreated(error.message.unwrap_or_else(|| error.code.to_string())));
    }
    Ok(())
}
