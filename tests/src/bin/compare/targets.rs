//! The performance targets, and the table that compares the results with them.

use crate::compaction::SHUFFLED;
use crate::idle::{self, CPU_PERCENT, RATIO};
use crate::report::{markdown_row, number};
use crate::results::Contestant::{self, Barnabas, Baseline, Kafka};
use crate::results::{Results, RowKey};
use crate::scenarios::{
    CPU_PER_GB, CPU_PER_REQUEST, CPU_TO_ONE_NODE, FETCH_64K, FETCH_TLS, LATENCY_500, LATENCY_2000,
    LZ4, MB_PER_SECOND, P50, P99, PRODUCE_16K, PRODUCE_64K, REQUESTS_PER_SECOND, RSS, TRANSACTIONS,
    TRANSACTIONS_PER_SECOND, UNBATCHED_ALL, UNBATCHED_LEADER, ZSTD,
};
use crate::startup::{FSYNCS, MILLISECONDS, STARTUP};
use crate::workload::{COLD, TO_STEADY};
use Bound::{AtLeast, AtMost};

#[derive(Clone, Copy)]
enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

/// Each target has a row, the contestant by whose result the row is divided, if any, and the bound.
const TARGETS: &[(RowKey, Option<Contestant>, Bound)] = &[
    (("idle-replicas", idle::WRITE_1000, RATIO), None, AtMost(1.5)),
    (("idle-replicas", idle::WRITE_30000, RATIO), None, AtMost(1.5)),
    (("idle-replicas", idle::UNBATCHED_3000, RATIO), None, AtLeast(0.9)),
    (("idle-replicas", idle::REPLICAS_30000, CPU_PERCENT), None, AtMost(1.0)),
    (("idle-node", idle::NODE_100000, CPU_PERCENT), None, AtMost(1.0)),
    (("idle-node", idle::NODE_100000, RSS), None, AtMost(150.0)),
    (("idle-consumer", idle::SESSION_1000, RATIO), None, AtMost(1.5)),
    (("idle-consumer", idle::SESSION_30000, RATIO), None, AtMost(1.5)),
    (("idle-consumer", idle::CONSUME_3000, RATIO), None, AtLeast(0.9)),
    (("idle-consumer", idle::POLL_30000, CPU_PERCENT), None, AtMost(1.0)),
    (("cluster", PRODUCE_16K, CPU_TO_ONE_NODE), None, AtMost(4.0)),
    (("cluster", PRODUCE_64K, CPU_TO_ONE_NODE), None, AtMost(4.0)),
    (("cluster", PRODUCE_64K, MB_PER_SECOND), Some(Kafka), AtLeast(8.0)),
    (("cluster", UNBATCHED_ALL, REQUESTS_PER_SECOND), Some(Kafka), AtLeast(16.0)),
    (("cluster", LATENCY_500, P50), Some(Kafka), AtMost(0.25)),
    (("cluster", LATENCY_500, P99), Some(Kafka), AtMost(0.1)),
    (("single", PRODUCE_16K, MB_PER_SECOND), Some(Kafka), AtLeast(8.0)),
    (("single", PRODUCE_16K, CPU_PER_GB), Some(Kafka), AtMost(0.08)),
    (("single", PRODUCE_64K, MB_PER_SECOND), Some(Kafka), AtLeast(3.5)),
    (("single", PRODUCE_64K, CPU_PER_GB), Some(Kafka), AtMost(0.2)),
    (("single", UNBATCHED_LEADER, CPU_PER_REQUEST), Some(Kafka), AtMost(0.16)),
    (("single", UNBATCHED_ALL, REQUESTS_PER_SECOND), Some(Kafka), AtLeast(4.0)),
    (("single", UNBATCHED_ALL, CPU_PER_REQUEST), Some(Kafka), AtMost(0.25)),
    (("single", LATENCY_2000, P50), Some(Kafka), AtMost(0.05)),
    (("single", LATENCY_2000, P99), Some(Kafka), AtMost(0.01)),
    (("single", LZ4, CPU_PER_GB), Some(Kafka), AtMost(0.5)),
    (("single", ZSTD, CPU_PER_GB), Some(Kafka), AtMost(0.5)),
    (("single", FETCH_64K, CPU_PER_GB), Some(Kafka), AtMost(0.33)),
    (("single", FETCH_TLS, MB_PER_SECOND), Some(Kafka), AtLeast(2.0)),
    (("single", TRANSACTIONS, TRANSACTIONS_PER_SECOND), Some(Kafka), AtLeast(5.0)),
    (("compaction", SHUFFLED, MB_PER_SECOND), Some(Kafka), AtLeast(5.0)),
    (("startup", STARTUP, MILLISECONDS), Some(Baseline), AtMost(0.5)),
    (("startup", STARTUP, FSYNCS), None, AtMost(8.0)),
    (("workload", COLD, TO_STEADY), None, AtMost(2.0)),
];

/// Returns a Markdown table with the result of the baseline and of the current build for each target.
pub(crate) fn table(results: &Results) -> String {
    let header = ["Group", "Measurement", "Unit", "Baseline", "Barnabas", "Target", "Met"];
    let mut text = markdown_row(&header) + &markdown_row(&header.map(|_| "---"));
    for &(key, divisor, bound) in TARGETS {
        let value = |contestant| {
            let row = results.row(key)?;
            divisor.map_or(row.median(contestant), |divisor| row.ratio(contestant, divisor))
        };
        let (target, is_met) = match bound {
            AtLeast(limit) => (format!("≥ {limit}"), value(Barnabas).map(|value| value >= limit)),
            AtMost(limit) => (format!("≤ {limit}"), value(Barnabas).map(|value| value <= limit)),
        };
        let met = is_met.map_or("Not measured", |is_met| if is_met { "Yes" } else { "No" });
        let (group, name, unit) = key;
        let unit = divisor.map_or(unit.to_owned(), |by| format!("{unit}, ratio to {}", by.title()));
        let [before, now] = [Baseline, Barnabas].map(|c| value(c).map(number).unwrap_or_default());
        text += &markdown_row(&[group, name, &unit, &before, &now, &target, met]);
    }
    text
}
