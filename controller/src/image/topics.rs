//! Topics and their partitions, indexed by ID and by name.
//!
//! Invariants: the name index and the ID index contain the same topics, and the partitions of a topic are numbered from
//! 0 without gaps.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet, Vector};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};
use serde::{Deserialize, Serialize};

use super::{ApplyError, is_default};
use crate::image::record::PartitionChange;

/// The leader recovery state after a clean election or a completed recovery (KIP-704).
pub const LEADER_RECOVERED: i8 = 0;

/// The leader recovery state after an unclean election, until the leader reports that it has recovered (KIP-704).
pub const LEADER_RECOVERING: i8 = 1;

/// The directory ID of a replica whose broker has not reported its log directory yet (KIP-858).
pub const UNASSIGNED_DIRECTORY: Uuid = Uuid::ZERO;

/// The directory ID of a replica that its broker cannot find and that may have had a log (KIP-858).
pub const LOST_DIRECTORY: Uuid = Uuid::ONE;

/// The number of deleted topic IDs that the image keeps, 16 bytes each. A broker that was down for more
/// deletions than this keeps the logs of the oldest ones and logs a warning.
const DELETED_IDS_MAX: usize = 10_000;

/// The number of preceding partitions whose registration a partition may share. Three replicas have six orders, and
/// two log directories double that.
const SHARING_WINDOW: usize = 12;

/// All topics of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    by_id: OrdMap<Uuid, Arc<TopicImage>>,
    by_name: OrdMap<Arc<str>, Uuid>,
    /// Names that hold '.' or '_', keyed by the form in which they collide.
    collisions: OrdSet<(Arc<str>, Arc<str>)>,
    partition_count: usize,
    /// Brokers without replicas have no entry.
    replica_counts: OrdMap<BrokerId, usize>,
    /// The IDs of the most recently deleted topics, oldest first.
    deleted: Vector<Uuid>,
}

/// One topic.
// With `Eq`, an `Arc` compares its pointer first, so a delta does not read the partitions of unchanged topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    pub name: Arc<str>,
    pub id: Uuid,
    partitions: Vector<Arc<PartitionRegistration>>,
}

/// The state of one partition, as the controller knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionRegistration {
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    pub isr: Vec<BrokerId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub removing_replicas: Vec<BrokerId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub adding_replicas: Vec<BrokerId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub eligible_leader_replicas: Vec<BrokerId>,
    /// Former ISR or ELR members that restarted uncleanly. Unclean recovery waits for them (KIP-966).
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_known_elr: Vec<BrokerId>,
    /// The replicas that are damaged, as a leader has last reported them, sorted by ID. A damaged
    /// replica can be in sync, because the ISR concerns only the newest records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub incomplete_replicas: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub leader_recovery_state: i8,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// An upper bound for the number of events in which the partition has lost committed records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub possible_losses: i32,
    /// A [holder](Self::is_holder) that has received the committed records, but may not have fsynced them. See
    /// docs/internals/cluster.md#slow-replicas.
    #[serde(default, skip_serializing_if = "is_default")]
    pub slow_replica: Option<BrokerId>,
}

impl PartitionRegistration {
    /// Returns whether the broker hosts a replica.
    pub fn has_replica(&self, broker_id: BrokerId) -> bool {
        self.replicas.contains(&broker_id)
    }

    /// Returns whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Returns whether a reassignment is adding a replica that is not in the ISR.
    pub fn awaits_added_replica(&self) -> bool {
        self.adding_replicas.iter().any(|id| !self.isr.contains(id))
    }

    /// Returns whether the broker's replica is in the ISR or the ELR, and therefore has all committed records.
    pub fn is_in_isr_or_elr(&self, broker_id: BrokerId) -> bool {
        self.isr.contains(&broker_id) || self.eligible_leader_replicas.contains(&broker_id)
    }

    /// Returns whether this broker's replica may be needed to recover the committed records: it is in the ISR, the
    /// ELR or the last known ELR.
    pub fn is_holder(&self, broker_id: BrokerId) -> bool {
        self.is_in_isr_or_elr(broker_id) || self.last_known_elr.contains(&broker_id)
    }

    /// Returns whether the broker's replica is the [slow one](Self::slow_replica).
    pub fn is_slow(&self, broker_id: BrokerId) -> bool {
        self.slow_replica == Some(broker_id)
    }

    /// Returns whether the ELR or the last known ELR has members. The leader commits nothing until both are empty.
    pub fn has_elr(&self) -> bool {
        !self.eligible_leader_replicas.is_empty() || !self.last_known_elr.is_empty()
    }

