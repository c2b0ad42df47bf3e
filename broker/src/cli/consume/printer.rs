//! Filters and formats consumed records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use broker_client::admin::records;
use broker_client::admin::records::Shown;
use broker_client::consumer::{ConsumerRecord, Fetched};
use broker_client::registry::{COMMAND_VALUE_BYTES_MAX, Decoded, Registry, SchemaRef};
use regex::bytes::Regex;

use super::delivery::Delivery;
use super::end::Silence;
use super::form::{Bytes, Form};
use super::kafka_form::KafkaForm;
use super::{ConsumeArgs, Output};
use crate::cli::failure::Failure;
use crate::cli::output::complain;
use crate::cli::zone::ZoneArgs;

/// The output is flushed once it exceeds this size.
const BUFFER_BYTES: usize = 64 << 10;

/// The output is also flushed after this many records, because even an empty record takes memory until then.
const BUFFER_RECORDS: u64 = 64 << 10;

pub(in crate::cli) struct Printer {
    topic: String,
    form: Form,
    bytes: Bytes,
    zone: ZoneArgs,
    grep: Option<Regex>,
    registry: Option<Registry>,
    /// The number of records left to print, or `None` if there is no limit.
    left: Option<u64>,
    /// Records at or after this time are not printed.
    pub(super) before_ms: Option<i64>,
    /// The first such record in each partition. The committed offset never passes it, even if later ones are printed.
    left_out: BTreeMap<i32, i64>,
    printed: u64,
    /// Paused for each printed record.
    pub(super) silence: Option<Silence>,
}

impl Printer {
    /// Creates a printer that prints at most `count` records like `kafka-console-consumer`.
    pub(in crate::cli) fn as_kafka(
        topic: &str,
        form: KafkaForm,
        count: Option<u64>,
        silence: Option<Silence>,
    ) -> Self {
        Self {
            topic: topic.to_owned(),
            form: Form::Kafka(form),
            bytes: Bytes::AsTheyAre,
            zone: ZoneArgs::default(),
            grep: None,
            registry: None,
            left: count,
            before_ms: None,
            left_out: BTreeMap::new(),
            printed: 0,
            silence,
        }
    }

    pub(super) fn new(args: &ConsumeArgs) -> Result<Self, Failure> {
        let form = match (&args.format, args.output) {
            (Some(_), Output::Json) => {
                return Err(Failure::usage("--format cannot be combined with -o json"));
            }
            (Some(form), _) => form.clone(),
            (None, Output::Json) => Form::Json,
            (None, Output::Text | Output::Hex) => Form::lines(),
        };
        let bytes = match args.output {
            Output::Hex => Bytes::Hex,
            _ if io::stdout().is_terminal() => Bytes::Harmless,
            _ => Bytes::AsTheyAre,
        };
        Ok(Self {
            topic: args.topic.clone(),
            form,
            bytes,
            zone: args.zone.clone(),
            grep: args.grep.clone(),
            registry: args
                .registry
                .as_deref()
                .map(|url| Registry::new(url, COMMAND_VALUE_BYTES_MAX)),
            left: args.count,
            before_ms: None,
            left_out: BTreeMap::new(),
            printed: 0,
            silence: None,
        })
    }

