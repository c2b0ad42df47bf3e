//! The tables of the performance page. Each row compares two configurations in the groups with default clients.
//!
//! The rows are fixed, so a result is published whether Barnabas wins or loses. Only a row without saved results is
//! left out.

use std::collections::BTreeSet;

use bench::chart::number;

use super::Variant::{
    Delayed, Flush, FollowerFetching, NoFsync, OneNode, Relayed, Slow, SlowFlush, SlowReplica,
    Stub, Untuned,
};
use super::table::{Merged, NOT_WARM, Side};
use super::{CPU_PER_RECORD, DISK_BYTES, DISK_WRITES, END_TO_END, Load, UNTHROTTLED, Variant};
use crate::report::{markdown_row, paragraph};
use crate::results::Contestant::{Barnabas, Kafka};
use crate::results::Results;
use crate::scenarios::{MB_PER_SECOND, P50, P99};

/// Two configurations whose results are divided.
#[derive(Clone, Copy)]
struct Case {
    title: &'static str,
    /// The groups with the results, separated by spaces.
    groups: &'static str,
    dividend: Side,
    divisor: Side,
}

const fn versus(title: &'static str, groups: &'static str, ours: Variant, kafka: Variant) -> Case {
    Case { title, groups, dividend: (Barnabas, ours), divisor: (Kafka, kafka) }
}

const fn defaults(title: &'static str, groups: &'static str) -> Case {
    versus(title, groups, Untuned, Untuned)
}

const fn option(title: &'static str, groups: &'static str, on: Variant, off: Variant) -> Case {
    Case { title, groups, dividend: (Barnabas, on), divisor: (Barnabas, off) }
}

const ONE_NODE: &str = "java java-durability";
const DEFAULTS: Case = defaults("Defaults", "java");
const SECURED: Case = defaults("Defaults, TLS, SASL and LZ4", "java-secured");
const NEITHER: Case = versus("Neither fsyncs", ONE_NODE, NoFsync, Untuned);
const BOTH: Case = versus("Both fsync", ONE_NODE, Untuned, Flush);
const CLUSTER_DEFAULTS: Case = defaults("Three nodes, defaults", "java-cluster");
const CLUSTER: Case = versus("Three nodes, neither fsyncs", "java-cluster", NoFsync, Untuned);
const CLUSTER_FSYNC: Case = versus("Three nodes, both fsync", "java-fsync", Untuned, Flush);
const SLOW_REPLICA: Case = versus(
    "Three nodes, defaults, one slow replica",
    "java-slow-replica",
    SlowReplica,
    SlowReplica,
);

const THROUGHPUT: [Case; 14] = [
    DEFAULTS,
    versus("Defaults, slow fsync", "java", Slow, Untuned),
    defaults("Defaults, cloud volume", "java-cloud"),
    defaults("Defaults, eight producers", "java-producers"),
    defaults("Defaults, librdkafka", "librdkafka"),
    SECURED,
    NEITHER,
    BOTH,
    versus("Both fsync, slow fsync", ONE_NODE, Slow, SlowFlush),
    CLUSTER_DEFAULTS,
    versus("Three nodes, defaults, slow fsync", "java-slow", Slow, Untuned),
    CLUSTER,
    versus("Three nodes, neither fsyncs, 2 ms apart", "java-zones", Delayed, Delayed),
    CLUSTER_FSYNC,
];

const REPLICATION: [Case; 6] = [
    option("Three replicas, against one node", "java-cluster", NoFsync, OneNode),
    option("Fsync on every replica, against none", "java-cluster", Untuned, NoFsync),
    option("2 ms between brokers, against no delay", "java-zones", Delayed, Relayed),
    option("Follower fetching, against leaders only", "java-followers", FollowerFetching, NoFsync),
    option("Slow fsync on one node, against a stub", "java", Slow, Stub),
    option("Slow fsync on three nodes, against stubs", "java-slow", Slow, Stub),
];

/// Each case, and the key of its load.
const LATENCY: [(Case, &str); 9] = [
    (defaults("Defaults, local disk", "tail-local"), "3000p"),
    (defaults("Defaults, cloud volume with ext4", "tail-cloud"), "3000p"),
    (defaults("Defaults, cloud volume with XFS", "tail-xfs"), "3000p"),
    (CLUSTER_DEFAULTS, "paced"),
    (CLUSTER_DEFAULTS, "paced1000"),
    (SLOW_REPLICA, "paced"),
    (CLUSTER, "paced"),
    (CLUSTER, "paced1000"),
    (Case { groups: "tail-fsync", ..CLUSTER_FSYNC }, "paced"),
];

const COST: [(Case, &str); 16] = [
    (DEFAULTS, "1p"),
    (DEFAULTS, "12p"),
    (DEFAULTS, "100p"),
    (DEFAULTS, "1000p"),
    (defaults("Defaults, 10 MB/s", "tail-local"), "3000p"),
    (SECURED, "12p"),
    (NEITHER, "12p"),
    (BOTH, "12p"),
    (CLUSTER_DEFAULTS, "1p"),
    (CLUSTER_DEFAULTS, "12p"),
    (CLUSTER_DEFAULTS, "100p"),
    (CLUSTER_DEFAULTS, "1000p"),
    (CLUSTER, "12p"),
    (CLUSTER, "1000p"),
    (CLUSTER_FSYNC, "12p"),
    (versus("Three nodes, both fsync, 5,000 records/s", "tail-fsync", Untuned, Flush), "paced"),
];

