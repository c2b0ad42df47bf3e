//! How the rest of the broker talks to the controller: start it, submit commands, read the image.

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

/// Commands that may be under way; more wait in [`ControllerHandle::submit`].
const COMMANDS_IN_FLIGHT_MAX: usize = 1024;

/// Deliveries of other nodes that may wait; more are dropped.
const RECEIVED_MAX: usize = 256;

/// Room in the queue beyond these, for events of other kinds.
const OTHER_EVENTS_MAX: usize = 16;

/// How long a stopping leader waits for its successor, which takes two messages there and back.
const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// Why a controller cannot start.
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

/// A started controller. Clones share it; it stops when the last one is dropped.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    me: Voter,
    /// The other nodes of the quorum, as the configuration lists them.
    pub(crate) others: Arc<[i32]>,
    events: SyncSender<Event>,
    permits: Arc<Semaphore>,
    /// Room in the queue for what comes from other nodes.
    room: Arc<Semaphore>,
    peers: Arc<dyn Peers>,
    pub(crate) shared: Arc<Shared>,
    state: watch::Receiver<ControllerState>,
}

impl ControllerHandle {
    /// The handle of a thread that is yet to start, with its events.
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

    /// The newest image. Empty until [`ControllerHandle::ready`] has returned once.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shared.image.load_full()
    }

    /// Takes what another node has sent. Dropped when there is too much: raft says it again.
    pub fn receive(&self, from: i32, messages: Vec<RaftMessage>) {
        self.tell(|room| Event::Receive { from, messages, room });
    }

    /// Hears that the connection to another node has ended and could not be made again. If that node
    /// leads, another is elected at once.
    pub fn peer_lost(&self, node_id: i32) {
        self.tell(|room| Event::PeerLost { node_id, room });
    }

    /// Hears that a node which was lost can be reached again.
    pub fn peer_found(&self, node_id: i32) {
        self.tell(|room| Event::PeerFound { node_id, room });
    }

    pub(crate) fn tell(&self, event: impl FnOnce(Room) -> Event) {
        if let Ok(room) = self.room.clone().try_acquire_owned() {
            // Only a stopped controller has no room left.
            let _stopped = self.events.try_send(event(room));
        }
    }

    /// Decides a command here, if this node leads, and waits until it is committed, replayed and told
    /// to the listener.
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
        // The semaphore is never closed, so there always is a permit in the end.
        let permit = self.permits.clone().acquire_owned().await.ok();
        let (sender, answer) = oneshot::channel();
        let reply = Box::new(move |result| {
            drop(permit);
            // The one who asked may have gone away meanwhile.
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

    /// Waits until the image is current.
    pub async fn ready(&self) -> Result<Arc<MetadataImage>, ControllerError> {
        let mut state = self.state.clone();
        let started = state.wait_for(|state| *state != ControllerState::Starting).await;
        // This releases the channel's read lock, which `stopped` takes again.
        let is_ready = started.is_ok_and(|state| *state == ControllerState::Ready);
        if is_ready { Ok(self.image()) } else { Err(self.stopped()) }
    }

    /// Watches the controller's life: a broker whose controller has failed must stop too.
    pub fn state(&self) -> watch::Receiver<ControllerState> {
        self.state.clone()
    }

    /// Returns whether this node has found, since it started, that its metadata was restored from a backup.
    pub fn was_restored(&self) -> bool {
        self.shared.was_restored.load(Ordering::Acquire)
    }

    /// This node as a member of the quorum.
    pub fn me(&self) -> Voter {
        self.me
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.me.node_id
    }

    /// All who may know the leader: those that the configuration lists, and those who vote by now.
    pub(crate) fn others(&self) -> BTreeSet<i32> {
        let image = self.image();
        let voters = image.voters.voters.iter().map(|voter| voter.node_id);
        self.others.iter().copied().chain(voters).filter(|id| *id != self.me.node_id).collect()
    }

    /// Whom of them to ask after this one, each in turn.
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

    /// Whether this node decides everything by itself.
    pub(crate) fn is_alone(&self) -> bool {
        self.shared.image.load().voters.is_sole_voter(&self.me)
    }

    /// The node that leads the quorum, if one is known.
    pub fn leader(&self) -> Option<i32> {
        self.shared.leader()
    }

    pub(crate) fn watch_leader(&self) -> watch::Receiver<Option<i32>> {
        self.shared.leader.subscribe()
    }

    /// Waits until the image has replayed this entry.
    pub async fn applied(&self, index: u64) -> Result<(), ControllerError> {
        let mut applied = self.shared.applied.subscribe();
        let mut state = self.state.clone();
        tokio::select! {
            reached = applied.wait_for(|applied| *applied >= index) => {
                reached.map(|_| ()).map_err(|_| self.stopped())
            }
            over = state.wait_for(ControllerState::is_over) => {
                // `stopped` takes the channel's read lock again.
                drop(over);
                Err(self.stopped())
            }
        }
    }

    /// The quorum, for DescribeQuorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        self.shared.quorum.lock().clone()
    }

    /// Has another node lead, if this one does and there is one. Waits for it, but not for long: the
    /// others may be stopping too.
    pub async fn hand_over(&self) {
        let me = Some(self.me.node_id);
        if self.is_alone() || self.leader() != me || self.events.try_send(Event::HandOver).is_err()
        {
            return;
        }
        let mut leader = self.watch_leader();
        let handed_over = leader.wait_for(|leader| *leader != me);
        // If nobody takes it, the others elect one when this node is gone.
        let _in_time = tokio::time::timeout(HAND_OVER_MAX, handed_over).await;
    }

    /// Hands over the leadership, answers what has been submitted, then stops; returns when the thread
    /// has let go of the store.
    pub async fn shutdown(&self) {
        self.hand_over().await;
        let mut state = self.state.clone();
        // A full queue cannot be: there is room beyond the commands, which have permits.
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
