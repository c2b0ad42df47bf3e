//! Samples the lag of the groups that this broker coordinates, and publishes it with its causes.
//!
//! Each round takes a sample of every group, completes it with DescribeLag requests to the leaders, and passes it to
//! [`broker_coordinator::lag`]. Requests and scrapes read only the published result. The samples also decide which
//! overdue offsets expire.
//!
//! A sample is larger than the offsets that it copies, so a round works in batches. The samples and the findings each
//! have half of [`defaults::LAG_SAMPLES`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_coordinator::group::view::GroupView;
use broker_coordinator::lag::{
    Cause, Finding, GroupHistory, GroupSample, LeaderSample, PartitionKey, PartitionSample, Round,
};
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::NO_OFFSET;
use controller::MetadataImage;
use node_common::blocking;
use node_common::clock::Clock;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::load_history::{GroupLags, RESOURCES_MAX, SAMPLE_INTERVAL_MS};
use node_common::memory::defaults;
use node_common::sort::OrderBy as _;
use node_common::task::{TaskSet, spawn};
use protocol_codec::messages::describe_lag::{
    ClientState, LagClient, LagQuery, LogState, OffsetLag, Request, Response,
};
use protocol_codec::{BrokerId, StrBytes};
use tokio::time::{Instant, timeout, timeout_at};

use broker_data_plane::broker::Broker;
use broker_data_plane::share::persister;

/// The next round is delayed by one interval per this number of partitions, which bounds the CPU usage.
const PARTITIONS_PER_INTERVAL: usize = 5_000;

/// This many bytes of assignments count as one partition. A client can fill an assignment with any partition numbers.
const ASSIGNMENT_BYTES_PER_PARTITION: usize = 256;

/// The causes are incomplete if no round has measured all groups for this time plus two rounds. A failover is shorter.
const INCOMPLETE_AFTER_MS: i64 = 25_000;

/// The lag is measured at least once a minute.
const INTERVALS_MAX: usize = 12;

/// A round starts this long before the web console takes its sample, which includes the result.
const LEAD_MS: i64 = 300;

/// The number of partitions, summed over the groups, whose history is kept on a node with enough memory.
const HISTORIES_MAX: usize = 50_000;

/// The approximate memory for one partition of one group.
const HISTORY_BYTES: usize = 700;
const SAMPLE_BYTES: usize = 300;
/// The findings of the previous round remain until the current one is published.
const FINDING_BYTES: usize = 2 * size_of::<Finding>();

/// The lag is unknown if a leader or a share coordinator takes longer to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

const CONCURRENT_SHARE_REQUESTS: usize = 16;

/// The distinct offsets and clients of all groups in one partition, and the leader's response for them.
#[derive(Default)]
struct Query {
    lags: BTreeMap<i64, Option<OffsetLag>>,
    /// By client ID and address.
    clients: BTreeMap<(StrBytes, StrBytes), Option<ClientState>>,
    log: Option<Arc<LogState>>,
}

type Queries = BTreeMap<PartitionKey, Query>;

/// The results of the batches of a round so far.
#[derive(Default)]
struct Results {
    histories: BTreeMap<StrBytes, GroupHistory>,
    /// The numbers of further partitions for which a history and a finding can be kept.
    history_room: usize,
    finding_room: usize,
    causes: BTreeMap<StrBytes, Vec<Finding>>,
    lags: Vec<GroupLags>,
    /// The lag of all running groups, and whether a part of it is unknown.
    total: i64,
    is_partial: bool,
}

/// Returns the number of partitions, summed over the groups, whose offsets may be copied at a time.
pub(super) fn batch_size() -> usize {
    capacity(SAMPLE_BYTES)
}

fn capacity(item_bytes: usize) -> usize {
    defaults::LAG_SAMPLES.bytes() / 2 / item_bytes
}

/// Starts the task, which ends with the node.
pub(super) fn start(broker: &Arc<Broker>) {
    mark_complete(broker, 1);
    spawn(run(Arc::downgrade(broker), broker.clock()));
}

/// Records that all groups have been measured. The next round starts after `intervals`.
fn mark_complete(broker: &Broker, intervals: usize) {
    let rounds_ms = 2 * SAMPLE_INTERVAL_MS * i64::try_from(intervals).unwrap_or(1);
    let until_ms = broker.clock().monotonic_ms() + INCOMPLETE_AFTER_MS + rounds_ms;
    broker.lag().complete_until_ms.store(until_ms, Ordering::Relaxed);
}

