//! The background tasks that take part in every commit, transaction or acknowledgement.
//!
//! A future is compiled by the crate that spawns or boxes it. These functions do so here, where it is optimized.

use std::sync::Arc;

use broker_replication::inter_broker::LocalProducer;
use node_common::task::spawn;

use crate::broker::Broker;
use crate::handlers::produce::handle_internal;
use crate::share::ShareManager;
use crate::transaction::markers;

/// Starts the group, transaction and share coordinators, the sender of transaction markers and the share partitions.
///
/// # Panics
/// Panics outside a Tokio runtime.
pub fn start_coordinators(broker: &Arc<Broker>) {
    spawn(broker.groups().clone().run());
    spawn(broker.transactions().clone().run());
    spawn(markers::run(broker.transaction_context().clone()));
    spawn(broker.shares().coordinator().clone().run());
    spawn(ShareManager::run(broker.share_context().clone(), local_producer(broker)));
}

/// Returns a function that passes the broker's own Produce requests to its handler.
pub fn local_producer(broker: &Arc<Broker>) -> LocalProducer {
    let broker = broker.clone();
    Arc::new(move |version, request| {
        let broker = broker.clone();
        Box::pin(async move { handle_internal(&broker, version, request).await })
    })
}
