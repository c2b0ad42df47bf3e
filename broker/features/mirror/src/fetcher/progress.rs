//! The progress of the partitions that this broker leads, for the Mirror API, the metrics and the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use broker_client::json_api::mirror::{PartitionProgress, TopicProgress};
use node_common::prometheus::exposition::Exposition;
use protocol_codec::Offset;
use tokio::time::Instant;

use super::leader::{Leader, Leaders, Shared};
use super::tombstones;

/// A partition is near the source's retention once its lag exceeds this fraction of the retained offsets or time.
const RETENTION_FRACTION: f64 = 0.8;

/// Returns the progress of all partitions, in index order within each topic.
pub(super) fn of_topics(leaders: &Leaders) -> Vec<TopicProgress> {
    let now = Instant::now();
    let topic = |(topic, leaders): (&str, Vec<&Leader>)| TopicProgress {
        topic: topic.to_owned(),
        partitions: leaders.into_iter().map(|leader| of_partition(leader, now)).collect(),
    };
    by_topic(leaders).into_iter().map(topic).collect()
}

fn by_topic(leaders: &Leaders) -> BTreeMap<&str, Vec<&Leader>> {
    let mut topics: BTreeMap<&str, Vec<&Leader>> = BTreeMap::new();
    for leader in leaders.values() {
        topics.entry(leader.topic()).or_default().push(leader);
    }
    topics
}

fn of_partition(leader: &Leader, now: Instant) -> PartitionProgress {
    let log = &leader.log;
    let config = leader.log.config();
    let high_watermark = log.high_watermark();
    let end = log.log_end_offset();
    let last_stable_offset = log.last_stable_offset().min(high_watermark);
    let status = leader.status.lock();
    let source = status.source.as_ref();
    // The local configs are those of the source, so this also warns while the source's offsets are unknown.
    let behind_ms = (now - status.complete_at.unwrap_or(leader.elected_at)).as_millis() as f64;
    let is_near = |limit_ms: i64| limit_ms > 0 && behind_ms > limit_ms as f64 * RETENTION_FRACTION;
    PartitionProgress {
        partition: leader.index(),
        leader_epoch: leader.epoch.0,
        log_start_offset: log.log_start_offset().0,
        high_watermark: high_watermark.0,
        last_stable_offset: last_stable_offset.0,
        source_start_offset: source.map(|source| source.start.0),
        source_end_offset: source.map(|source| source.end.0),
        lag_bytes: status.throughput.estimate_bytes(source.map_or(0, |it| lag(it, high_watermark))),
        bytes_per_second: status.throughput.bytes_per_second(now),
        missed_offsets: status.missed_offsets,
        is_near_retention: source.is_some_and(|source| is_near_start(source, end))
            || config.cleanup_policy.delete && is_near(config.retention_ms)
            || config.cleanup_policy.compact
                && tombstones::recorded_retention_ms(leader, behind_ms as i64).is_some_and(is_near),
        error: status.error.clone(),
    }
}

fn lag(source: &Range<Offset>, offset: Offset) -> i64 {
    (source.end - offset.max(source.start)).max(0)
}

/// Returns whether the source deletes records, and `end` is among the next ones.
fn is_near_start(source: &Range<Offset>, end: Offset) -> bool {
    source.start > Offset::ZERO
        && lag(source, end) as f64 > (source.end - source.start) as f64 * RETENTION_FRACTION
}

/// Logs at most one warning for the stalled partitions, and one for those near the source's retention.
pub(super) fn warn(mirror: &str, leaders: &Leaders) {
    let now = Instant::now();
    let mut stalled = Vec::new();
    let mut endangered = Vec::new();
    for leader in leaders.values() {
        let name = leader.partition.topic_partition();
        let progress = of_partition(leader, now);
        stalled.extend(progress.error.map(|error| (name, error)));
        endangered.extend(progress.is_near_retention.then_some(name));
    }
    if let Some((name, error)) = stalled.first() {
        tracing::warn!(
            mirror,
            partitions = stalled.len(),
            "Mirroring has stalled, for example in {name}: {error}"
        );
    }
    if let Some(name) = endangered.first() {
        tracing::warn!(
            mirror,
            partitions = endangered.len(),
            "The source may soon delete records that have not been mirrored, for example in {name}. Raise its retention, or let the mirror catch up"
        );
    }
}

/// Writes the metrics of one mirror. Partitions are aggregated by topic.
pub(super) fn collect(shared: &Shared, leaders: &Leaders, out: &mut Exposition) {
    let labels = [("mirror", &*shared.name)];
    let help = "Bytes that this broker has copied from the source.";
    out.counter("barnabas_mirror_fetched_bytes_total", help, &labels, shared.bytes.load(Relaxed));
    let help = "Records that this broker has copied.";
    let records = shared.records.load(Relaxed);
    out.counter("barnabas_mirror_fetched_records_total", help, &labels, records);
    let help = "Offsets that the source deleted before this broker could copy them.";
    let missed = shared.missed_offsets.load(Relaxed);
    out.counter("barnabas_mirror_missed_offsets_total", help, &labels, missed);
    let now = Instant::now();
    for (topic, leaders) in by_topic(leaders) {
        let mut records = 0_i64;
        let mut stalled = 0.0;
        let mut endangered = 0.0;
        let mut oldest = now;
        for leader in leaders {
            let progress = of_partition(leader, now);
            stalled += f64::from(progress.error.is_some());
            endangered += f64::from(progress.is_near_retention);
            let status = leader.status.lock();
            records +=
                status.source.as_ref().map_or(0, |it| lag(it, Offset(progress.high_watermark)));
            oldest = oldest.min(status.fetched_at.unwrap_or(leader.elected_at));
        }
        let labels = [("mirror", &*shared.name), ("topic", topic)];
        let help = "Offsets that remained to be copied at the last successful fetch.";
        out.gauge("barnabas_mirror_lag_records", help, &labels, records as f64);
        let help = "Longest time since a partition was fetched successfully.";
        out.gauge("barnabas_mirror_fetch_age_seconds", help, &labels, (now - oldest).as_secs_f64());
        let help = "Partitions that make no progress because of an error.";
        out.gauge("barnabas_mirror_stalled_partitions", help, &labels, stalled);
        let help = "Partitions whose source may soon delete records that have not been copied.";
        out.gauge("barnabas_mirror_near_retention_partitions", help, &labels, endangered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_is_near_only_at_the_start_of_a_log_that_deletes() {
        let is_near = |start, end, at| is_near_start(&(Offset(start)..Offset(end)), Offset(at));
        assert!(is_near(100, 200, 110) && is_near(100, 200, 50));
        assert!(!is_near(100, 200, 130) && !is_near(0, 200, 1) && !is_near(200, 200, 200));
    }
}
