//! Windows over which quotas are measured, and the limits of replication that tools set on brokers
//! while partitions move; those are no keys of `server.properties`.

use super::reasons;
use super::row::{ConfigKey, int, long};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("alter.log.dirs.replication.quota.window.num").default("11").min(1)
        .not_implemented(reasons::DIRECTORY_MOVES,
        "How many samples the quota on moving replicas between log directories remembers."),
    int("alter.log.dirs.replication.quota.window.size.seconds").default("1").min(1)
        .not_implemented(reasons::DIRECTORY_MOVES,
        "Length of one sample of the quota on moving replicas between log directories."),
    int("controller.quota.window.num").default("11").min(1).acted(
        "How many samples the quota on topic changes remembers."),
    int("controller.quota.window.size.seconds").default("1").min(1).acted(
        "Length of one sample of the quota on topic changes."),
    long("follower.replication.throttled.rate").min(0).cluster_wide().internal().acted(
        "Most bytes a second that the throttled replicas of this broker fetch together."),
    long("leader.replication.throttled.rate").min(0).cluster_wide().internal().acted(
        "Most bytes a second that throttled followers fetch from this broker together."),
    int("quota.window.num").default("11").min(1).acted("How many samples client quotas remember."),
    int("quota.window.size.seconds").default("1").min(1).acted(
        "Length of one sample of client quotas."),
    long("replica.alter.log.dirs.io.max.bytes.per.second").min(0).cluster_wide().internal()
        .not_implemented(reasons::DIRECTORY_MOVES,
        "Most bytes a second for moving replicas between log directories of this broker."),
    int("replication.quota.window.num").default("11").min(1)
        .not_applicable(reasons::REPLICATION_QUOTA,
        "How many samples replication quotas remember."),
    int("replication.quota.window.size.seconds").default("1").min(1)
        .not_applicable(reasons::REPLICATION_QUOTA,
        "Length of one sample of replication quotas."),
];
