//! Decodes records and applies the filters. It warns of problems that may make the selection incomplete.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crate::consumer::ConsumerRecord;
use crate::filter::{Evidence, RecordFilter};
use crate::formats::{CoordinatorTopic, DecodedPart, RecordFormats, has_subjects};
use broker_schema::source::Source;
use broker_schema::{COMMAND_VALUE_BYTES_MAX, Codec, Decoded, Registration, SchemaRef, wire};

use crate::Warn;

/// Unless decoding is requested, lookups stop after this many failures. Binary data would otherwise cost one per record.
const FAILED_LOOKUPS_MAX: usize = 10;

/// The number of descriptions of schemas that are cached.
const DESCRIPTIONS_MAX: usize = 10_000;

const PART_NAMES: [&str; 2] = ["key", "value"];

/// Decodes records and selects those that match a filter.
#[derive(Debug)]
pub struct Selector {
    filter: RecordFilter,
    /// The formats that the user has chosen.
    pub(super) chosen: RecordFormats,
    /// The topic that is being read, and its formats.
    current: Option<(Arc<str>, RecordFormats)>,
    /// The result of [`has_subjects`] for each topic.
    subjects: HashMap<Arc<str>, Option<[bool; 2]>>,
    registry: Option<Registry>,
    /// Whether a key, or a value, has failed to decode. Later failures are reported only for a new, requested schema.
    has_warned: [bool; 2],
    /// The number of records that failed to decode without a report.
    unreported: u64,
    /// The indexes of the conditions whose problem has been printed.
    reported: BTreeSet<usize>,
    pub(super) warn: Warn,
}

#[derive(Debug)]
struct Registry {
    source: Box<dyn Source>,
    codec: Codec,
    /// False if decoding is only the default, in which case binary data may merely resemble a schema ID.
    is_requested: bool,
    /// The number of lookups after which the key, or the value, could not be decoded.
    failed_lookups: [usize; 2],
    descriptions: HashMap<SchemaRef, String>,
}

impl Registry {
    fn applies(&self) -> bool {
        self.is_requested || !self.source.is_disabled()
    }

    /// Decodes a key (`part` 0) or a value (`part` 1). If `is_exhaustive`, no lookup is omitted.
    fn decode(&mut self, part: usize, data: &[u8], is_exhaustive: bool, warn: Warn) -> Decoded {
        let Some((id, _)) = wire::find(None, data).filter(|_| self.applies()) else {
            return Decoded::Plain;
        };
        let is_limited =
            !(self.is_requested || is_exhaustive || self.codec.is_cached(&*self.source, id));
        if is_limited && self.failed_lookups[part] == FAILED_LOOKUPS_MAX {
            return Decoded::Plain;
        }
        let decoded = self.codec.decode(&*self.source, data);
        if is_limited && matches!(decoded, Decoded::Unreadable { .. }) {
            self.failed_lookups[part] += 1;
            if self.failed_lookups[part] == FAILED_LOOKUPS_MAX {
                warn(&format!(
                    "stopped looking up the schemas of {}s after {FAILED_LOOKUPS_MAX} failures; pass \
                     --schema to look up all of them, or --raw for binary data",
                    PART_NAMES[part]
                ));
            }
        }
        if self.applies() { decoded } else { Decoded::Plain }
    }
}

impl Selector {
    /// Creates a selector that decodes keys, values and headers with the formats `chosen`.
    pub fn new(filter: RecordFilter, chosen: RecordFormats, warn: Warn) -> Self {
        Self {
            filter,
            chosen,
            current: None,
            subjects: HashMap::new(),
            registry: None,
            has_warned: [false; 2],
            unreported: 0,
            reported: BTreeSet::new(),
            warn,
        }
    }

    /// Returns whether any filter is set.
    pub fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    /// Enables decoding with the schemas of `source`. `is_requested` is false if that is only the default.
    pub fn use_registry(&mut self, source: Box<dyn Source>, is_requested: bool) {
        self.registry = Some(Registry {
            source,
            codec: Codec::new(COMMAND_VALUE_BYTES_MAX),
            is_requested,
            failed_lookups: [0; 2],
            descriptions: HashMap::new(),
        });
    }

