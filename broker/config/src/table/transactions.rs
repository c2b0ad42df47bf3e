//! Keys for transactions and idempotent producers.

use super::reasons;
use super::row::{ConfigKey, boolean, int, short};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("add.partitions.to.txn.retry.backoff.max.ms").default("100").min(0).implemented(
        "How long a partition leader keeps trying to add a partition while the previous \
         transaction is still completing. The limit is 2000 unless this key is set."),
    int("add.partitions.to.txn.retry.backoff.ms").default("20").min(1).implemented(
        "The backoff before a partition leader tries again to add a partition to a transaction. \
         It doubles from 5 to 200 unless this key is set."),
    int("producer.id.expiration.check.interval.ms").default("600000").min(1).internal().implemented(
        "How often producer IDs are checked for expiry."),
    int("producer.id.expiration.ms").default("86400000").min(1).cluster_wide().implemented(
        "How long the state of an idle producer is retained."),
    int("transaction.abort.timed.out.transaction.cleanup.interval.ms").default("10000")
        .min(1).implemented(
        "How long after its timeout an open transaction is aborted. Until then it can be committed."),
    int("transaction.max.timeout.ms").default("900000").min(1).implemented(
        "The maximum transaction timeout that a producer can request."),
    boolean("transaction.partition.verification.enable").default("true").cluster_wide().implemented(
        "Whether a partition leader verifies with the coordinator that the partition is in an \
         ongoing transaction."),
    int("transaction.remove.expired.transaction.cleanup.interval.ms").default("3600000")
        .min(1).implemented("How often transactional IDs are checked for expiry."),
    int("transaction.state.log.load.buffer.size").default("5242880").min(1).implemented(
        "The bytes that are read at a time when a partition of __transaction_state is loaded. \
         The size is 1 MiB unless this key is set."),
    int("transaction.state.log.min.isr").default("2").min(1).implemented(
        "min.insync.replicas of the transaction state topic."),
    int("transaction.state.log.num.partitions").default("50").min(1).implemented(
        "The number of partitions of __transaction_state."),
    short("transaction.state.log.replication.factor").default("3").min(1).implemented(
        "The replication factor of __transaction_state."),
    int("transaction.state.log.segment.bytes").default("104857600").min(1).implemented(
        "The segment size of __transaction_state."),
    boolean("transaction.two.phase.commit.enable").default("false")
        .not_applicable(reasons::TWO_PHASE_COMMIT,
        "Whether transactions can take part in an external two-phase commit."),
    int("transactional.id.expiration.ms").default("604800000").min(1).implemented(
        "How long the coordinator keeps a transactional ID that has no open transaction and is not used."),
];
