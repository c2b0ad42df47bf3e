//! Computes the new state of a partition. This is the only code that determines leaders, in-sync replicas (ISR) and
//! eligible leader replicas (ELR, KIP-966).
//!
//! A replica that leaves the ISR joins the ELR until the remaining ISR can protect the committed records: it has
//! at least `min.insync.replicas` members, and either two members or one that has fsynced its log. An ISR or ELR
//! member that restarts uncleanly joins the last known ELR under the same condition. The leader commits nothing
//! while either list has members, so each member had every committed record. A slow replica may not have fsynced those
//! records, so it does not count towards the size of the ISR here.
//!
//! Invariants: the ISR, the ELR and the last known ELR are disjoint sets of replicas; the leader is in the ISR; a
//! replica outside the ISR and the ELR becomes the leader only through [`super::unclean_recovery`].

use protocol_codec::{BrokerId, Uuid};
use storage_fs::ensure_invariant;
use storage_fs::invariant::Violation;

use crate::config_rules::ElectionConfig;
use crate::image::brokers::BrokersImage;
use crate::image::record::PartitionChange;
use crate::image::topics::{
    LEADER_RECOVERED, LEADER_RECOVERING, PartitionRegistration, UNASSIGNED_DIRECTORY,
    effective_min_isr, isr_after_reassignment,
};

/// The condition under which a new leader is elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElectionPolicy {
    /// Only if the current leader cannot continue.
    IfNeeded,
    /// Also if the preferred replica, which is the first one, can lead.
    Preferred,
}

/// The replica that unclean recovery has chosen as the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecoveredLeader {
    /// The replica has every committed record, unless several machines lost data at once.
    Complete(BrokerId),
    /// The replica may lack committed records.
    Incomplete(BrokerId),
    /// The replica's log is damaged or gone, and the partition restarts with what remains of it.
    Unopened(BrokerId),
}

/// A builder for a partition's new state, like Kafka's `PartitionChangeBuilder`. It starts from the current state, and
/// [`PartitionUpdate::build`] returns the difference.
pub(super) struct PartitionUpdate<'a> {
    current: &'a PartitionRegistration,
    config: ElectionConfig,
    brokers: &'a BrokersImage,
    may_lead: &'a dyn Fn(BrokerId) -> bool,
    pub(super) election: ElectionPolicy,
    /// All replicas, including those being added and removed.
    pub(super) replicas: Vec<BrokerId>,
    pub(super) adding: Vec<BrokerId>,
    pub(super) removing: Vec<BrokerId>,
    pub(super) isr: Vec<BrokerId>,
    /// See [`PartitionRegistration::incomplete_replicas`].
    pub(super) incomplete: Vec<BrokerId>,
    /// See [`PartitionRegistration::slow_replica`].
    pub(super) slow: Option<BrokerId>,
    /// A replica that may have lost data and is no longer eligible.
    pub(super) lost: Option<BrokerId>,
    /// The leader has fsynced every committed record.
    pub(super) flushed: bool,
    /// The leader to elect if no ISR or ELR member can lead.
    pub(super) recovery: Option<RecoveredLeader>,
    pub(super) leader_recovery_state: i8,
    elr: Vec<BrokerId>,
    last_known_elr: Vec<BrokerId>,
    leader: Option<BrokerId>,
    /// See [`PartitionRegistration::last_remaining_replica`].
    last_remaining: Option<BrokerId>,
}

impl<'a> PartitionUpdate<'a> {
    /// Starts an update. `may_lead` returns whether the broker of a replica is available to lead.
    pub(super) fn new(
        current: &'a PartitionRegistration,
        config: ElectionConfig,
        brokers: &'a BrokersImage,
        may_lead: &'a dyn Fn(BrokerId) -> bool,
    ) -> Self {
        PartitionUpdate {
            current,
            config,
            brokers,
            may_lead,
            election: ElectionPolicy::IfNeeded,
            replicas: current.replicas.clone(),
            adding: current.adding_replicas.clone(),
            removing: current.removing_replicas.clone(),
            isr: current.isr.clone(),
            incomplete: current.incomplete_replicas.clone(),
            slow: current.slow_replica,
            lost: None,
            flushed: false,
            recovery: None,
            leader_recovery_state: current.leader_recovery_state,
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: current.leader,
            last_remaining: None,
        }
    }

