//! Keys for log directories, the log cleaner and the cluster-wide defaults of topic configs.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, double, int, list, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("background.threads").default("10").min(1).cluster_wide().not_applicable(reasons::THREADS,
        "The number of threads for background tasks."),
    int("compression.gzip.level").default("-1").valid(Validator::GzipLevel).cluster_wide().implemented(
        "The compression level when the broker compresses with gzip. -1 is the codec's default."),
    int("compression.lz4.level").default("9").range(1, 17).cluster_wide()
        .not_applicable(reasons::LZ4_LEVEL,
        "The compression level when the broker compresses with lz4."),
    string("compression.type").default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .cluster_wide().implemented(
        "The codec of stored batches. producer keeps the producer's codec, and any other value recompresses."),
    int("compression.zstd.level").default("3").range(-131_072, 22).cluster_wide().implemented(
        "The compression level when the broker compresses with zstd."),
    list("cordoned.log.dirs").default("").per_broker().relieves_disks().implemented(
        "The log directories that get no new replicas, or * for all of them. A broker gets no new replicas \
         if all of its directories are cordoned."),
    long("log.cleaner.backoff.ms").default("15000").min(0).cluster_wide().implemented(
        "How long the log cleaner sleeps when there is nothing to compact."),
    long("log.cleaner.dedupe.buffer.size").default("134217728").cluster_wide().implemented(
        "The total memory of all cleaner threads for deduplication. \
         The default is lower on a node with little memory."),
    long("log.cleaner.delete.retention.ms").default("86400000").min(0).cluster_wide().relieves_disks().implemented(
        "How long a compacted topic retains tombstones. They are retained longer while a replica \
         is out of sync."),
    boolean("log.cleaner.enable").default("true").implemented("Whether compaction runs."),
    double("log.cleaner.io.buffer.load.factor").default("0.9").cluster_wide().implemented(
        "The maximum load factor of a cleaner's deduplication buffer."),
    int("log.cleaner.io.buffer.size").default("524288").min(0).cluster_wide().implemented(
        "The total memory of all cleaner threads for I/O buffers."),
    double("log.cleaner.io.max.bytes.per.second").default("1.7976931348623157E308")
        .cluster_wide().implemented("The maximum bytes per second that all cleaner threads read and write together."),
    long("log.cleaner.max.compaction.lag.ms").default("9223372036854775807").min(1)
        .cluster_wide().implemented(
        "The maximum time before a record of a compacted topic is compacted."),
    double("log.cleaner.min.cleanable.ratio").default("0.5")
        .valid(Validator::BetweenDoubles(0.0, 1.0)).cluster_wide().implemented(
        "The minimum ratio of dirty bytes to total bytes at which a log is compacted."),
    long("log.cleaner.min.compaction.lag.ms").default("0").min(0).cluster_wide().implemented(
        "The minimum time before a record of a compacted topic can be compacted."),
    int("log.cleaner.threads").default("1").min(0).cluster_wide().implemented(
        "The number of log cleaner threads."),
    list("log.cleanup.policy").default("delete").one_of(&["compact", "delete"])
        .cluster_wide().relieves_disks().implemented(
        "How old records are removed. delete removes old segments, and compact keeps the last \
         record of each key. Both can be combined. An empty list retains everything."),
    list("log.dir").default("/tmp/kafka-logs").valid(Validator::NonEmptyList).implemented(
        "The log directory. log.dirs takes precedence. If neither is set, the node uses \
         ./barnabas-data, or the volume in the container image."),
    long("log.dir.failure.timeout.ms").default("30000").min(1)
        .not_applicable(reasons::DIRECTORY_FAILURE,
        "A broker shuts down if it cannot report a failed log directory within this time."),
    list("log.dirs").valid(Validator::NonEmptyList).implemented(
        "The log directories. The default is log.dir."),
    long("log.flush.interval.messages").default("9223372036854775807").min(1)
        .cluster_wide().implemented("A log is fsynced after this many records."),
    long("log.flush.interval.ms").cluster_wide().implemented(
        "The maximum time between an append and the fsync of the log. The default is \
         log.flush.scheduler.interval.ms."),
    int("log.flush.offset.checkpoint.interval.ms").default("60000").min(0).implemented(
        "How often the recovery points of logs are checkpointed."),
    long("log.flush.scheduler.interval.ms").default("9223372036854775807").implemented(
        "The default of log.flush.interval.ms."),
    int("log.flush.start.offset.checkpoint.interval.ms").default("60000").min(0).implemented(
        "How often log start offsets are checkpointed."),
    int("log.index.interval.bytes").default("4096").min(0).cluster_wide().implemented(
        "The number of record bytes between two entries of the offset index."),
    int("log.index.size.max.bytes").default("10485760").min(4).cluster_wide().implemented(
        "The maximum size of an index file."),
    long("log.initial.task.delay.ms").default("30000").min(0).internal()
        .not_applicable(reasons::LOG_TASK_DELAY,
        "The delay between startup and the first background tasks on logs."),
    long("log.message.timestamp.after.max.ms").default("3600000").min(0).cluster_wide().implemented(
        "How far a record's timestamp can be ahead of the broker's clock."),
    long("log.message.timestamp.before.max.ms").default("9223372036854775807").min(0)
        .cluster_wide().implemented("How far a record's timestamp can be behind the broker's clock."),
    string("log.message.timestamp.type").default("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"]).cluster_wide().implemented(
        "The source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime)."),
    boolean("log.preallocate").default("false").cluster_wide().not_applicable(reasons::PREALLOCATE,
        "Whether a new segment file is preallocated to its full size."),
    long("log.retention.bytes").default("-1").cluster_wide().relieves_disks().implemented(
        "The size of a partition's log above which old segments are deleted. -1 means unlimited."),
    long("log.retention.check.interval.ms").default("300000").min(1).implemented(
        "How often logs are checked for segments to delete."),
    int("log.retention.hours").default("168").implemented(
        "How long records are retained, in hours. log.retention.minutes and log.retention.ms take precedence."),
    int("log.retention.minutes").implemented(
        "How long records are retained, in minutes. log.retention.ms takes precedence."),
    long("log.retention.ms").cluster_wide().relieves_disks().implemented(
        "How long records are retained, in milliseconds. -1 means unlimited."),
    int("log.roll.hours").default("168").min(1).implemented(
        "A segment is rolled after this many hours even if it is not full. log.roll.ms takes precedence."),
    int("log.roll.jitter.hours").default("0").min(0).implemented(
        "The maximum random jitter, in hours, subtracted from the roll time. log.roll.jitter.ms \
         takes precedence. An explicit 0 disables the default jitter of segment.jitter.ms."),
    long("log.roll.jitter.ms").cluster_wide().implemented(
        "The maximum random jitter, in milliseconds, subtracted from the roll time. segment.jitter.ms \
         describes the default."),
    long("log.roll.ms").cluster_wide().implemented(
        "A segment is rolled after this many milliseconds even if it is not full."),
    int("log.segment.bytes").default("1073741824").min(1_048_576).cluster_wide().relieves_disks().implemented(
        "The maximum size of a segment file."),
    long("log.segment.delete.delay.ms").default("60000").min(0).cluster_wide().relieves_disks().implemented(
        "How long the files of a deleted segment stay on disk."),
    int("max.decompressed.message.bytes").default("2147483639").range(1, 2_147_483_639)
        .cluster_wide().implemented("The maximum decompressed size of a record in a compressed batch."),
    int("message.max.bytes").default("1048588").min(0).cluster_wide().implemented(
        "The maximum size of a record batch, as sent by the producer."),
    int("num.recovery.threads.per.data.dir").default("2").min(1).cluster_wide().implemented(
        "The number of threads per log directory that load and recover logs at startup. Only \
         the static value applies."),
    int("num.replica.alter.log.dirs.threads").not_applicable(reasons::DIRECTORY_MOVE_THREADS,
        "The number of threads that move replicas between log directories."),
];
