//! Benchmark results of Barnabas and Apache Kafka, side by side.

#![allow(clippy::print_stdout, reason = "a benchmark prints")]

use tests::load::measure::median;

/// The samples of one measurement.
#[derive(Debug)]
struct Figure {
    name: &'static str,
    unit: &'static str,
    values: Vec<f64>,
}

/// The measurements of one broker, in the order in which they were first added.
#[derive(Debug, Default)]
pub struct Figures(Vec<Figure>);

impl Figures {
    /// Adds a sample to a measurement.
    pub fn add(&mut self, name: &'static str, unit: &'static str, value: f64) {
        match self.0.iter_mut().find(|figure| figure.name == name && figure.unit == unit) {
            Some(figure) => figure.values.push(value),
            None => self.0.push(Figure { name, unit, values: vec![value] }),
        }
    }

    /// Adds all samples of `later`.
    pub fn extend(&mut self, later: Self) {
        for Figure { name, unit, values } in later.0 {
            values.into_iter().for_each(|value| self.add(name, unit, value));
        }
    }

    fn find(&self, name: &str, unit: &str) -> Option<&Figure> {
        self.0.iter().find(|figure| figure.name == name && figure.unit == unit)
    }
}

/// Prints a Markdown table with the median, range and ratio of each measurement.
pub fn print_table(ours: &Figures, theirs: &Figures) {
    print_comparison(ours, "Kafka 4.4.0", theirs);
}

/// Like [`print_table`], with another heading for the column of `theirs`.
pub fn print_comparison(ours: &Figures, heading: &str, theirs: &Figures) {
    println!("| measurement | unit | Barnabas | {heading} | ratio |\n|---|---|---|---|---|");
    let rows = if ours.0.is_empty() { theirs } else { ours };
    for row in &rows.0 {
        let our = ours.find(row.name, row.unit);
        let their = theirs.find(row.name, row.unit);
        let ratio = our.zip(their).map_or_else(String::new, |(our, their)| {
            format!("{:.2}", median(&our.values) / median(&their.values))
        });
        let our = spread(our);
        let their = spread(their);
        println!("| {} | {} | {our} | {their} | {ratio} |", row.name, row.unit);
    }
}

/// Formats the samples as `median (min-max)`.
fn spread(figure: Option<&Figure>) -> String {
    let Some(Figure { values, .. }) = figure else { return String::new() };
    let digits = if median(values) < 10.0 { 3 } else { 0 };
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    let high = values.iter().copied().fold(0.0, f64::max);
    format!("{:.digits$} ({low:.digits$}-{high:.digits$})", median(values))
}
