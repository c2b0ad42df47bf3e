//! Reconciles one member's current assignment with its target assignment.
//!
//! The member first revokes the partitions that it loses and acknowledges that. It then gets the free partitions of its
//! target immediately, and the rest when their owners release them. It never stops consuming the partitions that it
//! keeps.
//!
//! `K` identifies the resource that a partition number belongs to, such as a topic or subtopology. `is_free` maintains
//! the invariant that [`CurrentAssignment::holds`] is true for at most one member.

use std::collections::{BTreeMap, BTreeSet};

use super::epochs::MemberEpochs;

/// Partition numbers by resource.
pub(crate) type PartitionSet<K> = BTreeMap<K, BTreeSet<i32>>;

/// Partition numbers by resource, each with the epoch in which it was assigned (KIP-1251).
pub(crate) type PartitionEpochs<K> = BTreeMap<K, BTreeMap<i32, i32>>;

/// The reconciliation state of a member. The values are those of Kafka's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum MemberState {
    /// The member has its full assignment for its epoch.
    #[default]
    Stable = 0,
    /// The member must revoke partitions.
    UnrevokedPartitions = 1,
    /// The member waits for other members to release partitions.
    UnreleasedPartitions = 2,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CurrentAssignment<K> {
    pub(crate) epochs: MemberEpochs,
    pub(crate) state: MemberState,
    /// The partitions assigned to the member.
    pub(crate) assigned: PartitionEpochs<K>,
    /// The partitions pending revocation, which the member may still be consuming.
    pub(crate) revoking: PartitionEpochs<K>,
}

impl<K> Default for CurrentAssignment<K> {
    fn default() -> Self {
        let epochs = MemberEpochs { current: 0, previous: 0 };
        Self {
            epochs,
            state: MemberState::Stable,
            assigned: PartitionEpochs::new(),
            revoking: PartitionEpochs::new(),
        }
    }
}

impl<K: Ord + Clone> CurrentAssignment<K> {
    pub(crate) fn is_at(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epochs.current == target_epoch
    }

    /// Returns whether the partition is assigned or pending revocation.
    pub(crate) fn holds(&self, key: &K, part: i32) -> bool {
        contains(&self.assigned, key, part) || contains(&self.revoking, key, part)
    }

    /// Returns the epoch in which the member got the partition.
    pub(crate) fn assigned_epoch(&self, key: &K, part: i32) -> Option<i32> {
        let of =
            |held: &PartitionEpochs<K>| held.get(key).and_then(|parts| parts.get(&part).copied());
        of(&self.assigned).or_else(|| of(&self.revoking))
    }

    /// Returns whether the member holds all partitions in `owned`.
    pub(crate) fn covers(&self, owned: &PartitionSet<K>) -> bool {
        owned.iter().all(|(key, parts)| parts.iter().all(|part| self.holds(key, *part)))
    }

    /// Returns the next reconciliation step, or `None` if nothing changes. `owned` is the set that the member just
    /// reported. If it is `None`, the member has revoked nothing.
    pub(crate) fn next(
        &self,
        target_epoch: i32,
        target: &PartitionSet<K>,
        owned: Option<&PartitionSet<K>>,
        is_free: impl Fn(&K, i32) -> bool,
    ) -> Option<Self> {
        let keeps_topics = || self.assigned.keys().all(|key| target.contains_key(key));
        let next = match self.state {
            MemberState::Stable if self.epochs.current == target_epoch && keeps_topics() => {
                return None;
            }
            MemberState::UnrevokedPartitions if owns(owned, &self.revoking) => return None,
            // The revocation is acknowledged, so that epoch is complete even if newer assignments exist.
            MemberState::UnrevokedPartitions => self.towards(
                self.epochs.current.saturating_add(1),
                target_epoch,
                target,
                owned,
                is_free,
            ),
            MemberState::Stable | MemberState::UnreleasedPartitions => {
                self.towards(self.epochs.current, target_epoch, target, owned, is_free)
            }
        };
        (next != *self).then_some(next)
    }

    fn towards(
        &self,
        epoch: i32,
        target_epoch: i32,
        target: &PartitionSet<K>,
        owned: Option<&PartitionSet<K>>,
        is_free: impl Fn(&K, i32) -> bool,
    ) -> Self {
        let is_wanted = |key: &K, part| target.get(key).is_some_and(|parts| parts.contains(&part));
        let (mut assigned, revoking) = split(&self.assigned, is_wanted);
        if owns(owned, &revoking) {
            return Self {
                epochs: self.at(epoch),
                state: MemberState::UnrevokedPartitions,
                assigned,
                revoking,
            };
        }
        let mut state = MemberState::Stable;
        for (key, parts) in target {
            for part in parts.iter().filter(|part| !contains(&self.assigned, key, **part)) {
                // Partitions that this member has just revoked are also available to it.
                if is_free(key, *part) || self.holds(key, *part) {
                    assigned.entry(key.clone()).or_default().insert(*part, target_epoch);
                } else {
                    state = MemberState::UnreleasedPartitions;
                }
            }
        }
        Self { epochs: self.at(target_epoch), state, assigned, revoking: PartitionEpochs::new() }
    }