    /// Prints the fetched records that pass the filters.
    pub(super) async fn print(
        &mut self,
        fetched: &Fetched,
        delivery: &Delivery,
    ) -> Result<(), Failure> {
        let partition = fetched.partition;
        if fetched.deleted > 0 {
            let deleted = fetched.deleted;
            complain(&format!(
                "partition {partition}: {deleted} offsets were deleted before they were read"
            ));
        }
        let unreadable = |error| Failure::new(format!("partition {partition}: {error}"));
        let mut records = fetched.records();
        while let Some(record) = records.next_record().map_err(unreadable)? {
            if self.before_ms.is_some_and(|before| record.timestamp_ms >= before) {
                self.left_out.entry(partition).or_insert(record.offset);
            }
            let (key, key_schema) = self.read(record.key).unzip();
            let (value, value_schema) = self.read(record.value).unzip();
            let shown = (shown(record.key, key.as_ref()), shown(record.value, value.as_ref()));
            if !self.wants(&record, shown) {
                continue;
            }
            if self.is_full() {
                delivery.pass(self.place(partition, record.offset));
                return Ok(());
            }
            self.left = self.left.map(|left| left - 1);
            self.printed += 1;
            if let Some(silence) = &self.silence {
                silence.is_broken();
            }
            let place = self.place(partition, record.offset + 1);
            delivery
                .print(place, |out| self.write(out, &record, shown, (key_schema, value_schema)));
            if delivery.waiting() > BUFFER_BYTES || self.printed.is_multiple_of(BUFFER_RECORDS) {
                delivery.write().await?;
            }
        }
        delivery.pass(self.place(partition, fetched.next_offset));
        Ok(())
    }

    /// Returns the position to commit once all records before `offset` are consumed.
    fn place(&self, partition: i32, offset: i64) -> (i32, i64) {
        let left_out = self.left_out.get(&partition);
        (partition, left_out.map_or(offset, |left_out| offset.min(*left_out)))
    }

    fn write(
        &self,
        out: &mut Vec<u8>,
        record: &ConsumerRecord<'_>,
        (key, value): (Shown<'_>, Shown<'_>),
        schemas: (Option<SchemaRef>, Option<SchemaRef>),
    ) {
        let (Form::Json, Some(_)) = (&self.form, &self.registry) else {
            let how = (self.bytes, &self.zone);
            return self.form.write(out, &self.topic, record, (key, value), how);
        };
        records::write_with_schemas(out, &self.topic, record, (key, value), schemas);
        out.push(b'\n');
    }

    /// Discards the records that have not been written yet.
    pub(super) fn pause(&mut self, delivery: &Delivery) {
        let withdrawn = delivery.withdraw();
        // Other members may advance this partition before it is assigned here again.
        self.left_out.clear();
        self.printed -= withdrawn;
        self.left = self.left.map(|left| left + withdrawn);
    }

    /// Returns whether the record limit has been reached.
    pub(super) fn is_full(&self) -> bool {
        self.left == Some(0)
    }

    /// Enables timestamps in the Kafka format, with the given label.
    pub(in crate::cli) fn name_times(&mut self, word: &'static str) {
        if let Form::Kafka(form) = &mut self.form {
            form.timestamp = Some(word);
        }
    }

    /// Returns the number of records printed.
    pub(in crate::cli) fn printed(&self) -> u64 {
        self.printed
    }

    /// Decodes a key or value with its schema, if it has one.
    fn read(&mut self, field: Option<&[u8]>) -> Option<(String, SchemaRef)> {
        match self.registry.as_mut()?.decode(field?) {
            Decoded::Json(json, schema) => Some((json, schema)),
            Decoded::Plain | Decoded::Unreadable { is_first: false, .. } => None,
            Decoded::Unreadable { reason, is_first: true } => {
                complain(&format!(
                    "{reason}; records that cannot be decoded are printed unchanged"
                ));
                None
            }
        }
    }

    fn wants(&self, record: &ConsumerRecord<'_>, (key, value): (Shown<'_>, Shown<'_>)) -> bool {
        let matches = |regex: &Regex| {
            [key, value].into_iter().any(|field| match field {
                Shown::AsItIs(field) => field.is_some_and(|bytes| regex.is_match(bytes)),
                Shown::Json(json) => regex.is_match(json.as_bytes()),
            })
        };
        self.before_ms.is_none_or(|before| record.timestamp_ms < before)
            && self.grep.as_ref().is_none_or(matches)
    }
}

fn shown<'a>(field: Option<&'a [u8]>, read: Option<&'a String>) -> Shown<'a> {
    match read {
        Some(json) => Shown::Json(json),
        None => Shown::AsItIs(field),
    }
}
