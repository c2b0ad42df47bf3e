//! The throughput, latency, disk usage and consumer lag of a cluster, a topic or a group, summed from the history of each broker.
//!
//! Only Barnabas brokers with an HTTP listener keep a history. The results omit all other brokers and those that do
//! not respond, and they contain only the topics and groups that the user may describe.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use node_common::load_history::{SAMPLE_INTERVAL_MS, SAMPLES_MAX};
use node_common::sort::OrderBy as _;
use protocol_codec::messages::describe_load::{LoadSample, Request, Response};
use protocol_codec::messages::metadata;
use serde::Serialize;

/// A broker that takes longer to respond is omitted.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The number of topics, and of groups, that each broker contributes to the rankings.
const RANKED_PER_BROKER: i32 = 1_000;

/// The history of a broker counts as short if it starts this much later than that of another one.
const SHORT_BY_MS: i64 = 60_000;

/// The subject of a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// All load of the brokers.
    Brokers,
    /// The traffic of a topic.
    Topic(&'a str),
    /// The lag of a group.
    Group(&'a str),
}

/// The recent traffic of a topic or a partition, per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct TrafficRate {
    pub records_in: f64,
    pub bytes_in: f64,
    /// Excludes replication.
    pub bytes_out: f64,
}

/// The load of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ClusterLoad {
    /// `None` if the user may not describe the subject: the cluster, the topic, or the group and all its topics.
    pub history: Option<History>,
    pub busiest_topics: Vec<BusyTopic>,
    pub lagging_groups: Vec<LaggingGroup>,
    /// The brokers that the figures omit because they did not respond.
    pub unreachable_brokers: Vec<i32>,
    /// The brokers that the figures omit because they keep no history.
    pub brokers_without_history: Vec<i32>,
    /// The brokers that the history of a topic or a group omits, because others use all their memory for histories.
    pub brokers_at_limit: Vec<i32>,
    /// The brokers that lack the earlier samples, because they have crashed or are new.
    pub short_histories: Vec<ShortHistory>,
}

/// A broker whose history starts later than that of others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ShortHistory {
    pub broker: i32,
    /// The time of its oldest sample, in ms since the Unix epoch.
    pub time_ms: i64,
}

/// Up to an hour of samples, as columns of equal length. A value is `None` if no broker reported it.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct History {
    /// The end of each interval, in ms since the Unix epoch.
    pub time_ms: Vec<i64>,
    /// This field and the next two are rates per second.
    pub records_in: Vec<Option<f64>>,
    pub bytes_in: Vec<Option<f64>>,
    pub bytes_out: Vec<Option<f64>>,
    /// The median latency of Produce requests on the slowest broker.
    pub produce_p50_ms: Vec<Option<f64>>,
    /// The 99th percentile of that latency on the slowest broker.
    pub produce_p99_ms: Vec<Option<f64>>,
    /// The used fraction of the fullest log directory's file system.
    pub disk_fullest: Vec<Option<f64>>,
    /// The used fraction of all these file systems together.
    pub disk_average: Vec<Option<f64>>,
    /// The lag of all groups in records. It is `None` if a part of it is unknown or hidden by ACLs.
    pub lag: Vec<Option<i64>>,
    /// The age of the oldest record that a group has not consumed. Only the history of a group has it.
    pub time_lag_ms: Vec<Option<f64>>,
}

/// A topic with its traffic.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BusyTopic {
    pub topic: String,
    #[serde(flatten)]
    pub rate: TrafficRate,
}

/// A group with its lag in records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LaggingGroup {
    pub group: String,
    pub lag: i64,
    /// The end offset of a partition is unknown, so the actual lag may be higher.
    #[serde(rename = "partial")]
    pub is_partial: bool,
}

/// Returns the traffic by topic name, from the brokers in `metadata`. Idle topics are absent.
pub async fn topic_rates(
    cluster: &Cluster,
    metadata: &metadata::Response,
) -> BTreeMap<String, TrafficRate> {
    known_topic_rates(cluster, metadata).await.0
}

/// Like [`topic_rates`], and also returns the brokers that have not reported their traffic.
pub(crate) async fn known_topic_rates(
    cluster: &Cluster,
    metadata: &metadata::Response,
) -> (BTreeMap<String, TrafficRate>, Vec<i32>) {
    let request = Request { max_topics: i32::MAX, ..Default::default() };
    let brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    let (responses, load) = collect(cluster, &brokers, request).await;
    (sum_topics(&responses), [load.unreachable_brokers, load.brokers_without_history].concat())
}

