//! Filters and formats consumed records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use broker_admin::consumer::{ConsumerRecord, Fetched};
use broker_admin::filter::contains;
use broker_admin::formats::{CoordinatorTopic, DataFormat, DecodedPart};
use broker_admin::records;
use broker_admin::records::FieldView;
use broker_client::cluster::Cluster;
use broker_schedule::format::{PROGRESS_KEY, Progress};
use regex::bytes::Regex;
use storage::TopicPartition;

use super::delivery::StdoutWriter;
use super::fetch_loop::Until;
use super::format::{ByteEncoding, RecordFormat};
use super::kafka_format::KafkaFormat;
use super::selector::Selector;
use super::stop::IdleTimer;
use super::{ConsumeArgs, Output};
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::zone::ZoneArgs;

/// The output is flushed once it exceeds this size.
const BUFFER_BYTES: usize = 64 << 10;

/// The output is also flushed after this many records, because even an empty record takes memory until then.
const BUFFER_RECORDS: u64 = 64 << 10;

pub(in crate::cli) struct Printer {
    format: RecordFormat,
    bytes: ByteEncoding,
    zone: ZoneArgs,
    grep: Option<Regex>,
    selector: Selector,
    /// False if schemas decode records only for the filters.
    prints_decoded: bool,
    /// Whether the command runs until it is interrupted, so that warnings cannot wait for its end.
    is_following: bool,
    /// Whether the records of internal topics are printed as JSON.
    decodes_internal_topics: bool,
    /// Whether the records that the broker writes to a schedule topic are omitted.
    hides_progress_records: bool,
    /// The number of records left to print, or `None` if there is no limit.
    left: Option<u64>,
    /// Records at or after this time are not printed.
    pub(super) before_ms: Option<i64>,
    /// The first such record in each partition. The committed offset never passes it, even if later ones are printed.
    first_excluded: BTreeMap<TopicPartition, i64>,
    printed: u64,
    /// Paused for each printed record.
    pub(super) idle_timer: Option<IdleTimer>,
}

impl Printer {
    /// Creates a printer that prints at most `count` records like `kafka-console-consumer`.
    pub(in crate::cli) fn as_kafka(
        format: KafkaFormat,
        count: Option<u64>,
        idle_timer: Option<IdleTimer>,
    ) -> Self {
        Self {
            format: RecordFormat::Kafka(format),
            bytes: ByteEncoding::Raw,
            zone: ZoneArgs::default(),
            grep: None,
            selector: Selector::default(),
            prints_decoded: false,
            is_following: false,
            decodes_internal_topics: false,
            hides_progress_records: false,
            left: count,
            before_ms: None,
            first_excluded: BTreeMap::new(),
            printed: 0,
            idle_timer,
        }
    }

    pub(super) fn new(args: &ConsumeArgs, until: Until) -> Result<Self, Failure> {
        let decodes_internal_topics = !args.raw
            && args.output != Output::Hex
            && args.topics.iter().any(|topic| CoordinatorTopic::from_name(topic).is_some());
        let format = match (&args.format, args.output) {
            (Some(_), Output::Json) => {
                return Err(Failure::usage("--format cannot be combined with -o json"));
            }
            (Some(format), _) => format.clone(),
            (None, Output::Json) => RecordFormat::Json,
            // The key of a coordinator record names the group or transaction that the value describes.
            (None, Output::Text) if decodes_internal_topics => RecordFormat::keyed_lines(),
            (None, Output::Text | Output::Hex) => RecordFormat::lines(),
        };
        let bytes = match args.output {
            Output::Hex => ByteEncoding::Hex,
            _ if io::stdout().is_terminal() => ByteEncoding::Escaped,
            _ => ByteEncoding::Raw,
        };
        Ok(Self {
            format,
            bytes,
            zone: args.zone.clone(),
            grep: args.grep.clone(),
            selector: Selector::new(&args.filter, &args.decode, &args.zone),
            // By default, JSON and hex output keep the exact bytes.
            prints_decoded: args.decode.requests_schemas()
                || (args.output == Output::Text && !args.raw && !decodes_internal_topics),
            is_following: until.is_following(),
            decodes_internal_topics,
            hides_progress_records: !args.raw,
            left: args.count,
            before_ms: None,
            first_excluded: BTreeMap::new(),
            printed: 0,
            idle_timer: None,
        })
    }

