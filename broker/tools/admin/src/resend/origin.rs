//! Recovers the original record and its partition from a dead letter.

use std::collections::BTreeSet;

use protocol_codec::TopicPartition;

use broker_records::browse::ExactRecord;

/// The headers with which one kind of application marks a dead letter.
struct Convention {
    /// Precedes `topic`, `partition` and `offset` in the names of the headers that identify the original.
    origin: &'static str,
    /// The prefixes of all headers that are added to the original.
    added: &'static [&'static str],
    /// Whether the partition and the offset are big-endian integers instead of decimal text.
    is_binary: bool,
}

/// Share groups (KIP-1191), Kafka Connect (KIP-298), Kafka Streams (KIP-1034), and Spring for Apache Kafka without and
/// with retry topics (`KafkaHeaders`).
const CONVENTIONS: [Convention; 5] = [
    Convention { origin: "__dlq.errors.", added: &["__dlq.errors."], is_binary: false },
    Convention { origin: "__connect.errors.", added: &["__connect.errors."], is_binary: false },
    Convention { origin: "__streams.errors.", added: &["__streams.errors."], is_binary: false },
    Convention { origin: "kafka_dlt-original-", added: &["kafka_dlt-"], is_binary: true },
    Convention {
        origin: "kafka_original-",
        added: &["kafka_original-", "kafka_exception-", "kafka_key-exception-", "retry_topic-"],
        is_binary: true,
    },
];

/// The position of the record that became a dead letter.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
    pub(super) offset: Option<i64>,
}

impl Origin {
    /// Returns the origin of a dead letter, and removes the headers and the key that were added to the original.
    /// Returns `None` for other records.
    ///
    /// A record that has failed several times has several sets of headers. Only the last set is used and removed.
    pub(super) fn take(record: &mut ExactRecord) -> Option<Self> {
        let (convention, topic) = record.headers.iter().rev().find_map(|(name, value)| {
            let origin = name.strip_suffix(b"topic")?;
            Some((CONVENTIONS.iter().find(|it| it.origin.as_bytes() == origin)?, value))
        })?;
        let number = |suffix: &str| {
            let wanted = [convention.origin, suffix].concat();
            let (_, value) = record.headers.iter().rfind(|(name, _)| name == wanted.as_bytes())?;
            let number = match (value.as_deref()?, convention.is_binary) {
                (text, false) => std::str::from_utf8(text).ok()?.parse::<i64>().ok()?,
                (&[a, b, c, d], true) => i32::from_be_bytes([a, b, c, d]).into(),
                (bytes, true) => i64::from_be_bytes(bytes.try_into().ok()?),
            };
            (number >= 0).then_some(number)
        };
        let origin = Self {
            topic: String::from_utf8(topic.clone()?).ok()?,
            partition: number("partition").and_then(|number| i32::try_from(number).ok()),
            offset: number("offset"),
        };
        let mut removed = BTreeSet::new();
        record.headers.reverse();
        record.headers.retain(|(name, _)| {
            let is_added = convention.added.iter().any(|it| name.starts_with(it.as_bytes()));
            !(is_added && removed.insert(name.clone()))
        });
        record.headers.reverse();
        // A share group gives this key to a record without one if its DLQ topic is compacted.
        if let Some((partition, offset)) = origin.position()
            && record.key.as_deref() == Some(format!("{partition}@{offset}").as_bytes())
        {
            record.key = None;
        }
        Some(origin)
    }

    /// Returns the partition and the offset of the original, if both are known.
    pub(super) fn position(&self) -> Option<(TopicPartition, i64)> {
        Some((TopicPartition::new(&*self.topic, self.partition?), self.offset?))
    }
}
