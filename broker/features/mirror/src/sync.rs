//! The task that one broker runs for each mirror. It syncs topics, committed offsets and ACLs, and completes promotions.
//!
//! The task stores nothing, so any broker can take it over. Two brokers may run it for a short time, which is safe
//! because the controller rejects a change that is based on an old state. The source cannot, so [`fence`] guards its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::SyncStatus;
use controller::MetadataImage;
use controller::command::MirrorTopicChange;
use controller::features::mirror::image::{Mirror, MirrorState};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::Uuid;
use tokio::time::{Instant, sleep, sleep_until};

use crate::checkpoint::Checkpoints;
use crate::context::{Context, LocalTopic, message};
use crate::fence::LateRequests;
use crate::offsets::{self, OffsetSync};
use crate::promotion::SourceEnds;
use crate::source::Source;
use crate::writes::WriteWatcher;
use crate::{acls, delete_retention, fence, topics};

/// The interval for committed offsets and end offsets.
const INTERVAL: Duration = Duration::from_secs(1);

/// The interval for end offsets during a promotion.
const DRAINING_INTERVAL: Duration = Duration::from_millis(200);

/// The shortest interval for topics and ACLs.
const METADATA_INTERVAL: Duration = Duration::from_secs(2);

/// Lengthens [`METADATA_INTERVAL`], because each round reads the configs of every topic.
const METADATA_INTERVAL_PER_TOPIC: Duration = Duration::from_millis(2);

/// Returns whether the cutover of all topics has begun. The source may then be gone, which is no error.
pub(crate) fn may_retire_source(image: &MetadataImage, mirror: &str) -> bool {
    let topics = || image.mirrors.topics_of(mirror);
    topics().all(|(_, topic)| !topic.state.is_copying())
        && topics().any(|(id, _)| has_cutover(image, id))
}

/// Returns false for a stopped topic that joined its mirror only through a cancelled failback.
pub(crate) fn has_cutover(image: &MetadataImage, topic_id: Uuid) -> bool {
    image.mirrors.partition((topic_id, 0)).is_some()
}

fn metadata_interval(image: &MetadataImage) -> Duration {
    let count = u32::try_from(image.mirrors.topics.len()).unwrap_or(u32::MAX);
    METADATA_INTERVAL + METADATA_INTERVAL_PER_TOPIC * count
}

/// The state of one mirror's task.
pub(crate) struct MirrorSync {
    context: Arc<Context>,
    name: Arc<str>,
    source_cluster_id: Arc<str>,
    offsets: tokio::sync::Mutex<OffsetSync>,
    status: Mutex<SyncStatus>,
    topics_synced: Mutex<Option<Instant>>,
    /// The message for each stopped topic whose source fence is partly reverted.
    broken_fences: Mutex<BTreeMap<String, String>>,
    late_requests: Mutex<LateRequests>,
    writes: WriteWatcher,
}

impl MirrorSync {
    pub(crate) fn new(context: Arc<Context>, mirror: &Mirror) -> Self {
        Self {
            status: Mutex::new(SyncStatus { broker: context.node.node_id.0, ..Default::default() }),
            context,
            name: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            offsets: Default::default(),
            topics_synced: Mutex::new(None),
            broken_fences: Mutex::default(),
            late_requests: Mutex::default(),
            writes: WriteWatcher::default(),
        }
    }