    /// Prints the fetched records that pass the filters.
    pub(super) async fn print(
        &mut self,
        topic: &Arc<str>,
        fetched: &Fetched,
        delivery: &StdoutWriter,
    ) -> Result<(), Failure> {
        let partition = TopicPartition::new(topic.clone(), fetched.partition);
        let coordinator =
            CoordinatorTopic::from_name(topic).filter(|_| self.decodes_internal_topics);
        self.selector.start_topic(topic, coordinator)?;
        if fetched.deleted > 0 {
            let deleted = fetched.deleted;
            print_stderr(&format!(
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
                    return Err(Failure::new(format!("partition {partition}{offset}: {error}")));
                }
            };
            if self.before_ms.is_some_and(|before| record.timestamp_ms >= before) {
                self.first_excluded.entry(partition.clone()).or_insert(record.offset);
                continue;
            }
            if self.hides_progress_records && is_progress_record(&record) {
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
            let schema = parts[1].schema.as_ref().filter(|_| self.format.has_schema());
            let schema = schema.and_then(|schema| self.selector.describe(schema, topic));
            delivery.print(position, |out| {
                self.write(out, topic, &record, &parts, schema.as_deref());
            });
            if delivery.waiting() > BUFFER_BYTES || self.printed.is_multiple_of(BUFFER_RECORDS) {
                delivery.write().await?;
            }
        }
        delivery.skip(self.commit_position(&partition, fetched.next_offset));
        if self.is_following {
            self.selector.report_conditions();
        }
        Ok(())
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
        let is_json = matches!(self.format, RecordFormat::Json);
        let is_exact = is_json || matches!(self.bytes, ByteEncoding::Hex);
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
        if is_json && self.prints_decoded {
            let schemas = (key.schema.clone(), value.schema.clone());
            records::write_with_schemas(out, topic, record, shown, schemas);
            return out.push(b'\n');
        }
        let header_format = if is_exact { DataFormat::Auto } else { formats.header };
        let options = (self.bytes, header_format, &self.zone);
        self.format.write(out, (topic, schema), record, shown, options);
    }

    /// Discards the records that have not been written yet.
    pub(super) fn pause(&mut self, delivery: &StdoutWriter) {
        let withdrawn = delivery.discard_unwritten();
        // Other members may advance this partition before it is assigned here again.
        self.first_excluded.clear();
        self.printed -= withdrawn;
        self.left = self.left.map(|left| left + withdrawn);
    }

    /// Returns the number of records left to print, or `None` if there is no limit.
    pub(super) fn left(&self) -> Option<u64> {
        self.left
    }

    /// Returns whether the record limit has been reached.
    pub(super) fn is_full(&self) -> bool {
        self.left == Some(0)
    }

    /// Enables timestamps in the Kafka format, with the given label.
    pub(in crate::cli) fn set_timestamp_label(&mut self, word: &'static str) {
        if let RecordFormat::Kafka(format) = &mut self.format {
            format.timestamp = Some(word);
        }
    }

    /// Returns the number of records printed.
    pub(in crate::cli) fn printed(&self) -> u64 {
        self.printed
    }

    /// Selects the registry that decodes records for the output or the filters.
    pub(super) fn select_registry(&mut self, args: &ConsumeArgs, cluster: &Cluster) {
        let filters_decoded =
            self.selector.has_filter() && !args.raw && !self.decodes_internal_topics;
        if self.prints_decoded || filters_decoded {
            self.selector.use_registry(&args.decode, cluster);
        }
    }

    /// Prints the remaining warnings. Fails if a filter compares different types and no record was printed.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.selector.finish(self.printed == 0)
    }

    /// Returns the key and the value to print, or `None` if a filter rejects the record.
    fn select(&mut self, record: &ConsumerRecord<'_>) -> Option<[DecodedPart; 2]> {
        let mut parts = self.selector.select(record)?;
        let mut is_found = self.grep.is_none();
        for (part, raw) in parts.iter_mut().zip([record.key, record.value]) {
            let text = part.text.as_ref().map(String::as_bytes).or(raw);
            is_found |= text.zip(self.grep.as_ref()).is_some_and(|(text, it)| contains(text, it));
            if part.schema.is_some() && !self.prints_decoded {
                part.text = None;
            }
        }
        is_found.then_some(parts)
    }
}

/// The value is checked too, because only schedule topics reserve the key.
fn is_progress_record(record: &ConsumerRecord<'_>) -> bool {
    record.key == Some(PROGRESS_KEY)
        && record.value.is_some_and(|value| Progress::decode(value).is_ok())
}