async fn run(broker: Weak<Broker>, clock: Clock) {
    let mut histories = BTreeMap::new();
    let mut intervals = 1;
    loop {
        for _ in 0..intervals {
            // The margin prevents a second round in the same interval if the timer fires early by the wall clock.
            let phase_ms = (clock.wall_ms() + 2 * LEAD_MS).rem_euclid(SAMPLE_INTERVAL_MS);
            let wait_ms = SAMPLE_INTERVAL_MS - phase_ms + LEAD_MS;
            tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;
        }
        let Some(broker) = broker.upgrade().filter(|it| !it.node().is_draining()) else { return };
        let partitions = Box::pin(round(&broker, &mut histories, intervals > 1)).await;
        intervals = (1 + partitions / PARTITIONS_PER_INTERVAL).min(INTERVALS_MAX);
        let is_complete = broker.metrics().load.read().lag.is_some();
        if is_complete {
            mark_complete(&broker, intervals);
        }
    }
}

/// Runs one round, and returns its cost as a number of partitions, summed over the groups.
async fn round(
    broker: &Broker,
    histories: &mut BTreeMap<StrBytes, GroupHistory>,
    is_long: bool,
) -> usize {
    let were_loaded = are_groups_loaded(broker);
    // A group without a history can only be found stopped or inactive, so the most active groups get theirs first.
    let rank =
        |group: &GroupView<'_>| (group.member_count() > 0, group.last_commit_ms().unwrap_or(-1));
    let batches = blocking::allow_if(is_long, || broker.groups().batches(batch_size(), rank));
    let is_long = is_long || batches.len() > 1;
    let mut results = Results {
        history_room: (defaults::LAG_HISTORIES.bytes() / HISTORY_BYTES).min(HISTORIES_MAX),
        finding_room: capacity(FINDING_BYTES),
        ..Results::default()
    };
    let mut cost = 0;
    let mut silent = BTreeSet::new();
    for ids in batches {
        let image = broker.image();
        let uncommitted_max = batch_size().min(HISTORIES_MAX);
        let mut groups =
            blocking::allow_if(is_long, || broker.groups().samples(&image, &ids, uncommitted_max));
        for group in &mut groups {
            if let Some(history) = histories.get(&group.id) {
                history.prepare(group);
            }
        }
        measure(broker, &image, &mut groups, &mut silent, is_long).await;
        blocking::allow_if(is_long, || {
            broker.groups().expire_finished_offsets(&groups);
            results.add(broker, histories, &mut groups);
        });
        for group in &groups {
            cost +=
                group.partitions.len() + group.assignment_bytes / ASSIGNMENT_BYTES_PER_PARTITION;
        }
    }
    // An incomplete total would look as if the consumers had caught up.
    let is_complete = were_loaded && are_groups_loaded(broker) && !results.is_partial;
    *histories = results.histories;
    broker.lag().causes.store(Arc::new(results.causes));
    let mut load = broker.metrics().load.write();
    load.groups = results.lags;
    load.lag = is_complete.then_some(results.total);
    cost
}

/// Completes the samples with the responses of the share coordinators and the leaders. `silent` has the leaders that
/// have not responded in this round, so that a hung one delays only one batch.
async fn measure(
    broker: &Broker,
    image: &MetadataImage,
    groups: &mut [GroupSample],
    silent: &mut BTreeSet<BrokerId>,
    is_long: bool,
) {
    add_share_offsets(broker, image, groups).await;
    let (mut queries, requests) = blocking::allow_if(is_long, || {
        let queries = queries(groups);
        let requests = requests(image, &queries);
        (queries, requests)
    });
    let responses = query_leaders(broker, requests, silent).await;
    blocking::allow_if(is_long, || {
        for (request, response) in responses {
            record(&mut queries, request, response);
        }
        for group in groups {
            for (key, partition) in &mut group.partitions {
                // A share partition lacks its offset only if its coordinator has not responded.
                let query =
                    queries.get(key).filter(|_| !group.is_share || partition.committed.is_some());
                partition.leader = query.and_then(|query| query.sample_for(partition));
            }
        }
    });
}

