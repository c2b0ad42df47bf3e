//! The chart of the producer's p99 during the long rounds.

use bench::timeline::{Line, Panel, Timeline};

use super::Variant::Limit;
use super::table::Merged;
use super::{GROUPS, P99_OVER_TIME, SECONDS};
use crate::results::Contestant::Barnabas;
use crate::results::Results;

pub(crate) const FILE: &str = "tail.svg";

/// The group and the title of each panel.
const PANELS: [(&str, &str); 4] = [
    ("tail-local", "One node, 3,000 partitions, local disk"),
    ("tail-cloud", "One node, 3,000 partitions, cloud volume with ext4"),
    ("tail-xfs", "One node, 3,000 partitions, cloud volume with XFS"),
    ("tail-fsync", "Three nodes, 100 partitions, fsync on every replica"),
];

/// Returns the chart, or `None` unless all its groups have saved results.
pub(crate) fn svg(results: &Results) -> Option<String> {
    let timeline = Timeline {
        generator: "compare",
        description: "The p99 of a producer over time, with and without fsync.",
        note: "Segments roll, expire and are compacted and scrubbed during each run.".to_owned(),
        panels: PANELS.map(|(group, title)| panel(results, group, title)).into(),
        marks: Vec::new(),
    };
    PANELS.iter().all(|(group, _)| results.0.contains_key(*group)).then(|| timeline.svg())
}

fn panel(results: &Results, group: &str, title: &'static str) -> Panel {
    let (.., suite) = GROUPS.iter().find(|(name, ..)| *name == group).expect("the group exists");
    let merged = Merged::new(results, group);
    let line = |(name, variant)| {
        let load = &suite.loads[0];
        let values = merged.samples(load, (Barnabas, variant), P99_OVER_TIME);
        let seconds = merged.median(load, (Barnabas, variant), SECONDS).unwrap_or_default();
        let times = (0..).map(|index| (f64::from(index) + 0.5) * seconds / values.len() as f64);
        Line { points: times.zip(values.iter().copied()).collect(), ..Line::new(name) }
    };
    let lines = [("fsync", suite.barnabas[0]), ("none", Limit)].map(line).into();
    Panel { title, unit: "p99 ms", lines }
}
