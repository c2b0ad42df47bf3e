//! The balancer's state machine. It takes metadata images, usage reports, requests and the time, and returns changes to
//! the metadata.
//!
//! A *round* builds the model of the cluster, schedules the queue and plans new moves. It reads every partition, so it
//! runs only while a cheap check finds work.

mod collector;
mod history;
mod preview;
mod progress;
mod requests;
mod round;
mod scheduler;
mod status;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_client::json_api::balancer::Status;
use broker_config::BalancerConfig;
use controller::MetadataImage;
use controller::command::BalancerChange;
use controller::features::balancer::image::{BrokerMark, MoveReason, PartitionId};
use controller::features::balancer::link::UsageRequest;
use protocol_codec::BrokerId;

use self::collector::Collector;
use self::history::History;
use self::progress::Progress;
pub(crate) use self::requests::{Handled, Ticket};
use crate::planner::model::{Broker, Model, Presence};
use crate::usage::UsageReport;

/// How long disk relief leaves a partition alone after it has moved, and a broker after replicas have left it. It
/// exceeds the default `file.delete.delay.ms`, after which the reports show the freed space.
const COOLDOWN_MS: i64 = 600_000;

/// How long new brokers stay unfilled after another tool has reassigned partitions.
const EXTERNAL_HOLD_MS: i64 = 3_600_000;

/// The current time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// Milliseconds on a monotonic clock.
    pub ms: i64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// The state of the balancer during one term of the active controller.
#[derive(Debug)]
pub(crate) struct Balancer {
    config: BalancerConfig,
    now: Now,
    history: History,
    collector: Collector,
    progress: Progress,
    /// The times at which partitions last finished a move or had one cancelled.
    moved_ms: HashMap<PartitionId, i64>,
    /// The times at which brokers were last considered for disk relief.
    relieved_ms: BTreeMap<BrokerId, i64>,
    /// The moves as of the last round.
    moves: Status,
    /// The number of blocked moves off each draining broker, as of the last round.
    blocked_drains: BTreeMap<BrokerId, usize>,
    /// The index of the last metadata entry that `moves` reflects. `None` while a round waits for reports.
    moves_index: Option<u64>,
    is_round_due: bool,
    /// The earliest time for the next preview.
    next_preview_ms: i64,
    /// The number of completed moves by reason.
    pub completed: BTreeMap<MoveReason, u64>,
}

/// The reason why new brokers are not filled yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FillHold {
    BrokerOffline(BrokerId),
    External,
    /// A broker is filled only once, and the plan could not use the partitions that are moving.
    Moving,
    /// The remaining milliseconds of `barnabas.balance.fill.delay.ms`.
    Delay(i64),
}

impl Balancer {
    pub(crate) fn new(config: BalancerConfig, now: Now) -> Self {
        Self {
            config,
            now,
            history: History::default(),
            collector: Collector::new(now.wall_ms),
            progress: Progress::default(),
            moved_ms: HashMap::new(),
            relieved_ms: BTreeMap::new(),
            moves: Status::default(),
            blocked_drains: BTreeMap::new(),
            moves_index: None,
            is_round_due: true,
            next_preview_ms: now.ms,
            completed: BTreeMap::new(),
        }
    }

    /// Updates the metadata, the configs and the time. Call this before every other method.
    pub(crate) fn observe(
        &mut self,
        image: &Arc<MetadataImage>,
        config: &BalancerConfig,
        now: Now,
    ) {
        self.now = now;
        self.is_round_due |= self.history.update(image, now.ms);
        if self.config != *config {
            self.config = config.clone();
            self.is_round_due = true;
        }
        self.collector.prune(image, now.ms);
    }

    pub(crate) fn receive(&mut self, report: UsageReport) {
        self.is_round_due |= report.with_sizes;
        self.collector.receive(report, self.now.ms);
    }

    /// Returns the request that the brokers should receive.
    pub(crate) fn usage_request(&self) -> UsageRequest {
        self.collector.request
    }

