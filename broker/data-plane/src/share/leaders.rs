//! The share partitions that this broker leads, their shared timer, and the tasks that load and write their state.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use broker_config::LiveConfig;
use broker_coordinator::runtime::timer::Timers;
use broker_coordinator::share::archive_metrics::ArchiveMetrics;
use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::leader_memory::LeaderMemory;
use broker_coordinator::share::metrics::{self, ShareMetrics};
use broker_coordinator::share::partition::{ArchiveReason, ArchivedRange};
use broker_coordinator::share::session::{SessionMember, SessionPartitions, ShareSessions};
use broker_replication::Partition;
use broker_replication::inter_broker::LocalProducer;
use controller::image::configs::ConfigResourceType;
use controller::{MetadataDelta, MetadataImage};
use node_common::clock::Clock;
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, ErrorCode};
use tokio::sync::Notify;

use super::dead_letters::{self, CopyLimits};
use super::leader::{FollowUp, ShareLeader};
use crate::share::context::ShareContext;

/// The share group state of a broker: its share coordinator, sessions and share partitions.
pub struct ShareManager {
    coordinator: ShareCoordinator,
    sessions: ShareSessions,
    config: Arc<LiveConfig>,
    clock: Clock,
    /// The last image that was applied to the loaded share partitions. A request may have an older one.
    followed: ArcSwapOption<MetadataImage>,
    leaders: Mutex<HashMap<ShareKey, Arc<ShareLeader>>>,
    memory: LeaderMemory,
    timers: Mutex<Timers<ShareKey>>,
    /// The share partitions that need a load or a state write.
    work: Mutex<Vec<Arc<ShareLeader>>>,
    /// The ranges that wait for a DLQ task.
    dlq_queue: Mutex<Vec<(Arc<ShareLeader>, ArchivedRange)>>,
    copy_limits: CopyLimits,
    archive_metrics: ArchiveMetrics,
    metrics: ShareMetrics,
    wake: Notify,
}

impl fmt::Debug for ShareManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareManager")
            .field("sessions", &self.sessions.len())
            .finish_non_exhaustive()
    }
}

/// Ends a connection's share sessions and releases their records on drop.
#[derive(Debug)]
pub struct ConnectionGuard {
    shares: Weak<ShareManager>,
    connection: u64,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if let Some(shares) = self.shares.upgrade() {
            for member in shares.sessions.end_all(self.connection) {
                shares.release(&member);
            }
        }
    }
}

impl ShareManager {
    /// Creates a manager without sessions or share partitions.
    pub fn new(coordinator: ShareCoordinator, config: Arc<LiveConfig>, clock: Clock) -> Self {
        let max_bytes = config.load().fetch.session_cache_max_bytes;
        let sessions = ShareSessions::new(config.load().share.max_sessions, max_bytes);
        let (leaders, timers, work, dlq_queue, copy_limits, archive_metrics) = Default::default();
        let memory = LeaderMemory::new(config.load().fetch.share_partitions_max_bytes);
        let wake = Notify::new();
        Self {
            coordinator,
            sessions,
            config,
            clock,
            followed: ArcSwapOption::empty(),
            leaders,
            memory,
            timers,
            work,
            dlq_queue,
            copy_limits,
            archive_metrics,
            metrics: ShareMetrics::default(),
            wake,
        }
    }

    /// Returns this broker's share coordinator.
    pub fn coordinator(&self) -> &ShareCoordinator {
        &self.coordinator
    }

    /// Returns the share sessions.
    pub fn sessions(&self) -> &ShareSessions {
        &self.sessions
    }

    /// Returns the estimated memory of the share partitions that this broker has loaded.
    pub fn loaded_bytes(&self) -> usize {
        self.memory.used_bytes()
    }

    /// Writes the metrics of the sessions and the share partitions.
    pub fn collect(&self, out: &mut Exposition) {
        self.sessions.collect(out);
        self.memory.collect(out);
        self.archive_metrics.collect(out);
        self.metrics.collect(out);
        metrics::sessions(out, self.sessions.len());
        let is_ordered = |leader: &&Arc<ShareLeader>| leader.group.load().partition.is_key_ordered;
        let ordered: Vec<_> = self.leaders.lock().values().filter(is_ordered).cloned().collect();
        for leader in ordered {
            let Some(usage) = leader.window_usage() else { continue };
            let topic = &leader.partition.topic_partition().topic;
            metrics::window(out, (&leader.key.group, topic, leader.key.partition), usage);
        }
    }

    /// Returns the counters of acknowledged records.
    pub fn metrics(&self) -> &ShareMetrics {
        &self.metrics
    }

    /// Returns the memory limits of dead-letter writes.
    pub(super) fn copy_limits(&self) -> &CopyLimits {
        &self.copy_limits
    }

