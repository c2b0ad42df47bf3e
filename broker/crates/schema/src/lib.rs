//! A schema registry client for Confluent's wire format: a zero byte, a four-byte schema ID and the encoded value.
//!
//! Neither the records nor the registry are trusted. Responses, parsed schemas, the cache and decoded values are limited in
//! bytes, and every recursion is limited in depth.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod avro;
mod error;
mod output;
mod protobuf;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use broker_security::http_client::{HttpClient, HttpError};
use broker_security::tls::TlsSetupError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::avro::AvroSchema;
use self::error::SchemaError;
pub use self::error::{FetchError, InvalidSchemaRef, SchemaUnavailable, ValueError};
use self::protobuf::ProtobufSchema;

/// The first byte of data that was serialized with a schema.
pub const MAGIC: u8 = 0;

/// The timeout of one registry request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The limit for one response, and for the text of a schema with all its references. Confluent's registry stores each
/// schema in a Kafka record of at most 1 MB by default.
const SCHEMA_TEXT_BYTES_MAX: usize = 2 << 20;

/// The limit for the estimated memory of a parsed schema with all its references.
const SCHEMA_BYTES_MAX: usize = 32 << 20;

/// The limit for the estimated memory of all cached schemas and errors.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// The estimated memory of a cache entry with its error message.
const ENTRY_BYTES: usize = 2048;

/// The memory that `barnabas consume` and `barnabas produce` may use to convert one key or value.
pub const COMMAND_VALUE_BYTES_MAX: usize = 512 << 20;

/// The limit for the direct and indirect references of a schema.
const REFERENCES_MAX: usize = 200;

/// The deepest nesting of records or messages in a value.
const DEPTH_MAX: usize = 64;

/// The longest name in a schema, in bytes. Parsers repeat a namespace in each name that it contains.
const NAME_BYTES_MAX: usize = 512;

/// Requests a descriptor instead of the text of a `.proto` file.
const SERIALIZED: &str = "?format=serialized";

/// A schema registry client with a schema cache.
#[derive(Debug)]
pub struct Registry {
    server: Server,
    cache: HashMap<u32, Entry>,
    /// The sum of [`Entry::bytes`].
    cache_bytes: usize,
    value_bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    schema: Result<Schema, SchemaUnavailable>,
    /// The estimated memory of the entry.
    bytes: usize,
    /// True after a value with this schema could not be decoded.
    has_failed: bool,
}

/// Counts estimated memory against a limit before it is allocated.
#[derive(Debug)]
struct Budget {
    used: usize,
    limit: usize,
}

#[derive(Debug)]
struct Server {
    url: String,
    /// `Basic ...`, if the address has a user.
    authorization: Option<String>,
    /// The HTTP client, or the error from creating it.
    client: Result<HttpClient, Arc<TlsSetupError>>,
}

/// A parsed schema.
#[derive(Clone, Debug)]
enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    /// A JSON Schema. The value needs no conversion.
    Json,
}

/// A schema ID and, for Protobuf, the message name unless it is the first message. In JSON: `7` or `"7:shop.Order"`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct SchemaRef {
    id: u32,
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

impl Registry {
    /// Creates a client for a URL such as `http://localhost:8081`, optionally with `user:password@` before the host.
    ///
    /// `value_bytes_max` limits the decoded form of one key or value, and separately its JSON.
    pub fn new(url: &str, value_bytes_max: usize) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user, host) = match rest.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, rest),
        };
        let url = format!("{scheme}://{}", host.trim_end_matches('/'));
        let server = Server {
            client: HttpClient::new(&url, None, REQUEST_TIMEOUT, SCHEMA_TEXT_BYTES_MAX)
                .map_err(Arc::new),
            url,
            authorization: user.map(|user| format!("Basic {}", BASE64_STANDARD.encode(user))),
        };
        Self { server, cache: HashMap::new(), cache_bytes: 0, value_bytes_max }
    }

    /// Returns the schema ID of a key or value if [`Self::decode`] would have to fetch that schema.
    pub fn uncached_id(&self, bytes: &[u8]) -> Option<u32> {
        split(bytes).map(|(id, _)| id).filter(|id| !self.cache.contains_key(id))
    }

    /// Decodes a key or value. Blocks while it fetches an uncached schema.
    pub fn decode(&mut self, bytes: &[u8]) -> Decoded {
        let Some((id, body)) = split(bytes) else { return Decoded::Plain };
        let bytes_max = self.value_bytes_max;
        let entry = self.entry(id);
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
                is_first: !std::mem::replace(&mut entry.has_failed, true),
            },
        }
    }

    /// Removes cached errors, so that their schemas are requested again.
    pub fn clear_errors(&mut self) {
        self.cache.retain(|_, entry| entry.schema.is_ok());
        self.cache_bytes = self.cache.values().map(|entry| entry.bytes).sum();
    }

    /// Encodes JSON with a schema. Blocks while it fetches an uncached schema.
    ///
    /// # Errors
    /// The JSON does not match the schema, or the schema cannot be fetched.
    pub fn encode(&mut self, schema_ref: &SchemaRef, json: &str) -> Result<Vec<u8>, ValueError> {
        let SchemaRef { id, message } = schema_ref;
        let parse = || serde_json::from_str(json).map_err(ValueError::InvalidJson);
        let budget = Budget::new(self.value_bytes_max);
        let body = match self.entry(*id).schema.as_ref().map_err(Clone::clone)? {
            Schema::Avro(schema) => schema.to_bytes(&parse()?, budget)?,
            Schema::Protobuf(schema) => schema.to_bytes(json, message.as_deref())?,
            // Like Confluent's serializers by default, this does not validate against the schema.
            Schema::Json => {
                let _is_json: Value = parse()?;
                json.trim().as_bytes().to_vec()
            }
        };
        Ok([&[MAGIC][..], &id.to_be_bytes(), &body].concat())
    }

    /// Returns the latest schema of a subject such as `orders-value`, or `None` if the subject does not exist.
    ///
    /// # Errors
    /// The registry request failed.
    pub fn latest(&self, subject: &str) -> Result<Option<SchemaRef>, FetchError> {
        #[derive(Deserialize)]
        struct LatestVersion {
            id: u32,
        }
        let found: Option<LatestVersion> =
            self.server.get(&format!("subjects/{subject}/versions/latest"))?;
        Ok(found.map(|LatestVersion { id }| SchemaRef { id, message: None }))
    }

    /// Returns the cache entry of a schema, and fetches the schema if necessary. A full cache is emptied.
    fn entry(&mut self, id: u32) -> &mut Entry {
        if self.cache_bytes > CACHE_BYTES_MAX - SCHEMA_BYTES_MAX && !self.cache.contains_key(&id) {
            (self.cache, self.cache_bytes) = (HashMap::new(), 0);
        }
        self.cache.entry(id).or_insert_with(|| {
            let mut budget = Budget::new(SCHEMA_BYTES_MAX - ENTRY_BYTES);
            let schema = self
                .server
                .schema(id, &mut budget)
                .map_err(|error| SchemaUnavailable(shorten(&error)));
            let bytes = ENTRY_BYTES + if schema.is_ok() { budget.used } else { 0 };
            self.cache_bytes += bytes;
            Entry { schema, bytes, has_failed: false }
        })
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
}

