//! The threads that move logs, and their shared throttle.
//!
//! Each pair of source and destination has one thread, which exists only while the pair has moves. A hung disk
//! therefore delays only the moves that involve it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, mem};

use protocol_codec::Uuid;

use super::LogMove;
use super::task::{MoveStep, MoveTask};
use crate::data_dirs::reserve::retry_delay_ms;
use crate::lock::{Mutex, rank};
use crate::log_copy::CHUNK_BYTES;
use crate::log_manager::{CleanerClock, LogManager};
use crate::threads::StopSignal;
use crate::{RateLimiter, TopicPartition};

/// The wait of a move that is throttled or blocked. It also limits the rate of attempts if many moves await space.
const BACKOFF: Duration = Duration::from_millis(50);
/// The wait of a thread whose moves are all postponed. A new move starts at most this late.
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// The throttle saves unused capacity for at most this long.
const BURST: Duration = Duration::from_millis(200);

/// Called after a log has moved, with its partition, its topic ID and the ID of its new log directory.
pub type MoveListener = Box<dyn Fn(&TopicPartition, Uuid, Uuid) + Send + Sync>;

/// The metrics of moves between log directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveStatus {
    /// Number of queued and running moves.
    pub moves: usize,
    /// Bytes that these moves have yet to copy.
    pub remaining_bytes: u64,
    /// Bytes of records that were copied under the throttle since startup.
    pub copied_bytes: u64,
    /// Number of moves that have failed since startup. Cancelled moves are not counted.
    pub failures: u64,
}

/// The state that the threads share.
#[derive(Default)]
pub(in crate::log_manager) struct Mover {
    /// No thread starts before this is set.
    pub(super) environment: OnceLock<(Arc<dyn CleanerClock>, MoveListener)>,
    throttle: Mutex<RateLimiter>,
    threads: Mutex<Vec<JoinHandle<()>>, rank::Threads>,
    stop: StopSignal,
    pub(super) copied_bytes: AtomicU64,
    pub(super) failures: AtomicU64,
}

impl fmt::Debug for Mover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mover").finish_non_exhaustive()
    }
}

impl LogManager {
    /// Enables moves between log directories, and resumes those that a restart has interrupted. Set their rate with
    /// [`LogManager::set_move_rate`], which is 0 until then.
    pub fn start_moves(self: &Arc<Self>, clock: Arc<dyn CleanerClock>, listener: MoveListener) {
        self.mover.environment.get_or_init(|| (clock, listener));
        self.start_move_workers();
    }

    /// Limits the total rate of all moves. Records that are appended during a move are copied in addition, so a move
    /// completes at any positive rate.
    pub fn set_move_rate(&self, bytes_per_second: u64) {
        let mut throttle = self.mover.throttle.lock();
        if throttle.rate() != bytes_per_second {
            *throttle = RateLimiter::new(bytes_per_second, BURST);
        }
    }

    /// Returns the metrics of the moves between log directories.
    pub fn move_status(&self) -> MoveStatus {
        let logs = self.logs.read();
        let remaining = |log_move: &Arc<LogMove>| {
            log_move.log.size().saturating_sub(log_move.copied_bytes.load(Ordering::Relaxed))
        };
        MoveStatus {
            moves: logs.moves.by_partition.len(),
            remaining_bytes: logs.moves.by_partition.values().map(remaining).sum(),
            copied_bytes: self.mover.copied_bytes.load(Ordering::Relaxed),
            failures: self.mover.failures.load(Ordering::Relaxed),
        }
    }

