//! All replicas of this broker.
//!
//! The replica map follows the metadata. The publisher passes every delta to [`ReplicaManager::apply`] before it
//! completes the command that caused it, so a topic is usable as soon as its creation is acknowledged. Readers take a
//! lock-free snapshot.

pub mod controlled_shutdown;
pub mod fetcher;
pub mod log_reports;
mod moved;
mod remote;
mod repairs;
mod start_checkpoints;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use controller::command::ReplicaDirectory;
use controller::image::topics::{
    LEADER_RECOVERING, LOST_DIRECTORY, PartitionRegistration, TopicImage, UNASSIGNED_DIRECTORY,
};
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::Uuid;
use storage::files::partition_metadata;
use storage::{
    CreateLogError, Log, LogConfig, LogManager, Placement, RemoteRange, TopicPartition, catch_panic,
};
use tokio::sync::Notify;

use self::controlled_shutdown::LeadershipTransfer;
use self::fetcher::ReplicaFetchers;
use self::log_reports::LogReporter;
use crate::changes::ImageTransition;
use crate::directory_assignments::DirectoryAssignments;
use crate::leader::IsrChanged;
use crate::lock::{Mutex, rank};
use crate::partition::isr_changes::IsrChangeQueue;
use crate::partition::isr_checks::IsrChecks;
use crate::partition::{IsrCounters, Partition, ReplicaContext};
use crate::purgatory::Purgatory;
use crate::throttle::Throttles;
use crate::write_mode::WriteMode;

pub use topics::{HostedPartition, LocalTopics, TopicReplicas};

/// Returns the log config of a topic.
pub type TopicLogConfig<'a> = dyn Fn(&MetadataImage, &str) -> LogConfig + 'a;

/// The replicas of one broker.
pub struct ReplicaManager {
    shared: Arc<ReplicaContext>,
    logs: Arc<LogManager>,
    /// Whether a log directory was missing or new at startup.
    may_miss_logs: bool,
    assignments: DirectoryAssignments,
    log_reporter: LogReporter,
    topics: ArcSwap<LocalTopics>,
    /// Incremented when a local partition is deleted or gets a new log.
    generation: AtomicU64,
    /// See [`ReplicaManager::general_change_index`].
    general_change_index: AtomicU64,
    /// The index of the last image that [`ReplicaManager::apply`] has received.
    applied_index: AtomicU64,
    fetchers: ReplicaFetchers,
    throttles: Throttles,
    /// Delayed follower fetches, which look their partitions up again after a change.
    followers: Purgatory,
    leadership_transfer: LeadershipTransfer,
    pending_resets: Mutex<remote::PendingResets, rank::PendingResets>,
    /// Starts the retries of `pending_resets`.
    reset_postponed: Notify,
}

/// The information needed to open the log of a replica.
#[derive(Clone, Copy, Debug)]
struct PlacementContext<'a> {
    image: &'a MetadataImage,
    /// Whether the partition existed before this startup.
    is_startup: bool,
    /// The placement to use if the metadata assigns no directory.
    unassigned: Placement,
    /// The directory that the previous image assigned to the replica.
    previous: Option<Uuid>,
    remote: Option<RemoteRange>,
    mode: WriteMode,
}

/// Partitions whose log directory is unavailable, by directory id.
type MissingDirectories = BTreeMap<Uuid, Vec<TopicPartition>>;

/// The effects of a metadata delta on the local partitions.
#[derive(Debug, Default)]
struct LocalChanges {
    missing: MissingDirectories,
    updated: Vec<Arc<Partition>>,
    isr: Vec<(Arc<Partition>, IsrChanged)>,
    /// Partitions whose local replica was reassigned to other brokers.
    removed: Vec<Arc<Partition>>,
    /// Whether an offline replica was replaced with another one.
    has_replaced: bool,
}

impl ReplicaManager {
    /// Creates an empty manager. `may_miss_logs` means that an existing partition without a log may have been in a
    /// directory that is now missing.
    pub fn new(shared: ReplicaContext, logs: Arc<LogManager>, may_miss_logs: bool) -> Self {
        Self {
            shared: Arc::new(shared),
            logs,
            may_miss_logs,
            assignments: DirectoryAssignments::default(),
            log_reporter: LogReporter::default(),
            topics: ArcSwap::default(),
            generation: AtomicU64::new(0),
            general_change_index: AtomicU64::new(0),
            applied_index: AtomicU64::new(0),
            fetchers: ReplicaFetchers::default(),
            throttles: Throttles::default(),
            followers: Purgatory::default(),
            leadership_transfer: LeadershipTransfer::default(),
            pending_resets: Mutex::default(),
            reset_postponed: Notify::new(),
        }
    }

