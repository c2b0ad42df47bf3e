//! Pairs the results of the default clients, and formats them as Markdown.

use std::collections::BTreeSet;

use bench::chart::number;

use super::Variant::{
    self, Delayed, Flush, FollowerFetching, FsyncAll, Limit, NoFsync, OneNode, Relayed, Slow,
    SlowFlush, Untuned,
};
use super::{
    COMPILER_SHARE, CPU_PER_RECORD, DISK_BYTES, DISK_WRITES, END_TO_END, GROUPS, Load, P999,
    ROUND_TRIP, WINDOW_LIMIT, WRITTEN_BACK,
};
use crate::report::{markdown_row, paragraph};
use crate::results::Contestant::{self, Barnabas, Kafka};
use crate::results::{Results, Row, Table};
use crate::run::COMPILER_SHARE_MAX;
use crate::scenarios::{MB_PER_SECOND, P50, P99};

pub(crate) type Side = (Contestant, Variant);

/// The name, the dividend and the divisor of each comparison.
const CASES: [(&str, Side, Side); 14] = [
    ("Defaults", (Barnabas, Untuned), (Kafka, Untuned)),
    ("Slow fsync", (Barnabas, Slow), (Kafka, Untuned)),
    ("Neither fsyncs", (Barnabas, NoFsync), (Kafka, Untuned)),
    ("Both fsync", (Barnabas, Untuned), (Kafka, Flush)),
    ("Both fsync slowly", (Barnabas, Slow), (Kafka, SlowFlush)),
    ("Against one node", (Barnabas, Untuned), (Barnabas, OneNode)),
    ("Every replica fsyncs", (Barnabas, FsyncAll), (Kafka, FsyncAll)),
    ("Against no fsync", (Barnabas, FsyncAll), (Barnabas, Untuned)),
    ("Against the reference", (Barnabas, Untuned), (Barnabas, Limit)),
    ("Fsync against the reference", (Barnabas, FsyncAll), (Barnabas, Limit)),
    ("No delay", (Barnabas, Relayed), (Kafka, Relayed)),
    ("2 ms round trip", (Barnabas, Delayed), (Kafka, Delayed)),
    ("Against no delay", (Barnabas, Delayed), (Barnabas, Relayed)),
    ("Against leaders only", (Barnabas, FollowerFetching), (Barnabas, Untuned)),
];

/// The columns of the first table, which also shows the noise.
const THROUGHPUT_UNITS: [&str; 7] = [
    MB_PER_SECOND,
    WINDOW_LIMIT,
    ROUND_TRIP,
    WRITTEN_BACK,
    CPU_PER_RECORD,
    DISK_BYTES,
    DISK_WRITES,
];

/// The columns of the second table. Only the loads with a fixed rate have latencies.
const LATENCY_UNITS: [&str; 5] = [P50, P99, P999, END_TO_END[0], END_TO_END[1]];

pub(crate) const NOT_WARM: &str = "not warm";

/// The saved results of groups that use the same client library and disk.
pub(crate) struct Merged<'a> {
    tables: Vec<&'a Table>,
    missing: Vec<&'a str>,
    loads: Vec<&'static Load>,
}

impl<'a> Merged<'a> {
    /// Looks up the groups, whose names are separated by spaces.
    pub(crate) fn new(results: &'a Results, groups: &'a str) -> Self {
        let mut seen = BTreeSet::new();
        let selected =
            GROUPS.iter().filter(|(name, ..)| groups.split(' ').any(|group| group == *name));
        let loads = selected.flat_map(|(.., suite)| suite.loads);
        Self {
            loads: loads.filter(|load| seen.insert(load.name)).collect(),
            tables: groups.split(' ').filter_map(|group| results.0.get(group)).collect(),
            missing: groups.split(' ').filter(|group| !results.0.contains_key(*group)).collect(),
        }
    }

