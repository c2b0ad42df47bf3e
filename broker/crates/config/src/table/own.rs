//! Our own keys. Only keys that work are here.

use super::row::{ConfigKey, Valid, boolean, list, long, password, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    password("barnabas.add.scram").acted(
        "Users that the cluster gets when a controller with this setting starts, as \
         SCRAM-SHA-512=[name=admin,password=secret], several with commas between them. One that it has, or that \
         was removed, stays as it is."),
    string("barnabas.durability").default("power-loss").one_of(&["power-loss", "kafka"]).acted(
        "What an acks=all answer promises. power-loss: with a single in-sync replica the records \
         are on stable storage first. kafka: they are in the page cache, as Kafka has it."),
    list("barnabas.http.listeners").default("http://127.0.0.1:9644").acted(
        "Where to serve the page and /metrics over HTTP, as http://host:port; http://:9644 is every \
         address. https://host:port has the keystore of ssl.keystore.location, or one of its own by \
         listener.name.https.ssl.keystore.location. Empty: nowhere."),
    list("barnabas.http.names").default("").acted(
        "Further names by which browsers reach the page, such as that of a proxy in front of it. \
         Addresses, localhost and the names of advertised.listeners always work."),
    password("barnabas.http.registry.url").acted(
        "The schema registry by which the page shows records in Avro, Protobuf and JSON Schema as JSON, as \
         http://host:port, or https://user:password@host."),
    boolean("barnabas.http.write").default("false").acted(
        "Whether things can be changed by the page without a login. Who is logged in may always \
         do there what he may do as a client."),
    string("barnabas.jaas.file").acted(
        "A file with JAAS sections KafkaServer { ... }; for SASL listeners without a sasl.jaas.config \
         of their own. KAFKA_OPTS=-Djava.security.auth.login.config=FILE sets it."),
    string("barnabas.log.format").default("text").one_of(&["text", "json"]).acted(
        "How log lines are written to stderr."),
    string("barnabas.log.level").default("info").valid(Valid::LogLevels).acted(
        "Which log lines are written: a level (off, error, warn, info, debug, trace), or levels by \
         module such as info,broker::group=debug."),
    long("barnabas.metadata.max.config.bytes").default("33554432").min(1).acted(
        "The maximum size of all topic configs, and separately of all group configs. A config counts as its \
         resource name, key and value plus 96 bytes. Set it on the controllers, and keep their \
         socket.request.max.bytes above the size of a metadata snapshot."),
    // The maximum keeps the removal of all tokens of a deleted user within one metadata log entry (8 MiB).
    long("barnabas.metadata.max.delegation.token.bytes").default("16777216").range(1, 67_108_864).acted(
        "The maximum size of all delegation tokens. A typical token counts as 400 bytes, and one requester can \
         use three quarters of the space that the others leave. Set it on the controllers."),
    long("barnabas.metadata.max.partitions.per.broker").default("50000").min(1).acted(
        "Limits the partitions of the cluster, not counting replicas, to this number times the number of \
         registered brokers. Internal topics are always created. Set it on the controllers."),
    long("barnabas.scrub.bytes.per.second").default("8388608").min(1).acted(
        "How fast the scrub reads sealed files, over all log directories."),
    long("barnabas.scrub.interval.ms").default("604800000").min(-1).acted(
        "How long after a scrub the next one begins: it compares every sealed file with the sum in \
         barnabas-sealed and logs what is damaged. The first one begins an hour after the start, or \
         after this time if it is less. -1: never."),
    long("barnabas.session.cache.max.bytes").default("268435456").min(1).acted(
        "The maximum memory for each of these: the fetch sessions of consumers (about 300 bytes per partition), \
         share sessions, and loaded share partitions (about 1 KiB each). Principals share each of them fairly."),
    long("barnabas.shutdown.redirect.ms").default("3000").min(0).acted(
        "How long a broker in controlled shutdown stays in the metadata and redirects its clients to the \
         new leaders and coordinators. It stops sooner if no client is connected or no other broker is left."),
    long("barnabas.state.max.bytes").default("-1").min(-1).acted(
        "The memory for the groups, members, offsets, share partitions and transactions that this broker \
         coordinates. Producer state may use half as much in addition. \
         Principals share it fairly, and only requests that add state fail at the limit. -1 is a \
         quarter of the memory of the machine or the container."),
    string("barnabas.validate.compressed").default("full").one_of(&["full", "header"]).acted(
        "How far compressed batches are validated. full: every record, as Kafka does. header: \
         the batch header and its checksum only."),
];
