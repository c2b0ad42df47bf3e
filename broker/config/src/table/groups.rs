//! Keys for classic groups, KIP-848 consumer groups and committed offsets.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, int, list, long, short, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("group.consumer.assignment.interval.ms").default("1000").min(0).cluster_wide().implemented(
        "The minimum time between two assignments of a consumer group. If this key is not set, \
         the configured minimum applies."),
    boolean("group.consumer.assignor.offload.enable").default("true").cluster_wide()
        .internal().not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments of consumer groups are computed on a background thread."),
    list("group.consumer.assignors").default("uniform,range").valid(Validator::NonEmptyList).implemented(
        "The server-side assignors of the consumer protocol. The first is the default."),
    int("group.consumer.heartbeat.interval.ms").default("5000").min(1).implemented(
        "How often members of the consumer protocol send a heartbeat."),
    int("group.consumer.max.assignment.interval.ms").default("15000").min(0).implemented(
        "The upper bound for the assignment interval of a consumer group."),
    int("group.consumer.max.heartbeat.interval.ms").default("15000").min(1).implemented(
        "The upper bound for the heartbeat interval of a consumer group."),
    int("group.consumer.max.session.timeout.ms").default("60000").min(1).implemented(
        "The upper bound for the session timeout of a consumer group."),
    int("group.consumer.max.size").default("2147483647").min(1).implemented(
        "The maximum number of members in a group that uses the consumer protocol."),
    string("group.consumer.migration.policy").default("bidirectional")
        .valid(Validator::OneOfIgnoreCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"])).implemented(
        "Whether groups can migrate online between the classic and the consumer protocol."),
    int("group.consumer.min.assignment.interval.ms").default("0").min(0).implemented(
        "The lower bound for the assignment interval of a consumer group."),
    int("group.consumer.min.heartbeat.interval.ms").default("5000").min(1).implemented(
        "The lower bound for the heartbeat interval of a consumer group."),
    int("group.consumer.min.session.timeout.ms").default("45000").min(1).implemented(
        "The lower bound for the session timeout of a consumer group."),
    int("group.consumer.regex.refresh.interval.ms").default("600000").min(10000)
        .internal().not_applicable(reasons::REGEX_REFRESH,
        "How often regex subscriptions are matched against new topics."),
    int("group.consumer.session.timeout.ms").default("45000").min(1).implemented(
        "A member that uses the consumer protocol is removed after this long without a heartbeat."),
    int("group.coordinator.append.linger.ms").default("-1").min(-1)
        .not_applicable(reasons::COORDINATOR_LINGER,
        "How long the group coordinator collects records before it writes them. -1 is adaptive."),
    int("group.coordinator.background.threads").default("2").min(1).not_applicable(reasons::THREADS,
        "The number of background threads of the group coordinator."),
    int("group.coordinator.cached.buffer.max.bytes").default("1048588").min(524_288)
        .cluster_wide().not_applicable(reasons::COORDINATOR_BUFFER,
        "The maximum size of a write buffer that the group coordinator caches."),
    list("group.coordinator.rebalance.protocols").default("classic,consumer,streams")
        .one_of(&["consumer", "classic", "share", "streams"]).implemented(
        "The enabled group protocols. Requests of a disabled one fail with UNSUPPORTED_VERSION. \
         classic is required, and share groups depend only on the feature share.version."),
    int("group.coordinator.threads").default("4").min(1).not_applicable(reasons::THREADS,
        "The number of group coordinator threads."),
    int("group.initial.rebalance.delay.ms").default("3000").implemented(
        "How long the first rebalance of an empty group waits for more members. A single node \
         without a config file uses 0, except in the container image."),
    int("group.max.session.timeout.ms").default("1800000").implemented(
        "The maximum session timeout that a member of a classic group can request."),
    int("group.max.size").default("2147483647").min(1).implemented("The maximum number of members in a classic group."),
    int("group.min.session.timeout.ms").default("6000").implemented(
        "The minimum session timeout that a member of a classic group can request."),
    int("offset.metadata.max.bytes").default("4096").implemented(
        "The maximum size of the metadata of a committed offset."),
    int("offsets.commit.timeout.ms").default("5000").min(1).implemented(
        "How long an offset commit waits for replication."),
    int("offsets.load.buffer.size").default("5242880").min(1).implemented(
        "The bytes that are read at a time when a partition of __consumer_offsets is loaded. \
         The size is 1 MiB unless this key is set."),
    long("offsets.retention.check.interval.ms").default("600000").min(1).implemented(
        "How often committed offsets are checked for expiry."),
    int("offsets.retention.minutes").default("10080").min(1).implemented(
        "How long committed offsets are retained after the group becomes empty or unsubscribes from the topic. \
         Unless this config is set, they are retained for up to 400 days while they have unread records."),
    int("offsets.topic.compression.codec").default("0").implemented(
        "The compression of __consumer_offsets: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 \
         (zstd). A batch that would not shrink stays uncompressed."),
    int("offsets.topic.num.partitions").default("50").min(1).implemented(
        "The number of partitions of __consumer_offsets. Do not change it after the topic is created."),
    short("offsets.topic.replication.factor").default("3").min(1).implemented(
        "The replication factor of __consumer_offsets. The default is capped to the size of the cluster."),
    int("offsets.topic.segment.bytes").default("104857600").min(1).implemented(
        "The segment size of __consumer_offsets."),
];
