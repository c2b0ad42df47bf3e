//! Filters and formats consumed records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use broker_admin::consumer::{ConsumerRecord, Fetched};
use broker_admin::filter::{RecordFilter, contains};
use broker_admin::formats::{CoordinatorTopic, DataFormat, RecordFormats};
use broker_admin::records;
use broker_admin::records::FieldView;
use broker_client::cluster::Cluster;
use broker_schedule::format::{PROGRESS_KEY, Progress};
use broker_schema::source::Source;
use broker_schema::{COMMAND_VALUE_BYTES_MAX, Codec, Decoded, SchemaRef, wire};
use regex::bytes::Regex;
use storage::TopicPartition;

use super::delivery::StdoutWriter;
use super::format::{ByteEncoding, RecordFormat};
use super::kafka_format::KafkaFormat;
use super::stop::IdleTimer;
use super::{ConsumeArgs, Output};
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::schema;
use crate::cli::zone::ZoneArgs;

/// Unless decoding is requested, lookups stop after this many failures. Binary data would otherwise cost one per record.
const FAILED_LOOKUPS_MAX: usize = 10;

/// The output is flushed once it exceeds this size.
const BUFFER_BYTES: usize = 64 << 10;

/// The output is also flushed after this many records, because even an empty record takes memory until then.
const BUFFER_RECORDS: u64 = 64 << 10;

pub(in crate::cli) struct Printer {
    format: RecordFormat,
    bytes: ByteEncoding,
    zone: ZoneArgs,
    grep: Option<Regex>,
    filter: RecordFilter,
    formats: RecordFormats,
    /// Whether a key, or a value, did not have its format. Only the first one is reported.
    has_format_error: [bool; 2],
    registry: Option<Registry>,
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

struct Registry {
    source: Box<dyn Source>,
    codec: Codec,
    /// False if decoding is only the default, in which case binary data may merely resemble a schema ID.
    is_requested: bool,
    /// The number of lookups after which the key, or the value, could not be decoded.
    failed_lookups: [usize; 2],
    has_warned: bool,
}

impl Registry {
    fn applies(&self) -> bool {
        self.is_requested || !self.source.is_disabled()
    }

