//! What the shards need of the partitions of their internal topic.

use bytes::Bytes;
use protocol_codec::ErrorCode;
use storage::EndTransaction;
use thiserror::Error;

/// What one compressed batch of the internal topic may grow to.
pub const DECOMPRESSED_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Why a batch did not become durable. Its shard is dropped and loaded again.
#[derive(Debug, Clone, Error, PartialEq, Eq)]
pub enum AppendError {
    /// The broker does not lead the partition, or not in this epoch.
    #[error("this broker does not lead the partition in this epoch")]
    NotLeader,
    /// Too few replicas, or they did not take it in time.
    #[error("the batch was not replicated in time")]
    NotReplicated,
    /// The log takes no writes: disk full, directory offline.
    #[error("the log cannot be written: {0}")]
    Storage(String),
    /// Who wrote the batch has panicked: a defect.
    #[error("it is unknown whether the batch was written")]
    Unanswered,
    /// The coordinator itself failed before there was a batch: a defect.
    #[error("the coordinator has panicked")]
    Panicked,
}

impl AppendError {
    /// What waiting clients are told: look the coordinator up again, or just try again.
    pub(super) fn error_code(&self) -> ErrorCode {
        match self {
            AppendError::NotLeader
            | AppendError::Storage(_)
            | AppendError::Unanswered
            | AppendError::Panicked => ErrorCode::NotCoordinator,
            AppendError::NotReplicated => ErrorCode::CoordinatorNotAvailable,
        }
    }
}

/// Why a partition could not be loaded.
#[derive(Debug, Clone, Error, PartialEq, Eq)]
pub enum ReplayError {
    #[error("this broker does not lead the partition in this epoch")]
    NotLeader,
    #[error("the log cannot be read: {0}")]
    Storage(String),
    #[error("the log contains an invalid record: {0}")]
    Corrupt(String),
    #[error("the coordinator has panicked")]
    Panicked,
}

/// What a shard appends.
#[derive(Debug, Clone, PartialEq)]
pub enum Write {
    /// A finished batch (base offset 0: the log assigns the real one).
    Batch(Bytes),
    /// The end of a producer's transaction.
    End(EndTransaction),
}

/// Called once when a batch is durable, or will never be. Dropped uncalled, it says that nobody
/// knows.
pub type AppendDone = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// The log of the internal topic. One shard appends one batch at a time.
pub trait CoordinatorLog: Send + Sync {
    /// Appends as leader of `epoch`, under the rule of `acks=all`. Does not wait: `done` is called when
    /// the batch is durable, from any thread, perhaps before this returns; the caller holds no lock.
    fn append(&self, partition: i32, epoch: i32, write: Write, done: AppendDone);

    /// Like [`CoordinatorLog::append`], for a write that a request has caused. The caller holds no partition's lock,
    /// so the append may run on its thread.
    fn append_for_request(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        self.append(partition, epoch, write, done);
    }

    /// Whether as many replicas are in sync as an append needs.
    fn has_enough_in_sync(&self, partition: i32) -> bool;

    /// Calls `done` when all that is written by now is committed: at once if it is.
    fn when_committed(&self, partition: i32, epoch: i32, done: AppendDone);

    /// Whether there is nothing to replay, known without reading: a partition that was just made.
    fn is_empty(&self, partition: i32) -> bool;

    /// Reads the whole partition, from its start to what is written now, giving `sink` pieces
    /// of one or more whole batches in order. May block; called on a thread that may.
    ///
    /// # Errors
    /// Its own, and the first one that `sink` returns.
    fn replay(
        &self,
        partition: i32,
        epoch: i32,
        sink: &mut dyn FnMut(Bytes) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError>;
}

/// An [`CoordinatorLog`] in memory, for tests: appends are done at once, held back, or fail.
#[cfg(any(test, feature = "testing"))]
pub mod memory {
    use std::collections::{HashMap, VecDeque};

    use bytes::Bytes;
    use parking_lot::Mutex;

    use super::{AppendDone, AppendError, CoordinatorLog, ReplayError, Write};

    #[derive(Default)]
    #[allow(missing_debug_implementations, reason = "it holds callbacks, and only tests use it")]
    pub struct MemoryLog {
        state: Mutex<State>,
    }

    #[derive(Default)]
    struct State {
        partitions: HashMap<i32, Vec<Bytes>>,
        is_held: bool,
        held: VecDeque<(i32, Option<Bytes>, AppendDone)>,
        next_error: Option<AppendError>,
        is_short_of_replicas: bool,
    }

    impl MemoryLog {
        /// From now on appends wait for [`MemoryLog::release_one`].
        pub fn hold(&self) {
            self.state.lock().is_held = true;
        }

        /// Makes the oldest held append durable; false if there is none.
        pub fn release_one(&self) -> bool {
            let mut state = self.state.lock();
            let Some((partition, batch, done)) = state.held.pop_front() else { return false };
            state.partitions.entry(partition).or_default().extend(batch);
            drop(state);
            done(Ok(()));
            true
        }

        /// The next append, or the oldest held one, fails.
        pub fn fail_next(&self, error: AppendError) {
            let mut state = self.state.lock();
            match state.held.pop_front() {
                Some((_, _, done)) => {
                    drop(state);
                    done(Err(error));
                }
                None => state.next_error = Some(error),
            }
        }

        /// Whether appends would be refused for want of replicas.
        pub fn set_short_of_replicas(&self, is_short: bool) {
            self.state.lock().is_short_of_replicas = is_short;
        }

        pub fn batches(&self, partition: i32) -> Vec<Bytes> {
            self.state.lock().partitions.get(&partition).cloned().unwrap_or_default()
        }
    }

    impl CoordinatorLog for MemoryLog {
        fn append(&self, partition: i32, _epoch: i32, write: Write, done: AppendDone) {
            let batch = match write {
                Write::Batch(batch) => batch,
                Write::End(end) => {
                    end.marker.to_batch(0, end.producer_id, end.producer_epoch).unwrap()
                }
            };
            let mut state = self.state.lock();
            let short = state.is_short_of_replicas.then_some(AppendError::NotReplicated);
            if let Some(error) = state.next_error.take().or(short) {
                drop(state);
                return done(Err(error));
            }
            if state.is_held {
                return state.held.push_back((partition, Some(batch), done));
            }
            state.partitions.entry(partition).or_default().push(batch);
            drop(state);
            done(Ok(()));
        }

        fn has_enough_in_sync(&self, _partition: i32) -> bool {
            !self.state.lock().is_short_of_replicas
        }

        fn when_committed(&self, partition: i32, _epoch: i32, done: AppendDone) {
            let mut state = self.state.lock();
            if state.is_held {
                return state.held.push_back((partition, None, done));
            }
            drop(state);
            done(Ok(()));
        }

        fn is_empty(&self, partition: i32) -> bool {
            self.batches(partition).is_empty()
        }

        fn replay(
            &self,
            partition: i32,
            _epoch: i32,
            sink: &mut dyn FnMut(Bytes) -> Result<(), ReplayError>,
        ) -> Result<(), ReplayError> {
            self.batches(partition).into_iter().try_for_each(sink)
        }
    }
}