/// Adds the start offsets of share groups, and removes their partitions that have none yet.
async fn add_share_offsets(broker: &Broker, image: &MetadataImage, groups: &mut [GroupSample]) {
    let deadline = Instant::now() + TIMEOUT;
    let mut tasks = TaskSet::default();
    let mut results = Vec::new();
    for (number, group) in groups.iter().enumerate() {
        for key in group.partitions.keys() {
            let topic = image.topics.by_name(&key.0);
            let Some(topic) = topic.filter(|_| group.is_share && Instant::now() < deadline) else {
                break;
            };
            let share_key = ShareKey::new(&group.id, topic.id, key.1);
            let context = broker.share_context().clone();
            let key = key.clone();
            tasks.spawn(async move {
                let summary = timeout_at(deadline, persister::summarize(&context, &share_key));
                Some((number, key, summary.await.ok()?.ok()?))
            });
            if tasks.len() == CONCURRENT_SHARE_REQUESTS {
                results.extend(tasks.join_next().await.and_then(Result::ok));
            }
        }
    }
    results.extend(tasks.join_all().await);
    for (number, key, summary) in results.into_iter().flatten() {
        let Some(group) = groups.get_mut(number) else { continue };
        if summary.start_offset == NO_OFFSET {
            group.partitions.remove(&key);
        } else if let Some(partition) = group.partitions.get_mut(&key) {
            partition.committed = Some(summary.start_offset);
            partition.done = i64::from(summary.complete_count.max(0));
        }
    }
}

fn queries(groups: &[GroupSample]) -> Queries {
    let mut queries = Queries::new();
    for (key, partition) in groups.iter().flat_map(|group| &group.partitions) {
        let query = queries.entry(key.clone()).or_default();
        query.lags.insert(partition.measured_at(), None);
        query.clients.extend(client_of(partition).map(|client| (client, None)));
    }
    queries
}

fn client_of(partition: &PartitionSample) -> Option<(StrBytes, StrBytes)> {
    partition.owner.as_ref().map(|owner| (owner.client_id.clone(), owner.host.clone()))
}

fn requests(image: &MetadataImage, queries: &Queries) -> BTreeMap<BrokerId, Request> {
    // A leader may spend half of the timeout on reading its logs.
    let timeout_ms = i32::try_from(TIMEOUT.as_millis() / 2).unwrap_or(i32::MAX);
    let mut requests = BTreeMap::new();
    for ((topic, partition), query) in queries {
        let leader = image.topics.by_name(topic).and_then(|it| it.partition(*partition)?.leader);
        let Some(leader) = leader else { continue };
        let clients = query.clients.keys().cloned();
        let request = requests.entry(leader);
        request.or_insert(Request { timeout_ms, partitions: Vec::new() }).partitions.push(
            LagQuery {
                topic: topic.clone(),
                partition: *partition,
                offsets: query.lags.keys().copied().collect(),
                clients: clients.map(|(client_id, host)| LagClient { client_id, host }).collect(),
            },
        );
    }
    requests
}

/// Sends the requests, and omits the leaders that fail or do not respond.
async fn query_leaders(
    broker: &Broker,
    requests: BTreeMap<BrokerId, Request>,
    silent: &mut BTreeSet<BrokerId>,
) -> Vec<(Request, Response)> {
    let mut tasks = TaskSet::default();
    let mut local = None;
    let mut responses = Vec::new();
    for (leader, request) in requests {
        if leader == broker.node_id() {
            local = Some(request);
        } else if let Some(client) = broker.lag().client(leader)
            && silent.insert(leader)
        {
            tasks.spawn(async move {
                let response = timeout(TIMEOUT, client.call(0, &request)).await.ok()?.ok()?;
                Some((leader, request, response))
            });
        }
    }
    if let Some(request) = local {
        let response = broker.lag().measure(&request, None).await;
        responses.push((request, response));
    }
    while let Some(result) = tasks.join_next().await {
        if let Ok(Some((leader, request, response))) = result {
            silent.remove(&leader);
            responses.push((request, response));
        }
    }
    responses
}

fn record(queries: &mut Queries, request: Request, response: Response) {
    for (sent, result) in request.partitions.into_iter().zip(response.partitions) {
        let Some(query) = queries.get_mut(&(sent.topic, sent.partition)) else { continue };
        query.lags.values_mut().zip(result.lags).for_each(|(slot, lag)| *slot = Some(lag));
        query.clients.values_mut().zip(result.clients).for_each(|(slot, it)| *slot = Some(it));
        query.log = result.log.map(Arc::new);
    }
}

impl Query {
    fn sample_for(&self, partition: &PartitionSample) -> Option<LeaderSample> {
        let client = client_of(partition).and_then(|client| self.clients.get(&client)?.clone());
        let lag = self.lags.get(&partition.measured_at())?.clone()?;
        Some(LeaderSample { log: self.log.clone()?, lag, client: client.map(Box::new) })
    }
}

