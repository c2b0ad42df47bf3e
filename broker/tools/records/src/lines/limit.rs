//! The size of the largest record that a topic could accept, so that a larger one is refused before it fills the memory.
//! The broker still checks each batch, so the limit may be too high, but it must not be too low.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::configs::ConfigTarget;
use protocol_codec::ErrorCode;
use protocol_codec::records::Compression;

use crate::config::read_bytes_config;

/// A limit on the size of a record before compression.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordLimit {
    pub(super) bytes: usize,
    /// The origin of the limit, and how to raise it.
    advice: &'static str,
}

impl RecordLimit {
    /// The default of `barnabas.validate.max.decompressed.bytes`, which exceeds that of `socket.request.max.bytes`.
    pub(super) const ASSUMED: Self = Self {
        bytes: 256 << 20,
        advice: "that limit applies if the cluster reports none, so allow DescribeConfigs on the topic and the cluster",
    };

    /// Describes a record that exceeds the limit.
    pub(super) fn refusal(self) -> String {
        let Self { bytes, advice } = self;
        format!("the record exceeds the limit of {bytes} bytes; {advice}, or split the record")
    }
}

/// The topic that receives the records.
#[derive(Clone, Debug)]
pub struct Destination {
    pub cluster: Cluster,
    pub topic: String,
    pub compression: Compression,
}

impl Destination {
    /// Reads the current limit from the cluster.
    pub(super) async fn limit(self) -> RecordLimit {
        let batch = self.batch_limit().await;
        if self.compression == Compression::None {
            return batch.unwrap_or(RecordLimit::ASSUMED);
        }
        // The limit of a batch applies after compression, which can shrink a record by any factor.
        let advice = "raise barnabas.validate.max.decompressed.bytes on the brokers";
        let plain = self.broker_limit("barnabas.validate.max.decompressed.bytes", advice).await;
        let plain = plain.unwrap_or(RecordLimit::ASSUMED);
        batch.filter(|batch| batch.bytes > plain.bytes).unwrap_or(plain)
    }

    async fn batch_limit(&self) -> Option<RecordLimit> {
        let topic = ConfigTarget::Topic(self.topic.clone());
        let advice = "raise the topic's max.message.bytes with barnabas config set";
        match self.read(topic, "max.message.bytes", advice).await {
            // The first record creates the topic.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let advice = "create the topic with a larger max.message.bytes";
                self.broker_limit("message.max.bytes", advice).await
            }
            read => read.ok()?,
        }
    }

    async fn broker_limit(&self, key: &str, advice: &'static str) -> Option<RecordLimit> {
        let broker = ConfigTarget::Broker(*self.cluster.brokers().first()?);
        self.read(broker, key, advice).await.ok()?
    }

    async fn read(
        &self,
        target: ConfigTarget,
        key: &str,
        advice: &'static str,
    ) -> Result<Option<RecordLimit>, ClusterError> {
        let bytes = read_bytes_config(&self.cluster, target, key).await?;
        Ok(bytes.map(|bytes| RecordLimit { bytes, advice }))
    }
}
