//! The time series of the group `soak`, and its line chart as SVG.

use serde_json::{Value, json};

use crate::chart::document;
use crate::report::number;

/// The file name in `docs/pictures`.
pub(crate) const FILE: &str = "benchmark-soak.svg";

pub(crate) const DESCRIPTION: &str =
    "The p99 latency and the memory of three Barnabas nodes over time.";

const PLOT_LEFT: f64 = 56.0;
const PLOT_WIDTH: f64 = 680.0;
const PLOT_HEIGHT: f64 = 90.0;
const PANEL_PITCH: usize = 145;

/// The results of one interval.
#[derive(Debug, PartialEq)]
pub(crate) struct Point {
    /// The end of the interval, since the start of the run.
    pub(crate) seconds: f64,
    pub(crate) publish_p99_ms: f64,
    pub(crate) end_to_end_p99_ms: f64,
    pub(crate) resident_mb: f64,
    pub(crate) is_catch_up: bool,
}

impl Point {
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "seconds": self.seconds,
            "publish_p99_ms": self.publish_p99_ms,
            "end_to_end_p99_ms": self.end_to_end_p99_ms,
            "rss_mb": self.resident_mb,
            "catch_up": self.is_catch_up,
        })
    }

    pub(crate) fn from_json(point: &Value) -> Self {
        let number = |key: &str| point[key].as_f64().expect("a JSON number");
        Self {
            seconds: number("seconds"),
            publish_p99_ms: number("publish_p99_ms"),
            end_to_end_p99_ms: number("end_to_end_p99_ms"),
            resident_mb: number("rss_mb"),
            is_catch_up: point["catch_up"] == true,
        }
    }
}

/// Returns a chart with one panel for each quantity.
pub(crate) fn svg(points: &[Point]) -> String {
    let panels = [
        panel("Publish latency", "p99 ms", points, |point| point.publish_p99_ms),
        panel("End-to-end latency", "p99 ms", points, |point| point.end_to_end_p99_ms),
        panel("Memory of three nodes", "RSS MB", points, |point| point.resident_mb),
    ];
    let (mut body, mut top) = (String::new(), 26);
    for panel in panels {
        body +=
            &format!("  <g transform=\"translate({PLOT_LEFT} {})\">\n{panel}  </g>\n", top + 14);
        top += PANEL_PITCH;
    }
    let note = if points.is_empty() {
        "There are no saved results."
    } else {
        "Each point is an interval of at most 10 s. The dots mark the catch-ups from the page cache and the disk."
    };
    body += &format!("  <text class=\"note\" x=\"16\" y=\"{top}\">{note}</text>\n");
    document(DESCRIPTION, top + 15, &body)
}

/// Returns a panel whose origin is the upper left corner of its plot.
fn panel(title: &str, unit: &str, points: &[Point], value: fn(&Point) -> f64) -> String {
    let seconds = points.last().map_or(60.0, |point| point.seconds);
    let limit = round_up(points.iter().map(value).fold(1.0, f64::max));
    let x = |time: f64| (time / seconds * PLOT_WIDTH).round();
    let y = |value: f64| ((1.0 - value / limit) * PLOT_HEIGHT).round();
    let mut svg = format!(
        "    <text class=\"title\" x=\"-40\" y=\"-14\">{title} <tspan class=\"note\">({unit})</tspan></text>\n"
    );
    for tick in [0.0, limit / 2.0, limit] {
        let (y, label) = (y(tick), number(tick));
        svg += &format!(
            "    <path class=\"card\" d=\"M0 {y}h{PLOT_WIDTH}\"/>\
             <text class=\"note\" x=\"-6\" y=\"{y}\" dy=\"4\" text-anchor=\"end\">{label}</text>\n"
        );
    }
    for minute in (0..=(seconds / 60.0) as u32).step_by((seconds / 360.0).ceil() as usize) {
        let x = x(f64::from(minute) * 60.0);
        svg += &format!(
            "    <text class=\"note\" x=\"{x}\" y=\"{PLOT_HEIGHT}\" dy=\"15\" \
             text-anchor=\"middle\">{minute} min</text>\n"
        );
    }
    let position = |point: &Point| (x(point.seconds), y(value(point)));
    let line: Vec<String> = points.iter().map(position).map(|(x, y)| format!("{x},{y}")).collect();
    svg += &format!(
        "    <polyline fill=\"none\" stroke=\"#4493f8\" stroke-width=\"1.5\" points=\"{}\"/>\n",
        line.join(" ")
    );
    for (x, y) in points.iter().filter(|point| point.is_catch_up).map(position) {
        svg += &format!("    <circle class=\"barnabas\" cx=\"{x}\" cy=\"{y}\" r=\"3\"/>\n");
    }
    svg
}

/// Rounds up to one significant digit.
fn round_up(value: f64) -> f64 {
    let step = 10_f64.powf(value.log10().floor());
    (value / step).ceil() * step
}