    /// Starts a thread for each pair of directories that has queued moves and no thread.
    pub(super) fn start_move_workers(self: &Arc<Self>) {
        let mut threads = self.mover.threads.lock();
        let Some((clock, _)) = self.mover.environment.get() else { return };
        threads.extract_if(.., |thread| thread.is_finished()).for_each(|it| drop(it.join()));
        while !self.mover.stop.is_set() {
            let mut logs = self.logs.write();
            let mut queues = logs.moves.queues.iter_mut();
            let found = queues.find(|(_, queue)| !queue.has_thread && !queue.waiting.is_empty());
            let Some((&dirs, queue)) = found else { return };
            queue.has_thread = true;
            drop(logs);
            let manager = Arc::clone(self);
            let clock = Arc::clone(clock);
            let run = move || {
                while manager.keeps_thread(dirs) {
                    let pause = match manager.next_move(dirs, clock.monotonic_ms()) {
                        Some(task) => manager.run_move(task, &*clock),
                        None => Some(IDLE_WAIT),
                    };
                    if let Some(pause) = pause {
                        manager.mover.stop.wait(pause);
                    }
                }
            };
            match thread::Builder::new().name("log-move".to_owned()).spawn(run) {
                Ok(thread) => threads.push(thread),
                Err(error) => {
                    tracing::error!(%error, "Cannot start a thread to move logs: repeat the request");
                    self.logs.write().moves.queue(dirs).has_thread = false;
                    return;
                }
            }
        }
    }

    /// Returns whether the thread of `dirs` has moves left. Otherwise the pair no longer has a thread.
    fn keeps_thread(&self, dirs: (usize, usize)) -> bool {
        let mut logs = self.logs.write();
        let queue = logs.moves.queue(dirs);
        queue.has_thread = !self.mover.stop.is_set() && !queue.waiting.is_empty();
        queue.has_thread
    }

    /// Takes the next move between `dirs` that is due at the monotonic time `now_ms`.
    pub(in crate::log_manager) fn next_move(
        &self,
        dirs: (usize, usize),
        now_ms: i64,
    ) -> Option<MoveTask> {
        let next = self.logs.write().moves.queue(dirs).start_next(now_ms);
        next.map(MoveTask::new)
    }

    /// Runs a move until it ends or is postponed. In the second case, it returns the pause before the next move.
    fn run_move(&self, mut task: MoveTask, clock: &dyn CleanerClock) -> Option<Duration> {
        let started_ms = clock.monotonic_ms();
        let log = Arc::clone(&task.log_move.log);
        // The bytes that were appended during the move and have not been offset against the throttle yet.
        let mut appended = 0;
        let mut size = log.size();
        while !self.mover.stop.is_set() {
            let previous_size = mem::replace(&mut size, log.size());
            appended += size.saturating_sub(previous_size);
            let now_ms = clock.monotonic_ms();
            let available = self.mover.throttle.lock().available(now_ms);
            let max_bytes = available.saturating_add(appended).min(CHUNK_BYTES);
            match self.step_move(&mut task, max_bytes) {
                MoveStep::Copied(bytes) => {
                    self.mover.throttle.lock().record(bytes.saturating_sub(appended), now_ms);
                    appended = appended.saturating_sub(bytes);
                }
                MoveStep::Blocked => {
                    self.mover.stop.wait(BACKOFF);
                }
                MoveStep::Postponed { reports_space } => {
                    let ended_ms = clock.monotonic_ms();
                    // If the free space shows the shortage, the next attempt only checks it, which is cheap.
                    let cost_ms =
                        if reports_space { ended_ms.saturating_sub(started_ms) } else { 0 };
                    task.defer_until(ended_ms.saturating_add(retry_delay_ms(cost_ms)));
                    return Some(BACKOFF);
                }
                MoveStep::Ended => return None,
            }
        }
        if !self.logs.read().moves.is_current(&task.log_move) {
            // This deletes the copy of a cancelled move, which the next startup would otherwise resume.
            self.step_move(&mut task, 0);
        }
        None
    }

    /// Stops the threads. The next startup resumes their moves.
    pub(in crate::log_manager) fn stop_moves(&self) {
        self.mover.stop.set();
        let threads = mem::take(&mut *self.mover.threads.lock());
        for thread in threads {
            // The thread catches the panics of its work.
            let _ = thread.join();
        }
    }
}
