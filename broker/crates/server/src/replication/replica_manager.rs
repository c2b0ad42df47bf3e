//! All replicas of this broker.
//!
//! The map follows the metadata: the metadata publisher hands every delta to
//! [`ReplicaManager::apply`] before it answers the command that caused it, so that a topic can be
//! used as soon as its creation is answered. Readers take a snapshot without a lock.

mod moved;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use controller::command::ReplicaDirectory;
use controller::image::topics::{
    LEADER_RECOVERING, LOST_DIRECTORY, PartitionRegistration, TopicImage, UNASSIGNED_DIRECTORY,
};
use controller::{MetadataDelta, MetadataImage};
use imbl::HashMap;
use protocol_codec::Uuid;
use storage::{CreateLogError, Log, LogConfig, LogManager, Placement, TopicPartition, attempt};
use tokio::sync::Notify;

use super::changes::Images;
use super::directory_assignments::DirectoryAssignments;
use super::fetcher::ReplicaFetchers;
use super::handover::Handover;
use super::isr_changes::IsrChanges;
use super::leader::IsrChanged;
use super::log_reports::LogReporter;
use super::partition::{IsrCounters, Partition, Shared};
use super::throttle::Throttles;
use super::waiters::Waiters;
use crate::metrics::TopicCounters;

/// Brokers hear of a change within this time, at different moments.
const UNSETTLED_MS: i64 = 2_000;

/// How long followers may wait meanwhile.
const UNSETTLED_WAIT: Duration = Duration::from_millis(20);

/// How often leaders look whether a follower lags.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Gives the settings of a topic's logs.
pub type TopicLogConfig<'a> = dyn Fn(&MetadataImage, &str) -> LogConfig + 'a;

/// The replicas of one broker.
pub struct ReplicaManager {
    shared: Arc<Shared>,
    logs: Arc<LogManager>,
    /// A log directory was missing or new at the start.
    may_miss_logs: bool,
    assignments: DirectoryAssignments,
    log_reporter: LogReporter,
    topics: ArcSwap<Topics>,
    /// Rises when any partition here is created, deleted or gets another log.
    generation: AtomicU64,
    fetchers: ReplicaFetchers,
    throttles: Throttles,
    /// Followers that wait for records: they are answered when there may be new partitions to fetch.
    followers: Waiters,
    /// When that was last so, by the monotonic clock.
    changed_ms: AtomicI64,
    handover: Handover,
}

/// A snapshot of all topics with replicas here.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    by_name: HashMap<Arc<str>, Arc<TopicReplicas>>,
    by_id: HashMap<Uuid, Arc<TopicReplicas>>,
}

/// The replicas of one topic, by partition number.
#[derive(Clone, Debug)]
pub struct TopicReplicas {
    pub name: Arc<str>,
    pub id: Uuid,
    /// They go with the topic.
    pub counters: Arc<TopicCounters>,
    partitions: Vec<Option<Arc<Partition>>>,
}

/// Where the log of a partition is looked for.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The partition was there before this start.
    is_start: bool,
    /// Where it belongs if the metadata does not know.
    unassigned: Placement,
    /// The directory that the previous image assigned to the replica.
    previous: Option<Uuid>,
}

/// Partitions whose directory is not here, by its id.
type Missing = BTreeMap<Uuid, Vec<TopicPartition>>;

/// What has become of this broker's partitions with a delta.
#[derive(Debug, Default)]
struct Changes {
    missing: Missing,
    here: Vec<Arc<Partition>>,
    isr: Vec<(Arc<Partition>, IsrChanged)>,
    /// Their replicas here were moved to other brokers.
    left: Vec<Arc<Partition>>,
}

/// What is known of a partition that was asked for.
#[derive(Debug)]
pub enum Lookup<'a> {
    Here(&'a Arc<Partition>),
    /// The topic exists, but this partition has no replica here or does not exist.
    NotHere,
    UnknownTopic,
}

