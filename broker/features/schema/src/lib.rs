//! Avro, Protobuf and JSON Schema. [`definition`] parses and compares schemas for the built-in registry, and [`Codec`]
//! converts records to and from JSON with the schemas of any registry.
//!
//! Neither the records nor the registry are trusted. Responses, parsed schemas, the cache and decoded values are limited in
//! bytes, and every recursion is limited in depth.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod avro;
pub mod definition;
mod document;
mod error;
mod json_schema;
mod output;
mod proto_file;
mod protobuf;
mod registration;
mod rejection;
pub mod source;
#[cfg(test)]
mod tests;
pub mod wire;
mod work;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use node_common::memory::defaults;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::avro::AvroSchema;
use self::error::SchemaError;
pub use self::error::{FetchError, InvalidSchemaRef, SchemaUnavailable, ValueError};
use self::output::Output;
use self::protobuf::ProtobufSchema;
pub use self::registration::Registration;
use self::source::{Source, escape, get_existing, get_json};
use self::wire::{Payload, SchemaId};

/// The first byte of data that was serialized with a schema.
pub const MAGIC: u8 = 0;

/// The timeout of one registry request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The limit for one response, and for the text of a schema with all its references. Confluent's registry stores each
/// schema in a Kafka record of at most 1 MB by default.
const SCHEMA_TEXT_BYTES_MAX: usize = 2 << 20;

/// The limit for the estimated memory of a parsed schema with all its references.
const SCHEMA_BYTES_MAX: usize = 32 << 20;

/// The estimated memory of a cache entry with its error message.
const ENTRY_BYTES: usize = 2048;

/// The memory that `barnabas consume` and `barnabas produce` may use to convert one key or value.
pub const COMMAND_VALUE_BYTES_MAX: usize = 512 << 20;

/// The estimated memory of a parsed value, and of an object or message with its first B-tree node.
const VALUE_BYTES: usize = 128;
const OBJECT_BYTES: usize = 1024;

/// The limit for the direct and indirect references of a schema.
const REFERENCES_MAX: usize = 200;

/// The deepest nesting of records or messages in a value.
const DEPTH_MAX: usize = 64;

/// The deepest nesting of arrays and objects in JSON, which is just within the limit of `serde_json`.
const NESTING_MAX: usize = 126;

/// The longest text of a JSON number. Jackson, which Java's clients use, has the same limit.
const NUMBER_BYTES_MAX: usize = 1000;

/// The longest name in a schema, in bytes. Parsers repeat a namespace in each name that it contains.
const NAME_BYTES_MAX: usize = 512;

/// Requests a descriptor instead of the text of a `.proto` file.
const SERIALIZED: &str = "?format=serialized";

/// Converts keys and values to and from JSON, and caches the schemas of one registry.
///
/// Threads can share a codec. No lock is held while a schema is fetched or a value is converted.
#[derive(Debug)]
pub struct Codec {
    cache: Mutex<Cache>,
    value_bytes_max: usize,
}

#[derive(Debug, Default)]
struct Cache {
    /// The schemas by [`Source::user`] and ID.
    entries: HashMap<(Option<Arc<str>>, SchemaId), Arc<Entry>>,
    /// The sum of [`Entry::bytes`].
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    schema: Result<Schema, SchemaUnavailable>,
    /// The estimated memory of the entry.
    bytes: usize,
    /// True after a value with this schema could not be decoded.
    has_failed: AtomicBool,
}

/// Counts estimated memory against a limit before it is allocated.
#[derive(Debug)]
struct Budget {
    used: usize,
    limit: usize,
}

/// A parsed schema.
#[derive(Clone, Debug)]
enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    /// A JSON Schema. The value needs no conversion.
    Json,
}

/// A schema ID or GUID and, for Protobuf, the message name unless it is the first message. In JSON: `7` or `"7:shop.Order"`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct SchemaRef {
    id: SchemaId,
    message: Option<String>,
}

/// The result of decoding a key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// The JSON text, and the schema with which it can be encoded again.
    Json(String, SchemaRef),
    /// It was not written with a schema.
    Plain,
    /// Decoding failed. `is_first` is true for the first failure with this schema.
    Unreadable { reason: String, is_first: bool },
}

/// The registry's response for a schema.
#[derive(Deserialize)]
struct SchemaResponse {
    schema: String,
    /// Absent for Avro.
    #[serde(rename = "schemaType")]
    schema_type: Option<String>,
    #[serde(default)]
    references: Vec<Reference>,
}

