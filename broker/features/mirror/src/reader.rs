//! Reads a mirror's source into a [`Snapshot`], and copies its topics, committed offsets and ACLs on the way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::Query;
use broker_client::json_api::mirror::snapshot::{Answer, FenceView, Snapshot, SourceTopic};
use broker_client::json_api::mirror::status::SyncStatus;
use controller::features::mirror::image::{FenceState, Mirror, MirrorState};
use protocol_codec::Uuid;
use tokio::time::Instant;

use crate::context::{Context, message};
use crate::local::{LocalTopic, may_retire_source};
use crate::offsets::{OffsetSync, Scope};
use crate::selection::Matcher;
use crate::source::Source;
use crate::topics::SourceTopics;
use crate::writes::History;
use crate::{acls, delete_retention, ends, fence, producers, topics};

/// The interval for committed offsets and end offsets.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// The shortest interval for topics, ACLs and the fences of promoted topics.
const METADATA_INTERVAL: Duration = Duration::from_secs(2);

/// Lengthens [`METADATA_INTERVAL`], because each sync reads the configs of every topic.
const METADATA_INTERVAL_PER_TOPIC: Duration = Duration::from_millis(2);

/// The producers are read again after this multiple of the time that reading them took, which bounds the load on the source.
const PRODUCERS_INTERVAL_FACTOR: u32 = 10;
const PRODUCERS_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The connected source, or the reason why it is not read.
pub(crate) type Connection = Result<Cluster, String>;

/// The state that the reads of one mirror keep. Nothing is stored, so another broker begins a new observation.
pub(crate) struct Reader {
    context: Arc<Context>,
    source: Source,
    /// The offsets have their own connections, because a broker handles the requests of a connection in order.
    offsets_source: Source,
    sync: SyncStatus,
    offsets: OffsetSync,
    topics: Topics,
    metadata_due: Instant,
    offsets_due: Instant,
}

/// The observations of the mirror topics.
struct Topics {
    /// By local topic ID.
    watched: BTreeMap<Uuid, Watched>,
    producers_due: Instant,
}

#[derive(Default)]
struct Watched {
    history: History,
    /// The view, and the time of the first read of its version.
    fence: Option<(FenceView, i64)>,
    /// The error, and the state epoch to which it belongs.
    step_error: Option<(u64, String)>,
}

async fn connect(source: &Source) -> Connection {
    source.cluster().await.map_err(|error| error.to_string())
}

fn unless_paused<T>(mirror: &Mirror, source: Result<T, String>) -> Result<T, String> {
    if mirror.is_paused { Err("the mirror is paused".to_owned()) } else { source }
}

impl Reader {
    pub(crate) fn new(context: Arc<Context>, mirror: &Mirror) -> Self {
        let open = || context.sources.open(&mirror.name, Some(&*mirror.source_cluster_id));
        let now = Instant::now();
        Self {
            source: open(),
            offsets_source: open(),
            sync: SyncStatus { broker: context.node.node_id.0, ..Default::default() },
            offsets: OffsetSync::default(),
            topics: Topics { watched: BTreeMap::new(), producers_due: now },
            metadata_due: now,
            offsets_due: now,
            context,
        }
    }

    pub(crate) async fn connect(&self) -> Connection {
        connect(&self.source).await
    }

    /// Reads the parts of the source that are due, or that the `queries` need.
    pub(crate) async fn read(&mut self, mirror: &Mirror, queries: &[&Query]) {
        let began = Instant::now();
        let source = self.connect().await;
        let has_query = queries.iter().any(|query| !matches!(query, Query::Group(_)));
        let reads_all = has_query || began >= self.metadata_due;
        if reads_all {
            self.sync_metadata(mirror, &source, queries.contains(&&Query::NewTopics)).await;
        }
        if has_query {
            self.topics.producers_due = began;
        }
        let offsets = async {
            if !queries.is_empty() || began >= self.offsets_due {
                self.offsets_due = began + INTERVAL;
                let source = unless_paused(mirror, connect(&self.offsets_source).await);
                self.offsets.sync(&self.context, mirror, source.ok()).await;
            }
        };
        tokio::join!(offsets, self.topics.read(&self.context, mirror, &source, reads_all));
    }

    /// Performs the final sync of the draining topics `ids`, and reads the source again afterwards.
    pub(crate) async fn final_sync(
        &mut self,
        mirror: &Mirror,
        source: &Cluster,
        ids: &[Uuid],
    ) -> Answer {
        let connection = Ok(source.clone());
        self.sync_metadata(mirror, &connection, false).await;
        let answer = self.offsets.check(&self.context, mirror, source, Scope::Promotion(ids)).await;
        self.topics.read(&self.context, mirror, &connection, false).await;
        answer
    }

