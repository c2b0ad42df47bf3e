//! Record replay shared by the KIP-848 style protocols. Persistent state changes only here, both during a load and
//! immediately when a record is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use super::epochs::MemberEpochs;
use super::group::ModernGroup;
use super::progress::{Held, Parts, Progress, Step};
use super::protocol::Protocol;
use crate::group::context::Context;
use crate::group::record::Record;
use crate::runtime::owned::owned_str;

impl<P: Protocol> ModernGroup<P> {
    /// Writes a record and applies it immediately.
    pub(crate) fn write(&mut self, ctx: &mut Context<'_>, record: Record) {
        if let Record::Modern { key, value } = &record {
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
    pub(crate) fn set_said(&mut self, member_id: &StrBytes, said: Option<P::Said>) {
        let Some(said) = said else { return self.forget(member_id) };
        let instance_id = P::instance_id(&said).cloned();
        let member_id = owned_str(member_id);
        let member = self.members.entry(member_id.clone()).or_default();
        let before = std::mem::replace(&mut member.said, said);
        let former = P::instance_id(&before);
        if former != instance_id.as_ref() {
            self.forget_instance(former, &member_id);
        }
        if let Some(instance_id) = instance_id {
            self.static_members.insert(instance_id, member_id);
        }
    }

    fn forget_instance(&mut self, instance_id: Option<&StrBytes>, member_id: &StrBytes) {
        let Some(instance_id) = instance_id else { return };
        if self.static_members.get(instance_id) == Some(member_id) {
            self.static_members.remove(instance_id);
        }
    }

    fn forget(&mut self, member_id: &StrBytes) {
        self.targets.remove(member_id);
        let Some(member) = self.members.remove(member_id) else { return };
        self.own.set_holder(member_id, &member.progress.assigned, false);
        self.own.set_holder(member_id, &member.progress.revoking, false);
        self.forget_instance(P::instance_id(&member.said), member_id);
    }

    pub(crate) fn set_target(&mut self, member_id: &StrBytes, target: Option<Parts<P::Place>>) {
        match target {
            Some(target) => drop(self.targets.insert(owned_str(member_id), Arc::new(target))),
            None => drop(self.targets.remove(member_id)),
        }
    }

    /// Sets a member's current assignment, or clears it if it is `None`.
    pub(crate) fn set_progress(
        &mut self,
        member_id: &StrBytes,
        progress: Option<Progress<P::Place>>,
    ) {
        if progress.is_none() && !self.members.contains_key(member_id) {
            return;
        }
        let (member_id, progress) = (owned_str(member_id), progress.unwrap_or_default());
        let before = self.members.get_mut(&member_id).map(|one| std::mem::take(&mut one.progress));
        let before = before.unwrap_or_default();
        for (held, has) in [
            (&before.assigned, false),
            (&before.revoking, false),
            (&progress.assigned, true),
            (&progress.revoking, true),
        ] {
            self.own.set_holder(&member_id, held, has);
        }
        self.members.entry(member_id).or_default().progress = progress;
    }
}

/// Builds a current assignment from the fields of its record.
pub(crate) fn progress<K: Ord>(
    (current, previous): (i32, i32),
    step: i8,
    assigned: Held<K>,
    revoking: Held<K>,
) -> Progress<K> {
    let epochs = MemberEpochs { current, previous };
    let mut progress = Progress { epochs, step: Step::Stable, assigned, revoking };
    match step {
        0 => {}
        1 => progress.step = Step::Revoking,
        2 => progress.step = Step::Waiting,
        // An unknown state from a later release: the member revokes everything and starts over.
        _ => {
            for (place, parts) in std::mem::take(&mut progress.assigned) {
                progress.revoking.entry(place).or_default().extend(parts);
            }
            progress.step = Step::Revoking;
        }
    }
    progress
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