    /// Returns the log manager.
    pub fn logs(&self) -> &Arc<LogManager> {
        &self.logs
    }

    /// Returns the queue of directory assignments for the controller.
    pub fn assignments(&self) -> &DirectoryAssignments {
        &self.assignments
    }

    /// Returns the reporter of leaderless partitions.
    pub fn log_reporter(&self) -> &LogReporter {
        &self.log_reporter
    }

    /// Returns the queue of ISR proposals for the controller.
    pub fn isr_changes(&self) -> &IsrChangeQueue {
        &self.shared.isr_changes
    }

    /// Returns the state of the leadership transfer at shutdown.
    pub fn leadership_transfer(&self) -> &LeadershipTransfer {
        &self.leadership_transfer
    }

    /// Returns the ISR change counters.
    pub fn isr_counters(&self) -> &IsrCounters {
        &self.shared.isr_counters
    }

    /// Returns the number of local replicas that their leaders have marked as slow.
    pub fn slow_replicas(&self) -> usize {
        self.topics().partitions().filter(|partition| partition.replication().is_slow_here).count()
    }

    /// Returns the replica fetchers.
    pub fn fetchers(&self) -> &ReplicaFetchers {
        &self.fetchers
    }

    /// Returns the leader and follower replication quotas.
    #[inline]
    pub fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// Applies `num.replica.fetchers`.
    pub fn set_fetchers(&self, count: u64) {
        self.fetchers.set_lanes(count);
        self.topics().partitions().for_each(|partition| self.follow(partition));
    }

    /// Returns whether `partition` is still a current local replica.
    pub fn contains(&self, partition: &Arc<Partition>) -> bool {
        let topics = self.topics();
        let topic = topics.by_id(&partition.topic_id());
        let current = topic.and_then(|t| t.partition(partition.topic_partition().partition));
        current.is_some_and(|current| Arc::ptr_eq(current, partition))
    }

    /// Registers a follower's fetch to be woken when partitions change.
    pub fn register_follower(&self, waiter: &Arc<Notify>) {
        self.followers.register(waiter);
    }

    /// Returns the periodic ISR checks of the partitions that this broker leads.
    pub fn isr_checks(&self) -> &IsrChecks {
        &self.shared.isr_checks
    }

    /// Returns a snapshot of all topics. Keep it for at most one request.
    #[inline]
    pub fn topics(&self) -> Guard<Arc<LocalTopics>> {
        self.topics.load()
    }

    /// Returns a counter that changes whenever a partition that an earlier lookup has found may be stale.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Returns the index of the last metadata change that may concern all partitions, or that of `image` if it is older.
    /// Other changes wake the waiters of their partitions.
    #[inline]
    pub fn general_change_index(&self, image: &MetadataImage) -> u64 {
        self.general_change_index.load(Ordering::Acquire).min(image.last_applied.index)
    }

    /// Returns a local partition by topic name.
    #[inline]
    pub fn partition(&self, topic: &str, partition: i32) -> Option<Arc<Partition>> {
        match self.topics().partition(topic, partition) {
            HostedPartition::Local(partition) => Some(partition.clone()),
            HostedPartition::NotLocal | HostedPartition::UnknownTopic => None,
        }
    }

