//! Copies the partitions of mirror topics that this broker leads.
//!
//! | file | contents |
//! |---|---|
//! | `fetcher/leader.rs` | the state of one partition in one leader epoch |
//! | `fetcher/router.rs` | finds the source's leaders, and assigns partitions to fetch tasks |
//! | `fetcher/task.rs` | one connection and fetch session |
//! | `fetcher/position.rs` | checks that a response continues the local log, without I/O |
//! | `fetcher/tombstones.rs` | checks that compaction has removed no tombstone that the local log needs |
//! | `fetcher/append.rs` | writes a response to the log |
//! | `fetcher/rate.rs` | limits and measures throughput |
//! | `fetcher/cutover.rs` | the leader's steps in `CuttingOver` and `Truncating` |
//! | `fetcher/reporter.rs` | sends batched changes to the controller |
//! | `fetcher/progress.rs` | progress and metrics |

mod append;
mod cutover;
mod leader;
mod position;
mod progress;
mod rate;
mod reporter;
mod router;
mod task;
mod tombstones;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use broker_client::json_api::mirror::TopicProgress;
use broker_component::Component;
use controller::features::mirror::image::Mirror;
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use node_common::task::{TaskSet, spawn};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::leader::{Leader, Leaders, Phase, Shared};
use crate::context::Context;

/// The component that runs the fetchers of all mirrors. It has tasks only while this broker leads a mirror partition.
pub(crate) struct Fetchers {
    this: Weak<Self>,
    context: Arc<Context>,
    updates: Mutex<Updates>,
    /// Lock it before `updates`.
    mirrors: Mutex<BTreeMap<Arc<str>, LocalMirror>>,
}

#[derive(Default)]
struct Updates {
    /// The latest image that has not been applied.
    image: Option<Arc<MetadataImage>>,
    /// Set between the start and the shutdown of the component.
    runtime: Option<Handle>,
}

/// This broker's part of one mirror.
struct LocalMirror {
    source_cluster_id: Arc<str>,
    shared: Arc<Shared>,
    leaders: watch::Sender<Leaders>,
    tasks: TaskSet<()>,
}

impl Fetchers {
    /// Creates the component. It starts no task.
    pub(crate) fn new(context: Arc<Context>) -> Arc<Self> {
        let (updates, mirrors) = Default::default();
        Arc::new_cyclic(|this| Self { this: this.clone(), context, updates, mirrors })
    }

    /// Returns the progress of the partitions that this broker leads, except after their cutover. It performs no I/O.
    pub(crate) fn progress(&self, mirror: &str) -> Vec<TopicProgress> {
        let leaders = self.mirrors.lock().get(mirror).map(LocalMirror::leaders);
        progress::of_topics(&leaders.unwrap_or_default())
    }

    fn reconcile(&self) {
        let mut mirrors = self.mirrors.lock();
        let mut updates = self.updates.lock();
        let is_running = updates.runtime.is_some();
        let Some(image) = updates.image.take_if(|_| is_running) else { return };
        drop(updates);
        mirrors.retain(|name, local| {
            let mirror = image.mirrors.get(name);
            mirror.is_some_and(|mirror| mirror.source_cluster_id == local.source_cluster_id)
        });
        for mirror in image.mirrors.by_name.values() {
            let local = mirrors.entry(mirror.name.clone()).or_insert_with(|| LocalMirror {
                source_cluster_id: mirror.source_cluster_id.clone(),
                shared: Arc::new(Shared::new(mirror.name.clone(), self.context.node.clone())),
                leaders: watch::Sender::new(Leaders::default()),
                tasks: TaskSet::default(),
            });
            local.update_leaders(&self.context, mirror, &image);
            local.update_tasks(&self.context);
        }
    }
}

impl LocalMirror {
    fn leaders(&self) -> Leaders {
        self.leaders.borrow().clone()
    }

