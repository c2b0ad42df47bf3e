//! The configs by which a topic of the source rejects records.

use broker_client::cluster::Cluster;
use broker_client::configs::value as find;
use broker_client::json_api::mirror::MirrorStatus;
use broker_client::topic::Topic;
use node_common::clock::Clock;
use protocol_codec::records::header::NO_TIMESTAMP;
use protocol_codec::records::{BatchBuilder, BuildError, Compression};

use super::reader::Record;
use crate::configs::{self, ConfigTarget};

/// The limit for both directions before Kafka 3.6, and the default of the others until Kafka 4.0 (KIP-937).
const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";

/// The limits of a topic without its source fence. Those that the source does not reveal are not checked.
#[derive(Debug)]
pub(super) struct Limits {
    /// `max.message.bytes`.
    pub(super) bytes: Option<usize>,
    compression: Compression,
    /// The config and its value for how much older, and how much newer than `now_ms` a record may be.
    timestamps: [Option<(&'static str, i64)>; 2],
    now_ms: i64,
}

impl Limits {
    /// Reads the limits, which needs DescribeConfigs on the topic, and on the cluster if the topic is fenced.
    pub(super) async fn read(source: &Cluster, topic: &Topic, status: &MirrorStatus) -> Self {
        let name: &str = &topic.name;
        let target = ConfigTarget::Topic(name.to_owned());
        let described = &configs::describe(source, &target).await.unwrap_or_default();
        let fenced = status.topics.iter().find(|it| it.topic == name).map(|it| &it.fenced_configs);
        let unfenced = |key: &'static str, broker_key: &'static str| async move {
            match fenced?.get(key) {
                Some(Some(original)) => Some(original.clone()),
                Some(None) => {
                    let broker = ConfigTarget::Broker(topic.leader(0).ok()?);
                    configs::value(source, &broker, broker_key).await
                }
                None => find(described, key).map(str::to_owned),
            }
        };
        let bytes = unfenced("max.message.bytes", "message.max.bytes").await;
        let codec = unfenced("compression.type", "compression.type").await;
        let is_uncompressed = codec.as_deref() == Some("uncompressed");
        let has_create_time = find(described, "message.timestamp.type") != Some("LogAppendTime");
        let limit = |key: &'static str| {
            let limit_ms: i64 = find(described, key)?.parse().ok()?;
            (has_create_time && limit_ms < i64::MAX).then_some((key, limit_ms))
        };
        Self {
            bytes: bytes.filter(|_| !described.is_empty()).and_then(|text| text.parse().ok()),
            compression: if is_uncompressed { Compression::None } else { Compression::Lz4 },
            timestamps: ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"]
                .map(|key| limit(key).or_else(|| limit(DIFFERENCE_MAX))),
            now_ms: Clock::new().wall_ms(),
        }
    }

    /// Returns why the source would reject `record` and the fix, as a predicate for the name of its partition.
    pub(super) fn violation(&self, record: &Record) -> Result<Option<String>, BuildError> {
        let offset = record.offset;
        let age_ms = self.now_ms.saturating_sub(record.timestamp_ms);
        let distances = [(age_ms, "past"), (age_ms.saturating_neg(), "future")];
        for (limit, (distance_ms, direction)) in self.timestamps.into_iter().zip(distances) {
            if let Some((key, limit_ms)) = limit
                && record.timestamp_ms != NO_TIMESTAMP
                && distance_ms > limit_ms
            {
                return Ok(Some(format!(
                    "has a record at offset {offset} whose timestamp is {distance_ms} ms in the {direction}, but the \
                     source accepts only {limit_ms} ms; raise {key} on the source until the return is complete"
                )));
            }
        }
        let Some(limit) = self.bytes else { return Ok(None) };
        // Compression is slow, and never doubles the size.
        if batch_size(record, Compression::None)? <= limit / 2 {
            return Ok(None);
        }
        let size = batch_size(record, self.compression)?;
        Ok((size > limit).then(|| {
            format!(
                "has a record of {size} bytes at offset {offset}, but the source accepts only {limit}; lift any fence \
                 with barnabas mirror unfence, and raise max.message.bytes on the source"
            )
        }))
    }
}

/// Returns the size in bytes of a batch that has only `record`.
fn batch_size(record: &Record, compression: Compression) -> Result<usize, BuildError> {
    let mut batch = BatchBuilder::new().compression(compression, None);
    let headers = record.borrowed_headers();
    batch.append(record.timestamp_ms, record.key.as_deref(), record.value.as_deref(), &headers)?;
    Ok(batch.build()?.len())
}
