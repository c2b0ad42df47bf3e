//! The facts that the balancer derives from successive metadata images.
//!
//! They are updated from the difference between two images, so an idle cluster costs no scan of its partitions. They are
//! not persistent: all timers restart on a new active controller, which delays healing and never hastens it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::BalancerConfig;
use controller::features::balancer::image::PartitionId;
use controller::image::topics::PartitionRegistration;
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::BrokerId;

use crate::planner::model::Presence;

/// How long a move waits for an offline destination. A restart normally takes less.
const DESTINATION_TIMEOUT_MS: i64 = 60_000;

/// How long healing waits after an outage, because the brokers of a rack do not all return at the same moment.
const OUTAGE_GRACE_MS: i64 = 300_000;

/// The state that is derived from the images so far. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct History {
    pub image: Arc<MetadataImage>,
    /// The number of replicas of each broker that has any, including unregistered brokers.
    pub replicas: BTreeMap<BrokerId, usize>,
    pub reassigning: BTreeSet<PartitionId>,
    /// Whether each known broker is online, and the time since which that is so.
    pub brokers: BTreeMap<BrokerId, (bool, i64)>,
    /// The last time that each online broker dropped out of an ISR.
    pub isr_shrunk_ms: BTreeMap<BrokerId, i64>,
    /// The last time that a reassignment removed a replica from each online broker.
    pub replica_removed_ms: BTreeMap<BrokerId, i64>,
    /// The last time that another tool's reassignment was seen to change.
    pub external_ms: Option<i64>,
    /// A whole rack or a third of the brokers is offline.
    pub is_outage: bool,
    outage_ended_ms: Option<i64>,
}

impl History {
    /// Moves on to `image`. Returns whether anything changed that matters to the balancer.
    pub(super) fn update(&mut self, image: &Arc<MetadataImage>, now_ms: i64) -> bool {
        if Arc::ptr_eq(&self.image, image) {
            return false;
        }
        let previous = std::mem::replace(&mut self.image, image.clone());
        let delta = MetadataDelta::between(&previous, image);
        for topic in delta.topics_deleted.values() {
            for (index, partition) in topic.numbered_partitions() {
                self.count((topic.id, index), Some(&**partition), None);
            }
        }
        for (topic_id, indexes) in &delta.partitions_changed {
            let old = previous.topics.by_id(topic_id);
            let new = image.topics.by_id(topic_id);
            for &index in indexes {
                let old = old.and_then(|topic| topic.partition(index)).map(|state| &**state);
                let new = new.and_then(|topic| topic.partition(index)).map(|state| &**state);
                self.count((*topic_id, index), old, new);
                if let Some((old, new)) = old.zip(new) {
                    self.observe_change(&previous, (*topic_id, index), old, new, now_ms);
                }
            }
        }
        let is_changed = !delta.partitions_changed.is_empty()
            || !delta.topics_deleted.is_empty()
            || previous.brokers != image.brokers
            || previous.balancer != image.balancer;
        if is_changed {
            self.update_brokers(now_ms);
        }
        is_changed
    }

    fn count(
        &mut self,
        id: PartitionId,
        old: Option<&PartitionRegistration>,
        new: Option<&PartitionRegistration>,
    ) {
        for broker in old.iter().flat_map(|state| &state.replicas) {
            self.replicas.entry(*broker).and_modify(|count| *count = count.saturating_sub(1));
        }
        for broker in new.iter().flat_map(|state| &state.replicas) {
            *self.replicas.entry(*broker).or_default() += 1;
        }
        if new.is_some_and(PartitionRegistration::is_reassigning) {
            self.reassigning.insert(id);
        } else {
            self.reassigning.remove(&id);
        }
    }