    /// Reads the parts of the source that only `query` needs.
    pub(crate) async fn answer(&mut self, mirror: &Mirror, query: &Query) -> Answer {
        let source = match self.connect().await {
            Ok(source) => source,
            Err(error) => return Answer { error: Some(error), ..Answer::default() },
        };
        let context = &*self.context;
        match query {
            Query::Group(group) => {
                self.offsets.check(context, mirror, &source, Scope::Group(group)).await
            }
            Query::Promotion { topics, no_fence } if !mirror.is_paused => {
                let Ok(matcher) = Matcher::of(topics) else { return Answer::default() };
                let image = context.node.image();
                let mut topics = LocalTopic::fetching(&image, &mirror.name);
                topics.retain(|local| matcher.matches(local.name()));
                let ids: Vec<Uuid> = topics.iter().map(|local| local.topic.id).collect();
                if ids.is_empty() {
                    return Answer::default();
                }
                let answer =
                    self.offsets.check(context, mirror, &source, Scope::Preflight(&ids)).await;
                let fences =
                    if *no_fence { None } else { Some(fence::plan(&source, &topics).await) };
                Answer { fences, ..answer }
            }
            _ => Answer::default(),
        }
    }

    /// Records the result of a step for a topic in a state epoch.
    pub(crate) fn set_step_error(&mut self, id: Uuid, state_epoch: u64, error: Option<String>) {
        if let Some(watched) = self.topics.watched.get_mut(&id) {
            watched.step_error = error.map(|error| (state_epoch, error));
        }
    }

    /// Returns the results of all reads so far.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let report = |(id, watched): (&Uuid, &Watched)| {
            let fence = watched.fence.clone().map(|(view, _)| view);
            let step_error = watched.step_error.clone().map(|(_, error)| error);
            (*id, SourceTopic { fence, step_error, ..watched.history.report() })
        };
        let sync = SyncStatus { offsets: self.offsets.status(), ..self.sync.clone() };
        let topics = self.topics.watched.iter().map(report).collect();
        Snapshot { sync, topics, ..Snapshot::default() }
    }

    async fn sync_metadata(&mut self, mirror: &Mirror, source: &Connection, adds_topics: bool) {
        let name = &mirror.name;
        let image = self.context.node.image();
        let fetched = LocalTopic::fetching(&image, name);
        // It continues during a pause, because the source may then remove tombstones with a temporary config.
        if let Ok(source) = source
            && let Err(error) = delete_retention::observe(&self.context, source, &fetched).await
        {
            tracing::debug!(mirror = %name, "Failed to observe the source's configs: {error}");
        }
        let is_active = adds_topics || !may_retire_source(&image, name);
        let error = match source {
            _ if mirror.is_paused => None,
            Ok(source) => self.sync_topics(mirror, source, is_active).await.err(),
            Err(error) => Some(error.clone()),
        };
        if let Some(error) = error.as_ref().filter(|_| is_active && self.sync.error.is_none()) {
            tracing::warn!(mirror = %name, "Failed to sync the topics of a mirror: {error}");
        }
        self.sync.error = error;
        let count = u32::try_from(image.mirrors.topics.len()).unwrap_or(u32::MAX);
        self.metadata_due =
            Instant::now() + METADATA_INTERVAL + METADATA_INTERVAL_PER_TOPIC * count;
    }

    /// Copies the ACLs and the topics. After the last cutover, it only lists the topics.
    async fn sync_topics(
        &mut self,
        mirror: &Mirror,
        source: &Cluster,
        is_active: bool,
    ) -> Result<(), String> {
        let Self { context, sync, .. } = self;
        sync.acls = None;
        if mirror.syncs_acls && is_active {
            sync.acls = Some(acls::sync(context, mirror, source).await);
        }
        let report = match is_active {
            true => topics::sync(context, mirror, source).await,
            false => topics::find_unmirrored(context, mirror, source).await,
        };
        let report = report.map_err(message)?;
        for (topic, reason) in
            report.errors.iter().filter(|it| !sync.topic_errors.contains_key(it.0))
        {
            tracing::warn!(mirror = %mirror.name, %topic, "Failed to sync a topic: {reason}");
        }
        for (config, reason) in
            report.skipped_configs.iter().filter(|it| !sync.skipped_configs.contains_key(it.0))
        {
            tracing::info!(mirror = %mirror.name, %config, "A topic config is not mirrored: {reason}");
        }
        sync.is_listed = true;
        sync.topic_errors = report.errors;
        sync.unmirrored = report.unmirrored;
        sync.skipped_configs = report.skipped_configs;
        Ok(())
    }
}

