//! Keys for replication, fetching and automatic topic creation.

use super::reasons;
use super::row::{ConfigKey, boolean, int, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    boolean("auto.create.topics.enable").default("true").implemented(
        "Whether a missing topic is created when a client requests its metadata."),
    boolean("auto.leader.rebalance.enable").default("true").implemented(
        "Whether leadership is periodically moved back to the preferred replicas."),
    int("default.replication.factor").default("1").implemented(
        "The replication factor of a topic that is created without one. If unset, it is the number of brokers, \
         up to 3."),
    int("delete.records.purgatory.purge.interval.requests").default("1")
        .not_applicable(reasons::PURGATORY,
        "How many completed DeleteRecords requests Kafka keeps before it purges them."),
    boolean("delete.topic.enable").default("true").implemented("Whether topics may be deleted."),
    int("fetch.max.bytes").default("57671680").min(1024).implemented(
        "The maximum bytes of records in one Fetch response."),
    int("fetch.purgatory.purge.interval.requests").default("1000")
        .not_applicable(reasons::PURGATORY,
        "How many completed delayed Fetch requests Kafka keeps before it purges them."),
    long("leader.imbalance.check.interval.seconds").default("300").min(1).implemented(
        "How often the controller checks for partitions that are not led by their preferred replica."),
    int("min.insync.replicas").default("1").min(1).cluster_wide().relieves_disks().implemented(
        "The minimum ISR size at which a partition accepts writes with acks=all. If unset, it is 2 for a \
         partition with three or more replicas."),
    int("num.partitions").default("1").min(1).implemented(
        "The number of partitions of a topic that is created without a partition count."),
    int("num.replica.fetchers").default("1").min(1).cluster_wide().implemented(
        "The number of fetcher connections to each other broker. Out-of-sync replicas use the \
         same number of separate connections. If unset, it is one for every four cores and 2 GiB of memory, \
         from 1 to 8."),
    int("producer.purgatory.purge.interval.requests").default("1000")
        .not_applicable(reasons::PURGATORY,
        "How many completed delayed Produce requests Kafka keeps before it purges them."),
    int("replica.fetch.backoff.ms").default("1000").min(0).implemented(
        "The maximum backoff of a follower after failed fetches. The first retries are faster."),
    int("replica.fetch.max.bytes").default("1048576").min(0).implemented(
        "The maximum bytes per partition that a follower requests."),
    int("replica.fetch.min.bytes").default("1").implemented("The minimum bytes that a follower's fetch waits for."),
    int("replica.fetch.response.max.bytes").default("10485760").min(0).implemented(
        "The maximum size of the response to a follower's fetch."),
    int("replica.fetch.wait.max.ms").default("500").implemented(
        "The maximum time that a follower's fetch waits for data. Keep it below replica.lag.time.max.ms."),
    long("replica.high.watermark.checkpoint.interval.ms").default("5000").implemented(
        "How often high watermarks are checkpointed."),
    long("replica.lag.time.max.ms").default("30000").implemented(
        "A follower that has not caught up for this long is removed from the ISR. Unless this key \
         is set, a follower that cannot reach its leader is removed after about 5 s."),
    string("replica.selector.class").implemented(
        "Selects the replica that a consumer reads from. RackAwareReplicaSelector is built in. With \
         any other class, consumers read from the leader."),
    int("replica.socket.receive.buffer.bytes").default("65536").implemented(
        "The receive buffer of the connections that replicate from leaders. The kernel tunes \
         the buffer if this key is not set or is -1."),
    int("replica.socket.timeout.ms").default("30000").implemented(
        "How long a follower waits for an overdue fetch response from the leader."),
    boolean("unclean.leader.election.enable").default("false").cluster_wide().implemented(
        "Whether a replica outside the ISR can become leader, which can lose records."),
    long("unclean.leader.election.interval.ms").default("300000").min(1).internal()
        .not_applicable(reasons::UNCLEAN_INTERVAL,
        "How often an unclean election is attempted for partitions without a leader."),
];