    /// Returns the replica whose fsync a reassignment waits for, because it will be the only ISR member afterwards.
    pub fn last_remaining_replica(&self) -> Option<BrokerId> {
        let adding = &self.adding_replicas;
        let removing = &self.removing_replicas;
        let incomplete = &self.incomplete_replicas;
        let slow = self.slow_replica;
        match isr_after_reassignment(&self.replicas, &self.isr, adding, removing, incomplete, slow)?
            [..]
        {
            [last] if !removing.is_empty() => Some(last),
            _ => None,
        }
    }

    /// Returns the ISR size required to commit a record.
    pub fn effective_min_isr(&self, min_insync_replicas: Option<usize>) -> usize {
        let replicas = self.replicas.len().saturating_sub(self.adding_replicas.len());
        effective_min_isr(min_insync_replicas, replicas)
    }

    /// Returns the log directory of the broker's replica, or `None` if the broker has no replica.
    pub fn directory(&self, broker_id: BrokerId) -> Option<Uuid> {
        let index = self.replicas.iter().position(|replica| *replica == broker_id)?;
        self.directories.get(index).copied()
    }

    /// Returns the registration that results from applying `change`.
    pub fn merged(&self, change: &PartitionChange) -> PartitionRegistration {
        fn pick<T: Clone>(changed: Option<&T>, current: &T) -> T {
            changed.unwrap_or(current).clone()
        }
        PartitionRegistration {
            replicas: pick(change.replicas.as_ref(), &self.replicas),
            directories: pick(change.directories.as_ref(), &self.directories),
            isr: pick(change.isr.as_ref(), &self.isr),
            removing_replicas: pick(change.removing_replicas.as_ref(), &self.removing_replicas),
            adding_replicas: pick(change.adding_replicas.as_ref(), &self.adding_replicas),
            eligible_leader_replicas: pick(
                change.eligible_leader_replicas.as_ref(),
                &self.eligible_leader_replicas,
            ),
            last_known_elr: pick(change.last_known_elr.as_ref(), &self.last_known_elr),
            incomplete_replicas: pick(
                change.incomplete_replicas.as_ref(),
                &self.incomplete_replicas,
            ),
            leader: pick(change.leader.as_ref(), &self.leader),
            leader_recovery_state: pick(
                change.leader_recovery_state.as_ref(),
                &self.leader_recovery_state,
            ),
            leader_epoch: change.leader.map_or(self.leader_epoch, |_| self.leader_epoch.next()),
            partition_epoch: self.partition_epoch + 1,
            possible_losses: self.possible_losses.saturating_add(change.is_possible_loss.into()),
            slow_replica: change.slow_replica.unwrap_or(self.slow_replica),
        }
    }
}

/// The replication factor of a topic that has none configured, if the cluster has that many brokers.
pub const DEFAULT_REPLICATION_FACTOR: usize = 3;

/// Returns the ISR size that a partition needs to commit a record. `replicas` excludes those that a reassignment is adding,
/// so that the partition stays writable while they catch up.
///
/// `min_insync_replicas` is `None` unless that config is set. A record then needs a second disk, provided that one replica
/// can still be down.
#[inline]
pub fn effective_min_isr(min_insync_replicas: Option<usize>, replicas: usize) -> usize {
    let default = if replicas >= DEFAULT_REPLICATION_FACTOR { 2 } else { 1 };
    min_insync_replicas.unwrap_or(default).min(replicas).max(1)
}

/// Returns the ISR that remains when a reassignment completes, or `None` if there is no reassignment or a replica still
/// has to catch up. Every added replica must be in the ISR. A reassignment that reduces the replication factor also
/// waits for all remaining replicas, so that the ISR does not shrink more than necessary. So does one whose removals would
/// leave the committed records on a single disk. No replica is removed while all remaining ISR members are `incomplete`,
/// or one of them is `slow`.
pub(crate) fn isr_after_reassignment(
    replicas: &[BrokerId],
    isr: &[BrokerId],
    adding: &[BrokerId],
    removing: &[BrokerId],
    incomplete: &[BrokerId],
    slow: Option<BrokerId>,
) -> Option<Vec<BrokerId>> {
    if adding.is_empty() && removing.is_empty() {
        return None;
    }
    let stays = |id: &&BrokerId| !removing.contains(id);
    let isr: Vec<BrokerId> = isr.iter().filter(stays).copied().collect();
    let keeps_slow = slow.is_some_and(|id| isr.contains(&id));
    if !removing.is_empty() && (keeps_slow || isr.iter().all(|id| incomplete.contains(id))) {
        return None;
    }
    let leaves_one_copy = isr.len() == 1 && !removing.is_empty();
    let awaited = if adding.len() < removing.len() || leaves_one_copy { replicas } else { adding };
    (!isr.is_empty() && awaited.iter().filter(stays).all(|id| isr.contains(id))).then_some(isr)
}

