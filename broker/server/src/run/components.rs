//! The list of a node's components, where each feature is registered.

mod coordinators;

use std::sync::Arc;

use broker_balancer::BalancerComponent;
use broker_component::{Component, TopicExtension};
use broker_registry::validation::Validation;
use broker_restore::{Backups, restore_schedules};
use broker_schedule::{ScheduleComponent, ScheduleExtension, ScheduledDelivery};
use broker_transit::Transit;
use controller::BoxFuture;

use self::coordinators::Coordinators;
use super::lag_monitor;
use super::startup::background;
use crate::features::Features;
use broker_data_plane::broker::Broker;
use broker_data_plane::tasks::local_producer;

/// Creates the topic extensions in the order of their produce checks.
pub(super) fn topic_extensions(validation: &Validation) -> Vec<Box<dyn TopicExtension>> {
    vec![Box::new(ScheduleExtension), Box::new(validation.clone())]
}

/// Creates the components in the order of their startup.
pub(super) fn list(
    broker: &Arc<Broker>,
    validation: Validation,
    transit: Option<Arc<Transit>>,
) -> Vec<Arc<dyn Component>> {
    let features = Features::of(broker);
    let node = broker.node();
    let replicas = broker.replicas();
    let mut list: Vec<Arc<dyn Component>> = vec![
        Arc::new(Coordinators(broker.clone())),
        Arc::new(ScheduleComponent::new(scheduled_delivery(broker), replicas.clone())),
        Arc::new(Tasks(broker.clone(), background::report_directories)),
        Arc::new(Tasks(broker.clone(), lag_monitor::start)),
        Arc::new(BalancerComponent::new(node.clone(), replicas.logs().clone())),
        Arc::new(Tasks(broker.clone(), background::start_replication)),
    ];
    if let Some((tier, gate)) = broker.tier().zip(broker.restore_gate()) {
        list.push(tier.clone());
        list.push(Arc::new(Backups {
            node: node.clone(),
            tier: tier.clone(),
            groups: broker.groups().clone(),
            shares: broker.shares().coordinator().clone(),
            scheduler: broker.scheduler().clone(),
            features: features.topic_backups(),
            gate: gate.clone(),
        }));
    }
    list.extend(transit.map(|transit| transit as _));
    list.extend(features.mirroring.components());
    list.push(features.registry.clone());
    validation.attach(&features.registry);
    list.push(Arc::new(validation));
    list
}

fn scheduled_delivery(broker: &Arc<Broker>) -> ScheduledDelivery {
    let own = broker.clone();
    ScheduledDelivery {
        node: broker.node().clone(),
        scheduler: broker.scheduler().clone(),
        local: local_producer(broker),
        producer_ids: Arc::new(move || own.producer_ids().next()),
        restore: broker.tier().cloned().map(restore_schedules),
    }
}

/// A component that only spawns tasks, which end with the node.
struct Tasks(Arc<Broker>, fn(&Arc<Broker>));

impl Component for Tasks {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move { (self.1)(&self.0) })
    }
}
