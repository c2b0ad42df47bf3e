//! The task that one broker runs for each mirror. In each round it reads the source into a snapshot, answers the queries
//! of operators, and carries out the steps that the rules derive from the snapshot.
//!
//! The task stores nothing, so any broker can take it over. Two brokers may run it for a short time, which is safe
//! because the controller rejects a change that is based on an old state, and must record each change to the source first.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::Query;
use broker_client::json_api::mirror::snapshot::Snapshot;
use controller::command::MirrorChange;
use controller::features::mirror::image::{FenceState, Mirror, MirrorState};
use node_common::task::TaskSet;
use parking_lot::Mutex;
use protocol_codec::Uuid;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::checkpoint::Checkpoints;
use crate::context::{Context, message};
use crate::fence;
use crate::local::LocalTopic;
use crate::reader::{INTERVAL, Reader};
use crate::rules::steps::{self, Step};
use crate::rules::{Facts, TopicFacts, promotion};

/// The interval of the rounds during a promotion, or while a fence is being lifted.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest time between two rounds. It bounds the load that queries can put on the source.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// The number of queries that wait for the next round. Further ones wait for a place.
const QUERIES_MAX: usize = 64;

type Pending = (Query, oneshot::Sender<Snapshot>);

/// The handle of one mirror's task. Dropping it aborts the task.
pub(crate) struct SyncTask {
    pub(crate) source_cluster_id: Arc<str>,
    pub(crate) shared: Arc<Shared>,
    _task: TaskSet<()>,
}

/// The part of a task that requests use.
pub(crate) struct Shared {
    /// The latest snapshot, and the time of its completion.
    latest: Mutex<(Arc<Snapshot>, Instant)>,
    queries: mpsc::Sender<Pending>,
    /// Starts the next round early.
    wake: Notify,
}

struct Task {
    context: Arc<Context>,
    shared: Arc<Shared>,
    reader: Reader,
    checkpoints: Checkpoints,
}

impl SyncTask {
    /// Starts the task, which begins its work when the metadata entry `index` is published.
    pub(crate) fn start(context: Arc<Context>, mirror: &Mirror, index: u64) -> Self {
        let (queries, receiver) = mpsc::channel(QUERIES_MAX);
        let reader = Reader::new(context.clone(), mirror);
        let latest = Mutex::new((Arc::new(reader.snapshot()), Instant::now()));
        let shared = Arc::new(Shared { latest, queries, wake: Notify::new() });
        let task =
            Task { context, shared: shared.clone(), reader, checkpoints: Checkpoints::default() };
        let mut tasks = TaskSet::default();
        tasks.spawn(task.run(mirror.name.clone(), index, receiver));
        Self { source_cluster_id: mirror.source_cluster_id.clone(), shared, _task: tasks }
    }
}

impl Shared {
    /// Returns the latest snapshot.
    pub(crate) fn latest(&self) -> Snapshot {
        let (snapshot, completed) = self.latest.lock().clone();
        let age_ms = i64::try_from(completed.elapsed().as_millis()).unwrap_or(i64::MAX);
        Snapshot { age_ms, ..Snapshot::clone(&snapshot) }
    }

    /// Returns a snapshot that is read after this call, or `None` if the task ends first.
    pub(crate) async fn query(&self, query: Query) -> Option<Snapshot> {
        let (sender, receiver) = oneshot::channel();
        self.queries.send((query, sender)).await.ok()?;
        self.wake.notify_one();
        receiver.await.ok()
    }
}

impl Task {
    async fn run(mut self, name: Arc<str>, index: u64, mut queries: mpsc::Receiver<Pending>) {
        if self.context.node.controller.wait_for_applied(index).await.is_err() {
            return;
        }
        loop {
            let began = Instant::now();
            let pending: Vec<_> =
                std::iter::from_fn(|| queries.try_recv().ok()).take(QUERIES_MAX).collect();
            // An operator's query follows a change, which this broker may not have seen yet.
            let image = match pending.is_empty() {
                true => self.context.node.image(),
                false => {
                    self.context.latest_image().await.unwrap_or_else(|_| self.context.node.image())
                }
            };
            if let Some(mirror) = image.mirrors.get(&name) {
                Box::pin(self.round(mirror, pending)).await;
            }
            drop(image);
            sleep(PAUSE_MIN).await;
            while timeout(BUSY_INTERVAL, self.shared.wake.notified()).await.is_err()
                && began.elapsed() < INTERVAL
                && !self.is_busy(&name)
            {}
        }
    }

    /// Returns whether an operator waits for a promotion, or for the end of a fence.
    fn is_busy(&self, name: &str) -> bool {
        self.context.node.image().mirrors.topics_of(name).any(|(_, topic)| {
            topic.promotion.is_some()
                || topic.source_fence.as_ref().is_some_and(|it| it.state == FenceState::Lifting)
        })
    }

