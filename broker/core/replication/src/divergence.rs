//! Compares a log with the bucket, and with the cluster that its leader is about to copy.

use controller::features::mirror::image::CutoverPoint;
use protocol_codec::{LeaderEpoch, Offset};
use storage::{Log, RemoteAgreement, tiering};

/// Returns whether a log lacks the committed end offset, has diverged below it, may lack the producers or the markers
/// of uploaded records, or cannot be checked without the disk.
pub(crate) fn may_need_reset(log: &Log, epoch: LeaderEpoch) -> bool {
    let Some(remote) = log.remote() else {
        return false;
    };
    tiering::try_check_remote(log, &remote).is_none_or(RemoteAgreement::needs_reset)
        || !tiering::has_remote_producers(log)
        || !tiering::has_uploaded_markers(log, epoch)
}

/// Returns whether the log has local records after `point`, or cannot be checked now.
pub(crate) fn may_need_truncation(log: &Log, point: CutoverPoint) -> bool {
    log.is_hung() || excess_start(log, point) >= Some(remote_end(log))
}

/// Returns the end of the uploaded records and of the markers of their transactions. The source of a failback may have
/// ended those transactions differently.
pub(crate) fn remote_end(log: &Log) -> Offset {
    log.remote().map_or(Offset::ZERO, |range| range.markers_end.map_or(range.end_offset, |it| it.0))
}

/// Returns whether [`excess_start`] could overlook uploaded records, because the leader has yet to restore their epochs.
pub(crate) fn is_excess_unknown(log: &Log, point: CutoverPoint) -> bool {
    point.last_epoch.is_some_and(|epoch| tiering::is_epoch_end_unknown(log, epoch))
}

/// Returns the first offset of `log` that the source does not share, if there is one. It is below `point` if this
/// cluster has lost and overwritten records that the source had copied.
pub(crate) fn excess_start(log: &Log, point: CutoverPoint) -> Option<Offset> {
    let epoch_end = point.last_epoch.and_then(|epoch| log.end_offset_for_epoch(epoch));
    let offset = epoch_end.map_or(point.end_offset, |end| end.end_offset.min(point.end_offset));
    (offset < log.log_end_offset()).then_some(offset)
}