    fn update_leaders(&self, context: &Context, mirror: &Mirror, image: &MetadataImage) {
        let mut previous = BTreeMap::clone(&self.leaders());
        let mut leaders = BTreeMap::new();
        let hosted = context.replicas.topics();
        let mut fetched = 0_u64;
        let mut fetched_here = 0_u64;
        for (topic_id, state) in image.mirrors.topics_of(&mirror.name) {
            let Some(topic) = image.topics.by_id(&topic_id) else { continue };
            for (index, registration) in topic.numbered_partitions() {
                let id = (topic_id, index);
                let epoch = registration.leader_epoch;
                let Some(phase) = Phase::of(mirror, state, image.mirrors.partition(id)) else {
                    break;
                };
                let is_led = registration.leader == Some(context.node.node_id);
                fetched += u64::from(phase == Phase::Fetch && registration.leader.is_some());
                fetched_here += u64::from(phase == Phase::Fetch && is_led);
                let partition = hosted.by_id(&topic_id).and_then(|topic| topic.partition(index));
                let Some(partition) = partition.filter(|_| is_led) else { continue };
                let Some(log) = partition.log() else { continue };
                let leader = match previous.remove(&id) {
                    Some(old) if old.epoch == epoch && Arc::ptr_eq(&old.partition, partition) => {
                        old
                    }
                    old => {
                        let leader = Leader::new(&self.shared, partition, log, epoch, state);
                        if let Some(old) = old {
                            leader.succeed(&old);
                        }
                        leader
                    }
                };
                if leader.enter(phase) {
                    cutover::start(&leader, phase);
                }
                leaders.insert(id, leader);
            }
        }
        previous.values().for_each(|leader| leader.retire());
        let share = |limit: u64| limit.saturating_mul(fetched_here) / fetched.max(1);
        self.shared.limit.lock().set(mirror.rate_limit.map(share));
        self.leaders.send_replace(Arc::new(leaders));
        self.shared.needs_routing.notify_one();
        self.shared.needs_report.notify_one();
    }

    fn update_tasks(&mut self, context: &Context) {
        if self.leaders().is_empty() {
            self.tasks = TaskSet::default();
        } else if self.tasks.is_empty() {
            let source = context.sources.open(&self.shared.name, Some(&*self.source_cluster_id));
            self.tasks.spawn(router::run(self.shared.clone(), source, self.leaders.subscribe()));
            self.tasks.spawn(reporter::run(self.shared.clone(), self.leaders.subscribe()));
        }
    }
}

impl Drop for LocalMirror {
    fn drop(&mut self) {
        self.leaders().values().for_each(|leader| leader.retire());
    }
}

impl Component for Fetchers {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            self.updates.lock().runtime = (!self.context.node.is_draining()).then(Handle::current);
            self.reconcile();
        })
    }

    fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let mut changed = delta.partitions_changed.keys().chain(delta.topics_deleted.keys());
        if !delta.mirrors_changed
            && !changed.any(|id| delta.previous.mirrors.read_only(id).is_some())
        {
            return;
        }
        let mut updates = self.updates.lock();
        let is_scheduled = updates.image.replace(image.clone()).is_some();
        if !is_scheduled
            && let Some(runtime) = &updates.runtime
            && let Some(this) = self.this.upgrade()
        {
            // This is the controller's thread, which must not visit every partition.
            let _entered = runtime.enter();
            spawn(async move { this.reconcile() });
        }
    }

    fn collect(&self, out: &mut Exposition) {
        let snapshot = |local: &LocalMirror| (local.shared.clone(), local.leaders());
        let mirrors: Vec<_> = self.mirrors.lock().values().map(snapshot).collect();
        for (shared, leaders) in mirrors {
            progress::collect(&shared, &leaders, out);
        }
    }

    fn on_drain(&self) {
        self.updates.lock().runtime = None;
        self.mirrors.lock().clear();
    }
}

impl fmt::Debug for Fetchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fetchers").finish_non_exhaustive()
    }
}
