//! Logs partition changes, and groups identical simultaneous changes into one line.

use std::collections::BTreeMap;

use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::TopicPartition;
use tracing::Level;
use tracing::field::debug;

/// The number of example partitions in a grouped line.
const EXAMPLES_MAX: usize = 3;

/// A log entry for one partition.
#[derive(Clone, Debug)]
pub(super) struct ChangeEntry {
    pub(super) level: Level,
    /// The message by which entries are grouped.
    pub(super) summary: String,
    /// The message if the entry is logged alone.
    pub(super) detail: String,
    pub(super) partition: TopicPartition,
    pub(super) state: Option<LoggedState>,
}

/// The partition's new state, logged as fields if the message does not include it.
#[derive(Clone, Debug)]
pub(super) struct LoggedState {
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Option<Offset>,
    pub(super) isr: Vec<BrokerId>,
}

/// Logs simultaneous changes, the most severe first.
pub(super) fn log_all(changes: impl IntoIterator<Item = ChangeEntry>) {
    for group in group_by_summary(changes) {
        match &group[..] {
            [single] => single.log(),
            several => log_group(several),
        }
    }
}

fn group_by_summary(changes: impl IntoIterator<Item = ChangeEntry>) -> Vec<Vec<ChangeEntry>> {
    let mut groups: BTreeMap<(Level, String), Vec<ChangeEntry>> = BTreeMap::new();
    for change in changes {
        groups.entry((change.level, change.summary.clone())).or_default().push(change);
    }
    groups.into_values().collect()
}

impl ChangeEntry {
    fn log(&self) {
        let Self { detail, partition, state, .. } = self;
        let state = state.as_ref();
        let epoch = state.map(|state| state.epoch.0);
        let end = state.map(|state| Offset::to_wire(state.end));
        let isr = state.map(|state| debug(&state.isr));
        match self.level {
            Level::ERROR => tracing::error!(%partition, epoch, end, isr, "{detail}"),
            Level::WARN => tracing::warn!(%partition, epoch, end, isr, "{detail}"),
            _ => tracing::info!(%partition, epoch, end, isr, "{detail}"),
        }
    }
}

fn log_group(changes: &[ChangeEntry]) {
    let Some(ChangeEntry { level, summary, .. }) = changes.first() else { return };
    let partitions = changes.len();
    let examples = examples(changes);
    match *level {
        Level::ERROR => tracing::error!(partitions, examples, "{summary}"),
        Level::WARN => tracing::warn!(partitions, examples, "{summary}"),
        _ => tracing::info!(partitions, examples, "{summary}"),
    }
}

fn examples(changes: &[ChangeEntry]) -> String {
    let named = changes.iter().take(EXAMPLES_MAX).map(|change| change.partition.to_string());
    named.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identical_changes_share_one_line() {
        let change = |level, summary: &str, number| ChangeEntry {
            level,
            summary: summary.to_owned(),
            detail: format!("{summary} at offset {number}"),
            partition: TopicPartition::new("t", number),
            state: None,
        };
        let caught_up = (0..50).map(|number| change(Level::INFO, "broker 3 has caught up", number));
        let others =
            [change(Level::INFO, "broker 2 lags", 50), change(Level::WARN, "No leader", 51)];
        let lines = group_by_summary(caught_up.chain(others));
        let logged = lines.iter().map(|group| (group.len(), &*group[0].summary, examples(group)));
        assert_eq!(
            logged.collect::<Vec<_>>(),
            [
                (1, "No leader", "t-51".to_owned()),
                (1, "broker 2 lags", "t-50".to_owned()),
                (50, "broker 3 has caught up", "t-0, t-1, t-2".to_owned()),
            ]
        );
    }
}
