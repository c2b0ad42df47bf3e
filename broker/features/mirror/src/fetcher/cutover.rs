//! The steps of a partition leader in the states `CuttingOver` and `Truncating`.
//!
//! They never contact the source, and the leader of a later epoch repeats them until the controller has a report.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::copying::{CopyEnd, CopyError};
use broker_replication::deletion::{DelayedDeleteRecords, await_deletions};
use controller::command::MirrorReport;
use controller::features::mirror::image::{AbortedTransaction, Cutover, CutoverPoint};
use node_common::backoff::Backoff;
use node_common::task::spawn;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::{Instant, timeout};

use super::leader::{Assignment, Leader, Phase};

const RETRY_BACKOFF: Backoff = Backoff::from_millis(10, 500);

/// The time after which a wait for the followers is shown as an error.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The longest wait for the replicas to store the log start offset. It exceeds their pause between two checkpoints.
const DURABLE_START_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the task of a leader that has entered `phase`, if that phase ends with a report.
pub(super) fn start(leader: &Arc<Leader>, phase: Phase) {
    if matches!(phase, Phase::CutOver(_) | Phase::Truncate) {
        let assignment = leader.assign(&mut leader.status.lock());
        spawn(run(assignment, phase));
    }
}

async fn run(assignment: Assignment, phase: Phase) {
    let mut backoff = RETRY_BACKOFF;
    while assignment.is_current() {
        let result = match phase {
            Phase::CutOver(first_local_epoch) => cut_over(&assignment, first_local_epoch).await,
            _ => check_truncation(&assignment),
        };
        match result {
            Ok(Some(report)) => return assignment.complete(report),
            Ok(None) => {}
            Err(error @ CopyError::Uploaded { .. }) => {
                let reason = format!("partition {}: {error}", assignment.leader.index());
                return assignment.complete(MirrorReport::Failed(reason.into()));
            }
            Err(error) => assignment.set_error(error.to_string()),
        }
        backoff.wait().await;
    }
}

/// Aborts the open transactions, and waits until the log is durable. Returns `None` if the assignment ends first.
async fn cut_over(
    assignment: &Assignment,
    first_local_epoch: LeaderEpoch,
) -> Result<Option<MirrorReport>, CopyError> {
    let leader = &assignment.leader;
    let end = finish_copy(leader, first_local_epoch)?;
    let mut durable = pin!(leader.copying().wait_durable());
    loop {
        match timeout(STALLED_AFTER, &mut durable).await {
            Ok(result) => break result?,
            Err(_) if !assignment.is_current() => return Ok(None),
            Err(_) => assignment.set_error(
                "waiting for the local replicas to commit the log; start the offline brokers, or lower min.insync.replicas".into(),
            ),
        }
    }
    wait_for_durable_start(leader).await;
    let aborted = end.aborted.iter().map(|txn| AbortedTransaction {
        producer_id: txn.producer_id,
        first_offset: txn.first_offset,
    });
    let point = CutoverPoint { end_offset: end.offset, last_epoch: end.last_epoch };
    Ok(Some(MirrorReport::CutOver(Cutover { point, aborted: aborted.collect() })))
}

/// Waits until the in-sync replicas have durably deleted the records that the source has, because nothing repeats that
/// after the cutover. A failover must not depend on free disk space, so the wait is limited.
async fn wait_for_durable_start(leader: &Leader) {
    let start = leader.log.log_start_offset();
    if start > Offset::ZERO && !leader.log.is_tiered() {
        let mut deletion = DelayedDeleteRecords::new(leader.partition.clone(), start);
        await_deletions(&[&mut deletion], Instant::now() + DURABLE_START_TIMEOUT).await;
        if deletion.outcome().1 == ErrorCode::RequestTimedOut {
            tracing::warn!(
                partition = %leader.log.topic_partition(),
                "Not all in-sync replicas have stored the log start offset {start}, so the earlier records can reappear \
                 after a crash. Check their disks, and delete these records again"
            );
        }
    }
}

fn finish_copy(leader: &Leader, first_local_epoch: LeaderEpoch) -> Result<CopyEnd, CopyError> {
    let image = leader.shared.node.image();
    let now_ms = leader.shared.node.clock.wall_ms();
    let must_fence = |producer_id| image.mirrors.may_collide(producer_id);
    leader.copying().finish_copy(first_local_epoch, &must_fence, now_ms)
}

/// Returns the report once all replicas have truncated their logs, which the replica manager does.
fn check_truncation(assignment: &Assignment) -> Result<Option<MirrorReport>, CopyError> {
    let leader = &assignment.leader;
    let untruncated = leader.copying().untruncated_replicas()?;
    let Some(broker) = untruncated.first() else { return Ok(Some(MirrorReport::Truncated)) };
    if leader.elected_at.elapsed() > STALLED_AFTER {
        assignment.set_error(format!(
            "waiting for broker {broker} to truncate its replica; start that broker, or reassign the partition"
        ));
    }
    Ok(None)
}
