//! Reads and writes a topic record by record, so that two clusters can be read side by side.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::{Deref, Range};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use protocol_codec::TopicPartition;
use protocol_codec::records::header::increment_sequence;
use protocol_codec::records::{Compression, TimestampType};

use broker_records::browse::ExactRecord;
use broker_records::consumer::{ConsumeError, Consumer, FetchRange, Fetched, UnreadableRecords};
use broker_records::offsets::{self, OffsetSpec, Offsets};
use broker_records::producer::{Acks, Producer, ProducerConfig};

/// A topic in one of the two clusters.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) cluster: Cluster,
    pub(super) topic: Topic,
    /// For how long a partition without progress is retried.
    pub(super) timeout: Duration,
}

impl Log {
    /// Resolves `spec` for all partitions, and fails if one has no leader.
    pub(super) async fn offsets(&self, spec: OffsetSpec) -> Result<Offsets, ClusterError> {
        let Topic { name, leaders, .. } = &self.topic;
        let partitions: Vec<_> =
            leaders.keys().map(|it| TopicPartition::new(&**name, *it)).collect();
        let attempt = || async {
            let found = offsets::find_once(&self.cluster, &partitions, spec).await?;
            match partitions.iter().find(|partition| !found.contains_key(partition)) {
                Some(partition) => Err(offsets::no_leader_error(partition)),
                None => Ok(found),
            }
        };
        self.cluster.retry(attempt).await
    }

    /// Returns a reader of the committed records in a range of a partition.
    pub(super) fn read(&self, partition: i32, offsets: Range<i64>) -> Reader {
        self.read_at(Isolation::ReadCommitted, partition, offsets)
    }

    /// Like [`Self::read`], at any isolation level.
    pub(super) fn read_at(&self, level: Isolation, partition: i32, offsets: Range<i64>) -> Reader {
        let ranges = [(partition, FetchRange { from: offsets.start, until: Some(offsets.end) })];
        let consumer =
            Consumer::new(&self.cluster, self.topic.clone(), ranges, level, self.timeout);
        Reader { consumer, buffered: VecDeque::new(), deleted: 0 }
    }

    /// Returns a producer with the given ID and epoch, whose first record in each partition has `sequence`.
    pub(super) fn producer(&self, (id, epoch): (i64, i16), sequence: i32) -> Producer {
        let config = ProducerConfig {
            acks: Acks::All,
            // A record may be within `max.message.bytes` only if it is compressed.
            compression: Compression::Lz4,
            compression_level: None,
            delivery_timeout: self.timeout,
        };
        Producer::resume(&self.cluster, self.topic.clone(), config, (id, epoch, sequence))
    }
}

/// A record with the producer of its batch.
pub(super) struct Record {
    pub(super) data: ExactRecord,
    pub(super) producer_id: i64,
    pub(super) sequence: i32,
    has_log_append_time: bool,
}

impl Deref for Record {
    type Target = ExactRecord;

    fn deref(&self) -> &ExactRecord {
        &self.data
    }
}

impl Record {
    /// Returns whether this record has the contents of `original`, and its timestamp unless the broker has replaced it.
    pub(super) fn is_copy_of(&self, original: &Self) -> bool {
        (&self.key, &self.value, &self.headers)
            == (&original.key, &original.value, &original.headers)
            && (self.has_log_append_time || self.timestamp_ms == original.timestamp_ms)
    }

    /// Returns a hash of the value and the headers, which is comparable only within this process.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.value, &self.headers).hash(&mut hasher);
        hasher.finish()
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
        while let Some(data) = records.next_record()?.map(ExactRecord::from) {
            let Some(batch) = records.batch() else { continue };
            let delta = i32::try_from(data.offset.saturating_sub(batch.base_offset)).unwrap_or(0);
            self.buffered.push_back(Record {
                data,
                producer_id: batch.producer_id,
                sequence: increment_sequence(batch.base_sequence.max(0), delta),
                has_log_append_time: batch.attributes.timestamp_type()
                    == TimestampType::LogAppendTime,
            });
        }
        Ok(())
    }
}
