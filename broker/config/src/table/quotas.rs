//! Keys for quota windows and replication throttles. Tools set the throttles dynamically during a reassignment, so they
//! do not belong in `server.properties`.

use super::reasons;
use super::row::{ConfigKey, int, long};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    int("alter.log.dirs.replication.quota.window.num").default("11").min(1)
        .not_applicable(reasons::DIRECTORY_MOVE_QUOTA,
        "The number of samples for the quota on moving replicas between log directories."),
    int("alter.log.dirs.replication.quota.window.size.seconds").default("1").min(1)
        .not_applicable(reasons::DIRECTORY_MOVE_QUOTA,
        "The duration of one sample for the quota on moving replicas between log directories."),
    int("controller.quota.window.num").default("11").min(1).implemented(
        "The number of samples for the controller mutation quota."),
    int("controller.quota.window.size.seconds").default("1").min(1).implemented(
        "The duration of one sample for the controller mutation quota."),
    long("follower.replication.throttled.rate").min(0).cluster_wide().internal().relieves_disks().implemented(
        "The maximum bytes per second that the throttled replicas on this broker fetch in total."),
    long("leader.replication.throttled.rate").min(0).cluster_wide().internal().relieves_disks().implemented(
        "The maximum bytes per second that throttled followers fetch from this broker in total."),
    int("quota.window.num").default("11").min(1).implemented("The number of samples for client quotas."),
    int("quota.window.size.seconds").default("1").min(1).implemented(
        "The duration of one sample for client quotas."),
    long("replica.alter.log.dirs.io.max.bytes.per.second").min(0).cluster_wide().internal()
        .relieves_disks().implemented(
        "The maximum bytes per second for moving replicas between the log directories of this broker, or \
         100 MiB/s if it is not set. Newly produced records do not count. 0 pauses the moves."),
    int("replication.quota.window.num").default("11").min(1)
        .not_applicable(reasons::REPLICATION_QUOTA,
        "The number of samples for replication quotas."),
    int("replication.quota.window.size.seconds").default("1").min(1)
        .not_applicable(reasons::REPLICATION_QUOTA,
        "The duration of one sample for replication quotas."),
];
