//! Keys for listeners, connections and request limits.

use super::reasons;
use super::row::{ConfigKey, Validator, int, list, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    list("advertised.listeners").valid(Validator::NonEmptyList).implemented(
        "The addresses that clients connect to, as NAME://host:port for each listener. The \
         default is listeners, with this machine's hostname for an empty host."),
    int("connection.failed.authentication.delay.ms").default("100").min(0).implemented(
        "The delay before the response to a failed authentication."),
    long("connections.max.idle.ms").default("600000").implemented(
        "An idle connection is closed after this long. A negative value disables the timeout."),
    long("connections.max.reauth.ms").default("0").implemented(
        "A client is disconnected unless it re-authenticates within this time. 0 disables re-authentication."),
    list("early.start.listeners").implemented(
        "Listeners that may open before the ACLs are loaded. Controller listeners always do, and \
         serve only super users until then. Other listeners never do."),
    string("inter.broker.listener.name").implemented(
        "The name of the listener for traffic between brokers."),
    string("listener.security.protocol.map")
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
        .per_broker().implemented(
        "The security protocol of each listener name, as NAME:PROTOCOL."),
    list("listeners").default("PLAINTEXT://:9092").valid(Validator::NonEmptyList).per_broker().implemented(
        "The addresses to bind, as NAME://host:port. An empty host binds all interfaces, as does the default if advertised.listeners names another host than localhost."),
    int("max.connection.creation.rate").default("2147483647").min(0).cluster_wide().implemented(
        "The maximum number of new connections per second, for the whole broker or, with a \
         listener prefix, for one listener."),
    int("max.connections").default("2147483647").min(0).cluster_wide().implemented(
        "The maximum number of open connections, for the whole broker or, with a listener prefix, \
         for one listener. Controller listeners and a separate inter-broker listener are limited \
         on their own, so that clients cannot lock out other nodes."),
    int("max.connections.per.ip").default("2147483647").min(0).cluster_wide().implemented(
        "The maximum number of open connections from one IP address."),
    string("max.connections.per.ip.overrides").default("").cluster_wide().implemented(
        "Overrides of max.connections.per.ip for individual addresses or hostnames, as host:limit."),
    int("max.incremental.fetch.session.cache.slots").default("1000").min(0).implemented(
        "The maximum number of cached incremental fetch sessions."),
    int("max.request.partition.size.limit").default("2000").min(1).implemented(
        "The maximum number of partitions in one DescribeTopicPartitions response."),
    int("num.io.threads").default("8").min(1).cluster_wide().not_applicable(reasons::THREADS,
        "The number of request handler threads."),
    int("num.network.threads").default("3").min(1).cluster_wide().not_applicable(reasons::THREADS,
        "The number of network threads."),
    long("queued.max.request.bytes").default("-1").implemented(
        "The maximum memory for requests. At the limit, the broker stops reading new ones. -1 \
         derives the limit from the available memory."),
    int("queued.max.requests").default("500").min(1).not_applicable(reasons::REQUEST_QUEUE,
        "The capacity of Kafka's request queue."),
    int("request.timeout.ms").default("30000").implemented(
        "How long a coordinator or a partition leader waits for the response of another broker \
         before it reconnects."),
    long("socket.connection.setup.timeout.max.ms").default("30000").implemented(
        "The timeout for connecting to another node doubles after each failed attempt, up to \
         this value."),
    long("socket.connection.setup.timeout.ms").default("10000").implemented(
        "The timeout of the first attempt to connect to another node. It is 2000 and does not \
         grow unless this key or socket.connection.setup.timeout.max.ms is set."),
    int("socket.listen.backlog.size").default("50").min(1).implemented(
        "The maximum number of connections that wait to be accepted."),
    int("socket.receive.buffer.bytes").default("102400").implemented(
        "The receive buffer size of client sockets. -1 uses the OS default. Busy connections get \
         512 KiB unless this key or socket.send.buffer.bytes is set."),
    int("socket.request.max.bytes").default("104857600").min(1).implemented(
        "The maximum size of a request. A larger request closes the connection. Connections that \
         replicate the metadata log are exempt."),
    int("socket.send.buffer.bytes").default("102400").implemented(
        "The send buffer size of client sockets. -1 uses the OS default. Busy connections get \
         512 KiB unless this key or socket.receive.buffer.bytes is set."),
];
