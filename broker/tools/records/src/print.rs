//! Filters and formats consumed records, and writes them to stdout.

pub mod delivery;
pub mod escape;
pub mod format;
mod idle_timer;
pub mod kafka_format;
pub mod selector;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::consumer::{ConsumerRecord, Fetched};
use crate::formats::{CoordinatorTopic, DataFormat, DecodedPart};
use crate::json;
use crate::json::FieldView;
use broker_schedule::format::{PROGRESS_KEY, Progress};
use jiff::tz::TimeZone;
use protocol_codec::TopicPartition;

use self::delivery::StdoutWriter;
use self::format::{ByteEncoding, RecordFormat};
pub use self::idle_timer::IdleTimer;
use self::selector::Selector;
use crate::LocalFuture;

/// The output is flushed once it exceeds this size.
const BUFFER_BYTES: usize = 64 << 10;

/// The output is also flushed after this many records, because even an empty record takes memory until then.
const BUFFER_RECORDS: u64 = 64 << 10;

/// How a [`Printer`] prints records.
#[derive(Debug)]
pub struct PrintOptions {
    pub format: RecordFormat,
    pub bytes: ByteEncoding,
    pub zone: TimeZone,
    /// False if schemas decode records only for the filters.
    pub prints_decoded: bool,
    /// Whether the command runs until it is interrupted, so that warnings cannot wait for its end.
    pub is_following: bool,
    /// Whether the records of internal topics are printed as JSON.
    pub decodes_internal_topics: bool,
    /// Whether the records that the broker writes to a schedule topic are omitted.
    pub hides_progress_records: bool,
}

/// Why a [`Printer`] has stopped.
#[derive(Debug, thiserror::Error)]
pub enum PrintError {
    /// A batch or record cannot be read or formatted.
    #[error("{0}")]
    Records(String),
    /// Writing to the output has failed.
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Prints the records that a [`Selector`] selects.
#[derive(Debug)]
pub struct Printer {
    options: PrintOptions,
    /// Selects the records to print.
    pub selector: Selector,
    /// The number of records left to print, or `None` if there is no limit.
    left: Option<u64>,
    /// Records at or after this time are not printed.
    pub before_ms: Option<i64>,
    /// The first such record in each partition. The committed offset never passes it, even if later ones are printed.
    first_excluded: BTreeMap<TopicPartition, i64>,
    printed: u64,
    /// Paused for each printed record.
    pub idle_timer: Option<IdleTimer>,
}

impl Printer {
    /// Creates a printer that prints at most `count` records.
    pub fn new(options: PrintOptions, selector: Selector, count: Option<u64>) -> Self {
        Self {
            options,
            selector,
            left: count,
            before_ms: None,
            first_excluded: BTreeMap::new(),
            printed: 0,
            idle_timer: None,
        }
    }

