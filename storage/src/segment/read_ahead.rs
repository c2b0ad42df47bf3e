//! Verifies the next bytes of a sequential reader on another thread, while the reader's connection sends the current ones.
//!
//! A reader announces the read that it expects to make next. A thread verifies it only if the reader's previous prediction was
//! right, so a reader that jumps causes no extra work. A result serves one identical read within a few seconds. The reader
//! verifies all other bytes itself, and also those that have failed here, so that only one place reports damage.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, LazyLock, Weak};
use std::thread::available_parallelism;
use std::time::Duration;

use protocol_codec::Offset;
use storage_fs::detached::spawn_detached;

use super::Segment;
use crate::isolate::catch_panic;
use crate::lock::{Condvar, IoMutex, Mutex, rank};

/// The number of predictions in one log directory, at which the oldest is dropped. Each is one partition of one reader.
const PREDICTIONS_MAX: usize = 1_024;

/// A prediction lasts for this many ticks of one second. Later, its pages may have been evicted.
pub(crate) const LIFETIME_TICKS: u32 = 3;

/// The threads of one log directory. With several partitions, one verifies while another waits for the disk. They get at most
/// half of the cores, because each step of a producer's commit would otherwise wait for the end of a time slice.
static THREADS_MAX: LazyLock<usize> =
    LazyLock::new(|| (available_parallelism().map_or(1, usize::from) / 2).clamp(1, 4));

/// How long a thread waits for work before it exits.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(200);

/// The position and the offset after the last valid batch of a read.
pub(crate) type ValidEnd = (u64, Offset);

/// Verifies a predicted read. It returns `None` unless all its whole batches are valid.
pub(crate) type Verification = Box<dyn FnOnce(&Segment) -> Option<ValidEnd> + Send>;

/// The predicted reads of one log directory.
#[derive(Clone, Default)]
pub struct ReadAhead(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue, rank::ReadAheadQueue>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queue {
    /// Oldest first.
    predictions: VecDeque<Prediction>,
    threads: usize,
}

struct Prediction {
    segment: Weak<Segment>,
    positions: Range<u64>,
    offset: Offset,
    truncations: u32,
    tick: u32,
    /// A thread takes this, and locks `result` before it unlocks the queue.
    verification: Option<Verification>,
    result: Arc<IoMutex<Option<ValidEnd>, rank::ReadAheadResult>>,
}

/// What [`ReadAhead::take`] knows about a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Predicted {
    /// The read continues an earlier one.
    pub(crate) is_sequential: bool,
    pub(crate) valid_end: Option<ValidEnd>,
}

impl fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReadAhead")
    }
}

impl ReadAhead {
    /// Announces a read of `positions` from `offset`, and starts its `verification`, if any.
    pub(crate) fn predict(
        &self,
        segment: &Arc<Segment>,
        positions: Range<u64>,
        offset: Offset,
        truncations: u32,
        verification: Option<Verification>,
    ) {
        let tick = segment.files.ticks();
        let has_work = verification.is_some();
        let mut queue = self.0.queue.lock();
        let excess = (queue.predictions.len() + 1).saturating_sub(PREDICTIONS_MAX);
        let expired = queue.predictions.partition_point(|it| it.is_expired(tick));
        queue.predictions.drain(..expired.max(excess));
        let segment = Arc::downgrade(segment);
        let result = Arc::default();
        let prediction =
            Prediction { segment, positions, offset, truncations, tick, verification, result };
        queue.predictions.push_back(prediction);
        let waiting = || queue.predictions.iter().filter(|it| it.verification.is_some());
        if has_work && queue.threads < *THREADS_MAX && waiting().nth(queue.threads).is_some() {
            let shared = Arc::clone(&self.0);
            // Without a thread, readers verify their bytes themselves.
            queue.threads +=
                usize::from(spawn_detached("read-ahead", move || shared.run()).is_ok());
        }
        drop(queue);
        if has_work {
            self.0.has_work.notify_one();
        }
    }

    /// Removes the prediction of a read. If its verification is running, this waits for the result.
    pub(crate) fn take(
        &self,
        segment: &Segment,
        positions: &Range<u64>,
        offset: Offset,
    ) -> Predicted {
        let mut queue = self.0.queue.lock();
        let found = queue.predictions.iter().position(|it| {
            it.positions.start == positions.start && std::ptr::eq(it.segment.as_ptr(), segment)
        });
        let found = found.and_then(|index| queue.predictions.remove(index));
        drop(queue);
        let Some(found) = found.filter(|it| !it.is_expired(segment.files.ticks())) else {
            return Predicted::default();
        };
        let is_same = found.positions == *positions && found.offset == offset;
        let valid_end = is_same.then(|| *found.result.lock()).flatten();
        let is_current = found.truncations == segment.truncations() && !segment.is_suspect();
        Predicted { is_sequential: true, valid_end: valid_end.filter(|_| is_current) }
    }

    /// Returns whether a verification is waiting or running.
    #[cfg(test)]
    pub(crate) fn is_busy(&self) -> bool {
        let queue = self.0.queue.lock();
        queue.predictions.iter().any(|it| it.verification.is_some() || it.result.is_locked())
    }
}

impl Prediction {
    fn is_expired(&self, tick: u32) -> bool {
        tick >= self.tick + LIFETIME_TICKS
    }
}

impl Shared {
    fn run(&self) {
        let mut has_waited = false;
        let mut queue = self.queue.lock();
        loop {
            let next = queue.predictions.iter_mut().find_map(|it| {
                Some((it.verification.take()?, it.segment.upgrade()?, Arc::clone(&it.result)))
            });
            if let Some((verification, segment, result)) = next {
                let mut result = result.lock();
                drop(queue);
                *result = catch_panic("reading ahead", move || verification(&segment)).flatten();
                drop(result);
                has_waited = false;
                queue = self.queue.lock();
            } else if has_waited {
                queue.threads -= 1;
                return;
            } else {
                has_waited = self.has_work.wait_for(&mut queue, THREAD_KEEP_ALIVE).timed_out();
            }
        }
    }
}
