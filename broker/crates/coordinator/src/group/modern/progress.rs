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
pub(crate) type Parts<K> = BTreeMap<K, BTreeSet<i32>>;

/// Partition numbers by resource, each with the epoch in which it was assigned (KIP-1251).
pub(crate) type Held<K> = BTreeMap<K, BTreeMap<i32, i32>>;

/// The reconciliation state of a member. The values are those of Kafka's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Step {
    /// The member has its full assignment for its epoch.
    #[default]
    Stable = 0,
    /// The member must revoke partitions.
    Revoking = 1,
    /// The member waits for other members to release partitions.
    Waiting = 2,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress<K> {
    pub(crate) epochs: MemberEpochs,
    pub(crate) step: Step,
    /// The partitions assigned to the member.
    pub(crate) assigned: Held<K>,
    /// The partitions pending revocation, which the member may still be consuming.
    pub(crate) revoking: Held<K>,
}

impl<K> Default for Progress<K> {
    fn default() -> Self {
        let epochs = MemberEpochs { current: 0, previous: 0 };
        Self { epochs, step: Step::Stable, assigned: Held::new(), revoking: Held::new() }
    }
}

impl<K: Ord + Clone> Progress<K> {
    pub(crate) fn is_at(&self, target_epoch: i32) -> bool {
        self.step == Step::Stable && self.epochs.current == target_epoch
    }

    /// Returns whether the partition is assigned or pending revocation.
    pub(crate) fn holds(&self, key: &K, part: i32) -> bool {
        contains(&self.assigned, key, part) || contains(&self.revoking, key, part)
    }

    /// Returns the epoch in which the member got the partition.
    pub(crate) fn since(&self, key: &K, part: i32) -> Option<i32> {
        let of = |held: &Held<K>| held.get(key).and_then(|parts| parts.get(&part).copied());
        of(&self.assigned).or_else(|| of(&self.revoking))
    }

    /// Returns whether the member holds all partitions in `owned`.
    pub(crate) fn covers(&self, owned: &Parts<K>) -> bool {
        owned.iter().all(|(key, parts)| parts.iter().all(|part| self.holds(key, *part)))
    }

    /// Returns the next reconciliation step, or `None` if nothing changes. `owned` is the set that the member just
    /// reported. If it is `None`, the member has revoked nothing.
    pub(crate) fn next(
        &self,
        target_epoch: i32,
        target: &Parts<K>,
        owned: Option<&Parts<K>>,
        is_free: impl Fn(&K, i32) -> bool,
    ) -> Option<Self> {
        let next = match self.step {
            Step::Stable if self.epochs.current == target_epoch => return None,
            Step::Revoking if owns(owned, &self.revoking) => return None,
            // The revocation is acknowledged, so that epoch is complete even if newer assignments exist.
            Step::Revoking => self.towards(
                self.epochs.current.saturating_add(1),
                target_epoch,
                target,
                owned,
                is_free,
            ),
            Step::Stable | Step::Waiting => {
                self.towards(self.epochs.current, target_epoch, target, owned, is_free)
            }
        };
        (next != *self).then_some(next)
    }