    /// Updates the local replicas to match the image. Runs on the metadata publisher's thread.
    pub fn apply(
        &self,
        delta: &MetadataDelta,
        image: &MetadataImage,
        log_config: &TopicLogConfig<'_>,
        now_ms: i64,
    ) {
        self.applied_index.store(image.last_applied.index, Ordering::Release);
        if !delta.is_only_partitions() {
            self.general_change_index.store(image.last_applied.index, Ordering::Release);
        }
        // Only partitions that existed before this startup can have lost their logs.
        let is_startup = delta.previous.last_applied.index == 0;
        if is_startup {
            catch_panic("deleting the logs of deleted topics", || {
                self.delete_logs_of_deleted_topics(image, now_ms);
            });
        } else {
            self.logs.end_loss_checks();
        }
        self.apply_pointers(delta, image);
        if delta.topics_deleted.is_empty() && delta.partitions_changed.is_empty() {
            self.reset_leaders(&[], image, None);
            return;
        }
        let mut topics = LocalTopics::clone(&self.topics.load());
        let mut deleted = Vec::new();
        for id in delta.topics_deleted.keys() {
            deleted.extend(topics.remove(id));
        }
        // Delete before creating, because a new topic may reuse a name.
        for topic in &deleted {
            let activity = format_args!("the deletion of {}", topic.name);
            catch_panic(activity, || {
                let replicas = topic.partitions.iter().flatten();
                let names: Vec<_> = replicas.map(|it| it.topic_partition().clone()).collect();
                self.logs.delete_topic(&names, now_ms);
            });
        }
        let unassigned = self.unassigned_placement(is_startup, image);
        let mut changes = LocalChanges::default();
        for (id, partitions) in &delta.partitions_changed {
            let Some(topic) = image.topics.by_id(id) else { continue };
            let mut replicas = topics.by_id(id).map_or_else(
                || TopicReplicas::new(topic.name.clone(), *id),
                |replicas| TopicReplicas::clone(replicas),
            );
            let config = Arc::new(log_config(image, &topic.name));
            for index in partitions {
                let before = delta.previous.topics.by_id(id).and_then(|old| old.partition(*index));
                let previous = before.and_then(|old| old.directory(self.shared.node_id));
                let remote = remote::remote_range(image, (*id, *index));
                let mode = WriteMode::of(image, (*id, *index));
                let context =
                    PlacementContext { image, is_startup, unassigned, previous, remote, mode };
                catch_panic(format_args!("updating replica {}-{index}", topic.name), || {
                    self.update(&mut replicas, topic, *index, &config, context, &mut changes);
                });
            }
            topics.insert(replicas);
        }
        report_missing(&changes.missing);
        self.topics.store(Arc::new(topics));
        // This must follow the store above, because a fetcher drops partitions that it cannot find in the snapshot.
        changes.updated.iter().for_each(|partition| self.follow(partition));
        self.reset_leaders(&changes.updated, image, None);
        self.log_reporter.note_changed(&changes.updated);
        let images = ImageTransition { before: &delta.previous, now: image };
        let unclean = images.log_changes(self.shared.node_id, &changes.updated, &changes.isr);
        self.shared.isr_counters.unclean_elections.fetch_add(unclean, Ordering::Relaxed);
        for partition in &changes.removed {
            let activity = format_args!("removing replica {}", partition.topic_partition());
            catch_panic(activity, || self.stop_replica(partition, now_ms));
        }
        if changes.has_replaced || !changes.removed.is_empty() || !deleted.is_empty() {
            self.invalidate_lookups(&deleted);
        }
    }

    /// Makes fetches look their partitions up again, and completes the delayed ones of `deleted` topics immediately.
    fn invalidate_lookups(&self, deleted: &[Arc<TopicReplicas>]) {
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.followers.wake_all();
        for partition in deleted.iter().flat_map(|topic| topic.partitions.iter().flatten()) {
            partition.wake_waiters();
        }
    }

    /// Returns the state that all replicas share.
    #[inline]
    pub fn context(&self) -> &ReplicaContext {
        &self.shared
    }

    /// Applies a new config to the logs of a topic.
    pub fn update_config(&self, topic: &str, config: &LogConfig) {
        let topics = self.topics();
        let Some(topic) = topics.by_name(topic) else { return };
        let config = Arc::new(config.clone());
        let jump_ms = self.shared.clock.with_trust(|it| it.overridable_jump_ms()).flatten();
        for partition in topic.partitions.iter().flatten() {
            if let Some(jump_ms) = jump_ms {
                self.logs.accept_jump_for_lower_retention(
                    partition.topic_partition(),
                    &config,
                    jump_ms,
                );
            }
            self.logs.record_arrival_limit(partition.topic_partition());
            let fetch_mode =
                || (partition.uses_bucket_transport(), partition.log().map(|log| log.is_tiered()));
            let previous = fetch_mode();
            partition.update_config(config.clone());
            if fetch_mode() != previous {
                self.follow(partition);
            }
            let mut unopened = self.shared.repairs.unopened.lock();
            if let Some(log) = unopened.get_mut(partition.topic_partition()) {
                log.config = config.clone();
            }
        }
    }

