//! What a follower does with its leader's answer: append, cut what has diverged, or begin anew.
//!
//! No I/O. Leader epochs decide where logs part (KIP-101, 279, 320), never the high watermark. The
//! leader says so in its answer to a fetch: the largest epoch that it knows of those up to the
//! follower's last, and where that ended. If the follower does not know that epoch, it cuts to the
//! end of the largest one below that it does know and asks again: each round drops an epoch, so the
//! rounds end.

use protocol_codec::ErrorCode;
use storage::log::leader_epoch_cache::EpochEndOffset;

/// A partition in the leader's answer, without the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSays {
    pub error: ErrorCode,
    /// An epoch and its end in the leader's log, if the logs have parted.
    pub diverging: Option<EpochEndOffset>,
    pub log_start_offset: i64,
    pub high_watermark: i64,
}

/// The follower's own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnLog {
    pub start: i64,
    pub end: i64,
}

/// What is to be done with the log before the next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Append the records, if there are any, and take over the leader's offsets.
    Append { high_watermark: i64, log_start_offset: i64 },
    /// Drop everything from this offset on.
    Truncate { to: i64 },
    /// Drop everything: the leader's log begins here, and nothing of ours continues it.
    StartAt(i64),
    /// Nothing can be had now.
    Wait(Wait),
}

/// What a follower waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The leader is another one, or led in another epoch: the metadata will say.
    ForMetadata,
    /// The leader cannot answer at the moment.
    ForLeader(ErrorCode),
}

/// Decides what follows from an answer. `own_end_of` is the follower's own answer to
/// OffsetForLeaderEpoch.
pub fn next_step(
    says: &LeaderSays,
    own: OwnLog,
    own_end_of: impl FnOnce(i32) -> EpochEndOffset,
) -> Step {
    match says.error {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return out_of_range(says, own),
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => return Step::Wait(Wait::ForMetadata),
        other => return Step::Wait(Wait::ForLeader(other)),
    }
    let Some(theirs) = says.diverging else {
        let Some(high_watermark) = usable(says.high_watermark) else {
            return Step::Wait(Wait::ForLeader(ErrorCode::UnknownServerError));
        };
        return Step::Append { high_watermark, log_start_offset: says.log_start_offset };
    };
    let ours = own_end_of(theirs.epoch);
    let to = if ours.end_offset < 0 {
        // No epoch of ours is as old: nothing is known to be common but what the leader names.
        theirs.end_offset
    } else if ours.epoch == theirs.epoch {
        ours.end_offset.min(theirs.end_offset)
    } else {
        ours.end_offset
    };
    if to < own.start {
        return Step::StartAt(says.log_start_offset.max(0));
    }
    Step::Truncate { to: to.min(own.end) }
}

/// The leader has nothing at our end: its log begins later, or ends before and knows no epoch of
/// ours. Without its log start nothing can be said.
fn out_of_range(says: &LeaderSays, own: OwnLog) -> Step {
    match usable(says.log_start_offset) {
        Some(start) if start != own.end || own.start != own.end => Step::StartAt(start),
        _ => Step::Wait(Wait::ForLeader(ErrorCode::OffsetOutOfRange)),
    }
}

fn usable(offset: i64) -> Option<i64> {
    (offset >= 0).then_some(offset)
}

#[cfg(test)]
mod tests;
