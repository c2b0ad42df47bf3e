//! How the rest of the broker talks to the controller: start it, submit commands, read the image.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use protocol_codec::Uuid;
use protocol_codec::messages::quorum_messages::RaftMessage;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::command::{Command, Outcome};
use crate::config_rules::ConfigRules;
use crate::image::MetadataImage;
use crate::image::controllers::ControllerEndpoint;
use crate::image::security::ScramCredential;
use crate::image::voters::{Voter, VoterSet};
use crate::observer::fallback;
use crate::observer::serving::Observers;
use crate::peers::Peers;
use crate::publisher::{Listener, Publisher};
use crate::raft::driver::{self, Driver, Event, Room};
use crate::raft::node::{Node, NodeError};
use crate::raft::store::RaftStore;

/// Commands that may be under way; more wait in [`ControllerHandle::submit`].
const COMMANDS_IN_FLIGHT_MAX: usize = 1024;

/// Deliveries of other nodes that may wait; more are dropped.
const RECEIVED_MAX: usize = 256;

/// Room in the queue beyond these, for events of other kinds.
const OTHER_EVENTS_MAX: usize = 16;

/// How long a stopping leader waits for its successor, which takes two messages there and back.
const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// Entries that stay in the log of a quorum after a snapshot, so that a follower that lags a little
/// need not get the whole state.
const ENTRIES_KEPT_FOR_FOLLOWERS: u64 = 1000;

/// What a node needs to know of itself and its quorum.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// `node.id`, and the id of the directory that holds the metadata.
    pub me: Voter,
    /// Who votes first in a new cluster, the same on each of them. A node that has metadata takes it
    /// from there, and one that is not among these waits until the others fill it.
    pub voters: Vec<Voter>,
    /// The node ids of all who shall vote, as the configuration lists them. A node that is listed and
    /// no member asks to become one.
    pub listed: Vec<i32>,
    /// Where the others find this node, for those that do not list it.
    pub endpoint: Option<ControllerEndpoint>,
    /// The id that a new cluster gets, and that an existing one must have.
    pub cluster_id: Option<Arc<str>>,
    /// What users log in with who are made when this node leads, if the cluster has never heard of them.
    pub first_credentials: Vec<ScramCredential>,
    /// `broker.session.timeout.ms`: a broker that is silent for longer is hidden from clients.
    pub session_timeout_ms: i64,
    /// A voter starts an election after one to two times this long without a leader.
    pub election_timeout_ms: i64,
    /// A snapshot is taken when this many bytes of entries came after the last one.
    pub snapshot_bytes: u64,
}

impl ControllerConfig {
    /// [`ControllerConfig::snapshot_bytes`] where nothing says otherwise: replaying this much at the
    /// start takes milliseconds.
    pub const SNAPSHOT_BYTES_DEFAULT: u64 = 1024 * 1024;

    /// Kafka's default.
    pub const SESSION_TIMEOUT_MS_DEFAULT: i64 = 9000;

    /// The default of [`ControllerConfig::election_timeout_ms`].
    pub const ELECTION_TIMEOUT_MS_DEFAULT: i64 = 1000;

    /// A node that is its own quorum.
    pub fn sole_voter(node_id: i32, cluster_id: impl Into<Arc<str>>) -> Self {
        let me = Voter { node_id, directory_id: Uuid::ZERO };
        ControllerConfig {
            me,
            voters: vec![me],
            listed: vec![node_id],
            endpoint: None,
            cluster_id: Some(cluster_id.into()),
            first_credentials: Vec::new(),
            session_timeout_ms: Self::SESSION_TIMEOUT_MS_DEFAULT,
            election_timeout_ms: Self::ELECTION_TIMEOUT_MS_DEFAULT,
            snapshot_bytes: Self::SNAPSHOT_BYTES_DEFAULT,
        }
    }

    /// How many entries stay in the log when a snapshot covers them.
    pub(crate) fn entries_kept(&self, members: &VoterSet) -> u64 {
        if members.members().any(|member| *member != self.me) {
            ENTRIES_KEPT_FOR_FOLLOWERS
        } else {
            0
        }
    }
}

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

/// Why a command got no answer. [`crate::ApiError`]s are answers and come inside an [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ControllerError {
    /// From a node that was asked to decide: it does not lead. From [`ControllerHandle::submit`]: nobody
    /// was found who does.
    #[error("no active controller answers")]
    NotController { leader: Option<i32> },
    #[error("the leadership was lost before the change was committed; it may or may not happen")]
    OutcomeUnknown,
    #[error(
        "the disk that holds the metadata is nearly full; nothing was changed. What still works and \
         helps: delete topics, lower their retention, delete other files"
    )]
    NoSpace,
    #[error(
        "The total record(s) size of {bytes} exceeds the maximum allowed batch size of {max}; ask for less \
         at a time"
    )]
    TooLarge { bytes: usize, max: usize },
    #[error("the controller has stopped: {0}")]
    Stopped(Arc<str>),
    #[error("the controller failed to decide: {0}")]
    Internal(String),
}

