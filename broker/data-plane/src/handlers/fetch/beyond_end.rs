//! Confirms the leadership before a consumer is told that its offset is beyond the end of the log.
//!
//! A leader that was paused or isolated may not know yet that its successor has committed more records. The consumer
//! would then apply `auto.offset.reset` to a valid offset, and repeat or skip records. The leader epoch in the request
//! does not prevent that, because a committed offset need not have one.

use std::time::Duration;

use broker_replication::fetch_session::FetchSession;
use controller::command::Barrier;
use protocol_codec::ErrorCode;
use tokio::time::timeout;

use super::read::PartitionRead;
use crate::broker::Broker;

/// How long the controller may delay the other partitions of the response.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces each such error with a retriable one, unless it still holds after this broker has caught up with the controller.
pub(super) async fn confirm(broker: &Broker, session: &FetchSession, reads: &mut [PartitionRead]) {
    let mut doubtful = Vec::new();
    for (entry, read) in session.active().zip(reads) {
        let offset = entry.position.fetch_offset;
        if let (Ok(partition), ErrorCode::OffsetOutOfRange) = (&entry.partition, read.error)
            && partition.has_followers()
            // The log may have reached the offset since the read.
            && partition.log().is_some_and(|log| offset >= log.log_start_offset())
        {
            doubtful.push((partition, partition.leadership().epoch, read));
        }
    }
    if doubtful.is_empty() {
        return;
    }
    let barrier = timeout(CONFIRMATION_TIMEOUT, broker.controller().submit(Barrier));
    let is_current = matches!(barrier.await, Ok(Ok(())));
    for (partition, epoch, read) in doubtful {
        if !(is_current && partition.is_leader() && partition.leadership().epoch == epoch) {
            read.error = ErrorCode::NotLeaderOrFollower;
        }
    }
}
