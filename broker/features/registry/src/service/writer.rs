//! Executes writes on the leader of `_schemas-0`.
//!
//! Invariant: a write is decided on the whole log, and is appended in the leader epoch in which that log was read. A
//! write may be cancelled at any point, because the next one waits until its records are committed and replayed.

use std::sync::Arc;
use std::time::Duration;

use broker_replication::Partition;
use broker_replication::produce_wait::DelayedProduce;
use node_common::blocking;
use node_common::internal_topics::SCHEMAS_TOPIC;
use protocol_codec::records::{BatchBuilder, Compression, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset};
use storage::{RequiredAcks, Verification};

use super::Registry;
use super::gaps::{WRITER_KEY, Writer};
use super::log::Unavailable;
use super::tail::Replayed;
use crate::error::{NOT_PERMITTED, RegistryError, STORE_ERROR};
use crate::records::{Record, reserve_ids};
use crate::rest::{Outcome, Response};
use crate::store::Store;

const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The size above which a batch has only one record. It is below the default of `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;

impl Registry {
    /// Commits the records of `decide` and returns its response. After an error, nothing was appended.
    pub(super) async fn write(
        self: &Arc<Self>,
        decide: &(dyn Fn(&Store) -> Outcome + Sync),
    ) -> Result<Response, Unavailable> {
        let _lock = self.write_lock.lock().await;
        let partition = self.partition()?;
        let image = self.host.node.image();
        // The epoch is that of the image, so that the catch-up reads from this broker.
        let state = image.topics.by_id(&partition.topic_id()).and_then(|topic| topic.partition(0));
        let state = state.ok_or("its leader has changed")?;
        let epoch = state.leader_epoch;
        let (log, _) = partition.leader_log(Some(epoch))?;
        self.replay().await.map_err(|error| error.message)?;
        let mut replayed = self.tail.replayed();
        let writer = Writer {
            topic_id: partition.topic_id(),
            epoch: epoch.0,
            losses: state.possible_losses,
        };
        let mut records = begin_epoch(writer, &mut replayed)?;
        let outcome = blocking::allow(|| decide(&replayed.store));
        if outcome.records.is_empty() {
            return Ok(outcome.response);
        }
        if let Some(reason) = self.rejection(Some(&partition)).await? {
            return Ok(RegistryError::new(NOT_PERMITTED, reason).into());
        }
        if !partition.has_enough_in_sync(log.config().min_insync_replicas) {
            return Err("it has fewer in-sync replicas than min.insync.replicas".into());
        }
        if replayed.position.map(|it| Offset(it.offset)) != Some(log.log_end_offset()) {
            return Err("earlier records are not committed yet".into());
        }
        records.extend(outcome.records);
        if let Err(error) = self.commit(&partition, epoch, &records).await {
            let message = format!("The write to {SCHEMAS_TOPIC} failed: {error}; retry later");
            return Ok(RegistryError::new(STORE_ERROR, message).into());
        }
        // The write has succeeded in any case. This only keeps lookups by ID from returning a deleted schema.
        _ = self.replay().await;
        Ok(outcome.response)
    }

    /// Returns the reason that the leader rejects every write. `partition` is `None` until the first write creates the topic.
    pub(super) async fn rejection(
        self: &Arc<Self>,
        partition: Option<&Arc<Partition>>,
    ) -> Result<Option<String>, String> {
        if partition.is_some_and(|partition| partition.is_read_only()) {
            return Ok(Some(format!(
                "The schema registry is read-only because {SCHEMAS_TOPIC} belongs to a mirror: \
                 write to the source cluster, or run `barnabas mirror promote`"
            )));
        }
        if partition.and_then(|it| it.log()).is_some_and(|log| log.config().barnabas_read_only) {
            return Ok(Some(format!(
                "The schema registry is read-only because {SCHEMAS_TOPIC} has barnabas.read.only=true: \
                 write to the cluster that it has moved to, or remove that config"
            )));
        }
        if self.host.node.image().tier.restoring.is_some() {
            return Ok(None);
        }
        self.problem().await
    }

    async fn commit(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        records: &[Record],
    ) -> Result<(), Unavailable> {
        let (log, _) = partition.leader_log(Some(epoch))?;
        let now_ms = self.host.node.clock.wall_ms();
        let mut end = Offset::ZERO;
        let (codec, level) = log.config().compression().unwrap_or((Compression::None, None));
        for batch in batches(records, now_ms)? {
            let appended = blocking::allow(|| {
                let batch = batch.compressed(codec, level);
                partition.append(log, &batch, Verification::Off, epoch, RequiredAcks::All, now_ms)
            });
            end = appended?.last_offset + 1;
        }
        let mut wait = DelayedProduce::default();
        wait.add_replicated(log, end, epoch, 0);
        let failure = wait.wait(REPLICATION_TIMEOUT).await.pop();
        failure.map_or(Ok(()), |(_, error)| Err(error.to_string().into()))
    }
}

/// Returns the records that precede the first write of `writer`, and applies them to `replayed`.
fn begin_epoch(writer: Writer, replayed: &mut Replayed) -> Result<Vec<Record>, Unavailable> {
    let mut records = Vec::new();
    if replayed.last_writer == Some(writer) {
        return Ok(records);
    }
    let reserved = writer.reserved_after(replayed.last_writer, replayed.store.max_id());
    if reserved > replayed.store.max_id() {
        let record = reserve_ids(reserved);
        Arc::make_mut(&mut replayed.store).apply(&record.key, record.value.as_deref())?;
        records.push(record);
    }
    records.push(Record { key: WRITER_KEY.to_vec(), value: Some(serde_json::to_vec(&writer)?) });
    Ok(records)
}

fn batches(records: &[Record], now_ms: i64) -> Result<Vec<ValidatedBatch>, Unavailable> {
    let mut batches = Vec::new();
    let mut builder = BatchBuilder::new();
    let mut bytes = 0;
    for Record { key, value } in records {
        let size = key.len() + value.as_ref().map_or(0, Vec::len);
        if bytes > 0 && bytes + size > BATCH_BYTES {
            batches.push(ValidatedBatch::internal(&std::mem::take(&mut builder).build()?)?);
            bytes = 0;
        }
        builder.append(now_ms, Some(key.as_slice()), value.as_deref(), &[])?;
        bytes += size;
    }
    batches.push(ValidatedBatch::internal(&builder.build()?)?);
    Ok(batches)
}