#[derive(Deserialize)]
struct Reference {
    /// The Avro type or the Protobuf file that the referenced schema defines.
    name: String,
    subject: String,
    version: u32,
}

impl Codec {
    /// Creates a codec. `value_bytes_max` limits the parsed form of one key or value, and separately the result. The time of
    /// a conversion is proportional to these.
    pub fn new(value_bytes_max: usize) -> Self {
        Self { cache: Mutex::default(), value_bytes_max }
    }

    /// Returns whether [`Self::decode`] can use this schema without a request.
    pub fn is_cached(&self, source: &dyn Source, id: SchemaId) -> bool {
        self.cached(source, id).is_some()
    }

    /// Caches a schema or the reason why it is unavailable. Blocks while it fetches the schema.
    pub fn fetch(&self, source: &dyn Source, id: SchemaId) {
        self.entry(source, id);
    }

    /// Decodes a key or value that starts with its schema ID or GUID. Blocks while it fetches an uncached schema.
    pub fn decode(&self, source: &dyn Source, bytes: &[u8]) -> Decoded {
        let Some((id, payload)) = wire::find(None, bytes) else { return Decoded::Plain };
        self.decode_with(&self.entry(source, id), id, payload)
    }

    /// Like [`Self::decode`], but never blocks.
    ///
    /// # Errors
    /// Returns the ID of the schema if it is not cached.
    pub fn decode_cached(&self, source: &dyn Source, bytes: &[u8]) -> Result<Decoded, SchemaId> {
        let Some((id, payload)) = wire::find(None, bytes) else { return Ok(Decoded::Plain) };
        let entry = self.cached(source, id).ok_or(id)?;
        Ok(self.decode_with(&entry, id, payload))
    }

    fn decode_with(&self, entry: &Entry, id: SchemaId, payload: Payload<'_>) -> Decoded {
        let body = payload.body;
        let bytes_max = self.value_bytes_max;
        let decoded = match &entry.schema {
            Ok(Schema::Avro(schema)) => schema.to_json(body, bytes_max).map(|json| (json, None)),
            Ok(Schema::Protobuf(schema)) => schema.to_json(body, bytes_max),
            Ok(Schema::Json) => json(body).map(|json| (json, None)).map_err(ValueError::Malformed),
            Err(error) => Err(error.clone().into()),
        };
        match decoded {
            Ok((json, message)) => Decoded::Json(json, SchemaRef { id, message }),
            Err(error) => Decoded::Unreadable {
                reason: format!("schema {id}: {}", shorten(&error)),
                is_first: !entry.has_failed.swap(true, Ordering::Relaxed),
            },
        }
    }

    /// Returns the JSON value of a field that is missing from decoded data only because it has its default value, like a
    /// proto3 number that is 0. `path` has field names, array indexes and map keys. The schema must be cached.
    pub fn implicit_value(
        &self,
        source: &dyn Source,
        schema: &SchemaRef,
        path: &[String],
    ) -> Option<String> {
        let entry = self.cached(source, schema.id)?;
        let Ok(Schema::Protobuf(file)) = &entry.schema else { return None };
        file.implicit_value(schema.message.as_deref(), path)
    }

    /// Removes cached errors, so that their schemas are requested again.
    pub fn clear_errors(&self) {
        let mut cache = self.cache.lock();
        cache.entries.retain(|_, entry| entry.schema.is_ok());
        cache.bytes = cache.entries.values().map(|entry| entry.bytes).sum();
    }

    /// Encodes JSON with a schema. Blocks while it fetches an uncached schema.
    ///
    /// # Errors
    /// The JSON does not match the schema or exceeds the memory limit, or the schema cannot be fetched.
    pub fn encode(
        &self,
        source: &dyn Source,
        schema_ref: &SchemaRef,
        json: &str,
    ) -> Result<Vec<u8>, ValueError> {
        let SchemaRef { id, message } = schema_ref;
        let budget = || Budget::new(self.value_bytes_max);
        let entry = self.entry(source, *id);
        let body = match entry.schema.as_ref().map_err(Clone::clone)? {
            Schema::Avro(schema) => schema.to_bytes(json, budget())?,
            Schema::Protobuf(schema) => schema.to_bytes(json, message.as_deref(), budget())?,
            // Like Confluent's serializers by default, this does not validate against the schema.
            Schema::Json => {
                serde_json::from_str::<IgnoredAny>(json).map_err(ValueError::InvalidJson)?;
                json.trim().as_bytes().to_vec()
            }
        };
        Ok(match id {
            SchemaId::Id(id) => [&[MAGIC][..], &id.to_be_bytes(), &body].concat(),
            SchemaId::Guid(guid) => [&[wire::GUID_MAGIC][..], &guid[..], &body].concat(),
        })
    }

