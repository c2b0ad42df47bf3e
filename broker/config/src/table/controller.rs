//! Keys for the node's identity and the metadata quorum.

use super::reasons;
use super::row::{ConfigKey, Validator, boolean, int, list, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("broker.heartbeat.interval.ms").default("2000").implemented(
        "How often a broker sends a heartbeat to the controller. A node of a cluster uses 1000 \
         unless this key or broker.session.timeout.ms is set."),
    int("broker.id").default("-1").implemented(
        "The legacy name of node.id. If both are set, they must be equal."),
    string("broker.rack").implemented(
        "The rack or zone of this broker, used for rack-aware replica placement and follower fetching."),
    int("broker.session.timeout.ms").default("9000").implemented(
        "The controller fences a broker after this long without a heartbeat. A node of a cluster \
         uses 6000 unless this key or broker.heartbeat.interval.ms is set."),
    boolean("controlled.shutdown.enable").default("true").implemented(
        "Whether a stopping broker first moves its leaders to other brokers and redirects its clients. \
         If false, the controller elects new leaders after the broker has stopped."),
    list("controller.listener.names").required().valid(Validator::NonEmptyList).implemented(
        "The names of the listeners for the metadata quorum. They do not serve clients."),
    long("controller.performance.always.log.threshold.ms").default("2000").min(0)
        .internal().not_applicable(reasons::CONTROLLER_EVENTS,
        "Controller events that take longer than this are logged individually."),
    long("controller.performance.sample.period.ms").default("60000").min(100).internal()
        .not_applicable(reasons::CONTROLLER_EVENTS,
        "How often the controller logs a summary of slow events."),
    int("controller.quorum.append.linger.ms").default("25").min(0)
        .not_applicable(reasons::RAFT_LINGER,
        "How long a quorum leader collects records before it writes them."),
    boolean("controller.quorum.auto.join.enable").default("false").implemented(
        "Whether a controller that is not a voter adds itself to the voters when it starts."),
    list("controller.quorum.bootstrap.servers").default("").implemented(
        "The addresses of the controllers, as host:port. Used if controller.quorum.voters is not set."),
    int("controller.quorum.election.backoff.max.ms").default("1000").min(0)
        .not_applicable(reasons::RAFT_BACKOFF,
        "The maximum backoff after an election without a winner."),
    int("controller.quorum.election.timeout.ms").default("1000").min(0).implemented(
        "How long a candidate waits for a majority before it starts another election. Raft has \
         one timeout for followers and candidates, so the longer of this and \
         controller.quorum.fetch.timeout.ms applies to both."),
    int("controller.quorum.fetch.max.bytes").default("1048576").min(1)
        .not_applicable(reasons::RAFT_FETCH,
        "The maximum bytes of metadata records in one fetch by a voter."),
    int("controller.quorum.fetch.snapshot.max.bytes").default("1048576").min(1)
        .not_applicable(reasons::RAFT_FETCH,
        "The maximum bytes of a metadata snapshot in one fetch."),
    int("controller.quorum.fetch.timeout.ms").default("2000").min(0).implemented(
        "A voter starts an election after one to two times this long without a message from the \
         leader, or at once if the leader refuses connections. The timeout is 1000 unless this \
         key is set, and at least 500."),
    int("controller.quorum.request.timeout.ms").default("2000").min(0).implemented(
        "How long a node waits for the response to a raft message or a metadata fetch before it \
         reconnects. The timeout is at least 1000, and at least an explicit \
         controller.quorum.fetch.timeout.ms."),
    int("controller.quorum.retry.backoff.ms").default("20").min(0)
        .not_applicable(reasons::RAFT_BACKOFF,
        "The backoff before a failed request between voters is retried."),
    list("controller.quorum.voters").default("").implemented(
        "The voters of the metadata quorum, as id@host:port. A single node is the only voter."),
    int("controller.socket.timeout.ms").default("30000").implemented(
        "How long a node waits for a response from the active controller before it reconnects."),
    int("initial.broker.registration.timeout.ms").default("60000").implemented(
        "A starting broker exits if it cannot register with the controller within this time. \
         Unless this key is set, it waits for a controller indefinitely."),
    long("internal.metadata.delete.delay.millis").default("60000").internal()
        .not_applicable(reasons::METADATA_SEGMENTS,
        "How long obsolete metadata segments stay on disk."),
    int("internal.metadata.log.segment.bytes").internal().not_applicable(reasons::METADATA_SEGMENTS,
        "The segment size of the metadata log, for tests."),
    int("internal.metadata.max.batch.size.in.bytes").default("8388608").internal()
        .not_applicable(reasons::METADATA_SEGMENTS,
        "The maximum size of a batch of metadata records."),
    string("metadata.log.dir").implemented(
        "The directory of the metadata log. The default is the first log directory."),
    long("metadata.log.max.record.bytes.between.snapshots").default("20971520").min(1).implemented(
        "A metadata snapshot is written after this many bytes of new metadata. The threshold is 1 \
         MiB unless this key is set."),
    long("metadata.log.max.snapshot.interval.ms").default("3600000").min(0).implemented(
        "A metadata snapshot is written at this interval, also without changes, so that damaged \
         metadata files are replaced. 0 disables this."),
    int("metadata.log.segment.bytes").default("1073741824").min(8_388_608)
        .not_applicable(reasons::METADATA_SEGMENTS,
        "The maximum segment size of Kafka's metadata log."),
    long("metadata.log.segment.ms").default("604800000").not_applicable(reasons::METADATA_SEGMENTS,
        "The age at which a segment of Kafka's metadata log is rolled."),
    int("metadata.max.idle.interval.ms").default("500").min(0).not_applicable(reasons::IDLE_RECORDS,
        "How often an idle controller writes a no-op record."),
    long("metadata.max.retention.bytes").default("104857600")
        .not_applicable(reasons::METADATA_SEGMENTS,
        "How many bytes of old metadata are retained."),
    long("metadata.max.retention.ms").default("604800000")
        .not_applicable(reasons::METADATA_SEGMENTS,
        "How long old metadata is kept."),
    int("node.id").required().min(0).implemented("The ID of this node, unique in the cluster."),
    list("process.roles").required().one_of(&["broker", "controller"]).implemented(
        "The roles of this node: broker, controller, or both."),
    long("server.max.startup.time.ms").default("9223372036854775807").min(0).internal()
        .not_applicable(reasons::KAFKA_TESTING,
        "The server exits if startup takes longer than this."),
    boolean("unstable.api.versions.enable").default("false").internal()
        .not_applicable(reasons::KAFKA_TESTING,
        "Whether unreleased API versions are served."),
    boolean("unstable.feature.versions.enable").default("false").internal()
        .not_applicable(reasons::KAFKA_TESTING,
        "Whether unreleased feature versions may be used."),
];
