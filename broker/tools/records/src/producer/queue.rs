//! The queue of unsent batches of one partition, like Kafka's `RecordAccumulator`. The oldest batch is sent immediately
//! if nothing is in flight, and otherwise grows until it is full.

use std::collections::VecDeque;

use parking_lot::Mutex;
use protocol_codec::records::{BatchBuilder, BuildError};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::ProducerRecord;

/// The maximum size of a record apart from its key, value and headers.
const RECORD_OVERHEAD_MAX: usize = 32;

/// The maximum size of a header apart from its key and value.
const HEADER_OVERHEAD_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<QueueState>,
    changed: Notify,
}

#[derive(Debug)]
struct QueueState {
    /// The size limit of a batch before compression.
    batch_bytes_max: usize,
    batches: VecDeque<OpenBatch>,
    is_closed: bool,
}

/// A batch that may still grow.
#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    pub(super) builder: BatchBuilder,
    /// The buffer memory that its records hold until they are acknowledged.
    pub(super) charged: usize,
    /// The enqueue time of each record, if latencies are measured.
    pub(super) since: Vec<Instant>,
}

impl Queue {
    pub(super) fn new(batch_bytes_max: usize) -> Self {
        let state = QueueState { batch_bytes_max, batches: VecDeque::new(), is_closed: false };
        Self { state: Mutex::new(state), changed: Notify::new() }
    }

    /// Lowers the size limit for future batches.
    pub(super) fn limit(&self, batch_bytes: usize) {
        let mut state = self.state.lock();
        state.batch_bytes_max = state.batch_bytes_max.min(batch_bytes);
    }

    pub(super) fn append(
        &self,
        record: &ProducerRecord<'_>,
        charged: u32,
        since: Option<Instant>,
    ) -> Result<(), BuildError> {
        let mut state = self.state.lock();
        let space = state.batch_bytes_max.saturating_sub(size(record));
        let fits = |last: &OpenBatch| last.builder.uncompressed_size() <= space;
        // A new batch wakes the sender, because it is either the first one or follows a full one.
        let is_new_batch = !state.batches.back().is_some_and(fits);
        if is_new_batch {
            state.batches.push_back(OpenBatch::default());
        }
        if let Some(last) = state.batches.back_mut() {
            let ProducerRecord { timestamp_ms, key, value, headers, .. } = *record;
            if let Err(error) = last.builder.append(timestamp_ms, key, value, headers) {
                // The leader would reject an empty batch.
                state.batches.pop_back_if(|_| is_new_batch);
                return Err(error);
            }
            last.charged += charged as usize;
            last.since.extend(since);
        }
        drop(state);
        if is_new_batch {
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Marks the end of the input.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Removes the oldest batch. With `only_full`, a batch that can still grow stays queued.
    pub(super) fn take(&self, only_full: bool) -> Option<OpenBatch> {
        let mut state = self.state.lock();
        let is_full = state.batches.len() > 1 || state.is_closed;
        if only_full && !is_full { None } else { state.batches.pop_front() }
    }

    /// Returns whether the queue is closed and empty.
    pub(super) fn is_finished(&self) -> bool {
        let state = self.state.lock();
        state.is_closed && state.batches.is_empty()
    }

    /// Waits until a batch is started or the queue is closed. Only the sender task may call it.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// Returns an upper bound for the encoded size of a record.
pub(super) fn size(record: &ProducerRecord<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter();
    let headers =
        headers.map(|header| HEADER_OVERHEAD_MAX + header.key.len() + length(header.value));
    RECORD_OVERHEAD_MAX + length(record.key) + length(record.value) + headers.sum::<usize>()
}