/// Returns the table of this name as Markdown, followed by its dates and machines.
pub(crate) fn markdown(results: &Results, name: &str) -> Option<String> {
    Some(match name {
        "throughput" => throughput(results, &THROUGHPUT),
        "replication" => throughput(results, &REPLICATION),
        "latency" => medians(results, &LATENCY, &[P50, P99, END_TO_END[1]]),
        "cost" => {
            medians(results, &COST, &[MB_PER_SECOND, CPU_PER_RECORD, DISK_BYTES, DISK_WRITES])
        }
        _ => return None,
    })
}

/// Returns a table of the ratios of the throughput, with one column for each number of partitions.
fn throughput(results: &Results, cases: &[Case]) -> String {
    let mut text = header(&[&["Case"][..], &UNTHROTTLED.map(|load| load.name)].concat());
    let mut noise = Vec::new();
    for case in cases {
        let merged = Merged::new(results, case.groups);
        let mut cells = vec![case.title.to_owned()];
        for column in UNTHROTTLED {
            let load = merged.loads.iter().find(|load| load.key == column.key);
            let ratio = load.and_then(|load| case.ratio(&merged, load, MB_PER_SECOND));
            cells.push(ratio.unwrap_or_default());
            noise.extend(load.and_then(|load| case.noise(&merged, load)));
        }
        text += &row_if_measured(&cells, 1);
    }
    noise.sort_by(f64::total_cmp);
    let noise = noise.last().map(|highest| {
        let typical = noise[noise.len() / 2];
        format!("The noise is typically {typical:.0} %, and at most {highest:.0} %.")
    });
    text + "\n" + &notes(results, cases.iter(), noise)
}

/// Returns a table with Barnabas's median and the ratio for each unit.
fn medians(results: &Results, rows: &[(Case, &str)], units: &[&str]) -> String {
    let mut text = header(&[&["Case", "Partitions"][..], units].concat());
    for (case, key) in rows {
        let merged = Merged::new(results, case.groups);
        let load = merged.loads.iter().find(|load| load.key == *key).expect("the load exists");
        let mut cells = vec![case.title.to_owned(), number(load.partitions as f64)];
        let values = units.iter().map(|unit| case.median(&merged, load, unit));
        cells.extend(values.map(Option::unwrap_or_default));
        text += &row_if_measured(&cells, 2);
    }
    text + "\n" + &notes(results, rows.iter().map(|(case, _)| case), None)
}

/// Returns a row, or nothing if all cells after the first `labels` are empty.
fn row_if_measured(cells: &[String], labels: usize) -> String {
    if cells[labels..].iter().all(String::is_empty) { String::new() } else { markdown_row(cells) }
}

fn header(titles: &[&str]) -> String {
    markdown_row(titles) + &"|---".repeat(titles.len()) + "|\n"
}

fn notes<'a>(
    results: &Results,
    cases: impl Iterator<Item = &'a Case>,
    noise: Option<String>,
) -> String {
    let groups: BTreeSet<&str> = cases.flat_map(|case| case.groups.split(' ')).collect();
    let groups = Vec::from_iter(groups).join(" ");
    let merged = Merged::new(results, &groups);
    let mut notes = merged.origins();
    notes.extend(noise);
    if !merged.missing.is_empty() {
        notes.push(format!("No results are saved for `{}`.", merged.missing.join("`, `")));
    }
    paragraph(&notes.join(" "))
}

impl Case {
    fn noise(&self, merged: &Merged<'_>, load: &Load) -> Option<f64> {
        Some(merged.noise(load, self.dividend)?.max(merged.noise(load, self.divisor)?))
    }

    /// Returns the ratio of the medians, such as `1.27×`. It is bold if Kafka is better after rounding.
    fn ratio(&self, merged: &Merged<'_>, load: &Load, unit: &str) -> Option<String> {
        let ratio =
            merged.median(load, self.dividend, unit)? / merged.median(load, self.divisor, unit)?;
        let is_worse = if unit == MB_PER_SECOND { ratio < 0.995 } else { ratio >= 1.005 };
        Some(if merged.is_cold(load, self.divisor) {
            NOT_WARM.to_owned()
        } else if is_worse && self.divisor.0 == Kafka {
            format!("**{ratio:.2}×**")
        } else {
            format!("{ratio:.2}×")
        })
    }

    /// Returns the median of the dividend and the ratio, such as `153 (1.27×)`.
    fn median(&self, merged: &Merged<'_>, load: &Load, unit: &str) -> Option<String> {
        let median = number(merged.median(load, self.dividend, unit)?);
        Some(format!("{median} ({})", self.ratio(merged, load, unit)?))
    }
}
