//! Generates the enums over all requests and responses, over the keys and values of each internal topic, and over the
//! records of Kafka's metadata log.

use std::fmt::Write as _;

use crate::emit::{Json, Result, module};
use crate::model::{Kind, Schema, Struct};

/// Generates the modules of all APIs, `AnyRequest` and `AnyResponse`.
pub fn messages(apis: &[Schema]) -> Result<String> {
    let mut out = String::new();
    for api in apis {
        let request = format!(
            "impl crate::messages::Request for Request {{
                const KEY: ApiKey = ApiKey::{};
                type Response = Response;
            }}
            impl crate::messages::Response for Response {{
                fn throttle_time_ms(&mut self) -> Option<&mut i32> {{ {} }}
                #[inline]
                fn first_error_code(&self) -> i16 {{ {} 0 }}
            }}",
            api.name,
            throttle_time(api),
            response(api).map(|root| error_checks(api, root, "self")).unwrap_or_default(),
        );
        out += &module(api, &request, Json::Absent)?;
    }
    any(&mut out, apis, "Request", "request")?;
    any(&mut out, apis, "Response", "response")?;
    Ok(out)
}

/// Returns the body of a response's `throttle_time_ms` accessor.
fn throttle_time(api: &Schema) -> &'static str {
    let has_field = response(api)
        .is_some_and(|response| response.fields.iter().any(|f| f.name == "throttle_time_ms"));
    if has_field { "Some(&mut self.throttle_time_ms)" } else { "None" }
}

fn response(api: &Schema) -> Option<&Struct> {
    api.messages.iter().find(|message| message.name == "Response")
}

/// Returns statements that return the first nonzero error code in the struct `value` and its arrays.
fn error_checks(api: &Schema, parent: &Struct, value: &str) -> String {
    let mut out = String::new();
    for field in &parent.fields {
        let name = &field.name;
        if ["error_code", "partition_error_code", "acknowledge_error_code"].contains(&name.as_str())
        {
            out += &format!("if {value}.{name} != 0 {{ return {value}.{name}; }}\n");
        } else if let Kind::Array(element) = &field.kind
            && let Kind::Struct(element) = &**element
            && let Some(element) = api.structs.iter().find(|inner| inner.name == *element)
        {
            let checks = error_checks(api, element, "item");
            let flatten = if field.is_option() { ".flatten()" } else { "" };
            if !checks.is_empty() {
                out += &format!("for item in {value}.{name}.iter(){flatten} {{\n{checks}}}\n");
            }
        }
    }
    out
}

fn any(out: &mut String, apis: &[Schema], kind: &str, word: &str) -> Result<()> {
    writeln!(out, "/// A {word} of any API.")?;
    writeln!(out, "#[derive(Debug, Clone, PartialEq)]")?;
    writeln!(out, "#[allow(missing_docs)]")?;
    writeln!(out, "pub enum Any{kind} {{")?;
    for api in apis {
        writeln!(out, "{}(Box<{}::{kind}>),", api.name, api.module)?;
    }
    writeln!(out, "}}\n#[allow(clippy::too_many_lines)]\nimpl Any{kind} {{")?;

    writeln!(out, "/// Decodes a {word} of this API. Trailing bytes are not checked.\n///")?;
    writeln!(out, "/// # Errors\n/// [`DecodeError`] if the bytes are not a valid {word}.")?;
    // An inline function is compiled only by its callers, and only tests call these.
    writeln!(out, "#[inline]")?;
    writeln!(
        out,
        "pub fn decode(key: ApiKey, r: &mut Reader, version: i16) -> Result<Self, DecodeError> {{"
    )?;
    writeln!(out, "Ok(match key {{")?;
    for api in apis {
        writeln!(
            out,
            "ApiKey::{0} => Self::{0}(Box::new({1}::{kind}::decode(r, version)?)),",
            api.name, api.module
        )?;
    }
    writeln!(out, "_ => return Err(DecodeError::UnknownApi(key.code())),\n}})\n}}")?;

    writeln!(out, "/// Writes the {word}.\n///")?;
    writeln!(
        out,
        "/// # Errors\n/// [`EncodeError`] if it cannot be represented in this version."
    )?;
    writeln!(
        out,
        "#[inline]\npub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {{"
    )?;
    writeln!(out, "match self {{")?;
    for api in apis {
        writeln!(out, "Self::{}(m) => m.encode(w, version),", api.name)?;
    }
    writeln!(out, "}}\n}}")?;

    writeln!(
        out,
        "/// Returns the API key.\n#[must_use]\npub fn key(&self) -> ApiKey {{\nmatch self {{"
    )?;
    for api in apis {
        writeln!(out, "Self::{0}(_) => ApiKey::{0},", api.name)?;
    }
    writeln!(out, "}}\n}}\n}}")
}