/// Returns the history of `subject` on `brokers`. For [`Subject::Brokers`], it ranks up to `ranked` topics and groups.
pub async fn describe(
    cluster: &Cluster,
    brokers: &[i32],
    subject: Subject<'_>,
    ranked: u8,
) -> ClusterLoad {
    let mut request = Request::default();
    match subject {
        Subject::Brokers => {
            request.include_samples = true;
            request.max_topics = RANKED_PER_BROKER;
            request.max_groups = RANKED_PER_BROKER;
        }
        Subject::Topic(name) => request.samples_of_topic = Some(name.into()),
        Subject::Group(name) => request.samples_of_group = Some(name.into()),
    }
    let (responses, mut load) = collect(cluster, brokers, request).await;

    let topics = sum_topics(&responses).into_iter();
    load.busiest_topics = topics.map(|(topic, rate)| BusyTopic { topic, rate }).collect();
    let bytes = |entry: &BusyTopic| entry.rate.bytes_in + entry.rate.bytes_out;
    load.busiest_topics.order_by(|a, b| bytes(b).total_cmp(&bytes(a)));
    load.busiest_topics.truncate(ranked.into());

    load.lagging_groups = sum_groups(&responses);
    load.lagging_groups.order_by_key(|entry| Reverse(entry.lag));
    load.lagging_groups.truncate(ranked.into());

    let samples: Option<Vec<_>> = responses.iter().map(|entry| entry.samples.as_deref()).collect();
    load.history = samples.map(|samples| match subject {
        Subject::Group(_) => sum_samples(&[&join_coordinators(&samples)]),
        Subject::Brokers | Subject::Topic(_) => sum_samples(&samples),
    });
    load
}

/// Returns the responses of the brokers that keep a history, and an empty load that names the other brokers.
async fn collect(
    cluster: &Cluster,
    brokers: &[i32],
    request: Request,
) -> (Vec<Response>, ClusterLoad) {
    let requests = brokers.iter().map(|id| (*id, request.clone())).collect();
    let mut responses = Vec::new();
    let mut load = ClusterLoad::default();
    for (id, result) in cluster.monitoring().send_to_each_within(requests, TIMEOUT).await {
        match result {
            Ok(response) if response.is_sampling => {
                load.brokers_at_limit.extend(response.is_history_omitted.then_some(id));
                load.short_histories
                    .push(ShortHistory { broker: id, time_ms: response.oldest_sample_ms });
                responses.push(response);
            }
            Ok(_) | Err(ClusterError::Unsupported { .. }) => {
                load.brokers_without_history.push(id);
            }
            Err(_) => load.unreachable_brokers.push(id),
        }
    }
    let starts = load.short_histories.iter().map(|it| it.time_ms);
    let oldest_ms = starts.filter(|time_ms| *time_ms >= 0).min().unwrap_or(0);
    load.short_histories.retain(|it| it.time_ms - oldest_ms > SHORT_BY_MS);
    (responses, load)
}

/// Joins the samples of the brokers that have coordinated a group. Two of them can report it while it moves.
fn join_coordinators(brokers: &[&[LoadSample]]) -> Vec<LoadSample> {
    let mut samples: Vec<LoadSample> = brokers.concat();
    samples.order_by_key(|sample| (sample.time_ms, Reverse(sample.lag)));
    samples.dedup_by_key(|sample| sample.time_ms);
    samples
}

fn sum_topics(responses: &[Response]) -> BTreeMap<String, TrafficRate> {
    let mut rates: BTreeMap<String, TrafficRate> = BTreeMap::new();
    for topic in responses.iter().flat_map(|response| &response.topics) {
        let rate = rates.entry(topic.name.to_string()).or_default();
        rate.records_in += topic.records_in;
        rate.bytes_in += topic.bytes_in;
        rate.bytes_out += topic.bytes_out;
    }
    rates
}

fn sum_groups(responses: &[Response]) -> Vec<LaggingGroup> {
    let mut groups: BTreeMap<&str, (i64, bool)> = BTreeMap::new();
    for group in responses.iter().flat_map(|response| &response.groups) {
        let (lag, is_partial) = groups.entry(&group.group_id).or_default();
        *lag = lag.saturating_add(group.lag);
        *is_partial |= group.is_partial;
    }
    let entry = |(group, (lag, is_partial)): (&str, (i64, bool))| LaggingGroup {
        group: group.to_owned(),
        lag,
        is_partial,
    };
    groups.into_iter().map(entry).collect()
}