    fn update(
        &self,
        replicas: &mut TopicReplicas,
        topic: &TopicImage,
        partition_id: i32,
        config: &Arc<LogConfig>,
        context: PlacementContext<'_>,
        changes: &mut LocalChanges,
    ) {
        let Some(registration) = topic.partition(partition_id) else { return };
        let Ok(index) = usize::try_from(partition_id) else { return };
        if replicas.partition(partition_id).is_some_and(|it| !it.verify_update(registration)) {
            return;
        }
        if !registration.has_replica(self.shared.node_id) {
            changes.removed.extend(replicas.remove_replica(index, registration, context.mode));
            return;
        }
        if replicas.partitions.len() <= index {
            replicas.partitions.resize(index + 1, None);
        }
        let Some(slot) = replicas.partitions.get_mut(index) else { return };
        let assigned = registration.directory(self.shared.node_id).unwrap_or(UNASSIGNED_DIRECTORY);
        let is_recreated = self.is_recreated(registration, assigned);
        // An unclean election has chosen this replica although its log is damaged or gone.
        let accepts_loss = assigned == UNASSIGNED_DIRECTORY
            && registration.leader == Some(self.shared.node_id)
            && registration.leader_recovery_state == LEADER_RECOVERING;
        let is_moved = self.is_moved_to_online_directory(context, assigned);
        if let Some(partition) = slot
            && (partition.log().is_some() || !(is_recreated || accepts_loss || is_moved))
        {
            self.assignments.correct(&self.logs, partition, assigned);
            let isr_changed = partition.update(registration, context.mode);
            changes.isr.extend(isr_changed.map(|changed| (partition.clone(), changed)));
            changes.updated.push(partition.clone());
            return;
        }
        let topic_partition = TopicPartition::new(topic.name.clone(), partition_id);
        let placement = if is_recreated {
            Placement::Any
        } else if assigned == UNASSIGNED_DIRECTORY {
            context.unassigned
        } else {
            Placement::In(assigned)
        };
        let not_lost = if (context.is_startup || is_moved) && !is_recreated {
            self.logs.check_not_lost(&topic_partition, topic.id, placement)
        } else {
            Ok(())
        };
        let open = || self.open_log(&topic_partition, topic.id, placement, config, context.image);
        let opened = not_lost.and_then(|()| open()).or_else(|error| {
            self.open_damaged_log(&topic_partition, topic, config, accepts_loss, open).ok_or(error)
        });
        let found = match &opened {
            Ok(_) => self.logs.directory_id(&topic_partition),
            Err(CreateLogError::DirectoryOffline { directory_id, .. }) => {
                changes.missing.entry(*directory_id).or_default().push(topic_partition.clone());
                Some(*directory_id)
            }
            Err(error) => {
                tracing::error!(partition = %topic_partition, %error, "Partition is offline");
                None
            }
        };
        self.logs.confirm_directory(&topic_partition, assigned);
        if let Some(directory) = found.filter(|directory| *directory != assigned) {
            self.assignments.push(ReplicaDirectory { topic_id: topic.id, partition_id, directory });
        }
        let log = opened.ok().inspect(|log| log.set_remote(context.remote));
        let shared = self.shared.clone();
        let counters = replicas.counters.clone();
        let mode = context.mode;
        let partition =
            Partition::new(topic_partition, topic.id, shared, log, registration, mode, counters);
        changes.updated.push(partition.clone());
        changes.has_replaced |= slot.replace(partition).is_some();
    }

    /// Starts fetching the partition if another broker leads it.
    fn follow(&self, partition: &Arc<Partition>) {
        if let Some(leader) = partition.leadership().leader
            && leader != self.shared.node_id
            && partition.log().is_some()
        {
            self.fetchers.follow(leader, partition);
        }
    }

    /// Removes a replica that was reassigned to other brokers.
    fn stop_replica(&self, partition: &Arc<Partition>, now_ms: i64) {
        // This makes its fetcher notice the removal.
        self.follow(partition);
        // Before this broker has registered, the metadata may be stale and the replica may have been reassigned back,
        // so its log is kept.
        if self.shared.epoch.get() >= 0 {
            self.delete_log(partition.topic_partition(), now_ms);
        }
    }

