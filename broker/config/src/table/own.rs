//! The Barnabas-specific keys. All of them are implemented.

use super::row::{ConfigKey, Validator, boolean, list, long, password, string};
use super::topic::DURABILITIES;

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    boolean("barnabas.acl.keep.for.deleted.users").default("false").cluster_wide().implemented(
        "Whether the allow ACLs of a SCRAM user remain when its last credential is deleted, as in Kafka. \
         The next user with that name inherits them."),
    password("barnabas.add.scram").implemented(
        "SCRAM users to create when this controller starts, as a comma-separated list of \
         SCRAM-SHA-512=[name=admin,password=secret]. Users that already exist or were deleted are \
         not changed."),
    boolean("barnabas.allow.weaker.security").default("false").implemented(
        "Whether this broker starts although it lacks the authorizer, the authentication or the encryption \
         of another broker or of its own last run."),
    string("barnabas.balance").default("heal").one_of(&["off", "heal"]).cluster_wide().relieves_disks().implemented(
        "heal: the active controller fills new brokers, replaces the replicas of lost brokers and \
         relieves full disks. off: it moves replicas only for a drain or a submitted plan."),
    long("barnabas.balance.disk.percent").default("80").range(20, 100).cluster_wide().relieves_disks().implemented(
        "The disk usage above which replicas move off a log directory, in percent. They move until the \
         usage is 10 points below this value. No move of the balancer, not even for a drain, fills a \
         directory to more than 5 points above this value."),
    list("barnabas.balance.excluded.topics").default("").cluster_wide().relieves_disks().implemented(
        "The topics that only a drain or a submitted plan may move. A name that ends with * is a prefix."),
    long("barnabas.balance.fill.delay.ms").default("300000").min(0).cluster_wide().relieves_disks().implemented(
        "The time for which all brokers must be online before a new broker gets its share of the \
         replicas. Brokers that join within this time are filled together."),
    long("barnabas.balance.lost.broker.ms").default("1800000").min(0).cluster_wide().relieves_disks().implemented(
        "The time for which a broker must be offline before its replicas are replaced. It must be \
         longer than any restart."),
    long("barnabas.balance.moves.per.broker").default("4").range(1, 1000).cluster_wide().relieves_disks().implemented(
        "The maximum number of replicas that the balancer copies from one broker, and to one broker, \
         at a time. An empty partition counts as a tenth."),
    long("barnabas.clock.confirm.ms").default("3600000").min(0).cluster_wide().relieves_disks().implemented(
        "How long a broker postpones the expiry of older data after its clock has jumped ahead, or after a \
         downtime. With 0, each broker trusts its own clock, as in Kafka."),
    string("barnabas.cluster.name").implemented(
        "The name of the cluster in the web console. The login page also shows it."),
    string("barnabas.create.topics").implemented(
        "Topics that this broker creates at startup if they do not exist, as a comma-separated list of \
         name:partitions:replicas or name:partitions:replicas:cleanup.policy. The broker is not ready \
         until they exist. KAFKA_CREATE_TOPICS also sets it."),
    boolean("barnabas.default.deletion.protection").default("false").cluster_wide().relieves_disks().implemented(
        "The default of the topic config barnabas.deletion.protection. It can be set only as a dynamic config \
         for all brokers."),
    long("barnabas.disk.hang.timeout.ms").default("5250").range(2000, 3_600_000).implemented(
        "A log directory or the metadata log counts as hung if its disk makes no progress for this long. \
         Nodes with healthier disks then take over. The default tolerates an fsync of 5 s, and lets clients \
         resume within 10 s of a hang."),
    string("barnabas.durability").default("fsync").one_of(DURABILITIES).cluster_wide().implemented(
        "The default of the topic config barnabas.durability, also for the internal topics. A broker that \
         starts with kafka has no journal, so each partition that needs an fsync gets its own."),
    boolean("barnabas.group.share.adaptive.acquisition.enable").implemented(
        "The default of the group config barnabas.share.adaptive.acquisition.enable."),
    list("barnabas.http.listeners").default("http://127.0.0.1:9644").implemented(
        "The addresses of the web console and /metrics, as http://host:port. http://:9644 binds \
         all interfaces. https://host:port uses ssl.keystore.location or \
         listener.name.https.ssl.keystore.location. An empty list disables them. In the container \
         image, a broker that is open to all clients binds all interfaces by default."),
    list("barnabas.http.metrics.listeners").implemented(
        "The addresses that serve only /metrics and the health checks, as http://host:port. If this is \
         set, barnabas.http.listeners does not serve /metrics, so an empty list disables it. \
         https://host:port uses ssl.keystore.location or listener.name.metrics.ssl.keystore.location."),
    long("barnabas.http.metrics.max.bytes").default("67108864").min(1_048_576).implemented(
        "The maximum size of a response of /metrics. To stay below it, the node replaces the series of \
         partitions with totals. The default is lower on a node with little memory."),
    boolean("barnabas.http.metrics.public").default("false").implemented(
        "Whether everyone can read /metrics, which names topics, groups and clients. If false, a \
         node with authentication or ACLs requires a user with Describe on the cluster."),
    list("barnabas.http.names").default("").implemented(
        "Additional hostnames under which browsers reach the web console, such as that of a \
         reverse proxy. IP addresses, localhost and the hosts of advertised.listeners are always \
         allowed."),
    string("barnabas.http.oidc.client.id").implemented(
        "The client ID of the web console at the OIDC provider."),
    password("barnabas.http.oidc.client.secret").implemented(
        "The client secret of the web console. Leave it unset for a public client."),
    string("barnabas.http.oidc.issuer.url").implemented(
        "The issuer of an OIDC provider, exactly as in its tokens. It enables single sign-on in the web \
         console."),
    string("barnabas.http.oidc.redirect.url").implemented(
        "The URL under which browsers reach the web console, followed by /oidc/callback. Register it \
         with the provider."),
    list("barnabas.http.oidc.scopes").default("profile,email").implemented(
        "The scopes that the web console requests in addition to openid. Some providers issue a refresh \
         token only for offline_access."),
    string("barnabas.http.oidc.truststore.location").implemented(
        "A PEM file with the CAs that verify the OIDC provider, instead of the default CAs."),
    string("barnabas.http.oidc.username.claim").default("sub").implemented(
        "The claim of the ID token that names the user. An email address must be verified, and a profile \
         claim such as preferred_username is followed by # and the subject."),
    string("barnabas.http.oidc.username.prefix").default("oidc:").implemented(
        "The text that precedes the names of users of the OIDC provider, to distinguish them from other \
         users. If it is empty, super users cannot use single sign-on."),
    password("barnabas.http.registry.url").implemented(
        "The schema registry that the web console uses to decode Avro, Protobuf and JSON Schema \
         records, as http://host:port or https://user:password@host."),
    list("barnabas.http.trusted.proxies").default("").implemented(
        "The IP addresses or CIDR ranges of the reverse proxies in front of the web console. Their \
         X-Forwarded-For header determines the address of a console user for ACLs and the log."),
    boolean("barnabas.http.write").default("false").implemented(
        "Whether unauthenticated users can make changes in the web console. Authenticated users \
         always have the same permissions as through the Kafka API."),
    string("barnabas.inter.broker.alternate.listener.name").implemented(
        "A second listener on which other brokers may replicate. Set it while a rolling restart \
         changes inter.broker.listener.name."),
    string("barnabas.jaas.file").implemented(
        "A JAAS file with KafkaServer { ... }; sections, for SASL listeners that have no \
         sasl.jaas.config. KAFKA_OPTS=-Djava.security.auth.login.config=FILE also sets it."),
    long("barnabas.lag.stall.timeout.ms").default("300000").range(1000, 86_400_000).cluster_wide().implemented(
        "How long the members of a group may make no progress before they count as stuck. A longer \
         max.poll.interval.ms of a member takes precedence. A group that has kept up for this long counts as a \
         service, and is reported if it stops."),
    string("barnabas.log.format").default("text").one_of(&["text", "json"]).implemented(
        "The format of the log lines on stderr."),
    string("barnabas.log.level").default("info").valid(Validator::LogLevels).implemented(
        "The log level (off, error, warn, info, debug, trace), or per-module levels such as \
         info,broker::group=debug."),
    long("barnabas.metadata.max.config.bytes").default("33554432").min(1).implemented(
        "The maximum size of all topic configs, and separately of all group configs. A config counts as its \
         resource name, key and value plus 96 bytes. Set it on the controllers. \
         The default is lower if they are also brokers and have little memory."),
    // The maximum keeps the removal of all tokens of a deleted user within one metadata log entry (16 MiB).
    long("barnabas.metadata.max.delegation.token.bytes").default("16777216").range(1, 67_108_864).implemented(
        "The maximum size of all delegation tokens. A typical token counts as 400 bytes, and one requester can \
         use three quarters of the space that the others leave. Set it on the controllers. \
         The default is lower if they are also brokers and have little memory."),
    long("barnabas.metadata.max.partitions.per.broker").default("-1").min(-1).implemented(
        "The maximum number of partition replicas on a broker, checked for new partitions. -1 allows 21,504 \
         per GiB of the active controller's memory, or 65,536 if it is a dedicated controller. Internal topics are always created. Set it on the controllers."),
    string("barnabas.mirror.config.dir").default("/etc/barnabas/mirrors").implemented(
        "The directory with one NAME.properties file per mirror, which holds bootstrap.servers and the \
         client configs for the source cluster. Every broker needs the file. Changes to it need no restart."),
    string("barnabas.oauth.groups.claim").implemented(
        "The claim of OAuth and OIDC tokens that lists the groups of a user, as a name or a path like \
         $.realm_access.roles. The ACLs of Group:NAME apply to all members."),
    boolean("barnabas.offsets.commit.new.partitions").default("true").cluster_wide().implemented(
        "Whether a group starts at the first record of a partition that is added to a topic that it consumes. If \
         false, auto.offset.reset applies as in Kafka, and latest skips the records that were written before the \
         consumer noticed the partition."),
    long("barnabas.producer.id.min.idle.ms").default("900000").min(1000).implemented(
        "How long after its last batch a producer may still retry that batch. Only a producer that has been idle \
         for longer is evicted when barnabas.state.max.bytes is nearly reached. Keep it above the \
         delivery.timeout.ms of all producers."),
    long("barnabas.reassignment.max.bytes.per.second").default("104857600").min(1).cluster_wide()
        .relieves_disks().implemented(
        "The maximum bytes per second at which a broker sends, and separately receives, existing records \
         for replicas that reassignments are adding. Newly produced records do not count. Kafka's \
         replication throttle takes precedence for the replicas that it lists."),
    list("barnabas.registry.listeners").default("").implemented(
        "The addresses of the built-in schema registry, such as http://:8081. https://host:port has the same \
         TLS configs as the web console. An empty list disables the registry. Set it on all brokers; a \
         dedicated controller ignores it."),
    long("barnabas.replication.transport.interval.ms").default("250").range(1, 1000).cluster_wide().implemented(
        "How often a leader uploads the new records of topics with barnabas.replication.transport=bucket. A lower \
         value reduces their latency, and needs more requests to the store."),
    long("barnabas.replication.transport.min.bytes").default("268435").min(0).cluster_wide().implemented(
        "The minimum bytes per interval that a leader uploads, plus a twelfth for each follower. It sends less \
         directly, which is cheaper at the list prices of AWS. 0 uploads everything."),
    boolean("barnabas.sasl.plain.scram.users").default("false").implemented(
        "Whether SASL/PLAIN also accepts the passwords of SCRAM users, in addition to the users in \
         the JAAS config."),
    long("barnabas.schedule.index.bytes").default("33554432").min(1).cluster_wide().implemented(
        "The memory for the index of the soonest pending records, for all schedule partitions that a broker \
         leads. Records that do not fit are found later by reading the log again. \
         The default is lower on a node with less than 4 GiB of memory."),
    long("barnabas.schedule.max.records.per.second").default("500000").min(1).cluster_wide().implemented(
        "The maximum number of records per second that a broker delivers from schedule topics to their targets."),
    long("barnabas.scrub.bytes.per.second").default("8388608").min(1).implemented(
        "The read rate of the scrub, across all log directories."),
    long("barnabas.scrub.interval.ms").default("604800000").min(-1).implemented(
        "The time between two scrubs. A scrub verifies every sealed file against its checksum in \
         barnabas-sealed and logs corruption. The first scrub runs an hour after startup, or \
         after this interval if it is shorter. -1 disables the periodic scrubs."),
    long("barnabas.session.cache.max.bytes").default("268435456").min(1).implemented(
        "The maximum memory for each of these: the fetch sessions of consumers (about 300 bytes per partition), \
         share sessions, and loaded share partitions (about 1 KiB each). Principals share each of them fairly. \
         The default is lower on a node with little memory."),
    long("barnabas.shutdown.redirect.ms").default("3000").min(0).implemented(
        "How long a broker in controlled shutdown stays in the metadata and redirects its clients to the \
         new leaders and coordinators. It stops sooner if no client is connected or no other broker is left."),
    string("barnabas.ssl.crl.location").implemented(
        "A file with certificate revocation lists in PEM or DER format, which is reloaded when it changes. Every \
         CA in a peer's chain then needs a current list. It can have a listener prefix."),
    string("barnabas.ssl.principal.source").default("subject").one_of(&["subject", "spiffe"]).implemented(
        "The name in a client certificate to which ssl.principal.mapping.rules applies. With spiffe, it is the \
         SPIFFE ID if the certificate has one, and otherwise the subject. It can have a listener prefix."),
    long("barnabas.state.max.bytes").default("-1").min(-1).cluster_wide().implemented(
        "The memory for this broker's producer state, and for the groups, offsets, share partitions and \
         transactions that it coordinates. Idle producers are evicted first. Principals share the rest fairly, \
         and only requests that add state fail at the limit. -1 is half of the memory of the machine or the \
         container, or what the other memory budgets leave if that is less."),
    string("barnabas.validate.compressed").default("full").one_of(&["full", "header"]).implemented(
        "How compressed batches are validated. full: every record, as in Kafka. header: only the \
         batch header and its checksum."),
    long("barnabas.validate.max.decompressed.bytes").default("268435456").min(1_048_576).implemented(
        "The maximum decompressed size of a produced batch. It limits how long one batch can delay other \
         clients. A larger batch fails with MESSAGE_TOO_LARGE, unless only its header is validated."),
];
