//! Checks the committed offsets of each group, and that it consumes every record: exactly once with transactions, and
//! otherwise at least once. Jepsen's checker does not cover these guarantees.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{Analysis, Findings, Kind, name};
use crate::history::{Action, KEYS, Key, Operation, Outcome};

pub(super) fn check(analysis: &Analysis<'_>, found: &mut Findings) {
    check_committed_offsets(analysis, found);
    check_consumption(analysis, found);
}

/// Returns whether an operation may have committed its offsets. The records of a transaction reveal its outcome, because
/// the final read has all that were committed.
fn may_have_committed(analysis: &Analysis<'_>, index: usize) -> bool {
    let operation = &analysis.operations[index];
    let is_undecided = operation.outcome == Outcome::Unknown && operation.sends().next().is_none();
    operation.action == Action::Steps && (analysis.has_effect[index] || is_undecided)
}

fn check_committed_offsets(analysis: &Analysis<'_>, found: &mut Findings) {
    // Without a transaction, nothing fences a commit with an unknown outcome. It may overwrite any later one.
    let mut sent = HashSet::new();
    let mut unfenced = HashSet::new();
    for (index, operation) in analysis.operations.iter().enumerate() {
        let entries =
            operation.offsets.iter().map(|(key, offset)| (operation.group, *key, *offset));
        if may_have_committed(analysis, index) {
            sent.extend(entries.clone());
            if !analysis.is_transactional && operation.error.is_some() {
                unfenced.extend(entries);
            }
        }
    }
    // The operations that have confirmed the offset of a group and a key, by committing or by fetching it.
    let mut confirmed: HashMap<(u32, Key), Vec<&Operation>> = HashMap::new();
    let is_certain = |it: &&Operation| it.outcome == Outcome::Ok && it.error.is_none();
    for operation in analysis.operations.iter().filter(is_certain) {
        for key in KEYS {
            let earlier = confirmed.entry((operation.group, key)).or_default();
            let offset = operation.offsets.get(&key).copied();
            if operation.action == Action::FetchOffsets {
                let entry = offset.map(|offset| (operation.group, key, offset));
                let evidence = || format!("{} fetched {offset:?} for key {key}", name(operation));
                if entry.is_some_and(|entry| !sent.contains(&entry)) {
                    found.add(Kind::AbortedCommit, evidence());
                }
                let is_late = entry.is_some_and(|entry| unfenced.contains(&entry));
                let last = earlier.iter().rfind(|it| it.completed < operation.invoked);
                if let Some(last) = last.filter(|it| Some(it.offsets[&key]) > offset && !is_late) {
                    found.add(Kind::CommitWentBack, format!("{} after {}", evidence(), name(last)));
                }
            }
            earlier.extend(offset.map(|_| operation));
        }
    }
}

fn check_consumption(analysis: &Analysis<'_>, found: &mut Findings) {
    // For each group and key, the positions that it has consumed, and the operation that did so.
    let mut consumed: BTreeMap<(u32, Key), BTreeMap<usize, &Operation>> = BTreeMap::new();
    let mut possibly_consumed = HashSet::new();
    let starts = analysis.operations.iter().filter(|it| it.action == Action::AssignFromBeginning);
    let final_readers: HashSet<u32> = starts.map(|operation| operation.process).collect();
    for (index, operation) in analysis.operations.iter().enumerate() {
        if !may_have_committed(analysis, index) || final_readers.contains(&operation.process) {
            continue;
        }
        for record in operation.polled() {
            let position = analysis.position(record);
            possibly_consumed.insert((operation.group, position));
            if !analysis.has_effect[index] {
                continue;
            }
            let positions = consumed.entry((operation.group, record.key)).or_default();
            let first = positions.insert(position, operation).filter(|_| analysis.is_transactional);
            if let Some(first) = first {
                let evidence = format!("{} and {} polled {record:?}", name(first), name(operation));
                found.add(Kind::ConsumedTwice, evidence);
            }
        }
    }
    for ((group, key), positions) in consumed {
        let last = positions.keys().next_back().copied().unwrap_or_default();
        for (position, record) in analysis.log[..last].iter().enumerate() {
            if record.key == key && !possibly_consumed.contains(&(group, position)) {
                found.add(Kind::NotConsumed, format!("group {group} passed over {record:?}"));
            }
        }
    }
}
