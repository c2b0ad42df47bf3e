//! The features that handlers in this crate call, and the adapters that connect them to the data plane.
//!
//! The data plane does not depend on these features. It only stores them in [`Broker::extensions`], because a handler
//! receives no other state than the broker. They must not hold the broker, which would then never be dropped.

use std::sync::{Arc, OnceLock};

use broker_component::TopicBackup;
use broker_coordinator::share::coordinator::event::StateSummary;
use broker_coordinator::share::key::ShareKey;
use broker_data_plane::broker::Broker;
use broker_data_plane::share::context::ShareContext;
use broker_data_plane::share::persister;
use broker_mirror::{Mirroring, ShareStore};
use broker_registry::rest::Limits;
use broker_registry::service::{Host, Registry};
use broker_telemetry::Telemetry;
use controller::{ApiError, BoxFuture};
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::memory::memory_limit;
use storage::fs::Fs;

/// One broker's part of each feature that the data plane does not know.
#[derive(Debug)]
pub struct Features {
    pub(crate) mirroring: Arc<Mirroring>,
    pub registry: Arc<Registry>,
    pub(crate) telemetry: Telemetry,
}

impl Features {
    /// Creates the features of a new broker, before any other code can use it.
    pub(crate) fn install(broker: &Broker, fs: Arc<dyn Fs>) -> &Self {
        Self::slot(broker).get_or_init(|| Self {
            mirroring: mirroring(broker, fs),
            registry: registry(broker),
            telemetry: Telemetry::default(),
        })
    }

    /// Returns the features of `broker`.
    ///
    /// # Panics
    /// Panics if this crate has not started `broker`.
    #[expect(clippy::expect_used, reason = "startup installs them before it shares the broker")]
    pub fn of(broker: &Broker) -> &Self {
        Self::slot(broker).get().expect("the features of the broker are not installed")
    }

    /// Returns the backups that features supply for their topics.
    pub(crate) fn topic_backups(&self) -> Vec<Arc<dyn TopicBackup>> {
        vec![self.registry.clone()]
    }

    fn slot(broker: &Broker) -> &OnceLock<Self> {
        broker.extensions().get()
    }
}

fn mirroring(broker: &Broker, fs: Arc<dyn Fs>) -> Arc<Mirroring> {
    let auto_topics = broker.auto_topics().clone();
    Mirroring::new(
        broker.node().clone(),
        broker.replicas().clone(),
        broker.groups().clone(),
        broker.transactions().clone(),
        Box::new(MirroredShares(broker.share_context().clone())),
        fs,
        Arc::new(move |name: &str| auto_topics.create([name], None)),
    )
}

fn registry(broker: &Broker) -> Arc<Registry> {
    let auto_topics = broker.auto_topics().clone();
    let gate = broker.restore_gate().cloned();
    Registry::new(Host {
        node: broker.node().clone(),
        replicas: broker.replicas().clone(),
        groups: broker.groups().clone(),
        authorizer: broker.authorizer().clone(),
        limits: Limits::for_memory(memory_limit()),
        create_topic: Box::new(move || auto_topics.create([SCHEMAS_TOPIC], None)),
        pending_restore: Box::new(move || Some(gate.as_ref()?.pending()?.to_string())),
    })
}

/// Gives cluster mirroring access to the share coordinators.
struct MirroredShares(Arc<ShareContext>);

impl ShareStore for MirroredShares {
    fn summarize(&self, key: ShareKey) -> BoxFuture<Result<StateSummary, ApiError>> {
        let context = self.0.clone();
        Box::pin(async move { persister::summarize(&context, &key).await })
    }

    fn copy(&self, key: ShareKey, epoch: i32, offset: i64) -> BoxFuture<Result<(), ApiError>> {
        let context = self.0.clone();
        Box::pin(async move { persister::copy(&context, &key, epoch, offset).await })
    }
}