    /// Returns the metrics of archived records.
    pub fn archive_metrics(&self) -> &ArchiveMetrics {
        &self.archive_metrics
    }

    /// Returns the guard that a connection with share sessions must hold.
    pub fn guard(self: &Arc<Self>, connection: u64) -> ConnectionGuard {
        ConnectionGuard { shares: Arc::downgrade(self), connection }
    }

    /// Returns a share partition that this broker leads. The first call starts loading it.
    ///
    /// # Errors
    /// The error of [`LeaderMemory::charge`] if loading the partition would exceed the share of `principal`.
    pub fn leader(
        &self,
        principal: &Principal,
        image: &MetadataImage,
        key: ShareKey,
        partition: &Arc<Partition>,
    ) -> Result<Arc<ShareLeader>, ErrorCode> {
        let mut leaders = self.leaders.lock();
        if let Some(leader) = leaders.get(&key).filter(|leader| !leader.has_ended()) {
            return Ok(Arc::clone(leader));
        }
        let followed = self.followed.load_full();
        let image = followed.as_deref().unwrap_or(image);
        let group = Arc::new(self.config.load().share_group(image, &key.group));
        let epoch = partition.leadership().epoch;
        let before = leaders.get(&key).map(Arc::as_ref);
        let charge = self.memory.charge(principal, &key, before.is_some())?;
        let leader = Arc::new(ShareLeader::new(
            key.clone(),
            Arc::clone(partition),
            epoch,
            group,
            before,
            charge,
        ));
        leaders.insert(key, Arc::clone(&leader));
        drop(leaders);
        self.follow_up(&leader);
        Ok(leader)
    }

    fn leaders_of(&self, group: &str) -> Vec<Arc<ShareLeader>> {
        self.leaders.lock().values().filter(|leader| *leader.key.group == *group).cloned().collect()
    }

    /// Returns whether a member holds any record on this broker.
    pub fn has_records_of(&self, member: &SessionMember) -> bool {
        self.leaders_of(&member.group).iter().any(|leader| leader.is_held_by(&member.id))
    }

    /// Shortens the locks of a member in the partitions that are no longer in its session.
    pub fn shorten_locks(&self, now_ms: i64, member: &SessionMember, session: &SessionPartitions) {
        let Some(drain_ms) = session.drain_ms else { return };
        let kept: HashSet<_> = session.all.iter().collect();
        for leader in self.leaders_of(&member.group) {
            if !kept.contains(&(leader.key.topic_id, leader.key.partition)) {
                leader.shorten_locks(now_ms, &member.id, drain_ms);
                self.follow_up(&leader);
            }
        }
    }

    /// Releases the records of a member whose session ended.
    pub fn release(&self, member: &SessionMember) {
        for leader in self.leaders_of(&member.group) {
            leader.release(&member.id);
            self.follow_up(&leader);
            self.retire(&leader);
        }
    }

    /// Schedules the work that an operation on a share partition has caused.
    pub fn follow_up(&self, leader: &Arc<ShareLeader>) {
        let FollowUp { has_work, deadline_ms, archived } = leader.follow_up();
        if has_work {
            self.work.lock().push(Arc::clone(leader));
        }
        let is_sooner = deadline_ms.is_some_and(|at_ms| self.arm(leader, at_ms));
        if has_work || is_sooner {
            self.wake.notify_one();
        }
        for reason in [ArchiveReason::Rejected, ArchiveReason::Exhausted] {
            log_archived(leader, reason, archived.iter().filter(|range| range.reason == reason));
        }
        let topic = &leader.partition.topic_partition().topic;
        for range in archived {
            self.archive_metrics.add_archived(&leader.key.group, topic, &range);
            if range.needs_dlq {
                self.dlq_queue.lock().push((Arc::clone(leader), range));
                self.wake.notify_one();
            }
        }
    }

    /// Unloads an idle share partition whose group has no session here, because its offsets may be reset before the
    /// next member arrives.
    fn retire(&self, leader: &Arc<ShareLeader>) {
        if !leader.is_idle() {
            return;
        }
        // Hold the lock, so that a concurrent request misses this instance and loads a new one.
        let mut leaders = self.leaders.lock();
        let is_same = |current: &Arc<ShareLeader>| Arc::ptr_eq(current, leader);
        let is_current = leaders.get(&leader.key).is_some_and(is_same);
        let now_ms = self.clock.monotonic_ms();
        if !is_current || self.sessions.has_group(&leader.key.group) {
            return;
        }
        match leader.retire(now_ms) {
            Some(at_ms) if at_ms <= now_ms => _ = leaders.remove(&leader.key),
            Some(at_ms) if self.arm(leader, at_ms) => self.wake.notify_one(),
            Some(_) | None => {}
        }
    }

