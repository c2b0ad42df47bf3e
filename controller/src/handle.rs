//! The broker's interface to the controller: starts it, submits commands and reads the image.

pub mod observers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use protocol_codec::messages::quorum_messages::RaftMessage;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::command::{AnyCommand, AnyOutcome, CallBalancer, Command, outcome_of};
use crate::config::ControllerConfig;
use crate::error::ControllerError;
use crate::features::balancer::link::BalancerLink;
use crate::image::MetadataImage;
use crate::image::voters::Voter;
use crate::metrics::RaftMetrics;
use crate::peers::Peers;
use crate::raft::driver;
use crate::raft::driver::{QueuePermit, RaftEvent};
use crate::raft::node::RaftNodeError;
use crate::shared::SharedState;
use crate::status::{ControllerState, QuorumStatus};

/// The maximum number of commands in flight. Further ones wait in [`ControllerHandle::submit`].
const COMMANDS_IN_FLIGHT_MAX: usize = 1024;

/// The maximum number of queued message batches from peers. Further ones are dropped.
const RECEIVED_MAX: usize = 256;

/// Extra queue capacity for other events.
const OTHER_EVENTS_MAX: usize = 16;

/// How long a stopping leader waits for the leadership transfer, which takes two round trips.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// An error that prevents the controller from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{}", .0.with_remedy())]
    Node(#[from] RaftNodeError),
    #[error("node id {0} is negative")]
    NegativeNodeId(BrokerId),
    #[error("cannot start the controller's thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// Starts controllers.
#[derive(Debug)]
pub struct ControllerNode;

/// A handle to a running controller. The controller stops when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    local: Voter,
    /// The other voters in the configuration.
    pub(crate) others: Arc<[BrokerId]>,
    events: SyncSender<RaftEvent>,
    permits: Arc<Semaphore>,
    /// Limits the number of queued events from peers.
    peer_event_permits: Arc<Semaphore>,
    peers: Arc<dyn Peers>,
    pub(crate) shared: Arc<SharedState>,
    state: watch::Receiver<ControllerState>,
}

