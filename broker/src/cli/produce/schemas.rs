//! Keys and values by their schemas, as Confluent's serializers write them. Blocks while a registry is asked: once for
//! each schema.

use std::borrow::Cow;

use broker_client::registry::{COMMAND_VALUE_BYTES_MAX, Registry, SchemaRef};

use super::parse::{Field, plain};

/// What of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Key,
    Value,
}

#[derive(Debug)]
pub(super) struct Schemas {
    registry: Option<Registry>,
    key: Subject,
    value: Subject,
}

/// What a registry calls the schemas of a topic.
#[derive(Debug)]
struct Subject {
    name: String,
    /// Its newest schema, once it was asked for.
    newest: Option<Option<SchemaRef>>,
}

impl Schemas {
    pub(super) fn new(registry: Option<&str>, topic: &str) -> Self {
        let subject = |part| Subject { name: format!("{topic}-{part}"), newest: None };
        let registry = registry.map(|url| Registry::new(url, COMMAND_VALUE_BYTES_MAX));
        Self { registry, key: subject("key"), value: subject("value") }
    }

    /// The bytes that a record gets.
    ///
    /// # Errors
    /// There is no schema for it, or it does not fit.
    pub(super) fn write<'a>(
        &mut self,
        part: Part,
        field: Option<Field<'a>>,
    ) -> Result<Option<Cow<'a, [u8]>>, String> {
        let Some(field) = field else { return Ok(None) };
        let (json, schema) = match field {
            Field::Bytes(bytes) => return Ok(Some(bytes)),
            Field::Text(text) => {
                return match self.newest(part)? {
                    Some(schema) => self.write_text(&schema, text).map(|bytes| Some(bytes.into())),
                    None => Ok(Some(text.into())),
                };
            }
            Field::Json(json, Some(schema)) => (json, schema),
            Field::Json(json, None) => match self.newest(part)? {
                Some(schema) => (json, schema),
                None => return plain(json),
            },
        };
        self.encode(&schema, json).map(|bytes| Some(bytes.into()))
    }

    /// What people type as JSON, or as a string without its quotes.
    fn write_text(&mut self, schema: &SchemaRef, text: &[u8]) -> Result<Vec<u8>, String> {
        let text = std::str::from_utf8(text).map_err(|_| "the data is not valid UTF-8")?;
        let written = self.encode(schema, text);
        if written.is_ok() || text.trim_start().starts_with(['{', '[']) {
            return written;
        }
        let quoted = serde_json::to_string(text).map_err(|error| error.to_string())?;
        self.encode(schema, &quoted).or(written)
    }

    fn encode(&mut self, schema: &SchemaRef, json: &str) -> Result<Vec<u8>, String> {
        let registry = self.registry.as_mut();
        registry.ok_or("the record has a schema, which requires --registry")?.encode(schema, json)
    }

    /// The schema by which everybody should write now. Keys need none.
    fn newest(&mut self, part: Part) -> Result<Option<SchemaRef>, String> {
        let Some(registry) = &self.registry else { return Ok(None) };
        let subject = match part {
            Part::Key => &mut self.key,
            Part::Value => &mut self.value,
        };
        if subject.newest.is_none() {
            let found = registry.newest(&subject.name)?;
            if found.is_none() && part == Part::Value {
                let name = &subject.name;
                return Err(format!(
                    "no schema is registered for subject {name}; omit --registry to send the data unchanged"
                ));
            }
            subject.newest = Some(found);
        }
        Ok(subject.newest.clone().flatten())
    }
}
