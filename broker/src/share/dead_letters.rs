//! Dead letters (KIP-1191): what a share group has given up is written to its dead-letter topic, one record for
//! each, with where it came from; the record itself only if the group's settings say so.
//!
//! Whoever writes there does it as this broker. So the topic must have agreed, and bear the configured prefix: a
//! group's settings alone make no topic grow.

use std::time::Duration;

use controller::command::{Command, CreateTopics, NewTopic};
use controller::image::configs::ConfigResource;
use protocol_codec::messages::produce;
use protocol_codec::records::compression::decompress;
use protocol_codec::records::{
    BatchBuilder, Compression, Header, RecordIter, RecordView, split_batches,
};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, StrBytes};
use tokio::time::{Instant, sleep};

use super::leader::ShareLeader;
use super::partition::{GivenUp, Reason};
use super::persister::PATIENCE;
use crate::broker::Broker;
use crate::links::ask_leader;

/// The topic's own word that groups may write to it.
const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// The last version by which topics have names.
const PRODUCE_VERSION: i16 = 12;

/// Dead letters that are written together.
const TOGETHER: i64 = 100;

/// One batch of the source, unpacked.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Before a letter is tried again: the first pause ...
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// ... which doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What a letter has of its record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    WithCopy,
    /// The group wants no copies, or this one is more than the topic takes.
    HeadersOnly,
}

/// Why there is no dead letter.
#[derive(Debug, thiserror::Error)]
enum Lost {
    #[error("no dead-letter topic is configured")]
    NoTopic,
    #[error("{topic} does not begin with {prefix} (errors.deadletterqueue.topic.name.prefix)")]
    Prefix { topic: String, prefix: String },
    #[error("{0} begins with __, as only internal topics do")]
    Internal(String),
    #[error("{0} does not exist, and errors.deadletterqueue.auto.create.topics.enable is false")]
    Missing(String),
    #[error("{0} is not for dead letters: its errors.deadletterqueue.group.enable is false")]
    NotEnabled(String),
    #[error("it cannot be written: {0}")]
    Refused(ErrorCode),
    #[error("the partition is led by another one, who writes it")]
    Deposed,
}

/// Writes dead letters. The records stay open for as long as their topic is away, and are done with when it has them
/// or will never take them.
pub async fn bury(broker: &Broker, leader: &ShareLeader, given_up: &GivenUp) {
    let (mut first, mut together) = (given_up.first, TOGETHER);
    let source = leader.partition.topic_partition();
    while first <= given_up.last {
        let last = given_up.last.min(first + together - 1);
        let part = GivenUp { first, last, ..*given_up };
        let mut buried = bury_some(broker, leader, &part, Content::WithCopy).await;
        if let Err(Lost::Refused(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)) =
            buried
        {
            if first < last {
                together = (last - first + 1) / 2;
                continue;
            }
            buried = bury_some(broker, leader, &part, Content::HeadersOnly).await;
        }
        match buried {
            Ok(()) => {
                broker.shares().lost().buried(&leader.key.group, &source.topic, last - first + 1)
            }
            Err(Lost::Deposed) => return,
            Err(lost) => {
                tracing::error!(
                    group = %leader.key.group, partition = %source, first, last = given_up.last,
                    "Records are given up without a dead letter: {lost}"
                );
                break;
            }
        }
        first = last + 1;
    }
    leader.buried(given_up);
}