impl Topics {
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicReplicas>> {
        self.by_name.get(name)
    }

    pub fn by_id(&self, id: &Uuid) -> Option<&Arc<TopicReplicas>> {
        self.by_id.get(id)
    }

    /// A partition by the name of its topic.
    pub fn partition(&self, topic: &str, partition: i32) -> Lookup<'_> {
        match self.by_name(topic) {
            None => Lookup::UnknownTopic,
            Some(topic) => topic.partition(partition).map_or(Lookup::NotHere, Lookup::Here),
        }
    }

    /// Whether a partition has its replica here in a log directory that is offline or missing.
    pub fn is_offline(&self, topic: &Uuid, partition: i32) -> bool {
        let found = self.by_id(topic).and_then(|topic| topic.partition(partition));
        found.is_some_and(|partition| partition.is_offline())
    }

    /// All topics, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicReplicas>> {
        self.by_name.values()
    }

    /// All partitions, in no particular order.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_name.values().flat_map(|topic| topic.partitions.iter().flatten())
    }

    fn insert(&mut self, topic: TopicReplicas) {
        let topic = Arc::new(topic);
        self.by_name.insert(topic.name.clone(), topic.clone());
        self.by_id.insert(topic.id, topic);
    }

    fn remove(&mut self, id: &Uuid) -> Option<Arc<TopicReplicas>> {
        let topic = self.by_id.remove(id)?;
        // A topic created again under the same name has another id and stays.
        if self.by_name.get(&topic.name).is_some_and(|named| named.id == *id) {
            self.by_name.remove(&topic.name);
        }
        Some(topic)
    }
}

impl TopicReplicas {
    fn new(name: Arc<str>, id: Uuid) -> Self {
        Self { name, id, counters: Arc::default(), partitions: Vec::new() }
    }

    pub fn partition(&self, partition: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(partition).ok()?)?.as_ref()
    }

    /// Takes a partition out that has no replica here any more. Who waits for it is answered.
    fn take_left(&mut self, index: usize, now: &PartitionRegistration) -> Option<Arc<Partition>> {
        let partition = self.partitions.get_mut(index)?.take()?;
        let _isr_is_not_ours = partition.update(now);
        partition.wake_waiters();
        Some(partition)
    }
}

impl ReplicaManager {
    /// `may_miss_logs`: a partition that was there before this start and has no log now may have
    /// lain in a directory that is missing.
    pub fn new(shared: Shared, logs: Arc<LogManager>, may_miss_logs: bool) -> Self {
        Self {
            shared: Arc::new(shared),
            logs,
            may_miss_logs,
            assignments: DirectoryAssignments::default(),
            log_reporter: LogReporter::default(),
            topics: ArcSwap::default(),
            generation: AtomicU64::new(0),
            fetchers: ReplicaFetchers::default(),
            throttles: Throttles::default(),
            followers: Waiters::default(),
            changed_ms: AtomicI64::new(i64::MIN / 2),
            handover: Handover::default(),
        }
    }

    /// The logs behind the partitions.
    pub fn logs(&self) -> &Arc<LogManager> {
        &self.logs
    }

    /// What the controller has to be told of the directories.
    pub fn assignments(&self) -> &DirectoryAssignments {
        &self.assignments
    }

    /// Returns the reporter of leaderless partitions.
    pub fn log_reporter(&self) -> &LogReporter {
        &self.log_reporter
    }

    /// What leaders of this broker ask the controller for.
    pub fn isr_changes(&self) -> &IsrChanges {
        &self.shared.isr_changes
    }

    /// Whether others are taking over what this broker leads.
    pub fn handover(&self) -> &Handover {
        &self.handover
    }

    /// How often ISRs have changed.
    pub fn isr_counters(&self) -> &IsrCounters {
        &self.shared.isr_counters
    }