impl TopicImage {
    /// Returns the sum of [`PartitionRegistration::possible_losses`] over all partitions.
    pub fn possible_losses(&self) -> i64 {
        self.partitions().map(|partition| i64::from(partition.possible_losses)).sum()
    }

    /// Returns the partition with this index.
    pub fn partition(&self, partition_id: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(usize::try_from(partition_id).ok()?)
    }

    /// Returns the partitions in index order.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = &Arc<PartitionRegistration>> {
        self.partitions.iter()
    }

    /// Returns the partitions with their indexes.
    pub fn numbered_partitions(&self) -> impl Iterator<Item = (i32, &Arc<PartitionRegistration>)> {
        (0..).zip(self.partitions.iter())
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }

    /// Returns an equal registration of a partition shortly before `index`, or else allocates one. The partitions of a
    /// large topic repeat a few assignments, and each registration takes about 300 bytes.
    fn share(
        &self,
        index: usize,
        registration: PartitionRegistration,
    ) -> Arc<PartitionRegistration> {
        let window = (index.saturating_sub(SHARING_WINDOW)..index).rev();
        let mut preceding = window.filter_map(|at| self.partitions.get(at));
        match preceding.find(|other| ***other == registration) {
            Some(equal) => Arc::clone(equal),
            None => Arc::new(registration),
        }
    }
}