impl Topics {
    /// Reads the fences, the end offsets and the producers. A fence that is at rest is read only with `reads_all`.
    async fn read(
        &mut self,
        context: &Context,
        mirror: &Mirror,
        source: &Connection,
        reads_all: bool,
    ) {
        let image = context.node.image();
        let clock = &context.node.clock;
        let topics = LocalTopic::all(&image, &mirror.name);
        self.watched
            .retain(|id, _| image.mirrors.topic(id).is_some_and(|it| it.mirror == mirror.name));
        let now_ms = clock.monotonic_ms();
        let mut fenced = topics.clone();
        fenced.retain(|local| self.topic(local).follow(*local, now_ms, reads_all));
        let ids: Vec<_> = topics.iter().map(|local| local.source_id()).collect();
        let listed = match source {
            Ok(source) => SourceTopics::of(source, &ids).await.map(|listed| (source, listed)),
            Err(error) => Err(error.clone()),
        };
        let views = match &listed {
            Ok((source, listed)) => fence::read(source, listed, &fenced).await,
            Err(error) => vec![Err(error.clone()); fenced.len()],
        };
        for (local, result) in fenced.iter().zip(views) {
            let Some((view, _)) = &mut self.topic(local).fence else { continue };
            *view = match result {
                Ok(read) => {
                    FenceView { version: view.version, version_ms: view.version_ms, ..read }
                }
                Err(error) => FenceView { error: Some(error), ..view.clone() },
            };
        }
        let sent_ms = clock.monotonic_ms();
        let ends = match unless_paused(mirror, listed.as_ref().map_err(String::clone)) {
            Ok((source, listed)) => ends::read(source, listed, &ids).await,
            Err(error) => vec![Err(error); ids.len()],
        };
        let received_ms = clock.monotonic_ms();
        for (local, ends) in topics.iter().zip(ends) {
            self.topic(local).history.observe_ends(local.mirrored, ends, sent_ms, received_ms);
        }
        if let Ok((source, listed)) = &listed
            && Instant::now() >= self.producers_due
        {
            self.read_producers(context, source, listed, topics).await;
        }
    }

    fn topic(&mut self, local: &LocalTopic<'_>) -> &mut Watched {
        self.watched.entry(local.topic.id).or_default()
    }

    async fn read_producers(
        &mut self,
        context: &Context,
        source: &Cluster,
        listed: &SourceTopics,
        mut topics: Vec<LocalTopic<'_>>,
    ) {
        let began = Instant::now();
        topics.retain(|local| self.topic(local).history.needs_producers());
        let ids: Vec<_> = topics.iter().map(|local| local.source_id()).collect();
        let mut described = producers::describe(source, listed, &ids).await;
        let mut unnamed = BTreeSet::new();
        for local in &topics {
            let Some(states) = described.remove(local.name()) else { continue };
            let history = &mut self.topic(local).history;
            history.observe_producers(producers::samples(&states, &context.node.clock));
            unnamed.extend(history.unnamed());
        }
        if !unnamed.is_empty()
            && let Ok(names) =
                producers::transactional_ids(source, unnamed.into_iter().collect()).await
        {
            topics.iter().for_each(|local| self.topic(local).history.name(&names));
        }
        self.producers_due = Instant::now()
            + PRODUCERS_INTERVAL_MAX.min(began.elapsed() * PRODUCERS_INTERVAL_FACTOR);
    }
}

impl Watched {
    /// Applies the metadata of the topic, and returns whether its fence must be read.
    fn follow(&mut self, local: LocalTopic<'_>, now_ms: i64, reads_all: bool) -> bool {
        let topic = local.mirrored;
        self.step_error.take_if(|(state_epoch, _)| *state_epoch != topic.state_epoch);
        let previous = self.fence.take();
        let Some(fence) = &topic.source_fence else { return false };
        let since_ms = previous.as_ref().filter(|it| it.0.version == fence.version).map(|it| it.1);
        let is_due = reads_all
            || since_ms.is_none()
            || fence.state != FenceState::Wanted
            || topic.state == MirrorState::Draining;
        let (mut view, _) = previous.unwrap_or_default();
        if is_due {
            view.version = fence.version;
            view.version_ms = now_ms - since_ms.unwrap_or(now_ms);
        }
        self.fence = Some((view, since_ms.unwrap_or(now_ms)));
        is_due
    }
}
