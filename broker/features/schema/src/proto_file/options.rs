//! Converts the options in a descriptor between text and binary form.
//!
//! This module works on encoded descriptors, because `prost-types` discards custom options. An option without a matching
//! declaration stays in the text if it came from text, and never appears in the descriptor.

use std::collections::BTreeMap;

use node_common::protobuf::{Value, fields};
use node_common::sort::OrderBy as _;
use prost_reflect::prost::Message as _;
use prost_reflect::prost::encoding::encode_varint;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::symbols::{Field, Message, Symbol, Symbols, candidates, join};
use super::validate::{FIXED32, FIXED64, LENGTH, VARINT, read_number, wire_type};
use super::{built_in, charge, invalid, text};
use crate::rejection::InvalidSchema;
use crate::{Budget, DEPTH_MAX};

/// Field numbers in `descriptor.proto`.
const UNINTERPRETED_OPTION: u64 = 999;
const IDENTIFIER_VALUE: u64 = 3;
const ALLOW_ALIAS: u64 = 2;

/// The estimated memory of a decoded message, and of one of its values.
const MESSAGE_BYTES: usize = 512;
const VALUE_BYTES: usize = 48;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Only the option that linking needs. Other options cannot be read before the file is linked.
    Minimal,
    /// The form that protoc writes.
    Binary,
    /// Each option is an uninterpreted option whose `identifier_value` is `name = value`.
    Text,
}

/// Returns a `FileDescriptorProto` with its options in `form`, and charges the memory for decoding it.
pub(super) fn convert(
    file: &[u8],
    form: Form,
    symbols: &Symbols,
    work: &mut Budget,
) -> Result<Vec<u8>, InvalidSchema> {
    // This file imports the standard options. Schemas may use both kinds without an import.
    let standard = built_in::file("confluent/meta.proto")?;
    let mut converter = Converter { symbols, standard, form, work };
    converter.descriptor(".google.protobuf.FileDescriptorProto", file, &symbols.package, 0)
}

struct Converter<'a> {
    symbols: &'a Symbols,
    standard: &'a Symbols,
    form: Form,
    work: &'a mut Budget,
}

