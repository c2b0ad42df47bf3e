//! Turns lines of input into records and sends them, for `barnabas produce`.

pub mod input;
mod limit;
mod parse;
mod schemas;

use broker_schedule::format::{DELAY_MS, SCHEDULE_AT};
use broker_schema::source::Source;
use node_common::clock::Clock;
use protocol_codec::records::Header;

use self::input::InputBlock;
pub use self::parse::{InputFormat, LineParser, split_once};
use self::schemas::{RecordPart, SchemaEncoder};
use crate::producer::pace::Pace;
use crate::producer::{ProduceError, Producer, ProducerRecord};
use crate::{LocalFuture, Warn};

const HASHED_TOMBSTONE: &str = "a tombstone deletes its key only in one partition, which is chosen as by the Java client; if \
     another client such as librdkafka wrote the key, pass --partition or --same-partitions";

/// Why the input was not sent completely.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// The input cannot be read, or a line is invalid.
    #[error("{0}")]
    Input(String),
    #[error(transparent)]
    Produce(#[from] ProduceError),
}

/// The options that a [`LineSender`] applies to each record.
#[derive(Debug)]
pub struct SendOptions<'a> {
    /// The partition of all records, or `None` to choose it for each record.
    pub partition: Option<i32>,
    /// The header with the delivery time, for a schedule topic.
    pub time: Option<Header<'a>>,
    /// The limit on the rate.
    pub pace: Option<Pace>,
    /// Receives a warning about the first tombstone that may not reach the partition of its key.
    pub warn_of_tombstone: Option<Warn>,
}

/// Sends the blocks of one [`input::Input`] to a topic.
#[derive(Debug)]
pub struct LineSender<'a> {
    parser: &'a LineParser,
    schemas: SchemaEncoder,
    options: SendOptions<'a>,
}

impl<'a> LineSender<'a> {
    /// Creates a sender that looks up the schemas of `topic` in `registry`, if `parser` needs them.
    pub fn new(
        parser: &'a LineParser,
        registry: Box<dyn Source>,
        topic: &str,
        options: SendOptions<'a>,
    ) -> Self {
        Self { parser, schemas: SchemaEncoder::new(registry, topic), options }
    }

    /// Checks that the first line of the first block is a valid record, without sending it.
    ///
    /// # Errors
    /// The line cannot be parsed, or does not match its schema.
    pub fn check_first(&mut self, block: &InputBlock) -> Result<(), LineError> {
        let is_record = |(_, text): &(u64, &[u8])| block.is_whole || !self.parser.skips(text);
        let Some((line, text)) = block.records().find(is_record) else { return Ok(()) };
        let encoded = self.parser.record(text).and_then(|mut parsed| {
            let key = parsed.key.take();
            let value = parsed.value.take();
            self.schemas.write(RecordPart::Key, key, &parsed.headers())?;
            self.schemas.write(RecordPart::Value, value, &parsed.headers())
        });
        encoded.map(drop).map_err(|reason| block.invalid(line, &reason))
    }

    /// Queues the records of a block in `producer`.
    ///
    /// # Errors
    /// A line is invalid, or the producer has failed. The earlier records remain queued.
    pub fn send<'b>(
        &'b mut self,
        block: &'b InputBlock,
        producer: &'b mut Producer,
    ) -> LocalFuture<'b, Result<(), LineError>> {
        Box::pin(self.send_records(block, producer))
    }

    async fn send_records(
        &mut self,
        block: &InputBlock,
        producer: &mut Producer,
    ) -> Result<(), LineError> {
        let Self { parser, schemas, options } = self;
        let mut now = Clock::new().wall_ms();
        for (line, text) in block.records() {
            if !block.is_whole && parser.skips(text) {
                continue;
            }
            let invalid = |reason: String| block.invalid(line, &reason);
            let mut parsed = parser.record(text).map_err(invalid)?;
            let key = parsed.key.take();
            let value = parsed.value.take();
            let mut headers = parsed.headers();
            let key = schemas.write(RecordPart::Key, key, &headers).map_err(invalid)?;
            let value = schemas.write(RecordPart::Value, value, &headers).map_err(invalid)?;
            // The reader could only estimate the size of a record that is given as JSON.
            if let Some(limit) = block.limit
                && [&key, &value].into_iter().flatten().any(|field| field.len() > limit.bytes)
            {
                return Err(invalid(limit.refusal()));
            }
            if let Some(pace) = &mut options.pace {
                pace.wait().await;
                now = Clock::new().wall_ms();
            }
            if let Some(time) = options.time {
                // A record that is copied from a schedule topic has its earlier time.
                let names = [DELAY_MS, SCHEDULE_AT].map(str::as_bytes);
                headers.retain(|header| !names.contains(&header.key));
                headers.push(time);
            }
            let record = ProducerRecord {
                partition: options.partition.or(parsed.partition),
                timestamp_ms: parsed.timestamp_ms.unwrap_or(now),
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &headers,
            };
            let is_hashed = record.key.is_some() && record.partition.is_none();
            if let Some(warn) = options.warn_of_tombstone.take_if(|_| is_hashed && value.is_none())
            {
                warn(HASHED_TOMBSTONE);
            }
            producer.send(&record).await.map_err(|error| block.unsent(line, error))?;
        }
        Ok(())
    }
}
