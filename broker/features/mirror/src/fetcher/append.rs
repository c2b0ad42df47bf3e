//! Reads the position of a local log, and appends the responses that continue it.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_replication::copying::CopyError;
use bytes::Bytes;
use node_common::blocking;
use protocol_codec::Offset;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BATCH_OVERHEAD, BatchHeader, split_batches};
use storage::{FollowerAppendError, ReadError, catch_panic, transactions, with_group_commit};
use tokio::time::{Instant, sleep};

use super::leader::{Assignment, Leader, Problem, Shared};
use super::position::{Accepted, Position};
use super::tombstones;

/// A larger step is appended in a blocking context, so that another thread serves the worker's other tasks.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Each partition of a step counts as this many additional bytes, because it needs its own write.
const PARTITION_BYTES: usize = 4 << 10;

/// The records of one response, by partition.
pub(super) type Appends = VecDeque<(Arc<Assignment>, Accepted)>;

/// Returns the position at which the local log ends. It reads the last batch.
pub(super) fn position(assignment: &Assignment) -> Result<Position, Problem> {
    let leader = &assignment.leader;
    let (log, _) = leader.partition.leader_log(Some(leader.epoch)).map_err(local_error)?;
    let end = log.log_end_offset();
    if log.log_start_offset() >= end {
        return Ok(Position::new(end, None, None));
    }
    let epoch = log.epoch_for_offset(end - 1);
    if let Some((ours, theirs)) = epoch.zip(assignment.source_epoch)
        && theirs < ours
    {
        let error = format!(
            "the source's leader epoch {} is below the epoch {} of the local log at offset {end}, so the source has stale metadata, or was restored or recreated",
            theirs.0, ours.0
        );
        let may_be_recreated = leader.source_topic_id.is_zero();
        return Err(if may_be_recreated {
            Problem::Diverged(error)
        } else {
            Problem::Retriable(error)
        });
    }
    let last = match log.read(end - 1, 1, Offset::MAX, true) {
        Ok(slices) if slices.is_empty() => None,
        Ok(slices) => {
            Some(BatchHeader::read(&slices.to_bytes().map_err(local_error)?).map_err(local_error)?)
        }
        Err(ReadError::Remote { .. }) => None,
        Err(error) => return Err(local_error(error)),
    };
    Ok(Position::new(end, last, epoch))
}

/// Appends the response to a request that was sent at `sent_at`, at the pace of the rate limit. It interrupts the
/// partitions that have an error.
pub(super) async fn append_in_steps(shared: &Shared, mut rest: Appends, sent_at: Instant) {
    while !rest.is_empty() {
        let step_bytes = shared.limit.lock().step_bytes();
        let (step, bytes) = take_step(&mut rest, step_bytes);
        if bytes > 0 {
            let delay = shared.limit.lock().schedule_step(bytes, shared.node.clock.monotonic_ms());
            if !delay.is_zero() {
                sleep(delay).await;
            }
        }
        let is_long = bytes + step.len() * PARTITION_BYTES > INLINE_BYTES_MAX;
        blocking::allow_if(is_long, || with_group_commit(|| append_step(step, sent_at)));
    }
}

/// Removes batches until they have `bytes_min` bytes, and returns them with their size.
fn take_step(rest: &mut Appends, bytes_min: usize) -> (Appends, usize) {
    let mut step = Appends::new();
    let mut bytes = 0;
    while bytes < bytes_min
        && let Some((assignment, mut accepted)) = rest.pop_front()
    {
        if !assignment.is_current() {
            continue;
        }
        if let Some(later) = accepted.split_off(bytes_min - bytes) {
            rest.push_front((assignment.clone(), later));
        }
        bytes += accepted.records.len();
        step.push_back((assignment, accepted));
    }
    (step, bytes)
}

fn append_step(step: Appends, sent_at: Instant) {
    for (assignment, accepted) in step {
        let name = assignment.leader.partition.topic_partition();
        let result = catch_panic(format_args!("mirroring {name}"), || {
            append(&assignment, &accepted, sent_at)
        });
        let panicked = || Err(Problem::Retriable("internal error; see the broker's log".into()));
        if let Err(problem) = result.unwrap_or_else(panicked) {
            assignment.interrupt(problem);
        }
    }
}