    /// Returns the resulting change, or `None` if nothing changes.
    ///
    /// # Errors
    /// The new state violates an invariant. The caller continues with the other partitions of its command.
    pub(super) fn build(
        mut self,
        topic_id: Uuid,
        partition_id: i32,
    ) -> Result<Option<PartitionChange>, Violation> {
        self.complete_reassignment();
        self.incomplete.retain(|id| self.replicas.contains(id));
        self.compute_elr();
        self.elect();
        // A replica that is no holder returns to the ISR only after it has fsynced the committed records.
        let holders = [&self.isr, &self.elr, &self.last_known_elr];
        self.slow = self.slow.filter(|id| holders.iter().any(|ids| ids.contains(id)));
        self.check(topic_id, partition_id)?;
        self.assert_election();
        let current = self.current;
        // As in Kafka, removing replicas increments the leader epoch, so that the removed replicas stop fetching.
        let lost_replicas = current.replicas.iter().any(|id| !self.replicas.contains(id));
        let bumps_epoch = self.leader != current.leader || lost_replicas;
        let directories = changed(self.directories(), &current.directories);
        let change = PartitionChange {
            topic_id,
            partition_id,
            leader: bumps_epoch.then_some(self.leader),
            isr: changed(self.isr, &current.isr),
            replicas: changed(self.replicas, &current.replicas),
            adding_replicas: changed(self.adding, &current.adding_replicas),
            removing_replicas: changed(self.removing, &current.removing_replicas),
            directories,
            eligible_leader_replicas: changed(self.elr, &current.eligible_leader_replicas),
            last_known_elr: changed(self.last_known_elr, &current.last_known_elr),
            incomplete_replicas: changed(self.incomplete, &current.incomplete_replicas),
            leader_recovery_state: (self.leader_recovery_state != current.leader_recovery_state)
                .then_some(self.leader_recovery_state),
            // Even an ELR member is elected by recovery if its log directory is gone.
            is_possible_loss: self.recovery.is_some(),
            slow_replica: (self.slow != current.slow_replica).then_some(self.slow),
        };
        let nothing = PartitionChange { topic_id, partition_id, ..PartitionChange::default() };
        Ok((change != nothing).then_some(change))
    }

    fn check(&self, topic_id: Uuid, partition_id: i32) -> Result<(), Violation> {
        let Self { current, leader, replicas, isr, elr, last_known_elr, .. } = self;
        let broken = self.broken_invariant();
        ensure_invariant!(
            broken.is_none(),
            format_args!("{partition_id} of topic {topic_id}"),
            "{}, but {current:?} would get leader {leader:?}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?} and \
             last known ELR {last_known_elr:?}",
            broken.unwrap_or_default()
        );
        Ok(())
    }