    /// Returns the mirror, unless it was deleted or now has another source.
    pub(crate) fn mirror<'a>(&self, image: &'a MetadataImage) -> Option<&'a Arc<Mirror>> {
        image.mirrors.get(&self.name).filter(|it| it.source_cluster_id == self.source_cluster_id)
    }

    pub(crate) fn status(&self) -> SyncStatus {
        let age = self.topics_synced.lock().map(|at| at.elapsed());
        let topics_age_ms = age.and_then(|age| u64::try_from(age.as_millis()).ok());
        let writes = self.writes.status();
        let mut status = SyncStatus { topics_age_ms, writes, ..self.status.lock().clone() };
        status.topic_errors.extend(self.broken_fences());
        status
    }

    /// Omits the findings about topics that have since changed their state or been unfenced.
    fn broken_fences(&self) -> BTreeMap<String, String> {
        let mut broken = self.broken_fences.lock().clone();
        if !broken.is_empty() {
            let image = self.context.node.image();
            let mut fenced = fence::with_fence(&LocalTopic::all(&image, &self.name), false);
            fenced.retain(|local| local.mirrored.state == MirrorState::Writable);
            let names: BTreeSet<&str> = fenced.iter().map(|local| local.name()).collect();
            broken.retain(|topic, _| names.contains(topic.as_str()));
        }
        broken
    }

    /// Runs until it is aborted, starting when the metadata entry `index` is published.
    pub(crate) async fn run(self: Arc<Self>, index: u64) {
        if self.context.node.controller.wait_for_applied(index).await.is_ok() {
            let writes = Box::pin(self.writes.run(&self.context, &self.name, self.open()));
            tokio::join!(
                self.sync_metadata(),
                self.watch_configs(),
                self.sync_offsets(),
                self.watch_source(),
                writes
            );
        }
    }

    /// Each loop has its own connections, because a broker handles the requests of a connection in order.
    fn open(&self) -> Source {
        self.context.sources.open(&self.name, Some(&*self.source_cluster_id))
    }

    async fn sync_metadata(&self) {
        let source = self.open();
        loop {
            let image = self.context.node.image();
            let mut error = None;
            if let Some(mirror) = self.mirror(&image).filter(|mirror| !mirror.is_paused) {
                error = match source.cluster().await {
                    Ok(cluster) => self.metadata_round(mirror, &cluster).await.err(),
                    Err(error) => Some(error.to_string()),
                };
            }
            self.set_error(error.filter(|_| !may_retire_source(&image, &self.name)));
            sleep(metadata_interval(&image)).await;
        }
    }

    /// It continues during a pause, because the source may then remove tombstones with a temporary config.
    async fn watch_configs(&self) {
        let source = self.open();
        loop {
            let image = self.context.node.image();
            let mut topics = LocalTopic::all(&image, &self.name);
            topics.retain(|local| local.mirrored.state.is_fetching());
            // `sync_metadata` reports the errors of the source.
            if !topics.is_empty()
                && let Ok(cluster) = source.cluster().await
                && let Err(error) =
                    delete_retention::observe(&self.context, &cluster, &topics).await
            {
                tracing::debug!(mirror = %self.name, "Failed to observe the source's configs: {error}");
            }
            sleep(metadata_interval(&image)).await;
        }
    }

    fn set_error(&self, error: Option<String>) {
        let mut status = self.status.lock();
        if let (None, Some(error)) = (&status.error, &error) {
            tracing::warn!(mirror = %self.name, "Failed to sync the topics of a mirror: {error}");
        }
        status.error = error;
    }

    async fn metadata_round(&self, mirror: &Mirror, source: &Cluster) -> Result<(), String> {
        let began = Instant::now();
        let is_active = || !may_retire_source(&self.context.node.image(), &self.name);
        let (mut acls, mut report) = (None, topics::Report::default());
        if mirror.syncs_acls && is_active() {
            acls = Some(acls::sync(&self.context, mirror, source).await);
        }
        self.status.lock().acls = acls;
        if is_active() {
            report = topics::sync(&self.context, mirror, source).await.map_err(message)?;
        }
        *self.topics_synced.lock() = Some(began);
        let mut status = self.status.lock();
        for (topic, reason) in &report.errors {
            if !status.topic_errors.contains_key(topic) {
                tracing::warn!(mirror = %self.name, %topic, "Failed to sync a topic: {reason}");
            }
        }
        for (config, reason) in &report.skipped_configs {
            if !status.skipped_configs.contains_key(config) {
                tracing::info!(mirror = %self.name, %config, "A topic config is not mirrored: {reason}");
            }
        }
        status.topic_errors = report.errors;
        status.skipped_configs = report.skipped_configs;
        Ok(())
    }

    async fn sync_offsets(&self) {
        let source = self.open();
        loop {
            let (image, next) = (self.context.node.image(), Instant::now() + INTERVAL);
            // `sync_metadata` reports connection errors.
            let is_read = if self.mirror(&image).is_some_and(|mirror| !mirror.is_paused)
                && let Ok(cluster) = source.cluster().await
            {
                let mut offsets = self.offsets.lock().await;
                let result = offsets.sync(&self.context, &self.name, &cluster, &[]).await;
                self.status.lock().offsets = offsets.status();
                result.is_ok()
            } else {
                offsets::mark_unknown(&mut self.status.lock().offsets);
                false
            };
            if !is_read && may_retire_source(&image, &self.name) {
                // The source may have been retired.
                let offsets = &mut self.status.lock().offsets;
                offsets.synced_at_ms = None;
                offsets.error = None;
            }
            sleep_until(next).await;
        }
    }

    async fn watch_source(&self) {
        let (source, mut ends) = (self.open(), SourceEnds::default());
        let mut checkpoints = Checkpoints::default();
        let mut fences_due = Instant::now();
        *self.late_requests.lock() = fence::inherited_requests(
            &LocalTopic::all(&self.context.node.image(), &self.name),
            Instant::now(),
        );
        loop {
            let (image, next) = (self.context.node.image(), Instant::now() + INTERVAL);
            let all = LocalTopic::all(&image, &self.name);
            let mut unfenced = self.status.lock().unfenced.clone();
            let unfence_error =
                fence::restore(&self.context, &source, &all, &self.late_requests, &mut unfenced)
                    .await
                    .err();
            self.status.lock().unfenced = unfenced;
            self.status.lock().unfence_error = unfence_error;
            let waiting_for =
                match self.watch_round(&source, &mut ends, &mut checkpoints, &image).await {
                    Ok(waiting_for) => waiting_for,
                    Err(reason) => {
                        let topics = self.draining(&image).into_iter();
                        topics.map(|local| (local.name().to_owned(), reason.clone())).collect()
                    }
                };
            self.status.lock().waiting_for = waiting_for;
            self.report_late_writes(&ends, &image);
            if Instant::now() >= fences_due && !self.is_draining() {
                self.review_fences(&source, &image, &all).await;
                fences_due = Instant::now() + metadata_interval(&image);
            }
            sleep(DRAINING_INTERVAL).await;
            while Instant::now() < next && !self.is_draining() {
                sleep(DRAINING_INTERVAL).await;
            }
        }
    }

    /// It must run in the loop that sets the fences, so that none is set after it was found missing.
    async fn review_fences(&self, source: &Source, image: &MetadataImage, all: &[LocalTopic<'_>]) {
        // A finding outlasts an outage of the source.
        let mut broken = self.broken_fences();
        if self.mirror(image).is_some_and(|mirror| !mirror.is_paused)
            && let Ok(cluster) = source.cluster().await
            && let Err(error) =
                fence::review(&self.context, &cluster, all, &self.late_requests, &mut broken).await
        {
            tracing::debug!(mirror = %self.name, "Failed to check the source fences: {error}");
        }
        *self.broken_fences.lock() = broken;
    }

    fn is_draining(&self) -> bool {
        let image = self.context.node.image();
        image.mirrors.topics_of(&self.name).any(|(_, topic)| topic.state == MirrorState::Draining)
    }

    fn draining<'a>(&'a self, image: &'a MetadataImage) -> Vec<LocalTopic<'a>> {
        let mut topics = LocalTopic::all(image, &self.name);
        topics.retain(|local| local.mirrored.state == MirrorState::Draining);
        topics
    }

    /// Observes the source, and completes each promotion if that is safe. Returns the unmet conditions of the others.
    async fn watch_round(
        &self,
        source: &Source,
        ends: &mut SourceEnds,
        checkpoints: &mut Checkpoints,
        image: &MetadataImage,
    ) -> Result<BTreeMap<String, String>, String> {
        let mirror = self.mirror(image).filter(|mirror| !mirror.is_paused);
        let mirror = mirror.ok_or("the mirror is paused; resume it")?;
        let cluster = source.cluster().await.map_err(|error| error.to_string())?;
        let (all, draining) = (LocalTopic::all(image, &self.name), self.draining(image));
        let now_ms = self.context.node.clock.wall_ms();
        ends.observe(&cluster, &all).await.map_err(message)?;
        checkpoints.advance(&self.context, &self.name, &all, ends, now_ms).await;
        let mut promotions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for local in draining {
            promotions.entry(local.mirrored.promotion.map(|it| it.id)).or_default().push(local);
        }
        let mut waiting_for = BTreeMap::new();
        for topics in promotions.values() {
            match self.promote(mirror, &cluster, ends, topics, &all).await {
                Ok(blockers) => waiting_for.extend(blockers),
                Err(reason) => {
                    waiting_for
                        .extend(topics.iter().map(|it| (it.name().to_owned(), reason.clone())));
                }
            }
        }
        Ok(waiting_for)
    }

    /// Completes one promotion, or returns the unmet conditions of its `topics`. `all` has every topic of the mirror.
    async fn promote(
        &self,
        mirror: &Mirror,
        source: &Cluster,
        ends: &mut SourceEnds,
        topics: &[LocalTopic<'_>],
        all: &[LocalTopic<'_>],
    ) -> Result<BTreeMap<String, String>, String> {
        for local in fence::with_fence(topics, false) {
            self.late_requests.lock().check(local.name(), Instant::now())?;
        }
        // An operator may have stopped the producers with the configs of a fence, which this task would revert.
        if let Some(local) =
            topics.iter().find(|it| self.status.lock().unfenced.contains(it.name()))
        {
            return Err(format!(
                "the source may still apply an unconfirmed request to set the previous fence of topic {}; the \
                 promotion continues within a minute",
                local.name()
            ));
        }
        let progress = self.context.progress(&self.name).await;
        let blockers = ends.blockers(topics, &progress);
        let mut due = topics.to_vec();
        if !blockers.is_empty() {
            due.retain(|local| local.mirrored.promotion.is_some_and(|it| !it.waits_for_idle));
        }
        fence::set(&self.context, source, &due, &self.late_requests).await?;
        if !blockers.is_empty() {
            return Ok(blockers);
        }
        let before: Vec<_> = topics.iter().map(|local| ends.offsets(local.topic.id)).collect();
        self.final_sync(mirror, source, topics).await?;
        fence::verify(source, topics).await?;
        // A producer may have written during the final sync, or a transaction may have committed offsets.
        ends.observe(source, all).await.map_err(message)?;
        let progress = self.context.progress(&self.name).await;
        let blockers = ends.blockers(topics, &progress);
        if blockers.is_empty() {
            if topics.iter().zip(before).any(|(it, before)| ends.offsets(it.topic.id) != before) {
                return Err("the source has received a write during the final sync".to_owned());
            }
            let changes = topics.iter().map(|it| it.change(MirrorTopicChange::Promote)).collect();
            self.context.submit_all(changes).await.map_err(message)?;
            tracing::info!(mirror = %self.name, topics = topics.len(), "Promoting mirror topics");
        }
        Ok(blockers)
    }

    async fn final_sync(
        &self,
        mirror: &Mirror,
        source: &Cluster,
        draining: &[LocalTopic<'_>],
    ) -> Result<(), String> {
        self.metadata_round(mirror, source).await?;
        let status = self.status();
        for local in draining {
            if let Some(reason) = status.topic_errors.get(local.name()) {
                return Err(format!("topic {} cannot be synced: {reason}", local.name()));
            }
        }
        if let Some(reason) = status.acls.and_then(|acls| acls.error) {
            return Err(format!("the ACLs cannot be synced: {reason}"));
        }
        let ids: Vec<Uuid> = draining.iter().map(|local| local.topic.id).collect();
        self.offsets.lock().await.sync(&self.context, &self.name, source, &ids).await
    }

    /// A finding outlasts an outage of the source.
    fn report_late_writes(&self, ends: &SourceEnds, image: &MetadataImage) {
        let mut status = self.status.lock();
        let previous = std::mem::take(&mut status.written_after_cutover);
        for local in LocalTopic::all(image, &self.name) {
            let (topic, known) = (local.name(), previous.get(local.name()).copied());
            if local.mirrored.state == MirrorState::Writable
                && has_cutover(image, local.topic.id)
                && let Some(offsets @ 1..) = ends.after_cutover(image, local.topic.id).or(known)
            {
                if known.is_none() {
                    tracing::warn!(
                        mirror = %self.name, topic, offsets,
                        "The source has records after the cutover point, which this cluster lacks. Move the \
                         remaining producers, and run `barnabas mirror repair`"
                    );
                }
                status.written_after_cutover.insert(topic.to_owned(), offsets);
            }
        }
    }

    pub(crate) fn collect(&self, out: &mut Exposition) {
        let broken_fences = self.broken_fences().len();
        let (image, status) = (self.context.node.image(), self.status.lock());
        let mut offsets = status.offsets.clone();
        if offsets.error.is_some() && may_retire_source(&image, &self.name) {
            // Stopping the source broker by broker must not raise an alert.
            (offsets.error, offsets.synced_at_ms) = (None, None);
        }
        let label = ("mirror", &*self.name);
        for state in [
            "mirroring",
            "draining",
            "stopping",
            "stopped",
            "failed",
            "fenced",
            "truncating",
            "repairing",
            "returning",
            "returned",
        ] {
            let topics = image.mirrors.topics_of(&self.name);
            let count = topics.filter(|(_, topic)| topic.state.name() == state).count();
            let help = "Topics of the mirror in each state.";
            out.gauge("barnabas_mirror_topics", help, &[label, ("state", state)], count as f64);
        }
        let acl_error = status.acls.as_ref().and_then(|acls| acls.error.as_ref());
        let unfence_error = status.unfence_error.as_ref();
        let errors = [status.error.as_ref(), offsets.error.as_ref(), acl_error, unfence_error];
        let errors = errors.iter().flatten().count() + status.topic_errors.len() + broken_fences;
        let help = "Errors in the last sync of topics, committed offsets, ACLs and source fences.";
        out.gauge("barnabas_mirror_sync_errors", help, &[label], errors as f64);
        // `sum` returns -0.0 for no values.
        let late = status.written_after_cutover.values().fold(0.0, |sum, it| sum + *it as f64);
        let help = "Offsets that the source has beyond the cutover points of stopped topics.";
        out.gauge("barnabas_mirror_offsets_after_cutover", help, &[label], late);
        offsets::collect(&self.name, &offsets, self.context.node.clock.wall_ms(), out);
    }
}
