//! Requests usage reports from the brokers and keeps the latest ones.
//!
//! An idle balancer requests only the free space, once a minute. It requests the size of every replica only while it has
//! work or computes a preview.

use std::collections::BTreeMap;

use controller::MetadataImage;
use controller::features::balancer::link::UsageRequest;
use protocol_codec::BrokerId;

use crate::usage::{Space, UsageReport};

/// How long decisions wait for a broker's first report. A request reaches the broker with its next heartbeat, which is
/// every 1 or 2 s by default.
pub(super) const REPORT_TIMEOUT_MS: i64 = 5_000;

/// The interval between requests for the free space.
const SPACE_INTERVAL_MS: i64 = 60_000;

/// The factor by which sizes are requested less often while no move is making progress.
const BLOCKED_INTERVAL_FACTOR: i64 = 8;

/// The latest reports, and the state of the requests for them. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Collector {
    pub request: UsageRequest,
    requested_ms: Option<i64>,
    /// The time since which sizes are requested periodically.
    collecting_since_ms: Option<i64>,
    /// The reports with sizes, and their arrival times.
    sized: BTreeMap<BrokerId, (i64, UsageReport)>,
    /// The space of each broker's directories, from its last report of any kind.
    pub space: BTreeMap<BrokerId, Vec<Space>>,
}

/// Returns the interval between requests for sizes while moves are running: 1 s, and 5 s for 100,000 partitions.
fn interval_ms(image: &MetadataImage) -> i64 {
    1_000 + i64::try_from(image.topics.partition_count() / 25).unwrap_or(0)
}

impl Collector {
    /// Creates a collector whose rounds follow those of earlier active controllers.
    pub(super) fn new(wall_ms: i64) -> Self {
        let round = u64::try_from(wall_ms).unwrap_or(0);
        Self { request: UsageRequest { round, with_sizes: false }, ..Self::default() }
    }

    pub(super) fn receive(&mut self, report: UsageReport, now_ms: i64) {
        self.space.insert(report.broker_id, report.dirs.iter().map(|dir| dir.space).collect());
        if report.with_sizes {
            self.sized.insert(report.broker_id, (now_ms, report));
        }
    }

    /// Drops the reports that are stale, or whose broker has stopped or restarted since.
    pub(super) fn prune(&mut self, image: &MetadataImage, now_ms: i64) {
        let age_max_ms = interval_ms(image) * BLOCKED_INTERVAL_FACTOR + 2 * REPORT_TIMEOUT_MS;
        self.sized.retain(|id, (received_ms, report)| {
            let is_current =
                image.brokers.get(*id).is_some_and(|broker| broker.epoch == report.broker_epoch);
            is_current && now_ms - *received_ms <= age_max_ms
        });
        self.space.retain(|id, _| image.brokers.is_active(*id));
    }

    pub(super) fn report(&self, id: BrokerId) -> Option<&UsageReport> {
        self.sized.get(&id).map(|(_, report)| report)
    }

    /// Requests a report from every broker, and returns the round.
    pub(super) fn request_now(&mut self, with_sizes: bool, now_ms: i64) -> u64 {
        self.request = UsageRequest { round: self.request.round + 1, with_sizes };
        self.requested_ms = Some(now_ms);
        self.request.round
    }

    /// Keeps the sizes up to date. Returns whether it has sent a new request.
    pub(super) fn collect_sizes(
        &mut self,
        image: &MetadataImage,
        is_urgent: bool,
        now_ms: i64,
    ) -> bool {
        let interval_ms = interval_ms(image) * if is_urgent { 1 } else { BLOCKED_INTERVAL_FACTOR };
        let is_due = self.collecting_since_ms.is_none() || self.is_due(interval_ms, now_ms);
        self.collecting_since_ms.get_or_insert(now_ms);
        if is_due {
            self.request_now(true, now_ms);
        }
        is_due
    }

    /// Stops requesting sizes, and keeps the free space up to date if `wants_space` is set.
    pub(super) fn idle(&mut self, wants_space: bool, now_ms: i64) {
        self.collecting_since_ms = None;
        if wants_space && self.is_due(SPACE_INTERVAL_MS, now_ms) {
            self.request_now(false, now_ms);
        }
    }

    fn is_due(&self, interval_ms: i64, now_ms: i64) -> bool {
        self.requested_ms.is_none_or(|ms| now_ms - ms >= interval_ms)
    }

    /// Returns whether decisions should still wait for the report of a broker that is online since `since_ms`.
    pub(super) fn is_awaited(&self, id: BrokerId, since_ms: i64, now_ms: i64) -> bool {
        let expected_since_ms = since_ms.max(self.collecting_since_ms.unwrap_or(now_ms));
        self.report(id).is_none() && now_ms - expected_since_ms < REPORT_TIMEOUT_MS
    }
}
