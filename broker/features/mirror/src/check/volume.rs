//! Measures the size of the selected topics, and estimates the time to copy them from a sample.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api::mirror::check::{CheckReport, CheckedTopic, FindingKind};
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use broker_client::{fetch, log_dirs};
use node_common::sort::OrderBy as _;
use protocol_codec::TopicPartition;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::records::legacy::contains_legacy;
use protocol_codec::wire::Records;
use tokio::time::Instant;

use super::findings::Findings;
use super::name_of;

/// The sample consists of one fetch from the start of each of the largest partitions.
const SAMPLE_PARTITIONS: usize = 8;
const SAMPLE_FETCH_BYTES: i32 = 8 << 20;

/// No further fetch of the sample starts after this time.
const SAMPLE_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct SourceLog {
    /// It is -1 for an offline partition.
    leader: i32,
    start_offset: i64,
    records: u64,
    bytes: Option<u64>,
}

type Logs = BTreeMap<TopicPartition, SourceLog>;

/// Returns a report with the topics, their size and the estimate. `rate_limit` is in bytes per second.
pub(super) async fn measure(
    source: &Cluster,
    topics: &[MetadataResponseTopic],
    rate_limit: Option<u64>,
    findings: &mut Findings,
) -> CheckReport {
    let mut logs = Logs::new();
    for topic in topics {
        for partition in &topic.partitions {
            let log = SourceLog { leader: partition.leader_id, ..SourceLog::default() };
            logs.insert(TopicPartition::new(name_of(topic), partition.partition_index), log);
        }
    }
    findings.or_incomplete("the number of records", read_offsets(source, &mut logs).await);
    findings.or_incomplete("the size of the topics", read_sizes(source, &mut logs).await);
    let rate = sample(source, &logs, findings).await;
    let rate = findings.or_incomplete("the throughput", rate);
    summarize(&logs, rate.map(|rate| rate.min(rate_limit.unwrap_or(u64::MAX))))
}

/// Reports the topics whose copy would fail because it takes longer than the source keeps tombstones. `compacted` has the
/// `delete.retention.ms` by topic name.
pub(super) fn check_tombstones(
    report: &CheckReport,
    compacted: &BTreeMap<String, u64>,
    findings: &mut Findings,
) {
    let Some(rate) = report.bytes_per_second else { return };
    for topic in report.topics.iter().filter(|topic| topic.records > 0) {
        let Some(retention_ms) = compacted.get(&topic.name) else { continue };
        let is_too_slow = |bytes: Option<u64>| {
            bytes.is_some_and(|bytes| {
                bytes.saturating_mul(1000).div_ceil(rate.max(1)) > *retention_ms
            })
        };
        let advice = |verb: &str| {
            format!(
                "a copy fails if it takes longer than delete.retention.ms, which it {verb} according to the estimate; \
                 raise that config on the source for these compacted topics"
            )
        };
        if is_too_slow(topic.bytes) {
            findings.blocker(FindingKind::Config, &advice("does"), &topic.name);
        } else if is_too_slow(report.bytes) {
            // The topics share the rate.
            findings.warning(FindingKind::Config, &advice("may"), &topic.name);
        }
    }
}

fn summarize(logs: &Logs, bytes_per_second: Option<u64>) -> CheckReport {
    let add = |a: Option<u64>, b: Option<u64>| Some(a?.saturating_add(b?));
    let mut topics: BTreeMap<&str, CheckedTopic> = BTreeMap::new();
    let mut bytes = Some(0);
    for (partition, log) in logs {
        let name: &str = &partition.topic;
        let empty = || CheckedTopic { name: name.to_owned(), bytes: Some(0), ..Default::default() };
        let topic = topics.entry(name).or_insert_with(empty);
        topic.partitions += 1;
        topic.records = topic.records.saturating_add(log.records);
        topic.bytes = add(topic.bytes, log.bytes);
        bytes = add(bytes, log.bytes);
    }
    let estimated_seconds =
        bytes.zip(bytes_per_second).map(|(bytes, rate)| bytes.div_ceil(rate.max(1)));
    let topics = topics.into_values().collect();
    CheckReport { topics, bytes, bytes_per_second, estimated_seconds, ..CheckReport::default() }
}

