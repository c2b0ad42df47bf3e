//! Checks each committed change of a partition against the rules of the KIPs.

use controller::image::topics::PartitionRegistration;
use protocol_codec::BrokerId;

use crate::run::metadata_log::{Change, partitions, registration};
use crate::run::plan::Plan;
use crate::run::topics::Topic;

pub(super) fn check(plan: &Plan, change: &Change) -> Result<(), String> {
    if change.old.topics == change.new.topics && change.old.brokers == change.new.brokers {
        return Ok(());
    }
    for id in Topic::ALL.into_iter().flat_map(|topic| partitions(&change.old, topic)) {
        let Some((old, new)) = registration(&change.old, id).zip(registration(&change.new, id))
        else {
            continue;
        };
        check_fencing(change, old, new)
            .and_then(|()| check_elr(plan, old, new))
            .and_then(|()| check_reassignment(old, new))
            .map_err(|reason| format!("{id} {reason}: {new:?} follows {old:?}"))?;
    }
    Ok(())
}

/// A broker that is fenced or shutting down gains no role (KIP-841), and one that is fenced loses its roles (KIP-631).
fn check_fencing(
    change: &Change,
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> Result<(), String> {
    let before = &change.old.brokers;
    let after = &change.new.brokers;
    for &id in new.isr.iter().filter(|id| !after.is_active(**id)) {
        if !old.isr.contains(&id) || new.leader == Some(id) && old.leader != Some(id) {
            return Err(format!("promotes the inactive broker {id}"));
        }
        // The only replica has no successor, so it keeps its roles while it restarts.
        if before.is_active(id) && new.replicas != [id] {
            return Err(format!("keeps the deactivated broker {id} in its ISR"));
        }
    }
    Ok(())
}

/// A replica leaves an ISR below `min.insync.replicas` only for the ELR (KIP-966), so that many replicas have each
/// committed record. Beside a slow replica, two others must remain. A leader that may have lost records starts a new epoch
/// (KIP-101).
fn check_elr(
    plan: &Plan,
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> Result<(), String> {
    if new.possible_losses != old.possible_losses {
        let keeps_epoch = new.leader.is_some() && new.leader_epoch == old.leader_epoch;
        return if keeps_epoch { Err("may reuse offsets in one epoch".to_owned()) } else { Ok(()) };
    }
    let is_forgotten = |id: &&BrokerId| new.has_replica(**id) && !new.is_holder(**id);
    let relies_on_slow = new.isr.len() <= 2 && new.isr.iter().any(|id| new.is_slow(*id));
    match old.isr.iter().find(is_forgotten) {
        Some(id) if relies_on_slow => Err(format!("replaces broker {id} with a slow replica")),
        Some(id) if new.isr.len() < new.effective_min_isr(Some(plan.min_insync_replicas)) => {
            Err(format!("does not move broker {id} to its ELR"))
        }
        _ => Ok(()),
    }
}

/// A reassignment removes an original replica only when all new ones have caught up (KIP-455).
fn check_reassignment(
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> Result<(), String> {
    let is_original = |id: &BrokerId| old.has_replica(*id) && !old.adding_replicas.contains(id);
    let removes = old.replicas.iter().any(|id| is_original(id) && !new.has_replica(*id));
    let is_behind =
        |id: &&BrokerId| !is_original(id) && !old.is_holder(**id) && !new.isr.contains(id);
    match new.replicas.iter().find(is_behind) {
        Some(id) if removes => Err(format!("loses a replica before broker {id} is in sync")),
        _ => Ok(()),
    }
}