    /// What this broker follows.
    pub fn fetchers(&self) -> &ReplicaFetchers {
        &self.fetchers
    }

    /// How fast replicas that are not in sync are served, and fetch.
    pub fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// Takes over `num.replica.fetchers`.
    pub fn set_fetchers(&self, count: u64) {
        self.fetchers.set_lanes(count);
        self.topics().partitions().for_each(|partition| self.follow(partition));
    }

    /// Whether the partition is still one of this broker's.
    pub fn has(&self, partition: &Arc<Partition>) -> bool {
        let topics = self.topics();
        let topic = topics.by_id(&partition.topic_id());
        let known = topic.and_then(|t| t.partition(partition.topic_partition().partition));
        known.is_some_and(|known| Arc::ptr_eq(known, partition))
    }

    /// Has a follower's fetch woken when partitions change, and says how long it may wait: while
    /// others may hear of the same change, only for a moment, so that new partitions are not kept
    /// waiting by a fetch that does not name them.
    pub fn register_follower(&self, waiter: &Arc<Notify>, max_wait: Duration) -> Duration {
        self.followers.register(waiter);
        let since_ms = self.shared.clock.monotonic_ms() - self.changed_ms.load(Ordering::Acquire);
        if since_ms < UNSETTLED_MS { max_wait.min(UNSETTLED_WAIT) } else { max_wait }
    }

