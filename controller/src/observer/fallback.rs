//! Keeps the metadata of a voter current while its raft thread is blocked, usually on a hung disk.
//!
//! The node then fetches committed entries from the other voters, as an observer does, and applies them in memory.
//! Its broker therefore still finds the active controller and learns of new partition leaders. The node casts no
//! vote and acknowledges no entry meanwhile, so raft's guarantees are unaffected.

use std::time::Duration;

use protocol_codec::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use super::{Observer, RETRY_BACKOFF, fetch_request};
use crate::config::ControllerConfig;
use crate::handle::ControllerHandle;
use crate::image::MetadataImage;
use crate::publisher::PublicationSender;
use crate::status::ControllerState;

/// The raft thread completes a round at least every 100 ms. It counts as blocked after this time without one.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a voter may hold a fetch. Raft messages share the connection and wait behind it.
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// A shorter delay is a slow fsync rather than a hung disk, and is not logged.
const WARN_AFTER: Duration = Duration::from_secs(3);

/// Watches the raft thread, and fetches in its place while it is blocked. Runs until the controller stops.
pub(crate) async fn run(
    handle: ControllerHandle,
    config: ControllerConfig,
    publications: PublicationSender,
) {
    loop {
        let rounds = handle.shared().rounds();
        sleep(CHECK_INTERVAL).await;
        let state = handle.state().borrow().clone();
        if state.is_terminated() {
            return;
        }
        // The thread of a sole voter sleeps while it has no commands.
        if state != ControllerState::Ready
            || handle.is_sole_voter()
            || handle.shared().rounds() != rounds
        {
            continue;
        }
        let image = MetadataImage::clone(&handle.image());
        let observer = Observer {
            config: config.clone(),
            published: image.last_applied,
            image,
            is_current: true,
            publications: publications.clone(),
            shared: handle.shared().clone(),
        };
        fetch_while_blocked(&handle, observer, rounds).await;
        handle.shared().set_bypassed(false);
    }
}

async fn fetch_while_blocked(handle: &ControllerHandle, mut observer: Observer, rounds: u64) {
    let is_blocked =
        || handle.shared().rounds() == rounds && !handle.state().borrow().is_terminated();
    let mut next_voter = handle.leader().filter(|leader| *leader != handle.node_id());
    let (epoch, since) = (handle.quorum_status().leader_epoch, Instant::now());
    let mut has_warned = false;
    while is_blocked() {
        let Some(voter) = next_voter.or_else(|| handle.next_peer(None)) else { return };
        let request = fetch_request(handle, observer.image.last_applied, FETCH_WAIT);
        let response = handle.peers().fetch(voter, request).await.ok().filter(|response| {
            // While this node is still the leader, nothing can have been committed without it.
            let has_other_leader =
                BrokerId::from_wire(response.leader_id).is_some_and(|id| id != handle.node_id());
            let is_current =
                response.error_code == ErrorCode::None.code() && response.leader_epoch >= epoch;
            is_current && has_other_leader && is_blocked()
        });
        let Some(response) = response else {
            next_voter = handle.next_peer(Some(voter));
            sleep(RETRY_BACKOFF).await;
            continue;
        };
        next_voter = BrokerId::from_wire(response.leader_id);
        if let Err(error) = observer.apply_response(response) {
            tracing::error!(%error, "Cannot apply the metadata fetched from another voter");
            return;
        }
        handle.shared().set_bypassed(true);
        if since.elapsed() >= WARN_AFTER && !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "The metadata log does not respond, so this node fetches the metadata from the other voters and \
                 does not vote. Check the disk of the metadata log directory"
            );
        }
    }
    if has_warned && handle.shared().rounds() != rounds {
        tracing::info!("The metadata log responds again, and this node rejoins the quorum");
    }
}