    /// Sets a partition's timer. Returns whether it is now the earliest.
    fn arm(&self, leader: &ShareLeader, at_ms: i64) -> bool {
        if leader.is_armed(at_ms) {
            return false;
        }
        // Lock before updating the leader, so that the earlier of two concurrent deadlines wins.
        let mut timers = self.timers.lock();
        if !leader.arm(at_ms) {
            return false;
        }
        let is_first = timers.next_deadline().is_none_or(|first_ms| at_ms < first_ms);
        timers.set(leader.key.clone(), at_ms);
        is_first
    }

    /// Runs timers, loads and writes for the lifetime of the broker. Spawn it once.
    pub async fn run(context: Arc<ShareContext>, local: LocalProducer) {
        loop {
            let shares = &context.shares;
            for leader in std::mem::take(&mut *shares.work.lock()) {
                let context = Arc::clone(&context);
                spawn(async move {
                    leader.work(&context).await;
                    context.shares.follow_up(&leader);
                    context.shares.retire(&leader);
                });
            }
            for (leader, range) in std::mem::take(&mut *shares.dlq_queue.lock()) {
                let context = Arc::clone(&context);
                let local = Arc::clone(&local);
                spawn(async move {
                    dead_letters::write_range(&context, &local, &leader, &range).await;
                    context.shares.follow_up(&leader);
                });
            }
            let now_ms = shares.clock.monotonic_ms();
            while let Some(leader) = shares.due(now_ms) {
                leader.disarm();
                // The sessions learn of it first, because the waiting members acquire the records at once.
                let late = leader.late_members(now_ms);
                if !late.is_empty() {
                    let config = leader.group.load().partition;
                    shares.sessions.locks_expire(&leader.key, &late, now_ms, &config);
                }
                leader.on_time(now_ms);
                shares.follow_up(&leader);
                shares.retire(&leader);
            }
            let next = shares.timers.lock().next_deadline();
            let notified = shares.wake.notified();
            match next {
                None => notified.await,
                Some(at_ms) => {
                    let wait_ms = at_ms.saturating_sub(shares.clock.monotonic_ms()).max(0);
                    let wait = Duration::from_millis(wait_ms.unsigned_abs());
                    let _elapsed = tokio::time::timeout(wait, notified).await;
                }
            }
        }
    }

    fn due(&self, now_ms: i64) -> Option<Arc<ShareLeader>> {
        loop {
            let key = self.timers.lock().pop_due(now_ms)?;
            if let Some(leader) = self.leaders.lock().get(&key) {
                return Some(Arc::clone(leader));
            }
        }
    }

    /// Applies a metadata delta, without blocking.
    pub fn follow(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>, node_id: BrokerId) {
        self.followed.store(Some(Arc::clone(image)));
        self.coordinator.on_metadata_update(delta, image, node_id);
        // A new topic has no loaded share partitions.
        let mut changed = delta.partitions_changed.keys();
        if changed.any(|id| !delta.topics_created.contains(id)) || !delta.topics_deleted.is_empty()
        {
            let exists = |leader: &ShareLeader| image.topics.by_id(&leader.key.topic_id).is_some();
            self.leaders.lock().retain(|_, leader| exists(leader) && leader.leads());
        }
        for deleted in delta.topics_deleted.values() {
            self.archive_metrics.remove_topic(&deleted.name);
        }
        let configured = |kind| delta.configs_changed.keys().filter(move |it| it.kind == kind);
        let concerns_all =
            delta.features_changed || configured(ConfigResourceType::Broker).next().is_some();
        let groups: BTreeSet<&str> =
            configured(ConfigResourceType::Group).map(|resource| &*resource.name).collect();
        if concerns_all || !groups.is_empty() {
            let config = self.config.load();
            for leader in self.leaders.lock().values() {
                if concerns_all || groups.contains(&*leader.key.group) {
                    leader.update_config(Arc::new(config.share_group(image, &leader.key.group)));
                }
            }
        }
    }
}

/// Logs archived records, which are never delivered again. One line covers all ranges of an operation.
fn log_archived<'a>(
    leader: &ShareLeader,
    reason: ArchiveReason,
    mut ranges: impl Iterator<Item = &'a ArchivedRange>,
) {
    let cause = match reason {
        ArchiveReason::Rejected => "a member rejected them",
        ArchiveReason::Exhausted => "they reached the delivery count limit",
        ArchiveReason::Inherited => return,
    };
    let Some(ArchivedRange { first, last, deliveries, .. }) = ranges.next() else { return };
    let records =
        ranges.fold(last - first + 1, |records, next| records + next.last - next.first + 1);
    tracing::warn!(
        group = %leader.key.group, partition = %leader.partition.topic_partition(), first, records,
        deliveries, "A share group archived unprocessed records: {cause}"
    );
}
