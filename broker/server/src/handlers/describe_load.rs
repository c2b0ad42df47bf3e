//! DescribeLoad: returns this broker's load history, limits and clients, and the load and producers of the topics,
//! partitions and groups that the client may describe.

use std::collections::BTreeSet;

use broker_metrics::PartitionRates;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::load_history::ResourceHistory;
use node_common::sort::CollectBTree as _;
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_load::{
    LimitUsage, LoadSample, PartitionLoad, ProducerLoad, Request, Response,
};

use crate::limits::{self, Limit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let may_describe =
        |resource: Resource<'_>| broker.is_visible(context, Operation::Describe, resource);
    let limit = |max: i32| usize::try_from(max).unwrap_or(0);
    let has_limits = request.include_limits && may_describe(Resource::Cluster);
    let limits = has_limits.then(|| limits::of(broker).iter().map(usage).collect());
    let has_clients = request.include_clients && may_describe(Resource::Cluster);
    let clients = has_clients
        .then(|| broker.metrics().clients.rates(context.received).rows().cloned().collect());
    let named: BTreeSet<&str> = request.partitions_of.iter().map(|name| &**name).collect_btree();
    let visible = named.into_iter().filter(|name| may_describe(Resource::Topic(name)));
    let partitions = visible.flat_map(|name| partition_loads(broker, name)).collect();
    let producers = (request.producers_of.as_deref())
        .filter(|topic| may_describe(Resource::Cluster) && may_describe(Resource::Topic(topic)))
        .map(|topic| producers(broker, context, topic));
    let history = broker.metrics().load.read();
    let (mut groups, is_all_lag_visible) = history.visible_lag(
        |group| may_describe(Resource::Group(group)),
        |topic| may_describe(Resource::Topic(topic)),
    );
    groups.truncate(limit(request.max_groups));
    let topics = history.topics.iter().filter(|topic| may_describe(Resource::Topic(&topic.name)));
    // The total lag would reveal the lag of the hidden groups.
    let sample = |sample: &LoadSample| LoadSample {
        lag: if is_all_lag_visible { sample.lag } else { -1 },
        ..sample.clone()
    };
    let of_broker = || ResourceHistory {
        samples: history.samples.iter().map(sample).collect(),
        is_omitted: false,
    };
    let selected = match (&request.samples_of_topic, &request.samples_of_group) {
        (Some(topic), _) => may_describe(Resource::Topic(topic))
            .then(|| history.of_topic(topic, has_had_traffic(broker, topic))),
        (_, Some(group)) if may_describe(Resource::Group(group)) => {
            history.of_group(group, &|topic| may_describe(Resource::Topic(topic)))
        }
        (_, Some(_)) => None,
        _ => (request.include_samples && may_describe(Resource::Cluster)).then(of_broker),
    };
    Response {
        is_sampling: history.is_sampling,
        oldest_sample_ms: history.samples.front().map_or(-1, |sample| sample.time_ms),
        is_history_omitted: selected.as_ref().is_some_and(|it| it.is_omitted),
        samples: selected.map(|it| it.samples),
        topics: topics.take(limit(request.max_topics)).cloned().collect(),
        groups,
        limits,
        clients,
        partitions,
        producers,
        ..Default::default()
    }
}

fn has_had_traffic(broker: &Broker, topic: &str) -> bool {
    broker.replicas().topics().by_name(topic).is_some_and(|it| it.counters.traffic() != [0; 3])
}

fn producers(broker: &Broker, context: &RequestContext, topic: &str) -> Vec<ProducerLoad> {
    let id = broker.image().topics.by_name(topic).map(|topic| topic.id);
    id.map(|id| broker.metrics().clients.producers(id, context.received)).unwrap_or_default()
}

/// Returns the rates of the topic's local replicas that have recent traffic.
fn partition_loads(broker: &Broker, topic: &str) -> Vec<PartitionLoad> {
    let count = broker.image().topics.by_name(topic).map_or(0, |it| it.partitions().count());
    let name: StrBytes = topic.into();
    let load = |partition| {
        let rates = broker.replicas().partition(topic, partition)?.rates();
        let PartitionRates { records_in, bytes_in, bytes_out } = rates;
        (rates != PartitionRates::default()).then(|| PartitionLoad {
            topic: name.clone(),
            partition,
            records_in,
            bytes_in,
            bytes_out,
        })
    };
    (0..).take(count).filter_map(load).collect()
}

fn usage(limit: &Limit) -> LimitUsage {
    let number = |value: usize| i64::try_from(value).unwrap_or(i64::MAX);
    LimitUsage {
        name: limit.name.into(),
        config: limit.config.into(),
        used: number(limit.used),
        max: number(limit.max),
        rejects: limit.rejects,
        advice: limit.advice.into(),
    }
}
