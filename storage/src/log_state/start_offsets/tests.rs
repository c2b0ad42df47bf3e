//! The transitions of the start offsets.

use super::*;

fn range(start: i64, end: i64) -> Option<RemoteRange> {
    Some(RemoteRange {
        start_offset: Offset(start),
        end_offset: Offset(end),
        last_epoch: None,
        min_local_offset: Offset::ZERO,
        commit_epoch: None,
        markers_end: None,
    })
}

/// Returns the log start offset and the local log start offset.
fn starts(offsets: &StartOffsets) -> [i64; 2] {
    [offsets.log_start(), offsets.local_log_start()].map(|it| it.0)
}

#[test]
fn the_bucket_extends_a_log_only_without_a_gap() {
    let mut offsets = StartOffsets::new(Offset(100));
    offsets.set_remote(range(10, 100));
    assert_eq!(starts(&offsets), [10, 100]);
    offsets.set_remote(range(10, 99));
    assert_eq!(starts(&offsets), [100, 100]);
}

#[test]
fn every_reachable_state_keeps_the_invariants() {
    let transitions: [fn(&mut StartOffsets, i64); 8] = [
        |offsets, at| offsets.advance_local(Offset(at)),
        |offsets, at| offsets.set_remote(range(0, at)),
        |offsets, at| offsets.set_remote(range(at, 2)),
        |offsets, _| offsets.set_remote(None),
        |offsets, at| offsets.delete_before_remote(Offset(at)),
        |offsets, at| offsets.raise_removal(Offset(at)),
        |offsets, at| offsets.truncate_to(Offset(at)),
        |offsets, at| offsets.restart_at(Offset(at)),
    ];
    let stored = StoredOffsets { removal: Offset::MAX, ..StoredOffsets::NONE };
    let unknown = StartOffsets { stored, ..StartOffsets::new(Offset(1)) };
    let mut states = vec![StartOffsets::new(Offset::ZERO), unknown];
    let mut visited = 0;
    while let Some(&state) = states.get(visited) {
        visited += 1;
        for (transition, at) in transitions.iter().flat_map(|it| (0..3).map(move |at| (it, at))) {
            let mut next = state;
            transition(&mut next, at);
            next.assert_invariants();
            if !states.contains(&next) {
                states.push(next);
            }
        }
    }
}
