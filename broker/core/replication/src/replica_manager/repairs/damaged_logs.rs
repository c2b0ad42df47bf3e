//! Reopens the logs that were too damaged to open at startup, or were in two log directories. See
//! docs/internals/storage.md#repair.
//!
//! Invariant: except in an unclean election, a log loses durable records only while another broker leads its partition,
//! and while metadata that includes the registration of this process shows the replica outside the ISR and the ELR.
//! Without a log, the replica does not fetch, so it cannot rejoin either of them in the meantime.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use controller::MetadataImage;
use controller::image::topics::TopicImage;
use node_common::blocking;
use protocol_codec::Uuid;
use storage::{
    AllowedLoss, CreateLogError, Log, LogConfig, Placement, Reopening, TopicPartition, catch_panic,
};

use crate::node::NodeContext;
use crate::repair::{PatchStep, RepairKind, UnopenedLog};
use crate::replica_manager::{
    LocalChanges, LocalTopics, PlacementContext, ReplicaManager, TopicReplicas, remote,
};
use crate::write_mode::WriteMode;

/// The next attempt to open a damaged log.
#[derive(Clone, Copy, Debug)]
enum Attempt {
    /// Repeats [`ReplicaManager::open_damaged_log`], which its disk has postponed.
    Repeat,
    Repair(AllowedLoss),
}

impl ReplicaManager {
    /// Repeats `open` if a damaged log can be opened without losing anything, or if `accepts_loss` is set after an
    /// unclean election. Otherwise the log awaits its repair.
    pub(in crate::replica_manager) fn open_damaged_log(
        &self,
        partition: &TopicPartition,
        topic: &TopicImage,
        config: &Arc<LogConfig>,
        accepts_loss: bool,
        open: impl FnOnce() -> Result<Arc<Log>, CreateLogError>,
    ) -> Option<Arc<Log>> {
        if !self.logs.is_damaged(partition) && !self.logs.has_duplicates(partition) {
            return None;
        }
        let is_replicated = topic.partition(partition.partition)?.replicas.len() > 1;
        let is_last_copy = accepts_loss || !is_replicated;
        let reopen = |loss| {
            let request = self.reopening(partition, topic.id, config, loss);
            self.logs.reopen_damaged(Reopening { is_last_copy, ..request })
        };
        let was_postponed = self.logs.postpones_reopening(partition);
        if accepts_loss && reopen(AllowedLoss::Tail)
            || reopen(AllowedLoss::UncopiedEnd)
            || is_replicated && reopen(AllowedLoss::Nothing)
        {
            return open().ok();
        }
        let step = if is_replicated {
            PatchStep::Searching { is_patched: false }
        } else {
            PatchStep::Exhausted(None)
        };
        let may_be_intact = self.logs.may_be_intact(partition);
        let is_postponed =
            was_postponed || may_be_intact || self.logs.postpones_reopening(partition);
        if accepts_loss && is_postponed {
            tracing::warn!(
                %partition,
                "The unclean election has no effect, because the disk of the damaged log is full or hung. Repeat it \
                 once the disk accepts writes, unless the topic has unclean.leader.election.enable=true"
            );
        }
        let new = UnopenedLog { config: config.clone(), step, is_postponed };
        let repairs = &self.shared.repairs;
        // A recovery that has failed again, as for lack of file descriptors, must not be repeated at once.
        let is_repeated = may_be_intact && repairs.unopened.lock().contains_key(partition);
        repairs.unopened.lock().entry(partition.clone()).or_insert(new).is_postponed = is_postponed;
        if !is_repeated {
            repairs.wake.notify_one();
        }
        None
    }

    pub(super) fn reopening(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: &Arc<LogConfig>,
        allowed_loss: AllowedLoss,
    ) -> Reopening {
        let now_ms = self.shared.clock.read().earliest_ms;
        Reopening {
            partition: partition.clone(),
            topic_id,
            config: config.clone(),
            allowed_loss,
            is_last_copy: false,
            is_patched: false,
            now_ms,
        }
    }

    /// Reopens the damaged logs that have been patched, have waited for their disk, or may lose their tail now. Returns
    /// whether any remain.
    pub(super) fn reopen_damaged_logs(&self, node: &NodeContext) -> bool {
        let unopened = &self.shared.repairs.unopened;
        let partitions: Vec<TopicPartition> = unopened.lock().keys().cloned().collect();
        for partition in partitions.iter().take_while(|_| !node.is_draining()) {
            if self.is_gone(partition) {
                unopened.lock().remove(partition);
            } else if self.next_attempt(&node.image(), partition).is_some() {
                blocking::allow(|| {
                    let _roles = node.connectivity.lock_roles();
                    let activity = format_args!("reopening the log of {partition}");
                    catch_panic(activity, || self.reopen(&node.image(), partition));
                });
            }
        }
        !unopened.lock().is_empty()
    }

