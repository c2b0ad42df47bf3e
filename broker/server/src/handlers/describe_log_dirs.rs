//! DescribeLogDirs: returns the logs in each log directory, their sizes and the free space.

use std::collections::{BTreeMap, HashSet};

use broker_security::context::RequestContext;
use protocol_codec::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::TopicPartition;
use storage::log_manager::{LogDescription, LogDirDescription};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    _context: &RequestContext,
    request: Request,
) -> Response {
    let mut requested: HashSet<(&str, i32)> = HashSet::new();
    for topic in request.topics.iter().flatten() {
        requested.extend(topic.partitions.iter().map(|partition| (&*topic.topic, *partition)));
    }
    let is_requested = |partition: &TopicPartition| {
        request.topics.is_none() || requested.contains(&(&partition.topic, partition.partition))
    };
    let dirs = broker.log_manager().describe_dirs();
    let results = dirs.into_iter().map(|dir| describe(dir, is_requested)).collect();
    Response { results, ..Default::default() }
}

fn describe(
    dir: LogDirDescription,
    is_requested: impl Fn(&TopicPartition) -> bool,
) -> DescribeLogDirsResult {
    let error = match dir.offline_reason {
        Some(_) => ErrorCode::KafkaStorageError,
        None if dir.is_hung => ErrorCode::RequestTimedOut,
        None => ErrorCode::None,
    };
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in dir.logs.iter().filter(|log| is_requested(&log.partition)) {
        topics.entry(&log.partition.topic).or_default().push(partition(log));
    }
    let topic = |(name, partitions): (&str, Vec<_>)| DescribeLogDirsTopic {
        name: StrBytes::from(name),
        partitions,
    };
    // Kafka reports absolute paths without a trailing slash, and its tools compare them as strings.
    let path = std::path::absolute(&dir.path).unwrap_or_else(|_| dir.path.to_path_buf());
    DescribeLogDirsResult {
        error_code: error.into(),
        log_dir: StrBytes::from(path.components().as_path().display().to_string()),
        topics: topics.into_iter().map(topic).collect(),
        total_bytes: dir.total_bytes,
        // Producers cannot use the headroom that a full directory keeps. An unknown size stays -1.
        usable_bytes: if dir.is_full { dir.usable_bytes.min(0) } else { dir.usable_bytes },
        is_cordoned: dir.is_cordoned,
    }
}

fn partition(log: &LogDescription) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: log.partition.partition,
        partition_size: i64::try_from(log.size).unwrap_or(i64::MAX),
        // A current log never ends below its own high watermark.
        offset_lag: log.future_lag.unwrap_or(0),
        is_future_key: log.future_lag.is_some(),
    }
}
