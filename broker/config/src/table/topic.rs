//! Topic config keys, each with the broker keys that hold its default.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, double, int, list, long, string};

const TOPIC_NAME_STRATEGY: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";

const NAME_STRATEGIES: &[&str] = &[
    TOPIC_NAME_STRATEGY,
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

pub(super) const DURABILITIES: &[&str] = &["kafka", "fsync-if-alone", "fsync"];

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    boolean("barnabas.deletion.protection").default("false")
        .falls_back_to(&["barnabas.default.deletion.protection"]).relieves_disks().implemented(
        "Whether requests to delete the topic fail, even those of super users."),
    string("barnabas.durability").default("fsync").one_of(DURABILITIES)
        .falls_back_to(&["barnabas.durability"]).implemented(
        "The guarantee of an acks=all response. fsync: every in-sync replica except a slow one fsyncs the records, so \
         they survive a power failure of all machines. fsync-if-alone: only a single in-sync replica fsyncs them, so \
         they survive that of any one machine. kafka: they are in the page cache of all in-sync replicas."),
    list("barnabas.leader.racks").default("").implemented(
        "The racks of the topic's preferred leaders, so that producers there cause no traffic between zones. Any \
         in-sync replica may still lead after a failure. An empty list allows all racks."),
    boolean("barnabas.read.only").default("false").relieves_disks().implemented(
        "Whether the topic rejects all producers, even super users. They get the retriable NOT_ENOUGH_REPLICAS, \
         or POLICY_VIOLATION in a transaction. Open transactions can still be committed or aborted."),
    string("barnabas.replication.transport").default("direct").one_of(&["direct", "bucket"]).implemented(
        "How records reach the in-sync followers in other racks. bucket sends them through the object store of \
         barnabas.tier.url, which avoids the charges for traffic between zones, but delays acks=all by about 400 ms."),
    long("barnabas.schedule.delay.ms").min(0).implemented(
        "The delay of the records in a schedule topic that have no barnabas-schedule-at or barnabas-schedule-delay-ms \
         header. Without it, such records are rejected. It can be set only when the topic is created."),
    long("barnabas.schedule.max.delay.ms").default("31622400000").min(1).implemented(
        "How far in the future the delivery time of a new record in a schedule topic can be. The default is \
         366 days."),
    string("barnabas.schedule.target").valid(Validator::NonEmpty).implemented(
        "Makes the topic a schedule topic, whose records are delivered to this target topic when they are due. \
         It can be set only when the topic is created, which requires the Write permission on the target."),
    string("barnabas.schema.validation.mode").default("id").one_of(&["id", "full", "count"]).implemented(
        "What confluent.key.schema.validation and confluent.value.schema.validation check. id requires the ID \
         of a schema of the subject, and full also requires data that matches the schema. count accepts all \
         records, and counts those that full would reject."),
    list("cleanup.policy").default("delete").one_of(&["compact", "delete"])
        .falls_back_to(&["log.cleanup.policy"]).relieves_disks().implemented(
        "How old records are removed. delete removes old segments, and compact keeps the last \
         record of each key. Both can be combined. An empty list retains everything."),
    int("compression.gzip.level").default("-1").valid(Validator::GzipLevel)
        .falls_back_to(&["compression.gzip.level"]).implemented(
        "The compression level when the broker compresses with gzip. -1 is the codec's default."),
    int("compression.lz4.level").default("9").range(1, 17)
        .falls_back_to(&["compression.lz4.level"]).not_applicable(reasons::LZ4_LEVEL,
        "The compression level when the broker compresses with lz4."),
    string("compression.type").default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .falls_back_to(&["compression.type"]).implemented(
        "The codec of stored batches. producer keeps the producer's codec, and any other value recompresses."),
    int("compression.zstd.level").default("3").range(-131_072, 22)
        .falls_back_to(&["compression.zstd.level"]).implemented(
        "The compression level when the broker compresses with zstd."),
    boolean("confluent.key.schema.validation").default("false").implemented(
        "Whether the broker validates the keys of produced records. It requires barnabas.registry.listeners."),
    string("confluent.key.subject.name.strategy").default(TOPIC_NAME_STRATEGY).one_of(NAME_STRATEGIES).implemented(
        "How validation derives the subject of a key. It must match the strategy of the producers."),
    boolean("confluent.value.schema.validation").default("false").implemented(
        "Whether the broker validates the values of produced records. It requires barnabas.registry.listeners."),
    string("confluent.value.subject.name.strategy").default(TOPIC_NAME_STRATEGY).one_of(NAME_STRATEGIES).implemented(
        "How validation derives the subject of a value. It must match the strategy of the producers."),
    long("delete.retention.ms").default("86400000").min(0)
        .falls_back_to(&["log.cleaner.delete.retention.ms"]).relieves_disks().implemented(
        "How long a compacted topic retains tombstones. They are retained longer while a replica \
         is out of sync."),
    boolean("errors.deadletterqueue.group.enable").default("false").implemented(
        "Whether share groups may use this topic as a DLQ."),
    long("file.delete.delay.ms").default("60000").min(0)
        .falls_back_to(&["log.segment.delete.delay.ms"]).relieves_disks().implemented(
        "How long the files of a deleted segment stay on disk."),
    long("flush.messages").default("9223372036854775807").min(1)
        .falls_back_to(&["log.flush.interval.messages"]).implemented(
        "The log is fsynced after this many records."),
    long("flush.ms").default("9223372036854775807").min(0)
        .falls_back_to(&["log.flush.interval.ms", "log.flush.scheduler.interval.ms"]).implemented(
        "The maximum time between an append and the fsync of the log."),
    list("follower.replication.throttled.replicas").default("")
        .valid(Validator::ThrottledReplicas).relieves_disks().implemented(
        "The replicas to throttle on the follower side, as partition:broker, or * for all."),
    int("index.interval.bytes").default("4096").min(0)
        .falls_back_to(&["log.index.interval.bytes"]).implemented(
        "The number of record bytes between two entries of the offset index."),
    int("internal.segment.bytes").internal().relieves_disks().implemented(
        "A segment size that may be below the usual minimum, for tests."),
    list("leader.replication.throttled.replicas").default("")
        .valid(Validator::ThrottledReplicas).relieves_disks().implemented(
        "The replicas to throttle on the leader side, as partition:broker, or * for all."),
    long("local.retention.bytes").default("-2").min(-2)
        .falls_back_to(&["log.local.retention.bytes"]).relieves_disks().implemented(
        "How many bytes of a tiered log are retained locally. -2 uses retention.bytes."),
    long("local.retention.ms").default("-2").min(-2)
        .falls_back_to(&["log.local.retention.ms"]).relieves_disks().implemented(
        "How long records of a tiered log are retained locally. -2 uses retention.ms."),
    long("max.compaction.lag.ms").default("9223372036854775807").min(1)
        .falls_back_to(&["log.cleaner.max.compaction.lag.ms"]).implemented(
        "The maximum time before a record of a compacted topic is compacted, even if the partition is idle. \
         The removed values are also erased from the journal."),
    int("max.decompressed.message.bytes").default("2147483639").range(1, 2_147_483_639)
        .falls_back_to(&["max.decompressed.message.bytes"]).implemented(
        "The maximum decompressed size of a record in a compressed batch."),
    int("max.message.bytes").default("1048588").min(0)
        .falls_back_to(&["message.max.bytes"]).implemented(
        "The maximum size of a record batch, as sent by the producer. On __consumer_offsets and \
         __transaction_state, it limits the record of one group or transaction."),
    long("message.timestamp.after.max.ms").default("3600000").min(0)
        .falls_back_to(&["log.message.timestamp.after.max.ms"]).implemented(
        "How far a record's timestamp can be ahead of the broker's clock."),
    long("message.timestamp.before.max.ms").default("9223372036854775807").min(0)
        .falls_back_to(&["log.message.timestamp.before.max.ms"]).implemented(
        "How far a record's timestamp can be behind the broker's clock."),
    string("message.timestamp.type").default("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .falls_back_to(&["log.message.timestamp.type"]).implemented(
        "The source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime)."),
    double("min.cleanable.dirty.ratio").default("0.5")
        .valid(Validator::BetweenDoubles(0.0, 1.0))
        .falls_back_to(&["log.cleaner.min.cleanable.ratio"]).implemented(
        "The minimum ratio of dirty bytes to total bytes at which the log is compacted."),
    long("min.compaction.lag.ms").default("0").min(0)
        .falls_back_to(&["log.cleaner.min.compaction.lag.ms"]).implemented(
        "The minimum time before a record of a compacted topic can be compacted."),
    int("min.insync.replicas").default("1").min(1).falls_back_to(&["min.insync.replicas"])
        .relieves_disks().implemented(
        "The minimum ISR size at which a partition accepts writes with acks=all. If unset, it is 2 for a \
         partition with three or more replicas."),
    boolean("preallocate").default("false").falls_back_to(&["log.preallocate"])
        .not_applicable(reasons::PREALLOCATE,
        "Whether a new segment file is preallocated to its full size."),
    long("remote.copy.lag.bytes").default("-1").min(-1)
        .falls_back_to(&["log.remote.copy.lag.bytes"]).relieves_disks().implemented(
        "How many newer bytes must follow a sealed segment before it is uploaded, unless \
         remote.copy.lag.ms is reached first. 0 uploads at once, and -1 uses the local retention size."),
    long("remote.copy.lag.ms").default("0").min(-1)
        .falls_back_to(&["log.remote.copy.lag.ms"]).relieves_disks().implemented(
        "How old a sealed segment must be before it is uploaded, unless remote.copy.lag.bytes is \
         reached first. 0 uploads at once, and -1 uses the local retention time."),
    boolean("remote.log.copy.disable").default("false").relieves_disks().implemented(
        "Whether uploads are stopped. The remote records stay readable until they expire. A compacted \
         topic cannot set it."),
    boolean("remote.log.delete.on.disable").default("false")
        .relieves_disks().implemented(
        "Whether remote.storage.enable may change to false, which deletes all remote records. Records that \
         are no longer on a local disk are lost, including the keys of a compacted topic."),
    boolean("remote.storage.enable").default("false").relieves_disks().implemented(
        "Whether sealed segments are uploaded to the bucket. Every broker needs barnabas.tier.url. Unlike \
         in Kafka, the topic may be compacted."),
    long("retention.bytes").default("-1").falls_back_to(&["log.retention.bytes"]).relieves_disks().implemented(
        "The size of a partition's log above which old segments are deleted. -1 means unlimited."),
    long("retention.ms").default("604800000").min(-1)
        .falls_back_to(&["log.retention.ms", "log.retention.minutes", "log.retention.hours"])
        .relieves_disks().implemented(
        "How long records are retained after their timestamp, or after their arrival if they had already \
         expired then. -1 means unlimited."),
    int("segment.bytes").default("1073741824").min(1_048_576)
        .falls_back_to(&["log.segment.bytes"]).relieves_disks().implemented("The maximum size of a segment file."),
    int("segment.index.bytes").default("10485760").min(4)
        .falls_back_to(&["log.index.size.max.bytes"]).relieves_disks().implemented("The maximum size of an index file."),
    long("segment.jitter.ms").default("0").min(0)
        .falls_back_to(&["log.roll.jitter.ms", "log.roll.jitter.hours"]).relieves_disks().implemented(
        "The maximum random jitter subtracted from segment.ms, so that logs do not all roll at once. If it is not \
         set, a segment.ms of at least ten minutes has a jitter of one sixteenth, although 0 is shown. An explicit \
         0 disables the jitter."),
    long("segment.ms").default("604800000").min(1)
        .falls_back_to(&["log.roll.ms", "log.roll.hours"]).relieves_disks().implemented(
        "A segment is rolled after this time even if it is not full."),
    boolean("unclean.leader.election.enable").default("false")
        .falls_back_to(&["unclean.leader.election.enable"]).implemented(
        "Whether a replica outside the ISR can become leader, which can lose records."),
];
