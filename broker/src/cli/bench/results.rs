//! Benchmark results as a table or JSON.

use std::time::Duration;

use broker_records::producer::Latencies;
use serde::Serialize;

use crate::cli::session::Printable;
use crate::cli::table::{heading, table};

/// The results of one run. A megabyte is 10^6 bytes, counting only keys and values.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct BenchResults {
    records: u64,
    bytes: u64,
    seconds: f64,
    records_per_second: f64,
    megabytes_per_second: f64,
    /// `None` if latency was not measured.
    latency_ms: Option<LatencyMs>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct LatencyMs {
    p50: f64,
    p99: f64,
    #[serde(rename = "p99_9")]
    p999: f64,
    max: f64,
}

impl BenchResults {
    pub(super) fn new(
        (records, bytes): (u64, u64),
        took: Duration,
        latencies: Option<&Latencies>,
    ) -> Self {
        // Avoid dividing by zero, which would print "inf".
        let seconds = took.as_secs_f64().max(1e-6);
        let latency_ms = latencies.and_then(|latencies| {
            let ms = |share| latencies.quantile(share).map(|took| took.as_secs_f64() * 1e3);
            Some(LatencyMs { p50: ms(500)?, p99: ms(990)?, p999: ms(999)?, max: ms(1000)? })
        });
        Self {
            records,
            bytes,
            seconds,
            records_per_second: records as f64 / seconds,
            megabytes_per_second: bytes as f64 / 1e6 / seconds,
            latency_ms,
        }
    }
}

impl Printable for BenchResults {
    fn text(&self) -> String {
        let mut names = vec!["RECORDS", "MB", "SECONDS", "RECORDS/S", "MB/S"];
        let mut row = vec![
            self.records.to_string(),
            format!("{:.1}", self.bytes as f64 / 1e6),
            format!("{:.2}", self.seconds),
            format!("{:.0}", self.records_per_second),
            format!("{:.1}", self.megabytes_per_second),
        ];
        if let Some(LatencyMs { p50, p99, p999, max }) = self.latency_ms {
            names.extend(["P50 MS", "P99 MS", "P99.9 MS", "MAX MS"]);
            row.extend([p50, p99, p999, max].map(|ms| format!("{ms:.2}")));
        }
        let mut out = String::new();
        table(&mut out, &[heading(&names), row]);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omits_unmeasured_latency() {
        let figures = BenchResults::new((2000, 500_000), Duration::from_millis(500), None);
        let shown =
            "RECORDS  MB   SECONDS  RECORDS/S  MB/S\n2000     0.5  0.50     4000       1.0\n";
        assert_eq!(figures.text(), shown);
    }
}