    /// Sets the topic of the following records. `coordinator` decodes them if it is an internal topic.
    ///
    /// # Errors
    /// The lookup of the topic's subjects has failed.
    pub fn start_topic(
        &mut self,
        topic: &Arc<str>,
        coordinator: Option<CoordinatorTopic>,
    ) -> Result<(), String> {
        let mut formats = RecordFormats { coordinator, ..self.chosen };
        if self.filter.undecodable {
            if let Some(registry) = &self.registry
                && !self.subjects.contains_key(topic)
            {
                let found = has_subjects(&*registry.source, topic);
                let found = found.map_err(|error| error.to_string())?;
                self.subjects.insert(topic.clone(), found);
            }
            formats = formats.strict(self.subjects.get(topic).copied().flatten());
        }
        self.current = Some((topic.clone(), formats));
        Ok(())
    }

    /// Returns the decoded key and value, or `None` if the filters reject the record.
    pub fn select(&mut self, record: &ConsumerRecord<'_>) -> Option<[DecodedPart; 2]> {
        let (topic, formats) = self.current.as_ref()?;
        let undecodable = self.filter.undecodable;
        let mut is_new_schema = [false; 2];
        let parts = formats.decode(record, &mut |part, data| {
            let Some(registry) = &mut self.registry else { return Decoded::Plain };
            let decoded = registry.decode(part, data, undecodable, self.warn);
            is_new_schema[part] = registry.is_requested
                && matches!(decoded, Decoded::Unreadable { is_first: true, .. });
            decoded
        });
        let implicit = |schema: &SchemaRef, path: &[String]| {
            let Registry { codec, source, .. } = self.registry.as_ref()?;
            codec.implicit_value(&**source, schema, path)
        };
        let is_selected = self.filter.matches(record, &parts, formats, &implicit);
        let warn = |name: &str, error: &str| {
            let location = record.location();
            (self.warn)(&format!("cannot decode the {name} in {topic}, {location}: {error}"));
        };
        let failure = formats.decoding_error(&parts);
        if !undecodable {
            let mut is_reported = false;
            for (part, decoded) in parts.iter().enumerate() {
                if let Some(error) = &decoded.error
                    && (!std::mem::replace(&mut self.has_warned[part], true) || is_new_schema[part])
                {
                    warn(PART_NAMES[part], error);
                    is_reported = true;
                }
            }
            self.unreported += u64::from(failure.is_some() && !is_reported);
        } else if let Some((name, error)) = failure.filter(|_| is_selected) {
            warn(name, error);
        }
        is_selected.then_some(parts)
    }

    /// Returns the ID, the type and a subject of a schema, such as `7 (AVRO, orders-value version 3)`.
    pub(super) fn describe(&mut self, schema: &SchemaRef, topic: &str) -> Option<String> {
        let Registry { source, descriptions, .. } = self.registry.as_mut()?;
        if descriptions.len() == DESCRIPTIONS_MAX {
            descriptions.clear();
        }
        let entry = descriptions.entry(schema.clone());
        Some(entry.or_insert_with(|| describe(&**source, schema, topic)).clone())
    }

    /// Prints the problem of each condition that does not work, unless it has been printed before.
    pub(super) fn report_conditions(&mut self) {
        for (index, report) in self.filter.reports().into_iter().enumerate() {
            if let Some(problem) = report.problem
                && self.reported.insert(index)
            {
                (self.warn)(&problem);
            }
        }
    }

    /// Reports the remaining warnings.
    ///
    /// # Errors
    /// A filter compares different types, and `is_strict` is set.
    pub fn finish(&mut self, is_strict: bool) -> Result<(), String> {
        if self.unreported > 0 {
            (self.warn)(&format!(
                "{} more of the records cannot be decoded; pass --undecodable to list them",
                self.unreported
            ));
        }
        let mismatch = self.filter.reports().into_iter().find(|report| {
            is_strict && matches!(report.evidence, Evidence::Mismatch | Evidence::Unordered)
        });
        if let Some(problem) = mismatch.and_then(|report| report.problem) {
            return Err(problem);
        }
        self.report_conditions();
        Ok(())
    }
}

/// Describes a schema for display. If the lookup fails, the description is its error.
pub fn describe(source: &dyn Source, schema: &SchemaRef, topic: &str) -> String {
    Registration::fetch(source, schema, topic)
        .map_or_else(|error| format!("unknown ({error})"), |found| found.to_string())
}
