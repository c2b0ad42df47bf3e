//! Tests of the follower's decisions, including Kafka's known replication bugs by KIP.

use protocol_codec::ErrorCode;
use storage::leader_epoch_cache::{EpochEndOffset, LeaderEpochCache};

use super::*;

const EMPTY_RESPONSE: LeaderResponse = LeaderResponse {
    error: ErrorCode::None,
    diverging: None,
    log_start_offset: Some(Offset(0)),
    high_watermark: Some(Offset(5)),
};

/// Returns the action of a follower whose epochs start at these offsets.
fn step(
    response: LeaderResponse,
    (start, end): (i64, i64),
    epochs: &[(i32, i64)],
) -> FollowerAction {
    let mut cache = LeaderEpochCache::new();
    for (epoch, start) in epochs {
        cache.assign(LeaderEpoch(*epoch), Offset(*start));
    }
    let start = Offset(start);
    let end = Offset(end);
    next_action(&response, LocalOffsets { start, end, verified_end: start }, |epoch| {
        cache.end_offset_for_epoch(epoch, end)
    })
}

fn diverged(epoch: i32, end_offset: i64) -> LeaderResponse {
    let epoch = LeaderEpoch(epoch);
    let end_offset = Offset(end_offset);
    LeaderResponse { diverging: Some(EpochEndOffset { epoch, end_offset }), ..EMPTY_RESPONSE }
}

#[test]
fn records_are_appended_with_the_leaders_offsets() {
    let expected =
        FollowerAction::Append { high_watermark: Offset(5), log_start_offset: Some(Offset(0)) };
    assert_eq!(step(EMPTY_RESPONSE, (0, 8), &[(1, 0)]), expected);
}

/// KIP-101: a restarted follower used to truncate to its high watermark, which lags the committed offset. It must keep
/// all records unless the leader reports divergence.
#[test]
fn does_not_truncate_to_the_high_watermark() {
    let behind = LeaderResponse { high_watermark: Some(Offset(2)), ..EMPTY_RESPONSE };
    let expected =
        FollowerAction::Append { high_watermark: Offset(2), log_start_offset: Some(Offset(0)) };
    assert_eq!(step(behind, (0, 8), &[(1, 0)]), expected);
}

/// KIP-101: the follower's last epoch ends earlier on the leader.
#[test]
fn truncates_records_that_the_leader_lacks() {
    assert_eq!(
        step(diverged(1, 6), (0, 8), &[(0, 0), (1, 4)]),
        FollowerAction::Truncate { to: Offset(6) }
    );
}

/// KIP-279: after two quick leader changes, only the follower has epoch 2 and only the leader has epoch 1.
#[test]
fn epochs_that_only_one_side_knows_take_more_rounds() {
    assert_eq!(
        step(diverged(1, 7), (0, 9), &[(0, 0), (2, 5)]),
        FollowerAction::Truncate { to: Offset(5) }
    );
    // Epoch 0 is the last one now, and both know it.
    assert_eq!(step(diverged(0, 4), (0, 5), &[(0, 0)]), FollowerAction::Truncate { to: Offset(4) });
}

/// KIP-320: the follower or the leader is behind in the metadata.
#[test]
fn leader_epoch_mismatch_does_not_truncate() {
    let to = |error| step(LeaderResponse { error, ..EMPTY_RESPONSE }, (0, 8), &[(1, 0)]);
    assert_eq!(to(ErrorCode::FencedLeaderEpoch), FollowerAction::Wait(WaitReason::ForMetadata));
    assert_eq!(to(ErrorCode::NotLeaderOrFollower), FollowerAction::Wait(WaitReason::ForMetadata));
    let unknown = ErrorCode::UnknownLeaderEpoch;
    assert_eq!(to(unknown), FollowerAction::Wait(WaitReason::ForLeader(unknown)));
}

#[test]
fn restarts_at_the_leaders_log_start_offset() {
    let out_of_range = LeaderResponse {
        error: ErrorCode::OffsetOutOfRange,
        log_start_offset: Some(Offset(20)),
        ..EMPTY_RESPONSE
    };
    assert_eq!(step(out_of_range, (0, 8), &[(1, 0)]), FollowerAction::StartAt(Offset(20)));
    // The leader has deleted everything that the logs had in common.
    let response = LeaderResponse { log_start_offset: Some(Offset(30)), ..diverged(1, 3) };
    assert_eq!(step(response, (5, 8), &[(1, 5)]), FollowerAction::StartAt(Offset(30)));
}

#[test]
fn a_divergence_at_the_leaders_start_keeps_only_a_verified_log() {
    let action = |leader_start, verified| {
        let log_start_offset = Some(Offset(leader_start));
        let own = LocalOffsets { start: Offset(0), end: Offset(8), verified_end: Offset(verified) };
        next_action(&LeaderResponse { log_start_offset, ..diverged(1, 6) }, own, |_| None)
    };
    assert_eq!(action(6, 5), FollowerAction::StartAt(Offset(6)));
    assert_eq!([action(6, 6), action(5, 0)], [FollowerAction::Truncate { to: Offset(6) }; 2]);
}

#[test]
fn response_without_offsets_changes_nothing() {
    let unknown_start = LeaderResponse {
        error: ErrorCode::OffsetOutOfRange,
        log_start_offset: None,
        ..EMPTY_RESPONSE
    };
    assert!(matches!(
        step(unknown_start, (0, 8), &[]),
        FollowerAction::Wait(WaitReason::ForLeader(_))
    ));
    let no_watermark = LeaderResponse { high_watermark: None, ..EMPTY_RESPONSE };
    assert!(matches!(
        step(no_watermark, (0, 8), &[]),
        FollowerAction::Wait(WaitReason::ForLeader(_))
    ));
}

/// Such a restart would change nothing, so the follower would fetch in a loop without a backoff.
#[test]
fn an_empty_log_is_not_restarted_at_its_own_offset() {
    let error = ErrorCode::OffsetOutOfRange;
    let response = LeaderResponse { error, log_start_offset: Some(Offset(8)), ..EMPTY_RESPONSE };
    assert_eq!(step(response, (8, 8), &[]), FollowerAction::Wait(WaitReason::ForLeader(error)));
    for own in [(7, 7), (9, 9), (7, 8)] {
        assert_eq!(step(response, own, &[]), FollowerAction::StartAt(Offset(8)), "{own:?}");
    }
}
