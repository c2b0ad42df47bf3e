//! The largest record that a topic of the source accepts.

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::MirrorStatus;
use broker_client::topic::Topic;
use protocol_codec::records::{BuildError, Compression};

use super::reader::Record;
use crate::configs::{self, ConfigTarget};

/// The `max.message.bytes` of a topic without its source fence.
#[derive(Clone, Copy, Debug)]
pub(super) struct SizeLimit {
    pub(super) bytes: usize,
    compression: Compression,
}

impl SizeLimit {
    /// Returns `None` if the source does not reveal the limit, for example to a user without DescribeConfigs.
    pub(super) async fn read(
        source: &Cluster,
        topic: &Topic,
        status: &MirrorStatus,
    ) -> Option<Self> {
        let name: &str = &topic.name;
        let fenced = &status.topics.iter().find(|it| it.topic == name)?.fenced_configs;
        let value = |key: &'static str, broker_key: &'static str| async move {
            match fenced.get(key) {
                Some(Some(original)) => Some(original.clone()),
                Some(None) => {
                    let broker = ConfigTarget::Broker(topic.leader(0).ok()?);
                    configs::value(source, &broker, broker_key).await
                }
                None => configs::value(source, &ConfigTarget::Topic(name.to_owned()), key).await,
            }
        };
        let bytes = value("max.message.bytes", "message.max.bytes").await?.parse().ok()?;
        let codec = value("compression.type", "compression.type").await;
        let is_uncompressed = codec.as_deref() == Some("uncompressed");
        Some(Self {
            bytes,
            compression: if is_uncompressed { Compression::None } else { Compression::Lz4 },
        })
    }

    /// Returns the size of `record` in bytes if it exceeds the limit.
    pub(super) fn excess(self, record: &Record) -> Result<Option<usize>, BuildError> {
        // Compression is slow, and never doubles the size.
        if record.batch_size(Compression::None)? <= self.bytes / 2 {
            return Ok(None);
        }
        Ok(Some(record.batch_size(self.compression)?).filter(|size| *size > self.bytes))
    }
}