impl ControllerHandle {
    /// Creates a handle and the event receiver for a thread that has not started yet.
    pub(crate) fn new(
        config: &ControllerConfig,
        peers: Arc<dyn Peers>,
    ) -> Result<(Self, Receiver<RaftEvent>), StartError> {
        let local = config.local;
        if local.node_id.0 < 0 {
            return Err(StartError::NegativeNodeId(local.node_id));
        }
        let (state_sender, state) = watch::channel(ControllerState::Starting);
        let shared = Arc::new(SharedState {
            image: ArcSwap::from_pointee(MetadataImage::default()),
            applied: watch::Sender::new(0),
            quorum: Mutex::default(),
            metrics: Mutex::default(),
            leader: watch::Sender::new(None),
            observers: Mutex::default(),
            state: state_sender,
            rounds: AtomicU64::new(0),
            keepalive: Mutex::default(),
            has_hung_log_dir: AtomicBool::new(false),
            is_bypassed: watch::Sender::new(false),
            was_restored: AtomicBool::new(false),
            is_rolled_back: AtomicBool::new(false),
            balancer: BalancerLink::default(),
            leader_acl_exceptions: ArcSwapOption::empty(),
            leader_metadata_limits: None.into(),
        });
        let (events, receiver) =
            driver::queue(COMMANDS_IN_FLIGHT_MAX + RECEIVED_MAX + OTHER_EVENTS_MAX);
        let handle = ControllerHandle {
            local,
            others: config
                .configured_voters
                .iter()
                .copied()
                .filter(|id| *id != local.node_id)
                .collect(),
            events,
            permits: Arc::new(Semaphore::new(COMMANDS_IN_FLIGHT_MAX)),
            peer_event_permits: Arc::new(Semaphore::new(RECEIVED_MAX)),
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
    pub fn receive(&self, from: BrokerId, messages: Vec<RaftMessage>) {
        self.send_peer_event(|permit| RaftEvent::Receive { from, messages, permit });
    }

    /// Reports that the connection to a peer closed and could not be reestablished. If that peer is the leader, an
    /// election starts immediately.
    pub fn peer_lost(&self, node_id: BrokerId) {
        self.send_peer_event(|permit| RaftEvent::PeerLost { node_id, permit });
    }

    /// Reports that a lost peer is reachable again.
    pub fn peer_reconnected(&self, node_id: BrokerId) {
        self.send_peer_event(|permit| RaftEvent::PeerReconnected { node_id, permit });
    }

    pub(crate) fn send_peer_event(&self, event: impl FnOnce(QueuePermit) -> RaftEvent) {
        if let Ok(permit) = self.peer_event_permits.clone().try_acquire_owned() {
            // The permit reserves queue capacity, so this fails only if the controller has stopped.
            let _stopped = self.events.try_send(event(permit));
        }
    }

    /// Executes a command if this node is the leader, and waits until it is committed, applied and published to the
    /// listener.
    ///
    /// # Errors
    /// [`ControllerError`] if the command has no outcome, for example because this node is not the leader.
    pub async fn execute_locally<C: Command>(
        &self,
        command: C,
    ) -> Result<C::Outcome, ControllerError> {
        outcome_of::<C>(self.execute_any(command.into()).await?)
    }

    pub(crate) async fn execute_any(
        &self,
        command: AnyCommand,
    ) -> Result<AnyOutcome, ControllerError> {
        if self.shared.is_bypassed() {
            return Err(ControllerError::NotController { leader: self.leader() });
        }
        if let AnyCommand::CallBalancer(CallBalancer(call)) = command {
            let result = self.shared.balancer.call(call, self.leader()).await;
            return result.map(AnyOutcome::CallBalancer);
        }
        let mut is_bypassed = self.shared.is_bypassed.subscribe();
        tokio::select! {
            biased;
            result = self.execute_on_raft_thread(command) => result,
            _bypassed = is_bypassed.wait_for(|is| *is) => Err(ControllerError::OutcomeUnknown),
        }
    }

    async fn execute_on_raft_thread(
        &self,
        command: AnyCommand,
    ) -> Result<AnyOutcome, ControllerError> {
        // The semaphore is never closed, so this always yields a permit.
        let permit = self.permits.clone().acquire_owned().await.ok();
        let (sender, receiver) = oneshot::channel();
        let reply = Box::new(move |result| {
            drop(permit);
            // The caller may have been cancelled.
            let _cancelled = sender.send(result);
        });
        match self.events.try_send(RaftEvent::Submit { command, reply }) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                return Err(self.stopped_error());
            }
        }
        receiver.await.unwrap_or_else(|_| Err(self.stopped_error()))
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
        if is_ready { Ok(self.image()) } else { Err(self.stopped_error()) }
    }

    /// Subscribes to the controller's state. A broker must shut down if its controller fails.
    pub fn state(&self) -> watch::Receiver<ControllerState> {
        self.state.clone()
    }

    /// Returns whether this node has found, since it started, that its metadata was restored from a backup.
    pub fn was_restored(&self) -> bool {
        self.shared.was_restored.load(Ordering::Acquire)
    }

    /// Returns whether this node has found that a majority of the voters was restored from backups or copied, until
    /// [`Self::end_rollback`]. The metadata may then lack committed changes.
    pub fn is_rolled_back(&self) -> bool {
        self.shared.is_rolled_back.load(Ordering::Acquire)
    }

    /// Reports that the leader epochs have been skipped after a rollback. Until then, the rollback survives restarts.
    pub fn end_rollback(&self) {
        let _stopped = self.events.try_send(RaftEvent::EndRollback);
    }

    /// Reports whether a log directory of this node is hung. The metadata log is often on the same disk, so an active
    /// controller whose write blocks then resigns without waiting for a second timeout.
    pub fn set_has_hung_log_dir(&self, is_hung: bool) {
        self.shared.has_hung_log_dir.store(is_hung, Ordering::Relaxed);
    }

