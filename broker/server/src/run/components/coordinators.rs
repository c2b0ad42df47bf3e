//! The group, transaction and share coordinators as one component.

use std::sync::Arc;

use broker_component::Component;
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use storage::catch_panic;

use crate::group_tasks;
use crate::run::gauges;
use broker_data_plane::broker::Broker;
use broker_data_plane::share;
use broker_data_plane::tasks::start_coordinators;

pub(super) struct Coordinators(pub(super) Arc<Broker>);

impl Component for Coordinators {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            let broker = &self.0;
            start_coordinators(broker);
            let shares = broker.share_context();
            spawn(group_tasks::run(
                shares.clone(),
                broker.authorizer().clone(),
                broker.net().cpu.clone(),
            ));
            spawn(share::compaction::enable(shares.clone()));
        })
    }

    fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        catch_panic("updating the group coordinator", || {
            self.0.groups().apply(delta, image, self.0.node_id());
        });
        catch_panic("updating the transaction coordinator", || {
            self.0.transactions().on_metadata_update(delta, image, self.0.node_id());
        });
        catch_panic("updating the share coordinator", || {
            self.0.shares().follow(delta, image, self.0.node_id());
        });
    }

    fn collect(&self, out: &mut Exposition) {
        gauges::groups::collect(&self.0, out);
        gauges::transactions(&self.0, out);
        self.0.shares().collect(out);
    }

    fn on_drain(&self) {
        self.0.groups().stop();
        self.0.transactions().stop();
        self.0.shares().coordinator().stop();
    }
}
