//! The metadata observer of a node that does not vote (`process.roles=broker`).
//!
//! It fetches committed entries from the voters (`handle/observers.rs` is their side) and replays them. It stores
//! nothing on disk, because a starting broker has to contact the quorum anyway. If the quorum is unavailable, it keeps
//! its last image.

pub(crate) mod fallback;

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use protocol_codec::messages::quorum_fetch::{QuorumEntry, Request, Response};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::sync::oneshot;

use crate::config::ControllerConfig;
use crate::error::ControllerError;
use crate::handle::observers::{FETCH_MAX_BYTES, FETCH_MAX_WAIT};
use crate::handle::{ControllerHandle, ControllerNode, StartError};
use crate::image::{LogPosition, MetadataImage};
use crate::metrics::RaftPosition;
use crate::peers::Peers;
use crate::publisher::{MetadataListener, Publication, PublicationSender, Publisher};
use crate::raft::driver::FetchedMetadata;
use crate::raft::driver::RaftEvent;
use crate::raft::node::RaftNodeError;
use crate::raft::replay::{check_cluster, replay_entry};
use crate::raft::{snapshot, store};
use crate::shared::SharedState;
use crate::state::features;
use crate::status::{ControllerState, QuorumStatus, VoterStatus};

/// The backoff after a failed fetch.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

impl ControllerNode {
    /// Starts an observer, which follows the quorum without being a member. Must be called within a Tokio runtime.
    ///
    /// It behaves like [`ControllerNode::start`], except that only [`ControllerHandle::shutdown`] stops it.
    ///
    /// # Errors
    /// [`StartError`] if the node ID is negative or a thread cannot be spawned.
    pub fn observe(
        config: ControllerConfig,
        listener: MetadataListener,
        peers: Arc<dyn Peers>,
    ) -> Result<ControllerHandle, StartError> {
        let (handle, receiver) = ControllerHandle::new(&config, peers)?;
        let publisher = Publisher::start(listener, handle.shared().clone());
        let publisher = publisher.map_err(StartError::Thread)?;
        let observer = Observer {
            config,
            image: MetadataImage::default(),
            is_current: false,
            published: LogPosition::default(),
            publications: publisher.publications(),
            shared: handle.shared().clone(),
        };
        std::thread::Builder::new()
            .name("metadata".to_owned())
            .spawn(move || observer.run(&receiver, publisher))
            .map_err(StartError::Thread)?;
        tokio::spawn(fetch_loop(handle.clone()));
        Ok(handle)
    }
}