async fn bury_some(
    broker: &Broker,
    leader: &ShareLeader,
    given_up: &GivenUp,
    content: Content,
) -> Result<(), Lost> {
    let (mut pause, mut warns_at) = (PAUSE_MIN, Some(Instant::now() + PATIENCE));
    while leader.serves() && broker.image().topics.by_id(&leader.key.topic_id).is_some() {
        // An operator may name another topic meanwhile, or none.
        let group = leader.group.load_full();
        let topic = group.dead_letter_topic.as_deref().ok_or(Lost::NoTopic)?;
        let content = if group.copies_dead_letters { content } else { Content::HeadersOnly };
        let error = match write(
            broker,
            leader,
            topic,
            &letters(broker, leader, given_up, content, wants_keys(broker, topic)),
        )
        .await
        {
            Err(Lost::Refused(error)) if error.is_retriable() => error,
            done => return done,
        };
        if warns_at.take_if(|at| *at <= Instant::now()).is_some() {
            tracing::warn!(
                group = %leader.key.group, partition = %leader.partition.topic_partition(), first = given_up.first,
                "Records wait for their dead letters: {topic} says {error}. `barnabas doctor` says why; \
                 without the group's errors.deadletterqueue.topic.name they would get none"
            );
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
    Err(Lost::Deposed)
}

async fn write(
    broker: &Broker,
    from: &ShareLeader,
    topic: &str,
    letters: &bytes::Bytes,
) -> Result<(), Lost> {
    let config = broker.config();
    let prefix = &config.share.dead_letter_prefix;
    if !topic.starts_with(prefix.as_str()) {
        return Err(Lost::Prefix { topic: topic.to_owned(), prefix: prefix.clone() });
    }
    // Refused when it is set; an imported group may have it.
    if topic.starts_with("__") {
        return Err(Lost::Internal(topic.to_owned()));
    }
    let creates = config.share.creates_dead_letter_topics;
    drop(config);
    let image = broker.image();
    let Some(known) = image.topics.by_name(topic) else {
        if !creates {
            return Err(Lost::Missing(topic.to_owned()));
        }
        create(broker, topic).await?;
        return Err(Lost::Refused(ErrorCode::LeaderNotAvailable));
    };
    let enabled = image.configs.value(&ConfigResource::topic(topic), ENABLE);
    if enabled.is_none_or(|value| !value.eq_ignore_ascii_case("true")) {
        return Err(Lost::NotEnabled(topic.to_owned()));
    }
    let index = from.key.partition % known.partition_count().max(1);
    let leader = known.partition(index).map_or(-1, |partition| partition.leader);
    let name = StrBytes::from(topic);
    let records = Some(Records::Memory(letters.clone()));
    let partition_data = vec![produce::PartitionProduceData { index, records }];
    let topic_data = vec![produce::TopicProduceData {
        name: name.clone(),
        partition_data,
        ..Default::default()
    }];
    let timeout_ms = i32::try_from(PATIENCE.as_millis()).unwrap_or(i32::MAX);
    let request = produce::Request { acks: -1, timeout_ms, topic_data, ..Default::default() };
    let places = [(name, index)];
    let answer = ask_leader(broker, leader, &places, PRODUCE_VERSION, &request).await;
    let answer = answer.map_err(Lost::Refused)?;
    let mut told = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    let code = told.next().and_then(|partition| ErrorCode::from_code(partition.error_code));
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(Lost::Refused(error)),
    }
}

async fn create(broker: &Broker, topic: &str) -> Result<(), Lost> {
    let (default_num_partitions, default_replication_factor) = {
        let topics = &broker.config().topics;
        (topics.num_partitions, topics.default_replication_factor)
    };
    let new = NewTopic {
        name: topic.into(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![(ENABLE.into(), Some("true".into()))],
        ..NewTopic::default()
    };
    let command = Command::CreateTopics(CreateTopics {
        topics: vec![new],
        validate_only: false,
        default_num_partitions,
        default_replication_factor,
    });
    let created = broker.controller().submit(command).await;
    created.map(|_| ()).map_err(|_| Lost::Refused(ErrorCode::LeaderNotAvailable))
}

/// A compacted topic refuses the whole batch for one letter without a key.
fn wants_keys(broker: &Broker, topic: &str) -> bool {
    let image = broker.image();
    let policy = image.configs.value(&ConfigResource::topic(topic), "cleanup.policy");
    policy.is_some_and(|policy| policy.contains("compact"))
}

/// The dead letters of these records, as a batch.
fn letters(
    broker: &Broker,
    leader: &ShareLeader,
    given_up: &GivenUp,
    content: Content,
    wants_keys: bool,
) -> bytes::Bytes {
    let source = leader.partition.topic_partition();
    let (partition, deliveries) = (source.partition.to_string(), given_up.deliveries.to_string());
    let is_exhausted = match given_up.reason {
        Reason::Rejected => false,
        Reason::Exhausted => true,
        // The reason is not persisted. Kafka infers it in the same way.
        Reason::Earlier => given_up.deliveries >= leader.group.load().partition.deliveries_max,
    };
    // Kafka's texts: they are the only way for an application to tell the two causes apart.
    let message = if is_exhausted {
        "Offset delivery count exceeded the threshold."
    } else {
        "Offset rejected by client."
    };
    let now_ms = broker.clock().wall_ms();
    let mut letters = BatchBuilder::new();
    let mut add = |offset: i64, record: Option<&RecordView<'_>>| {
        let offset = offset.to_string();
        let own = [
            ("__dlq.errors.topic", &*source.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &leader.key.group),
            ("__dlq.errors.delivery.count", &deliveries),
            ("__dlq.errors.message", message),
        ];
        let own =
            own.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        let theirs = record.into_iter().flat_map(|record| record.headers);
        let headers: Vec<_> = theirs.chain(own).collect();
        let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
        let place = wants_keys.then(|| format!("{source}@{offset}"));
        let key = key.or(place.as_deref().map(str::as_bytes));
        if letters.append(now_ms, key, value, &headers).is_err() {
            tracing::error!(%source, offset, "A record is too large for a dead letter");
        }
    };
    if content == Content::WithCopy {
        copy(leader, given_up, &mut add);
    } else {
        (given_up.first..=given_up.last).for_each(|offset| add(offset, None));
    }
    letters.build().unwrap_or_default()
}

/// Shows `add` the records themselves. One that is gone from the log has a letter without it.
fn copy(
    leader: &ShareLeader,
    given_up: &GivenUp,
    add: &mut impl FnMut(i64, Option<&RecordView<'_>>),
) {
    let mut next = given_up.first;
    while next <= given_up.last {
        let bytes = leader.partition.log().and_then(|log| {
            let slices = log.read(next, 1, log.high_watermark(), true).ok()?;
            slices.to_bytes().ok()
        });
        let batch = bytes.and_then(|bytes| split_batches(bytes).next()).and_then(Result::ok);
        let Some(batch) = batch else { break };
        let header = batch.header();
        let kind = header.attributes.compression().unwrap_or(Compression::None);
        let Ok(payload) = decompress(kind, &batch.payload(), BATCH_BYTES_MAX) else { break };
        for record in RecordIter::new(&payload, header.records_count).flatten() {
            let offset = header.base_offset + i64::from(record.offset_delta);
            if (next..=given_up.last).contains(&offset) {
                (next..offset).for_each(|gap| add(gap, None));
                add(offset, Some(&record));
                next = offset + 1;
            }
        }
        next = next.max(header.last_offset() + 1);
    }
    (next..=given_up.last).for_each(|offset| add(offset, None));
}
