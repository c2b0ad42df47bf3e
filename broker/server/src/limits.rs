//! The list of a node's limits that can fill up, with their current use. The metrics, `barnabas doctor` and the web
//! console show this list, and know no individual limit.

use broker_transport::budget::MemoryBudget;
use controller::config_rules::MetadataLimits;
use node_common::fair_cache::CacheUsage;
use node_common::prometheus::exposition::Exposition;
use node_common::rlimit;

use crate::features::Features;
use broker_data_plane::broker::Broker;

const SESSION_CACHE_BYTES: &str = "barnabas.session.cache.max.bytes";

/// The current use of one limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    /// The name in metrics and findings. It ends in `_bytes` unless the values are counts.
    pub(crate) name: &'static str,
    /// The config key that raises the limit, or an empty string if there is none.
    pub(crate) config: &'static str,
    /// The amount in use, without idle state that the node would evict.
    pub(crate) used: usize,
    /// The amount at which the limit can take effect. If principals share it, this is the share of a single one.
    pub(crate) max: usize,
    /// Whether requests fail at the limit. Otherwise they only become slower.
    pub(crate) rejects: bool,
    /// The effect of the limit, and how to stay below it. It starts in lower case and has no full stop.
    pub(crate) advice: &'static str,
}

/// Returns the limits of this node.
pub(crate) fn of(broker: &Broker) -> Vec<Limit> {
    let mut limits = connections(broker);
    limits.extend(state(broker));
    limits.extend(request_memory(broker));
    limits.extend(caches(broker));
    limits.extend(metadata(broker));
    limits
}

/// Writes the limits of this node as metrics.
pub(crate) fn collect(broker: &Broker, out: &mut Exposition) {
    for limit in of(broker) {
        let labels = &[("limit", limit.name)];
        let help = "The current use of a limit.";
        out.gauge("barnabas_limit_used", help, labels, limit.used as f64);
        let help = "The use at which a limit can take effect.";
        out.gauge("barnabas_limit_max", help, labels, limit.max as f64);
    }
}

/// Returns the part of a shared limit that one principal may use.
fn single_share(limit: usize) -> usize {
    limit / 4 * 3
}

fn connections(broker: &Broker) -> Vec<Limit> {
    let limit = |name, config, (used, max)| Limit {
        name,
        config,
        used,
        max,
        rejects: true,
        advice: "further connections are rejected, so look for a client that leaks them",
    };
    let [all, fullest_ip] = broker.net().open_connections.usage();
    let mut limits = vec![
        limit("connections", "max.connections", all),
        limit("connections_per_ip", "max.connections.per.ip", fullest_ip),
    ];
    let descriptors = storage::platform::open_descriptors().zip(rlimit::client_descriptors_max());
    limits.extend(descriptors.map(|usage| Limit {
        advice: "further connections are rejected, so raise the limit with LimitNOFILE= for a service, \
                 --ulimit nofile= for a container, or ulimit -n",
        ..limit("file_descriptors", "", usage)
    }));
    limits
}

fn state(broker: &Broker) -> [Limit; 2] {
    let budget = broker.groups().config().budget.usage();
    [
        Limit {
            name: "state_bytes",
            config: "barnabas.state.max.bytes",
            used: budget.used,
            max: single_share(budget.limit),
            rejects: true,
            advice: "new producers, groups, members, offsets and transactional IDs are rejected, so look for a \
                     client that keeps creating them (docs/operate/limits.md#state-reaches-its-limit)",
        },
        Limit {
            name: "share_partitions_bytes",
            config: SESSION_CACHE_BYTES,
            used: broker.shares().loaded_bytes(),
            max: single_share(broker.config().fetch.share_partitions_max_bytes),
            rejects: true,
            advice: "share consumers receive no records from further partitions",
        },
    ]
}

fn request_memory(broker: &Broker) -> [Limit; 3] {
    let limit = |name, (used, max)| Limit {
        name,
        config: "queued.max.request.bytes",
        used,
        max,
        rejects: false,
        advice: "further requests wait for memory, which is harmless if it is brief",
    };
    let frames =
        |budget: &MemoryBudget| (budget.reserved_bytes(), single_share(budget.capacity_bytes()));
    let net = broker.net();
    [
        limit("request_frame_bytes", frames(&net.budget)),
        limit("request_processing_bytes", net.processing.usage()),
        limit("response_bytes", frames(&net.response_budget)),
    ]
}

fn caches(broker: &Broker) -> Vec<Limit> {
    let now_ms = broker.clock().monotonic_ms();
    let fetch = cache(
        broker.fetch_sessions().usage(now_ms),
        ["fetch_sessions", "fetch_sessions_bytes"],
        ["max.incremental.fetch.session.cache.slots", SESSION_CACHE_BYTES],
        "further consumers list all of their partitions in every fetch",
    );
    let share = cache(
        broker.shares().sessions().usage(now_ms),
        ["share_sessions", "share_sessions_bytes"],
        ["group.share.max.share.sessions", SESSION_CACHE_BYTES],
        "further share consumers receive no records",
    );
    let telemetry = cache(
        Features::of(broker).telemetry.usage(now_ms),
        ["client_telemetry", "client_telemetry_bytes"],
        ["", ""],
        "the metrics of further clients are lost, so subscribe to fewer with barnabas client-metrics set",
    );
    [fetch, share.map(|limit| Limit { rejects: true, ..limit }), telemetry].concat()
}

/// Returns the limits of a cache on its entries and on its bytes. `names` and `configs` have that order too.
fn cache(
    usage: CacheUsage,
    names: [&'static str; 2],
    configs: [&'static str; 2],
    advice: &'static str,
) -> [Limit; 2] {
    let limit = |name, config, used, max| Limit { name, config, used, max, rejects: false, advice };
    [
        limit(names[0], configs[0], usage.entries, usage.entries_max),
        limit(names[1], configs[1], usage.bytes, usage.bytes_max),
    ]
}

/// The active controller enforces these limits, so its configs apply.
fn metadata(broker: &Broker) -> [Limit; 4] {
    const CONFIG_BYTES: &str = "barnabas.metadata.max.config.bytes";
    let MetadataLimits { partitions_per_broker, config_bytes, delegation_token_bytes } =
        broker.controller().leader_metadata_limits().unwrap_or(broker.config().metadata_limits);
    let limit = |name, config, used, max| Limit {
        name,
        config,
        used,
        max,
        rejects: true,
        advice: "the controllers reject further partitions, configs or tokens, so delete unused ones",
    };
    let image = broker.image();
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    let replicas = partitions.filter(|it| it.replicas.contains(&broker.node_id())).count();
    [
        limit(
            "partitions",
            "barnabas.metadata.max.partitions.per.broker",
            replicas,
            partitions_per_broker,
        ),
        limit("topic_config_bytes", CONFIG_BYTES, image.configs.topic_bytes(), config_bytes),
        limit("group_config_bytes", CONFIG_BYTES, image.configs.group_bytes(), config_bytes),
        limit(
            "delegation_token_bytes",
            "barnabas.metadata.max.delegation.token.bytes",
            image.delegation_tokens.bytes(),
            single_share(delegation_token_bytes),
        ),
    ]
}
