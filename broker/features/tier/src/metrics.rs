//! The metrics of tiered storage. Those that Kafka has (KIP-405, KIP-956, KIP-963) use its names.

use std::collections::BTreeMap;

use node_common::prometheus::exposition::Exposition;

use crate::Tier;
use crate::status::TierCounters;

/// The sums over the partitions of one topic that this broker leads.
#[derive(Default)]
struct TopicGauges {
    remote_bytes: u64,
    lag_bytes: u64,
    lag_segments: u64,
}

/// Writes all metrics of tiered storage. As in Kafka, a series without the label `topic` is the total of the broker.
pub(crate) fn collect(tier: &Tier, out: &mut Exposition) {
    let status = tier.status();
    let image = tier.image();
    let reads = tier.reader().stats();
    let mut topics: BTreeMap<&str, TopicGauges> = BTreeMap::new();
    for partition in &status.partitions {
        let topic = topics.entry(&partition.topic_partition.topic).or_default();
        topic.remote_bytes += partition.remote_bytes;
        topic.lag_bytes += partition.lag_bytes;
        topic.lag_segments += partition.lag_segments;
    }
    let remote_bytes = status.remote_bytes;
    let lag_bytes = status.lag_bytes;
    TopicGauges { remote_bytes, lag_bytes, lag_segments: status.lag_segments }.collect(out, &[]);
    topics.iter().for_each(|(name, gauges)| gauges.collect(out, &[("topic", name)]));

    let name_of = |id| image.topics.by_id(&id).map(|topic| &*topic.name);
    copies(out, &[], &status.counters);
    for (id, counters) in &status.topic_counters {
        name_of(*id).into_iter().for_each(|name| copies(out, &[("topic", name)], counters));
    }
    fetches(out, &[], [reads.fetch_requests, reads.fetch_bytes, reads.fetch_errors]);
    for (id, counts) in tier.reader().topic_stats() {
        let values = [counts.requests, counts.bytes, counts.errors];
        name_of(id).into_iter().for_each(|name| fetches(out, &[("topic", name)], values));
    }

    let help = "Time that transfers waited for the remote copy or fetch quota, in milliseconds.";
    let throttled = [("copy", status.counters.copy_throttle_ms), ("fetch", reads.throttle_time_ms)];
    for (direction, ms) in throttled {
        out.counter("barnabas_tier_throttle_time_ms_total", help, &[("direction", direction)], ms);
    }
    let help = "Memory that remote reads use, in bytes.";
    out.gauge("barnabas_tier_cache_bytes", help, &[], reads.cache_bytes as f64);
    let failing = status.partitions.iter().filter(|it| it.last_error.is_some()).count();
    let help = "Partitions whose last upload or compaction failed.";
    out.gauge("barnabas_tier_failing_partitions", help, &[], failing as f64);
    let waiting = status.partitions.iter().filter(|it| it.waiting.is_some()).count();
    let help = "Partitions whose sealed segments are held back without an error.";
    out.gauge("barnabas_tier_waiting_partitions", help, &[], waiting as f64);
    let help = "Partitions whose last upload is not in this broker's bucket.";
    out.gauge("barnabas_tier_missing_uploads", help, &[], tier.missing_uploads.lock().len() as f64);
    let help = "1 while the broker has not confirmed that its cluster owns the bucket.";
    out.gauge("barnabas_tier_suspended", help, &[], f64::from(tier.check_owner().is_err()));
    let help = "Bytes that compaction has removed from remote segments.";
    let removed = tier.compaction_stats().bytes_removed;
    out.counter("barnabas_tier_compaction_removed_bytes_total", help, &[], removed);
    if let Some(age) = tier.backup_age() {
        let help =
            "Time since the broker last knew the backup in the bucket to be current, in seconds.";
        for (backup, age) in [("metadata", age.metadata), ("offsets", age.offsets)] {
            out.gauge(
                "barnabas_tier_backup_age_seconds",
                help,
                &[("backup", backup)],
                age.as_secs_f64(),
            );
        }
    }
    requests(tier, out);
}

impl TopicGauges {
    fn collect(&self, out: &mut Exposition, labels: &[(&str, &str)]) {
        for (name, help, value) in [
            (
                "kafka_server_brokertopicmetrics_remotelogsizebytes",
                "Bytes of record batches in the bucket.",
                self.remote_bytes,
            ),
            (
                "kafka_server_brokertopicmetrics_remotecopylagbytes",
                "Bytes of sealed segments that are not yet uploaded.",
                self.lag_bytes,
            ),
            (
                "kafka_server_brokertopicmetrics_remotecopylagsegments",
                "Sealed segments that are not yet uploaded.",
                self.lag_segments,
            ),
        ] {
            out.gauge(name, help, labels, value as f64);
        }
    }
}

fn copies(out: &mut Exposition, labels: &[(&str, &str)], counters: &TierCounters) {
    for (name, help, value) in [
        (
            "kafka_server_brokertopicmetrics_remotecopyrequests_total",
            "Segment uploads that were started.",
            counters.copy_requests,
        ),
        (
            "kafka_server_brokertopicmetrics_remotecopybytes_total",
            "Bytes of uploaded segments.",
            counters.copy_bytes,
        ),
        (
            "kafka_server_brokertopicmetrics_remotecopyerrors_total",
            "Segment uploads that failed.",
            counters.copy_errors,
        ),
        (
            "kafka_server_brokertopicmetrics_remotedeleterequests_total",
            "Delete requests of garbage collection.",
            counters.delete_requests,
        ),
        (
            "kafka_server_brokertopicmetrics_remotedeleteerrors_total",
            "Delete requests that failed.",
            counters.delete_errors,
        ),
    ] {
        out.counter(name, help, labels, value);
    }
}

fn fetches(out: &mut Exposition, labels: &[(&str, &str)], [requests, bytes, errors]: [u64; 3]) {
    let name = "kafka_server_brokertopicmetrics_remotefetchrequests_total";
    out.counter(name, "Reads of remote records.", labels, requests);
    let name = "kafka_server_brokertopicmetrics_remotefetchbytes_total";
    out.counter(name, "Bytes of remote records that were read.", labels, bytes);
    let name = "kafka_server_brokertopicmetrics_remotefetcherrors_total";
    out.counter(name, "Reads of remote records that failed.", labels, errors);
}

/// Writes the requests to the object store, which determine its bill.
fn requests(tier: &Tier, out: &mut Exposition) {
    let stats = tier.bucket().stats();
    for (operation, stats) in
        [("put", stats.put), ("get", stats.get), ("list", stats.list), ("delete", stats.delete)]
    {
        let labels = [("operation", operation)];
        let help = "Requests to the object store.";
        out.counter("barnabas_tier_requests_total", help, &labels, stats.requests);
        let help = "Requests to the object store that failed.";
        out.counter("barnabas_tier_request_errors_total", help, &labels, stats.errors);
        let help = "Bytes sent to or received from the object store.";
        out.counter("barnabas_tier_request_bytes_total", help, &labels, stats.bytes);
    }
}