    /// Returns the member's epochs after it moves to `epoch`.
    fn at(&self, epoch: i32) -> MemberEpochs {
        if epoch == self.epochs.current {
            self.epochs
        } else {
            MemberEpochs { current: epoch, previous: self.epochs.current }
        }
    }
}

pub(crate) fn contains<K: Ord>(held: &PartitionEpochs<K>, key: &K, part: i32) -> bool {
    held.get(key).is_some_and(|parts| parts.contains_key(&part))
}

/// Returns whether the member may still be consuming any partition in `held`.
fn owns<K: Ord>(owned: Option<&PartitionSet<K>>, held: &PartitionEpochs<K>) -> bool {
    let Some(owned) = owned else { return !held.is_empty() };
    owned.iter().any(|(key, parts)| parts.iter().any(|part| contains(held, key, *part)))
}

/// Splits `held` into the wanted partitions and the rest.
fn split<K: Ord + Clone>(
    held: &PartitionEpochs<K>,
    is_wanted: impl Fn(&K, i32) -> bool,
) -> (PartitionEpochs<K>, PartitionEpochs<K>) {
    let mut wanted = PartitionEpochs::new();
    let mut rest = PartitionEpochs::new();
    for (key, parts) in held {
        for (part, epoch) in parts {
            let side = if is_wanted(key, *part) { &mut wanted } else { &mut rest };
            side.entry(key.clone()).or_default().insert(*part, *epoch);
        }
    }
    (wanted, rest)
}

/// Returns the partitions without their epochs.
pub(crate) fn without_epochs<K: Ord + Clone>(held: &PartitionEpochs<K>) -> PartitionSet<K> {
    held.iter().map(|(key, parts)| (key.clone(), parts.keys().copied().collect())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts_of(parts: &[i32]) -> PartitionSet<char> {
        if parts.is_empty() {
            return PartitionSet::new();
        }
        PartitionSet::from([('t', parts.iter().copied().collect())])
    }

    /// Formats the epoch, state, assigned partitions and partitions pending revocation.
    fn shown(current: &CurrentAssignment<char>) -> String {
        let list = |held: &PartitionEpochs<char>| {
            let parts = held.values().flatten().map(|(part, epoch)| format!("{part}@{epoch}"));
            parts.collect::<Vec<_>>().join(",")
        };
        format!(
            "{} {:?} [{}] [{}]",
            current.epochs.current,
            current.state,
            list(&current.assigned),
            list(&current.revoking)
        )
    }

    #[test]
    fn revokes_before_acquiring() {
        let all_free = |_: &char, _| true;
        let joined = CurrentAssignment::default().next(
            2,
            &parts_of(&[0, 1, 2]),
            Some(&parts_of(&[])),
            all_free,
        );
        let joined = joined.unwrap();
        assert_eq!(shown(&joined), "2 Stable [0@2,1@2,2@2] []");
        assert_eq!(joined.next(2, &parts_of(&[0, 1, 2]), None, all_free), None);

        let revoking = joined.next(4, &parts_of(&[1, 3]), None, |_, part| part != 3).unwrap();
        assert_eq!(shown(&revoking), "2 UnrevokedPartitions [1@2] [0@2,2@2]");
        let still = revoking.next(4, &parts_of(&[1, 3]), Some(&parts_of(&[1, 2])), all_free);
        assert_eq!(still, None);

        let waits =
            revoking.next(4, &parts_of(&[1, 3]), Some(&parts_of(&[1])), |_, part| part != 3);
        let waits = waits.unwrap();
        assert_eq!(shown(&waits), "4 UnreleasedPartitions [1@2] []");
        assert_eq!(waits.epochs.previous, 2);
        let done = waits.next(4, &parts_of(&[1, 3]), None, all_free).unwrap();
        assert_eq!(shown(&done), "4 Stable [1@2,3@4] []");
        assert_eq!(done.epochs.previous, 2, "the response with this epoch may still be lost");
    }

    #[test]
    fn target_changes_during_revocation() {
        let all_free = |_: &char, _| true;
        let of =
            |parts| CurrentAssignment::default().next(2, &parts_of(parts), None, all_free).unwrap();
        let revoking = of(&[0, 1]).next(3, &parts_of(&[1]), None, all_free).unwrap();
        let again = revoking.next(9, &parts_of(&[0]), Some(&parts_of(&[1])), all_free).unwrap();
        assert_eq!(shown(&again), "3 UnrevokedPartitions [] [1@2]");
        let back = again.next(9, &parts_of(&[0]), Some(&parts_of(&[])), all_free).unwrap();
        assert_eq!(shown(&back), "9 Stable [0@9] []");
    }
}
