//! The reasons why keys have no effect. The startup log and `docs/reference/configuration.md` show them.

pub(super) const THREADS: &str =
    "Barnabas runs one worker thread per CPU core instead of separate thread pools.";
pub(super) const REQUEST_QUEUE: &str = "Requests run on the task of their connection, without a shared queue. \
    queued.max.request.bytes limits their memory.";
pub(super) const PURGATORY: &str =
    "A delayed request is freed when it completes, so there is no purgatory to purge.";
pub(super) const COORDINATOR_LINGER: &str = "A coordinator batches the records that arrive while its previous write is in flight, and \
    uses no linger timer.";
pub(super) const COORDINATOR_BUFFER: &str = "Coordinators do not cache write buffers.";
pub(super) const ASSIGNOR_OFFLOAD: &str =
    "Assignments are always computed outside the coordinator.";
pub(super) const REGEX_REFRESH: &str =
    "Regular expressions are resolved again whenever topics or ACLs change.";
pub(super) const SHARE_SNAPSHOTS: &str =
    "Every share state record is a full snapshot, and compaction removes the old ones.";
pub(super) const SHARE_INITIALIZE: &str =
    "A failed initialization is retried with the next heartbeat.";
pub(super) const JAVA_PLUGIN: &str = "Barnabas cannot load Java classes.";
pub(super) const JAVA_METRICS: &str = "Barnabas has no JMX or Java metrics reporters. It serves Prometheus metrics at \
    barnabas.http.listeners.";
pub(super) const KERBEROS_RENEWAL: &str = "There is no renewal thread. The Kerberos library obtains a new ticket from the \
    keytab when a connection needs one and half of the old ticket's lifetime has passed.";
pub(super) const JAVA_LOGIN: &str = "Barnabas cannot load Java classes. A node authenticates to other nodes with the \
    credentials in sasl.jaas.config.";
pub(super) const JAVA_RANDOM: &str =
    "TLS uses the random number generator of AWS-LC, which the operating system seeds.";
pub(super) const JAVA_TLS_CONTEXT: &str = "This key selects Java's SSLContext. As in Kafka, ssl.enabled.protocols decides which TLS \
    versions a listener accepts.";
pub(super) const LZ4_LEVEL: &str = "The LZ4 encoder of Barnabas has a single level. Batches that producers compress are not \
    affected.";
pub(super) const PREALLOCATE: &str =
    "Segment files always grow as records are appended. Preallocation does not affect clients.";
pub(super) const LOG_TASK_DELAY: &str =
    "Retention and checkpoints are scheduled only by their own intervals.";
pub(super) const DIRECTORY_FAILURE: &str = "Every heartbeat reports failed log directories. If heartbeats do not arrive, the \
    controller fences the broker and moves its partitions, so the broker does not need to \
    stop.";
pub(super) const REPLICATION_QUOTA: &str =
    "Replication throttles pace each fetch by the configured rate, without sample windows.";
pub(super) const DIRECTORY_MOVE_QUOTA: &str =
    "Moves between log directories are paced by the configured rate, without sample windows.";
pub(super) const DIRECTORY_MOVE_THREADS: &str =
    "Each pair of log directories has its own thread while replicas move between them.";
pub(super) const UNCLEAN_INTERVAL: &str =
    "Unclean recovery starts when replicas report their logs, without a periodic check.";
pub(super) const RAFT_LINGER: &str =
    "The active controller appends metadata records at once, without a linger timer.";
pub(super) const RAFT_BACKOFF: &str = "The Raft implementation of Barnabas retries with its next heartbeat or randomized election \
    timeout, and has no backoff.";
pub(super) const RAFT_FETCH: &str = "Barnabas does not use KRaft's Fetch and FetchSnapshot requests. Its own protocol sends \
    metadata entries in messages of about 1 MiB.";
pub(super) const METADATA_SEGMENTS: &str =
    "The metadata log is not stored in Kafka segments. It is truncated after each snapshot.";
pub(super) const IDLE_RECORDS: &str =
    "An idle controller writes no records. Raft heartbeats show that it is alive.";
pub(super) const CONTROLLER_EVENTS: &str = "This key tunes the logging of the event queue of Kafka's controller, which Barnabas does \
    not have.";
pub(super) const KAFKA_TESTING: &str = "Kafka uses this key only in its own tests.";
pub(super) const TWO_PHASE_COMMIT: &str = "Two-phase commit needs InitProducerId version 6, which is unstable and disabled in Kafka \
    4.4 too.";
pub(super) const TIER_PLUGIN: &str =
    "Barnabas has built-in clients for object stores, and barnabas.tier.url selects one.";
pub(super) const TIER_METADATA: &str = "The metadata of remote segments is stored in the bucket and in the metadata quorum, \
    without a plugin or an internal topic.";
pub(super) const TIER_READS: &str =
    "Remote reads are asynchronous tasks, and barnabas.tier.cache.bytes limits them.";
pub(super) const TIER_INDEXES: &str =
    "The indexes of remote segments are cached in memory, and never on disk.";
pub(super) const TIER_QUOTA: &str =
    "Uploads and remote reads are paced by the configured rate, without sample windows.";
pub(super) const TIER_JITTER: &str = "The jitter of this backoff is not configurable.";
pub(super) const WARMUP_TASKS: &str = "As in Kafka 4.4, the coordinator assigns no warm-up tasks.";
