//! Log cleaner gauges, under the names that most exporters use for Kafka's.

use node_common::prometheus::exposition::Exposition;
use storage::CleanerStatus;

/// Writes the log cleaner's gauges.
pub fn collect(status: &CleanerStatus, out: &mut Exposition) {
    for (name, help, value) in [
        (
            "kafka_log_logcleanermanager_max_dirty_percent",
            "Highest dirty ratio of any compacted log, in percent.",
            status.max_dirty_percent,
        ),
        (
            "kafka_log_logcleanermanager_time_since_last_run_ms",
            "Time since a cleaner thread last checked for work, in milliseconds.",
            status.time_since_last_run_ms,
        ),
        (
            "kafka_log_logcleaner_cleaner_recopy_percent",
            "Share of the data that the last cleaning retained, in percent.",
            status.recopy_percent,
        ),
        (
            "kafka_log_logcleaner_max_clean_time_secs",
            "Duration of the last cleaning, in seconds.",
            status.max_clean_time_secs,
        ),
        (
            "kafka_log_logcleaner_max_compaction_delay_secs",
            "Time by which max.compaction.lag.ms was exceeded, in seconds.",
            status.max_compaction_delay_secs,
        ),
        (
            "kafka_log_logcleaner_max_buffer_utilization_percent",
            "Use of the deduplication buffer in the last cleaning, in percent.",
            status.max_buffer_utilization_percent,
        ),
    ] {
        out.gauge(name, help, &[], value as f64);
    }
    let dead = status.dead_threads as f64;
    out.gauge("kafka_log_logcleaner_deadthreadcount", "Cleaner threads that have died.", &[], dead);
    let help = "Partitions that are not compacted because their cleaning failed.";
    for (dir, partitions, _) in &status.uncleanable {
        let labels = [("logDirectory", &*dir.to_string_lossy())];
        let name = "kafka_log_logcleanermanager_uncleanable_partitions_count";
        out.gauge(name, help, &labels, *partitions as f64);
    }
    let help = "Bytes awaiting compaction in uncleanable partitions.";
    for (dir, _, bytes) in &status.uncleanable {
        let labels = [("logDirectory", &*dir.to_string_lossy())];
        out.gauge("kafka_log_logcleanermanager_uncleanable_bytes", help, &labels, *bytes as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_gauge_has_its_value() {
        let status = CleanerStatus {
            max_dirty_percent: 1,
            recopy_percent: 2,
            max_clean_time_secs: 3,
            max_compaction_delay_secs: 4,
            max_buffer_utilization_percent: 5,
            time_since_last_run_ms: 6,
            dead_threads: 7,
            uncleanable: vec![("/a".into(), 8, 9)],
        };
        let mut out = Exposition::default();
        collect(&status, &mut out);
        let text = out.finish();
        for line in [
            "kafka_log_logcleanermanager_max_dirty_percent 1",
            "kafka_log_logcleaner_cleaner_recopy_percent 2",
            "kafka_log_logcleaner_max_clean_time_secs 3",
            "kafka_log_logcleaner_max_compaction_delay_secs 4",
            "kafka_log_logcleaner_max_buffer_utilization_percent 5",
            "kafka_log_logcleanermanager_time_since_last_run_ms 6",
            "kafka_log_logcleaner_deadthreadcount 7",
            "kafka_log_logcleanermanager_uncleanable_partitions_count{logDirectory=\"/a\"} 8",
            "kafka_log_logcleanermanager_uncleanable_bytes{logDirectory=\"/a\"} 9",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
