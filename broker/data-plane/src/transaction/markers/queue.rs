//! Serializes the marker tasks of each transactional ID.
//!
//! A reloaded shard schedules its tasks again while the originals may still be running. Only the newest waiting task is
//! kept, because the shards of the others have closed.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use broker_coordinator::runtime::ShardTask;
use broker_coordinator::transaction::event::MarkerTask;
use protocol_codec::StrBytes;

/// The IDs with a running marker task, each with its next task, if any.
#[derive(Debug, Default)]
pub(super) struct MarkerQueue(HashMap<StrBytes, Option<ShardTask<MarkerTask>>>);

impl MarkerQueue {
    /// Returns the task if it can run now, and queues it otherwise.
    pub(super) fn submit(&mut self, task: ShardTask<MarkerTask>) -> Option<ShardTask<MarkerTask>> {
        match self.0.entry(task.task.transactional_id.clone()) {
            Entry::Vacant(free) => {
                free.insert(None);
                Some(task)
            }
            Entry::Occupied(mut busy) => {
                busy.insert(Some(task));
                None
            }
        }
    }

    /// Returns an ID's next task after the running one has finished.
    pub(super) fn next(&mut self, transactional_id: &StrBytes) -> Option<ShardTask<MarkerTask>> {
        let next = self.0.get_mut(transactional_id).and_then(Option::take);
        if next.is_none() {
            self.0.remove(transactional_id);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use protocol_codec::ErrorCode;
    use storage::TransactionVersion;

    use super::*;
    use broker_coordinator::runtime::Now;
    use broker_coordinator::runtime::log::AppendError;
    use broker_coordinator::runtime::log::memory::MemoryLog;
    use broker_coordinator::transaction::api::ProducerOutcome;
    use broker_coordinator::transaction::event::{AddPartitions, EndTxn, Event, InitProducer};
    use broker_coordinator::transaction::state::{Decision, EPOCH_LAST, Partitions};
    use broker_coordinator::transaction::{TransactionConfig, TransactionCoordinator};

    fn init(id: &'static str) -> InitProducer {
        let transactional_id = id.into();
        let new_producer_id = Some(7);
        InitProducer { transactional_id, timeout_ms: 60_000, producer: None, new_producer_id }
    }

    fn coordinator(log: &Arc<MemoryLog>) -> TransactionCoordinator {
        let config = TransactionConfig {
            timeout_ms_max: 900_000,
            abort_grace_ms: 10_000,
            id_expiration_ms: i64::MAX,
            cleanup_interval_ms: 3_600_000,
            topic_partitions: 1,
            record_bytes_max: 1_000_000,
            epoch_last: EPOCH_LAST,
            budget: Arc::default(),
        };
        let clock = Arc::new(|| Now::exact(0, 1_000_000));
        let coordinator = TransactionCoordinator::new(config, Arc::clone(log) as _, clock);
        tokio::spawn(coordinator.clone().run());
        coordinator.elected(0, 0);
        coordinator
    }

    /// A concurrent attempt with a higher number would pass the fence and end the next transaction.
    #[tokio::test]
    async fn only_the_current_shard_completes_a_transaction() {
        let log = Arc::new(MemoryLog::default());
        let coordinator = coordinator(&log);
        let Ok(ProducerOutcome::Assigned(producer)) = coordinator.init(init("t")).await else {
            panic!("no id")
        };
        let partitions = Partitions::from([("a".into(), BTreeSet::from([0]))]);
        let add = AddPartitions { transactional_id: "t".into(), producer, partitions };
        assert_eq!(coordinator.add(add).await, ErrorCode::None);
        let end = EndTxn {
            transactional_id: "t".into(),
            producer,
            decision: Decision::Commit,
            version: TransactionVersion::default(),
            new_producer_id: None,
        };
        let ending = tokio::spawn({
            let coordinator = coordinator.clone();
            async move { coordinator.end(end).await }
        });
        let first = coordinator.next_tasks().await.remove(0);

        // Another id's write fails, and the partition is loaded again in the same epoch.
        log.fail_next(AppendError::NotReplicated);
        assert_eq!(coordinator.init(init("u")).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(ending.await.unwrap(), Err(ErrorCode::CoordinatorNotAvailable));
        let again = coordinator.next_tasks().await.remove(0);
        assert_eq!((&again.task, again.epoch), (&first.task, first.epoch));

        let state = async || {
            coordinator.describe(vec!["t".into()]).await.remove(0).transaction_state.to_string()
        };
        let finished = || Event::MarkersWritten { transactional_id: "t".into(), producer };
        assert!(!coordinator.is_active(0, first.shard));
        coordinator.notify(0, first.shard, finished());
        assert_eq!(state().await, "PrepareCommit");

        let mut queue = MarkerQueue::default();
        let last = again.shard;
        let first = queue.submit(first).unwrap();
        assert!(queue.submit(again).is_none(), "the first is not done");
        let again = queue.next(&first.task.transactional_id).unwrap();
        assert_eq!(again.shard, last);
        assert!(queue.next(&again.task.transactional_id).is_none());
        coordinator.notify(0, last, finished());
        assert_eq!(state().await, "CompleteCommit");
        assert!(queue.submit(again).is_some());
        coordinator.stop();
    }
}
