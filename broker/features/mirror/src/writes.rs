//! Observes which topics and producers write in each cluster.
//!
//! The growth of the end offsets reveals every write. The producer state attributes writes to the producers that have an
//! ID. A write is dated when it is observed, because producers choose the timestamps of their records.

mod history;
pub(crate) mod read;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::PeerRequest;
use broker_client::json_api::mirror::writes::{PartitionSample, Writes, WritesStatus};
use controller::MetadataImage;
use controller::features::mirror::image::MirrorState;
use parking_lot::Mutex;
use protocol_codec::Uuid;
use tokio::time::{Instant, sleep};

use self::history::{History, Producers, add_sample, millis};
use crate::context::{Context, LocalTopic, message};
use crate::promotion::SourceEnds;
use crate::source::Source;
use crate::topics::SourceTopics;

const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The interval grows by this multiple of the time that reading the producers and the topics took, which bounds the load on the leaders.
const INTERVAL_FACTOR: u32 = 10;

/// Limits the size of a DescribeProducers response.
const TOPICS_PER_REQUEST: usize = 50;

/// Observes the writes to the topics of one mirror. It stores nothing, so another broker begins a new observation.
#[derive(Debug, Default)]
pub(crate) struct WriteWatcher(Mutex<(Option<Instant>, WritesStatus)>);

/// The topics of one cluster, by local topic ID.
#[derive(Debug, Default)]
struct Side(BTreeMap<Uuid, History>);

impl WriteWatcher {
    pub(crate) fn status(&self) -> WritesStatus {
        let (began, status) = self.0.lock().clone();
        WritesStatus { age_ms: began.map(|at| millis(at.elapsed())), ..status }
    }

    /// Runs until it is aborted.
    pub(crate) async fn run(&self, context: &Context, mirror: &str, source: Source) {
        let mut remote = Side::default();
        let mut local = Side::default();
        loop {
            let began = Instant::now();
            let image = context.node.image();
            let topics = LocalTopic::all(&image, mirror);
            let cluster = if image.mirrors.get(mirror).is_some_and(|it| !it.is_paused) {
                source.cluster().await.map_err(|error| error.to_string())
            } else {
                Err("the mirror is paused; resume it".to_owned())
            };
            let changed = remote.observe_ends(&cluster, &topics).await;
            let reading = Instant::now();
            let mut missing_topics = None;
            if let Ok(cluster) = &cluster {
                remote.observe_producers(cluster, &changed).await;
                missing_topics = find_missing(&image, mirror, cluster, &topics).await;
            }
            local.observe_destination(context, mirror, &topics).await;
            let status = WritesStatus {
                age_ms: None,
                missing_topics,
                source: remote.report(&topics),
                destination: local.report(&topics),
            };
            *self.0.lock() = (Some(began), status);
            sleep(INTERVAL_MAX.min(INTERVAL_MIN + reading.elapsed() * INTERVAL_FACTOR)).await;
        }
    }
}

/// Lists the source's topics, because the sync of the topics ends with the last cutover.
async fn find_missing(
    image: &MetadataImage,
    mirror: &str,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
) -> Option<Vec<String>> {
    let listed = SourceTopics::read(source, None).await.ok()?;
    let mut names = listed.selected(image.mirrors.get(mirror)?).ok()?;
    let mirrored: BTreeSet<&str> = topics.iter().map(|local| local.name()).collect();
    names.retain(|name| !mirrored.contains(name));
    Some(names.into_iter().map(str::to_owned).collect())
}

impl Side {
    fn topic(&mut self, local: &LocalTopic<'_>) -> &mut History {
        self.0.entry(local.topic.id).or_default()
    }

