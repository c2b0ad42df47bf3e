//! The counters and the recent errors of the remote reader.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol_codec::Uuid;
use tokio::time::Instant;

use super::error::RemoteReadError;

/// The same error is logged once in this interval. All failures of the store count as the same error.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of different errors that are logged in [`LOG_INTERVAL`].
const LOGGED_MAX: usize = 16;

/// The totals of the reads that consumers and share groups made from remote segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchCounts {
    /// Reads that returned records or failed (`RemoteFetchRequestsPerSec`).
    pub requests: u64,
    /// The size of the returned records (`RemoteFetchBytesPerSec`).
    pub bytes: u64,
    /// Reads of a missing or corrupt object, and failed downloads (`RemoteFetchErrorsPerSec`).
    pub errors: u64,
}

/// A snapshot of the remote reader. The counters are totals since the startup of the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// The [`FetchCounts`] of all topics, including deleted ones.
    pub fetch_requests: u64,
    pub fetch_bytes: u64,
    pub fetch_errors: u64,
    /// The size of the downloaded record batches.
    pub downloaded_bytes: u64,
    /// The memory in use, including downloads in flight and blocks that responses hold.
    pub cache_bytes: u64,
    pub cache_capacity_bytes: u64,
    pub downloads_in_flight: u64,
    /// The time that downloads waited for `remote.log.manager.fetch.max.bytes.per.second`.
    pub throttle_time_ms: u64,
    /// The message of the last failed download.
    pub last_error: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Activity {
    pub(super) total: FetchCounts,
    pub(super) topics: BTreeMap<Uuid, FetchCounts>,
    pub(super) downloaded_bytes: u64,
    pub(super) throttled: Duration,
    /// The time in milliseconds since the Unix epoch, and the message.
    pub(super) last_error: Option<(i64, String)>,
    /// The number of downloads that the store has failed since the last successful one.
    pub(super) failures: u32,
    /// The recently logged errors by their object, or by an empty string for a failure of the store.
    logged: BTreeMap<String, Instant>,
}

impl Activity {
    /// Updates the counters of the broker and of a topic.
    pub(super) fn count(&mut self, topic_id: Uuid, update: impl Fn(&mut FetchCounts)) {
        update(&mut self.total);
        update(self.topics.entry(topic_id).or_default());
    }

    /// Returns whether the rate limit allows `error` to be logged now.
    pub(super) fn may_log(&mut self, error: &RemoteReadError, now: Instant) -> bool {
        self.logged.retain(|_, at| now - *at < LOG_INTERVAL);
        let subject = match error {
            RemoteReadError::Unavailable(_) => "",
            RemoteReadError::Missing { object } | RemoteReadError::Corrupt { object, .. } => object,
        };
        let is_new = self.logged.len() < LOGGED_MAX && !self.logged.contains_key(subject);
        self.logged.extend(is_new.then(|| (subject.to_owned(), now)));
        is_new
    }
}