/// Combines the samples of all brokers by time.
fn sum_samples(brokers: &[&[LoadSample]]) -> History {
    let mut by_time: BTreeMap<i64, Vec<&LoadSample>> = BTreeMap::new();
    for sample in brokers.iter().copied().flatten() {
        by_time.entry(sample.time_ms).or_default().push(sample);
    }
    // Some brokers may be about to take the newest sample, which would look like a drop in throughput.
    let mut counts = by_time.values().rev().map(Vec::len);
    if counts.next().zip(counts.next()).is_some_and(|(newest, previous)| newest < previous) {
        by_time.pop_last();
    }
    let mut history = History::default();
    let (Some(first), Some(last)) = (by_time.keys().next(), by_time.keys().next_back()) else {
        return history;
    };
    let newest_first =
        std::iter::successors(Some(*last), |time| time.checked_sub(SAMPLE_INTERVAL_MS));
    let times: Vec<i64> = newest_first.take_while(|time| time >= first).take(SAMPLES_MAX).collect();
    for time_ms in times.into_iter().rev() {
        history.push(time_ms, by_time.get(&time_ms).map(Vec::as_slice).unwrap_or_default());
    }
    history
}

impl History {
    /// Appends the combination of the brokers' samples for one interval. Negative values are unknown.
    fn push(&mut self, time_ms: i64, samples: &[&LoadSample]) {
        let combine = |value: fn(&LoadSample) -> f64, operation: fn(f64, f64) -> f64| {
            let known = samples.iter().map(|sample| value(sample)).filter(|value| *value >= 0.0);
            known.reduce(operation)
        };
        // More digits would only enlarge the JSON.
        let round = |value: f64| (value * 1000.0).round() / 1000.0;
        let sum = |value: fn(&LoadSample) -> f64| combine(value, |a, b| a + b).map(round);
        let max = |value: fn(&LoadSample) -> f64| combine(value, f64::max).map(round);
        self.time_ms.push(time_ms);
        self.records_in.push(sum(|sample| sample.records_in));
        self.bytes_in.push(sum(|sample| sample.bytes_in));
        self.bytes_out.push(sum(|sample| sample.bytes_out));
        self.produce_p50_ms.push(max(|sample| sample.produce_p50_us as f64 / 1e3));
        self.produce_p99_ms.push(max(|sample| sample.produce_p99_us as f64 / 1e3));
        self.disk_fullest.push(max(|sample| sample.disk_fullest));
        let used = sum(|sample| sample.disk_used_bytes as f64);
        let total = sum(|sample| sample.disk_total_bytes as f64).filter(|total| *total > 0.0);
        self.disk_average.push(used.zip(total).map(|(used, total)| round(used / total)));
        self.time_lag_ms.push(max(|sample| sample.time_lag_ms as f64));
        let lags = samples.iter().map(|sample| (sample.lag >= 0).then_some(sample.lag));
        self.lag.push(lags.reduce(|a, b| Some(a?.saturating_add(b?))).flatten());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_two_coordinators_report_counts_once() {
        let sample = |(slot, lag): (i64, i64)| LoadSample {
            time_ms: slot * SAMPLE_INTERVAL_MS,
            lag,
            ..Default::default()
        };
        let old = [(1, 5), (2, 6), (3, -1), (4, -1)].map(sample);
        let new = [(2, 6), (3, -1), (4, 8)].map(sample);
        let history = sum_samples(&[&join_coordinators(&[&old, &new])]);
        assert_eq!(history.lag, [Some(5), Some(6), None, Some(8)]);
    }

    #[test]
    fn sums_brokers_marks_gaps_and_waits_for_the_newest_sample() {
        let sample = |slot: i64, records_in, produce_p99_us, lag| LoadSample {
            time_ms: slot * SAMPLE_INTERVAL_MS,
            records_in,
            produce_p99_us,
            lag,
            ..Default::default()
        };
        let first = [sample(1, 1.0, 2000, 5), sample(3, 2.0, -1, 6), sample(4, 3.0, -1, 7)];
        let second = [sample(1, 10.0, 500, 50), sample(3, 20.0, -1, -1)];
        let history = sum_samples(&[&first, &second]);
        assert_eq!(history.time_ms, [5_000, 10_000, 15_000]);
        assert_eq!(history.records_in, [Some(11.0), None, Some(22.0)]);
        assert_eq!(history.produce_p99_ms, [Some(2.0), None, None]);
        assert_eq!(history.lag, [Some(55), None, None]);
    }
}