    /// Returns the invariant of this module that the new state violates, if any.
    fn broken_invariant(&self) -> Option<&'static str> {
        let mut members = [&self.isr[..], &self.elr, &self.last_known_elr].concat();
        members.sort_unstable();
        let is_new_leader = self.leader.is_some() && self.leader != self.current.leader;
        // The ISR change that completes a reassignment may elect the replica that it adds.
        let was_eligible = self.leader.is_some_and(|id| self.current.is_in_isr_or_elr(id))
            || self.current.leader.is_some();
        let removes_holder = self
            .current
            .replicas
            .iter()
            .any(|id| !self.replicas.contains(id) && self.current.is_holder(*id));
        if !members.is_sorted_by(|a, b| a < b) {
            Some("the ISR, the ELR and the last known ELR must be disjoint")
        } else if !members.iter().all(|id| self.replicas.contains(id)) {
            Some("every member of the ISR and the ELRs must be a replica")
        } else if self.leader.is_some_and(|id| !self.isr.contains(&id)) {
            Some("the leader must be in the ISR")
        } else if is_new_leader && !was_eligible && self.recovery.is_none() {
            Some("only unclean recovery may elect a replica outside the ISR and the ELR")
        } else if removes_holder && self.isr.is_empty() && !self.config.unclean {
            Some(
                "a replica with committed records may be removed only while another one is in sync",
            )
        } else {
            None
        }
    }

    /// Asserts the rules that [`Self::check`] does not enforce in release builds.
    fn assert_election(&self) {
        let Self { current, leader, isr, elr, last_known_elr, recovery, .. } = self;
        debug_assert!(
            recovery.is_some() || leader.is_none_or(self.may_lead),
            "the leader {leader:?} of {current:?} must be able to lead"
        );
        // The command that unfences a broker also elects it, but only for leaderless partitions.
        debug_assert!(
            current.leader.is_none() || leader.is_none_or(|id| self.brokers.is_active(id)),
            "the leader {leader:?} of {current:?} must be neither fenced nor shutting down"
        );
        debug_assert!(
            recovery.is_none() || current.leader.is_none(),
            "unclean recovery must not replace the leader of {current:?}"
        );
        debug_assert!(
            recovery.is_none() || leader.is_some_and(|id| self.brokers.is_active(id)),
            "unclean recovery must elect an active broker, not {leader:?}"
        );
        debug_assert!(
            !self.is_isr_sufficient() || elr.is_empty() && last_known_elr.is_empty(),
            "the sufficient ISR {isr:?} must clear both ELRs, which block commits"
        );
        let is_listed =
            |id: &BrokerId| [isr, elr, last_known_elr].iter().any(|ids| ids.contains(id));
        debug_assert!(
            self.is_isr_sufficient()
                || recovery.is_some()
                || self.replicas.iter().filter(|id| current.is_holder(**id)).all(is_listed),
            "no copy of the committed records of {current:?} may be forgotten while the ISR is {isr:?}"
        );
        debug_assert!(
            self.lost.is_none_or(|id| !elr.contains(&id)),
            "a replica that may have lost records must leave the ELR {elr:?}"
        );
    }

    /// Completes a reassignment whose replicas are in sync.
    ///
    /// If only one ISR member would remain, the removed replicas hold the second copy of its newest records. That member
    /// therefore becomes the leader first, and the reassignment completes when it reports an fsync.
    fn complete_reassignment(&mut self) {
        let Self { replicas, isr, adding, removing, incomplete, slow, .. } = &*self;
        let isr = isr_after_reassignment(replicas, isr, adding, removing, incomplete, *slow);
        let Some(isr) = isr else { return };
        if let [last] = isr[..]
            && !self.removing.is_empty()
            && !(self.flushed && self.leader == Some(last))
        {
            self.last_remaining = Some(last);
            return;
        }
        self.isr = isr;
        self.replicas.retain(|id| !self.removing.contains(id));
        self.adding.clear();
        self.removing.clear();
    }

    /// Returns whether the ISR may commit records and survives a power failure without any other replica.
    fn is_isr_sufficient(&self) -> bool {
        let min = self.config.min_insync_replicas;
        let replicas = self.replicas.len().saturating_sub(self.adding.len());
        let members = self.isr.iter().filter(|id| Some(**id) != self.slow).count();
        // The leader's own file may allow it to commit alone, and only then does it report an fsync.
        members >= effective_min_isr(min.or(Some(1)), replicas) && (members >= 2 || self.flushed)
    }

    /// Computes the ELR and the last known ELR. Both are empty once the ISR is sufficient.
    fn compute_elr(&mut self) {
        if self.is_isr_sufficient() {
            return;
        }
        let current = self.current;
        let mut outside = self.replicas.clone();
        outside.retain(|id| !self.isr.contains(id));
        outside.sort_unstable();
        for id in outside {
            if current.is_in_isr_or_elr(id) && self.lost != Some(id) {
                self.elr.push(id);
            } else if current.is_holder(id) {
                self.last_known_elr.push(id);
            }
        }
    }

    fn elect(&mut self) {
        let is_valid = |id: &BrokerId| {
            let is_safe = self.isr.contains(id) || self.isr.is_empty() && self.elr.contains(id);
            is_safe && (self.may_lead)(*id)
        };
        let is_intact = |id: &&BrokerId| !self.incomplete.contains(id);
        let preferred =
            self.replicas.first().filter(|_| self.election == ElectionPolicy::Preferred);
        let current = self.leader.as_ref();
        let is_available = |id: &&BrokerId| !self.brokers.is_in_maintenance(**id);
        // Only an election displaces a leader in maintenance. A replica that merely joins the ISR may be unreachable.
        let stays = |id: &&BrokerId| self.election != ElectionPolicy::Preferred || is_available(id);
        let mut clean = self
            .last_remaining
            .iter()
            .chain(preferred.filter(is_intact).filter(is_available))
            .chain(current.filter(stays))
            .chain(self.replicas.iter().filter(is_intact).filter(is_available))
            .chain(current)
            .chain(self.replicas.iter().filter(is_intact))
            .chain(&self.replicas)
            .copied();
        if let Some(leader) = clean.find(is_valid) {
            self.recovery = None;
            if Some(leader) != self.leader {
                self.leader_recovery_state = LEADER_RECOVERED;
            }
            self.leader = Some(leader);
            if self.isr.is_empty() {
                self.isr.push(leader);
                self.elr.retain(|id| *id != leader);
            }
        } else if let Some(recovery) = self.recovery {
            self.recover(recovery);
        } else {
            self.leader = None;
        }
    }

    fn recover(&mut self, recovery: RecoveredLeader) {
        let (RecoveredLeader::Complete(leader)
        | RecoveredLeader::Incomplete(leader)
        | RecoveredLeader::Unopened(leader)) = recovery;
        self.leader = Some(leader);
        self.isr = vec![leader];
        if recovery == RecoveredLeader::Complete(leader) {
            // The other members of both lists remain a second copy until the ISR is sufficient again.
            self.elr.retain(|id| *id != leader);
            self.last_known_elr.retain(|id| *id != leader);
            self.leader_recovery_state = LEADER_RECOVERED;
        } else {
            self.elr.clear();
            self.last_known_elr.clear();
            self.slow = None;
            self.leader_recovery_state = LEADER_RECOVERING;
        }
    }

    /// A replica keeps its directory. The broker of a new or unopened replica chooses one and registers it later, which
    /// also ends its permission to truncate the log.
    fn directories(&self) -> Vec<Uuid> {
        let directory = |id: &BrokerId| {
            let is_unopened = self.recovery == Some(RecoveredLeader::Unopened(*id));
            self.current.directory(*id).filter(|_| !is_unopened).unwrap_or(UNASSIGNED_DIRECTORY)
        };
        self.replicas.iter().map(directory).collect()
    }
}

