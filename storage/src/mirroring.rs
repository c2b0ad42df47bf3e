//! The operations that only the mirror of another cluster needs. See [`Log::append_copied`].

use bytes::Bytes;
use protocol_codec::records::header::NO_PARTITION_LEADER_EPOCH;
use protocol_codec::{LeaderEpoch, Offset};

use crate::append_rules::copied::empty_batch;
use crate::append_rules::error::FollowerAppendError;
use crate::append_rules::fetched::FollowerAppendInfo;
use crate::log::Log;

/// Advances the log end offset of a copying leader to `offset`, with an empty batch of `batch_epoch`.
///
/// # Errors
/// The errors of [`Log::append_copied`].
pub fn skip_to(
    log: &Log,
    offset: Offset,
    batch_epoch: Option<LeaderEpoch>,
    leader_epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<FollowerAppendInfo, FollowerAppendError> {
    let epoch = batch_epoch.map_or(NO_PARTITION_LEADER_EPOCH, |epoch| epoch.0);
    let batch = empty_batch(offset.max(Offset::ZERO) - 1, epoch);
    log.append_copied(&Bytes::copy_from_slice(&batch), leader_epoch, now_ms)
}

/// Returns whether local compaction may have removed records below `offset` because of later ones. A truncation to
/// `offset` would then lose their keys. The first dirty offset alone is not enough, because it lags the cleaner.
pub fn may_be_compacted_past(log: &Log, offset: Offset) -> bool {
    let has_sealed = log.config().cleanup_policy.compact
        && log.segment_offsets().iter().skip(1).any(|base| *base > offset);
    !log.is_tiered() && (has_sealed || log.first_dirty_offset() > Some(offset))
}
