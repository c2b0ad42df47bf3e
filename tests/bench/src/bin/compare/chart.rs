//! The bar chart of the README, as SVG. It compares the throughput at equal durability and with default configs, the
//! startup time and the memory.

use bench::chart::{document, number};

use crate::clients::Variant::{self, Flush, NoFsync, Untuned};
use crate::clients::table::{Merged, NOT_WARM};
use crate::clients::{Load, REPLICATED, UNTHROTTLED};
use crate::report::wrap;
use crate::results::Contestant::{Barnabas, Kafka};
use crate::results::Results;
use crate::scenarios::{MB_PER_SECOND, RSS};
use crate::startup::MILLISECONDS;

/// The file name in `docs/pictures`.
pub(crate) const FILE: &str = "benchmark.svg";

const GROUPS: &str = "java java-durability java-cluster";
const NO_RESULTS: &str = "No results are saved for the default Java clients.";

/// The title, the loads, and the variants of Barnabas and Kafka in each panel of the throughput.
const THROUGHPUT: [(&str, &[Load], Variant, Variant); 4] = [
    ("Neither fsyncs", &UNTHROTTLED, NoFsync, Untuned),
    ("Both fsync", &UNTHROTTLED, Untuned, Flush),
    ("Defaults: only Barnabas fsyncs", &UNTHROTTLED, Untuned, Untuned),
    ("Three nodes: defaults", REPLICATED.split_at(4).0, Untuned, Untuned),
];

/// The title, the label, the saved unit and the displayed unit of each panel of the group `startup`.
const FOOTPRINT: [(&str, &str, &str, &str); 2] = [
    ("Startup", "Empty data directory", MILLISECONDS, "ms"),
    ("Memory", "RSS after the startup", RSS, "MB"),
];

const FOOTNOTE: &str = "One Java producer with acks=all and one consumer, both with default configs, and keyed 1 KiB \
    records. Barnabas omits its fsync with barnabas.durability=kafka, and Kafka adds one with flush.messages=1. All nodes \
    and clients share one machine, on which three JVMs are short of CPU.";

const MARGIN: usize = 16;
const COLUMNS: usize = 3;
const COLUMN_WIDTH: usize = 248;
const BAR_WIDTH_MAX: f64 = 160.0;
const BAR_PITCH: usize = 13;
const PAIR_PITCH: usize = 50;
/// The height of a panel without its pairs.
const PANEL_PADDING: usize = 34;
const LEGEND_HEIGHT: usize = 32;
const NOTE_PITCH: usize = 15;
const NOTE_CHARACTERS: usize = 120;

/// A panel that has results. Panels with the same unit have the same scale.
struct Panel {
    title: &'static str,
    unit: &'static str,
    pairs: Vec<Pair>,
}

/// The medians of both brokers in one measurement.
struct Pair {
    label: &'static str,
    barnabas: f64,
    /// `None` if Kafka was not warm.
    kafka: Option<f64>,
}

impl Pair {
    fn ratio(&self) -> Option<f64> {
        Some(self.barnabas / self.kafka?)
    }
}

fn panels(results: &Results) -> Vec<Panel> {
    let merged = Merged::new(results, GROUPS);
    let throughput = THROUGHPUT.into_iter().map(|(title, loads, ours, theirs)| {
        let pair = |load: &Load| {
            let kafka = merged.median(load, (Kafka, theirs), MB_PER_SECOND)?;
            Some(Pair {
                label: load.name.trim_start_matches("3 nodes, "),
                barnabas: merged.median(load, (Barnabas, ours), MB_PER_SECOND)?,
                kafka: (!merged.is_cold(load, (Kafka, theirs))).then_some(kafka),
            })
        };
        Panel { title, unit: MB_PER_SECOND, pairs: loads.iter().filter_map(pair).collect() }
    });
    let footprint = FOOTPRINT.into_iter().filter_map(|(title, label, saved_unit, unit)| {
        let row = results.0.get("startup")?.rows.iter().find(|row| row.unit == saved_unit)?;
        let pair = Pair { label, barnabas: row.median(Barnabas)?, kafka: Some(row.median(Kafka)?) };
        Some(Panel { title, unit, pairs: vec![pair] })
    });
    throughput.chain(footprint).filter(|panel| !panel.pairs.is_empty()).collect()
}

