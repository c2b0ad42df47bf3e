//! Keys for tiered storage, except those that describe the bucket.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, double, int, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    long("barnabas.tier.backup.interval.ms").default("60000").min(1).implemented(
        "How often the metadata and the committed offsets are copied to the bucket, if they have changed."),
    long("barnabas.tier.cache.bytes").default("268435456").min(4_194_304).implemented(
        "The memory for reading remote segments, including read-ahead. It is used only while clients \
         read them. The default is lower on a node with little memory."),
    long("barnabas.tier.gc.grace.ms").default("3600000").min(0).implemented(
        "How long an object stays in the bucket after it is no longer referenced, so that running reads \
         can finish."),
    long("barnabas.tier.gc.interval.ms").default("300000").min(1).implemented(
        "The time between two rounds of garbage collection. A round lists the objects of the partitions \
         that have changed."),
    long("barnabas.tier.max.lag.ms").default("3600000").min(-1).cluster_wide().relieves_disks().implemented(
        "How long a record of a tiered topic can stay in the active segment before the segment is rolled \
         and can be uploaded. It limits the records that a restore loses. -1 sets no limit."),
    boolean("follower.fetch.last.tiered.offset.enable").default("false").cluster_wide()
        .implemented(
        "Whether a new or lagging follower skips all uploaded records instead of copying the leader's local \
         log. Disabling tiering loses the records that all replicas have skipped."),
    long("log.local.retention.bytes").default("-2").min(-2).cluster_wide()
        .relieves_disks().implemented(
        "How many bytes of a tiered log are retained locally. -2 uses log.retention.bytes."),
    long("log.local.retention.ms").default("-2").min(-2).cluster_wide()
        .relieves_disks().implemented(
        "How long records of a tiered log are retained locally. -2 uses log.retention.ms."),
    long("log.remote.copy.lag.bytes").default("-1").min(-1).cluster_wide()
        .relieves_disks().implemented(
        "How many newer bytes must follow a sealed segment before it is uploaded, unless \
         log.remote.copy.lag.ms is reached first. 0 uploads at once, and -1 uses the local retention size."),
    long("log.remote.copy.lag.ms").default("0").min(-1).cluster_wide()
        .relieves_disks().implemented(
        "How old a sealed segment must be before it is uploaded, unless log.remote.copy.lag.bytes is \
         reached first. 0 uploads at once, and -1 uses the local retention time."),
    int("remote.fetch.max.wait.ms").default("500").min(1).cluster_wide()
        .relieves_disks().implemented(
        "How long a fetch waits for a download from the remote tier, if its own maximum wait is shorter."),
    long("remote.list.offsets.request.timeout.ms").default("30000").min(1).cluster_wide()
        .relieves_disks().implemented(
        "The timeout of an offset lookup in the remote tier."),
    long("remote.log.index.file.cache.total.size.bytes").default("1073741824").min(1)
        .cluster_wide().not_applicable(reasons::TIER_INDEXES,
        "Disk space for cached indexes of remote segments."),
    long("remote.log.index.file.cache.ttl.ms").default("900000").min(-1).internal()
        .not_applicable(reasons::TIER_INDEXES,
        "How long an unused cached index of a remote segment is kept."),
    int("remote.log.manager.copier.thread.pool.size").default("10").min(1).cluster_wide()
        .relieves_disks().implemented(
        "The maximum number of partitions that a broker uploads at a time."),
    long("remote.log.manager.copy.max.bytes.per.second").default("9223372036854775807")
        .min(1).cluster_wide().relieves_disks().implemented(
        "The maximum bytes per second copied to the remote tier."),
    int("remote.log.manager.copy.quota.window.num").default("11").min(1)
        .not_applicable(reasons::TIER_QUOTA,
        "The number of samples for the remote copy quota."),
    int("remote.log.manager.copy.quota.window.size.seconds").default("1").min(1)
        .not_applicable(reasons::TIER_QUOTA,
        "The duration of one sample for the remote copy quota."),
    int("remote.log.manager.expiration.thread.pool.size").default("10").min(1)
        .cluster_wide().not_applicable(reasons::THREADS,
        "The number of threads that delete expired remote segments."),
    long("remote.log.manager.fetch.max.bytes.per.second").default("9223372036854775807")
        .min(1).cluster_wide().relieves_disks().implemented(
        "The maximum bytes per second fetched from the remote tier."),
    int("remote.log.manager.fetch.quota.window.num").default("11").min(1)
        .not_applicable(reasons::TIER_QUOTA,
        "The number of samples for the remote fetch quota."),
    int("remote.log.manager.fetch.quota.window.size.seconds").default("1").min(1)
        .not_applicable(reasons::TIER_QUOTA,
        "The duration of one sample for the remote fetch quota."),
    int("remote.log.manager.follower.thread.pool.size").default("2").min(1).cluster_wide()
        .not_applicable(reasons::THREADS,
        "The number of threads that track remote log metadata on followers."),
    long("remote.log.manager.task.interval.ms").default("30000").min(1)
        .implemented(
        "How often a broker looks for segments to upload or expire, and checks that the cluster still \
         owns the bucket."),
    long("remote.log.manager.task.retry.backoff.max.ms").default("30000").min(1)
        .internal().implemented(
        "The maximum backoff before a remote log task is retried."),
    long("remote.log.manager.task.retry.backoff.ms").default("500").min(1).internal()
        .implemented(
        "The initial backoff before a remote log task is retried."),
    double("remote.log.manager.task.retry.jitter").default("0.2")
        .valid(Validator::BetweenDoubles(0.0, 0.5)).internal().not_applicable(reasons::TIER_JITTER,
        "The jitter of the backoff before a remote log task is retried."),
    int("remote.log.manager.thread.pool.size").default("2").min(1)
        .not_applicable(reasons::THREADS,
        "The number of threads for remote log tasks."),
    int("remote.log.metadata.custom.metadata.max.bytes").default("128").min(0)
        .not_applicable(reasons::TIER_METADATA,
        "The maximum size of the custom metadata of one remote segment."),
    string("remote.log.metadata.manager.class.name")
        .default("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager")
        .valid(Validator::NonEmpty).not_applicable(reasons::TIER_METADATA,
        "The class that keeps the metadata of remote segments."),
    string("remote.log.metadata.manager.class.path").not_applicable(reasons::TIER_METADATA,
        "The class path of the remote log metadata manager."),
    string("remote.log.metadata.manager.impl.prefix").default("rlmm.config.")
        .valid(Validator::NonEmpty).not_applicable(reasons::TIER_METADATA,
        "The prefix of the configs passed to the remote log metadata manager."),
    string("remote.log.metadata.manager.listener.name").valid(Validator::NonEmpty)
        .not_applicable(reasons::TIER_METADATA,
        "The listener through which the metadata manager connects."),
    int("remote.log.reader.max.pending.tasks").default("100").min(1)
        .not_applicable(reasons::TIER_READS,
        "The maximum number of queued reads from the remote tier."),
    int("remote.log.reader.threads").default("10").min(1).cluster_wide()
        .not_applicable(reasons::TIER_READS,
        "The number of threads that read from the remote tier."),
    string("remote.log.storage.manager.class.name").valid(Validator::NonEmpty)
        .not_applicable(reasons::TIER_PLUGIN,
        "The class that stores segments in the remote tier."),
    string("remote.log.storage.manager.class.path").not_applicable(reasons::TIER_PLUGIN,
        "The class path of the remote storage manager."),
    string("remote.log.storage.manager.impl.prefix").default("rsm.config.")
        .valid(Validator::NonEmpty).not_applicable(reasons::TIER_PLUGIN,
        "The prefix of the configs passed to the remote storage manager."),
    boolean("remote.log.storage.system.enable").default("false")
        .implemented(
        "Whether tiered storage is enabled. If this key is not set, barnabas.tier.url enables it. On a \
         broker, true requires that URL."),
];