    /// Returns whether a damaged replica was deleted or reassigned, or has been replaced with one that has a log.
    fn is_gone(&self, name: &TopicPartition) -> bool {
        let replica = self.partition(&name.topic, name.partition);
        !self.logs.is_damaged(name) && replica.is_none_or(|replica| replica.log().is_some())
    }

    /// Returns how a damaged log may be reopened now, or `None` if it has to wait.
    fn next_attempt(&self, image: &MetadataImage, name: &TopicPartition) -> Option<Attempt> {
        if self.logs.postpones_reopening(name) {
            return None;
        }
        let id = self.shared.node_id;
        image.brokers.get(id).filter(|own| own.epoch == self.shared.epoch.get())?;
        let registration = image.topics.by_name(&name.topic)?.partition(name.partition)?;
        // A leader without a log resigns.
        (registration.has_replica(id) && registration.leader != Some(id)).then_some(())?;
        let is_expendable = registration.leader.is_some() && !registration.is_in_isr_or_elr(id);
        let unopened = self.shared.repairs.unopened.lock();
        let log = unopened.get(name)?;
        match log.step {
            PatchStep::Patched => Some(Attempt::Repair(AllowedLoss::Nothing)),
            _ if log.is_postponed => Some(Attempt::Repeat),
            PatchStep::Exhausted(_) => is_expendable.then_some(Attempt::Repair(AllowedLoss::Tail)),
            PatchStep::Searching { .. } | PatchStep::Fetching(_) => None,
        }
    }

    /// Opens a damaged log, and replaces its offline replica with a follower. The caller holds the lock of the roles.
    fn reopen(&self, image: &MetadataImage, name: &TopicPartition) -> Option<()> {
        // An image is published only after the replicas have applied it.
        let is_current = image.last_applied.index >= self.applied_index.load(Ordering::Acquire);
        let topic = image.topics.by_name(&name.topic).filter(|_| is_current)?;
        let mut topics = LocalTopics::clone(&self.topics.load());
        let mut replicas = TopicReplicas::clone(topics.by_id(&topic.id)?);
        let offline = replicas.partitions.get_mut(usize::try_from(name.partition).ok()?)?.take()?;
        let config = Arc::clone(&self.shared.repairs.unopened.lock().get(name)?.config);
        let attempt = self.next_attempt(image, name).filter(|_| offline.log().is_none())?;
        match attempt {
            Attempt::Repeat => {
                self.shared.repairs.unopened.lock().get_mut(name)?.is_postponed = false;
            }
            Attempt::Repair(loss) => self.repair(self.reopening(name, topic.id, &config, loss))?,
        }
        let id = (topic.id, name.partition);
        let context = PlacementContext {
            image,
            is_startup: false,
            unassigned: Placement::Any,
            previous: None,
            remote: remote::remote_range(image, id),
            mode: WriteMode::of(image, id),
        };
        let mut changes = LocalChanges::default();
        self.update(&mut replicas, topic, name.partition, &config, context, &mut changes);
        topics.insert(replicas);
        self.topics.store(Arc::new(topics));
        self.generation.fetch_add(1, Ordering::AcqRel);
        offline.wake_waiters();
        let partition = changes.updated.first()?;
        let end = partition.log()?.log_end_offset();
        match attempt {
            Attempt::Repeat => {
                self.shared.repairs.unopened.lock().remove(name);
                tracing::info!(partition = %name, "Opened a log that has waited for its disk");
            }
            Attempt::Repair(AllowedLoss::Nothing) => {
                self.shared.repairs.record(RepairKind::Segment);
                tracing::warn!(partition = %name, "Repaired a damaged log");
            }
            Attempt::Repair(_) => {
                self.shared.repairs.record(RepairKind::Log);
                tracing::warn!(
                    partition = %name,
                    "Repairing a damaged log: the records from offset {end} on are copied from the leader"
                );
            }
        }
        self.follow(partition);
        Some(())
    }

    /// Makes the log manager accept a damaged log. Returns `None` if that has failed.
    fn repair(&self, request: Reopening) -> Option<()> {
        let name = &request.partition.clone();
        let is_patched = request.allowed_loss == AllowedLoss::Nothing;
        let is_open = if self.logs.has_duplicates(name) {
            self.logs.mark_stray(name).is_ok() && !self.logs.has_duplicates(name)
        } else {
            // A job that a hung disk has delayed may have reopened the log already.
            self.logs.reopen_damaged(Reopening { is_patched, ..request })
                || !self.logs.is_damaged(name)
        };
        if is_open {
            self.shared.repairs.unopened.lock().remove(name);
        } else if is_patched && !self.logs.postpones_reopening(name) {
            self.shared.repairs.set_step(name, PatchStep::Exhausted(None));
        }
        is_open.then_some(())
    }
}
