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

/// Returns the confirmed start offset, the log start offset and the local log start offset.
fn starts(offsets: &StartOffsets) -> [i64; 3] {
    [offsets.confirmed_start(), offsets.log_start(), offsets.local_log_start()].map(|it| it.0)
}

#[test]
fn retention_confirms_nothing_and_a_confirmation_deletes_nothing() {
    let mut offsets = StartOffsets::new(Offset::ZERO);
    offsets.remove_segments_before(Offset(400), false);
    assert_eq!(starts(&offsets), [0, 400, 400]);
    offsets.confirm(Offset(900));
    assert_eq!(starts(&offsets), [400, 400, 400]);
    offsets.delete_before(Offset(950));
    assert_eq!(starts(&offsets), [950, 950, 950]);
    offsets.limit_confirmed(Offset(500));
    assert_eq!(starts(&offsets), [500, 950, 950]);
}

#[test]
fn only_retention_with_the_current_limits_explains_a_late_start() {
    let mut offsets = StartOffsets::new(Offset(100));
    assert!(!offsets.is_expired(), "the first segments may be lost");
    offsets.remove_segments_before(Offset(200), true);
    assert!(!offsets.is_expired(), "the records were uploaded");
    offsets.remove_segments_before(Offset(300), false);
    assert!(offsets.is_expired());
    offsets.forget_expiry();
    assert!(!offsets.is_expired());
}

#[test]
fn the_bucket_extends_a_log_only_without_a_gap() {
    let mut offsets = StartOffsets::new(Offset(100));
    offsets.set_remote(range(10, 100));
    assert_eq!(starts(&offsets), [10, 10, 100]);
    offsets.set_remote(range(10, 99));
    assert_eq!(starts(&offsets), [10, 100, 100]);
}

#[test]
fn every_reachable_state_keeps_the_invariants() {
    let transitions: [fn(&mut StartOffsets, i64); 11] = [
        |offsets, at| offsets.delete_before(Offset(at)),
        |offsets, at| offsets.remove_segments_before(Offset(at), false),
        |offsets, at| offsets.confirm(Offset(at)),
        |offsets, at| offsets.limit_confirmed(Offset(at)),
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
