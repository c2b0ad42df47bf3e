//! One member on its way to its part of the assignment.
//!
//! It first gives up what it is to lose, and says so; then it takes what is free of what it is to get, at once,
//! and the rest as soon as others have given it up. What it keeps it never stops reading.
//!
//! `K` says to what a number belongs: a topic of which it is a partition, or whatever else a protocol hands out.
//! Invariant of the group, with [`Progress::holds`] of all members: nobody holds what another one holds. It is
//! kept by `is_free`.

use std::collections::{BTreeMap, BTreeSet};

use super::epochs::MemberEpochs;

/// What is handed out: numbers by what they belong to.
pub(crate) type Parts<K> = BTreeMap<K, BTreeSet<i32>>;

/// The same with the epoch in which each was assigned (KIP-1251).
pub(crate) type Held<K> = BTreeMap<K, BTreeMap<i32, i32>>;

/// The numbers are Kafka's, in records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Step {
    /// It has its part of the assignment of its epoch.
    #[default]
    Stable = 0,
    /// It has yet to give something up.
    Revoking = 1,
    /// It waits for what others have yet to give up.
    Waiting = 2,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress<K> {
    pub(crate) epochs: MemberEpochs,
    pub(crate) step: Step,
    /// What the member reads, or is told to.
    pub(crate) assigned: Held<K>,
    /// What it is told to give up, and may still read.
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

    /// Whether nobody else may have this.
    pub(crate) fn holds(&self, key: &K, part: i32) -> bool {
        contains(&self.assigned, key, part) || contains(&self.revoking, key, part)
    }

    /// Since which epoch the member has this.
    pub(crate) fn since(&self, key: &K, part: i32) -> Option<i32> {
        let of = |held: &Held<K>| held.get(key).and_then(|parts| parts.get(&part).copied());
        of(&self.assigned).or_else(|| of(&self.revoking))
    }

    /// Whether a member that owns this claims nothing that others may have.
    pub(crate) fn covers(&self, owned: &Parts<K>) -> bool {
        owned.iter().all(|(key, parts)| parts.iter().all(|part| self.holds(key, *part)))
    }

    /// The next step towards the target, as far as it is possible now; `None` if nothing changes. `owned` is what
    /// the member has just said that it reads; `None` if it has not said so, and then it has given nothing up.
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
            // What the last assignment took away is given up: that one is done, whatever has come since.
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
                // What this very member has just given up is free too.
                if is_free(key, *part) || self.holds(key, *part) {
                    assigned.entry(key.clone()).or_default().insert(*part, target_epoch);
                } else {
                    step = Step::Waiting;
                }
            }
        }
        Self { epochs: self.at(target_epoch), step, assigned, revoking: Held::new() }
    }

    /// The epochs once the member has come to this one.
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

/// Whether there is anything here that the member may still read.
fn owns<K: Ord>(owned: Option<&Parts<K>>, held: &Held<K>) -> bool {
    let Some(owned) = owned else { return !held.is_empty() };
    owned.iter().any(|(key, parts)| parts.iter().any(|part| contains(held, key, *part)))
}

/// What is wanted of this, and the rest.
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

/// Without the epochs.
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

    /// Epoch, step, assigned with epochs, revoking.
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
