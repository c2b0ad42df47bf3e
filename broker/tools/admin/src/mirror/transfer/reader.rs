//! Reads a range of one partition record by record, so that two clusters can be read side by side.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use protocol_codec::TopicPartition;
use protocol_codec::records::header::increment_sequence;
use protocol_codec::records::{BatchBuilder, BuildError, Compression, Header, TimestampType};

use broker_records::consumer::{ConsumeError, Consumer, FetchRange, Fetched, UnreadableRecords};
use broker_records::producer::{ProduceError, Producer, ProducerRecord};

/// A record with the producer of its batch.
pub(super) struct Record {
    pub(super) offset: i64,
    pub(super) producer_id: i64,
    pub(super) sequence: i32,
    pub(super) timestamp_ms: i64,
    has_log_append_time: bool,
    pub(super) key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Record {
    /// Returns whether this record has the contents of `original`, and its timestamp unless the broker has replaced it.
    pub(super) fn is_copy_of(&self, original: &Self) -> bool {
        (&self.key, &self.value, &self.headers)
            == (&original.key, &original.value, &original.headers)
            && (self.has_log_append_time || self.timestamp_ms == original.timestamp_ms)
    }

    fn borrowed_headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect()
    }

    /// Returns the size in bytes of a batch that has only this record.
    pub(super) fn batch_size(&self, compression: Compression) -> Result<usize, BuildError> {
        let mut batch = BatchBuilder::new().compression(compression, None);
        batch.append(
            self.timestamp_ms,
            self.key.as_deref(),
            self.value.as_deref(),
            &self.borrowed_headers(),
        )?;
        Ok(batch.build()?.len())
    }

    pub(super) async fn send(
        &self,
        producer: &mut Producer,
        partition: i32,
    ) -> Result<(), ProduceError> {
        let headers = self.borrowed_headers();
        let record = ProducerRecord {
            partition: Some(partition),
            timestamp_ms: self.timestamp_ms,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &headers,
        };
        producer.send(&record).await
    }
}

pub(super) struct Reader {
    consumer: Consumer,
    /// The unread records of the last fetch.
    buffered: VecDeque<Record>,
    /// The offsets so far that were before the log start offset.
    pub(super) deleted: u64,
}

impl Reader {
    pub(super) fn new(
        cluster: &Cluster,
        (topic, partition): (&Topic, i32),
        offsets: Range<i64>,
        isolation: Isolation,
        timeout: Duration,
    ) -> Self {
        let range = FetchRange { from: offsets.start, until: Some(offsets.end) };
        let consumer =
            Consumer::new(cluster, topic.clone(), [(partition, range)], isolation, timeout);
        Self { consumer, buffered: VecDeque::new(), deleted: 0 }
    }

    /// Returns the next record, or `None` at the end of the range.
    pub(super) async fn next(&mut self) -> Result<Option<Record>, ConsumeError> {
        while self.buffered.is_empty() {
            let Some(responses) = self.consumer.next().await? else { return Ok(None) };
            for (topic, fetched) in responses {
                self.buffer(&fetched).map_err(|error| ConsumeError::Unreadable {
                    partition: TopicPartition::new(topic, fetched.partition),
                    offset: fetched.next_offset,
                    error,
                })?;
            }
        }
        Ok(self.buffered.pop_front())
    }

    fn buffer(&mut self, fetched: &Fetched) -> Result<(), UnreadableRecords> {
        self.deleted += fetched.deleted;
        let mut records = fetched.records();
        while let Some(view) = records.next_record()? {
            let headers = view.headers.map(|it| (it.key.to_vec(), it.value.map(<[u8]>::to_vec)));
            let headers = headers.collect();
            let (offset, timestamp_ms) = (view.offset, view.timestamp_ms);
            let [key, value] = [view.key, view.value].map(|bytes| bytes.map(<[u8]>::to_vec));
            let Some(batch) = records.batch() else { continue };
            let delta = i32::try_from(offset.saturating_sub(batch.base_offset)).unwrap_or(0);
            self.buffered.push_back(Record {
                offset,
                producer_id: batch.producer_id,
                sequence: increment_sequence(batch.base_sequence.max(0), delta),
                timestamp_ms,
                has_log_append_time: batch.attributes.timestamp_type()
                    == TimestampType::LogAppendTime,
                key,
                value,
                headers,
            });
        }
        Ok(())
    }
}
