//! The disk usage that a broker reports to the balancer.

use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

/// One broker's response to a [`controller::features::balancer::link::UsageRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsageReport {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub round: u64,
    /// If false, only the total and used bytes of the directories are set.
    pub with_sizes: bool,
    /// The log directories that are online and respond.
    pub dirs: Vec<DirUsage>,
}

/// The usage of one log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirUsage {
    pub space: Space,
    pub is_cordoned: bool,
    /// The size in bytes of each replica, by topic ID and partition index.
    pub topics: Vec<(Uuid, Vec<(i32, u64)>)>,
}

/// The size of a file system, and the part of it that the broker cannot write to, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Space {
    pub total: u64,
    pub used: u64,
}

impl Space {
    /// Returns the bytes by which the usage exceeds `percent`, or 0.
    pub(crate) fn excess(self, percent: u8) -> u64 {
        self.used.saturating_sub((self.total / 100).saturating_mul(u64::from(percent)))
    }

    pub(crate) fn free(self) -> u64 {
        self.total.saturating_sub(self.used)
    }

    /// Returns the space after `bytes` more are used.
    pub(crate) fn plus(self, bytes: u64) -> Self {
        Self { used: self.used.saturating_add(bytes), ..self }
    }
}
