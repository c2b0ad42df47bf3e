//! Deletes the objects, which are needed for about a second.
//!
//! A broker deletes its own objects. The collector of tiered storage also deletes every object that it sees in two
//! successive listings, such as those of a crashed broker. An early deletion only makes a follower fetch again.

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::sync::Arc;
use std::time::Duration;

use broker_tier::Tier;
use node_common::task::spawn;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::pointer::{ObjectName, PREFIX};

/// An object is deleted after one to two of these rounds.
const ROUND: Duration = Duration::from_secs(5);

/// The maximum number of keys per delete request, which is the limit of S3.
const KEYS_PER_DELETE_MAX: usize = 1000;

#[derive(Debug)]
pub(crate) struct Garbage {
    tier: Arc<Tier>,
    /// The objects that this broker has uploaded in the current round.
    uploaded: Mutex<Vec<String>>,
    /// Whether any topic has `barnabas.replication.transport=bucket`.
    is_in_use: watch::Sender<bool>,
}

impl Garbage {
    pub(crate) fn new(tier: Arc<Tier>) -> Self {
        Self { tier, uploaded: Mutex::default(), is_in_use: watch::Sender::new(false) }
    }

    pub(crate) fn add(&self, object: ObjectName) {
        self.uploaded.lock().push(object.path());
    }

    pub(crate) fn set_in_use(&self, is_in_use: bool) {
        self.is_in_use.send_replace(is_in_use);
    }

    /// Starts the tasks, which have no timer while no topic has the config.
    pub(crate) fn start(self: &Arc<Self>) {
        spawn(self.clone().delete_own());
        spawn(self.clone().delete_abandoned());
    }

    async fn delete_own(self: Arc<Self>) {
        let mut previous = Vec::new();
        loop {
            if previous.is_empty() {
                self.wait_until_in_use().await;
            }
            sleep(ROUND).await;
            let current = take(&mut *self.uploaded.lock());
            self.delete(&replace(&mut previous, current)).await;
        }
    }

    async fn delete_abandoned(self: Arc<Self>) {
        loop {
            self.wait_until_in_use().await;
            let mut previous = BTreeSet::new();
            // The rounds continue after the config is removed, until a listing is empty.
            loop {
                sleep(ROUND.max(self.tier.tier_config().gc_interval)).await;
                if !self.tier.is_collector() || self.tier.check_owner().is_err() {
                    break;
                }
                let Ok(listed) = self.tier.bucket().list(PREFIX).await else { continue };
                let paths =
                    listed.into_iter().map(|it| it.key).filter(|it| ObjectName::is_path(it));
                let current: BTreeSet<String> = paths.collect();
                if current.is_empty() {
                    break;
                }
                self.delete(&current.intersection(&previous).cloned().collect::<Vec<_>>()).await;
                previous = current;
            }
        }
    }

    async fn wait_until_in_use(&self) {
        // `self` owns the sender, so this cannot fail.
        let _ = self.is_in_use.subscribe().wait_for(|is_in_use| *is_in_use).await;
    }

    /// The objects of a failed deletion remain for [`Garbage::delete_abandoned`].
    async fn delete(&self, paths: &[String]) {
        for chunk in paths.chunks(KEYS_PER_DELETE_MAX) {
            if let Err(error) = self.tier.bucket().delete(chunk).await {
                return tracing::debug!(%error, "Cannot delete replicated responses from the bucket");
            }
        }
    }
}
