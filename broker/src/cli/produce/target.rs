//! The topic to produce to. A missing topic is created only with the first record, so a mistyped name without input has
//! no effect.

use std::future::pending;

use broker_admin::topics;
use broker_client::cluster::Cluster;
use broker_client::topic::Topic;
use broker_records::producer::{ProduceError, Producer, ProducerConfig};
use protocol_codec::ErrorCode;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;

const NOT_CREATED: &str = "the broker did not create it automatically. Either auto.create.topics.enable is false, or \
     the broker log states the cause, such as a topic policy or the limit barnabas.metadata.max.partitions.per.broker. \
     barnabas topic create creates the topic or reports the error";

pub(super) struct TargetTopic<'a> {
    cluster: &'a Cluster,
    topic: &'a str,
    config: ProducerConfig,
    /// `None` if the topic does not exist yet.
    producer: Option<Producer>,
    /// Whether the topic existed with several partitions.
    pub(super) has_several_partitions: bool,
}

impl<'a> TargetTopic<'a> {
    /// Looks up the topic. A missing topic is not an error, but a lack of permission is.
    pub(super) async fn find(
        cluster: &'a Cluster,
        topic: &'a str,
        config: ProducerConfig,
    ) -> Result<Self, Failure> {
        let found = cluster.retry(|| Topic::find(cluster, topic)).await;
        let has_several_partitions = found.as_ref().is_ok_and(|topic| topic.leaders.len() > 1);
        let producer = match found {
            Ok(topic) => Some(Producer::for_topic(cluster, topic, config).await?),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Self { cluster, topic, config, producer, has_several_partitions })
    }

    /// Returns whether the topic exists.
    pub(super) fn exists(&self) -> bool {
        self.producer.is_some()
    }

    /// Returns the producer, creating the topic if necessary. Call it only when there is a record to send.
    pub(super) async fn producer(&mut self) -> Result<&mut Producer, Failure> {
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => self.create().await?,
        };
        Ok(self.producer.insert(producer))
    }

    async fn create(&self) -> Result<Producer, Failure> {
        let Self { cluster, topic, config, .. } = *self;
        let similar = topics::similar(cluster, topic).await?;
        let producer = Producer::open(cluster, topic, config).await.map_err(|error| {
            // A Metadata response does not report why the broker did not create the topic.
            let is_missing = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
            let mut failure = Failure::from(error);
            if is_missing {
                failure.advice = Some(NOT_CREATED.to_owned());
            }
            failure
        })?;
        let similar =
            similar.map(|name| format!(" (a similar topic exists: {name})")).unwrap_or_default();
        print_stderr(&format!("created topic {topic}{similar}"));
        Ok(producer)
    }

    /// Waits until a partition fails permanently.
    pub(super) async fn failure(&mut self) -> ProduceError {
        match &mut self.producer {
            Some(producer) => producer.failure().await,
            None => pending().await,
        }
    }

    /// Waits for all acknowledgements and returns the number of acknowledged records.
    pub(super) async fn finish(&mut self) -> (u64, Result<(), Failure>) {
        let Some(producer) = &mut self.producer else { return (0, Ok(())) };
        let finished = producer.finish().await;
        (producer.acknowledged(), finished.map(|_| ()).map_err(Failure::from))
    }
}
