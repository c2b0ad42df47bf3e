//! The writes that the syncing broker has observed in both clusters. All durations come from its monotonic clock, and
//! none from the timestamp of a record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The result of the latest observation of a mirror's topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WritesStatus {
    /// The time since the observation began, or `None` before the first one has ended.
    pub age_ms: Option<u64>,
    /// The selected topics of the source that the mirror does not have, or `None` if the source could not be listed.
    pub missing_topics: Option<Vec<String>>,
    /// The writes to the source, by topic.
    pub source: BTreeMap<String, Writes>,
    /// The writes to this cluster after the cutover, by topic.
    pub destination: BTreeMap<String, Writes>,
}

/// The writes to a topic in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The sum of the end offsets. For the destination, it counts only the offsets after the cutover points.
    pub offsets: i64,
    /// How long `offsets` has been seen unchanged.
    pub idle_ms: u64,
    /// Whether a write was observed. Otherwise `idle_ms` is the duration of the whole observation.
    pub has_written: bool,
    /// Some of the producers with an ID: first those with an open transaction, and then those that wrote last.
    pub producers: Vec<ProducerWrites>,
    /// The reason why the latest observation failed. The other fields are then from an earlier one.
    pub error: Option<String>,
}

/// An idempotent or transactional producer that was seen to write, or has an open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerWrites {
    pub producer_id: i64,
    /// `None` if the producer has none, or if the cluster does not reveal it.
    pub transactional_id: Option<String>,
    /// The time since its last write, or `None` if no write was observed.
    pub idle_ms: Option<u64>,
    pub has_open_transaction: bool,
}

/// The writes after the cutover point, as the leader of a partition reports them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSample {
    pub topic: String,
    pub offsets: i64,
    /// By producer ID.
    pub producers: Vec<(i64, ProducerSample)>,
}

/// The state of a producer in one or more partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerSample {
    /// A number that grows with each write.
    pub position: i64,
    /// Whether the producer has certainly written to this cluster, as opposed to being copied by the mirror.
    pub is_local: bool,
    pub has_open_transaction: bool,
}