fn queries(logs: &Logs, timestamp: i64) -> OffsetQueries {
    let mut queries = OffsetQueries::new();
    for (partition, log) in logs.iter().filter(|(_, log)| log.leader >= 0) {
        queries.entry(log.leader).or_default().push((partition.clone(), timestamp));
    }
    queries
}

async fn read_offsets(source: &Cluster, logs: &mut Logs) -> Result<(), ClusterError> {
    let isolation = Isolation::ReadUncommitted;
    let starts = list_offsets::list(source, &queries(logs, EARLIEST), isolation).await?;
    let ends = list_offsets::list(source, &queries(logs, LATEST), isolation).await?;
    for (partition, log) in logs {
        if let Some((start, end)) = starts.get(partition).zip(ends.get(partition)) {
            log.start_offset = *start;
            log.records = end.abs_diff(*start);
        }
    }
    Ok(())
}

async fn read_sizes(source: &Cluster, logs: &mut Logs) -> Result<(), ClusterError> {
    for broker in source.brokers() {
        let led = logs.iter().filter(|(_, log)| log.leader == broker);
        let request = log_dirs::request(led.map(|(partition, _)| partition));
        let sizes = log_dirs::sizes(source.send(SendTo::Broker(broker), &request).await?)?;
        for (partition, log) in logs.iter_mut().filter(|(_, log)| log.leader == broker) {
            log.bytes = sizes.get(partition).and_then(|size| u64::try_from(*size).ok());
        }
    }
    Ok(())
}

/// Returns the rate of the sample in bytes per second, or `None` if no record was read.
async fn sample(
    source: &Cluster,
    logs: &Logs,
    findings: &mut Findings,
) -> Result<Option<u64>, ClusterError> {
    let mut largest: Vec<_> = logs.iter().filter(|(_, log)| log.records > 0).collect();
    largest.order_by_key(|(_, log)| std::cmp::Reverse((log.bytes, log.records)));
    largest.truncate(SAMPLE_PARTITIONS);
    let started_at = Instant::now();
    let mut bytes = 0;
    for (partition, log) in largest {
        let position = (partition.partition, log.start_offset);
        let mut request = fetch::request(&partition.topic, &[position], SAMPLE_FETCH_BYTES);
        request.max_wait_ms = 500;
        let leader = SendTo::Broker(log.leader);
        let response = source.send_up_to(fetch::VERSION_MAX, leader, &request).await?;
        if response.throttle_time_ms > 0 {
            let advice = "the source throttles the mirror's user, so copying takes longer \
                          than estimated; raise its quota";
            findings.warning(FindingKind::Source, advice, "");
            break;
        }
        for data in fetch::partitions(response).map_err(|error| error.with_context(partition))? {
            let Some(Records::Memory(records)) = &data.records else { continue };
            bytes += records.len();
            if contains_legacy(records) {
                let text = "message formats 0 and 1 are converted to format 2; the sample found them in these topics";
                findings.note(FindingKind::Feature, text, &partition.topic);
            }
        }
        if started_at.elapsed() > SAMPLE_TIME {
            break;
        }
    }
    Ok((bytes > 0).then(|| (bytes as f64 / started_at.elapsed().as_secs_f64()) as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_size_prevents_the_estimate() {
        let log = |bytes| SourceLog { records: 5, bytes, ..SourceLog::default() };
        let mut logs =
            Logs::from([0, 1].map(|index| (TopicPartition::new("a", index), log(Some(125)))));
        assert_eq!(summarize(&logs, Some(100)).estimated_seconds, Some(3));

        logs.insert(TopicPartition::new("b", 0), log(None));
        let report = summarize(&logs, Some(100));
        let known = CheckedTopic { name: "a".into(), partitions: 2, records: 10, bytes: Some(250) };
        assert_eq!(
            (&report.topics[0], report.bytes, report.estimated_seconds),
            (&known, None, None)
        );
    }
}
