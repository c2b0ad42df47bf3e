//! The component that starts and stops the sync tasks, and handles the requests of the Mirror API.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_client::json_api::encode_body;
use broker_client::json_api::mirror::{
    MirrorRequest, MirrorStatus, PeerRequest, Settings, TopicState, TopicStatus,
};
use broker_component::Component;
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_replication::ReplicaManager;
use broker_replication::node::NodeContext;
use bytes::Bytes;
use controller::command::MirrorChange;
use controller::features::mirror::image::{Mirror, MirrorState};
use controller::{ApiError, BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use node_common::task::TaskSet;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use storage::fs::Fs;
use tokio::runtime::Handle;

use crate::context::{
    Context, CreateTopic, LocalPeer, LocalTopic, ShareStore, message, syncing_broker,
};
use crate::fetcher::Fetchers;
use crate::source::Sources;
use crate::sync::{MirrorSync, may_retire_source};
use crate::{acls, check, cutover, definition, fence, offsets, rewind, topics, transfer, writes};

/// How long a request waits for the source's new topics.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);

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
    running: BTreeMap<Arc<str>, (Arc<MirrorSync>, TaskSet<()>)>,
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
        Box::pin(async move { own.execute(request).await })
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
            MirrorRequest::Alter { mirror, settings } => {
                let old = self.find(&mirror)?;
                let new = definition::apply((*old).clone(), settings, &context.node.config())?;
                encode_body(&self.alter(old, new).await?)
            }
            MirrorRequest::SetPaused { mirror, is_paused } => {
                let old = self.find(&mirror)?;
                let new = Mirror { is_paused, ..(*old).clone() };
                encode_body(&self.alter(old, new).await?)
            }
            MirrorRequest::Delete { mirror } => {
                let change = MirrorChange::DeleteMirror(self.find(&mirror)?.name.clone());
                encode_body(&context.submit_all(vec![change]).await?)
            }
            MirrorRequest::Describe { mirror } => encode_body(&self.describe_all(mirror).await?),
            MirrorRequest::CompareGroup { mirror, group } => {
                encode_body(&offsets::compare_group(context, &*self.find(&mirror)?, &group).await?)
            }
            MirrorRequest::Promote { mirror, topics, safeguard, moved } => {
                let (mirror, safeguard) = (self.find(&mirror)?, Some(safeguard));
                encode_body(&cutover::stop(context, &mirror, &topics, safeguard, &moved).await?)
            }
            MirrorRequest::Failover { mirror, topics } => {
                let mirror = self.find(&mirror)?;
                encode_body(&cutover::stop(context, &mirror, &topics, None, &[]).await?)
            }
            MirrorRequest::Unfence { mirror, topics } => {
                encode_body(&fence::lift(context, &*self.find(&mirror)?, &topics).await?)
            }
            MirrorRequest::CancelPromotion { mirror, topics } => {
                encode_body(&cutover::cancel(context, &*self.find(&mirror)?, &topics).await?)
            }
            MirrorRequest::Start { mirror, topics, dry_run, confirmed } => {
                let mirror = self.find(&mirror)?;
                encode_body(&cutover::restart(context, &mirror, &topics, dry_run, confirmed).await?)
            }
            MirrorRequest::DescribeTransfer { mirror, topics, direction } => {
                let mirror = self.find(&mirror)?;
                encode_body(&transfer::describe(context, &mirror, &topics, direction).await?)
            }
            MirrorRequest::CompareOffsets(it) => {
                encode_body(&transfer::compare(context, &*self.find(&it.mirror)?, it).await?)
            }
            MirrorRequest::AdvanceTransfer { mirror, steps } => {
                encode_body(&transfer::advance(context, &*self.find(&mirror)?, steps).await?)
            }
            MirrorRequest::Cutovers { source_cluster_id } => {
                // With stale metadata, the other cluster would truncate to an earlier cutover.
                let image = context.latest_image().await?;
                encode_body(&cutover::taken_over_from(&image, &source_cluster_id))
            }
            MirrorRequest::Peer(request) => self.execute_for_peer(request).await,
        }
    }

    /// Describes the mirror `name`, or all mirrors.
    async fn describe_all(&self, name: Option<String>) -> Result<Vec<MirrorStatus>, ApiError> {
        let mirrors = match name {
            Some(name) => vec![self.find(&name)?],
            None => self.context.node.image().mirrors.by_name.values().cloned().collect(),
        };
        let mut statuses = Vec::new();
        for mirror in mirrors {
            statuses.push(self.describe(&mirror).await);
        }
        Ok(statuses)
    }

    async fn execute_for_peer(&self, request: PeerRequest) -> Result<Bytes, ApiError> {
        match request {
            PeerRequest::Progress { mirror } => encode_body(&self.fetchers.progress(&mirror)),
            PeerRequest::SyncStatus { mirror } => {
                let sync = self.tasks.lock().running.get(mirror.as_str()).map(|it| it.0.clone());
                encode_body(&sync.map(|sync| sync.status()))
            }
            PeerRequest::CheckSource { mirror, cluster_id } => {
                encode_body(&check::check_this_broker(&self.context, &mirror, &cluster_id).await?)
            }
            PeerRequest::Writes { mirror } => {
                encode_body(&writes::read::samples(&self.context, &mirror))
            }
            PeerRequest::TransactionalIds(ids) => {
                encode_body(&writes::read::transactional_ids(&self.context, ids).await?)
            }
            PeerRequest::PlanTruncations { topics } => {
                encode_body(&cutover::plan_truncations(&self.context, &topics).await?)
            }
            PeerRequest::PrepareFailback { topics, validate_only } => {
                rewind::handle(&self.context, &topics, validate_only).await?;
                encode_body(&())
            }
            PeerRequest::CommitOffsets(commits) => {
                encode_body(&offsets::commit(&self.context, &commits).await)
            }
        }
    }

    fn find(&self, name: &str) -> Result<Arc<Mirror>, ApiError> {
        self.context.node.image().mirrors.get(name).cloned().ok_or_else(|| {
            let message =
                format!("there is no mirror {name}; `barnabas mirror list` shows all mirrors");
            ApiError::new(ErrorCode::ResourceNotFound, message)
        })
    }

    async fn create(&self, name: &str, settings: Settings) -> Result<Option<String>, ApiError> {
        let base = Mirror { name: name.into(), ..Default::default() };
        let mut mirror = definition::apply(base, settings, &self.context.node.config())?;
        let source = self.context.sources.connect(name, None).await?;
        mirror.source_cluster_id = source.id().unwrap_or_default().into();
        definition::check_source(&self.context.node.image(), &mirror.source_cluster_id)?;
        self.store(None, mirror.clone()).await?;
        Ok(self.discover(&mirror).await.err())
    }

    async fn alter(&self, old: Arc<Mirror>, new: Mirror) -> Result<(), ApiError> {
        let selects_topics = old.topics != new.topics || old.is_paused;
        self.store(Some(old), new.clone()).await?;
        // The sync task of such a mirror creates no topics.
        if selects_topics && may_retire_source(&self.context.node.image(), &new.name) {
            self.discover(&new).await.map_err(|reason| {
                ApiError::invalid(format!(
                    "the mirror was changed, but cannot add topics: {reason}; pause and resume it to try again"
                ))
            })?;
        }
        Ok(())
    }

    async fn store(&self, expected: Option<Arc<Mirror>>, mirror: Mirror) -> Result<(), ApiError> {
        let change = MirrorChange::SetMirror { expected, mirror: Arc::new(mirror) };
        self.context.submit_all(vec![change]).await
    }

    /// Creates the source's new topics now, so that the operator's next step includes them.
    async fn discover(&self, mirror: &Mirror) -> Result<(), String> {
        if mirror.is_paused {
            return Ok(());
        }
        let round = async {
            let cluster_id = Some(&*mirror.source_cluster_id);
            let source = self.context.sources.connect(&mirror.name, cluster_id).await?;
            if mirror.syncs_acls {
                acls::sync(&self.context, mirror, &source).await;
            }
            topics::sync(&self.context, mirror, &source).await
        };
        let result = tokio::time::timeout(DISCOVERY_TIMEOUT, round).await;
        let mut report = result.map_err(|_| "the source does not respond")?.map_err(message)?;
        let Some((topic, reason)) = report.errors.pop_first() else { return Ok(()) };
        Err(match report.errors.len() {
            0 => format!("{topic}: {reason}"),
            others => format!("{topic}: {reason} ({others} other topic(s) also failed)"),
        })
    }

    async fn describe(&self, mirror: &Mirror) -> MirrorStatus {
        let sync = self.context.sync_status(&mirror.name);
        let (sync, mut progress) = tokio::join!(sync, self.context.progress(&mirror.name));
        let image = self.context.node.image();
        let mut topics = Vec::new();
        for local in LocalTopic::all(&image, &mirror.name) {
            let (state, failure) = match &local.mirrored.state {
                MirrorState::Blocked => (TopicState::Blocked, None),
                MirrorState::Truncating => (TopicState::Truncating, None),
                MirrorState::Mirroring => (TopicState::Mirroring, None),
                MirrorState::Draining => (TopicState::Draining, None),
                MirrorState::CuttingOver => (TopicState::CuttingOver, None),
                MirrorState::Writable => (TopicState::Writable, None),
                MirrorState::Repairing => (TopicState::Repairing, None),
                MirrorState::Returning => (TopicState::Returning, None),
                MirrorState::Returned => (TopicState::Returned, None),
                MirrorState::Failed { reason } => (TopicState::Failed, Some(reason.to_string())),
            };
            let partitions = progress.remove(local.name()).filter(|_| !state.is_cut_over());
            let is_unfenced = sync.as_ref().is_some_and(|it| it.unfenced.contains(local.name()));
            let fence =
                local.mirrored.source_fence.as_ref().filter(|it| !(it.is_lifting && is_unfenced));
            topics.push(TopicStatus {
                topic: local.name().to_owned(),
                state,
                failure,
                is_forced: local.mirrored.is_forced,
                partition_count: local.topic.partition_count(),
                partitions: partitions.unwrap_or_default(),
                cutover: cutover::points(&image, local.topic.id),
                fenced_configs: fence.map(|it| it.original_configs.clone()).unwrap_or_default(),
            });
        }
        MirrorStatus {
            mirror: mirror.name.to_string(),
            source_cluster_id: mirror.source_cluster_id.to_string(),
            settings: definition::settings(mirror),
            is_paused: mirror.is_paused,
            sync,
            topics,
        }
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
        tasks.running.retain(|_, (sync, _)| sync.mirror(image).is_some());
        for (name, mirror) in &image.mirrors.by_name {
            tasks.running.entry(name.clone()).or_insert_with(|| {
                let sync = Arc::new(MirrorSync::new(self.context.clone(), mirror));
                let mut task = TaskSet::default();
                task.spawn(sync.clone().run(image.last_applied.index));
                (sync, task)
            });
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
        let mut tasks = self.tasks.lock();
        tasks.early_image = tasks.runtime.is_none().then(|| image.clone());
        self.update_tasks(&mut tasks, image);
    }

    fn collect(&self, out: &mut Exposition) {
        let running: Vec<_> = self.tasks.lock().running.values().map(|it| it.0.clone()).collect();
        running.iter().for_each(|sync| sync.collect(out));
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