    fn row(&self, load: &Load, variant: Variant, unit: &str) -> Option<&'a Row> {
        let name = load.row_name(variant);
        let mut rows = self.tables.iter().copied().flat_map(|table| &table.rows);
        rows.find(|row| row.name == name && row.unit == unit)
    }

    pub(crate) fn samples(&self, load: &Load, (contestant, variant): Side, unit: &str) -> &[f64] {
        self.row(load, variant, unit).map_or(&[], |row| row.samples(contestant))
    }

    pub(crate) fn median(
        &self,
        load: &Load,
        (contestant, variant): Side,
        unit: &str,
    ) -> Option<f64> {
        self.row(load, variant, unit)?.median(contestant)
    }

    /// Returns whether the JIT compilers were busy in most rounds. Such results are not published.
    pub(crate) fn is_cold(&self, load: &Load, side: Side) -> bool {
        self.median(load, side, COMPILER_SHARE).is_some_and(|share| share > COMPILER_SHARE_MAX)
    }

    /// Returns the largest deviation of a round's throughput from the median, in percent.
    fn noise(&self, load: &Load, (contestant, variant): Side) -> Option<f64> {
        let row = self.row(load, variant, MB_PER_SECOND)?;
        let median = row.median(contestant)?;
        row.samples(contestant)
            .iter()
            .map(|sample| 100.0 * (sample / median - 1.0).abs())
            .reduce(f64::max)
    }

    fn cell(&self, load: &Load, ours: Side, theirs: Side, unit: &str) -> Option<String> {
        let dividend = self.median(load, ours, unit)?;
        let divisor = self.median(load, theirs, unit)?;
        Some(if self.is_cold(load, theirs) {
            format!("{} / {NOT_WARM}", number(dividend))
        } else {
            format!("{} / {} = **{:.2}**", number(dividend), number(divisor), dividend / divisor)
        })
    }

    fn line(
        &self,
        load: &Load,
        units: &[&str],
        (case, ours, theirs): (&str, Side, Side),
    ) -> Option<String> {
        let values: Vec<_> = units.iter().map(|unit| self.cell(load, ours, theirs, unit)).collect();
        if values.iter().all(Option::is_none) {
            return None;
        }
        let mut cells = vec![case.to_owned(), load.name.to_owned()];
        cells.extend(values.into_iter().map(Option::unwrap_or_default));
        if units.contains(&MB_PER_SECOND) {
            let noise = self.noise(load, ours)?.max(self.noise(load, theirs)?);
            cells.push(if load.is_long { String::new() } else { format!("{noise:.0} %") });
        }
        Some(markdown_row(&cells))
    }

    /// Returns a table of all cases that have results on both sides, or an empty string if there are none. It has
    /// only the columns for which there are results.
    fn table(&self, units: &[&str]) -> String {
        let has_results = |unit: &&str| {
            self.tables.iter().flat_map(|table| &table.rows).any(|row| row.unit == *unit)
        };
        let units: Vec<&str> = units.iter().copied().filter(has_results).collect();
        let mut lines = String::new();
        for case in CASES {
            lines.extend(self.loads.iter().filter_map(|load| self.line(load, &units, case)));
        }
        if lines.is_empty() {
            return lines;
        }
        let mut header = [&["Case", "Load"][..], &units[..]].concat();
        header.extend(units.contains(&MB_PER_SECOND).then_some("Noise"));
        markdown_row(&header) + &markdown_row(&vec!["---"; header.len()]) + &lines + "\n"
    }

    /// Returns a sentence for each distinct date and machine.
    pub(crate) fn origins(&self) -> Vec<String> {
        distinct(self.tables.iter().map(|table| format!("Measured on {}.", table.origin)))
    }

    /// Returns the tables of throughput and latency, followed by the notes.
    pub(crate) fn markdown(&self) -> String {
        let text = self.table(&THROUGHPUT_UNITS) + &self.table(&LATENCY_UNITS);
        let mut notes = self.origins();
        notes.extend(distinct(self.tables.iter().flat_map(|table| table.notes.clone())));
        if !self.missing.is_empty() {
            notes.push(format!("No results are saved for `{}`.", self.missing.join("`, `")));
        }
        text + &paragraph(&notes.join(" "))
    }
}

fn distinct(sentences: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    sentences.filter(|sentence| seen.insert(sentence.clone())).collect()
}