/// Returns a change that is safe in any state: the partition has no leader until unclean recovery has compared the logs.
pub(super) fn await_recovery(
    current: &PartitionRegistration,
    topic_id: Uuid,
    partition_id: i32,
) -> PartitionChange {
    let holders = current.replicas.iter().copied().filter(|id| current.is_holder(*id));
    PartitionChange {
        topic_id,
        partition_id,
        leader: Some(None),
        isr: Some(Vec::new()),
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(holders.collect()),
        ..PartitionChange::default()
    }
}

fn changed<T: PartialEq>(new: Vec<T>, current: &[T]) -> Option<Vec<T>> {
    (new != current).then_some(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_invariant_is_checked() {
        let ids = |ids: &[i32]| BrokerId::list_from_wire(ids);
        let current = PartitionRegistration {
            replicas: ids(&[1, 2]),
            eligible_leader_replicas: ids(&[1]),
            ..PartitionRegistration::default()
        };
        let config = ElectionConfig { min_insync_replicas: None, unclean: false };
        for (replicas, isr, leader, expected) in [
            (ids(&[1, 2]), ids(&[1, 1]), Some(1), "must be disjoint"),
            (ids(&[1, 2]), ids(&[1, 3]), Some(1), "must be a replica"),
            (ids(&[1, 2]), ids(&[2]), Some(1), "must be in the ISR"),
            (ids(&[1, 2]), ids(&[2]), Some(2), "only unclean recovery"),
            (ids(&[2]), ids(&[]), None, "may be removed only"),
        ] {
            let brokers = BrokersImage::default();
            let mut update = PartitionUpdate::new(&current, config, &brokers, &|_| true);
            update.replicas = replicas;
            update.isr = isr;
            update.leader = leader.map(BrokerId);
            let message = update.check(Uuid::ONE, 0).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
