//! The raft thread: drives a node with a bounded event queue, the clock and the snapshot writer, and passes its output
//! to the publisher thread.
//!
//! With a single voter the thread sleeps until a command arrives or a write is due, so there are no ticks.
//! Commands that queue up during a write are batched into the next one.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol_codec::BrokerId;
use protocol_codec::messages::quorum_fetch::Response;
use protocol_codec::messages::quorum_messages::RaftMessage;
use tokio::sync::oneshot;

use super::liveness::TICK_MS;
use super::node::{LogSuffix, RaftNode, RaftNodeError};
use super::store::StoreError;
use crate::command::AnyCommand;
use crate::image::LogPosition;
use crate::peers::Peers;
use crate::publisher::{Publisher, Reply, panic_message};
use crate::shared::SharedState;
use crate::status::ControllerState;

/// The tick interval. A sole voter normally does not tick.
const TICK: Duration = Duration::from_millis(TICK_MS.cast_unsigned());

/// The interval between the attempts to repeat a write that has failed for lack of space.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of events per round, and therefore per store write.
const EVENTS_PER_ROUND_MAX: usize = 256;

/// An input to the raft thread.
pub(crate) enum RaftEvent {
    Submit {
        command: AnyCommand,
        reply: Reply,
    },
    Receive {
        from: BrokerId,
        messages: Vec<RaftMessage>,
        permit: QueuePermit,
    },
    PeerLost {
        node_id: BrokerId,
        permit: QueuePermit,
    },
    PeerReconnected {
        node_id: BrokerId,
        permit: QueuePermit,
    },
    Read {
        last: LogPosition,
        bytes_max: u64,
        reply: oneshot::Sender<LogSuffix>,
        permit: QueuePermit,
    },
    Fetched(FetchedMetadata),
    EndRollback,
    TransferLeadership,
    Shutdown,
}

/// Reserves a queue slot for a peer's event until the event is processed.
pub(crate) type QueuePermit = tokio::sync::OwnedSemaphorePermit;

pub(crate) struct RaftDriver {
    node: RaftNode,
    publisher: Publisher,
    events: Receiver<RaftEvent>,
    shared: Arc<SharedState>,
    peers: Arc<dyn Peers>,
    seeds: SeedGenerator,
    snapshots: SnapshotThread,
    /// The time of the next periodic snapshot, which replaces files that may have decayed with the image in memory.
    next_snapshot: Option<Instant>,
}

impl RaftDriver {
    pub(crate) fn new(
        node: RaftNode,
        publisher: Publisher,
        events: Receiver<RaftEvent>,
        shared: Arc<SharedState>,
        peers: Arc<dyn Peers>,
    ) -> std::io::Result<Self> {
        let seeds = SeedGenerator::from_system()?;
        let snapshots = SnapshotThread::default();
        let next_snapshot = next_snapshot_time(&node);
        Ok(RaftDriver { node, publisher, events, shared, peers, seeds, snapshots, next_snapshot })
    }

    /// Runs until shutdown, until the last handle is dropped or until the node fails, and then sets the final state.
    pub(crate) fn run(mut self) {
        // raft asserts its own invariants; a panic there must stop the controller, not the process.
        let result = catch_unwind(AssertUnwindSafe(|| self.drive()));
        self.node.fail_all();
        let state = match result {
            Ok(Ok(())) => ControllerState::Stopped,
            Ok(Err(error)) => ControllerState::Failed(error.with_remedy().into()),
            Err(panic) => ControllerState::Failed(panic_message(&*panic).into()),
        };
        if let ControllerState::Failed(reason) = &state {
            tracing::error!(%reason, "The metadata controller failed and is stopping");
        }
        let RaftDriver { mut node, publisher, mut snapshots, shared, .. } = self;
        publisher.publish(node.take_publication());
        drop(publisher);
        snapshots.join();
        // Close the store first, because a caller that waits for the final state may reopen it immediately.
        if catch_unwind(AssertUnwindSafe(|| drop(node))).is_err() {
            tracing::error!(
                "Failed to close the metadata store, because sled panicked; check the disk of the metadata directory"
            );
        }
        shared.set_state(state);
    }