    /// Reads the source's end offsets, and returns the topics whose producers may have changed.
    async fn observe_ends<'a>(
        &mut self,
        source: &Result<Cluster, String>,
        topics: &[LocalTopic<'a>],
    ) -> Vec<LocalTopic<'a>> {
        let sent = Instant::now();
        let mut ends = SourceEnds::default();
        let result = match source {
            Ok(source) => ends.observe(source, topics).await.map_err(message),
            Err(reason) => Err(reason.clone()),
        };
        let mut changed = Vec::new();
        for local in topics {
            let offsets = result.clone().and_then(|()| {
                let reason = "the source does not report all end offsets; check that the topic \
                              exists there and that its partitions have leaders";
                let offsets = ends.offsets(local.topic.id).ok_or(reason)?;
                Ok(offsets.into_iter().fold(0, i64::saturating_add))
            });
            let history = self.topic(local);
            history.observe_offsets(offsets, sent, Instant::now());
            changed.extend(history.needs_producers().then_some(*local));
        }
        changed
    }

    async fn observe_producers(&mut self, source: &Cluster, topics: &[LocalTopic<'_>]) {
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let names: Vec<&str> = chunk.iter().map(|local| local.name()).collect();
            let mut described = read::source_producers(source, &names).await;
            for local in chunk {
                if let Some(producers) = described.remove(local.name()) {
                    self.topic(local).observe_producers(producers);
                }
            }
        }
        let unnamed = self.unnamed();
        if !unnamed.is_empty()
            && let Ok(names) = read::source_transactional_ids(source, unnamed).await
        {
            self.name(names);
        }
    }

    async fn observe_destination(
        &mut self,
        context: &Context,
        mirror: &str,
        topics: &[LocalTopic<'_>],
    ) {
        let sent = Instant::now();
        let is_writable = |local: &LocalTopic<'_>| local.mirrored.state == MirrorState::Writable;
        let mut totals: BTreeMap<String, (usize, i64, Producers)> = BTreeMap::new();
        if topics.iter().any(is_writable) {
            let request = PeerRequest::Writes { mirror: mirror.to_owned() };
            for sample in context.gather::<PartitionSample>(request).await {
                let (partitions, offsets, producers) = totals.entry(sample.topic).or_default();
                *partitions += 1;
                *offsets = offsets.saturating_add(sample.offsets);
                for (id, producer) in sample.producers {
                    add_sample(producers, id, producer);
                }
            }
        }
        for local in topics {
            let (partitions, offsets, producers) = totals.remove(local.name()).unwrap_or_default();
            let history = self.topic(local);
            if !is_writable(local) {
                // Every write after the cutover is then new, and a failback forgets the earlier ones.
                *history = History::default();
                history.observe_offsets(Ok(0), sent, sent);
                history.observe_producers(Producers::new());
            } else if partitions == local.topic.partitions().len() {
                history.observe_offsets(Ok(offsets), sent, Instant::now());
                history.observe_producers(producers);
            } else {
                let reason = "a partition has no available leader; run barnabas cluster status";
                history.observe_offsets(Err(reason.to_owned()), sent, sent);
            }
        }
        let unnamed = self.unnamed();
        if !unnamed.is_empty() {
            self.name(context.gather(PeerRequest::TransactionalIds(unnamed)).await);
        }
    }

    /// Returns the IDs of the reported producers whose transactional IDs have not been looked up.
    fn unnamed(&self) -> Vec<i64> {
        let ids: BTreeSet<i64> = self.0.values().flat_map(History::unnamed).collect();
        ids.into_iter().collect()
    }

    fn name(&mut self, names: Vec<(i64, String)>) {
        let names: BTreeMap<i64, String> = names.into_iter().collect();
        for history in self.0.values_mut() {
            history.name(&names);
        }
    }

    /// Returns the writes to `topics` by name, and forgets all other topics.
    fn report(&mut self, topics: &[LocalTopic<'_>]) -> BTreeMap<String, Writes> {
        let mut previous = std::mem::take(&mut self.0);
        let mut report = BTreeMap::new();
        for local in topics {
            if let Some(history) = previous.remove(&local.topic.id) {
                report.insert(local.name().to_owned(), history.report());
                self.0.insert(local.topic.id, history);
            }
        }
        report
    }
}
