//! Tests of the checks that keep two histories apart.

use protocol_codec::records::Attributes;

use super::*;

/// Returns a batch of ten offsets. Only the log reads payloads, so it has none.
fn batch(base_offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset,
        batch_length: 49,
        partition_leader_epoch: 3,
        magic: 2,
        crc: 7,
        attributes: Attributes::from_bits(0),
        last_offset_delta: 9,
        base_timestamp: 0,
        max_timestamp: 1000 + base_offset,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records_count: 10,
    }
}

fn after_first_batch() -> Position {
    Position::new(Offset(10), Some(batch(0)), Some(LeaderEpoch(3)))
}

fn respond(
    position: &mut Position,
    batches: &[BatchHeader],
    high_watermark: i64,
) -> Result<Option<Accepted>, Problem> {
    let torn = batch(99).to_bytes().into_iter().take(30);
    let records = batches.iter().flat_map(BatchHeader::to_bytes).chain(torn).collect();
    let data = PartitionData { high_watermark, ..Default::default() };
    position.advance(&data, Fetched { records, ..Fetched::default() })
}

fn requested(position: &Position) -> (i64, i32) {
    (position.request(1000).fetch_offset, LeaderEpoch::to_wire(position.unvalidated_epoch()))
}

#[test]
fn records_are_accepted_only_after_the_last_batch_matches() {
    let mut position = after_first_batch();
    assert_eq!(respond(&mut position, &[], 30), Ok(None));
    assert_eq!(requested(&position), (9, -1));
    assert_eq!(respond(&mut position, &[batch(0)], 30), Ok(None));
    let accepted = respond(&mut position, &[batch(10), batch(20)], 30).unwrap().unwrap();
    assert_eq!((accepted.offsets, accepted.records.len()), (Offset(10)..Offset(30), 122));
    assert_eq!((accepted.skipped, accepted.has_gap), (0, false));
    assert_eq!(requested(&position), (30, -1));
}

#[test]
fn only_compaction_may_change_the_last_batch() {
    let rewritten = BatchHeader { crc: 8, ..batch(0) };
    let cleaned = BatchHeader { records_count: 4, ..rewritten };
    for other in [rewritten, BatchHeader { partition_leader_epoch: 4, ..cleaned }, batch(5)] {
        let result = respond(&mut after_first_batch(), &[other], 30);
        assert!(matches!(result, Err(Problem::Diverged(_))), "{other:?}");
    }
    assert!(respond(&mut after_first_batch(), &[cleaned], 10).unwrap().is_some());
}

#[test]
fn the_epoch_is_checked_if_the_source_has_removed_the_last_batch() {
    let mut compacted = after_first_batch();
    let mut deleted = after_first_batch();
    assert_eq!(respond(&mut compacted, &[batch(20)], 30), Ok(None));
    deleted.out_of_range(Offset(10)..Offset(30), true).unwrap();
    assert_eq!([requested(&compacted), requested(&deleted)], [(10, 3); 2]);

    for (epoch, end_offset) in [(3, 8), (2, 15)] {
        assert!(matches!(deleted.validate_epoch(epoch, end_offset), Err(Problem::Diverged(_))));
        assert_eq!(respond(&mut deleted, &[batch(10)], 30), Ok(None));
    }
    deleted.validate_epoch(-1, -1).unwrap();
    compacted.validate_epoch(3, 10).unwrap();
    let accepted = respond(&mut compacted, &[batch(10), batch(30)], 40).unwrap().unwrap();
    assert_eq!((accepted.skipped, accepted.has_gap), (0, true));
}

#[test]
fn a_compacted_tail_is_skipped_only_after_the_logs_are_compared() {
    let data = PartitionData { high_watermark: 30, ..Default::default() };
    let exhausted = || Fetched { is_exhausted: true, ..Fetched::default() };
    let mut position = after_first_batch();
    assert_eq!(position.advance(&data, exhausted()), Ok(None));
    position.validate_epoch(3, 30).unwrap();
    assert!(respond(&mut position, &[], 30).unwrap().unwrap().offsets.is_empty());
    let accepted = position.advance(&data, exhausted()).unwrap().unwrap();
    assert_eq!(accepted.offsets, Offset(10)..Offset(30));
    assert_eq!((accepted.skipped, accepted.has_gap), (0, true));
}

#[test]
fn a_shorter_log_diverges_but_a_late_high_watermark_does_not() {
    let truncated = after_first_batch().out_of_range(Offset(0)..Offset(5), true);
    assert!(matches!(truncated, Err(Problem::Diverged(_))));
    assert!(matches!(respond(&mut after_first_batch(), &[], 5), Err(Problem::Retriable(_))));
}

#[test]
fn deleted_offsets_are_skipped_up_to_the_first_batch_or_the_end() {
    for (batches, source_end, end, skipped) in
        [(vec![], 25, 25, 15), (vec![], 30, 10, 0), (vec![batch(20)], 30, 30, 10)]
    {
        let mut position = after_first_batch();
        position.out_of_range(Offset(25)..Offset(source_end), true).unwrap();
        assert_eq!(requested(&position), (25, -1));
        let accepted = respond(&mut position, &batches, source_end).unwrap().unwrap();
        assert_eq!((accepted.offsets.end, accepted.skipped), (Offset(end), skipped));
        assert!(!accepted.has_gap);
    }
}

#[test]
fn without_a_topic_id_only_an_uninterrupted_copy_or_an_empty_log_skips_offsets() {
    let skip = |position: &mut Position| position.out_of_range(Offset(25)..Offset(30), false);
    let mut position = after_first_batch();
    assert!(matches!(skip(&mut position), Err(Problem::Diverged(_))));
    assert!(respond(&mut position, &[batch(0)], 10).unwrap().is_some());
    assert_eq!(skip(&mut position), Ok(()));
    assert_eq!(skip(&mut Position::new(Offset(10), None, None)), Ok(()));
}

#[test]
fn the_batches_after_the_compared_one_are_not_fetched_again() {
    let mut position = after_first_batch();
    assert_eq!(position.request(1000).partition_max_bytes, 122);
    let accepted = respond(&mut position, &[batch(0), batch(10)], 30).unwrap().unwrap();
    assert_eq!((accepted.offsets, accepted.records.len()), (Offset(10)..Offset(20), 61));
    assert_eq!(requested(&position), (20, -1));
}

#[test]
fn a_response_is_split_between_batches() {
    let mut position = Position::new(Offset::ZERO, None, None);
    let batches = [batch(0), batch(10), batch(30)];
    let mut first = respond(&mut position, &batches, 40).unwrap().unwrap();
    assert_eq!(first.split_off(123), None);
    let later = first.split_off(62).unwrap();
    let parts = [first, later].map(|it| (it.offsets, it.records.len(), it.has_gap));
    assert_eq!(parts, [(Offset(0)..Offset(20), 122, true), (Offset(20)..Offset(40), 61, false)]);
}