    /// Decodes a key (`part` 0) or a value (`part` 1).
    fn decode(&mut self, part: usize, data: &[u8]) -> Option<(String, SchemaRef)> {
        let (id, _) = wire::find(None, data)?;
        let is_limited = !self.is_requested && !self.codec.is_cached(&*self.source, id);
        if is_limited && self.failed_lookups[part] == FAILED_LOOKUPS_MAX {
            return None;
        }
        match self.codec.decode(&*self.source, data) {
            Decoded::Json(json, schema) => Some((json, schema)),
            Decoded::Plain | Decoded::Unreadable { is_first: false, .. } => None,
            Decoded::Unreadable { reason, is_first: true } => {
                self.failed_lookups[part] += usize::from(is_limited);
                if self.is_requested || (self.applies() && !self.has_warned) {
                    print_stderr(&format!(
                        "{reason}; records that cannot be decoded are printed unchanged"
                    ));
                } else if is_limited && self.failed_lookups[part] == FAILED_LOOKUPS_MAX {
                    print_stderr(&format!(
                        "stopped looking up the schemas of {} after {FAILED_LOOKUPS_MAX} failures; pass \
                         --schema to look up all of them, or --raw for binary data",
                        ["keys", "values"][part]
                    ));
                }
                self.has_warned = true;
                None
            }
        }
    }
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
            filter: RecordFilter::default(),
            formats: RecordFormats::default(),
            has_format_error: [false; 2],
            registry: None,
            decodes_internal_topics: false,
            hides_progress_records: false,
            left: count,
            before_ms: None,
            first_excluded: BTreeMap::new(),
            printed: 0,
            idle_timer,
        }
    }

    pub(super) fn new(args: &ConsumeArgs) -> Result<Self, Failure> {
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
            filter: args.filter.to_filter(),
            formats: RecordFormats {
                key: args.key_format,
                value: args.value_format,
                header: args.header_format,
                coordinator: None,
            },
            has_format_error: [false; 2],
            registry: None,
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
        self.formats.coordinator =
            CoordinatorTopic::from_name(topic).filter(|_| self.decodes_internal_topics);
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
                self.first_excluded.entry(partition.clone()).or_insert(record.offset);
            }
            if self.hides_progress_records && is_progress_record(&record) {
                continue;
            }
            let [(key, key_schema), (value, value_schema)] = self.decode(&record);
            let shown =
                (field_view(record.key, key.as_ref()), field_view(record.value, value.as_ref()));
            if !self.passes_filters(&record, shown) {
                continue;
            }
            if self.is_full() {
                delivery.skip(self.commit_position(&partition, record.offset));
                return Ok(());
            }
            self.left = self.left.map(|left| left - 1);
            self.printed += 1;
            if let Some(idle_timer) = &self.idle_timer {
                idle_timer.pause();
            }
            let position = self.commit_position(&partition, record.offset + 1);
            let schemas = (key_schema, value_schema);
            delivery.print(position, |out| self.write(out, topic, &record, shown, schemas));
            if delivery.waiting() > BUFFER_BYTES || self.printed.is_multiple_of(BUFFER_RECORDS) {
                delivery.write().await?;
            }
        }
        delivery.skip(self.commit_position(&partition, fetched.next_offset));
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
        (key, value): (FieldView<'_>, FieldView<'_>),
        schemas: (Option<SchemaRef>, Option<SchemaRef>),
    ) {
        // JSON and hex output keep the exact bytes, so that `produce --from-json` does not write converted data.
        let is_exact =
            matches!(self.format, RecordFormat::Json) || matches!(self.bytes, ByteEncoding::Hex);
        let is_raw = |format: DataFormat| {
            is_exact && !matches!(format, DataFormat::Auto | DataFormat::Schema)
        };
        let key = if is_raw(self.formats.key) { FieldView::Raw(record.key) } else { key };
        let value = if is_raw(self.formats.value) { FieldView::Raw(record.value) } else { value };
        let header_format = if is_exact { DataFormat::Auto } else { self.formats.header };
        let (RecordFormat::Json, Some(_)) = (&self.format, &self.registry) else {
            let options = (self.bytes, header_format, &self.zone);
            return self.format.write(out, topic, record, (key, value), options);
        };
        records::write_with_schemas(out, topic, record, (key, value), schemas);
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

    /// Selects the registry that decodes records. By default, JSON and hex output keep the exact bytes.
    pub(super) fn select_registry(&mut self, args: &ConsumeArgs, cluster: &Cluster) {
        let is_requested = args.schema
            || args.registry.is_some()
            || [args.key_format, args.value_format].contains(&DataFormat::Schema);
        let is_default = args.output == Output::Text && !args.raw && !self.decodes_internal_topics;
        self.registry = (is_requested || is_default).then(|| Registry {
            source: schema::source(cluster, args.registry.as_deref()),
            codec: Codec::new(COMMAND_VALUE_BYTES_MAX),
            is_requested,
            failed_lookups: [0; 2],
            has_warned: false,
        });
    }

    /// Returns the text of the key and the value, if their format or a schema converts them, and that schema.
    fn decode(&mut self, record: &ConsumerRecord<'_>) -> [(Option<String>, Option<SchemaRef>); 2] {
        let mut registry = self.registry.as_mut().filter(|registry| registry.applies());
        let [key, value] =
            if registry.is_some() { records::schema_encoded(record) } else { [None, None] };
        let [key_text, value_text] = self.formats.apply(record);
        [(0_usize, key_text, key), (1, value_text, value)].map(|(part, text, encoded)| match text {
            Some(Ok(text)) => (Some(text), None),
            Some(Err(error)) => {
                if !std::mem::replace(&mut self.has_format_error[part], true) {
                    let (name, offset) = (["key", "value"][part], record.offset);
                    print_stderr(&format!(
                        "the {name} at offset {offset} is left unchanged: {error}"
                    ));
                }
                (None, None)
            }
            None => encoded.and_then(|data| registry.as_mut()?.decode(part, &data)).unzip(),
        })
    }

    fn passes_filters(
        &self,
        record: &ConsumerRecord<'_>,
        (key, value): (FieldView<'_>, FieldView<'_>),
    ) -> bool {
        let matches = |regex: &Regex| {
            [key, value].into_iter().any(|field| match field {
                FieldView::Raw(field) => field.is_some_and(|bytes| contains(bytes, regex)),
                FieldView::Json(json) => contains(json.as_bytes(), regex),
            })
        };
        self.before_ms.is_none_or(|before| record.timestamp_ms < before)
            && self.grep.as_ref().is_none_or(matches)
            && self.filter.matches(record, (key, value), self.formats.header)
    }
}

/// The value is checked too, because only schedule topics reserve the key.
fn is_progress_record(record: &ConsumerRecord<'_>) -> bool {
    record.key == Some(PROGRESS_KEY)
        && record.value.is_some_and(|value| Progress::decode(value).is_ok())
}

fn field_view<'a>(field: Option<&'a [u8]>, read: Option<&'a String>) -> FieldView<'a> {
    match read {
        Some(json) => FieldView::Json(json),
        None => FieldView::Raw(field),
    }
}
