//! Group metrics for `/metrics`: the number of groups of each kind, and their offsets and lag.
//!
//! Coordinators report these, so they also cover empty groups, where lag matters most. A share group has a coordinator
//! per partition, so its lag for a topic is the sum over all brokers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use broker_coordinator::group::metrics;
use broker_coordinator::group::metrics::GroupGauges;
use broker_coordinator::group::view::{GroupView, PROTOCOLS};
use broker_coordinator::lag::Finding;
use broker_coordinator::runtime::budget::StateBudget;
use broker_coordinator::share::state::NO_OFFSET;
use broker_data_plane::broker::Broker;
use broker_metrics::kafka;
use broker_metrics::lag::{LagSeries, PartitionLag};
use node_common::prometheus::exposition::Exposition;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::{Offset, StrBytes, Uuid};
use storage::lag;

use crate::run::lag_monitor::batch_size;

/// A group's offsets in one topic.
#[derive(Debug)]
struct TopicProgress {
    group: StrBytes,
    topic: StrBytes,
    partitions: Vec<PartitionProgress>,
}

/// A group's offset in one partition.
#[derive(Debug)]
struct PartitionProgress {
    partition: i32,
    committed_offset: i64,
    /// The number of records after that offset that a share group has completed.
    done: i64,
}

/// Running groups and then small ones are the first to get a series per partition. The order rarely changes, so the
/// series do not come and go.
fn rank(group: &GroupView<'_>) -> (bool, i64) {
    (group.member_count() > 0, -i64::try_from(group.offset_count()).unwrap_or(i64::MAX))
}

/// Returns the offsets of the groups in `ids`, ordered by [`rank`].
fn group_progress(broker: &Broker, ids: &BTreeSet<StrBytes>) -> Vec<TopicProgress> {
    let mut groups = Vec::new();
    let partition =
        |(partition, committed_offset)| PartitionProgress { partition, committed_offset, done: 0 };
    broker.groups().visit(|group| {
        let Some(id) = ids.get(group.id()) else { return };
        let topics = group.committed().map(|(topic, offsets)| TopicProgress {
            group: id.clone(),
            topic: topic.into(),
            partitions: offsets.map(partition).collect(),
        });
        groups.push((Reverse(rank(&group)), topics.collect::<Vec<_>>()));
    });
    groups.order_by_key(|(rank, _)| *rank);
    groups.into_iter().flat_map(|(_, topics)| topics).collect()
}

pub(in crate::run) fn collect(broker: &Broker, out: &mut Exposition) {
    let mut totals = GroupGauges::default();
    broker.groups().visit(|group| {
        totals.add(group.protocol(), group.state(), group.offset_count());
        kafka::group_members(out, group.id(), group.member_count());
    });
    // Computing the lag reads the logs, so it is done outside the coordinator to avoid blocking groups.
    let mut series = LagSeries::new(out);
    add_lag(broker, share_group_progress(broker), &mut series);
    for ids in broker.groups().batches(batch_size(), rank) {
        add_lag(broker, group_progress(broker, &ids), &mut series);
    }
    series.finish();
    time_lags(broker, out);
    causes(broker, out);
    totals.collect(&PROTOCOLS, out);
    broker.groups().config().metrics.collect(Instant::now(), out);
    let (active, loading) = broker.groups().partitions();
    let name = "kafka_server_group_coordinator_metrics_num_partitions";
    metrics::coordinator_partitions(out, name, active, loading);
    let (active, loading) = broker.shares().coordinator().partitions();
    let name = "kafka_server_share_coordinator_metrics_num_partitions";
    metrics::coordinator_partitions(out, name, active, loading);
    state_budget(broker, &broker.groups().config().budget, out);
}

/// Writes the time lags of the last background sample.
fn time_lags(broker: &Broker, out: &mut Exposition) {
    let help = "The age of the group's first unconsumed record, as the maximum over the topic's partitions.";
    let history = broker.metrics().load.read();
    for group in &history.groups {
        for (topic, time_ms) in &group.time_lags {
            let labels = [("consumergroup", &*group.group), ("topic", &**topic)];
            out.gauge("barnabas_consumergroup_lag_seconds", help, &labels, *time_ms as f64 / 1e3);
        }
    }
}

