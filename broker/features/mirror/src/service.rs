//! The component that starts and stops the sync tasks, and handles the requests of the Mirror API.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use broker_client::json_api::encode_body;
use broker_client::json_api::mirror::{
    Goal, MirrorRequest, MirrorStatus, Obstacles, PeerRequest, Query, Settings,
};
use broker_component::Component;
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_replication::ReplicaManager;
use broker_replication::node::NodeContext;
use bytes::Bytes;
use controller::command::MirrorChange;
use controller::features::mirror::image::Mirror;
use controller::{ApiError, BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use storage::fs::Fs;
use tokio::runtime::Handle;

use crate::context::{Context, CreateTopic, LocalPeer, ShareStore, syncing_broker};
use crate::fetcher::Fetchers;
use crate::local::may_retire_source;
use crate::rules::{Facts, goals, status};
use crate::selection::Matcher;
use crate::source::Sources;
use crate::sync::{Shared, SyncTask};
use crate::{check, cutover, definition, offsets, rehearsals, resync, rewind, transfer};

/// An attempt to begin or cancel a cutover fails if a topic changes its state at the same time.
const CUTOVER_ATTEMPTS: usize = 3;

/// A broker's part of cluster mirroring.
pub struct Mirroring {
    context: Arc<Context>,
    fetchers: Arc<Fetchers>,
    tasks: Mutex<Tasks>,
}

#[derive(Default)]
struct Tasks {
    /// Set between the start and the shutdown.
    runtime: Option<Handle>,
    /// The last update before the start. It may be newer than the published image.
    early_image: Option<Arc<MetadataImage>>,
    /// By mirror name. Dropping an entry aborts its task.
    running: BTreeMap<Arc<str>, SyncTask>,
}

impl Mirroring {
    /// Creates the service, which has no task until a mirror exists. It reads the sources' properties from `fs`.
    pub fn new(
        node: Arc<NodeContext>,
        replicas: Arc<ReplicaManager>,
        groups: GroupCoordinator,
        transactions: TransactionCoordinator,
        shares: Box<dyn ShareStore>,
        fs: Arc<dyn Fs>,
        create_topic: CreateTopic,
    ) -> Arc<Self> {
        let sources = Sources::new(fs, node.config().mirror_config_dir.clone());
        Arc::new_cyclic(|own: &Weak<Self>| {
            let own = own.clone();
            let local: LocalPeer = Box::new(move |request| match own.upgrade() {
                Some(own) => own.handle(MirrorRequest::Peer(request)),
                None => Box::pin(async { Err(ApiError::bare(ErrorCode::BrokerNotAvailable)) }),
            });
            let context = Arc::new(Context {
                node,
                replicas,
                groups,
                transactions,
                shares,
                sources,
                create_topic,
                local,
                withheld: Mutex::default(),
            });
            Self { fetchers: Fetchers::new(context.clone()), context, tasks: Mutex::default() }
        })
    }

    /// Returns the components that the node must register.
    pub fn components(self: &Arc<Self>) -> [Arc<dyn Component>; 2] {
        [self.fetchers.clone(), self.clone()]
    }

    /// Handles a request that the caller has authorized, and returns the body of the response.
    pub fn handle(self: &Arc<Self>, request: MirrorRequest) -> BoxFuture<Result<Bytes, ApiError>> {
        let own = self.clone();
        Box::pin(async move {
            use MirrorRequest::{Cancel, Failover, Promote, Unfence};
            if matches!(request, Promote { .. } | Failover { .. } | Cancel { .. } | Unfence { .. })
            {
                for _ in 1..CUTOVER_ATTEMPTS {
                    match Box::pin(own.execute(request.clone())).await {
                        Err(error) if error.code == ErrorCode::InvalidUpdateVersion => {}
                        result => return result,
                    }
                }
            }
            own.execute(request).await
        })
    }

    async fn execute(&self, request: MirrorRequest) -> Result<Bytes, ApiError> {
        let context = &*self.context;
        match request {
            MirrorRequest::Check { mirror, settings } => {
                encode_body(&check::check(context, &mirror, &settings).await?)
            }
            MirrorRequest::Create { mirror, settings } => {
                encode_body(&self.create(&mirror, settings).await?)
            }
            MirrorRequest::Alter { mirror, version, settings } => {
                encode_body(&self.alter(&mirror, version, settings).await?)
            }
            MirrorRequest::Delete { mirror, dry_run } => {
                let changes =
                    vec![MirrorChange::DeleteMirror(context.mirror(&mirror)?.name.clone())];
                encode_body(&if dry_run {
                    context.validate(changes).await?
                } else {
                    context.submit_all(changes).await?
                })
            }
            MirrorRequest::Describe { mirror } => encode_body(&self.describe(mirror).await?),
            MirrorRequest::Assess { mirror, goal } => {
                encode_body(&self.assess(&mirror, goal).await?)
            }
            MirrorRequest::CompareGroup { mirror, group } => {
                encode_body(&self.group_facts(&mirror, &group).await?.answer.groups.first())
            }
            MirrorRequest::Promote { mirror, topics, options, dry_run } => {
                encode_body(&cutover::promote(context, &mirror, &topics, &options, dry_run).await?)
            }
            MirrorRequest::Failover { mirror, topics, dry_run, moved } => {
                encode_body(&cutover::fail_over(context, &mirror, &topics, moved, dry_run).await?)
            }
            MirrorRequest::Cancel { mirror, topics } => encode_body(
                &cutover::cancel(context, &context.mirror(&mirror)?.name, &topics).await?,
            ),
            MirrorRequest::Unfence { mirror, topics } => encode_body(
                &cutover::unfence(context, &context.mirror(&mirror)?.name, &topics).await?,
            ),
            MirrorRequest::Resync { mirror, topics, dry_run, confirmed } => {
                let mirror = context.mirror(&mirror)?;
                encode_body(&resync::resync(context, &mirror, &topics, dry_run, confirmed).await?)
            }
            MirrorRequest::DescribeTransfer { mirror, topics, direction } => {
                let mirror = context.mirror(&mirror)?;
                encode_body(&transfer::describe(context, &mirror, &topics, direction).await?)
            }
            MirrorRequest::CompareOffsets(it) => {
                encode_body(&transfer::compare(context, &*context.mirror(&it.mirror)?, it).await?)
            }
            MirrorRequest::AdvanceTransfer { mirror, steps } => {
                encode_body(&transfer::advance(context, &*context.mirror(&mirror)?, steps).await?)
            }
            MirrorRequest::Cutovers { source_cluster_id } => {
                // With stale metadata, the other cluster would truncate to an earlier cutover.
                let image = context.latest_image().await?;
                encode_body(&resync::taken_over_from(&image, &source_cluster_id))
            }
            MirrorRequest::Peer(request) => self.execute_for_peer(request).await,
        }
    }

    /// Describes the mirror `name`, or all mirrors.
    async fn describe(&self, name: Option<String>) -> Result<Vec<MirrorStatus>, ApiError> {
        let all =
            || self.context.node.image().mirrors.by_name.keys().map(ToString::to_string).collect();
        let mut statuses = Vec::new();
        for name in name.map_or_else(all, |name| vec![name]) {
            statuses.push(status::of(&self.context.facts(&name, None).await?));
        }
        Ok(statuses)
    }

    async fn assess(&self, mirror: &str, goal: Goal) -> Result<Obstacles, ApiError> {
        let facts = self.context.facts(mirror, Some(Query::Everything));
        Ok(match goal {
            Goal::CaughtUp { max_lag } => goals::caught_up(&facts.await?, max_lag),
            Goal::GroupSynced(group) => {
                goals::group_synced(&self.group_facts(mirror, &group).await?, &group)
            }
            Goal::SourceUnused { topics, idle_ms } => {
                let matcher = Matcher::of(&topics)?;
                let idle_ms = i64::try_from(idle_ms).unwrap_or(i64::MAX);
                goals::source_unused(&facts.await?, &matcher, idle_ms)
            }
        })
    }

    /// Fails unless the mirror selects the group, because its credentials must not reveal the source's other groups.
    async fn group_facts(&self, mirror: &str, group: &str) -> Result<Facts, ApiError> {
        if !Matcher::of(&self.context.mirror(mirror)?.groups)?.matches(group) {
            return Err(ApiError::invalid(format!(
                "the offsets of group {group} are not synced, because the mirror does not select it; add it with \
                 barnabas mirror alter --groups"
            )));
        }
        let snapshot = self.context.snapshot(mirror, Some(Query::Group(group.to_owned()))).await;
        self.context.local_facts(mirror, snapshot)
    }

    async fn execute_for_peer(&self, request: PeerRequest) -> Result<Bytes, ApiError> {
        match request {
            PeerRequest::Progress { mirror } => encode_body(&self.fetchers.progress(&mirror)),
            PeerRequest::Snapshot { mirror, query } => match (self.task(&mirror), query) {
                (Some(task), Some(query)) => encode_body(&task.query(query).await),
                (task, _) => encode_body(&task.map(|task| task.latest())),
            },
            PeerRequest::CheckSource { mirror, cluster_id } => {
                encode_body(&check::check_this_broker(&self.context, &mirror, &cluster_id).await?)
            }
            PeerRequest::PlanTruncations { topics } => {
                encode_body(&resync::plan_truncations(&self.context, &topics).await?)
            }
            PeerRequest::PrepareTruncation { topics, validate_only } => {
                rewind::handle(&self.context, &topics, validate_only).await?;
                encode_body(&())
            }
            PeerRequest::RewindGroups { mirror, topics, moved, validate_only } => encode_body(
                &rehearsals::handle(&self.context, &mirror, &topics, &moved, validate_only).await?,
            ),
            PeerRequest::CommitOffsets(commits) => {
                encode_body(&offsets::commit(&self.context, &commits).await)
            }
        }
    }

    /// Returns the sync task of a mirror if this broker runs it.
    fn task(&self, mirror: &str) -> Option<Arc<Shared>> {
        self.tasks.lock().running.get(mirror).map(|task| task.shared.clone())
    }

    async fn create(&self, name: &str, settings: Settings) -> Result<Option<String>, ApiError> {
        let base = Mirror { name: name.into(), ..Default::default() };
        let mut mirror = definition::apply(base, settings, &self.context.node.config())?;
        let source = self.context.sources.connect(name, None).await?;
        mirror.source_cluster_id = source.id().unwrap_or_default().into();
        definition::check_source(&self.context.node.image(), &mirror.source_cluster_id)?;
        self.store(None, mirror, true).await
    }

    async fn alter(
        &self,
        name: &str,
        version: u64,
        settings: Settings,
    ) -> Result<Option<String>, ApiError> {
        let current = self.context.mirror(name)?;
        // A mirror that has ended creates no topics by itself, and a change of another setting must not revive it.
        let adds_topics = may_retire_source(&self.context.node.image(), name)
            && (current.topics != settings.topics
                || current.is_paused
                || definition::settings(&current) == settings);
        let base = Mirror { version: version.saturating_add(1), ..Mirror::clone(&current) };
        let mirror = definition::apply(base, settings, &self.context.node.config())?;
        let expected = Arc::new(Mirror { version, ..Mirror::clone(&current) });
        self.store(Some(expected), mirror, adds_topics).await
    }

    /// Stores a mirror. With `adds_topics`, it creates the source's new topics now, so that the operator's next step
    /// includes them, and returns the reason if some are missing.
    async fn store(
        &self,
        expected: Option<Arc<Mirror>>,
        mirror: Mirror,
        adds_topics: bool,
    ) -> Result<Option<String>, ApiError> {
        let mirror = Arc::new(mirror);
        let change = MirrorChange::SetMirror { expected, mirror: mirror.clone() };
        self.context.submit_all(vec![change]).await?;
        if !adds_topics || mirror.is_paused {
            return Ok(None);
        }
        let facts = self.context.facts(&mirror.name, Some(Query::NewTopics)).await?;
        let facts = Facts { may_retire_source: false, ..facts };
        Ok(facts.sync_errors(&Matcher::ALL).into_iter().next())
    }

    fn update_tasks(&self, tasks: &mut Tasks, image: &MetadataImage) {
        let Some(runtime) = &tasks.runtime else { return };
        if image.mirrors.by_name.is_empty()
            || syncing_broker(image) != Some(self.context.node.node_id)
        {
            tasks.running.clear();
            return;
        }
        let _entered = runtime.enter();
        tasks.running.retain(|name, task| {
            let mirror = image.mirrors.get(name);
            mirror.is_some_and(|mirror| mirror.source_cluster_id == task.source_cluster_id)
        });
        for (name, mirror) in &image.mirrors.by_name {
            let start = || SyncTask::start(self.context.clone(), mirror, image.last_applied.index);
            tasks.running.entry(name.clone()).or_insert_with(start);
        }
    }
}

impl Component for Mirroring {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            let mut tasks = self.tasks.lock();
            tasks.runtime = Some(Handle::current());
            if let Some(image) = tasks.early_image.take() {
                self.update_tasks(&mut tasks, &image);
            }
        })
    }

    fn on_metadata_update(&self, _delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let is_copied = |id| image.mirrors.topic(&id).is_some_and(|it| it.state.is_copying());
        self.context.withheld.lock().retain(|(topic_id, _), _| is_copied(*topic_id));
        let mut tasks = self.tasks.lock();
        tasks.early_image = tasks.runtime.is_none().then(|| image.clone());
        self.update_tasks(&mut tasks, image);
    }

    fn collect(&self, out: &mut Exposition) {
        for name in self.context.node.image().mirrors.by_name.keys() {
            if let Some(task) = self.task(name)
                && let Ok(facts) = self.context.local_facts(name, Some(task.latest()))
            {
                status::collect(&facts, self.context.node.clock.wall_ms(), out);
            }
        }
    }

    fn on_drain(&self) {
        *self.tasks.lock() = Tasks::default();
    }
}

impl fmt::Debug for Mirroring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirroring").finish_non_exhaustive()
    }
}
