//! Encodes keys and values with their schemas, in the wire format of Confluent's serializers. The first use of each
//! schema blocks on a registry request.

use std::borrow::Cow;

use crate::json::without_header_id;
use broker_schema::source::Source;
use broker_schema::wire::{KEY_HEADER, VALUE_HEADER};
use broker_schema::{COMMAND_VALUE_BYTES_MAX, Codec, SchemaRef};
use protocol_codec::records::Header;

use super::parse::{Field, encoding_error, plain};

/// Selects the key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordPart {
    Key,
    Value,
}

#[derive(Debug)]
pub(super) struct SchemaEncoder {
    source: Box<dyn Source>,
    codec: Codec,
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
    pub(super) fn new(source: Box<dyn Source>, topic: &str) -> Self {
        let subject = |part| Subject { name: format!("{topic}-{part}"), newest: None };
        let codec = Codec::new(COMMAND_VALUE_BYTES_MAX);
        Self { source, codec, key: subject("key"), value: subject("value") }
    }

    /// Encodes a key or value.
    ///
    /// # Errors
    /// The schema is missing, or the data does not match it.
    pub(super) fn write<'a>(
        &mut self,
        part: RecordPart,
        field: Option<Field<'a>>,
        headers: &[Header<'_>],
    ) -> Result<Option<Cow<'a, [u8]>>, String> {
        let Some(field) = field else { return Ok(None) };
        let encoded = match field {
            Field::Bytes(bytes) => return Ok(Some(bytes)),
            Field::Text(text) => match self.newest(part)? {
                Some(schema) => {
                    let encoded = self.codec.encode_text(&*self.source, &schema, text);
                    if let Some(reason) = encoded.is_err().then_some(text).and_then(encoding_error)
                    {
                        return Err(reason);
                    }
                    encoded
                }
                None => return Ok(Some(text.into())),
            },
            Field::Json(json, Some(schema)) => self.codec.encode(&*self.source, &schema, json),
            Field::Json(json, None) => match self.newest(part)? {
                Some(schema) => self.codec.encode(&*self.source, &schema, json),
                None => return plain(json),
            },
        };
        let name = if part == RecordPart::Key { KEY_HEADER } else { VALUE_HEADER };
        match without_header_id(encoded.map_err(|error| error.to_string())?, headers, name) {
            Some(bytes) => Ok(Some(bytes.into())),
            None => Err(format!("the header {name} identifies another schema; remove the header")),
        }
    }

    /// Returns the subject's latest schema. It is optional for keys and required for values.
    fn newest(&mut self, part: RecordPart) -> Result<Option<SchemaRef>, String> {
        let subject = match part {
            RecordPart::Key => &mut self.key,
            RecordPart::Value => &mut self.value,
        };
        if subject.newest.is_none() {
            let found = SchemaRef::latest(&*self.source, &subject.name)
                .map_err(|error| error.to_string())?;
            if found.is_none() && part == RecordPart::Value {
                let name = &subject.name;
                return Err(format!(
                    "no schema is registered for subject {name}; register one, or omit --schema and --registry to send the data unchanged"
                ));
            }
            subject.newest = Some(found);
        }
        Ok(subject.newest.clone().flatten())
    }
}
