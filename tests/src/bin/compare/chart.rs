//! Bar charts of the medians, as SVG.

use crate::idle::{self, CPU_PERCENT};
use crate::report::{number, wrap};
use crate::results::Contestant::{self, Barnabas, Baseline, Kafka};
use crate::results::{Results, RowKey};
use crate::run::WARM_UP_INCOMPLETE;
use crate::scenarios::{
    CPU_PER_GB, CPU_PER_REQUEST, FETCH_1M, FETCH_TLS, LATENCY_500, MB_PER_SECOND, MEMORY, P50, P99,
    PRODUCE_16K, PRODUCE_64K, REQUESTS_PER_SECOND, RSS, UNBATCHED_ALL, ZSTD,
};

/// A chart with two columns of panels. Each panel has one bar per contestant.
pub(crate) struct Chart {
    /// The file name in `docs/pictures`.
    pub(crate) file: &'static str,
    contestants: &'static [Contestant],
    /// The title and the row of each panel.
    panels: &'static [(&'static str, RowKey)],
}

pub(crate) const CHARTS: &[Chart] = &[
    Chart {
        file: "benchmark.svg",
        contestants: &[Barnabas, Kafka],
        panels: &[
            ("Produce 16 KiB batches, 1 node", ("single", PRODUCE_16K, MB_PER_SECOND)),
            ("Fetch 1 MiB, 1 node", ("single", FETCH_1M, MB_PER_SECOND)),
            ("Produce 64 KiB batches, 3 nodes", ("cluster", PRODUCE_64K, MB_PER_SECOND)),
            ("Unbatched produce, 3 nodes", ("cluster", UNBATCHED_ALL, REQUESTS_PER_SECOND)),
            ("End-to-end latency, 3 nodes", ("cluster", LATENCY_500, P99)),
            ("Memory after load, 3 nodes", ("cluster", MEMORY, RSS)),
        ],
    },
    Chart {
        file: "benchmark-cost.svg",
        contestants: &Contestant::ALL,
        panels: &[
            ("64 KiB batches, 1 node", ("single", PRODUCE_64K, CPU_PER_GB)),
            ("64 KiB batches, 3 nodes", ("cluster", PRODUCE_64K, CPU_PER_GB)),
            ("zstd batches, 1 node", ("single", ZSTD, CPU_PER_GB)),
            ("Fetch over TLS, 1 node", ("single", FETCH_TLS, CPU_PER_GB)),
            ("Unbatched, 1 node", ("single", UNBATCHED_ALL, CPU_PER_REQUEST)),
            ("Unbatched, 3 nodes", ("cluster", UNBATCHED_ALL, CPU_PER_REQUEST)),
        ],
    },
    Chart {
        file: "benchmark-idle.svg",
        contestants: &[Barnabas, Baseline],
        panels: &[
            ("Write, 30,000 partitions", ("idle-replicas", idle::WRITE_30000, P50)),
            ("Consume, 30,000 partitions", ("idle-consumer", idle::SESSION_30000, P50)),
            ("100,000 idle partitions", ("idle-node", idle::NODE_100000, CPU_PERCENT)),
            ("100,000 idle partitions", ("idle-node", idle::NODE_100000, RSS)),
        ],
    },
];

const WIDTH: usize = 760;
const MARGIN: usize = 16;
const COLUMN_WIDTH: usize = 376;
const BAR_START: usize = 72;
const BAR_WIDTH_MAX: f64 = 220.0;
const BAR_PITCH: usize = 21;
/// The height of a panel without its bars.
const PANEL_PADDING: usize = 38;
const NOTE_PITCH: usize = 15;
const NOTE_CHARACTERS: usize = 120;