    /// Returns whether a replica whose directory no longer exists is recreated in another one. This is safe because
    /// other replicas are in sync and this one is not. A replica in a failed directory stays offline, as in Kafka.
    fn is_recreated(&self, registration: &PartitionRegistration, assigned: Uuid) -> bool {
        !registration.isr.is_empty()
            && !registration.isr.contains(&self.shared.node_id)
            && self.logs.all_online()
            && !self.logs.online_directory_ids().contains(&assigned)
    }

    /// Returns whether the metadata has just assigned a replica to another, online directory. A request of
    /// the previous process can do that after this process has marked the replica offline.
    fn is_moved_to_online_directory(&self, context: PlacementContext<'_>, assigned: Uuid) -> bool {
        context.previous.is_some_and(|previous| previous != assigned)
            && self.logs.online_directory_ids().contains(&assigned)
    }

    /// Returns the placement for a partition without an assigned directory. A new one can go anywhere. An existing one
    /// without a log was either never written or in a missing directory, so it is not recreated while any directory is
    /// missing. If exactly one known directory is missing, the partition is assigned to it, and comes online with it.
    fn unassigned_placement(&self, is_startup: bool, image: &MetadataImage) -> Placement {
        if !is_startup {
            return Placement::Any;
        }
        let registered = image.brokers.get(self.shared.node_id).map(|before| &before.log_dirs);
        let mut known: BTreeSet<Uuid> = registered.into_iter().flatten().copied().collect();
        known.extend(self.logs.offline_directory_ids());
        let are_all_known = known.len() >= self.logs.log_dirs().count();
        let online = self.logs.online_directory_ids();
        let missing: Vec<Uuid> = known.into_iter().filter(|id| !online.contains(id)).collect();
        match missing[..] {
            [] if !self.may_miss_logs => Placement::Any,
            [id] if are_all_known => Placement::In(id),
            _ => Placement::In(LOST_DIRECTORY),
        }
    }

    fn open_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
        config: &Arc<LogConfig>,
        image: &MetadataImage,
    ) -> Result<Arc<Log>, CreateLogError> {
        let was_deleted = |id| image.topics.was_deleted(&id);
        self.logs.resolve_duplicates(partition, topic_id, placement, was_deleted);
        let create = || self.logs.get_or_create(partition, topic_id, config.clone(), placement);
        match create() {
            Err(CreateLogError::InconsistentTopicId { found, .. })
                if partition_metadata::is_same_topic(found, topic_id) =>
            {
                self.logs.reject_topic_id(partition, topic_id);
                create()
            }
            Err(CreateLogError::InconsistentTopicId { found, .. }) => {
                // The metadata records no deletion of the old topic, so its records are kept.
                tracing::warn!(
                    %partition, %found, expected = %topic_id,
                    "The partition directory belongs to an unknown topic with the same name, and will be renamed as a stray"
                );
                let _logged = self.logs.mark_stray(partition);
                create()
            }
            other => other,
        }
    }

    fn delete_log(&self, partition: &TopicPartition, now_ms: i64) {
        let _logged = self.logs.delete(partition, now_ms);
    }
}

/// Logs one line per missing directory, regardless of the number of partitions in it.
fn report_missing(missing: &MissingDirectories) {
    for (directory, partitions) in missing {
        let count = partitions.len();
        let first = partitions.first();
        let example = first.map(ToString::to_string).unwrap_or_default();
        if *directory == LOST_DIRECTORY {
            tracing::error!(
                partitions = count,
                example,
                "Partitions without a log are offline: a log directory is missing or new, and \
                 their records may be in the previous directory. Mount it and restart this broker. If a partition \
                 stays offline and has no other replica, barnabas cluster elect --unclean restarts it empty"
            );
        } else {
            tracing::error!(
                partitions = count, example, directory_id = %directory,
                "Partitions are offline: their log directory is missing or has failed. Mount or repair it and restart \
                 this broker. If a partition has no other replica, barnabas cluster elect --unclean restarts it empty"
            );
        }
    }
}

impl std::fmt::Debug for ReplicaManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaManager")
            .field("node_id", &self.shared.node_id)
            .finish_non_exhaustive()
    }
}