    /// Returns the identity of this node in the quorum.
    pub fn local_voter(&self) -> Voter {
        self.local
    }

    pub(crate) fn node_id(&self) -> BrokerId {
        self.local.node_id
    }

    /// Returns the nodes that may know the leader: the other configured voters and the other current voters.
    pub(crate) fn others(&self) -> BTreeSet<BrokerId> {
        let image = self.image();
        let voters = image.voters.voters.iter().map(|voter| voter.node_id);
        self.others.iter().copied().chain(voters).filter(|id| *id != self.local.node_id).collect()
    }

    /// Returns the node to try after `last`, in round-robin order.
    pub(crate) fn next_peer(&self, last: Option<BrokerId>) -> Option<BrokerId> {
        let others = self.others();
        let next = last.and_then(|last| others.iter().find(|id| **id > last));
        next.or(others.first()).copied()
    }

    pub(crate) fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    pub(crate) fn peers(&self) -> &Arc<dyn Peers> {
        &self.peers
    }

    /// Returns whether this node is the sole voter.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.shared.image.load().voters.is_sole_voter(&self.local)
    }

    /// Returns the quorum leader, if one is known.
    pub fn leader(&self) -> Option<BrokerId> {
        self.shared.leader()
    }

    /// Returns this node's link to the balancer.
    pub fn balancer(&self) -> &BalancerLink {
        &self.shared.balancer
    }

    /// Subscribes to [`Self::leader`]. Do not hold a borrowed value across another call of this handle.
    pub fn watch_leader(&self) -> watch::Receiver<Option<BrokerId>> {
        self.shared.leader.subscribe()
    }

    /// Waits until the image includes the entry at `index`.
    ///
    /// # Errors
    /// [`ControllerError::Stopped`] if the controller stops first.
    pub async fn wait_for_applied(&self, index: u64) -> Result<(), ControllerError> {
        let mut applied = self.shared.applied.subscribe();
        let mut state = self.state.clone();
        tokio::select! {
            reached = applied.wait_for(|applied| *applied >= index) => {
                reached.map(|_| ()).map_err(|_| self.stopped_error())
            }
            terminated = state.wait_for(ControllerState::is_terminated) => {
                // `stopped_error` takes the channel's read lock again.
                drop(terminated);
                Err(self.stopped_error())
            }
        }
    }

    /// Returns the local view of the quorum, for DescribeQuorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        self.shared.quorum.lock().clone()
    }

    /// Returns this node's role in the quorum and the activity of its metadata log.
    pub fn raft_metrics(&self) -> RaftMetrics {
        self.shared.metrics.lock().metrics
    }

    /// Transfers quorum leadership to another voter, if this node is the leader. The wait is short, because the other
    /// nodes may be shutting down too.
    pub async fn transfer_leadership(&self) {
        let local = Some(self.local.node_id);
        if self.is_sole_voter()
            || self.leader() != local
            || self.events.try_send(RaftEvent::TransferLeadership).is_err()
        {
            return;
        }
        let mut leader = self.watch_leader();
        let transferred = leader.wait_for(|leader| *leader != local);
        // If the transfer times out, the other voters elect a leader after this node has stopped.
        let _in_time = tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, transferred).await;
    }

    /// Transfers leadership, completes the submitted commands and stops. Returns after the raft thread has released the
    /// store.
    pub async fn shutdown(&self) {
        self.transfer_leadership().await;
        let mut state = self.state.clone();
        // The queue cannot be full: permits limit the commands, and there is extra capacity.
        if self.events.try_send(RaftEvent::Shutdown).is_ok() {
            let _closed = state.wait_for(ControllerState::is_terminated).await;
        }
    }

    pub(crate) fn stopped_error(&self) -> ControllerError {
        ControllerError::Stopped(match &*self.state.borrow() {
            ControllerState::Failed(reason) => reason.clone(),
            ControllerState::Starting | ControllerState::Ready | ControllerState::Stopped => {
                "it was shut down".into()
            }
        })
    }
}
