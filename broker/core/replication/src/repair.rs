//! The state and the counters of this node's repairs. `replica_manager/repairs.rs` performs them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use storage::{Hole, LogConfig, TopicPartition};
use tokio::sync::Notify;

use crate::lock::Mutex;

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

/// A log that is too damaged to open.
#[derive(Clone, Debug)]
pub(crate) struct UnopenedLog {
    pub(crate) config: Arc<LogConfig>,
    pub(crate) step: PatchStep,
    /// A full or hung disk, or a lack of file descriptors, has prevented the attempts to open the log as it is.
    pub(crate) is_postponed: bool,
}

/// The progress of patching an [`UnopenedLog`].
#[derive(Clone, Debug)]
pub(crate) enum PatchStep {
    /// The files have not been read since the last change.
    Searching { is_patched: bool },
    /// The replicas that may have the missing batches have not all responded.
    Fetching(Hole),
    /// All holes are filled.
    Patched,
    /// Only a truncation can open the log. It has either no hole, or one that the other replicas cannot fill.
    Exhausted(Option<Hole>),
}

/// The repairs of this node.
#[derive(Debug, Default)]
pub struct Repairs {
    counts: [AtomicU64; RepairKind::ALL.len()],
    /// The number of open logs with a damaged segment.
    pub(crate) damaged_logs: AtomicUsize,
    pub(crate) unopened: Mutex<BTreeMap<TopicPartition, UnopenedLog>>,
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

    pub(crate) fn set_step(&self, partition: &TopicPartition, step: PatchStep) {
        if let Some(log) = self.unopened.lock().get_mut(partition) {
            log.step = step;
        }
    }

    /// Returns whether a log that has failed to open may still be repaired without losing a record.
    pub(crate) fn is_patching(&self, partition: &TopicPartition) -> bool {
        let unopened = self.unopened.lock();
        unopened.get(partition).is_some_and(|log| !matches!(log.step, PatchStep::Exhausted(_)))
    }

    /// Returns the number of local replicas that are damaged now.
    pub fn damaged_replicas(&self) -> usize {
        self.damaged_logs.load(Ordering::Relaxed) + self.unopened.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn health_survives_encoding_and_an_unknown_value_counts_as_damage() {
        for health in [Health::Intact, Health::Damaged, Health::NeedsCopy] {
            assert_eq!(Health::from_wire(health as i8), health);
        }
        assert_eq!([-1, 3].map(Health::from_wire), [Health::Damaged; 2]);
    }

    /// Prometheus does not accept two samples of one series in a scrape.
    #[test]
    fn each_kind_of_repair_has_its_own_label() {
        let labels = BTreeSet::from(RepairKind::ALL.map(RepairKind::label));
        assert_eq!(labels.len(), RepairKind::ALL.len());
    }

    #[test]
    fn an_unopened_log_stays_damaged_when_it_can_no_longer_be_patched() {
        let repairs = Repairs::default();
        let partition = TopicPartition::new("t", 0);
        let state = || (repairs.is_patching(&partition), repairs.damaged_replicas());
        assert_eq!(state(), (false, 0));
        let step = PatchStep::Searching { is_patched: false };
        let log = UnopenedLog { config: Arc::default(), step, is_postponed: false };
        repairs.unopened.lock().insert(partition.clone(), log);
        assert_eq!(state(), (true, 1));
        repairs.set_step(&partition, PatchStep::Exhausted(None));
        assert_eq!(state(), (false, 1));
    }
}
