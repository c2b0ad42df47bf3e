//! The samples of all groups, and the JSON file that stores them.

use std::collections::BTreeMap;
use std::str::FromStr;

use ::tests::load::measure::median;
use serde_json::{Value, json};

const FILE: &str = "docs/performance.json";

/// A broker that is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contestant {
    /// The current build.
    Barnabas,
    /// An older build of Barnabas.
    Baseline,
    Kafka,
}

impl Contestant {
    pub(crate) const ALL: [Self; 3] = [Self::Barnabas, Self::Baseline, Self::Kafka];

    /// Returns the name on the command line, in the JSON file and in style sheets.
    pub(crate) fn key(self) -> &'static str {
        ["barnabas", "baseline", "kafka"][self as usize]
    }

    /// Returns the name in tables and charts.
    pub(crate) fn title(self) -> &'static str {
        ["Barnabas", "Baseline", "Kafka 4.4"][self as usize]
    }
}

impl FromStr for Contestant {
    type Err = ();

    fn from_str(key: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|contestant| contestant.key() == key).ok_or(())
    }
}

/// The samples of one measurement in one unit.
#[derive(Debug, PartialEq)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) unit: String,
    samples: [Vec<f64>; 3],
}

impl Row {
    pub(crate) fn samples(&self, contestant: Contestant) -> &[f64] {
        &self.samples[contestant as usize]
    }

    pub(crate) fn median(&self, contestant: Contestant) -> Option<f64> {
        Some(self.samples(contestant)).filter(|samples| !samples.is_empty()).map(median)
    }

    /// Returns the ratio of two medians.
    pub(crate) fn ratio(&self, dividend: Contestant, divisor: Contestant) -> Option<f64> {
        Some(self.median(dividend)? / self.median(divisor)?).filter(|ratio| ratio.is_finite())
    }

    fn to_json(&self) -> Value {
        let mut row = json!({ "name": self.name, "unit": self.unit });
        for contestant in Contestant::ALL.into_iter().filter(|c| !self.samples(*c).is_empty()) {
            row[contestant.key()] = json!(self.samples(contestant));
        }
        row
    }

    fn from_json(row: &Value) -> Self {
        let samples = |c: Contestant| items(&row[c.key()]).filter_map(Value::as_f64).collect();
        let samples = Contestant::ALL.map(samples);
        Self { name: text(&row["name"]), unit: text(&row["unit"]), samples }
    }
}

/// The results of one group.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Table {
    /// The date and the machine, for example `2026-12-26 on 2 cores (AMD EPYC)`.
    pub(crate) origin: String,
    /// Sentences about the conditions of the run.
    pub(crate) notes: Vec<String>,
    pub(crate) rows: Vec<Row>,
}

impl Table {
    /// Adds a sample, rounded to four significant digits.
    pub(crate) fn add(&mut self, contestant: Contestant, name: &str, unit: &str, value: f64) {
        let index = self.rows.iter().position(|row| row.name == name && row.unit == unit);
        let index = index.unwrap_or_else(|| {
            let name = name.to_owned();
            let unit = unit.to_owned();
            self.rows.push(Row { name, unit, samples: Default::default() });
            self.rows.len() - 1
        });
        let rounded = format!("{value:.3e}").parse().expect("a formatted number");
        self.rows[index].samples[contestant as usize].push(rounded);
    }

    /// Removes the samples of a contestant.
    pub(crate) fn remove(&mut self, contestant: Contestant) {
        self.rows.iter_mut().for_each(|row| row.samples[contestant as usize].clear());
    }

    fn to_json(&self) -> Value {
        let rows: Vec<Value> = self.rows.iter().map(Row::to_json).collect();
        json!({ "origin": self.origin, "notes": self.notes, "rows": rows })
    }

    fn from_json(table: &Value) -> Self {
        Self {
            origin: text(&table["origin"]),
            notes: items(&table["notes"]).map(text).collect(),
            rows: items(&table["rows"]).map(Row::from_json).collect(),
        }
    }
}

/// The latest table of each group.
#[derive(Debug, Default)]
pub(crate) struct Results(pub(crate) BTreeMap<String, Table>);

impl Results {
    /// Reads the saved results. They are empty if the file does not exist.
    pub(crate) fn load() -> Self {
        let Ok(json) = std::fs::read_to_string(FILE) else { return Self::default() };
        let groups: BTreeMap<String, Value> = serde_json::from_str(&json).expect("valid JSON");
        Self(groups.into_iter().map(|(name, table)| (name, Table::from_json(&table))).collect())
    }

    pub(crate) fn save(&self) {
        let groups: Value = self.0.iter().map(|(name, table)| (name, table.to_json())).collect();
        std::fs::write(FILE, format!("{groups:#}\n")).expect("the results file is writable");
    }
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(string: &Value) -> String {
    string.as_str().expect("a JSON string").to_owned()
}

#[cfg(test)]
mod tests {
    use super::{Contestant, Table};

    #[test]
    fn a_table_is_unchanged_after_conversion_to_json_and_back() {
        let mut table = Table { notes: vec!["A note.".to_owned()], ..Table::default() };
        table.add(Contestant::Barnabas, "Produce", "MB/s", 1234.56);
        table.add(Contestant::Kafka, "Produce", "MB/s", 0.5);
        assert_eq!(table.rows[0].ratio(Contestant::Barnabas, Contestant::Kafka), Some(2470.0));
        assert_eq!(Table::from_json(&table.to_json()), table);
    }
}