    /// Looks after the followers of all partitions that are led here, until the process ends.
    pub async fn watch_followers(&self) {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let topics = self.topics.load_full();
            for partition in topics.partitions().filter(|one| one.has_followers()) {
                let what = format_args!("checking the ISR of {}", partition.topic_partition());
                attempt(what, || partition.look_at_followers());
            }
        }
    }

    /// A snapshot of all topics. Keep it for one request at most.
    pub fn topics(&self) -> Guard<Arc<Topics>> {
        self.topics.load()
    }

    /// Changes whenever a partition that was looked up before may be another one now.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// One partition of this broker, by name.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<Arc<Partition>> {
        match self.topics().partition(topic, partition) {
            Lookup::Here(partition) => Some(partition.clone()),
            Lookup::NotHere | Lookup::UnknownTopic => None,
        }
    }

    /// Makes this broker's replicas what the image says. Runs on the metadata publisher's thread.
    pub fn apply(
        &self,
        delta: &MetadataDelta,
        image: &MetadataImage,
        log_config: &TopicLogConfig<'_>,
        now_ms: i64,
    ) {
        // Only what the metadata knew before this start can have been lost.
        let is_start = delta.previous.last_applied.index == 0;
        if is_start {
            attempt("deleting the logs of deleted topics", || {
                self.delete_logs_of_deleted_topics(image, now_ms);
            });
        }
        if delta.topics_deleted.is_empty() && delta.partitions_changed.is_empty() {
            return;
        }
        let mut topics = Topics::clone(&self.topics.load());
        let mut gone = Vec::new();
        for id in delta.topics_deleted.keys() {
            gone.extend(topics.remove(id));
        }
        // Deleted before anything is created: the names may be the same.
        for topic in &gone {
            let what = format_args!("the deletion of {}", topic.name);
            attempt(what, || {
                topic.partitions.iter().flatten().for_each(|one| {
                    self.delete_log(one.topic_partition(), now_ms);
                });
            });
        }
        let unassigned = self.unassigned_placement(is_start, image);
        let mut changes = Changes::default();
        for (id, partitions) in &delta.partitions_changed {
            let Some(topic) = image.topics.by_id(id) else { continue };
            let mut replicas = topics.by_id(id).map_or_else(
                || TopicReplicas::new(topic.name.clone(), *id),
                |replicas| TopicReplicas::clone(replicas),
            );
            let config = log_config(image, &topic.name);
            for number in partitions {
                let before = delta.previous.topics.by_id(id).and_then(|old| old.partition(*number));
                let previous = before.and_then(|old| old.directory(self.shared.node_id));
                let place = Place { is_start, unassigned, previous };
                attempt(format_args!("updating replica {}-{number}", topic.name), || {
                    self.update(&mut replicas, topic, *number, &config, place, &mut changes);
                });
            }
            topics.insert(replicas);
        }
        report_missing(&changes.missing);
        self.topics.store(Arc::new(topics));
        // Only now: a fetcher forgets what it does not find here.
        changes.here.iter().for_each(|partition| self.follow(partition));
        self.log_reporter.note_changed(&changes.here);
        let images = Images { before: &delta.previous, now: image };
        let unclean = images.say(self.shared.node_id, &changes.here, &changes.isr);
        self.shared.isr_counters.unclean_elections.fetch_add(unclean, Ordering::Relaxed);
        for partition in &changes.left {
            let what = format_args!("removing replica {}", partition.topic_partition());
            attempt(what, || self.leave(partition, now_ms));
        }
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.changed_ms.store(self.shared.clock.monotonic_ms(), Ordering::Release);
        self.followers.wake_all();
        // Fetches that wait on a deleted partition answer at once.
        for partition in gone.iter().flat_map(|topic| topic.partitions.iter().flatten()) {
            partition.wake_waiters();
        }
    }

    /// Gives the logs of a topic new settings.
    pub fn update_config(&self, topic: &str, config: &LogConfig) {
        let topics = self.topics();
        let Some(topic) = topics.by_name(topic) else { return };
        for partition in topic.partitions.iter().flatten() {
            partition.update_config(config.clone());
        }
    }

    fn update(
        &self,
        replicas: &mut TopicReplicas,
        topic: &TopicImage,
        number: i32,
        config: &LogConfig,
        place: Place,
        changes: &mut Changes,
    ) {
        let (Some(registration), Ok(index)) = (topic.partition(number), usize::try_from(number))
        else {
            return;
        };
        if !registration.has_replica(self.shared.node_id) {
            changes.left.extend(replicas.take_left(index, registration));
            return;
        }
        if replicas.partitions.len() <= index {
            replicas.partitions.resize(index + 1, None);
        }
        let Some(slot) = replicas.partitions.get_mut(index) else { return };
        let assigned = registration.directory(self.shared.node_id).unwrap_or(UNASSIGNED_DIRECTORY);
        let is_refilled = self.is_refilled(registration, assigned);
        // Unclean recovery has elected this replica although its log directory is gone.
        let restarts_empty = assigned == UNASSIGNED_DIRECTORY
            && registration.leader == self.shared.node_id
            && registration.leader_recovery_state == LEADER_RECOVERING;
        let is_moved = self.is_moved_to_online_directory(place, assigned);
        if let Some(partition) = slot
            && (partition.log().is_some() || !(is_refilled || restarts_empty || is_moved))
        {
            self.assignments.correct(&self.logs, partition, assigned);
            let isr_changed = partition.update(registration);
            changes.isr.extend(isr_changed.map(|changed| (partition.clone(), changed)));
            changes.here.push(partition.clone());
            return;
        }
        let topic_partition = TopicPartition::new(topic.name.clone(), number);
        let placement = if is_refilled {
            Placement::Any
        } else if assigned == UNASSIGNED_DIRECTORY {
            place.unassigned
        } else {
            Placement::In(assigned)
        };
        let not_lost = if (place.is_start || is_moved) && !is_refilled {
            self.logs.check_not_lost(&topic_partition, placement)
        } else {
            Ok(())
        };
        let opened =
            not_lost.and_then(|()| self.open_log(&topic_partition, topic.id, placement, config));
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
        if let Some(directory) = found.filter(|directory| *directory != assigned) {
            self.assignments.push(ReplicaDirectory {
                topic_id: topic.id,
                partition_id: number,
                directory,
            });
        }
        let partition = Partition::new(
            topic_partition,
            topic.id,
            self.shared.clone(),
            opened.ok(),
            registration,
            replicas.counters.clone(),
        );
        changes.here.push(partition.clone());
        *slot = Some(partition);
    }

    /// Has the partition fetched from its leader, if that is another broker.
    fn follow(&self, partition: &Arc<Partition>) {
        let leader = partition.leadership().leader;
        if leader >= 0 && leader != self.shared.node_id && partition.log().is_some() {
            self.fetchers.follow(leader, partition);
        }
    }

    /// Lets go of a replica that was moved to other brokers.
    fn leave(&self, partition: &Arc<Partition>, now_ms: i64) {
        // Its fetcher finds that it is gone.
        self.follow(partition);
        // Until this broker has registered, the metadata may tell of the past, and the replica may have
        // come back since: its log is kept.
        if self.shared.epoch.get() >= 0 {
            self.delete_log(partition.topic_partition(), now_ms);
        }
    }

    /// Whether a replica whose directory is gone is begun anew in another. Others are in sync and have
    /// what it had, and it counts for nothing until it has that again. One whose directory has failed
    /// waits for it, as in Kafka.
    fn is_refilled(&self, registration: &PartitionRegistration, assigned: Uuid) -> bool {
        !registration.isr.is_empty()
            && !registration.isr.contains(&self.shared.node_id)
            && self.logs.all_online()
            && !self.logs.online_directory_ids().contains(&assigned)
    }

    /// Returns whether the metadata has just assigned a replica to another, online directory. A request of
    /// the previous process can do that after this process has marked the replica offline.
    fn is_moved_to_online_directory(&self, place: Place, assigned: Uuid) -> bool {
        place.previous.is_some_and(|previous| previous != assigned)
            && self.logs.online_directory_ids().contains(&assigned)
    }

    /// Where a partition belongs of which the metadata does not know the directory. A new one may
    /// lie anywhere. One of before this start has its log, or never got a record, or lay in a
    /// directory that is missing now: if one is missing it is not begun anew.
    fn unassigned_placement(&self, is_start: bool, image: &MetadataImage) -> Placement {
        let online = self.logs.online_directory_ids();
        let any_missing = self.may_miss_logs
            || image
                .brokers
                .get(self.shared.node_id)
                .is_some_and(|before| before.log_dirs.iter().any(|dir| !online.contains(dir)));
        if is_start && any_missing { Placement::In(LOST_DIRECTORY) } else { Placement::Any }
    }

    fn open_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
        config: &LogConfig,
    ) -> Result<Arc<Log>, CreateLogError> {
        let create =
            || self.logs.get_or_create_unless_hung(partition, topic_id, config.clone(), placement);
        let created = match create() {
            Err(CreateLogError::InconsistentTopicId { found, .. }) => {
                // The metadata records no deletion of the old topic, so its records are kept.
                match self.logs.set_aside(partition) {
                    Ok(path) => tracing::warn!(
                        %partition, %found, kept = ?path,
                        "The folder belonged to an unknown topic of the same name and was set aside"
                    ),
                    Err(error) => {
                        tracing::error!(%partition, %error, "Failed to set the folder aside")
                    }
                }
                create()
            }
            other => other,
        };
        if let Ok(log) = &created {
            log.update_config(config.clone());
        }
        created
    }

    fn delete_log(&self, partition: &TopicPartition, now_ms: i64) {
        self.logs.delete_unless_hung(partition, now_ms);
    }
}

/// One line for each missing directory, however many partitions lie in it.
fn report_missing(missing: &Missing) {
    for (directory, partitions) in missing {
        let (count, first) = (partitions.len(), partitions.first());
        let example = first.map(ToString::to_string).unwrap_or_default();
        if *directory == LOST_DIRECTORY {
            tracing::error!(
                partitions = count,
                example,
                "Partitions without a log are offline: a log directory is missing or new, and \
                 their records may be in the previous directory"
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