    fn observe_change(
        &mut self,
        previous: &MetadataImage,
        id: PartitionId,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
        now_ms: i64,
    ) {
        let image = &self.image;
        // A replica that left because its broker stopped or restarted is no sign of overload.
        let kept_running = |broker: BrokerId| {
            let epoch = |image: &MetadataImage| image.brokers.get(broker).map(|entry| entry.epoch);
            image.brokers.is_active(broker) && epoch(image) == epoch(previous)
        };
        for &broker in old.isr.iter().filter(|broker| !new.isr.contains(broker)) {
            if new.has_replica(broker) && kept_running(broker) {
                self.isr_shrunk_ms.insert(broker, now_ms);
            }
        }
        let removed = old.replicas.iter().filter(|broker| !new.has_replica(**broker));
        self.replica_removed_ms.extend(removed.map(|broker| (*broker, now_ms)));
        // The controller itself adds replicas to internal topics, which does not mark them as reassigned.
        let is_by_tool = image
            .balancer
            .manual_topics
            .get(&id.0)
            .is_some_and(|topic| topic.reassigned_ms.is_some());
        if is_by_tool && old.is_reassigning() && !previous.balancer.moves.contains_key(&id) {
            self.external_ms = Some(now_ms);
        }
    }

    fn update_brokers(&mut self, now_ms: i64) {
        let image = &self.image;
        self.replicas.retain(|_, count| *count > 0);
        self.isr_shrunk_ms.retain(|id, _| image.brokers.is_active(*id));
        self.replica_removed_ms.retain(|id, _| image.brokers.is_active(*id));
        let mut known: BTreeSet<BrokerId> = image.brokers.iter().map(|broker| broker.id).collect();
        known.extend(self.replicas.keys());
        known.extend(image.balancer.moves.values().flat_map(|queued| &queued.target));
        self.brokers.retain(|id, _| known.contains(id));
        for id in known {
            let is_online = image.brokers.is_active(id);
            let state = self.brokers.entry(id).or_insert((is_online, now_ms));
            if state.0 != is_online {
                *state = (is_online, now_ms);
            }
        }
        let is_outage = self.detect_outage();
        if std::mem::replace(&mut self.is_outage, is_outage) && !is_outage {
            self.outage_ended_ms = Some(now_ms);
        }
    }

    /// Returns the offline brokers that have replicas and are not draining, with the time since which they are offline.
    pub(super) fn offline(&self) -> impl Iterator<Item = (BrokerId, i64)> {
        let offline = self.brokers.iter().filter(|(id, (is_online, _))| {
            !is_online && self.replicas.contains_key(id) && self.image.brokers.drain(**id).is_none()
        });
        offline.map(|(id, (_, since_ms))| (*id, *since_ms))
    }

    /// Returns the online brokers, with the time since which they are online.
    pub(super) fn online(&self) -> impl Iterator<Item = (BrokerId, i64)> {
        self.brokers.iter().filter(|(_, state)| state.0).map(|(id, state)| (*id, state.1))
    }

    fn detect_outage(&self) -> bool {
        let brokers = &self.image.brokers;
        let rack = |id: BrokerId| brokers.get(id).and_then(|broker| broker.rack.as_deref());
        let racks: BTreeSet<&str> = self.online().filter_map(|(id, _)| rack(id)).collect();
        let offline = self.offline().count();
        offline > 0 && offline * 3 >= offline + self.online().count()
            || self.offline().filter_map(|(id, _)| rack(id)).any(|rack| !racks.contains(rack))
    }

    /// Returns the time at which healing replaces the replicas of a broker that has been offline since `since_ms`.
    pub(super) fn lost_at_ms(&self, since_ms: i64, config: &BalancerConfig) -> i64 {
        let grace_ms = OUTAGE_GRACE_MS.min(config.lost_broker_ms);
        let after_outage = self.outage_ended_ms.map(|ms| ms + grace_ms);
        since_ms.saturating_add(config.lost_broker_ms).max(after_outage.unwrap_or(i64::MIN))
    }

    pub(super) fn presence(&self, id: BrokerId, config: &BalancerConfig, now_ms: i64) -> Presence {
        let Some(&(false, since_ms)) = self.brokers.get(&id) else { return Presence::Online };
        let may_heal = config.heals && !self.is_outage && self.image.brokers.drain(id).is_none();
        if may_heal && now_ms >= self.lost_at_ms(since_ms, config) {
            Presence::Lost
        } else if now_ms - since_ms >= DESTINATION_TIMEOUT_MS.min(config.lost_broker_ms) {
            Presence::Absent
        } else {
            Presence::Offline
        }
    }
}