/// The life of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerState {
    /// The image does not yet say what the quorum knew when this node started.
    Starting,
    /// The image has caught up with the quorum.
    Ready,
    /// Stopped as it was told to.
    Stopped,
    /// Stopped because it could not go on, for this reason.
    Failed(Arc<str>),
}

impl ControllerState {
    pub(crate) fn is_over(&self) -> bool {
        matches!(self, ControllerState::Stopped | ControllerState::Failed(_))
    }
}

/// The quorum as a node sees it. Offsets are those of Kafka: an entry's index, and one more for an end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<VoterStatus>,
    /// Who gets everything and does not vote.
    pub observers: Vec<VoterStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterStatus {
    pub node_id: i32,
    pub directory_id: Uuid,
    /// `None` where only the leader knows.
    pub log_end_offset: Option<i64>,
    /// How long ago the leader heard of it; `None` where only the leader knows, or if it never did.
    pub silent_ms: Option<i64>,
}

/// Starts controllers.
#[derive(Debug)]
pub struct ControllerNode;

/// A started controller. Clones share it; it stops when the last one is dropped.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    me: Voter,
    /// The other nodes of the quorum, as the configuration lists them.
    others: Arc<[i32]>,
    events: SyncSender<Event>,
    permits: Arc<Semaphore>,
    /// Room in the queue for what comes from other nodes.
    room: Arc<Semaphore>,
    peers: Arc<dyn Peers>,
    shared: Arc<Shared>,
    state: watch::Receiver<ControllerState>,
}

/// What the driver's thread shows to the handles.
#[derive(Debug)]
pub(crate) struct Shared {
    image: ArcSwap<MetadataImage>,
    /// The last entry in the image.
    applied: watch::Sender<u64>,
    quorum: Mutex<QuorumStatus>,
    leader: watch::Sender<Option<i32>>,
    /// Who follows this node without a vote.
    pub(crate) observers: Mutex<Observers>,
    state: watch::Sender<ControllerState>,
    /// The number of rounds that the raft thread has completed.
    rounds: AtomicU64,
    /// True while the raft thread is blocked and another node is the active controller.
    is_bypassed: watch::Sender<bool>,
    pub(crate) was_restored: AtomicBool,
}

impl ControllerNode {
    /// Opens what the store holds and starts the node's thread. A sole voter leads at once; wait
    /// with [`ControllerHandle::ready`] before using the image. A node that is listed asks to be taken
    /// in whenever it is no member, on the runtime from which this is called, until it is shut down.
    ///
    /// `listener` runs on a thread of its own for new images, before readers see them and before
    /// the commands that made them are answered. Its first delta is against an empty image, so that it
    /// holds everything there is. It must not wait for a command.
    pub fn start(
        config: ControllerConfig,
        store: Box<dyn RaftStore>,
        rules: Arc<dyn ConfigRules>,
        listener: Listener,
        peers: Arc<dyn Peers>,
    ) -> Result<ControllerHandle, StartError> {
        let me = config.me;
        let (takes_part, endpoint) = (config.listed.contains(&me.node_id), config.endpoint.clone());
        let (handle, receiver) = ControllerHandle::new(&config, peers.clone())?;
        let node = Node::new(config.clone(), store, rules)?;
        // What it knows may be old: another member may have taken its place since.
        let may_be_new = takes_part && !node.image().voters.is_sole_voter(&me);
        let shared = handle.shared.clone();
        shared.set_quorum(node.quorum_status());
        let publisher = Publisher::start(listener, shared.clone()).map_err(StartError::Thread)?;
        let publications = publisher.publications();
        let driver = Driver::new(node, publisher, receiver, shared, peers);
        let driver = driver.map_err(StartError::Thread)?;
        std::thread::Builder::new()
            .name("metadata".to_owned())
            .spawn(move || driver.run())
            .map_err(StartError::Thread)?;
        if may_be_new && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(handle.clone().take_part(endpoint));
        }
        if !handle.others.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(fallback::run(handle.clone(), config, publications));
        }
        Ok(handle)
    }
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

impl Shared {
    pub(crate) fn leader(&self) -> Option<i32> {
        *self.leader.borrow()
    }

    pub(crate) fn count_round(&self) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    pub(crate) fn is_bypassed(&self) -> bool {
        *self.is_bypassed.borrow()
    }

    pub(crate) fn set_bypassed(&self, is_bypassed: bool) {
        self.is_bypassed.send_replace(is_bypassed);
    }

    pub(crate) fn publish(&self, image: Arc<MetadataImage>) {
        let applied = image.last_applied.index;
        self.image.store(image);
        self.applied.send_replace(applied);
    }

    pub(crate) fn set_quorum(&self, status: QuorumStatus) {
        let leader = status.leader;
        *self.quorum.lock() = status;
        self.leader.send_if_modified(|current| std::mem::replace(current, leader) != leader);
    }

    pub(crate) fn set_state(&self, state: ControllerState) {
        self.state.send_if_modified(|current| {
            let changed = *current != state;
            *current = state;
            changed
        });
    }
}
