//! Logs partition changes, and groups identical simultaneous changes into one line.

use std::collections::BTreeMap;

use storage::TopicPartition;
use tracing::Level;
use tracing::field::debug;

/// The number of example partitions in a grouped line.
const NAMED_MAX: usize = 3;

/// A log entry for one partition.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) level: Level,
    /// The message by which entries are grouped.
    pub(super) what: String,
    /// The message if the entry is logged alone.
    pub(super) alone: String,
    pub(super) partition: TopicPartition,
    pub(super) state: Option<State>,
}

/// The partition's new state, logged as fields if the message does not include it.
#[derive(Clone, Debug)]
pub(super) struct State {
    pub(super) epoch: i32,
    pub(super) end: i64,
    pub(super) isr: Vec<i32>,
}

/// Logs simultaneous changes, the most severe first.
pub(super) fn say(changes: impl IntoIterator<Item = Change>) {
    for same in by_what(changes) {
        match &same[..] {
            [one] => one.say(),
            several => say_together(several),
        }
    }
}

fn by_what(changes: impl IntoIterator<Item = Change>) -> Vec<Vec<Change>> {
    let mut found: BTreeMap<(Level, String), Vec<Change>> = BTreeMap::new();
    for change in changes {
        found.entry((change.level, change.what.clone())).or_default().push(change);
    }
    found.into_values().collect()
}

impl Change {
    fn say(&self) {
        let Self { alone, partition, state, .. } = self;
        let state = state.as_ref();
        let (epoch, end) = (state.map(|state| state.epoch), state.map(|state| state.end));
        let isr = state.map(|state| debug(&state.isr));
        match self.level {
            Level::ERROR => tracing::error!(%partition, epoch, end, isr, "{alone}"),
            Level::WARN => tracing::warn!(%partition, epoch, end, isr, "{alone}"),
            _ => tracing::info!(%partition, epoch, end, isr, "{alone}"),
        }
    }
}

fn say_together(changes: &[Change]) {
    let Some(Change { level, what, .. }) = changes.first() else { return };
    let (partitions, examples) = (changes.len(), examples(changes));
    match *level {
        Level::ERROR => tracing::error!(partitions, examples, "{what}"),
        Level::WARN => tracing::warn!(partitions, examples, "{what}"),
        _ => tracing::info!(partitions, examples, "{what}"),
    }
}

fn examples(changes: &[Change]) -> String {
    let named = changes.iter().take(NAMED_MAX).map(|change| change.partition.to_string());
    named.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_happens_to_many_at_once_is_one_line() {
        let change = |level, what: &str, number| Change {
            level,
            what: what.to_owned(),
            alone: format!("{what} at offset {number}"),
            partition: TopicPartition::new("t", number),
            state: None,
        };
        let caught_up = (0..50).map(|number| change(Level::INFO, "broker 3 has caught up", number));
        let others =
            [change(Level::INFO, "broker 2 lags", 50), change(Level::WARN, "No leader", 51)];
        let lines = by_what(caught_up.chain(others));
        let said = lines.iter().map(|same| (same.len(), &*same[0].what, examples(same)));
        assert_eq!(
            said.collect::<Vec<_>>(),
            [
                (1, "No leader", "t-51".to_owned()),
                (1, "broker 2 lags", "t-50".to_owned()),
                (50, "broker 3 has caught up", "t-0, t-1, t-2".to_owned()),
            ]
        );
    }
}