    fn towards(
        &self,
        epoch: i32,
        target_epoch: i32,
        target: &Parts<K>,
        owned: Option<&Parts<K>>,
        is_free: impl Fn(&K, i32) -> bool,
    ) -> Self {
        let is_wanted = |key: &K, part| target.get(key).is_some_and(|parts| parts.contains(&part));
        let (mut assigned, revoking) = split(&self.assigned, is_wanted);
        if owns(owned, &revoking) {
            return Self { epochs: self.at(epoch), step: Step::Revoking, assigned, revoking };
        }
        let mut step = Step::Stable;
        for (key, parts) in target {
            for part in parts.iter().filter(|part| !contains(&self.assigned, key, **part)) {
                // Partitions that this member has just revoked are also available to it.
                if is_free(key, *part) || self.holds(key, *part) {
                    assigned.entry(key.clone()).or_default().insert(*part, target_epoch);
                } else {
                    step = Step::Waiting;
                }
            }
        }
        Self { epochs: self.at(target_epoch), step, assigned, revoking: Held::new() }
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

pub(crate) fn contains<K: Ord>(held: &Held<K>, key: &K, part: i32) -> bool {
    held.get(key).is_some_and(|parts| parts.contains_key(&part))
}

/// Returns whether the member may still be consuming any partition in `held`.
fn owns<K: Ord>(owned: Option<&Parts<K>>, held: &Held<K>) -> bool {
    let Some(owned) = owned else { return !held.is_empty() };
    owned.iter().any(|(key, parts)| parts.iter().any(|part| contains(held, key, *part)))
}

/// Splits `held` into the wanted partitions and the rest.
fn split<K: Ord + Clone>(
    held: &Held<K>,
    is_wanted: impl Fn(&K, i32) -> bool,
) -> (Held<K>, Held<K>) {
    let (mut wanted, mut rest) = (Held::new(), Held::new());
    for (key, parts) in held {
        for (part, epoch) in parts {
            let side = if is_wanted(key, *part) { &mut wanted } else { &mut rest };
            side.entry(key.clone()).or_default().insert(*part, *epoch);
        }
    }
    (wanted, rest)
}

/// Returns the partitions without their epochs.
pub(crate) fn parts<K: Ord + Clone>(held: &Held<K>) -> Parts<K> {
    held.iter().map(|(key, parts)| (key.clone(), parts.keys().copied().collect())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts_of(parts: &[i32]) -> Parts<char> {
        if parts.is_empty() {
            return Parts::new();
        }
        Parts::from([('t', parts.iter().copied().collect())])
    }

    /// Formats the epoch, state, assigned partitions and partitions pending revocation.
    fn shown(progress: &Progress<char>) -> String {
        let list = |held: &Held<char>| {
            let parts = held.values().flatten().map(|(part, epoch)| format!("{part}@{epoch}"));
            parts.collect::<Vec<_>>().join(",")
        };
        format!(
            "{} {:?} [{}] [{}]",
            progress.epochs.current,
            progress.step,
            list(&progress.assigned),
            list(&progress.revoking)
        )
    }

    #[test]
    fn a_member_gives_up_first_and_keeps_what_stays() {
        let nobody = |_: &char, _| true;
        let joined =
            Progress::default().next(2, &parts_of(&[0, 1, 2]), Some(&parts_of(&[])), nobody);
        let joined = joined.unwrap();
        assert_eq!(shown(&joined), "2 Stable [0@2,1@2,2@2] []");
        assert_eq!(joined.next(2, &parts_of(&[0, 1, 2]), None, nobody), None);

        let told = joined.next(4, &parts_of(&[1, 3]), None, |_, part| part != 3).unwrap();
        assert_eq!(shown(&told), "2 UnrevokedPartitions [1@2] [0@2,2@2]");
        let still = told.next(4, &parts_of(&[1, 3]), Some(&parts_of(&[1, 2])), nobody);
        assert_eq!(still, None);

        let waits = told.next(4, &parts_of(&[1, 3]), Some(&parts_of(&[1])), |_, part| part != 3);
        let waits = waits.unwrap();
        assert_eq!(shown(&waits), "4 UnreleasedPartitions [1@2] []");
        assert_eq!(waits.epochs.previous, 2);
        let done = waits.next(4, &parts_of(&[1, 3]), None, nobody).unwrap();
        assert_eq!(shown(&done), "4 Stable [1@2,3@4] []");
        assert_eq!(done.epochs.previous, 2, "the response with this epoch may still be lost");
    }

    #[test]
    fn another_assignment_comes_while_a_member_gives_up() {
        let nobody = |_: &char, _| true;
        let of = |parts| Progress::default().next(2, &parts_of(parts), None, nobody).unwrap();
        let told = of(&[0, 1]).next(3, &parts_of(&[1]), None, nobody).unwrap();
        let again = told.next(9, &parts_of(&[0]), Some(&parts_of(&[1])), nobody).unwrap();
        assert_eq!(shown(&again), "3 UnrevokedPartitions [] [1@2]");
        let back = again.next(9, &parts_of(&[0]), Some(&parts_of(&[])), nobody).unwrap();
        assert_eq!(shown(&back), "9 Stable [0@9] []");
    }
}
