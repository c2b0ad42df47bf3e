//! Reports a follower's log start offset to its leader again once it is durable, because DeleteRecords waits for that.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use protocol_codec::Offset;

use super::PartitionKey;
use super::session::FetchSessionHandler;
use crate::Partition;

/// How often the fetcher looks for the end of a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The partitions whose last fetch has reported less than their log start offset, with the reported offset.
#[derive(Debug, Default)]
pub(super) struct StartReports(HashMap<PartitionKey, (Arc<Partition>, Offset)>);

impl StartReports {
    /// Records that a fetch reports the start offset `sent`, and requests a checkpoint if that delays a deletion.
    pub(super) fn on_sent(&mut self, key: PartitionKey, partition: &Arc<Partition>, sent: Offset) {
        if partition.log().is_some_and(|log| sent < log.log_start_offset()) {
            self.0.insert(key, (partition.clone(), sent));
            partition.request_start_checkpoint();
        }
    }

    /// Adds the partitions whose durable start offset has changed to the next fetch.
    pub(super) fn touch_changed(&mut self, session: &mut FetchSessionHandler) {
        self.0.retain(|key, (partition, sent)| {
            let log = partition.log().filter(|log| log.failure().is_none());
            let is_waiting =
                log.is_some_and(|log| log.durable_start_offset() == *sent) && session.contains(key);
            if !is_waiting {
                session.touch(*key);
            }
            is_waiting
        });
    }

    /// Returns when to look for changes again, if a change is imminent.
    pub(super) fn max_wait(&self) -> Option<Duration> {
        let mut logs = self.0.values().filter_map(|(partition, _)| partition.log());
        logs.any(|log| !log.dir().rejects_appends()).then_some(POLL_INTERVAL)
    }
}
