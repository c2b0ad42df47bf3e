//! Decides, without I/O, how a follower handles a Fetch response: append, truncate or restart its log.
//!
//! Leader epochs determine where logs diverge (KIP-101, KIP-279, KIP-320), never the high watermark. The leader returns
//! its largest epoch that does not exceed the follower's last one, with its end offset. If the follower does not have
//! that epoch, it truncates to the end of its largest lower epoch and fetches again. Each round removes an epoch, so
//! this terminates.

use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use storage::leader_epoch_cache::EpochEndOffset;

/// One partition of a Fetch response, without the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderResponse {
    pub error: ErrorCode,
    /// An epoch and its end offset in the leader's log, if the logs have diverged.
    pub diverging: Option<EpochEndOffset>,
    pub log_start_offset: Option<Offset>,
    pub high_watermark: Option<Offset>,
}

/// The offsets of the follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalOffsets {
    pub start: Offset,
    pub end: Offset,
    /// Below this offset, the log is known to match the partition's committed records. It is the high watermark, or `end`
    /// for a member of the ISR or the ELR.
    pub verified_end: Offset,
}

/// The action to apply to the log before the next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FollowerAction {
    /// Append the records, if any, and adopt the leader's offsets.
    Append { high_watermark: Offset, log_start_offset: Option<Offset> },
    /// Remove all records from this offset on.
    Truncate { to: Offset },
    /// Remove all records and restart at the leader's log start offset, because no local record is known to match the
    /// leader's log. The offset ranges of the two logs may overlap.
    StartAt(Offset),
    /// Restart the log within the leader's local log, because the next records are only in tiered storage (KIP-405).
    Bootstrap,
    /// Back off and retry.
    Wait(WaitReason),
}

/// The reason that a follower backs off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitReason {
    /// The leader or its epoch has changed, and a metadata update will follow.
    ForMetadata,
    /// The leader returned a temporary error.
    ForLeader(ErrorCode),
}

/// Returns the action for a response. `own_end_of` looks up an epoch's end offset in the follower's log, like
/// OffsetForLeaderEpoch.
pub(crate) fn next_action(
    response: &LeaderResponse,
    own: LocalOffsets,
    own_end_of: impl FnOnce(LeaderEpoch) -> Option<EpochEndOffset>,
) -> FollowerAction {
    match response.error {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return out_of_range(response, own),
        ErrorCode::OffsetMovedToTieredStorage => return FollowerAction::Bootstrap,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => {
            return FollowerAction::Wait(WaitReason::ForMetadata);
        }
        other => return FollowerAction::Wait(WaitReason::ForLeader(other)),
    }
    let Some(theirs) = response.diverging else {
        let Some(high_watermark) = response.high_watermark else {
            return FollowerAction::Wait(WaitReason::ForLeader(ErrorCode::UnknownServerError));
        };
        return FollowerAction::Append {
            high_watermark,
            log_start_offset: response.log_start_offset,
        };
    };
    let own_end_of = |epoch: LeaderEpoch| {
        own_end_of(epoch).inspect(|ours| {
            debug_assert!(
                ours.epoch <= epoch,
                "the truncation must remove all epochs after {epoch}"
            );
        })
    };
    let to = match own_end_of(theirs.epoch) {
        // The local log has no epoch that old, so the leader's end offset is the only bound.
        None => theirs.end_offset,
        Some(ours) if ours.epoch == theirs.epoch => ours.end_offset.min(theirs.end_offset),
        Some(ours) => ours.end_offset,
    };
    // The leader has no epochs below its log start offset, so the logs may have diverged earlier.
    let is_unverified = own.verified_end < to && Some(to) <= response.log_start_offset;
    if to < own.start || is_unverified {
        return FollowerAction::StartAt(response.log_start_offset.unwrap_or_default());
    }
    FollowerAction::Truncate { to: to.min(own.end) }
}

/// Handles a fetch offset outside the leader's log: that log starts later, or ends earlier and has none of the
/// follower's epochs. Without the leader's log start offset, the follower can only wait.
fn out_of_range(response: &LeaderResponse, own: LocalOffsets) -> FollowerAction {
    match response.log_start_offset {
        Some(start) if start != own.end || own.start != own.end => FollowerAction::StartAt(start),
        _ => FollowerAction::Wait(WaitReason::ForLeader(ErrorCode::OffsetOutOfRange)),
    }
}

#[cfg(test)]
mod tests;