    fn drive(&mut self) -> Result<(), RaftNodeError> {
        let mut next_tick = Instant::now() + TICK;
        let mut next_retry = Instant::now();
        // Replay the committed entries first, because they may add other voters.
        self.round()?;
        if self.node.is_only_member() {
            self.node.campaign()?;
            self.round()?;
        }
        loop {
            let ticks = self.node.needs_ticks();
            let retries = self.node.raw.store().store.has_postponed_writes();
            let wake_at = if ticks {
                Some(next_tick)
            } else if retries || self.snapshots.is_running() {
                Some(Instant::now() + TICK)
            } else {
                self.next_snapshot
            };
            let event = if let Some(wake_at) = wake_at {
                self.events.recv_timeout(wake_at.saturating_duration_since(Instant::now()))
            } else {
                self.events.recv().map_err(|_| RecvTimeoutError::Disconnected)
            };
            match event {
                Ok(event) => {
                    if !self.handle_event(event)? {
                        return Ok(());
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            let mut stop = false;
            for _ in 1..EVENTS_PER_ROUND_MAX {
                match self.events.try_recv() {
                    Ok(event) => stop |= !self.handle_event(event)?,
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }
            }
            if ticks && Instant::now() >= next_tick {
                self.node.tick(now_ms());
                next_tick = Instant::now() + TICK;
            }
            self.round()?;
            if stop {
                return Ok(());
            }
            if retries && Instant::now() >= next_retry {
                self.node.raw.mut_store().store.retry_postponed_writes()?;
                next_retry = Instant::now() + RETRY_INTERVAL;
            }
        }
    }

    /// Handles one event and returns whether to keep running.
    fn handle_event(&mut self, event: RaftEvent) -> Result<bool, RaftNodeError> {
        Ok(match event {
            RaftEvent::Submit { command, reply } => {
                let seed = self.seeds.next();
                self.node.submit(now_ms(), seed, command, reply);
                true
            }
            RaftEvent::Receive { from, messages, permit } => {
                drop(permit);
                for message in messages {
                    self.node.step(from, message)?;
                }
                true
            }
            RaftEvent::PeerLost { node_id, permit } => {
                drop(permit);
                self.node.peer_lost(now_ms(), node_id)?;
                true
            }
            RaftEvent::PeerReconnected { node_id, permit } => {
                drop(permit);
                self.node.peer_reconnected(node_id);
                true
            }
            RaftEvent::Read { last, bytes_max, reply, permit } => {
                drop(permit);
                // The caller may have been cancelled.
                let _cancelled = reply.send(self.node.entries_after(last, bytes_max)?);
                true
            }
            // Only observers fetch.
            RaftEvent::Fetched(_) => true,
            RaftEvent::EndRollback => {
                self.node.end_rollback()?;
                true
            }
            RaftEvent::TransferLeadership => {
                // Without a successor, the other voters elect a leader after this node has stopped.
                let _has_successor = self.node.transfer_leadership();
                true
            }
            RaftEvent::Shutdown => false,
        })
    }

    fn round(&mut self) -> Result<(), RaftNodeError> {
        let started = Instant::now();
        *self.shared.keepalive.lock() = self.node.keepalive();
        self.node.process(now_ms())?;
        self.shared.count_round();
        self.send();
        let status = self.node.quorum_status();
        let position = self.node.position();
        self.shared.metrics.lock().record(position, status.high_watermark, started, Instant::now());
        self.shared.set_quorum(status);
        self.shared.was_restored.store(self.node.was_restored(), Ordering::Release);
        self.shared.is_rolled_back.store(self.node.is_rolled_back(), Ordering::Release);
        self.publisher.publish(self.node.take_publication());
        self.snapshot_if_due()
    }

    /// Sends the pending messages as one batch per node.
    fn send(&mut self) {
        let mut by_node: BTreeMap<BrokerId, Vec<RaftMessage>> = BTreeMap::new();
        for (node_id, message) in self.node.take_messages() {
            by_node.entry(node_id).or_default().push(message);
        }
        for (node_id, messages) in by_node {
            self.peers.send(node_id, messages);
        }
    }

    fn snapshot_if_due(&mut self) -> Result<(), RaftNodeError> {
        if let Some(written) = self.snapshots.take_finished() {
            match written {
                Ok((at, bytes)) => self.node.snapshot_written(at, bytes)?,
                // The log still has all entries. The next attempt follows when it has grown further.
                Err(error) => tracing::warn!(%error, "Cannot write a metadata snapshot"),
            }
        }
        if self.snapshots.is_running() {
            return Ok(());
        }
        let is_periodic = self.next_snapshot.is_some_and(|at| Instant::now() >= at);
        if is_periodic {
            self.next_snapshot = next_snapshot_time(&self.node);
        }
        if let Some((image, writer)) = self.node.snapshot_due(is_periodic) {
            self.snapshots.start(move || {
                let bytes = super::snapshot::encode(&image);
                writer.write(image.last_applied, &bytes)?;
                Ok((image.last_applied, bytes.len()))
            });
        }
        Ok(())
    }
}

/// Returns the end of a snapshot interval that starts now, or `None` if periodic snapshots are disabled.
fn next_snapshot_time(node: &RaftNode) -> Option<Instant> {
    let interval = Duration::from_millis(node.config.snapshot_interval_ms);
    Instant::now().checked_add(interval).filter(|_| !interval.is_zero())
}

/// At most one thread that writes a snapshot. Its result is collected with the next event or tick.
#[derive(Debug, Default)]
struct SnapshotThread {
    thread: Option<JoinHandle<SnapshotResult>>,
}

/// The position and size of a written snapshot.
type SnapshotResult = Result<(LogPosition, usize), StoreError>;

impl SnapshotThread {
    fn is_running(&self) -> bool {
        self.thread.is_some()
    }

    fn start(&mut self, write: impl FnOnce() -> SnapshotResult + Send + 'static) {
        let builder = std::thread::Builder::new().name("metadata-snapshot".to_owned());
        match builder.spawn(write) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => tracing::warn!(%error, "Cannot start the snapshot thread"),
        }
    }

    fn take_finished(&mut self) -> Option<SnapshotResult> {
        self.thread.take_if(|thread| thread.is_finished()).and_then(join_snapshot_thread)
    }

    fn join(&mut self) {
        if let Some(Err(error)) = self.thread.take().and_then(join_snapshot_thread) {
            tracing::warn!(%error, "Cannot write a metadata snapshot");
        }
    }
}

/// Joins a snapshot thread and returns its result. A panic is logged and yields `None`.
fn join_snapshot_thread(thread: JoinHandle<SnapshotResult>) -> Option<SnapshotResult> {
    let log_panic = |panic: &Box<dyn Any + Send>| {
        tracing::error!(reason = panic_message(&**panic), "The snapshot thread panicked");
    };
    thread.join().inspect_err(log_panic).ok()
}

/// Generates seeds for commands: 128 random bits from the OS, plus a counter spread over both halves.
#[derive(Debug)]
struct SeedGenerator {
    base: u128,
    count: u64,
}

impl SeedGenerator {
    fn from_system() -> std::io::Result<Self> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)?;
        Ok(SeedGenerator { base: u128::from_le_bytes(bytes), count: 0 })
    }

    fn next(&mut self) -> u128 {
        /// 2^128 divided by the golden ratio, rounded to an odd number. Its multiples are well distributed.
        const STEP: u128 = 0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835;
        self.count += 1;
        self.base.wrapping_add(STEP.wrapping_mul(u128::from(self.count)))
    }
}

pub(crate) fn queue(bound: usize) -> (SyncSender<RaftEvent>, Receiver<RaftEvent>) {
    sync_channel(bound)
}

fn now_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// A fetch response from a voter, queued for the observer thread.
pub(crate) struct FetchedMetadata {
    pub(crate) response: Response,
    /// Receives the position of the image after the response is applied.
    pub(crate) replayed: oneshot::Sender<LogPosition>,
    pub(crate) permit: QueuePermit,
}
