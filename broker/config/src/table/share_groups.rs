//! Keys for share groups (KIP-932), streams groups (KIP-1071) and the share coordinator.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, class, int, list, long, short, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    boolean("errors.deadletterqueue.auto.create.topics.enable").default("false")
        .cluster_wide().implemented(
        "Whether missing DLQ topics of share groups are created automatically."),
    string("errors.deadletterqueue.topic.name.prefix").default("dlq.").cluster_wide().implemented(
        "The required name prefix of the DLQ topics of share groups."),
    int("group.share.assignment.interval.ms").default("1000").min(0).cluster_wide().implemented(
        "The minimum time between two assignments of a share group. If this key is not set, the \
         configured minimum applies."),
    boolean("group.share.assignor.offload.enable").default("true").cluster_wide()
        .internal().not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments of share groups are computed on a background thread."),
    list("group.share.assignors").default("simple").valid(Validator::NonEmptyList).implemented(
        "The assignor of share groups. Only simple is built in; any other value prevents \
         startup."),
    int("group.share.delivery.count.limit").default("5").range(2, 10).implemented(
        "How many times a record of a share group is delivered before it is archived."),
    string("group.share.dlq.manager.class.name")
        .default("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager")
        .internal().not_applicable(reasons::JAVA_PLUGIN,
        "The class that writes the DLQ records of share groups."),
    int("group.share.heartbeat.interval.ms").default("5000").min(1).implemented(
        "How often members of share groups send a heartbeat."),
    int("group.share.initialize.retry.interval.ms").default("30000").min(1).internal()
        .not_applicable(reasons::SHARE_INITIALIZE,
        "The backoff before the initialization of a share partition is retried."),
    int("group.share.max.assignment.interval.ms").default("15000").min(0).implemented(
        "The upper bound for the assignment interval of a share group."),
    int("group.share.max.delivery.count.limit").default("10").range(5, 25).implemented(
        "The upper bound for the delivery count limit of a share group."),
    int("group.share.max.heartbeat.interval.ms").default("15000").min(1).implemented(
        "The upper bound for the heartbeat interval of a share group."),
    int("group.share.max.partition.max.record.locks").default("4000").range(2000, 10000).implemented(
        "The upper bound for the record locks per partition of a share group."),
    int("group.share.max.record.lock.duration.ms").default("60000")
        .range(30000, 3_600_000).implemented(
        "The upper bound for the record lock duration of a share group."),
    int("group.share.max.session.timeout.ms").default("60000").min(1).implemented(
        "The upper bound for the session timeout of a share group."),
    int("group.share.max.share.sessions").default("2000").min(1).implemented(
        "The maximum number of share sessions on one broker."),
    int("group.share.max.size").default("200").range(1, 1000).implemented(
        "The maximum number of members in a share group."),
    int("group.share.min.assignment.interval.ms").default("0").min(0).implemented(
        "The lower bound for the assignment interval of a share group."),
    int("group.share.min.delivery.count.limit").default("2").range(2, 5).implemented(
        "The lower bound for the delivery count limit of a share group."),
    int("group.share.min.heartbeat.interval.ms").default("5000").min(1).implemented(
        "The lower bound for the heartbeat interval of a share group."),
    int("group.share.min.partition.max.record.locks").default("100").range(100, 2000).implemented(
        "The lower bound for the record locks per partition of a share group."),
    int("group.share.min.record.lock.duration.ms").default("15000").range(1000, 30000).implemented(
        "The lower bound for the record lock duration of a share group."),
    int("group.share.min.session.timeout.ms").default("45000").min(1).implemented(
        "The lower bound for the session timeout of a share group."),
    int("group.share.partition.max.record.locks").default("2000").range(100, 10000).implemented(
        "The maximum number of locked records per partition of a share group."),
    string("group.share.persister.class.name")
        .default("org.apache.kafka.server.share.persister.DefaultStatePersister")
        .internal().not_applicable(reasons::JAVA_PLUGIN,
        "The class that persists the state of share groups."),
    int("group.share.record.lock.duration.ms").default("30000").range(1000, 3_600_000).implemented(
        "How long a record stays locked after a member of a share group acquires it."),
    int("group.share.session.timeout.ms").default("45000").min(1).implemented(
        "A member of a share group is removed after this long without a heartbeat."),
    long("group.streams.acceptable.recovery.lag").default("10000").min(0).internal().implemented(
        "The maximum lag at which a streams task counts as caught up. Members receive it in \
         heartbeat responses. As in Kafka 4.4, it does not affect the assignment."),
    int("group.streams.assignment.interval.ms").default("1000").min(0).cluster_wide().implemented(
        "The minimum time between two assignments of a streams group. If this key is not set, the \
         configured minimum applies."),
    boolean("group.streams.assignor.offload.enable").default("true").cluster_wide()
        .internal().not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments of streams groups are computed on a background thread."),
    list("group.streams.assignors").default("sticky").valid(Validator::NonEmptyList).implemented(
        "The assignors of streams groups. Only sticky is built in; any other value prevents \
         startup."),
    int("group.streams.heartbeat.interval.ms").default("5000").min(1).implemented(
        "How often members of streams groups send a heartbeat."),
    int("group.streams.initial.rebalance.delay.ms").default("3000").min(0).implemented(
        "How long an empty streams group waits for more members before its first assignment."),
    int("group.streams.max.assignment.interval.ms").default("15000").min(0).implemented(
        "The upper bound for the assignment interval of a streams group."),
    int("group.streams.max.heartbeat.interval.ms").default("15000").min(1).implemented(
        "The upper bound for the heartbeat interval of a streams group."),
    int("group.streams.max.session.timeout.ms").default("60000").min(1).implemented(
        "The upper bound for the session timeout of a streams group."),
    int("group.streams.max.size").default("2147483647").min(1).implemented(
        "The maximum number of members in a streams group."),
    int("group.streams.max.standby.replicas").default("2").min(0).implemented(
        "The upper bound for the standby replicas of a streams group."),
    int("group.streams.max.warmup.replicas").default("20").min(0).internal()
        .not_applicable(reasons::WARMUP_TASKS,
        "The upper bound for the warm-up replicas of a streams group."),
    int("group.streams.min.assignment.interval.ms").default("0").min(0).implemented(
        "The lower bound for the assignment interval of a streams group."),
    int("group.streams.min.heartbeat.interval.ms").default("5000").min(1).implemented(
        "The lower bound for the heartbeat interval of a streams group."),
    int("group.streams.min.session.timeout.ms").default("45000").min(1).implemented(
        "The lower bound for the session timeout of a streams group."),
    int("group.streams.min.task.offset.interval.ms").default("15000").min(1).internal().implemented(
        "The lower bound for the task offset interval of a streams group."),
    int("group.streams.num.standby.replicas").default("0").min(0).implemented(
        "The number of standby replicas of each task of a streams group."),
    int("group.streams.num.warmup.replicas").default("2").min(0).internal()
        .not_applicable(reasons::WARMUP_TASKS,
        "The number of tasks of a streams group that can warm up at the same time."),
    list("group.streams.rack.aware.assignment.tags").default("").implemented(
        "Client tags that every member of a streams group should set. A member that lacks one \
         gets the status MISSING_CLIENT_TAGS. As in Kafka 4.4, the sticky assignor does not \
         place tasks by these tags."),
    int("group.streams.session.timeout.ms").default("45000").min(1).implemented(
        "A member of a streams group is removed after this long without a heartbeat."),
    int("group.streams.task.offset.interval.ms").default("60000").min(1).internal().implemented(
        "How often members of streams groups report the offsets of their tasks."),
    class("group.streams.topology.description.plugin.class").not_applicable(reasons::JAVA_PLUGIN,
        "A class that stores the descriptions of streams topologies."),
    int("share.coordinator.append.linger.ms").default("-1").min(-1)
        .not_applicable(reasons::COORDINATOR_LINGER,
        "How long the share coordinator collects records before it writes them. -1 is adaptive."),
    int("share.coordinator.cached.buffer.max.bytes").default("1048588").min(524_288)
        .cluster_wide().not_applicable(reasons::COORDINATOR_BUFFER,
        "The maximum size of a write buffer that the share coordinator caches."),
    int("share.coordinator.cold.partition.snapshot.interval.ms").default("300000").min(1)
        .internal().not_applicable(reasons::SHARE_SNAPSHOTS,
        "How often the state of idle share partitions is written as a snapshot."),
    int("share.coordinator.load.buffer.size").default("5242880").min(1).implemented(
        "The bytes that are read at a time when a partition of __share_group_state is loaded. \
         The size is 1 MiB unless this key is set."),
    int("share.coordinator.snapshot.update.records.per.snapshot").default("500")
        .range(0, 500).not_applicable(reasons::SHARE_SNAPSHOTS,
        "The number of updates between two snapshots of share state."),
    int("share.coordinator.state.topic.compression.codec").default("0").implemented(
        "The compression of __share_group_state: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 \
         (zstd). A batch that would not shrink stays uncompressed."),
    short("share.coordinator.state.topic.min.isr").default("2").min(1).implemented(
        "min.insync.replicas of the share state topic."),
    int("share.coordinator.state.topic.num.partitions").default("50").min(1).implemented(
        "The number of partitions of __share_group_state."),
    int("share.coordinator.state.topic.prune.interval.ms").default("300000").min(1)
        .internal().not_applicable(reasons::SHARE_SNAPSHOTS,
        "How often the share state topic is pruned."),
    short("share.coordinator.state.topic.replication.factor").default("3").min(1).implemented(
        "The replication factor of __share_group_state."),
    int("share.coordinator.state.topic.segment.bytes").default("104857600").min(1).implemented(
        "The segment size of __share_group_state."),
    int("share.coordinator.threads").default("1").min(1).not_applicable(reasons::THREADS,
        "The number of share coordinator threads."),
    int("share.coordinator.write.timeout.ms").default("5000").min(1).implemented(
        "How long the share coordinator waits for a write to be replicated before it returns a \
         retriable error."),
    int("share.fetch.purgatory.purge.interval.requests").default("1000")
        .not_applicable(reasons::PURGATORY,
        "How many completed delayed ShareFetch requests Kafka keeps before it purges them."),
];
