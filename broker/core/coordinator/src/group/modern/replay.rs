//! Record replay shared by the KIP-848 style protocols. Persistent state changes only here, both during a load and
//! immediately when a record is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use super::epochs::MemberEpochs;
use super::group::{ModernGroup, Protocol};
use super::reconciliation::{CurrentAssignment, MemberState, PartitionEpochs, PartitionSet};
use crate::group::context::Context;
use crate::group::record::GroupRecord;
use crate::runtime::owned::owned_str;

impl<P: Protocol> ModernGroup<P> {
    /// Writes a record and applies it immediately.
    pub(crate) fn write(&mut self, ctx: &mut Context<'_>, record: GroupRecord) {
        if let GroupRecord::Modern { key, value } = &record {
            P::replay(self, key, value.as_ref());
        }
        ctx.out.records.push(record);
    }

    /// Sets the assignment epoch after all target assignments are written.
    pub(crate) fn set_assigned(&mut self, epoch: i32, at_ms: i64) {
        self.epochs.assignment = epoch;
        self.epochs.assigned_at_ms = at_ms;
    }

    /// Sets a member's metadata, or removes the member if it is `None`.
    pub(crate) fn set_metadata(
        &mut self,
        member_id: &StrBytes,
        metadata: Option<P::MemberMetadata>,
    ) {
        let Some(metadata) = metadata else { return self.remove_member(member_id) };
        let instance_id = P::instance_id(&metadata).cloned();
        let member_id = owned_str(member_id);
        let member = self.members.entry(member_id.clone()).or_default();
        let before = std::mem::replace(&mut member.metadata, metadata);
        let former = P::instance_id(&before);
        if former != instance_id.as_ref() {
            self.remove_instance(former, &member_id);
        }
        if let Some(instance_id) = instance_id {
            self.static_members.insert(instance_id, member_id);
        }
    }

    fn remove_instance(&mut self, instance_id: Option<&StrBytes>, member_id: &StrBytes) {
        let Some(instance_id) = instance_id else { return };
        if self.static_members.get(instance_id) == Some(member_id) {
            self.static_members.remove(instance_id);
        }
    }

    fn remove_member(&mut self, member_id: &StrBytes) {
        self.targets.remove(member_id);
        let Some(member) = self.members.remove(member_id) else { return };
        self.specific.set_owner(member_id, &member.assignment.assigned, false);
        self.specific.set_owner(member_id, &member.assignment.revoking, false);
        self.remove_instance(P::instance_id(&member.metadata), member_id);
    }

    pub(crate) fn set_target(
        &mut self,
        member_id: &StrBytes,
        target: Option<PartitionSet<P::Resource>>,
    ) {
        match target {
            Some(target) => drop(self.targets.insert(owned_str(member_id), Arc::new(target))),
            None => drop(self.targets.remove(member_id)),
        }
    }

    /// Sets a member's current assignment, or clears it if it is `None`.
    pub(crate) fn set_current(
        &mut self,
        member_id: &StrBytes,
        new: Option<CurrentAssignment<P::Resource>>,
    ) {
        if new.is_none() && !self.members.contains_key(member_id) {
            return;
        }
        let member_id = owned_str(member_id);
        let new = new.unwrap_or_default();
        let before =
            self.members.get_mut(&member_id).map(|member| std::mem::take(&mut member.assignment));
        let before = before.unwrap_or_default();
        for (held, is_owner) in [
            (&before.assigned, false),
            (&before.revoking, false),
            (&new.assigned, true),
            (&new.revoking, true),
        ] {
            self.specific.set_owner(&member_id, held, is_owner);
        }
        self.members.entry(member_id).or_default().assignment = new;
    }
}

/// Builds a current assignment from the fields of its record.
pub(crate) fn current_assignment<K: Ord>(
    (current, previous): (i32, i32),
    state: i8,
    assigned: PartitionEpochs<K>,
    revoking: PartitionEpochs<K>,
) -> CurrentAssignment<K> {
    let epochs = MemberEpochs { current, previous };
    let mut new = CurrentAssignment { epochs, state: MemberState::Stable, assigned, revoking };
    match state {
        0 => {}
        1 => new.state = MemberState::UnrevokedPartitions,
        2 => new.state = MemberState::UnreleasedPartitions,
        // An unknown state from a later release: the member revokes everything and starts over.
        _ => {
            for (resource, parts) in std::mem::take(&mut new.assigned) {
                new.revoking.entry(resource).or_default().extend(parts);
            }
            new.state = MemberState::UnrevokedPartitions;
        }
    }
    new
}

/// Pairs partitions with their assignment epochs. Records from Kafka before 4.4 and of share groups have none, so the
/// member epoch is the fallback.
pub(crate) fn with_epochs(
    parts: &[i32],
    epochs: Option<&[i32]>,
    member_epoch: i32,
) -> BTreeMap<i32, i32> {
    let epochs = epochs.unwrap_or_default().iter().copied();
    parts.iter().copied().zip(epochs.chain(std::iter::repeat(member_epoch))).collect()
}
