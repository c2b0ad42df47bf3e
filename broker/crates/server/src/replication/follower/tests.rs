//! Tests of the follower's decisions, including Kafka's known replication bugs by KIP.

use protocol_codec::ErrorCode;
use storage::log::leader_epoch_cache::{EpochEndOffset, LeaderEpochCache};

use super::*;

const NOTHING: LeaderSays =
    LeaderSays { error: ErrorCode::None, diverging: None, log_start_offset: 0, high_watermark: 5 };

/// Returns the action of a follower whose epochs start at these offsets.
fn step(says: LeaderSays, (start, end): (i64, i64), epochs: &[(i32, i64)]) -> Step {
    let mut cache = LeaderEpochCache::new();
    for (epoch, start) in epochs {
        cache.assign(*epoch, *start);
    }
    next_step(&says, OwnLog { start, end }, |epoch| cache.end_offset_for_epoch(epoch, end))
}

fn parted(epoch: i32, end_offset: i64) -> LeaderSays {
    LeaderSays { diverging: Some(EpochEndOffset { epoch, end_offset }), ..NOTHING }
}

#[test]
fn records_are_appended_with_the_leaders_offsets() {
    let expected = Step::Append { high_watermark: 5, log_start_offset: 0 };
    assert_eq!(step(NOTHING, (0, 8), &[(1, 0)]), expected);
}

/// KIP-101: a restarted follower used to truncate to its high watermark, which lags the committed offset. It must keep
/// all records unless the leader reports divergence.
#[test]
fn nothing_is_cut_to_the_high_watermark() {
    let behind = LeaderSays { high_watermark: 2, ..NOTHING };
    let expected = Step::Append { high_watermark: 2, log_start_offset: 0 };
    assert_eq!(step(behind, (0, 8), &[(1, 0)]), expected);
}

/// KIP-101: the follower's last epoch ends earlier on the leader.
#[test]
fn what_the_leader_never_had_is_cut() {
    assert_eq!(step(parted(1, 6), (0, 8), &[(0, 0), (1, 4)]), Step::Truncate { to: 6 });
}

/// KIP-279: after two quick leader changes, only the follower has epoch 2 and only the leader has epoch 1.
#[test]
fn epochs_that_only_one_side_knows_take_more_rounds() {
    assert_eq!(step(parted(1, 7), (0, 9), &[(0, 0), (2, 5)]), Step::Truncate { to: 5 });
    // Epoch 0 is the last one now, and both know it.
    assert_eq!(step(parted(0, 4), (0, 5), &[(0, 0)]), Step::Truncate { to: 4 });
}

/// KIP-320: the follower or the leader is behind in the metadata.
#[test]
fn another_leader_epoch_cuts_nothing() {
    let to = |error| step(LeaderSays { error, ..NOTHING }, (0, 8), &[(1, 0)]);
    assert_eq!(to(ErrorCode::FencedLeaderEpoch), Step::Wait(Wait::ForMetadata));
    assert_eq!(to(ErrorCode::NotLeaderOrFollower), Step::Wait(Wait::ForMetadata));
    let unknown = ErrorCode::UnknownLeaderEpoch;
    assert_eq!(to(unknown), Step::Wait(Wait::ForLeader(unknown)));
}

#[test]
fn a_follower_behind_the_leaders_start_begins_anew_there() {
    let out_of_range =
        LeaderSays { error: ErrorCode::OffsetOutOfRange, log_start_offset: 20, ..NOTHING };
    assert_eq!(step(out_of_range, (0, 8), &[(1, 0)]), Step::StartAt(20));
    // The leader has deleted everything that the logs had in common.
    let parted = LeaderSays { log_start_offset: 30, ..parted(1, 3) };
    assert_eq!(step(parted, (5, 8), &[(1, 5)]), Step::StartAt(30));
}

#[test]
fn an_answer_that_says_nothing_changes_nothing() {
    let unknown_start =
        LeaderSays { error: ErrorCode::OffsetOutOfRange, log_start_offset: -1, ..NOTHING };
    assert!(matches!(step(unknown_start, (0, 8), &[]), Step::Wait(Wait::ForLeader(_))));
    let no_watermark = LeaderSays { high_watermark: -1, ..NOTHING };
    assert!(matches!(step(no_watermark, (0, 8), &[]), Step::Wait(Wait::ForLeader(_))));
}