    /// Runs a round if one is due, and returns the changes to make.
    pub(crate) fn step(&mut self) -> Vec<BalancerChange> {
        let image = self.history.image.clone();
        let now_ms = self.now.ms;
        if !self.has_work() {
            self.collector.idle(self.config.heals && image.brokers.len() > 1, now_ms);
            self.moves = Status::default();
            self.progress = Progress::default();
            self.blocked_drains.clear();
            self.moved_ms.retain(|_, ms| now_ms - *ms < COOLDOWN_MS);
            self.moves_index = Some(image.last_applied.index);
            self.is_round_due = true;
            return Vec::new();
        }
        // Without the reports of some brokers, the others would get all new replicas.
        let is_waiting = self
            .history
            .online()
            .any(|(id, since_ms)| self.collector.is_awaited(id, since_ms, now_ms));
        let is_urgent = is_waiting || self.moves.running + self.moves.queued > 0;
        self.is_round_due |= self.collector.collect_sizes(&image, is_urgent, now_ms);
        if is_waiting {
            self.moves_index = None;
            return Vec::new();
        }
        self.moves_index = Some(image.last_applied.index);
        if std::mem::take(&mut self.is_round_due) { self.run_round() } else { Vec::new() }
    }

    /// Returns whether a round could do or report anything. This reads no partitions.
    fn has_work(&self) -> bool {
        let history = &self.history;
        let image = &self.history.image;
        let must_leave = |id: &BrokerId| {
            image.brokers.drain(*id).is_some() || self.presence(*id) == Presence::Lost
        };
        !image.balancer.moves.is_empty()
            || !history.reassigning.is_empty()
            || history.replicas.keys().any(must_leave)
            || self.relievable().next().is_some()
            || self.new_brokers().next().is_some() && self.fill_hold().is_none()
    }

    fn presence(&self, id: BrokerId) -> Presence {
        self.history.presence(id, &self.config, self.now.ms)
    }

    /// Returns the brokers that have a directory above the disk threshold.
    fn full_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let full = self.collector.space.iter().filter(|(_, dirs)| {
            self.config.heals && dirs.iter().any(|space| space.excess(self.config.disk_percent) > 0)
        });
        full.map(|(id, _)| *id)
    }

    /// Returns the full brokers for which another broker has space, and whose cooldown is over.
    fn relievable(&self) -> impl Iterator<Item = BrokerId> {
        self.full_brokers().filter(|id| {
            let mut others = self.collector.space.iter().filter(|(other, _)| *other != id);
            let target = self.config.disk_target_percent();
            let last_ms = self.relieved_ms.get(id).max(self.history.replica_removed_ms.get(id));
            last_ms.is_none_or(|ms| self.now.ms - ms >= COOLDOWN_MS)
                && others.any(|(_, dirs)| dirs.iter().any(|space| space.excess(target) == 0))
        })
    }

    /// Returns the online brokers that healing has yet to fill.
    fn new_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let brokers = &self.history.image.brokers;
        let new = brokers
            .marks()
            .iter()
            .filter(|(_, mark)| self.config.heals && **mark == BrokerMark::New);
        new.map(|(id, _)| *id).filter(move |id| brokers.is_active(*id) && !brokers.is_cordoned(*id))
    }

    fn fill_hold(&self) -> Option<FillHold> {
        let history = &self.history;
        let balancer = &self.history.image.balancer;
        if let Some((id, _)) =
            history.offline().find(|(id, _)| self.presence(*id) != Presence::Lost)
        {
            return Some(FillHold::BrokerOffline(id));
        }
        let joined_ms = history.online().map(|(_, since_ms)| since_ms).max()?;
        let remaining_ms = self.config.fill_delay_ms - (self.now.ms - joined_ms);
        if remaining_ms > 0 {
            return Some(FillHold::Delay(remaining_ms));
        }
        let is_recent = |wall_ms: i64| self.now.wall_ms - wall_ms < EXTERNAL_HOLD_MS;
        let is_external = history.reassigning.iter().any(|id| !balancer.moves.contains_key(id))
            || history.external_ms.is_some_and(|ms| self.now.ms - ms < EXTERNAL_HOLD_MS)
            || balancer
                .manual_topics
                .values()
                .filter_map(|topic| topic.reassigned_ms)
                .any(is_recent);
        let is_moving = self.moves.running + self.moves.queued > 0;
        is_external.then_some(FillHold::External).or(is_moving.then_some(FillHold::Moving))
    }

    fn model(&self) -> Model<'_> {
        let image = &self.history.image;
        let brokers = self.history.brokers.keys().map(|&id| Broker {
            id,
            rack: image.brokers.get(id).and_then(|broker| broker.rack.as_deref()),
            presence: self.presence(id),
            drain: image.brokers.drain(id),
            is_cordoned: image.brokers.is_cordoned(id),
            report: self.collector.report(id),
        });
        Model::new(image, &self.config, brokers.collect())
    }
}