impl Results {
    /// Adds a batch. Its histories move out of `before`.
    fn add(
        &mut self,
        broker: &Broker,
        before: &mut BTreeMap<StrBytes, GroupHistory>,
        groups: &mut [GroupSample],
    ) {
        let round = Round {
            now_ms: broker.clock().monotonic_ms(),
            wall_ms: broker.clock().wall_ms(),
            timeout_ms: broker.config().offsets.stall_timeout_ms,
        };
        groups.order_by_key(|group| Reverse((group.members > 0, group.last_commit_ms)));
        for group in &*groups {
            let mut history = before.remove(&group.id).unwrap_or_default();
            let findings = history.observe(group, round);
            if let Some(habit) = history.habit.clone().filter(|_| history.habit != group.habit) {
                broker.groups().set_habit(&group.id, habit);
            }
            if let Some(left) = self.history_room.checked_sub(1 + group.partitions.len()) {
                self.history_room = left;
                self.histories.insert(group.id.clone(), history);
            }
            self.add_lag(group, &findings);
            self.add_findings(&group.id, findings);
        }
        self.lags.sort_by_cached_key(|group| (group.is_inactive, Reverse(total_lag(group))));
        self.lags.truncate(RESOURCES_MAX);
    }

    fn add_lag(&mut self, group: &GroupSample, findings: &[Finding]) {
        let Some(mut lags) = group_lags(group) else { return };
        let is_inactive = |finding: &Finding| finding.diagnosis.cause == Cause::Inactive;
        lags.is_inactive = !findings.is_empty() && findings.iter().all(is_inactive);
        if !lags.is_inactive {
            self.total = self.total.saturating_add(total_lag(&lags));
            self.is_partial |= lags.is_partial;
        }
        self.lags.push(lags);
    }

    fn add_findings(&mut self, group: &StrBytes, mut findings: Vec<Finding>) {
        if findings.len() > self.finding_room {
            // One partition stands for its neighbours with the same cause, so that the group is still reported.
            findings.dedup_by_key(|it| {
                (it.partition.0.clone(), it.diagnosis.cause.name(), it.diagnosis.is_problem)
            });
        }
        findings.shrink_to_fit();
        self.finding_room = self.finding_room.saturating_sub(findings.len());
        if !findings.is_empty() {
            self.causes.insert(group.clone(), findings);
        }
    }
}

/// Returns whether every group has a coordinator, and this broker has loaded its own groups.
fn are_groups_loaded(broker: &Broker) -> bool {
    let image = broker.image();
    let (_, loading) = broker.groups().partitions();
    let has_leaders = image
        .topics
        .by_name(OFFSETS_TOPIC)
        .is_none_or(|topic| topic.partitions().all(|partition| partition.leader.is_some()));
    has_leaders && loading == 0 && !broker.connectivity().is_isolated()
}

fn total_lag(group: &GroupLags) -> i64 {
    group.topics.iter().map(|(_, lag)| *lag).fold(0, i64::saturating_add)
}

/// Sums the lag by topic. Returns `None` if the group has no offsets.
fn group_lags(group: &GroupSample) -> Option<GroupLags> {
    let mut lags = GroupLags { group: group.id.clone(), ..GroupLags::default() };
    let mut topics: BTreeMap<&StrBytes, (i64, i64, bool)> = BTreeMap::new();
    for ((topic, _), partition) in &group.partitions {
        if partition.committed.is_none() && !group.is_share {
            continue;
        }
        let (records, time_ms, is_exact) = topics.entry(topic).or_insert((0, 0, true));
        lags.is_partial |= partition.leader.is_none();
        *records = records.saturating_add(partition.records().unwrap_or(0));
        let known_ms = partition.leader.as_ref().map(|it| it.lag.time_ms).filter(|ms| *ms >= 0);
        *is_exact &= known_ms.is_some();
        *time_ms = known_ms.unwrap_or(0).max(*time_ms);
    }
    for (topic, (records, time_ms, is_exact)) in topics {
        // A lower bound keeps the alert firing, but 0 would claim that the group has caught up.
        if is_exact || time_ms > 0 {
            lags.time_lags.push((topic.clone(), time_ms));
        }
        lags.topics.push((topic.clone(), records));
    }
    (!lags.topics.is_empty()).then_some(lags)
}