/// Collects the text of a schema and of all schemas that it references.
struct Download<'a> {
    server: &'a Server,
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
            // Protobuf subjects are named after file paths.
            let subject = subject.replace('%', "%25").replace('/', "%2F");
            let path = format!("subjects/{subject}/versions/{version}{}", self.query);
            self.add(self.server.get_schema(&path)?)?;
        }
        self.texts.push(response.schema);
        Ok(())
    }
}

impl Server {
    fn schema(&self, id: u32, budget: &mut Budget) -> Result<Schema, SchemaError> {
        let path = format!("schemas/ids/{id}");
        let response = self.get_schema(&path)?;
        let texts = |response: SchemaResponse, query: &'static str| {
            let deadline = Instant::now() + 3 * REQUEST_TIMEOUT;
            let (names, texts) = Default::default();
            let mut download =
                Download { server: self, query, deadline, names, text_bytes: 0, texts };
            download.add(response).map(|()| download.texts)
        };
        match response.schema_type.as_deref().unwrap_or("AVRO") {
            "AVRO" => AvroSchema::parse(&texts(response, "")?, budget).map(Schema::Avro),
            "PROTOBUF" => {
                let texts = texts(self.get_schema(&(path + SERIALIZED))?, SERIALIZED)?;
                ProtobufSchema::parse(&texts, budget).map(Schema::Protobuf)
            }
            "JSON" => Ok(Schema::Json),
            other => Err(SchemaError::UnsupportedType(other.to_owned())),
        }
    }

    fn get_schema(&self, path: &str) -> Result<SchemaResponse, FetchError> {
        self.get(path)?
            .ok_or_else(|| FetchError::NotFound { url: self.url.clone(), path: path.to_owned() })
    }

    /// Sends a GET request. Returns `None` for status 404.
    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, FetchError> {
        let url = format!("{}/{path}", self.url);
        let request_error = |error: &dyn fmt::Display| FetchError::Request {
            url: url.clone(),
            reason: error.to_string(),
        };
        let client = self.client.as_ref().map_err(|error| FetchError::Tls(error.clone()))?;
        let body = match client.get(&url, self.authorization.as_deref()) {
            Ok(body) => body,
            Err(HttpError::Status(404)) => return Ok(None),
            Err(HttpError::TooLarge(_)) => return Err(FetchError::ResponseTooLarge { url }),
            Err(error) => return Err(request_error(&error)),
        };
        serde_json::from_slice(&body).map(Some).map_err(|error| request_error(&error))
    }
}

/// Splits serialized data into the schema ID and the payload.
fn split(bytes: &[u8]) -> Option<(u32, &[u8])> {
    match bytes.split_first_chunk::<5>()? {
        ([MAGIC, id @ ..], body) => Some((u32::from_be_bytes(*id), body)),
        _ => None,
    }
}

impl TryFrom<Value> for SchemaRef {
    type Error = InvalidSchemaRef;

    fn try_from(value: Value) -> Result<Self, InvalidSchemaRef> {
        let (id, message) = match &value {
            Value::String(text) => {
                let (id, message) = text.split_once(':').unwrap_or((text, ""));
                (id.parse().ok(), Some(message).filter(|message| !message.is_empty()))
            }
            other => (other.as_u64().and_then(|id| u32::try_from(id).ok()), None),
        };
        let id = id.ok_or_else(|| InvalidSchemaRef(value.clone()))?;
        Ok(Self { id, message: message.map(str::to_owned) })
    }
}

impl From<SchemaRef> for Value {
    fn from(SchemaRef { id, message }: SchemaRef) -> Self {
        message.map_or(id.into(), |message| format!("{id}:{message}").into())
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
    let parsed: Result<serde::de::IgnoredAny, _> = serde_json::from_str(text);
    parsed.map_err(|_| "the value is not valid JSON")?;
    // JSON strings cannot contain raw line breaks.
    Ok(text.trim().replace(['\n', '\r'], " "))
}
