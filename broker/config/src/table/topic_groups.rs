//! Config keys of groups and of client metrics subscriptions.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, int, list, long, string};

#[rustfmt::skip]
pub(super) const GROUP_KEYS: &[ConfigKey] = &[
    boolean("barnabas.share.adaptive.acquisition.enable")
        .falls_back_to(&["barnabas.group.share.adaptive.acquisition.enable"]).implemented(
        "Whether each member of the share group acquires only as many records as it can process \
         before their locks expire. With false, it acquires as many as it requests, as in Kafka. By \
         default, the limit applies in key order, and otherwise only after a lock has expired."),
    boolean("barnabas.share.key.order.enable").default("false").implemented(
        "Whether the share group receives the records of each key in order and one at a time. A \
         record is delivered only when all earlier records with its key in its partition are \
         accepted or archived."),
    long("barnabas.share.retry.backoff.max.ms").default("60000").min(0).implemented(
        "The maximum backoff before a released record is redelivered. It is at least \
         barnabas.share.retry.backoff.ms."),
    long("barnabas.share.retry.backoff.ms").default("0").min(0).implemented(
        "The backoff before a record that a member of the share group released is redelivered. It \
         doubles with each delivery."),
    int("consumer.assignment.interval.ms").default("1000").min(0)
        .falls_back_to(&["group.consumer.assignment.interval.ms"]).implemented(
        "The minimum time between two assignments of the group."),
    boolean("consumer.assignor.offload.enable").default("true")
        .falls_back_to(&["group.consumer.assignor.offload.enable"]).internal()
        .not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments are computed on a background thread."),
    int("consumer.heartbeat.interval.ms").default("5000").min(1)
        .falls_back_to(&["group.consumer.heartbeat.interval.ms"]).implemented(
        "How often members send a heartbeat."),
    int("consumer.session.timeout.ms").default("45000").min(1)
        .falls_back_to(&["group.consumer.session.timeout.ms"]).implemented(
        "A member is removed after this long without a heartbeat."),
    boolean("errors.deadletterqueue.copy.record.enable").default("false").implemented(
        "Whether a DLQ record contains the original record, or only its topic, partition and offset."),
    string("errors.deadletterqueue.topic.name").default("").implemented(
        "The DLQ topic for records that the share group archives. Its name must start with the \
         broker's errors.deadletterqueue.topic.name.prefix, and it must have \
         errors.deadletterqueue.group.enable=true."),
    int("share.assignment.interval.ms").default("1000").min(0)
        .falls_back_to(&["group.share.assignment.interval.ms"]).implemented(
        "The minimum time between two assignments of the group."),
    boolean("share.assignor.offload.enable").default("true")
        .falls_back_to(&["group.share.assignor.offload.enable"]).internal()
        .not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments are computed on a background thread."),
    string("share.auto.offset.reset").default("latest").valid(Validator::OffsetReset).relieves_disks().implemented(
        "Where a share group starts in a partition for which it has no state."),
    int("share.delivery.count.limit").default("5").min(2)
        .falls_back_to(&["group.share.delivery.count.limit"]).implemented(
        "How many times a record is delivered before it is archived."),
    int("share.heartbeat.interval.ms").default("5000").min(1)
        .falls_back_to(&["group.share.heartbeat.interval.ms"]).implemented(
        "How often members send a heartbeat."),
    string("share.isolation.level").default("read_uncommitted")
        .one_of(&["read_committed", "read_uncommitted"]).implemented(
        "Whether records of open or aborted transactions are delivered."),
    int("share.partition.max.record.locks").default("2000").min(100)
        .falls_back_to(&["group.share.partition.max.record.locks"]).implemented(
        "The maximum number of locked records per partition."),
    int("share.record.lock.duration.ms").default("30000").min(1000)
        .falls_back_to(&["group.share.record.lock.duration.ms"]).implemented(
        "How long a record stays locked after a member acquires it."),
    boolean("share.renew.acknowledge.enable").default("true").implemented(
        "Whether members may extend the lock of a record."),
    int("share.session.timeout.ms").default("45000").min(1)
        .falls_back_to(&["group.share.session.timeout.ms"]).implemented(
        "A member is removed after this long without a heartbeat."),
    long("streams.acceptable.recovery.lag").default("10000").min(0)
        .falls_back_to(&["group.streams.acceptable.recovery.lag"]).internal().implemented(
        "The maximum lag at which a task counts as caught up. Members receive it in \
         heartbeat responses. As in Kafka 4.4, it does not affect the assignment."),
    int("streams.assignment.interval.ms").default("1000").min(0)
        .falls_back_to(&["group.streams.assignment.interval.ms"]).implemented(
        "The minimum time between two assignments of the group."),
    string("streams.assignor.name").falls_back_to(&["group.streams.assignors"]).implemented(
        "The assignor of the streams group. Only sticky is accepted."),
    boolean("streams.assignor.offload.enable").default("true")
        .falls_back_to(&["group.streams.assignor.offload.enable"]).internal()
        .not_applicable(reasons::ASSIGNOR_OFFLOAD,
        "Whether assignments are computed on a background thread."),
    int("streams.heartbeat.interval.ms").default("5000").min(1)
        .falls_back_to(&["group.streams.heartbeat.interval.ms"]).implemented(
        "How often members send a heartbeat."),
    int("streams.initial.rebalance.delay.ms").default("3000").min(0)
        .falls_back_to(&["group.streams.initial.rebalance.delay.ms"]).implemented(
        "How long an empty streams group waits for more members before its first assignment."),
    int("streams.num.standby.replicas").default("0").min(0)
        .falls_back_to(&["group.streams.num.standby.replicas"]).implemented(
        "The number of standby replicas of each task."),
    int("streams.num.warmup.replicas").default("2").min(0)
        .falls_back_to(&["group.streams.num.warmup.replicas"]).internal()
        .not_applicable(reasons::WARMUP_TASKS,
        "The number of tasks that can warm up at the same time."),
    list("streams.rack.aware.assignment.tags").default("")
        .falls_back_to(&["group.streams.rack.aware.assignment.tags"]).implemented(
        "Client tags that every member of a streams group should set. A member that lacks one \
         gets the status MISSING_CLIENT_TAGS. As in Kafka 4.4, the sticky assignor does not \
         place tasks by these tags."),
    int("streams.session.timeout.ms").default("45000").min(1)
        .falls_back_to(&["group.streams.session.timeout.ms"]).implemented(
        "A member is removed after this long without a heartbeat."),
    int("streams.task.offset.interval.ms").default("60000").min(1)
        .falls_back_to(&["group.streams.task.offset.interval.ms"]).internal().implemented(
        "How often members report the offsets of their tasks."),
];

#[rustfmt::skip]
pub(super) const CLIENT_METRICS_KEYS: &[ConfigKey] = &[
    int("interval.ms").default("300000").implemented(
        "How often clients push the metrics of this subscription."),
    list("match").default("").implemented(
        "Selects the clients, with patterns such as client_software_name=.*java.*, all of which must match."),
    list("metrics").default("").implemented(
        "The name prefixes of the requested metrics. * requests all metrics."),
];
