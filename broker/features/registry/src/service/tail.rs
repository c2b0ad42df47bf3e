//! Keeps this broker's copy of the registry up to date.
//!
//! One task reads from the leader in rounds, each of which ends at the high watermark. A request that needs current
//! state waits for a round that begins after it, so concurrent requests share one round trip.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_client::json_api::registry::{PeerRequest, Position};
use controller::command::Barrier;
use node_common::blocking;
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::gaps::{WRITER_KEY, Writer};
use super::log::{Chunk, Unavailable};
use super::{RETRY_BACKOFF, Registry};
use crate::error::{RegistryError, STORE_ERROR};
use crate::store::Store;

/// The time between two rounds that no request waits for. It bounds how long a deleted ID stays valid.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of replaying a prefix of the log.
#[derive(Clone, Default)]
pub(super) struct Replayed {
    pub(super) store: Arc<Store>,
    pub(super) last_writer: Option<Writer>,
    /// `None` if the topic does not exist.
    pub(super) position: Option<Position>,
}

#[derive(Default)]
struct Published {
    replayed: Replayed,
    /// The number of requests before the start of the last successful round.
    served: u64,
    /// The error of the last round.
    error: Option<String>,
}

#[derive(Default)]
pub(super) struct Tail {
    published: watch::Sender<Published>,
    /// The number of requests for a round. The first one starts the task.
    requested: AtomicU64,
    wake: Notify,
    /// The number of metadata updates that have started.
    updates: AtomicU64,
    /// The number of the last successful metadata update. It is locked during an update.
    updated: Mutex<u64>,
    skipped: AtomicU64,
    pub(super) stopped: CancellationToken,
}

impl Registry {
    /// Returns a snapshot of the registry, which is empty until it is loaded.
    pub fn store(&self) -> Arc<Store> {
        self.tail.published.borrow().replayed.store.clone()
    }

    /// Returns whether this broker has read the whole topic at least once.
    pub fn is_loaded(&self) -> bool {
        self.tail.published.borrow().served > 0
    }

    /// Returns whether the last attempt to read the topic has failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.tail.published.borrow().error.is_some()
    }

    /// Waits until [`Registry::store`] has all writes that were acknowledged before the call.
    ///
    /// # Errors
    /// The controller or the topic is unavailable for five seconds, or the broker is shutting down.
    pub async fn catch_up(self: &Arc<Self>) -> Result<(), RegistryError> {
        let reason = match timeout(CATCH_UP_TIMEOUT, self.update_metadata()).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the controller does not respond".to_owned()),
        };
        let Some(reason) = reason else { return self.replay().await };
        let message = format!("The leader of {SCHEMAS_TOPIC} is unknown: {reason}; retry later");
        Err(RegistryError::new(STORE_ERROR, message))
    }

    /// Learns of a new topic or leader, because a replaced leader lacks the newest writes. Concurrent callers share one
    /// request to the controller.
    async fn update_metadata(&self) -> Result<(), Unavailable> {
        let earlier = self.tail.updates.load(Ordering::SeqCst);
        let mut updated = self.tail.updated.lock().await;
        if *updated <= earlier {
            let number = self.tail.updates.fetch_add(1, Ordering::SeqCst) + 1;
            self.host.node.controller.submit(Barrier).await?;
            *updated = number;
        }
        Ok(())
    }

    /// Waits until the store has the committed records of the leader in the local metadata.
    pub(super) async fn replay(self: &Arc<Self>) -> Result<(), RegistryError> {
        let number = self.request_round();
        let mut published = self.tail.published.subscribe();
        let served = async { published.wait_for(|it| it.served >= number).await.is_ok() };
        let reason = tokio::select! {
            true = served => return Ok(()),
            () = self.tail.stopped.cancelled() => Some("the broker is shutting down".to_owned()),
            () = sleep(CATCH_UP_TIMEOUT) => self.tail.published.borrow().error.clone(),
        };
        let reason = reason.as_deref().unwrap_or("it is still loading");
        let message = format!("The topic {SCHEMAS_TOPIC} is unavailable: {reason}; retry later");
        Err(RegistryError::new(STORE_ERROR, message))
    }

    pub(crate) fn request_round(self: &Arc<Self>) -> u64 {
        let earlier = self.tail.requested.fetch_add(1, Ordering::SeqCst);
        if earlier == 0 {
            let own = self.clone();
            spawn(async move {
                tokio::select! {
                    () = own.follow() => {}
                    () = own.tail.stopped.cancelled() => {}
                }
            });
        }
        self.tail.wake.notify_one();
        earlier + 1
    }

    async fn follow(self: &Arc<Self>) {
        let tail = &self.tail;
        let mut replayed = Replayed::default();
        loop {
            if !self.is_enabled() && self.host.node.image().tier.restoring.is_none() {
                // The last broker with listeners has removed them.
                replayed = Replayed::default();
                tail.published.send_replace(Published::default());
                tail.wake.notified().await;
                continue;
            }
            let served = tail.requested.load(Ordering::SeqCst);
            if let Err(error) = self.round(&mut replayed).await {
                tracing::debug!("The schema registry cannot read {SCHEMAS_TOPIC}: {error}");
                tail.published.send_modify(|it| it.error = Some(error.to_string()));
                sleep(RETRY_BACKOFF).await;
                continue;
            }
            let published = Published { replayed: replayed.clone(), served, error: None };
            tail.published.send_replace(published);
            _ = timeout(POLL_INTERVAL, tail.wake.notified()).await;
        }
    }

    async fn round(self: &Arc<Self>, replayed: &mut Replayed) -> Result<(), Unavailable> {
        if self.host.node.image().topics.by_name(SCHEMAS_TOPIC).is_none() {
            *replayed = Replayed::default();
            return Ok(());
        }
        loop {
            let chunk = self.read_chunk(replayed.position).await?;
            blocking::allow_if(!chunk.is_empty(), || self.tail.apply(&chunk, replayed))?;
            if chunk.is_last {
                return Ok(());
            }
        }
    }

    pub(super) async fn read_chunk(
        self: &Arc<Self>,
        from: Option<Position>,
    ) -> Result<Chunk, Unavailable> {
        Chunk::decode(&self.call_leader(SCHEMAS_TOPIC, 0, PeerRequest::Read(from)).await?)
    }
}