    async fn round(&mut self, mirror: &Mirror, mut pending: Vec<Pending>) {
        pending.retain(|(_, sender)| !sender.is_closed());
        let began_ms = self.context.node.clock.read().earliest_ms;
        self.reader.read(mirror, &pending.iter().map(|(query, _)| query).collect::<Vec<_>>()).await;
        let snapshot = self.publish(&mirror.name);
        for (query, sender) in pending.into_iter().filter(|(_, sender)| !sender.is_closed()) {
            let answer = self.reader.answer(mirror, &query).await;
            let _abandoned = sender.send(Snapshot { answer, ..snapshot.clone() });
        }
        let image = self.context.node.image();
        let topics = LocalTopic::all(&image, &mirror.name);
        let read = snapshot.topics.iter().filter(|(_, topic)| topic.error.is_none());
        let ends = read
            .map(|(id, topic)| (*id, topic.ends.iter().map(|end| end.offset).collect()))
            .collect();
        self.checkpoints.advance(&self.context, &mirror.name, &topics, &ends, began_ms).await;
        if topics
            .iter()
            .any(|it| it.mirrored.promotion.is_some() || it.mirrored.source_fence.is_some())
            && let Some(facts) = self.facts(&mirror.name, snapshot).await
        {
            self.carry_out(&facts).await;
        }
    }

    /// Makes the results of the reads available to requests, and logs the late records that they show first.
    fn publish(&self, name: &str) -> Snapshot {
        let snapshot = self.reader.snapshot();
        let image = self.context.node.image();
        let (previous, _) = std::mem::replace(
            &mut *self.shared.latest.lock(),
            (Arc::new(snapshot.clone()), Instant::now()),
        );
        let late = |snapshot: &Snapshot| {
            let facts = Facts::of(&image, name, Some(snapshot.clone()), BTreeMap::new());
            let topics = facts.into_iter().flat_map(|facts| facts.topics.into_values());
            topics
                .filter(|topic| topic.late_offsets() > 0)
                .map(|topic| topic.name)
                .collect::<Vec<_>>()
        };
        if image.mirrors.has_begun_cutover(name) {
            let known = late(&previous);
            for topic in late(&snapshot).iter().filter(|topic| known.binary_search(topic).is_err())
            {
                tracing::warn!(
                    mirror = name,
                    topic,
                    "The source has records after the cutover point, which this cluster lacks. Move the remaining \
                     producers, and run `barnabas mirror repair`"
                );
            }
        }
        snapshot
    }

    /// Combines a snapshot with the metadata, and with the progress of the partitions if a promotion needs it.
    async fn facts(&self, name: &str, snapshot: Snapshot) -> Option<Facts> {
        let image = self.context.node.image();
        let is_draining =
            image.mirrors.topics_of(name).any(|(_, it)| it.state == MirrorState::Draining);
        let progress =
            if is_draining { self.context.progress(name).await } else { BTreeMap::new() };
        Facts::of(&image, name, Some(snapshot), progress)
    }

    async fn carry_out(&mut self, facts: &Facts) {
        let mut changes = Vec::new();
        let mut sent = Vec::new();
        let mut promotions: BTreeMap<(Uuid, u64), Vec<&TopicFacts>> = BTreeMap::new();
        for (topic, step) in steps::next(facts) {
            match step {
                Step::Record(fence) => changes.extend(topic.replace_fence(fence)),
                Step::Send => sent.push(topic),
                Step::Promote(id) => promotions.entry(id).or_default().push(topic),
            }
        }
        if let Err(error) = self.context.submit_all(changes).await {
            tracing::debug!(mirror = %facts.mirror.name, %error, "Failed to record the state of a source fence");
        }
        if sent.is_empty() && promotions.is_empty() {
            return;
        }
        let Ok(source) = self.reader.connect().await else { return };
        let mut errors = fence::send(&self.context, &source, sent.clone()).await;
        for topics in promotions.into_values() {
            if let Err(error) = self.promote(facts, &source, &topics).await {
                errors.extend(topics.iter().map(|topic| (topic.name.clone(), error.clone())));
            }
            sent.extend(topics);
        }
        for topic in sent {
            self.reader.set_step_error(
                topic.id,
                topic.mirrored.state_epoch,
                errors.remove(&topic.name),
            );
        }
        self.publish(&facts.mirror.name);
    }

    /// Completes the promotion of `topics`, unless its final sync finds a reason against that.
    async fn promote(
        &mut self,
        before: &Facts,
        source: &Cluster,
        topics: &[&TopicFacts],
    ) -> Result<(), String> {
        let mirror = &before.mirror;
        let ids = Vec::from_iter(topics.iter().map(|topic| topic.id));
        fence::verify(source, topics).await?;
        let answer = self.reader.final_sync(mirror, source, &ids).await;
        let after = self.facts(&mirror.name, Snapshot { answer, ..self.reader.snapshot() }).await;
        let changes: Vec<MirrorChange> = promotion::complete(
            before,
            &after.unwrap_or_default(),
            topics,
            self.context.node.clock.read().earliest_ms,
        )?;
        self.context.submit_all(changes).await.map_err(message)?;
        tracing::info!(mirror = %mirror.name, topics = topics.len(), "Promoting mirror topics");
        Ok(())
    }
}