    /// Prints the fetched records that pass the filters.
    ///
    /// # Errors
    /// A record cannot be read, or the output has been closed.
    pub fn print<'a>(
        &'a mut self,
        topic: &'a Arc<str>,
        fetched: &'a Fetched,
        delivery: &'a StdoutWriter,
    ) -> LocalFuture<'a, Result<(), PrintError>> {
        Box::pin(self.print_records(topic, fetched, delivery))
    }

    async fn print_records(
        &mut self,
        topic: &Arc<str>,
        fetched: &Fetched,
        delivery: &StdoutWriter,
    ) -> Result<(), PrintError> {
        let partition = TopicPartition::new(topic.clone(), fetched.partition);
        let coordinator =
            CoordinatorTopic::from_name(topic).filter(|_| self.options.decodes_internal_topics);
        self.selector.start_topic(topic, coordinator).map_err(PrintError::Records)?;
        if fetched.deleted > 0 {
            let deleted = fetched.deleted;
            (self.selector.warn)(&format!(
                "partition {partition}: {deleted} offsets were deleted before they were read"
            ));
        }
        let mut records = fetched.records();
        loop {
            let record = match records.next_record() {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(error) => {
                    let offset = records.batch().map(|batch| batch.base_offset);
                    let offset = offset.map(|offset| format!(", offset {offset}"));
                    let offset = offset.unwrap_or_default();
                    return Err(PrintError::Records(format!(
                        "partition {partition}{offset}: {error}"
                    )));
                }
            };
            if self.before_ms.is_some_and(|before| record.timestamp_ms >= before) {
                self.first_excluded.entry(partition.clone()).or_insert(record.offset);
                continue;
            }
            if self.options.hides_progress_records && is_progress_record(&record) {
                continue;
            }
            if self.is_full() {
                delivery.skip(self.commit_position(&partition, record.offset));
                return Ok(());
            }
            let Some(parts) = self.select(&record) else { continue };
            self.left = self.left.map(|left| left - 1);
            self.printed += 1;
            if let Some(idle_timer) = &self.idle_timer {
                idle_timer.pause();
            }
            let position = self.commit_position(&partition, record.offset + 1);
            let schema = parts[1].schema.as_ref().filter(|_| self.options.format.has_schema());
            let schema = schema.and_then(|schema| self.selector.describe(schema, topic));
            delivery.print(position, |out| {
                let start = out.len();
                self.write(out, topic, &record, &parts, schema.as_deref());
                self.escape_line(out, start);
            });
            if delivery.waiting() > BUFFER_BYTES || self.printed.is_multiple_of(BUFFER_RECORDS) {
                delivery.write().await?;
            }
        }
        delivery.skip(self.commit_position(&partition, fetched.next_offset));
        if self.options.is_following {
            self.selector.report_conditions();
        }
        Ok(())
    }

    /// Escapes the controls from `start` on, if the output is for a terminal. A pattern escapes only its fields.
    fn escape_line(&self, out: &mut Vec<u8>, start: usize) {
        if self.options.bytes == ByteEncoding::Escaped
            && !matches!(self.options.format, RecordFormat::Pattern(_))
        {
            let line = out.split_off(start);
            let line = String::from_utf8_lossy(&line);
            out.extend(node_common::terminal::escape_except(&line, &['\n', '\t'], false).bytes());
        }
    }

    /// Returns the position to commit once all records before `offset` are consumed.
    fn commit_position(&self, partition: &TopicPartition, offset: i64) -> (TopicPartition, i64) {
        let excluded = self.first_excluded.get(partition);
        (partition.clone(), excluded.map_or(offset, |excluded| offset.min(*excluded)))
    }

    fn write(
        &self,
        out: &mut Vec<u8>,
        topic: &str,
        record: &ConsumerRecord<'_>,
        [key, value]: &[DecodedPart; 2],
        schema: Option<&str>,
    ) {
        // JSON and hex output keep the exact bytes, so that `produce --from-json` does not write converted data.
        let is_json = matches!(self.options.format, RecordFormat::Json);
        let is_exact = is_json || matches!(self.options.bytes, ByteEncoding::Hex);
        let is_raw = |format: DataFormat| {
            is_exact && !matches!(format, DataFormat::Auto | DataFormat::Schema)
        };
        let formats = self.selector.chosen;
        let shown = (
            if is_raw(formats.key) { FieldView::Raw(record.key) } else { key.view(record.key) },
            if is_raw(formats.value) {
                FieldView::Raw(record.value)
            } else {
                value.view(record.value)
            },
        );
        if is_json && self.options.prints_decoded {
            let schemas = (key.schema.clone(), value.schema.clone());
            json::write_with_schemas(out, topic, record, shown, schemas);
            return out.push(b'\n');
        }
        let header_format = if is_exact { DataFormat::Auto } else { formats.header };
        let options = (self.options.bytes, header_format, &self.options.zone);
        self.options.format.write(out, (topic, schema), record, shown, options);
    }

    /// Discards the records that have not been written yet.
    pub fn pause(&mut self, delivery: &StdoutWriter) {
        let withdrawn = delivery.discard_unwritten();
        // Other members may advance this partition before it is assigned here again.
        self.first_excluded.clear();
        self.printed -= withdrawn;
        self.left = self.left.map(|left| left + withdrawn);
    }

    /// Returns the number of records left to print, or `None` if there is no limit.
    pub fn left(&self) -> Option<u64> {
        self.left
    }

    /// Returns whether the record limit has been reached.
    pub fn is_full(&self) -> bool {
        self.left == Some(0)
    }

    /// Enables timestamps in the Kafka format, with the given label.
    pub fn set_timestamp_label(&mut self, word: &'static str) {
        if let RecordFormat::Kafka(format) = &mut self.options.format {
            format.timestamp = Some(word);
        }
    }

    /// Returns the number of records printed.
    pub fn printed(&self) -> u64 {
        self.printed
    }

    /// Returns whether the output or the filters need records that are decoded with their schemas. `is_raw` is whether
    /// the user has turned decoding off.
    pub fn needs_registry(&self, is_raw: bool) -> bool {
        self.options.prints_decoded
            || self.selector.has_filter() && !is_raw && !self.options.decodes_internal_topics
    }

    /// Reports the remaining warnings.
    ///
    /// # Errors
    /// A filter compares different types, and no record was printed.
    pub fn finish(&mut self) -> Result<(), PrintError> {
        self.selector.finish(self.printed == 0).map_err(PrintError::Records)
    }

    /// Returns the key and the value to print, or `None` if a filter rejects the record.
    fn select(&mut self, record: &ConsumerRecord<'_>) -> Option<[DecodedPart; 2]> {
        let mut parts = self.selector.select(record)?;
        for part in
            parts.iter_mut().filter(|it| it.schema.is_some() && !self.options.prints_decoded)
        {
            part.text = None;
        }
        Some(parts)
    }
}

/// The value is checked too, because only schedule topics reserve the key.
fn is_progress_record(record: &ConsumerRecord<'_>) -> bool {
    record.key == Some(PROGRESS_KEY)
        && record.value.is_some_and(|value| Progress::decode(value).is_ok())
}
