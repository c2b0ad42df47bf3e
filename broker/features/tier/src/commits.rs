//! Combines the commits of many partitions into one controller command.

use std::sync::Arc;
use std::time::Duration;

use controller::command::{CommitPointers, PointerCommit, TIER_PARTITIONS_MAX};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::Tier;
use crate::error::TierError;

/// How long a commit waits for others. Each command costs an fsync on every controller.
const LINGER: Duration = Duration::from_millis(20);

/// The commits that wait for the next command. The writer lock limits them to one per partition.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue {
    waiting: Vec<(PointerCommit, oneshot::Sender<Result<(), TierError>>)>,
    /// Whether a task is sending the commits.
    is_sending: bool,
}

impl Tier {
    /// Sends a commit once. On success, the local image contains the new pointer.
    pub(crate) async fn submit_commit(
        self: &Arc<Self>,
        commit: PointerCommit,
    ) -> Result<(), TierError> {
        let (sender, receiver) = oneshot::channel();
        let was_sending = {
            let mut queue = self.commits.lock();
            queue.waiting.push((commit, sender));
            std::mem::replace(&mut queue.is_sending, true)
        };
        if !was_sending {
            self.supervise("commit", send_commits);
        }
        receiver.await.unwrap_or(Err(TierError::Internal("a commit has no result")))
    }
}

/// Sends commands until the queue is empty.
async fn send_commits(tier: Arc<Tier>) {
    loop {
        sleep(LINGER).await;
        let (commits, waiters): (Vec<_>, Vec<_>) = {
            let mut queue = tier.commits.lock();
            if queue.waiting.is_empty() {
                queue.is_sending = false;
                return;
            }
            let count = queue.waiting.len().min(TIER_PARTITIONS_MAX);
            queue.waiting.drain(..count).unzip()
        };
        let results: Vec<Result<(), TierError>> = match send(&tier, commits).await {
            Ok(results) => results,
            Err(error) => vec![Err(error); waiters.len()],
        };
        for (waiter, result) in waiters.into_iter().zip(results) {
            let _cancelled = waiter.send(result);
        }
    }
}

async fn send(
    tier: &Tier,
    commits: Vec<PointerCommit>,
) -> Result<Vec<Result<(), TierError>>, TierError> {
    let owner = tier.check_owner()?;
    let results = tier.controller().submit(CommitPointers { owner, commits }).await?;
    Ok(results.into_iter().map(|result| result.map_err(TierError::Rejected)).collect())
}
