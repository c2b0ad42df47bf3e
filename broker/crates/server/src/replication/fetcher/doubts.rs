//! Leaders that may have died a moment ago.
//!
//! Clients of a leader whose process ends ask another broker at once who leads now. That one does not know
//! it for some milliseconds, and whoever is sent back to the dead leader loses much more than those:
//! librdkafka asks again a second later. So who asks meanwhile waits until it is decided.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::{ControllerHandle, MetadataImage};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A leader that could not be reached for this long and was not replaced is named as before: nobody may
/// be there to decide.
const DOUBT_MAX: Duration = Duration::from_secs(1);

/// The leaders whose connections have ended, until they answer again.
#[derive(Debug)]
pub struct Doubts(watch::Sender<BTreeMap<i32, Doubt>>);

#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// Of the registration that is in doubt.
    broker_epoch: i64,
    until: Instant,
}

impl Default for Doubts {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

impl Doubts {
    /// The connection to a leader has ended.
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

    /// A leader has answered.
    pub(super) fn dispel(&self, leader: i32) {
        self.0.send_if_modified(|doubts| doubts.remove(&leader).is_some());
    }

    /// What is known of the cluster, once it is decided what becomes of the leaders in doubt.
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
            // Then the next look finds that it is over.
            let _in_time = timeout_at(until, decided).await;
        }
    }
}

/// Until when it is waited for what becomes of brokers that count as alive.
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