/// Fetches from the leader, so that DescribeQuorum reports this observer's progress. If the leader is unknown or
/// unreachable, tries the voters in turn. If none responds, clears the known leader.
async fn fetch_loop(handle: ControllerHandle) {
    let mut candidate = None;
    let mut last = LogPosition::default();
    let mut leader = None;
    let mut failures = 0;
    while !handle.state().borrow().is_terminated() {
        if leader.is_none() {
            candidate = handle.next_peer(candidate);
        }
        let Some(target) = leader.or(candidate) else { return };
        match handle.peers().fetch(target, fetch_request(&handle, last, FETCH_MAX_WAIT)).await {
            Ok(response) if is_conclusive(&response) => {
                let (sender, replayed) = oneshot::channel();
                handle.send_peer_event(|permit| {
                    RaftEvent::Fetched(FetchedMetadata { response, replayed: sender, permit })
                });
                match replayed.await {
                    Ok(applied) => last = applied,
                    // The node is shutting down.
                    Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
                }
                // A voter that knows no leader may be isolated, so do not keep fetching from it.
                leader = handle.leader();
                failures = 0;
            }
            Ok(_) | Err(_) => {
                leader = None;
                failures += 1;
                // The first failure may have been the leader, which is tried outside the rotation.
                if failures > handle.others().len() {
                    let status = QuorumStatus { leader: None, ..handle.quorum_status() };
                    handle.shared().set_quorum(status);
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// Returns a request for the committed entries after `last`.
fn fetch_request(handle: &ControllerHandle, last: LogPosition, max_wait: Duration) -> Request {
    Request {
        from_node: handle.node_id().0,
        from_directory: handle.local_voter().directory_id,
        last_index: last.index.cast_signed(),
        last_term: last.term.cast_signed(),
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        max_bytes: FETCH_MAX_BYTES,
        ..Request::default()
    }
}

/// Returns whether the response contains log data or reports that the logs have diverged.
fn is_conclusive(response: &Response) -> bool {
    [ErrorCode::None.code(), ErrorCode::FencedLeaderEpoch.code()].contains(&response.error_code)
}

struct Observer {
    config: ControllerConfig,
    image: MetadataImage,
    /// Whether the image has ever caught up with a voter.
    is_current: bool,
    /// The position of the last published image.
    published: LogPosition,
    publications: PublicationSender,
    shared: Arc<SharedState>,
}

impl Observer {
    fn run(mut self, events: &Receiver<RaftEvent>, publisher: Publisher) {
        let state = loop {
            match events.recv() {
                Ok(RaftEvent::Submit { reply, .. }) => {
                    reply(Err(ControllerError::NotController { leader: self.shared.leader() }));
                }
                Ok(RaftEvent::Fetched(FetchedMetadata { response, replayed, permit })) => {
                    drop(permit);
                    if let Err(error) = self.apply_response(response) {
                        tracing::error!(reason = %error, "Cannot apply the metadata fetched from the quorum");
                        break ControllerState::Failed(error.to_string().into());
                    }
                    // The fetch task may have stopped.
                    let _stopped = replayed.send(self.image.last_applied);
                }
                Ok(RaftEvent::Shutdown) | Err(_) => break ControllerState::Stopped,
                // The remaining events concern only voters.
                Ok(_) => {}
            }
        };
        drop(publisher);
        self.shared.set_state(state);
    }

    fn apply_response(&mut self, response: Response) -> Result<(), RaftNodeError> {
        if response.error_code != ErrorCode::None.code() {
            // Following a diverged log would delete all data that the cluster no longer knows about.
            return Err(RaftNodeError::Diverged);
        }
        if let Some(bytes) = response.snapshot {
            let image = snapshot::decode(&bytes)?;
            if image.last_applied > self.image.last_applied {
                self.image = image;
            }
        }
        for QuorumEntry { index, term, content } in response.entries {
            let at = LogPosition { index: index.cast_unsigned(), term: term.cast_unsigned() };
            // A late response may repeat entries that are already applied.
            if at.index == self.image.last_applied.index + 1 {
                replay_entry(&mut self.image, &store::entry_from_content(at, content.to_vec()))?;
            }
        }
        check_cluster(&self.image, &self.config)?;
        let applied = i64::try_from(self.image.last_applied.index).unwrap_or(i64::MAX);
        let becomes_current = !self.is_current
            && applied + 1 >= response.high_watermark
            && features::is_bootstrapped(&self.image);
        self.is_current |= becomes_current;
        self.shared.set_quorum(self.status(response.leader_id, response.leader_epoch, applied + 1));
        let end = applied + 1;
        let now = Instant::now();
        let position =
            RaftPosition { role: RaftPosition::OBSERVER, vote: None, log_end_offset: end };
        self.shared.metrics.lock().record(position, end, now, now);
        // Never publish an image that is older than the state of the cluster at startup.
        if self.is_current && self.published != self.image.last_applied {
            self.published = self.image.last_applied;
            self.publications.publish(Publication {
                image: Some(Arc::new(self.image.clone())),
                replies: Vec::new(),
                is_current: becomes_current,
            });
        }
        Ok(())
    }

    fn status(&self, leader: i32, leader_epoch: i32, high_watermark: i64) -> QuorumStatus {
        let voters = self.image.voters.voters.iter().map(|voter| VoterStatus {
            node_id: voter.node_id,
            directory_id: voter.directory_id,
            log_end_offset: None,
            ms_since_contact: None,
        });
        QuorumStatus {
            leader_endpoint: None,
            leader: BrokerId::from_wire(leader),
            leader_epoch,
            high_watermark,
            voters: voters.collect(),
            observers: Vec::new(),
        }
    }
}
