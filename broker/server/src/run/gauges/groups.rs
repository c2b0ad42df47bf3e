//! Group metrics for `/metrics`: the number of groups of each kind, and their offsets and lag.
//!
//! Coordinators report these, so they also cover empty groups, where lag matters most. A share group has a coordinator
//! per partition, so its lag for a topic is the sum over all brokers.

use std::collections::BTreeMap;
use std::time::Instant;

use broker_coordinator::group::metrics;
use broker_coordinator::group::metrics::GroupGauges;
use broker_coordinator::group::view::PROTOCOLS;
use broker_coordinator::lag::Finding;
use broker_coordinator::runtime::budget::StateBudget;
use broker_coordinator::share::state::NO_OFFSET;
use broker_data_plane::broker::Broker;
use broker_metrics::kafka;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::{Offset, StrBytes, Uuid};
use storage::lag;

/// A group's offsets in one topic.
#[derive(Debug)]
struct TopicProgress {
    group: String,
    topic: String,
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

/// Returns the offsets of the groups and share partitions that this broker coordinates.
fn group_progress(broker: &Broker) -> Vec<TopicProgress> {
    let mut progress = share_group_progress(broker);
    let partition =
        |(partition, committed_offset)| PartitionProgress { partition, committed_offset, done: 0 };
    broker.groups().visit(|group| {
        progress.extend(group.committed().map(|(topic, offsets)| TopicProgress {
            group: group.id().to_owned(),
            topic: topic.to_owned(),
            partitions: offsets.map(partition).collect(),
        }));
    });
    progress
}

pub(in crate::run) fn collect(broker: &Broker, out: &mut Exposition) {
    let mut totals = GroupGauges::default();
    broker.groups().visit(|group| {
        totals.add(group.protocol(), group.state(), group.offset_count());
        kafka::group_members(out, group.id(), group.member_count());
    });
    // Computing the lag reads the logs, so it is done outside the coordinator to avoid blocking groups.
    for entry in &group_progress(broker) {
        lag(broker, entry, out);
    }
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
    for (group, findings) in broker.lag().causes.load_full().iter() {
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
        let topic = image.topics.by_id(&topic_id)?.name.to_string();
        Some(TopicProgress { group: group.to_string(), topic, partitions })
    });
    progress.collect()
}

fn lag(
    broker: &Broker,
    TopicProgress { group, topic, partitions }: &TopicProgress,
    out: &mut Exposition,
) {
    let mut lag_sum = 0_i64;
    for PartitionProgress { partition, committed_offset, done } in partitions {
        let partition = *partition;
        let committed_offset = *committed_offset;
        let replica = broker.replicas().partition(topic, partition);
        // Computing the lag may read the log, which would block on a hung disk.
        let log =
            replica.as_ref().filter(|replica| !replica.is_hung()).and_then(|replica| replica.log());
        let lag = log.map(|log| (lag::consumer_lag(log, Offset(committed_offset)) - done).max(0));
        let offset = kafka::GroupOffset { group, topic, partition, committed_offset, lag };
        offset.collect(out);
        lag_sum = lag_sum.saturating_add(lag.unwrap_or(0));
    }
    kafka::group_lag_sum(out, group, topic, lag_sum);
}
