//! Stores a remote segment as parts, within the copy quota and a memory limit that all uploads share.

use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;

use bytes::Bytes;
use node_common::memory::defaults;
use storage::Export;
use storage::remote::{FooterBuilder, ObjectId, PART_BYTES, RemoteSegment};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::ManifestWriter;
use crate::Tier;
use crate::error::TierError;
use crate::leadership::LedPartition;

const _: () = assert!(PART_BYTES <= defaults::TIER_UPLOADS.min_bytes(), "a part must fit");

/// The maximum number of concurrent requests for one segment. One request is too slow for a busy partition.
const PARTS_IN_FLIGHT_MAX: usize = 4;

/// The memory budget of the uploads, in bytes. Waiters are served in order.
#[derive(Debug)]
pub(crate) struct PartMemory(Arc<Semaphore>);

impl Default for PartMemory {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(defaults::TIER_UPLOADS.bytes())))
    }
}

impl PartMemory {
    async fn reserve(&self, bytes: u64) -> Arc<Option<OwnedSemaphorePermit>> {
        // The semaphore is never closed.
        Arc::new(self.0.clone().acquire_many_owned(bytes.min(PART_BYTES) as u32).await.ok())
    }
}

/// The PUT requests of one segment. Dropping the set cancels them.
type Puts = JoinSet<Option<Result<(), TierError>>>;

/// Waits until at most `count` requests are in flight.
async fn wait_for_puts(puts: &mut Puts, count: usize) -> Result<(), TierError> {
    while puts.len() > count {
        match puts.join_next().await {
            Some(Ok(Some(result))) => result?,
            Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
            _ => return Err(TierError::Internal("an upload was cancelled")),
        }
    }
    Ok(())
}

/// The result of reading one part.
enum Progress {
    More(FooterBuilder),
    Complete(RemoteSegment),
}

/// Reads a range of the batches and verifies their checksums. The footer is appended to the last range.
fn read_part(
    export: &Export,
    range: Range<u64>,
    mut builder: FooterBuilder,
) -> Result<(Bytes, Progress), TierError> {
    let is_last = range.end == export.size();
    let mut bytes = export.read(range).map_err(TierError::log)?;
    builder.push(&bytes).map_err(TierError::log)?;
    if !is_last {
        return Ok((bytes.into(), Progress::More(builder)));
    }
    let (segment, footer) = builder
        .finish(export.end_offset, &export.aborted, &export.producer_snapshot, export.modified_ms)
        .map_err(TierError::log)?;
    bytes.reserve_exact(footer.len());
    bytes.extend_from_slice(&footer);
    Ok((bytes.into(), Progress::Complete(segment)))
}

impl ManifestWriter {
    /// Uploads a range of a log as a remote segment.
    ///
    /// # Errors
    /// The log is unreadable or corrupt, a request failed repeatedly, or this broker is no longer the leader.
    pub async fn write_segment(&self, export: Export) -> Result<RemoteSegment, TierError> {
        let id = self.new_object_id();
        let last_part = (export.size() / PART_BYTES) as u32;
        let result = self.write_parts(id, Arc::new(export)).await;
        // Garbage collection keeps these parts until the next commit, so retries would use up any freed space.
        if last_part > 0 && matches!(result, Err(TierError::Bucket(_))) {
            let key = self.partition.key;
            let parts: Vec<String> =
                (0..=last_part).map(|n| id.part_key(key.0, key.1, n)).collect();
            let deleted = self.tier.bucket().delete(&parts).await;
            self.tier.record_deletes(Some(key), 1, u64::from(deleted.is_err()));
        }
        result
    }

    async fn write_parts(
        &self,
        id: ObjectId,
        export: Arc<Export>,
    ) -> Result<RemoteSegment, TierError> {
        let mut builder = FooterBuilder::new(id, export.base_offset);
        let mut puts = Puts::new();
        let mut index = 0_u32;
        loop {
            wait_for_puts(&mut puts, PARTS_IN_FLIGHT_MAX - 1).await?;
            let start = u64::from(index) * PART_BYTES;
            let range = start..export.size().min(start + PART_BYTES);
            let memory = self.tier.part_memory.reserve(range.end - start).await;
            let source = export.clone();
            let read = move || read_part(&source, range, builder);
            let (mut bytes, progress) = self.tier.blocking(read).await?;
            while !bytes.is_empty() {
                let part = bytes.split_to(bytes.len().min(PART_BYTES as usize));
                let tier = self.tier.clone();
                let partition = self.partition.clone();
                let memory = memory.clone();
                puts.spawn(self.tier.until_stopped(async move {
                    let result = put_part(&tier, &partition, id, index, part).await;
                    drop(memory);
                    result
                }));
                index += 1;
            }
            match progress {
                Progress::More(next) => builder = next,
                Progress::Complete(segment) => {
                    wait_for_puts(&mut puts, 0).await?;
                    return Ok(segment);
                }
            }
        }
    }

    /// Verifies the checksums of a range of a log, and stores nothing.
    pub(crate) async fn verify(&self, export: Export) -> Result<(), TierError> {
        let mut builder = FooterBuilder::new(self.new_object_id(), export.base_offset);
        let _memory = self.tier.part_memory.reserve(export.size()).await;
        let verify = move || {
            for start in (0..export.size()).step_by(PART_BYTES as usize) {
                let range = start..export.size().min(start + PART_BYTES);
                builder
                    .push(&export.read(range).map_err(TierError::log)?)
                    .map_err(TierError::log)?;
            }
            Ok(())
        };
        self.tier.blocking(verify).await
    }

    /// Waits for the copy quota, and stores one part of the segment `id`.
    ///
    /// # Errors
    /// The request failed repeatedly, or this broker is no longer the leader.
    pub async fn put_part(&self, id: ObjectId, index: u32, bytes: Bytes) -> Result<(), TierError> {
        put_part(&self.tier, &self.partition, id, index, bytes).await
    }
}

async fn put_part(
    tier: &Tier,
    partition: &LedPartition,
    id: ObjectId,
    index: u32,
    bytes: Bytes,
) -> Result<(), TierError> {
    let key = partition.key;
    let size = bytes.len() as u64;
    let rate = || tier.tier_config().copy_bytes_per_second;
    let throttled = tier.copy_quota.acquire(size, rate).await;
    tier.put_object(partition, &id.part_key(key.0, key.1, index), bytes).await?;
    tier.record_part(key, size, throttled);
    Ok(())
}