/// Generates the modules of the standalone structures, with re-exports.
pub fn data(schemas: &[Schema]) -> Result<String> {
    let mut out = String::new();
    for schema in schemas {
        out += &module(schema, "", Json::Written)?;
        writeln!(out, "pub use self::{}::{};", schema.module, schema.name)?;
    }
    Ok(out)
}

/// Generates an internal topic's record modules and its `Key` and `Value` enums.
pub fn topic(topic: &str, records: &[Schema]) -> Result<String> {
    let mut out = String::new();
    writeln!(out, "/// The records of `__{topic}`.\npub mod {topic} {{")?;
    writeln!(out, "use bytes::Bytes;")?;
    writeln!(out, "use crate::messages::Message;")?;
    writeln!(out, "use crate::wire::{{DecodeError, EncodeError, Reader}};")?;
    writeln!(out, "use super::{{encode_key, encode_with_version}};")?;
    for record in records {
        out += &module(record, "", Json::Written)?;
        writeln!(out, "pub use self::{0}::{{{1}Key, {1}Value}};", record.module, record.name)?;
    }
    keys(&mut out, records)?;
    values(&mut out, records)?;
    writeln!(out, "}}")?;
    Ok(out)
}

fn keys(out: &mut String, records: &[Schema]) -> Result<()> {
    writeln!(out, "/// The key of a record.\n#[derive(Debug, Clone, PartialEq)]")?;
    writeln!(out, "#[allow(missing_docs)]\npub enum Key {{")?;
    for record in records {
        writeln!(out, "{0}({0}Key),", record.name)?;
    }
    writeln!(out, "}}\nimpl Key {{")?;
    writeln!(out, "/// Returns the record type.\n#[must_use]")?;
    writeln!(out, "pub fn record_type(&self) -> i16 {{\nmatch self {{")?;
    for record in records {
        writeln!(out, "Self::{}(_) => {},", record.name, record.number)?;
    }
    writeln!(out, "}}\n}}")?;
    writeln!(out, "/// Reads the key of a record.\n///\n/// # Errors")?;
    writeln!(out, "/// [`DecodeError`] if the record type is unknown or the key is malformed.")?;
    writeln!(out, "pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {{")?;
    writeln!(out, "let mut r = Reader::new(bytes);\nlet key = match r.i16()? {{")?;
    for record in records {
        writeln!(out, "{0} => Self::{1}({1}Key::decode(&mut r, 0)?),", record.number, record.name)?;
    }
    writeln!(out, "other => return Err(DecodeError::UnknownRecordType(other)),\n}};")?;
    writeln!(out, "r.finish()?;\nOk(key)\n}}")?;
    writeln!(out, "/// Writes the key of a record.\n///\n/// # Errors")?;
    writeln!(out, "/// [`EncodeError::TooLong`] if a string is too long.")?;
    writeln!(out, "pub fn encode(&self) -> Result<Bytes, EncodeError> {{\nmatch self {{")?;
    for record in records {
        writeln!(out, "Self::{}(key) => encode_key({}, key),", record.name, record.number)?;
    }
    writeln!(out, "}}\n}}")?;
    write_json(out, records, "0")?;
    writeln!(out, "}}")
}

/// Generates `write_json` for an enum of records.
fn write_json(out: &mut String, records: &[Schema], version: &str) -> Result<()> {
    let parameter = if version == "version" { ", version: i16" } else { "" };
    writeln!(out, "/// Writes the fields as JSON, with Kafka's names.")?;
    writeln!(
        out,
        "#[inline]\npub fn write_json(&self, w: &mut crate::json::JsonWriter{parameter}) {{"
    )?;
    writeln!(out, "match self {{")?;
    for record in records {
        writeln!(out, "Self::{}(inner) => inner.write_json(w, {version}),", record.name)?;
    }
    writeln!(out, "}}\n}}")
}