/// Returns the content of the chart as alternative text.
pub(crate) fn description(results: &Results) -> String {
    let sentences: Vec<String> = panels(results).iter().map(Panel::description).collect();
    if sentences.is_empty() {
        return NO_RESULTS.to_owned();
    }
    format!("Barnabas against Kafka. {}", sentences.join(" "))
}

/// Returns the chart.
pub(crate) fn svg(results: &Results) -> String {
    let panels = panels(results);
    let mut body = legend();
    let mut y = MARGIN + 10 + LEGEND_HEIGHT;
    for row in panels.chunks(COLUMNS) {
        for (column, panel) in row.iter().enumerate() {
            let similar = panels.iter().filter(|other| other.unit == panel.unit);
            let values = similar
                .flat_map(|other| &other.pairs)
                .flat_map(|pair| [Some(pair.barnabas), pair.kafka]);
            let longest = values.flatten().fold(f64::MIN_POSITIVE, f64::max);
            let x = MARGIN + column * COLUMN_WIDTH;
            body +=
                &format!("  <g transform=\"translate({x} {y})\">\n{}  </g>\n", panel.svg(longest));
        }
        y += PANEL_PADDING
            + PAIR_PITCH * row.iter().map(|panel| panel.pairs.len()).max().unwrap_or(0);
    }
    let footnote = format!("{FOOTNOTE} {}", Merged::new(results, GROUPS).origins().join(" "));
    for line in wrap(if panels.is_empty() { NO_RESULTS } else { &footnote }, NOTE_CHARACTERS) {
        body += &format!("  <text class=\"note\" x=\"{MARGIN}\" y=\"{y}\">{line}</text>\n");
        y += NOTE_PITCH;
    }
    document("compare from docs/performance.json", &description(results), y, &body)
}

fn legend() -> String {
    let entries = [(Barnabas, MARGIN), (Kafka, MARGIN + 100)].map(|(contestant, x)| {
        format!(
            "  <rect class=\"{}\" x=\"{x}\" y=\"{MARGIN}\" width=\"11\" height=\"11\"/>\
             <text x=\"{}\" y=\"{}\">{}</text>\n",
            contestant.key(),
            x + 17,
            MARGIN + 10,
            contestant.title()
        )
    });
    entries.concat()
}

impl Panel {
    fn description(&self) -> String {
        let Self { title, unit, pairs } = self;
        if let [Pair { barnabas, kafka: Some(kafka), .. }] = pairs[..] {
            return format!("{title}: {} against {} {unit}.", number(barnabas), number(kafka));
        }
        let ratios = || pairs.iter().filter_map(Pair::ratio);
        match ratios().reduce(f64::min).zip(ratios().reduce(f64::max)) {
            Some((low, high)) => {
                let mut range = vec![format!("{low:.1}"), format!("{high:.1}")];
                range.dedup();
                format!("{title}: {} times the {unit}.", range.join(" to "))
            }
            None => format!("{title}: Kafka {NOT_WARM}."),
        }
    }

    fn svg(&self, longest: f64) -> String {
        let Self { title, unit, pairs } = self;
        let mut svg = format!("    <text class=\"title\">{title}</text>\n");
        for (index, pair) in pairs.iter().enumerate() {
            let top = 20 + index * PAIR_PITCH;
            let ratio = pair.ratio().filter(|_| *unit == MB_PER_SECOND);
            let ratio = ratio.map(|ratio| format!(": <tspan class=\"title\">{ratio:.1}×</tspan>"));
            svg += &format!(
                "    <text y=\"{top}\">{}{}</text>\n",
                pair.label,
                ratio.unwrap_or_default()
            );
            for (row, (contestant, value)) in
                [(Barnabas, Some(pair.barnabas)), (Kafka, pair.kafka)].into_iter().enumerate()
            {
                let width = (value.unwrap_or(0.0) / longest * BAR_WIDTH_MAX).ceil() as usize;
                let y = top + 6 + row * BAR_PITCH;
                svg += &format!(
                    "    <rect class=\"{}\" y=\"{y}\" width=\"{width}\" height=\"11\"/>\
                     <text class=\"note\" x=\"{}\" y=\"{}\">{}</text>\n",
                    contestant.key(),
                    width + 5,
                    y + 10,
                    value.map_or(NOT_WARM.to_owned(), |value| format!("{} {unit}", number(value))),
                );
            }
        }
        svg
    }
}