    /// Like [`Self::encode`], but a string needs no quotes.
    ///
    /// # Errors
    /// See [`Self::encode`].
    pub fn encode_text(
        &self,
        source: &dyn Source,
        schema: &SchemaRef,
        text: &[u8],
    ) -> Result<Vec<u8>, ValueError> {
        let text = std::str::from_utf8(text)
            .map_err(|_| ValueError::Malformed("the data is not valid UTF-8"))?;
        let encoded = self.encode(source, schema, text);
        if encoded.is_ok() || text.trim_start().starts_with(['{', '[']) {
            return encoded;
        }
        let mut quoted = Output::new(text.len(), self.value_bytes_max);
        quoted.value(text)?;
        self.encode(source, schema, &quoted.finish()?).or(encoded)
    }

    fn cached(&self, source: &dyn Source, id: SchemaId) -> Option<Arc<Entry>> {
        self.cache.lock().entries.get(&(source.user(), id)).cloned()
    }

    /// Returns the cache entry of a schema, and fetches the schema if necessary. A full cache is emptied.
    fn entry(&self, source: &dyn Source, id: SchemaId) -> Arc<Entry> {
        if let Some(entry) = self.cached(source, id) {
            return entry;
        }
        let mut budget = Budget::new(SCHEMA_BYTES_MAX - ENTRY_BYTES);
        let schema = Schema::fetch(source, id, &mut budget)
            .map_err(|error| SchemaUnavailable(shorten(&error)));
        let bytes = ENTRY_BYTES + if schema.is_ok() { budget.used } else { 0 };
        let entry = Arc::new(Entry { schema, bytes, has_failed: AtomicBool::new(false) });
        let mut cache = self.cache.lock();
        if cache.bytes + bytes > defaults::SCHEMA_CACHE.bytes() {
            *cache = Cache::default();
        }
        let replaced = cache.entries.insert((source.user(), id), entry.clone());
        cache.bytes = cache.bytes + bytes - replaced.map_or(0, |other| other.bytes);
        entry
    }
}

impl Budget {
    fn new(limit: usize) -> Self {
        Self { used: 0, limit }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), ValueError> {
        self.used = self.used.saturating_add(bytes);
        if self.used > self.limit {
            return Err(ValueError::TooLarge(self.limit));
        }
        Ok(())
    }

    /// Charges the memory that parsing `json` will take, which can be a hundred times its size.
    ///
    /// The punctuation in strings counts too, because Protobuf splits a `FieldMask` at its commas.
    fn charge_json(&mut self, json: &str, value_bytes: usize) -> Result<(), ValueError> {
        json.bytes().try_for_each(|byte| {
            self.charge(match byte {
                b'{' => OBJECT_BYTES + value_bytes,
                b'[' | b',' => value_bytes,
                _ => 1,
            })
        })
    }
}

/// Collects the text of a schema and of all schemas that it references.
struct Download<'a> {
    source: &'a dyn Source,
    /// The query string of each request.
    query: &'a str,
    deadline: Instant,
    /// The references that have been followed, including those that are still in progress.
    names: HashSet<String>,
    text_bytes: usize,
    /// Each schema follows the schemas that it references.
    texts: Vec<String>,
}

impl Download<'_> {
    fn add(&mut self, response: SchemaResponse) -> Result<(), FetchError> {
        let names = response.references.iter().map(|reference| {
            reference.name.len() + reference.subject.len() + size_of::<Reference>()
        });
        self.text_bytes += response.schema.len() + names.sum::<usize>();
        if self.text_bytes > SCHEMA_TEXT_BYTES_MAX {
            return Err(FetchError::SchemaTooLarge);
        }
        for Reference { name, subject, version } in response.references {
            if !self.names.insert(name) {
                continue;
            }
            if self.names.len() > REFERENCES_MAX {
                return Err(FetchError::TooManyReferences);
            }
            if Instant::now() > self.deadline {
                return Err(FetchError::TimedOut);
            }
            let subject = escape(&subject);
            let path = format!("subjects/{subject}/versions/{version}{}", self.query);
            // Old records still need a soft-deleted reference.
            let separator = if self.query.is_empty() { '?' } else { '&' };
            let referenced = match get_json(self.source, &path)? {
                Some(referenced) => referenced,
                None => get_existing(self.source, &format!("{path}{separator}deleted=true"))?,
            };
            self.add(referenced)?;
        }
        self.texts.push(response.schema);
        Ok(())
    }
}