fn values(out: &mut String, records: &[Schema]) -> Result<()> {
    writeln!(out, "/// The value of a record.\n#[derive(Debug, Clone, PartialEq)]")?;
    writeln!(out, "#[allow(missing_docs)]\npub enum Value {{")?;
    for record in records {
        writeln!(out, "{0}({0}Value),", record.name)?;
    }
    writeln!(out, "}}\nimpl Value {{")?;
    writeln!(out, "/// Reads the value of a record of this type.\n///\n/// # Errors")?;
    writeln!(
        out,
        "/// [`DecodeError`] if the type or version is unknown, or the value is malformed."
    )?;
    writeln!(out, "pub fn decode(record_type: i16, bytes: Bytes) -> Result<Self, DecodeError> {{")?;
    writeln!(out, "let mut r = Reader::new(bytes);\nlet version = r.i16()?;")?;
    writeln!(out, "let value = match record_type {{")?;
    for record in records {
        writeln!(
            out,
            "{0} => Self::{1}({1}Value::decode(&mut r, version)?),",
            record.number, record.name
        )?;
    }
    writeln!(out, "other => return Err(DecodeError::UnknownRecordType(other)),\n}};")?;
    writeln!(out, "r.finish()?;\nOk(value)\n}}")?;
    writeln!(out, "/// Writes the value of a record.\n///\n/// # Errors")?;
    writeln!(out, "/// [`EncodeError`] if it cannot be represented in this version.")?;
    writeln!(out, "pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {{")?;
    writeln!(out, "match self {{")?;
    for record in records {
        writeln!(out, "Self::{}(value) => encode_with_version(value, version),", record.name)?;
    }
    writeln!(out, "}}\n}}")?;
    write_json(out, records, "version")?;
    writeln!(out, "}}")
}

/// Generates the metadata log's record modules and the `MetadataRecord` enum.
pub fn metadata(records: &[Schema]) -> Result<String> {
    let mut out = String::new();
    for record in records {
        out += &module(record, "", Json::Written)?;
        writeln!(out, "pub use self::{}::{}Record;", record.module, record.name)?;
    }
    writeln!(out, "/// A record of `__cluster_metadata`.\n#[derive(Debug, Clone, PartialEq)]")?;
    writeln!(
        out,
        "#[allow(missing_docs, clippy::large_enum_variant)]\npub enum MetadataRecord {{"
    )?;
    for record in records {
        writeln!(out, "{0}({0}Record),", record.name)?;
    }
    writeln!(out, "}}\nimpl MetadataRecord {{")?;
    writeln!(out, "/// Returns the number of the record type.\n#[must_use]")?;
    writeln!(out, "pub fn api_key(&self) -> i16 {{\nmatch self {{")?;
    for record in records {
        writeln!(out, "Self::{}(_) => {},", record.name, record.number)?;
    }
    writeln!(out, "}}\n}}")?;
    writeln!(out, "/// Returns Kafka's name of the record type.\n#[must_use]")?;
    writeln!(out, "pub fn name(&self) -> &'static str {{\nmatch self {{")?;
    for record in records {
        writeln!(out, "Self::{0}(_) => {0}Record::NAME,", record.name)?;
    }
    writeln!(out, "}}\n}}")?;
    writeln!(
        out,
        "#[inline]\nfn read(api_key: i16, r: &mut Reader, version: i16) -> Result<Self, DecodeError> {{"
    )?;
    writeln!(out, "Ok(match api_key {{")?;
    for record in records {
        writeln!(
            out,
            "{0} => Self::{1}({1}Record::decode(r, version)?),",
            record.number, record.name
        )?;
    }
    writeln!(out, "other => return Err(DecodeError::UnknownRecordType(other)),\n}})\n}}")?;
    writeln!(
        out,
        "#[inline]\nfn write(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {{"
    )?;
    writeln!(out, "match self {{")?;
    for record in records {
        writeln!(out, "Self::{}(record) => record.encode(w, version),", record.name)?;
    }
    writeln!(out, "}}\n}}")?;
    write_json(&mut out, records, "version")?;
    writeln!(out, "}}")?;
    Ok(out)
}
