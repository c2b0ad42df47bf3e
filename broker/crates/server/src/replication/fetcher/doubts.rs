//! Tracks leaders that may have just failed.
//!
//! When a leader's process exits, its clients immediately request metadata from another broker, which takes a few
//! milliseconds to learn of the new leader. Sending a client back to the dead leader costs far more: librdkafka retries
//! only after a second. Metadata requests therefore wait until the controller has decided.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::{ControllerHandle, MetadataImage};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long requests wait for an unreachable leader to be replaced. It is bounded because no controller may be
/// available.
const DOUBT_MAX: Duration = Duration::from_secs(1);

/// The leaders whose connections have failed and that have not responded since.
#[derive(Debug)]
pub struct Doubts(watch::Sender<BTreeMap<i32, Doubt>>);

#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// The epoch of the suspected registration.
    broker_epoch: i64,
    until: Instant,
}

impl Default for Doubts {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

impl Doubts {
    /// Records that the connection to a leader has failed.
    pub(super) fn raise(&self, leader: i32, image: &MetadataImage) {
        let Some(broker) = image.brokers.get(leader) else { return };
        let doubt = Doubt { broker_epoch: broker.epoch, until: Instant::now() + DOUBT_MAX };
        self.0.send_if_modified(|doubts| {
            let is_known = doubts.get(&leader).is_some_and(|old| old.broker_epoch == broker.epoch);
            if !is_known {
                doubts.insert(leader, doubt);
            }
            !is_known
        });
    }

    /// Records that a leader has responded.
    pub(super) fn dispel(&self, leader: i32) {
        self.0.send_if_modified(|doubts| doubts.remove(&leader).is_some());
    }

    /// Returns the metadata image once every suspected leader is fenced, has responded or has timed out.
    pub async fn settled(&self, controller: &ControllerHandle) -> Arc<MetadataImage> {
        let mut doubts = self.0.subscribe();
        loop {
            let image = controller.image();
            let until = open_until(&doubts.borrow_and_update(), &image);
            let Some(until) = until.filter(|until| *until > Instant::now()) else { return image };
            let decided = async {
                tokio::select! {
                    _newer = controller.applied(image.last_applied.index + 1) => {}
                    _changed = doubts.changed() => {}
                }
            };
            // The next iteration detects a timeout.
            let _in_time = timeout_at(until, decided).await;
        }
    }
}

/// Returns the latest deadline among the suspected brokers that are still unfenced.
fn open_until(doubts: &BTreeMap<i32, Doubt>, image: &MetadataImage) -> Option<Instant> {
    let is_open = |(id, doubt): &(&i32, &Doubt)| {
        let broker = image.brokers.get(**id);
        broker.is_some_and(|broker| !broker.fenced && broker.epoch == doubt.broker_epoch)
    };
    doubts.iter().filter(is_open).map(|(_, doubt)| doubt.until).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::testing::TestNode;

    #[tokio::test(flavor = "multi_thread")]
    async fn who_asks_for_leaders_waits_while_one_is_in_doubt() {
        let node = TestNode::start(&[]).await;
        let (broker, doubts) = (node.broker(), Doubts::default());
        let _at_once = doubts.settled(broker.controller()).await;
        doubts.raise(broker.node_id(), &broker.image());
        let mut waiting = Box::pin(doubts.settled(broker.controller()));
        assert!(tokio::time::timeout(Duration::ZERO, &mut waiting).await.is_err());
        doubts.dispel(broker.node_id());
        let _decided = waiting.await;
        node.stop().await;
    }
}
