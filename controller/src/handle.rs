//! The broker's interface to the controller: starts it, submits commands and reads the image.

pub mod observers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use protocol_codec::messages::quorum_messages::RaftMessage;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::command::{Command, Outcome};
use crate::config::ControllerConfig;
use crate::error::ControllerError;
use crate::image::MetadataImage;
use crate::image::voters::Voter;
use crate::peers::Peers;
use crate::raft::driver;
use crate::raft::driver::{Event, Room};
use crate::raft::node::NodeError;
use crate::shared::Shared;
use crate::status::{ControllerState, QuorumStatus};

/// The maximum number of commands in flight. Further ones wait in [`ControllerHandle::submit`].
const COMMANDS_IN_FLIGHT_MAX: usize = 1024;

/// The maximum number of queued message batches from peers. Further ones are dropped.
const RECEIVED_MAX: usize = 256;

/// Extra queue capacity for other events.
const OTHER_EVENTS_MAX: usize = 16;

/// How long a stopping leader waits for the leadership transfer, which takes two round trips.
const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// An error that prevents the controller from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{}", .0.with_remedy())]
    Node(#[from] NodeError),
    #[error("node id {0} is negative")]
    NegativeNodeId(i32),
    #[error("cannot start the controller's thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// Starts controllers.
#[derive(Debug)]
pub struct ControllerNode;

/// A handle to a running controller. The controller stops when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    me: Voter,
    /// The other voters in the configuration.
    pub(crate) others: Arc<[i32]>,
    events: SyncSender<Event>,
    permits: Arc<Semaphore>,
    /// Limits the number of queued events from peers.
    room: Arc<Semaphore>,
    peers: Arc<dyn Peers>,
    pub(crate) shared: Arc<Shared>,
    state: watch::Receiver<ControllerState>,
}

impl ControllerHandle {
    /// Creates a handle and the event receiver for a thread that has not started yet.
    pub(crate) fn new(
        config: &ControllerConfig,
        peers: Arc<dyn Peers>,
    ) -> Result<(Self, Receiver<Event>), StartError> {
        let me = config.me;
        if me.node_id < 0 {
            return Err(StartError::NegativeNodeId(me.node_id));
        }
        let (state_sender, state) = watch::channel(ControllerState::Starting);
        let shared = Arc::new(Shared {
            image: ArcSwap::from_pointee(MetadataImage::default()),
            applied: watch::Sender::new(0),
            quorum: Mutex::default(),
            leader: watch::Sender::new(None),
            observers: Mutex::default(),
            state: state_sender,
            rounds: AtomicU64::new(0),
            is_bypassed: watch::Sender::new(false),
            was_restored: AtomicBool::new(false),
        });
        let (events, receiver) =
            driver::queue(COMMANDS_IN_FLIGHT_MAX + RECEIVED_MAX + OTHER_EVENTS_MAX);
        let handle = ControllerHandle {
            me,
            others: config.listed.iter().copied().filter(|id| *id != me.node_id).collect(),
            events,
            permits: Arc::new(Semaphore::new(COMMANDS_IN_FLIGHT_MAX)),
            room: Arc::new(Semaphore::new(RECEIVED_MAX)),
            peers,
            shared,
            state,
        };
        Ok((handle, receiver))
    }

