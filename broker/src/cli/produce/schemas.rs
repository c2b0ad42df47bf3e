//! Encodes keys and values with their schemas, in the wire format of Confluent's serializers. The first use of each
//! schema blocks on a registry request.

use std::borrow::Cow;

use broker_schema::{COMMAND_VALUE_BYTES_MAX, Registry, SchemaRef};

use super::parse::{Field, plain};

/// Selects the key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordPart {
    Key,
    Value,
}

#[derive(Debug)]
pub(super) struct SchemaEncoder {
    registry: Option<Registry>,
    key: Subject,
    value: Subject,
}

/// A schema registry subject.
#[derive(Debug)]
struct Subject {
    name: String,
    /// The latest schema, once it has been looked up.
    newest: Option<Option<SchemaRef>>,
}

impl SchemaEncoder {
    pub(super) fn new(registry: Option<&str>, topic: &str) -> Self {
        let subject = |part| Subject { name: format!("{topic}-{part}"), newest: None };
        let registry = registry.map(|url| Registry::new(url, COMMAND_VALUE_BYTES_MAX));
        Self { registry, key: subject("key"), value: subject("value") }
    }

    /// Encodes a key or value.
    ///
    /// # Errors
    /// The schema is missing, or the data does not match it.
    pub(super) fn write<'a>(
        &mut self,
        part: RecordPart,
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

    /// Encodes typed text as JSON, falling back to treating it as an unquoted string.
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
        let registry = registry.ok_or("the record has a schema, which requires --registry")?;
        registry.encode(schema, json).map_err(|error| error.to_string())
    }

    /// Returns the subject's latest schema. It is optional for keys and required for values.
    fn newest(&mut self, part: RecordPart) -> Result<Option<SchemaRef>, String> {
        let Some(registry) = &self.registry else { return Ok(None) };
        let subject = match part {
            RecordPart::Key => &mut self.key,
            RecordPart::Value => &mut self.value,
        };
        if subject.newest.is_none() {
            let found = registry.latest(&subject.name).map_err(|error| error.to_string())?;
            if found.is_none() && part == RecordPart::Value {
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
