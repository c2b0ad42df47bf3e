//! The state and the counters of this node's repairs. `replica_manager/repairs.rs` performs them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use storage::{LogConfig, TopicPartition};
use tokio::sync::Notify;

/// The kind of file that a node has repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairKind {
    /// The damaged batches of a segment were replaced with those of another replica.
    Segment,
    /// Indexes or leader epochs were rebuilt from the batches.
    Index,
    /// A log was truncated or discarded, so that it is copied from the leader again.
    Log,
    Journal,
    Metadata,
}

/// The damage of an open log, as its replica reports it to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Intact,
    /// A segment is being repaired in place.
    Damaged,
    /// No other replica has usable batches, so only a new copy of the log can repair it.
    NeedsCopy,
}

/// The repairs of this node.
#[derive(Debug, Default)]
pub struct Repairs {
    counts: [AtomicU64; RepairKind::ALL.len()],
    /// The number of open logs with a damaged segment.
    pub(crate) damaged_logs: AtomicUsize,
    /// The replicas whose log is too damaged to open, with the config for it.
    pub(crate) unopened: Mutex<BTreeMap<TopicPartition, Arc<LogConfig>>>,
    pub(crate) wake: Notify,
}

impl RepairKind {
    /// All kinds.
    pub const ALL: [Self; 5] =
        [Self::Segment, Self::Index, Self::Log, Self::Journal, Self::Metadata];

    /// Returns the value of the metric label `kind`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Index => "index",
            Self::Log => "log",
            Self::Journal => "journal",
            Self::Metadata => "metadata",
        }
    }
}

impl Health {
    /// Decodes `self as i8`. An unknown value counts as damaged.
    #[inline]
    pub(crate) fn from_wire(value: i8) -> Self {
        match value {
            0 => Self::Intact,
            2 => Self::NeedsCopy,
            _ => Self::Damaged,
        }
    }
}

impl Repairs {
    /// Counts one repair, for the metric `barnabas_repairs_total` and for `barnabas doctor`.
    pub fn record(&self, kind: RepairKind) {
        self.add(kind, 1);
    }

    pub(crate) fn add(&self, kind: RepairKind, count: u64) {
        self.counts[kind as usize].fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the number of repairs of this kind since the node started.
    pub fn count(&self, kind: RepairKind) -> u64 {
        self.counts[kind as usize].load(Ordering::Relaxed)
    }

    /// Returns the number of local replicas that are damaged now.
    pub fn damaged_replicas(&self) -> usize {
        self.damaged_logs.load(Ordering::Relaxed) + self.unopened.lock().len()
    }
}