impl Schema {
    fn fetch(
        source: &dyn Source,
        id: SchemaId,
        budget: &mut Budget,
    ) -> Result<Schema, SchemaError> {
        let path = id.path();
        let response: SchemaResponse = get_existing(source, &path)?;
        let texts = |response: SchemaResponse, query: &'static str| {
            let deadline = Instant::now() + 3 * REQUEST_TIMEOUT;
            let (names, texts) = Default::default();
            let mut download = Download { source, query, deadline, names, text_bytes: 0, texts };
            download.add(response).map(|()| download.texts)
        };
        match response.schema_type.as_deref().unwrap_or("AVRO") {
            "AVRO" => AvroSchema::parse(&texts(response, "")?, budget).map(Schema::Avro),
            "PROTOBUF" => {
                let texts = texts(get_existing(source, &(path + SERIALIZED))?, SERIALIZED)?;
                ProtobufSchema::parse(&texts, budget).map(Schema::Protobuf)
            }
            "JSON" => Ok(Schema::Json),
            other => Err(SchemaError::UnsupportedType(other.to_owned())),
        }
    }
}

impl SchemaRef {
    /// Returns the latest schema of a subject such as `orders-value`, or `None` if the subject does not exist.
    ///
    /// # Errors
    /// The registry request failed.
    pub fn latest(source: &dyn Source, subject: &str) -> Result<Option<Self>, FetchError> {
        #[derive(Deserialize)]
        struct LatestVersion {
            id: u32,
        }
        let found: Option<LatestVersion> =
            get_json(source, &format!("subjects/{}/versions/latest", escape(subject)))?;
        Ok(found.map(|LatestVersion { id }| SchemaId::Id(id).into()))
    }
}

impl From<SchemaId> for SchemaRef {
    fn from(id: SchemaId) -> Self {
        Self { id, message: None }
    }
}

/// Parses a number or a hyphenated GUID.
fn parse_id(text: &str) -> Option<SchemaId> {
    if text.len() != 36 {
        return text.parse().ok().map(SchemaId::Id);
    }
    let guid = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    Some(SchemaId::Guid(guid.to_be_bytes()))
}

impl TryFrom<Value> for SchemaRef {
    type Error = InvalidSchemaRef;

    fn try_from(value: Value) -> Result<Self, InvalidSchemaRef> {
        let (id, message) = match &value {
            Value::String(text) => {
                let (id, message) = text.split_once(':').unwrap_or((text, ""));
                (parse_id(id), Some(message).filter(|message| !message.is_empty()))
            }
            other => (other.as_u64().and_then(|id| u32::try_from(id).ok()).map(SchemaId::Id), None),
        };
        let id = id.ok_or_else(|| InvalidSchemaRef(value.clone()))?;
        Ok(Self { id, message: message.map(str::to_owned) })
    }
}

impl From<SchemaRef> for Value {
    fn from(SchemaRef { id, message }: SchemaRef) -> Self {
        match (id, message) {
            (SchemaId::Id(id), None) => id.into(),
            (SchemaId::Guid(_), None) => id.to_string().into(),
            (_, Some(message)) => format!("{id}:{message}").into(),
        }
    }
}

fn check_name(name: &str) -> Result<&str, SchemaError> {
    match name.len() {
        ..=NAME_BYTES_MAX => Ok(name),
        length => Err(SchemaError::NameTooLong(length)),
    }
}

/// Shortens an error message, which can quote a schema or a value, and removes its control characters.
fn shorten(error: &dyn fmt::Display) -> String {
    error.to_string().chars().filter(|character| !character.is_control()).take(300).collect()
}

/// Checks that `body` is JSON and returns it on one line.
fn json(body: &[u8]) -> Result<String, &'static str> {
    let text = std::str::from_utf8(body).map_err(|_| "the value is not valid UTF-8")?;
    let parsed: Result<IgnoredAny, _> = serde_json::from_str(text);
    parsed.map_err(|_| "the value is not valid JSON")?;
    // JSON strings cannot contain raw line breaks.
    Ok(text.trim().replace(['\n', '\r'], " "))
}