/// Appends the records of one partition, and updates its progress.
fn append(assignment: &Assignment, accepted: &Accepted, sent_at: Instant) -> Result<(), Problem> {
    let leader = &assignment.leader;
    let offsets = &accepted.offsets;
    let was_empty = leader.log.log_start_offset() >= offsets.start;
    if !offsets.is_empty() {
        let appending = leader.appending.try_lock();
        if appending.is_none()
            || !assignment.is_current()
            || leader.log.log_end_offset() != offsets.start
        {
            return Err(local_error("it has changed during the fetch"));
        }
        if !was_empty {
            tombstones::check(leader, accepted)?;
        }
        check_transactions(leader, &accepted.records)?;
        write(leader, accepted)?;
    }
    // The source's log may start anywhere when the mirror begins.
    let missed = if offsets.start > Offset::ZERO { accepted.skipped.unsigned_abs() } else { 0 };
    if missed > 0 {
        leader.shared.missed_offsets.fetch_add(missed, Relaxed);
        tracing::warn!(
            mirror = %leader.shared.name, partition = %leader.partition.topic_partition(),
            "The source deleted {missed} offsets from offset {} on before they were mirrored. Raise its retention or the mirror's rate limit",
            offsets.start
        );
    }
    let Some(mut status) = assignment.status() else { return Ok(()) };
    status.missed_offsets += missed;
    status.source = Some(accepted.source.clone());
    if was_empty {
        status.complete_at = Some(sent_at);
        status.target = None;
        status.is_initial_copy = true;
    }
    status.note_fetch(sent_at, offsets.end);
    if !accepted.records.is_empty() {
        let copied = offsets.end - offsets.start - accepted.skipped;
        status.throughput.record(accepted.records.len(), copied, sent_at);
    }
    Ok(())
}

/// Fails for a transactional batch until the metadata records that the topic has one. No later leader would see it again.
fn check_transactions(leader: &Leader, records: &Bytes) -> Result<(), Problem> {
    let mut batches = split_batches(records.clone()).map_while(Result::ok);
    if !batches.any(|batch| batch.header().attributes.is_transactional()) {
        return Ok(());
    }
    let image = leader.shared.node.image();
    let topic = image.mirrors.topic(&leader.partition.topic_id());
    if topic.is_some_and(|it| it.has_transactions) {
        Ok(())
    } else {
        Err(Problem::FirstTransaction)
    }
}

fn write(leader: &Leader, accepted: &Accepted) -> Result<(), Problem> {
    let offsets = &accepted.offsets;
    let now_ms = leader.shared.node.clock.wall_ms();
    if accepted.skipped > 0 && transactions::blocking_producer(&leader.log, Offset::MAX).is_some() {
        abort_deleted_transactions(leader, accepted, now_ms)?;
    }
    if accepted.records.is_empty() {
        return leader.copying().skip_to(offsets.end, None, now_ms).map_err(local_error);
    }
    match leader.copying().append_copied(&accepted.records, now_ms) {
        Ok(appended) => {
            leader.shared.bytes.fetch_add(appended.bytes as u64, Relaxed);
            leader.shared.records.fetch_add(appended.records, Relaxed);
            Ok(())
        }
        Err(CopyError::Append(FollowerAppendError::EpochTooHigh { epoch, .. })) => {
            Err(Problem::EpochTooLow(epoch))
        }
        Err(CopyError::Append(error @ FollowerAppendError::EpochDecreased { .. })) => {
            Err(Problem::Diverged(format!("the source has diverged from the local log: {error}")))
        }
        Err(error) => Err(Problem::Retriable(format!("cannot append to the local log: {error}"))),
    }
}

/// Writes abort markers at the skipped offsets, which may have held the markers of the open transactions.
///
/// The source has deleted all records that they abort. If a transaction is still open there, its next batch reopens it.
fn abort_deleted_transactions(
    leader: &Leader,
    accepted: &Accepted,
    now_ms: i64,
) -> Result<(), Problem> {
    let producers = leader.log.active_producers();
    let mut open = producers.ok_or_else(|| local_error("its disk does not respond"))?;
    open.retain(|it| it.current_txn_first_offset().is_some());
    if open.len() as i64 > accepted.skipped {
        return Err(Problem::Fatal(format!(
            "the source deleted {} offsets from offset {} on before they were mirrored, so the outcome of an open transaction is unknown",
            accepted.skipped, accepted.offsets.start
        )));
    }
    // Replicas compare only epochs, so every leader must put the same marker at an offset.
    open.sort_unstable_by_key(|producer| producer.producer_id());
    let mut markers = Vec::new();
    for (producer, base_offset) in open.iter().zip(accepted.offsets.start.0..) {
        let coordinator_epoch = producer.coordinator_epoch().max(0);
        let marker = EndTransactionMarker { committed: false, coordinator_epoch };
        let batch = marker.to_batch(0, producer.producer_id().0, producer.producer_epoch());
        let batch = batch.map_err(local_error)?;
        let header = BatchHeader::read(&batch).map_err(local_error)?;
        let header = BatchHeader { base_offset, partition_leader_epoch: -1, ..header };
        markers.extend(header.to_bytes());
        markers.extend_from_slice(batch.get(BATCH_OVERHEAD..).unwrap_or_default());
    }
    leader.copying().append_copied(&markers.into(), now_ms).map_err(local_error)?;
    Ok(())
}

fn local_error(error: impl Display) -> Problem {
    Problem::Retriable(format!("the local log is unavailable: {error}"))
}
