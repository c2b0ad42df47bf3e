//! A chart of several quantities over time, as SVG.

use crate::chart::{document, number};

const PLOT_LEFT: f64 = 56.0;
const PLOT_WIDTH: f64 = 680.0;
const PLOT_HEIGHT: f64 = 80.0;
const PANEL_PITCH: usize = 130;
const LEGEND_PITCH: f64 = 64.0;

/// The colours of the lines of a panel. They are legible in both themes.
const COLOURS: [&str; 3] = ["#4493f8", "#db6d28", "#3fb950"];

/// A chart with one panel for each quantity. All panels have the same time axis.
#[derive(Debug)]
pub struct Timeline {
    /// The program that generates the chart.
    pub generator: &'static str,
    /// The alternative text.
    pub description: &'static str,
    /// One line of text below the panels.
    pub note: String,
    pub panels: Vec<Panel>,
    /// The times of the events that vertical lines mark, in seconds.
    pub marks: Vec<f64>,
}

/// One quantity, with at most three lines.
#[derive(Debug)]
pub struct Panel {
    pub title: &'static str,
    pub unit: &'static str,
    pub lines: Vec<Line>,
}

/// A time series.
#[derive(Debug)]
pub struct Line {
    pub name: String,
    /// Pairs of seconds and a value, in the order of time.
    pub points: Vec<(f64, f64)>,
}

impl Line {
    /// Returns a line without points.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), points: Vec::new() }
    }
}

impl Timeline {
    /// Returns the chart as an SVG file.
    #[must_use]
    pub fn svg(&self) -> String {
        let points = self.panels.iter().flat_map(Panel::points);
        let seconds = points.map(|(time, _)| *time).fold(60.0, f64::max);
        let mut body = String::new();
        let mut top = 26;
        for panel in &self.panels {
            let y = top + 14;
            let panel = panel.svg(seconds, &self.marks);
            body += &format!("  <g transform=\"translate({PLOT_LEFT} {y})\">\n{panel}  </g>\n");
            top += PANEL_PITCH;
        }
        body += &format!("  <text class=\"note\" x=\"16\" y=\"{top}\">{}</text>\n", self.note);
        document(self.generator, self.description, top + 15, &body)
    }
}

impl Panel {
    fn points(&self) -> impl Iterator<Item = &(f64, f64)> {
        self.lines.iter().flat_map(|line| &line.points)
    }

    /// Returns the elements of the panel. Their origin is the upper left corner of its plot.
    fn svg(&self, seconds: f64, marks: &[f64]) -> String {
        let Self { title, unit, lines } = self;
        let limit = round_up(self.points().map(|(_, value)| *value).fold(1.0, f64::max));
        let x = |time: f64| (time / seconds * PLOT_WIDTH).round();
        let y = |value: f64| ((1.0 - value / limit) * PLOT_HEIGHT * 10.0).round() / 10.0;
        let mut svg = format!(
            "    <text class=\"title\" x=\"-40\" y=\"-14\">{title} <tspan class=\"note\">({unit})</tspan></text>\n"
        );
        for tick in [0.0, limit / 2.0, limit] {
            let y = y(tick);
            let label = number(tick);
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
        let marks: String =
            marks.iter().map(|time| format!("M{} 0v{PLOT_HEIGHT}", x(*time))).collect();
        svg += &format!("    <path class=\"card\" stroke-dasharray=\"3\" d=\"{marks}\"/>\n");
        for (index, (Line { name, points }, colour)) in lines.iter().zip(COLOURS).enumerate() {
            let points: Vec<String> =
                points.iter().map(|(time, value)| format!("{},{}", x(*time), y(*value))).collect();
            let left = PLOT_WIDTH - LEGEND_PITCH * (lines.len() - index) as f64;
            svg += &format!(
                "    <g fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\">\
                 <path d=\"M{left} -18h12\"/><polyline points=\"{}\"/></g>\
                 <text class=\"note\" x=\"{left}\" dx=\"16\" y=\"-14\">{name}</text>\n",
                points.join(" ")
            );
        }
        svg
    }
}

/// Rounds up to one significant digit.
fn round_up(value: f64) -> f64 {
    let step = 10_f64.powf(value.log10().floor());
    (value / step).ceil() * step
}
