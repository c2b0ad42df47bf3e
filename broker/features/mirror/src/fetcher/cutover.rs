//! The steps of a partition leader in the states `Stopping` and `Truncating`.
//!
//! They never contact the source, and the leader of a later epoch repeats them until the controller has a report.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::partition::copying::{CopyEnd, CopyError};
use controller::command::MirrorReport;
use controller::features::mirror::image::{AbortedTransaction, Cutover, CutoverPoint};
use node_common::backoff::Backoff;
use node_common::task::spawn;
use protocol_codec::LeaderEpoch;
use tokio::time::timeout;

use super::leader::{Assignment, Leader, Phase};

const RETRY_BACKOFF: Backoff = Backoff::from_millis(10, 500);

/// The time after which a wait for the followers is shown as an error.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// Starts the task of a leader that has entered `phase`, if that phase ends with a report.
pub(super) fn start(leader: &Arc<Leader>, phase: Phase) {
    if matches!(phase, Phase::Stop(_) | Phase::Truncate) {
        let assignment = leader.assign(&mut leader.status.lock());
        spawn(run(assignment, phase));
    }
}

async fn run(assignment: Assignment, phase: Phase) {
    let mut backoff = RETRY_BACKOFF;
    while assignment.is_current() {
        let result = match phase {
            Phase::Stop(first_local_epoch) => stop(&assignment, first_local_epoch).await,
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
async fn stop(
    assignment: &Assignment,
    first_local_epoch: LeaderEpoch,
) -> Result<Option<MirrorReport>, CopyError> {
    let leader = &assignment.leader;
    let end = finish_copy(leader, first_local_epoch)?;
    let mut durable = pin!(leader.partition.wait_durable(leader.epoch));
    loop {
        match timeout(STALLED_AFTER, &mut durable).await {
            Ok(result) => break result?,
            Err(_) if !assignment.is_current() => return Ok(None),
            Err(_) => assignment.set_error(
                "waiting for the local replicas to commit the log; start the offline brokers, or lower min.insync.replicas".into(),
            ),
        }
    }
    let aborted = end.aborted.iter().map(|txn| AbortedTransaction {
        producer_id: txn.producer_id,
        first_offset: txn.first_offset,
    });
    let point = CutoverPoint { end_offset: end.offset, last_epoch: end.last_epoch };
    Ok(Some(MirrorReport::Stopped(Cutover { point, aborted: aborted.collect() })))
}

fn finish_copy(leader: &Leader, first_local_epoch: LeaderEpoch) -> Result<CopyEnd, CopyError> {
    let (image, now_ms) = (leader.shared.node.image(), leader.shared.node.clock.wall_ms());
    let must_fence = |producer_id| image.mirrors.may_collide(producer_id);
    leader.partition.finish_copy(leader.epoch, first_local_epoch, &must_fence, now_ms)
}

/// Returns the report once all replicas have truncated their logs, which the replica manager does.
fn check_truncation(assignment: &Assignment) -> Result<Option<MirrorReport>, CopyError> {
    let leader = &assignment.leader;
    let untruncated = leader.partition.untruncated_replicas(leader.epoch)?;
    let Some(broker) = untruncated.first() else { return Ok(Some(MirrorReport::Truncated)) };
    if leader.elected_at.elapsed() > STALLED_AFTER {
        assignment.set_error(format!(
            "waiting for broker {broker} to truncate its replica; start that broker, or reassign the partition"
        ));
    }
    Ok(None)
}
