//! Filters and formats consumed records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use broker_client::admin::records;
use broker_client::admin::records::FieldView;
use broker_client::consumer::{ConsumerRecord, Fetched};
use broker_client::registry::{COMMAND_VALUE_BYTES_MAX, Decoded, Registry, SchemaRef};
use regex::bytes::Regex;

use super::delivery::StdoutWriter;
use super::format::{ByteEncoding, RecordFormat};
use super::kafka_format::KafkaFormat;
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
    topic: String,
    format: RecordFormat,
    bytes: ByteEncoding,
    zone: ZoneArgs,
    grep: Option<Regex>,
    registry: Option<Registry>,
    /// The number of records left to print, or `None` if there is no limit.
    left: Option<u64>,
    /// Records at or after this time are not printed.
    pub(super) before_ms: Option<i64>,
    /// The first such record in each partition. The committed offset never passes it, even if later ones are printed.
    first_excluded: BTreeMap<i32, i64>,
    printed: u64,
    /// Paused for each printed record.
    pub(super) idle_timer: Option<IdleTimer>,
}

impl Printer {
    /// Creates a printer that prints at most `count` records like `kafka-console-consumer`.
    pub(in crate::cli) fn as_kafka(
        topic: &str,
        format: KafkaFormat,
        count: Option<u64>,
        idle_timer: Option<IdleTimer>,
    ) -> Self {
        Self {
            topic: topic.to_owned(),
            format: RecordFormat::Kafka(format),
            bytes: ByteEncoding::Raw,
            zone: ZoneArgs::default(),
            grep: None,
            registry: None,
            left: count,
            before_ms: None,
            first_excluded: BTreeMap::new(),
            printed: 0,
            idle_timer,
        }
    }

    pub(super) fn new(args: &ConsumeArgs) -> Result<Self, Failure> {
        let format = match (&args.format, args.output) {
            (Some(_), Output::Json) => {
                return Err(Failure::usage("--format cannot be combined with -o json"));
            }
            (Some(format), _) => format.clone(),
            (None, Output::Json) => RecordFormat::Json,
            (None, Output::Text | Output::Hex) => RecordFormat::lines(),
        };
        let bytes = match args.output {
            Output::Hex => ByteEncoding::Hex,
            _ if io::stdout().is_terminal() => ByteEncoding::Escaped,
            _ => ByteEncoding::Raw,
        };
        Ok(Self {
            topic: args.topic.clone(),
            format,
            bytes,
            zone: args.zone.clone(),
            grep: args.grep.clone(),
            registry: args
                .registry
                .as_deref()
                .map(|url| Registry::new(url, COMMAND_VALUE_BYTES_MAX)),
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
        fetched: &Fetched,
        delivery: &StdoutWriter,
    ) -> Result<(), Failure> {
        let partition = fetched.partition;
        if fetched.deleted > 0 {
            let deleted = fetched.deleted;
            print_stderr(&format!(
                "partition {partition}: {deleted} offsets were deleted before they were read"
            ));
        }
        let unreadable = |error| Failure::new(format!("partition {partition}: {error}"));
        let mut records = fetched.records();
        while let Some(record) = records.next_record().map_err(unreadable)? {
            if self.before_ms.is_some_and(|before| record.timestamp_ms >= before) {
                self.first_excluded.entry(partition).or_insert(record.offset);
            }
            let (key, key_schema) = self.decode(record.key).unzip();
            let (value, value_schema) = self.decode(record.value).unzip();
            let shown =
                (field_view(record.key, key.as_ref()), field_view(record.value, value.as_ref()));
            if !self.passes_filters(&record, shown) {
                continue;
            }
            if self.is_full() {
                delivery.skip(self.commit_position(partition, record.offset));
                return Ok(());
            }
            self.left = self.left.map(|left| left - 1);
            self.printed += 1;
            if let Some(idle_timer) = &self.idle_timer {
                idle_timer.pause();
            }
            let position = self.commit_position(partition, record.offset + 1);
            delivery
                .print(position, |out| self.write(out, &record, shown, (key_schema, value_schema)));
            if delivery.waiting() > BUFFER_BYTES || self.printed.is_multiple_of(BUFFER_RECORDS) {
                delivery.write().await?;
            }
        }
        delivery.skip(self.commit_position(partition, fetched.next_offset));
        Ok(())
    }

    /// Returns the position to commit once all records before `offset` are consumed.
    fn commit_position(&self, partition: i32, offset: i64) -> (i32, i64) {
        let excluded = self.first_excluded.get(&partition);
        (partition, excluded.map_or(offset, |excluded| offset.min(*excluded)))
    }

    fn write(
        &self,
        out: &mut Vec<u8>,
        record: &ConsumerRecord<'_>,
        (key, value): (FieldView<'_>, FieldView<'_>),
        schemas: (Option<SchemaRef>, Option<SchemaRef>),
    ) {
        let (RecordFormat::Json, Some(_)) = (&self.format, &self.registry) else {
            let options = (self.bytes, &self.zone);
            return self.format.write(out, &self.topic, record, (key, value), options);
        };
        records::write_with_schemas(out, &self.topic, record, (key, value), schemas);
        out.push(b'\n');
    }

    /// Discards the records that have not been written yet.
    pub(super) fn pause(&mut self, delivery: &StdoutWriter) {
        let withdrawn = delivery.discard_unwritten();
        // Other members may advance this partition before it is assigned here again.
        self.first_excluded.clear();
        self.printed -= withdrawn;
        self.left = self.left.map(|left| left + withdrawn);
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

    /// Decodes a key or value with its schema, if it has one.
    fn decode(&mut self, field: Option<&[u8]>) -> Option<(String, SchemaRef)> {
        match self.registry.as_mut()?.decode(field?) {
            Decoded::Json(json, schema) => Some((json, schema)),
            Decoded::Plain | Decoded::Unreadable { is_first: false, .. } => None,
            Decoded::Unreadable { reason, is_first: true } => {
                print_stderr(&format!(
                    "{reason}; records that cannot be decoded are printed unchanged"
                ));
                None
            }
        }
    }

    fn passes_filters(
        &self,
        record: &ConsumerRecord<'_>,
        (key, value): (FieldView<'_>, FieldView<'_>),
    ) -> bool {
        let matches = |regex: &Regex| {
            [key, value].into_iter().any(|field| match field {
                FieldView::Raw(field) => field.is_some_and(|bytes| regex.is_match(bytes)),
                FieldView::Json(json) => regex.is_match(json.as_bytes()),
            })
        };
        self.before_ms.is_none_or(|before| record.timestamp_ms < before)
            && self.grep.as_ref().is_none_or(matches)
    }
}

fn field_view<'a>(field: Option<&'a [u8]>, read: Option<&'a String>) -> FieldView<'a> {
    match read {
        Some(json) => FieldView::Json(json),
        None => FieldView::Raw(field),
    }
}
