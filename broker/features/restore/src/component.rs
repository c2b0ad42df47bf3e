//! Starts the backups and the restore gate of a broker.

use std::sync::Arc;

use broker_component::{Component, TopicBackup};
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_replication::inter_broker::client_on;
use broker_replication::node::{Link, NodeContext};
use broker_schedule::Scheduler;
use broker_tier::Tier;
use controller::BoxFuture;

use crate::backup::relay::Peers;
use crate::backup::start_backups;
use crate::gate::RestoreGate;
use crate::schedule_backup::start_schedule_backups;

/// The component that uploads backups, and looks for one to restore. Its tasks stop with those of `tier`.
#[derive(Debug)]
pub struct Backups {
    pub node: Arc<NodeContext>,
    pub tier: Arc<Tier>,
    pub groups: GroupCoordinator,
    pub shares: ShareCoordinator,
    pub scheduler: Arc<Scheduler>,
    pub features: Vec<Arc<dyn TopicBackup>>,
    pub gate: Arc<RestoreGate>,
}

impl Component for Backups {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            let node = self.node.clone();
            let peers: Peers = Arc::new(move |id| client_on(&node, id, Link::Backups));
            start_backups(
                &self.tier,
                (self.groups.clone(), self.shares.clone()),
                self.features.clone(),
                peers.clone(),
            );
            start_schedule_backups(&self.tier, self.scheduler.clone(), peers);
            self.gate.start().await;
        })
    }
}