impl<'a> Converter<'a> {
    fn symbol(&self, name: &str) -> Option<&'a Symbol> {
        self.symbols.by_name.get(name).or(self.standard.by_name.get(name))
    }

    fn message(&self, name: &str) -> Option<&'a Message> {
        self.symbols.message(name).or(self.standard.message(name))
    }

    fn field(&self, message: &'a Message, number: u64) -> Option<&'a Field> {
        message.fields.get(&number).or_else(|| {
            match self.symbol(&format!("{}:{number}", message.name))? {
                Symbol::Extension(field) => Some(&**field),
                _ => None,
            }
        })
    }

    fn enter(&mut self, depth: usize) -> Result<(), InvalidSchema> {
        if depth > DEPTH_MAX {
            return Err(invalid(format!("the schema is nested more than {DEPTH_MAX} levels deep")));
        }
        charge(self.work, MESSAGE_BYTES)
    }

    fn descriptor(
        &mut self,
        kind: &str,
        bytes: &[u8],
        scope: &str,
        depth: usize,
    ) -> Result<Vec<u8>, InvalidSchema> {
        self.enter(depth)?;
        let message = self.standard.message(kind).ok_or_else(|| malformed(kind))?;
        if kind.ends_with("Options") {
            return self.options(message, bytes, scope);
        }
        let mut out = Vec::new();
        let mut inner = scope.to_owned();
        for entry in fields(bytes) {
            let (number, value) = entry.map_err(malformed)?;
            charge(self.work, VALUE_BYTES)?;
            let Some(field) = message.fields.get(&number) else { continue };
            match value {
                _ if field.name == "source_code_info" => {}
                Value::Number(value) => put_number(&mut out, number, VARINT, value),
                Value::Bytes(bytes) if field.kind == Type::Message => {
                    let nested = self.descriptor(&field.type_name, bytes, &inner, depth + 1)?;
                    put_bytes(&mut out, number, &nested);
                }
                Value::Bytes(bytes) => {
                    if field.name == "name" && kind == ".google.protobuf.DescriptorProto" {
                        inner = join(scope, &String::from_utf8_lossy(bytes))?;
                    }
                    put_bytes(&mut out, number, bytes);
                }
            }
        }
        Ok(out)
    }

    fn options(
        &mut self,
        message: &'a Message,
        bytes: &[u8],
        scope: &str,
    ) -> Result<Vec<u8>, InvalidSchema> {
        let mut binary = Vec::new();
        let mut undeclared = Vec::new();
        for entry in fields(bytes) {
            match entry.map_err(malformed)? {
                (ALLOW_ALIAS, Value::Number(value)) => {
                    put_number(&mut binary, ALLOW_ALIAS, VARINT, value)
                }
                _ if self.form == Form::Minimal => {}
                (UNINTERPRETED_OPTION, Value::Bytes(bytes)) => {
                    charge(self.work, MESSAGE_BYTES + 16 * bytes.len())?;
                    let option = UninterpretedOption::decode(bytes).map_err(invalid)?;
                    let (name, value) = source(&option);
                    match self.encode_option(message, &option, &value, scope) {
                        Some(encoded) => binary.extend(encoded),
                        None => undeclared.push(format!("{name} = {value}")),
                    }
                    // An exhausted budget must not look like a missing declaration.
                    charge(self.work, 0)?;
                }
                (number, Value::Number(value)) => put_number(&mut binary, number, VARINT, value),
                (number, Value::Bytes(bytes)) => put_bytes(&mut binary, number, bytes),
            }
        }
        if self.form != Form::Text {
            return Ok(binary);
        }
        let mut out = Vec::new();
        for line in self.print_fields(message, &binary, 0)?.into_iter().chain(undeclared) {
            let mut option = Vec::new();
            put_bytes(&mut option, IDENTIFIER_VALUE, line.as_bytes());
            put_bytes(&mut out, UNINTERPRETED_OPTION, &option);
        }
        Ok(out)
    }

    /// Finds a field of `message` by name, or an extension if a scope is given.
    fn find(&mut self, message: &'a Message, name: &str, scope: Option<&str>) -> Option<&'a Field> {
        let Some(scope) = scope else { return message.fields.get(message.numbers.get(name)?) };
        for candidate in candidates(scope, name) {
            charge(self.work, 4 * candidate.len()).ok()?;
            if let Some(Symbol::Extension(found)) = self.symbol(&candidate) {
                return self.field(message, found.number).filter(|field| field.name == found.name);
            }
        }
        None
    }

    fn encode_option(
        &mut self,
        message: &'a Message,
        option: &UninterpretedOption,
        value: &str,
        scope: &str,
    ) -> Option<Vec<u8>> {
        let mut parent = Some(message);
        let mut path = Vec::new();
        for part in &option.name {
            self.enter(path.len()).ok()?;
            let field = self.find(parent?, &part.name_part, part.is_extension.then_some(scope))?;
            parent = self.message(&field.type_name);
            path.push(field);
        }
        let tokens = text::tokens(value).collect::<Vec<_>>();
        let mut out = Vec::new();
        self.encode(path.pop()?, &mut tokens.as_slice(), &mut out, option.name.len())?;
        for field in path.iter().rev() {
            let inner = std::mem::take(&mut out);
            put_bytes(&mut out, field.number, &inner);
        }
        Some(out)
    }

    /// Encodes a value or a list of values in the Protobuf text format.
    fn encode(
        &mut self,
        field: &Field,
        tokens: &mut &[&str],
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Option<()> {
        self.enter(depth).ok()?;
        let mut bytes = Vec::new();
        if skip(tokens, &["["]) {
            while !skip(tokens, &["]"]) {
                self.encode(field, tokens, out, depth + 1)?;
                skip(tokens, &[","]);
            }
            return Some(());
        } else if field.kind == Type::Message && skip(tokens, &["{", "<"]) {
            let message = self.message(&field.type_name)?;
            while !skip(tokens, &["}", ">"]) {
                let scope = skip(tokens, &["["]).then_some("");
                let mut name = (*tokens.split_off_first()?).to_owned();
                while scope.is_some() && !skip(tokens, &["]"]) {
                    name.push_str(tokens.split_off_first()?);
                }
                let inner = self.find(message, &name, scope)?;
                skip(tokens, &[":"]);
                self.encode(inner, tokens, &mut bytes, depth + 1)?;
                skip(tokens, &[",", ";"]);
            }
        } else if matches!(field.kind, Type::String | Type::Bytes) {
            bytes = text::unquote(tokens.split_off_first()?)?;
            while tokens.first().is_some_and(|token| token.starts_with('"')) {
                bytes.extend(text::unquote(tokens.split_off_first()?)?);
            }
        } else {
            let sign = if skip(tokens, &["-"]) { "-" } else { "" };
            let value =
                self.parse_number(field, &format!("{sign}{}", tokens.split_off_first()?))?;
            put_number(out, field.number, wire_type(field.kind), value);
            return Some(());
        }
        put_bytes(out, field.number, &bytes);
        Some(())
    }

    fn parse_number(&self, field: &Field, word: &str) -> Option<u64> {
        let signed = word.parse::<i64>().ok();
        Some(match (field.kind, self.symbol(&field.type_name)) {
            (_, Some(Symbol::Enum(values))) if signed.is_none() => *values.numbers.get(word)?,
            (Type::Double, _) => word.parse::<f64>().ok()?.to_bits(),
            (Type::Float, _) => word.parse::<f32>().ok()?.to_bits().into(),
            (Type::Bool, _) => word.parse::<bool>().ok()?.into(),
            (Type::Uint64 | Type::Fixed64, _) => word.parse().ok()?,
            (Type::Uint32 | Type::Fixed32, _) => word.parse::<u32>().ok()?.into(),
            (Type::Sint32 | Type::Sint64, _) => ((signed? << 1) ^ (signed? >> 63)) as u64,
            (Type::Int64 | Type::Sfixed64, _) => signed? as u64,
            (Type::Int32 | Type::Sfixed32 | Type::Enum, _) => i32::try_from(signed?).ok()? as u64,
            _ => return None,
        })
    }

    fn print_number(&self, field: &Field, value: u64) -> String {
        match (field.kind, self.symbol(&field.type_name)) {
            (_, Some(Symbol::Enum(values))) => {
                values.names.get(&value).cloned().unwrap_or_else(|| (value as i32).to_string())
            }
            (Type::Double, _) => format!("{:?}", f64::from_bits(value)).to_lowercase(),
            (Type::Float, _) => format!("{:?}", f32::from_bits(value as u32)).to_lowercase(),
            (Type::Bool, _) => (value != 0).to_string(),
            (Type::Sint32 | Type::Sint64, _) => {
                ((value >> 1) as i64 ^ -((value & 1) as i64)).to_string()
            }
            (Type::Int64 | Type::Sfixed64, _) => (value as i64).to_string(),
            (Type::Int32 | Type::Sfixed32, _) => (value as i32).to_string(),
            _ => value.to_string(),
        }
    }

    /// Prints the fields by number: as options at depth 0, and otherwise in the text format.
    fn print_fields(
        &mut self,
        message: &'a Message,
        bytes: &[u8],
        depth: usize,
    ) -> Result<Vec<String>, InvalidSchema> {
        self.enter(depth)?;
        let mut by_number: BTreeMap<u64, Vec<Value<'_>>> = BTreeMap::new();
        for entry in fields(bytes) {
            let (number, value) = entry.map_err(malformed)?;
            charge(self.work, 4 * VALUE_BYTES)?;
            by_number.entry(number).or_default().push(value);
        }
        let mut lines = Vec::new();
        for (number, values) in by_number {
            let Some(field) = self.field(message, number) else { continue };
            let mut values = self.print_values(field, &values, depth)?;
            if depth > 0 && field.label == Label::Repeated {
                values = vec![format!("[{}]", values.join(", "))];
            }
            for value in values {
                charge(self.work, field.name.len() + value.len())?;
                lines.push(match (depth, field.name.strip_prefix('.')) {
                    (0, Some(extension)) => format!("({extension}) = {value}"),
                    (0, None) => format!("{} = {value}", field.name),
                    (_, Some(extension)) => format!("[{extension}]: {value}"),
                    (_, None) => format!("{}: {value}", field.name),
                });
            }
        }
        Ok(lines)
    }

    fn print_values(
        &mut self,
        field: &Field,
        values: &[Value<'_>],
        depth: usize,
    ) -> Result<Vec<String>, InvalidSchema> {
        let mut out = Vec::new();
        let mut merged = Vec::new();
        let message = self.message(&field.type_name);
        let wire = wire_type(field.kind);
        for (index, value) in values.iter().enumerate() {
            charge(self.work, MESSAGE_BYTES)?;
            match (*value, message) {
                (Value::Number(value), _) => out.push(self.print_number(field, value)),
                (Value::Bytes(bytes), Some(message)) => {
                    // The occurrences of a singular message are parts of one value.
                    charge(self.work, bytes.len())?;
                    merged.extend_from_slice(bytes);
                    if field.label == Label::Repeated || index + 1 == values.len() {
                        let lines = self.print_fields(message, &merged, depth + 1)?;
                        out.push(format!("{{ {} }}", lines.join(", ")));
                        merged.clear();
                    }
                }
                (Value::Bytes(bytes), None) if wire == LENGTH => out.push(text::quote(bytes)),
                (Value::Bytes(mut packed), None) => {
                    while !packed.is_empty() {
                        charge(self.work, MESSAGE_BYTES)?;
                        let value = read_number(&mut packed, wire).map_err(malformed)?;
                        out.push(self.print_number(field, value));
                    }
                }
            }
        }
        if message.is_some_and(|message| message.is_map_entry) {
            out.order_by(Ord::cmp);
        }
        Ok(out)
    }
}

/// Returns the text of an option's name and value.
fn source(option: &UninterpretedOption) -> (String, String) {
    let parts = option.name.iter().map(|part| {
        if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() }
    });
    let values = [
        option.identifier_value.clone(),
        option.positive_int_value.map(|value| value.to_string()),
        option.negative_int_value.map(|value| value.to_string()),
        option.double_value.map(|value| value.to_string()),
        option.string_value.as_deref().map(text::quote),
        option.aggregate_value.as_ref().map(|value| format!("{{ {value} }}")),
    ];
    (parts.collect::<Vec<_>>().join("."), values.into_iter().flatten().collect())
}

/// Consumes the next token if it is one of `expected`.
fn skip(tokens: &mut &[&str], expected: &[&str]) -> bool {
    tokens.first().is_some_and(|token| expected.contains(token))
        && tokens.split_off_first().is_some()
}

pub(super) fn put_bytes(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    put_number(out, number, LENGTH, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(super) fn put_number(out: &mut Vec<u8>, number: u64, wire: u64, value: u64) {
    encode_varint((number << 3) | wire, out);
    match wire {
        FIXED32 => out.extend((value as u32).to_le_bytes()),
        FIXED64 => out.extend(value.to_le_bytes()),
        _ => encode_varint(value, out),
    }
}

fn malformed(reason: &str) -> InvalidSchema {
    invalid(format!("the schema is neither a .proto file nor a valid descriptor: {reason}"))
}
