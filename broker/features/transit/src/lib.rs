//! Replication through the bucket: a leader uploads the Fetch responses for its followers, and sends them only pointers.
//!
//! Clouds charge for the traffic between zones, but not for the bytes of a request to the object store. The bucket never has
//! the only copy of a record, and nothing durable refers to these objects. After any failure, the response goes directly.
//!
//! | module | contents |
//! |---|---|
//! | `upload` | gathers the responses of a tick into objects |
//! | `download` | reads one response |
//! | `pointer` | the location and the key of a response, and its encryption |
//! | `fallback` | decides how long the store is avoided after a failure |
//! | `memory` | the budget for the responses in flight |
//! | `garbage` | deletes the objects |
//! | `status` | the metrics and the state for `barnabas doctor` |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod download;
mod fallback;
mod garbage;
mod memory;
mod pointer;
mod status;
mod upload;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_client::json_api::tier::TransportStatus;
use broker_component::Component;
use broker_replication::transport::{Recipient, ReplicationTransport};
use broker_tier::Tier;
use bytes::Bytes;
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use tokio::time::Instant;

use download::Downloads;
use garbage::Garbage;
use memory::Memory;
use status::LimitedProducers;
use upload::Uploads;

/// The time after which a PUT or a GET has failed. Producers wait this long when the store begins to hang.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Replication through the bucket on one broker.
#[derive(Debug)]
pub struct Transit {
    uploads: Arc<Uploads>,
    downloads: Arc<Downloads>,
    garbage: Arc<Garbage>,
    limited_producers: LimitedProducers,
}

impl Transit {
    /// Creates the transport for the bucket of `tier`. It starts no task and sends no request.
    pub fn new(tier: &Arc<Tier>) -> Arc<Self> {
        let memory = Memory::new();
        let garbage = Arc::new(Garbage::new(tier.clone()));
        Arc::new(Self {
            uploads: Arc::new(Uploads::new(tier.clone(), garbage.clone(), memory.clone())),
            downloads: Arc::new(Downloads::new(tier.clone(), memory)),
            garbage,
            limited_producers: LimitedProducers::default(),
        })
    }
}

impl ReplicationTransport for Transit {
    fn interval(&self, recipient: Recipient) -> Option<Duration> {
        self.uploads.interval(recipient)
    }

    fn next_tick(&self) -> Instant {
        self.uploads.next_tick()
    }

    fn upload(
        self: Arc<Self>,
        recipient: Recipient,
        len: usize,
        fill: &dyn Fn(&mut [u8]) -> io::Result<()>,
    ) -> BoxFuture<Option<Bytes>> {
        self.uploads.clone().upload(recipient, len, fill)
    }

    fn accepts_pointers(&self) -> bool {
        !self.downloads.fallback.is_active()
    }

    fn download(self: Arc<Self>, pointer: Bytes) -> BoxFuture<Option<Bytes>> {
        Box::pin(self.downloads.clone().download(pointer))
    }

    fn report_limited_producer(&self, client_id: &str, topic: &str) {
        self.limited_producers.report(client_id, topic);
    }

    fn status(&self) -> TransportStatus {
        let fallbacks = [&self.uploads.fallback, &self.downloads.fallback];
        TransportStatus {
            fallbacks: fallbacks.into_iter().filter_map(|it| it.status()).collect(),
            limited_producers: self.limited_producers.recent(),
        }
    }
}

impl Component for Transit {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move { self.garbage.start() })
    }

    fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if !delta.configs_changed.is_empty() {
            self.garbage.set_in_use(image.has_bucket_transport());
        }
    }

    fn collect(&self, out: &mut Exposition) {
        self.uploads.counters.collect(out);
        self.uploads.fallback.collect(out);
        self.downloads.fallback.collect(out);
    }
}
