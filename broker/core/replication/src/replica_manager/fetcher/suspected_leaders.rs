//! Tracks leaders that may have just failed.
//!
//! When a leader's process exits, its clients immediately request metadata from another broker, which takes a few
//! milliseconds to learn of the new leader. Sending a client back to the dead leader costs far more: librdkafka retries
//! only after a second. Metadata requests therefore wait until the controller has decided.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::{ControllerHandle, MetadataImage};
use protocol_codec::BrokerId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long requests wait for an unreachable leader to be replaced. It is bounded because no controller may be
/// available.
const SUSPICION_TIMEOUT: Duration = Duration::from_secs(1);

/// The leaders whose connections have failed and that have not responded since.
#[derive(Debug)]
pub struct SuspectedLeaders(watch::Sender<BTreeMap<BrokerId, Suspicion>>);

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    /// The epoch of the suspected registration.
    broker_epoch: i64,
    until: Instant,
}

impl Default for SuspectedLeaders {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

impl SuspectedLeaders {
    /// Records that the connection to a leader has failed.
    pub fn suspect(&self, leader: BrokerId, image: &MetadataImage) {
        let Some(broker) = image.brokers.get(leader) else { return };
        let suspicion =
            Suspicion { broker_epoch: broker.epoch, until: Instant::now() + SUSPICION_TIMEOUT };
        self.0.send_if_modified(|suspects| {
            let is_known =
                suspects.get(&leader).is_some_and(|old| old.broker_epoch == broker.epoch);
            if !is_known {
                suspects.insert(leader, suspicion);
            }
            !is_known
        });
    }

    /// Records that a leader has responded.
    pub fn clear(&self, leader: BrokerId) {
        self.0.send_if_modified(|suspects| suspects.remove(&leader).is_some());
    }

    /// Returns the metadata image once every suspected leader is fenced, has responded or has timed out, or once the
    /// local controller has stopped.
    pub async fn await_resolved(&self, controller: &ControllerHandle) -> Arc<MetadataImage> {
        let mut suspects = self.0.subscribe();
        loop {
            let image = controller.image();
            let until = pending_deadline(&suspects.borrow_and_update(), &image);
            let Some(until) = until.filter(|until| *until > Instant::now()) else { return image };
            let has_stopped = async {
                tokio::select! {
                    newer = controller.wait_for_applied(image.last_applied.index + 1) => newer.is_err(),
                    _changed = suspects.changed() => false,
                }
            };
            // The next iteration detects a timeout.
            if timeout_at(until, has_stopped).await == Ok(true) {
                return image;
            }
        }
    }
}

/// Returns the latest deadline among the suspected brokers that are still unfenced.
fn pending_deadline(
    suspects: &BTreeMap<BrokerId, Suspicion>,
    image: &MetadataImage,
) -> Option<Instant> {
    let is_pending = |(id, suspicion): &(&BrokerId, &Suspicion)| {
        let broker = image.brokers.get(**id);
        broker.is_some_and(|broker| !broker.fenced && broker.epoch == suspicion.broker_epoch)
    };
    suspects.iter().filter(is_pending).map(|(_, suspicion)| suspicion.until).max()
}