impl TopicsImage {
    /// Returns the topic with this name.
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id.get(self.by_name.get(name)?)
    }

    /// Returns the topic with this ID.
    pub fn by_id(&self, id: &Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(id)
    }

    /// Returns whether the topic with this ID was deleted, as opposed to never known. Takes linear time
    /// for an ID that no topic has.
    pub fn was_deleted(&self, id: &Uuid) -> bool {
        !self.by_id.contains_key(id) && self.deleted.contains(id)
    }

    /// Returns whether it is certain that no topic ever had this ID. Once deleted IDs may have been forgotten, it is
    /// false for every ID.
    pub(crate) fn never_had(&self, id: &Uuid) -> bool {
        self.deleted.len() < DELETED_IDS_MAX
            && !self.by_id.contains_key(id)
            && !self.deleted.contains(id)
    }

    /// Returns whether no topic was deleted since `earlier`. Takes constant time.
    pub(crate) fn has_same_deletions(&self, earlier: &Self) -> bool {
        self.deleted.len() == earlier.deleted.len() && self.deleted.back() == earlier.deleted.back()
    }

    pub(super) fn deleted_ids(&self) -> impl Iterator<Item = Uuid> {
        self.deleted.iter().copied()
    }

    pub(super) fn remember_deleted(&mut self, id: Uuid) {
        if self.deleted.len() == DELETED_IDS_MAX {
            self.deleted.pop_front();
        }
        self.deleted.push_back(id);
    }

    /// Returns all topics in name order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.values().filter_map(|id| self.by_id.get(id))
    }

    /// Returns the topics in name order, starting at `name` (inclusive).
    pub fn from_name(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        let start: (std::ops::Bound<&str>, std::ops::Bound<&str>) =
            (std::ops::Bound::Included(name), std::ops::Bound::Unbounded);
        self.by_name.range::<_, str>(start).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// Returns the number of topics.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns whether there are no topics.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the total number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// Returns the number of replicas that are assigned to a broker.
    pub fn replica_count(&self, broker_id: BrokerId) -> usize {
        self.replica_counts.get(&broker_id).copied().unwrap_or(0)
    }

    /// Updates the counts for one partition whose replicas change from `old` to `new`.
    fn count_replicas(&mut self, old: &[BrokerId], new: &[BrokerId]) {
        // Elections and ISR changes are far more frequent than reassignments.
        if old == new {
            return;
        }
        for broker_id in new {
            *self.replica_counts.entry(*broker_id).or_default() += 1;
        }
        for broker_id in old {
            match self.replica_count(*broker_id) {
                0 | 1 => self.replica_counts.remove(broker_id),
                count => self.replica_counts.insert(*broker_id, count - 1),
            };
        }
    }

    /// Returns the topics that were created or deleted since `earlier`, or whose partition count or replicas changed. It
    /// omits changes of leaders and ISRs. A deleted topic has its last state.
    pub fn placement_changes<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        earlier.diff(self).filter_map(|item| match item {
            DiffItem::Add(_, topic) | DiffItem::Remove(_, topic) => Some(topic),
            DiffItem::Update { old: (_, old), new: (_, new) } => {
                let before = old.partitions().map(|partition| &partition.replicas);
                before.ne(new.partitions().map(|partition| &partition.replicas)).then_some(new)
            }
        })
    }

    /// Returns an existing topic whose name collides with `name`. Metric names replace '.' with '_'.
    pub fn colliding(&self, name: &str) -> Option<&Arc<str>> {
        if !has_collision_chars(name) {
            return None;
        }
        let unified: Arc<str> = unify_collision_chars(name);
        let (found, existing) = self.collisions.range((unified.clone(), Arc::from(""))..).next()?;
        (*found == unified).then_some(existing)
    }

    pub(crate) fn diff<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = DiffItem<'a, 'a, Uuid, Arc<TopicImage>>> {
        self.by_id.diff(&other.by_id)
    }

    pub(super) fn add_topic(&mut self, name: &Arc<str>, id: Uuid) -> Result<(), ApplyError> {
        if self.by_name.contains_key(name) || self.by_id.contains_key(&id) {
            return Err(ApplyError::TopicExists { name: name.clone(), topic_id: id });
        }
        let topic = TopicImage { name: name.clone(), id, partitions: Vector::new() };
        self.by_name.insert(name.clone(), id);
        self.by_id.insert(id, Arc::new(topic));
        if has_collision_chars(name) {
            self.collisions.insert((unify_collision_chars(name), name.clone()));
        }
        Ok(())
    }

    /// Returns the name of the removed topic.
    pub(super) fn remove_topic(&mut self, id: &Uuid) -> Result<Arc<str>, ApplyError> {
        let topic = self.by_id.remove(id).ok_or(ApplyError::UnknownTopic(*id))?;
        self.by_name.remove(&topic.name);
        if has_collision_chars(&topic.name) {
            self.collisions.remove(&(unify_collision_chars(&topic.name), topic.name.clone()));
        }
        self.partition_count -= topic.partitions.len();
        for partition in topic.partitions() {
            self.count_replicas(&partition.replicas, &[]);
        }
        self.remember_deleted(*id);
        Ok(topic.name.clone())
    }

    pub(super) fn set_partition(
        &mut self,
        topic_id: &Uuid,
        partition_id: i32,
        registration: PartitionRegistration,
    ) -> Result<(), ApplyError> {
        let unknown = ApplyError::UnknownPartition { topic_id: *topic_id, partition_id };
        let topic = self.by_id.get_mut(topic_id).ok_or(ApplyError::UnknownTopic(*topic_id))?;
        let index = usize::try_from(partition_id).map_err(|_| unknown.clone())?;
        let topic = Arc::make_mut(topic);
        let registration = topic.share(index, registration);
        if index == topic.partitions.len() {
            topic.partitions.push_back(registration.clone());
            self.partition_count += 1;
            self.count_replicas(&[], &registration.replicas);
        } else {
            let current = topic.partitions.get_mut(index).ok_or(unknown)?;
            let before = std::mem::replace(current, registration.clone());
            self.count_replicas(&before.replicas, &registration.replicas);
        }
        Ok(())
    }

    pub(super) fn change_partition(&mut self, change: &PartitionChange) -> Result<(), ApplyError> {
        let PartitionChange { topic_id, partition_id, .. } = *change;
        let current = self
            .by_id(&topic_id)
            .ok_or(ApplyError::UnknownTopic(topic_id))?
            .partition(partition_id)
            .ok_or(ApplyError::UnknownPartition { topic_id, partition_id })?;
        let merged = current.merged(change);
        self.set_partition(&topic_id, partition_id, merged)
    }
}

fn has_collision_chars(name: &str) -> bool {
    name.contains(['.', '_'])
}

fn unify_collision_chars(name: &str) -> Arc<str> {
    Arc::from(name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_registrations_share_memory_and_change_independently() {
        let mut topics = TopicsImage::default();
        let topic_id = Uuid::ONE;
        topics.add_topic(&"orders".into(), topic_id).unwrap();
        for partition_id in 0..4 {
            let replicas = vec![BrokerId(partition_id % 2)];
            let registration = PartitionRegistration { replicas, ..Default::default() };
            topics.set_partition(&topic_id, partition_id, registration).unwrap();
        }
        let leader = Some(Some(BrokerId(1)));
        let change = PartitionChange { topic_id, partition_id: 1, leader, ..Default::default() };
        topics.change_partition(&change).unwrap();
        let partitions: Vec<_> = topics.by_id(&topic_id).unwrap().partitions().collect();
        assert!(Arc::ptr_eq(partitions[0], partitions[2]));
        assert_eq!((partitions[1].leader, partitions[3].leader), (Some(BrokerId(1)), None));
    }
}