/// Writes the causes of the last background sample.
fn causes(broker: &Broker, out: &mut Exposition) {
    let count_help = "The partitions in which the group's lag has this cause.";
    let stall_help =
        "The time for which records have waited without progress. Only problems have a series.";
    let causes = broker.lag().causes.load_full();
    let mut groups: Vec<_> = causes.iter().collect();
    // A scrape that is too large keeps the first series.
    groups.sort_by_cached_key(|(_, findings)| !findings.iter().any(|it| it.diagnosis.is_problem));
    for (group, findings) in groups {
        let mut totals: BTreeMap<(&str, &str), (u32, Option<i64>)> = BTreeMap::new();
        for Finding { partition, stalled_ms, diagnosis, .. } in findings {
            let (count, longest_ms) =
                totals.entry((&partition.0, diagnosis.cause.name())).or_default();
            *count += 1;
            *longest_ms = diagnosis.is_problem.then_some(*stalled_ms).max(*longest_ms);
        }
        for ((topic, cause), (count, longest_ms)) in totals {
            let labels = [("consumergroup", &**group), ("topic", topic), ("cause", cause)];
            out.gauge(
                "barnabas_consumergroup_lagging_partitions",
                count_help,
                &labels,
                f64::from(count),
            );
            if let Some(ms) = longest_ms {
                out.gauge(
                    "barnabas_consumergroup_stalled_seconds",
                    stall_help,
                    &labels,
                    ms as f64 / 1e3,
                );
            }
        }
    }
}

fn state_budget(broker: &Broker, budget: &StateBudget, out: &mut Exposition) {
    for (kind, bytes) in budget.usage().by_kind {
        let help = "The estimated memory of this broker's coordinator and producer state.";
        out.gauge("barnabas_state_bytes", help, &[("kind", kind)], bytes as f64);
    }
    let help = "Idle producers that a replica has dropped before their expiration to free memory.";
    let evicted = broker.log_manager().producer_count().evicted();
    out.counter("barnabas_producer_evictions_total", help, &[], evicted);
    let help = "Requests and assignments that were rejected because of barnabas.state.max.bytes.";
    out.counter("barnabas_state_rejections_total", help, &[], budget.rejections());
}

fn share_group_progress(broker: &Broker) -> Vec<TopicProgress> {
    let mut by_topic: BTreeMap<(StrBytes, Uuid), Vec<PartitionProgress>> = BTreeMap::new();
    broker.shares().coordinator().visit_machines(|machine| {
        let initialized =
            machine.summaries().filter(|(_, summary)| summary.start_offset != NO_OFFSET);
        for (key, summary) in initialized {
            by_topic.entry((key.group.clone(), key.topic_id)).or_default().push(
                PartitionProgress {
                    partition: key.partition,
                    committed_offset: summary.start_offset,
                    done: i64::from(summary.complete_count.max(0)),
                },
            );
        }
    });
    let image = broker.image();
    let progress = by_topic.into_iter().filter_map(|((group, topic_id), partitions)| {
        let topic = StrBytes::from(&*image.topics.by_id(&topic_id)?.name);
        Some(TopicProgress { group, topic, partitions })
    });
    progress.collect()
}

fn add_lag(broker: &Broker, progress: Vec<TopicProgress>, series: &mut LagSeries<'_>) {
    let sampled = sampled_lags(broker, &progress);
    for (TopicProgress { group, topic, partitions }, sampled) in progress.into_iter().zip(sampled) {
        let measure = |PartitionProgress { partition, committed_offset, done }| {
            let replica = broker.replicas().partition(&topic, partition);
            // Computing the lag may read the log, which would block on a hung disk.
            let log = replica.as_ref().filter(|it| !it.is_hung()).and_then(|it| it.log());
            let lag =
                log.map(|log| (lag::consumer_lag(log, Offset(committed_offset)) - done).max(0));
            PartitionLag { partition, committed_offset, lag }
        };
        let partitions: Vec<_> = partitions.into_iter().map(measure).collect();
        series.add((group, topic), &partitions, sampled);
    }
}

/// Returns the lag of each entry in the last background sample, which covers the partitions on all brokers, or 0.
fn sampled_lags(broker: &Broker, progress: &[TopicProgress]) -> Vec<i64> {
    let history = broker.metrics().load.read();
    let groups: BTreeMap<_, _> =
        history.groups.iter().map(|it| (&it.group, &it.topics)).collect_btree();
    let lag = |entry: &TopicProgress| {
        let topics = groups.get(&entry.group)?;
        let index = topics.binary_search_by_key(&&entry.topic, |(topic, _)| topic).ok()?;
        Some(topics.get(index)?.1)
    };
    progress.iter().map(|entry| lag(entry).unwrap_or(0)).collect()
}