/// The chart has its own background, so it stays legible if the page and the browser use different themes.
const STYLE: &str = r#"  <style>
    text { font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
    .title { font-weight: 600 }
    .note { font-size: 11px; font-weight: 400; fill: #59636e }
    .card { fill: #ffffff; stroke: #d1d9e0 }
    .barnabas { fill: #1f6feb }
    .baseline { fill: #9ec5fe }
    .kafka { fill: #8c959f }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc }
      .note { fill: #b0b8c1 }
      .card { fill: #0d1117; stroke: #3d444d }
      .barnabas { fill: #4493f8 }
      .baseline { fill: #2a5285 }
    }
  </style>
"#;

/// A panel that has results.
struct Panel {
    title: &'static str,
    unit: &'static str,
    bars: Vec<(Contestant, f64)>,
}

impl Chart {
    fn measured_panels(&self, results: &Results) -> Vec<Panel> {
        let panel = |&(title, key): &(&'static str, RowKey)| {
            let row = results.row(key)?;
            let bars = self.contestants.iter().filter_map(|c| Some((*c, row.median(*c)?)));
            Some(Panel { title, unit: key.2, bars: bars.collect() })
        };
        self.panels.iter().filter_map(panel).collect()
    }

    /// Returns the content of the chart as alternative text.
    pub(crate) fn description(&self, results: &Results) -> String {
        let mut text = "Benchmark results.".to_owned();
        for Panel { title, unit, bars } in self.measured_panels(results) {
            let bar =
                |(c, value): &(Contestant, f64)| format!("{} for {}", number(*value), c.title());
            let bars: Vec<String> = bars.iter().map(bar).collect();
            text += &format!(" {title}, in {unit}: {}.", bars.join(", "));
        }
        text
    }

    pub(crate) fn svg(&self, results: &Results) -> String {
        let panels = self.measured_panels(results);
        let bars = panels.iter().map(|panel| panel.bars.len()).max().unwrap_or(0);
        let row_top = |row: usize| MARGIN + 10 + row * (PANEL_PADDING + bars * BAR_PITCH);
        let mut body = String::new();
        for (index, panel) in panels.iter().enumerate() {
            let (x, y) = (MARGIN + index % 2 * COLUMN_WIDTH, row_top(index / 2));
            body += &format!("  <g transform=\"translate({x} {y})\">\n{}  </g>\n", panel.svg());
        }
        let mut height = row_top(panels.len().div_ceil(2));
        for line in wrap(&self.footnote(results), NOTE_CHARACTERS) {
            body +=
                &format!("  <text class=\"note\" x=\"{MARGIN}\" y=\"{height}\">{line}</text>\n");
            height += NOTE_PITCH;
        }
        document(&self.description(results), height, &body)
    }

    fn footnote(&self, results: &Results) -> String {
        let tables = self.panels.iter().filter_map(|(_, (group, ..))| results.0.get(*group));
        let mut notes = tables.clone().flat_map(|table| &table.notes);
        let mut origins: Vec<&str> = tables.map(|table| table.origin.as_str()).collect();
        origins.sort_unstable();
        origins.dedup();
        if origins.is_empty() {
            return "There are no saved results.".to_owned();
        }
        let mut text = format!(
            "Medians, measured on {}. All nodes and the client share these cores.",
            origins.join(" and ")
        );
        if self.contestants.contains(&Kafka) {
            text += " Three nodes use replication factor 3 and acks=all. Kafka has a 1 GB heap per node, \
                     and three JVMs on so few cores are short of CPU.";
        }
        if notes.any(|note| note.starts_with(WARM_UP_INCOMPLETE)) {
            text += &format!(" {WARM_UP_INCOMPLETE} before all of its results were stable.");
        }
        text
    }
}

/// Returns an SVG file with the style and the background of all charts.
pub(crate) fn document(title: &str, height: usize, body: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n  <title>{title}</title>\n  \
         <!-- Generated by tests/src/bin/compare from docs/performance.json. -->\n{STYLE}  \
         <rect class=\"card\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"6\"/>\n{body}</svg>\n",
        WIDTH - 1,
        height - 1,
    )
}

impl Panel {
    fn svg(&self) -> String {
        let Self { title, unit, bars } = self;
        let hint = if unit.ends_with("/s") { "" } else { ", lower is better" };
        let mut svg = format!(
            "    <text class=\"title\">{title} <tspan class=\"note\">({unit}{hint})</tspan></text>\n"
        );
        let longest = bars.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
        for (index, (contestant, value)) in bars.iter().enumerate() {
            let width = ((value / longest * BAR_WIDTH_MAX).round() as usize).max(1);
            let (top, text_y) = (10 + index * BAR_PITCH, 23 + index * BAR_PITCH);
            svg += &format!(
                "    <text y=\"{text_y}\">{}</text>\
                 <rect class=\"{}\" x=\"{BAR_START}\" y=\"{top}\" width=\"{width}\" height=\"16\"/>\
                 <text x=\"{}\" y=\"{text_y}\">{}</text>\n",
                contestant.title(),
                contestant.key(),
                BAR_START + width + 6,
                number(*value),
            );
        }
        svg
    }
}