    /// Returns the latest image. It is empty until [`ControllerHandle::ready`] has returned once.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shared.image.load_full()
    }

    /// Queues raft messages from a peer. They are dropped if the queue is full, and raft retransmits them.
    pub fn receive(&self, from: i32, messages: Vec<RaftMessage>) {
        self.tell(|room| Event::Receive { from, messages, room });
    }

    /// Reports that the connection to a peer closed and could not be reestablished. If that peer is the leader, an
    /// election starts immediately.
    pub fn peer_lost(&self, node_id: i32) {
        self.tell(|room| Event::PeerLost { node_id, room });
    }

    /// Reports that a lost peer is reachable again.
    pub fn peer_found(&self, node_id: i32) {
        self.tell(|room| Event::PeerFound { node_id, room });
    }

    pub(crate) fn tell(&self, event: impl FnOnce(Room) -> Event) {
        if let Ok(room) = self.room.clone().try_acquire_owned() {
            // The permit reserves queue capacity, so this fails only if the controller has stopped.
            let _stopped = self.events.try_send(event(room));
        }
    }

    /// Executes a command if this node is the leader, and waits until it is committed, applied and published to the
    /// listener.
    pub(crate) async fn decide(&self, command: Command) -> Result<Outcome, ControllerError> {
        if self.shared.is_bypassed() {
            return Err(ControllerError::NotController { leader: self.leader() });
        }
        let mut is_bypassed = self.shared.is_bypassed.subscribe();
        tokio::select! {
            biased;
            result = self.decide_on_raft_thread(command) => result,
            _bypassed = is_bypassed.wait_for(|is| *is) => Err(ControllerError::OutcomeUnknown),
        }
    }

    async fn decide_on_raft_thread(&self, command: Command) -> Result<Outcome, ControllerError> {
        // The semaphore is never closed, so this always yields a permit.
        let permit = self.permits.clone().acquire_owned().await.ok();
        let (sender, answer) = oneshot::channel();
        let reply = Box::new(move |result| {
            drop(permit);
            // The caller may have been cancelled.
            let _gone = sender.send(result);
        });
        match self.events.try_send(Event::Submit { command, reply }) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                return Err(self.stopped());
            }
        }
        answer.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    /// Waits until the image has caught up with the quorum, and returns it.
    ///
    /// # Errors
    /// [`ControllerError::Stopped`] if the controller stops first.
    pub async fn ready(&self) -> Result<Arc<MetadataImage>, ControllerError> {
        let mut state = self.state.clone();
        let started = state.wait_for(|state| *state != ControllerState::Starting).await;
        // This releases the channel's read lock, which `stopped_error` takes again.
        let is_ready = started.is_ok_and(|state| *state == ControllerState::Ready);
        if is_ready { Ok(self.image()) } else { Err(self.stopped()) }
    }

    /// Subscribes to the controller's state. A broker must shut down if its controller fails.
    pub fn state(&self) -> watch::Receiver<ControllerState> {
        self.state.clone()
    }

    /// Returns whether this node has found, since it started, that its metadata was restored from a backup.
    pub fn was_restored(&self) -> bool {
        self.shared.was_restored.load(Ordering::Acquire)
    }

    /// Returns the identity of this node in the quorum.
    pub fn me(&self) -> Voter {
        self.me
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.me.node_id
    }

    /// Returns the nodes that may know the leader: the other configured voters and the other current voters.
    pub(crate) fn others(&self) -> BTreeSet<i32> {
        let image = self.image();
        let voters = image.voters.voters.iter().map(|voter| voter.node_id);
        self.others.iter().copied().chain(voters).filter(|id| *id != self.me.node_id).collect()
    }

    /// Returns the node to try after `last`, in round-robin order.
    pub(crate) fn next_to_ask(&self, last: Option<i32>) -> Option<i32> {
        let others = self.others();
        let next = last.and_then(|last| others.range(last.saturating_add(1)..).next());
        next.or(others.first()).copied()
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn peers(&self) -> &Arc<dyn Peers> {
        &self.peers
    }

    /// Returns whether this node is the sole voter.
    pub(crate) fn is_alone(&self) -> bool {
        self.shared.image.load().voters.is_sole_voter(&self.me)
    }

    /// Returns the quorum leader, if one is known.
    pub fn leader(&self) -> Option<i32> {
        self.shared.leader()
    }

    pub(crate) fn watch_leader(&self) -> watch::Receiver<Option<i32>> {
        self.shared.leader.subscribe()
    }

    /// Waits until the image includes the entry at `index`.
    ///
    /// # Errors
    /// [`ControllerError::Stopped`] if the controller stops first.
    pub async fn applied(&self, index: u64) -> Result<(), ControllerError> {
        let mut applied = self.shared.applied.subscribe();
        let mut state = self.state.clone();
        tokio::select! {
            reached = applied.wait_for(|applied| *applied >= index) => {
                reached.map(|_| ()).map_err(|_| self.stopped())
            }
            over = state.wait_for(ControllerState::is_over) => {
                // `stopped_error` takes the channel's read lock again.
                drop(over);
                Err(self.stopped())
            }
        }
    }

    /// Returns the local view of the quorum, for DescribeQuorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        self.shared.quorum.lock().clone()
    }

    /// Transfers quorum leadership to another voter, if this node is the leader. The wait is short, because the other
    /// nodes may be shutting down too.
    pub async fn hand_over(&self) {
        let me = Some(self.me.node_id);
        if self.is_alone() || self.leader() != me || self.events.try_send(Event::HandOver).is_err()
        {
            return;
        }
        let mut leader = self.watch_leader();
        let handed_over = leader.wait_for(|leader| *leader != me);
        // If the transfer times out, the other voters elect a leader after this node has stopped.
        let _in_time = tokio::time::timeout(HAND_OVER_MAX, handed_over).await;
    }

    /// Transfers leadership, completes the submitted commands and stops. Returns after the raft thread has released the
    /// store.
    pub async fn shutdown(&self) {
        self.hand_over().await;
        let mut state = self.state.clone();
        // The queue cannot be full: permits limit the commands, and there is extra capacity.
        if self.events.try_send(Event::Shutdown).is_ok() {
            let _closed = state.wait_for(ControllerState::is_over).await;
        }
    }

    pub(crate) fn stopped(&self) -> ControllerError {
        ControllerError::Stopped(match &*self.state.borrow() {
            ControllerState::Failed(reason) => reason.clone(),
            ControllerState::Starting | ControllerState::Ready | ControllerState::Stopped => {
                "it was shut down".into()
            }
        })
    }
}