impl Tail {
    pub(super) fn is_started(&self) -> bool {
        self.requested.load(Ordering::Relaxed) > 0
    }

    pub(super) fn replayed(&self) -> Replayed {
        self.published.borrow().replayed.clone()
    }

    /// Leaves `replayed` unchanged after an error.
    fn apply(&self, chunk: &Chunk, replayed: &mut Replayed) -> Result<(), Unavailable> {
        let mut next = if chunk.is_first { Replayed::default() } else { replayed.clone() };
        chunk.for_each(|offset, key, value| {
            if key == WRITER_KEY {
                next.last_writer = value.and_then(|value| serde_json::from_slice(value).ok());
            } else if let Err(error) = Arc::make_mut(&mut next.store).apply(key, value) {
                let total = self.skipped.fetch_add(1, Ordering::Relaxed) + 1;
                if total.is_power_of_two() {
                    // The error's own text quotes the record.
                    let cause = error.classify();
                    tracing::warn!(
                        offset,
                        total,
                        ?cause,
                        "Skipped an invalid record of {SCHEMAS_TOPIC}"
                    );
                }
            }
        })?;
        *replayed = Replayed { position: Some(chunk.next), ..next };
        Ok(())
    }

    pub(super) fn collect(&self, out: &mut Exposition) {
        let published = self.published.borrow();
        let store = &published.replayed.store;
        let help = "1 once the broker has loaded the schema registry.";
        out.gauge("barnabas_registry_loaded", help, &[], f64::from(published.served > 0));
        let help = "0 while the broker fails to read the topic _schemas.";
        out.gauge("barnabas_registry_available", help, &[], f64::from(published.error.is_none()));
        let help = "Subjects in the schema registry.";
        out.gauge("barnabas_registry_subjects", help, &[], store.subject_count() as f64);
        let help = "Schema versions in the schema registry.";
        out.gauge("barnabas_registry_versions", help, &[], store.version_count() as f64);
        let help = "Estimated memory of the stored schemas.";
        out.gauge("barnabas_registry_size_bytes", help, &[], store.size() as f64);
        let help = "Records of the topic _schemas that could not be parsed.";
        let skipped = self.skipped.load(Ordering::Relaxed);
        out.counter("barnabas_registry_skipped_records_total", help, &[], skipped);
    }
}
