//! Converts between Protobuf messages and JSON with `prost-reflect`.
//!
//! The JSON follows the Protobuf JSON mapping, except that it uses the field names of the schema and writes 64-bit integers
//! as numbers. A message of a type that the registry does not provide, or of type `Any`, appears in base64.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use node_common::protobuf as wire;
use node_common::protobuf::fields;
use node_common::sort::OrderBy as _;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Kind, MapKey, MessageDescriptor,
    ReflectMessage as _, Value,
};
use protocol_codec::records::varint::{read_varint, write_varint};

use super::output::Output;
use super::{Budget, DEPTH_MAX, OBJECT_BYTES, SchemaError, VALUE_BYTES, ValueError, check_name};

/// The well-known types that schemas import without a reference. `Any` is left out because the library decodes nested
/// `Any` values without a depth limit.
const BUILT_IN_FILES: [&str; 6] =
    ["duration", "empty", "field_mask", "struct", "timestamp", "wrappers"];

/// How a serializer counts the entry types of maps among the nested types of a message.
#[derive(Clone, Copy)]
enum MapEntries {
    /// As in the descriptor, which is the numbering of the serializer that has registered it.
    Declared,
    /// Not at all, as in JavaScript.
    Omitted,
    /// Before the other types, as in the text that Go registers.
    First,
}

#[derive(Clone, Debug)]
pub(super) struct ProtobufSchema {
    file: FileDescriptor,
    /// The charge for a value. It includes the size of the largest oneof, whose fields the library visits to set one of them.
    value_bytes: usize,
    /// Whether a value can contain well-known types, whose messages appear in JSON as scalars and arrays.
    has_well_known_types: bool,
}

impl ProtobufSchema {
    /// Parses file descriptors in base64, each of which follows its imports. The last one describes the values.
    pub(super) fn parse(texts: &[String], budget: &mut Budget) -> Result<Self, SchemaError> {
        let global = DescriptorPool::global();
        let built_in = BUILT_IN_FILES.iter().filter_map(|name| {
            Some(
                global
                    .get_file_by_name(&format!("google/protobuf/{name}.proto"))?
                    .file_descriptor_proto()
                    .clone(),
            )
        });
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(built_in)?;
        let file_type = global.get_message_by_name("google.protobuf.FileDescriptorProto");
        let file_type = file_type.ok_or(SchemaError::Unsupported("descriptor.proto is missing"))?;
        let mut last_name = None;
        for (index, text) in texts.iter().enumerate() {
            let bytes = BASE64_STANDARD.decode(text).map_err(|_| {
                SchemaError::Unsupported(
                    "the registry gives no descriptors for Protobuf schemas; it must support \
                     format=serialized",
                )
            })?;
            charge_message(&file_type, &bytes, 0, VALUE_BYTES, budget)?;
            let mut file = FileDescriptorProto::decode(&*bytes).map_err(ValueError::Protobuf)?;
            if file.package() == "google.protobuf" {
                let first = file
                    .message_type
                    .first()
                    .map(|first| format!("google.protobuf.{}", first.name()));
                let built_in = first.and_then(|name| pool.get_message_by_name(&name));
                last_name = built_in.map(|message| message.parent_file().name().to_owned());
                continue;
            }
            // Registries do not preserve file names, so each file imports all earlier files.
            file.name = Some(index.to_string());
            last_name.clone_from(&file.name);
            file.dependency = pool.files().map(|file| file.name().to_owned()).collect();
            (file.public_dependency, file.weak_dependency) = Default::default();
            (file.service, file.extension, file.source_code_info) = Default::default();
            file.enum_type.iter_mut().for_each(|enum_type| enum_type.reserved_range.clear());
            // The library does not support editions. Like proto2, they track field presence by default.
            file.syntax = file.syntax.filter(|syntax| syntax == "proto3");
            let package = check_name(file.package())?.to_owned();
            for message in &mut file.message_type {
                prepare(message, &package, &package, &pool)?;
            }
            pool.add_file_descriptor_proto(file)?;
        }
        if let Some(invalid) = pool.all_messages().find(is_invalid_map_entry) {
            return Err(SchemaError::InvalidMapEntry(invalid.full_name().to_owned()));
        }
        let file = last_name.and_then(|name| pool.get_file_by_name(&name));
        let file = file.ok_or(SchemaError::Unsupported("this well-known type is not supported"))?;
        let widths = pool.all_messages().filter_map(largest_oneof);
        let value_bytes = VALUE_BYTES + widths.max().unwrap_or(0);
        let has_well_known_types = file.package_name() == "google.protobuf"
            || pool.all_messages().any(|message| has_well_known_field(&message));
        Ok(Self { file, value_bytes, has_well_known_types })
    }

    /// Renders a message that is prefixed with Confluent's message indexes, in about `bytes_max` bytes of memory. Also
    /// returns the name of the message type, unless that is the first type in the file.
    pub(super) fn to_json(
        &self,
        bytes: &[u8],
        bytes_max: usize,
    ) -> Result<(String, Option<String>), ValueError> {
        let message = self.decode(bytes, bytes_max)?;
        let descriptor = message.descriptor();
        let is_first = self.file.messages().next().as_ref() == Some(&descriptor);
        let name = (!is_first).then(|| descriptor.full_name().to_owned());
        let mut out = Output::new(bytes.len(), bytes_max);
        render_message(&message, &mut out)?;
        Ok((out.finish()?, name))
    }

    /// Encodes `json` as the message type `name`, or as the first type in the file, prefixed with its message indexes.
    pub(super) fn to_bytes(
        &self,
        json: &str,
        name: Option<&str>,
        mut budget: Budget,
    ) -> Result<Vec<u8>, ValueError> {
        budget.charge_json(json, self.value_bytes)?;
        if self.has_well_known_types {
            // Each element can be a `Value`, and each array or object also a `ListValue` or a `Struct`.
            json.bytes().try_for_each(|byte| match byte {
                b'[' | b'{' => budget.charge(2 * OBJECT_BYTES),
                b',' => budget.charge(OBJECT_BYTES),
                _ => Ok(()),
            })?;
        }
        let descriptor = self
            .message_type(name)
            .ok_or_else(|| ValueError::UnknownMessage(name.unwrap_or("type").to_owned()))?;
        // The path alternates between a field number of descriptor.proto and an index.
        let mut indexes: Vec<i32> = descriptor.path().iter().copied().skip(1).step_by(2).collect();
        if indexes == [0] {
            indexes.clear();
        }
        let mut bytes = Vec::new();
        write_varint(&mut bytes, indexes.len() as i32);
        indexes.into_iter().for_each(|index| write_varint(&mut bytes, index));
        let mut input = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(descriptor, &mut input);
        let message = message.and_then(|message| input.end().map(|()| message));
        bytes.extend(message?.encode_to_vec());
        Ok(bytes)
    }

    /// Returns the JSON of the default value of the field at `path`, if messages omit the field when it has that value.
    pub(super) fn implicit_value(&self, name: Option<&str>, path: &[String]) -> Option<String> {
        let mut parent = self.message_type(name)?;
        let mut steps = path.iter();
        let field = loop {
            let mut field = parent.get_field_by_name(steps.next()?)?;
            if steps.len() == 0 {
                break field;
            }
            if field.is_map() {
                field = field.kind().as_message()?.map_entry_value_field();
                steps.next();
            } else if field.is_list() {
                steps.next();
            }
            parent = field.kind().as_message()?.clone();
        };
        // The JSON of a well-known type does not consist of its fields.
        if field.supports_presence() || parent.package_name() == "google.protobuf" {
            return None;
        }
        let mut out = Output::new(0, usize::MAX);
        render(&Value::default_value_for_field(&field), &field.kind(), &mut out).ok()?;
        out.finish().ok()
    }

    /// Returns the message type `name` of the file, or its first one.
    fn message_type(&self, name: Option<&str>) -> Option<MessageDescriptor> {
        let descriptor = match name {
            Some(name) => self.file.parent_pool().get_message_by_name(name),
            None => self.file.messages().next(),
        };
        descriptor.filter(|descriptor| descriptor.parent_file() == self.file)
    }

    /// Decodes a message as the type that its indexes select. If they select several types, depending on the serializer,
    /// it prefers the first that declares all fields of the message.
    fn decode(&self, bytes: &[u8], bytes_max: usize) -> Result<DynamicMessage, ValueError> {
        let decode_as = |descriptor: &MessageDescriptor, body: &[u8]| -> Result<_, ValueError> {
            charge_message(descriptor, body, 0, self.value_bytes, &mut Budget::new(bytes_max))?;
            Ok(DynamicMessage::decode(descriptor.clone(), body)?)
        };
        let numberings = [MapEntries::Declared, MapEntries::Omitted, MapEntries::First];
        let types = numberings.map(|entries| self.read_indexes(bytes, entries));
        let mut types = Vec::from_iter(types.into_iter().flatten());
        types.dedup_by(|a, b| a.0 == b.0);
        if types.len() > 1 {
            let mut messages = types.iter().filter_map(|(it, body)| decode_as(it, body).ok());
            if let Some(message) = messages.find(|it| it.unknown_fields().next().is_none()) {
                return Ok(message);
            }
        }
        let (descriptor, body) = types
            .first()
            .ok_or(ValueError::Malformed("the message indexes match no message type"))?;
        decode_as(descriptor, body)
    }

    /// Reads the position of a message type in the file and in each enclosing type. An empty list means the first type.
    /// The entry type of a map is never the type of a record.
    fn read_indexes<'a>(
        &self,
        mut bytes: &'a [u8],
        entries: MapEntries,
    ) -> Option<(MessageDescriptor, &'a [u8])> {
        let mut next = || usize::try_from(read_varint(&mut bytes).ok()?).ok();
        let count = next()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { next()? })?;
        for _ in 1..count {
            let mut children = Vec::from_iter(message.child_messages());
            match entries {
                MapEntries::Declared => {}
                MapEntries::Omitted => children.retain(|child| !child.is_map_entry()),
                MapEntries::First => children.order_by_key(|child| !child.is_map_entry()),
            }
            message = children.into_iter().nth(next()?)?;
        }
        (count < 2 || !message.is_map_entry()).then_some((message, bytes))
    }
}

/// Removes the parts of a message type that could exhaust memory, and makes fields of unavailable types opaque.
fn prepare(
    message: &mut DescriptorProto,
    scope: &str,
    package: &str,
    pool: &DescriptorPool,
) -> Result<(), SchemaError> {
    // The library stores the full name of the message with each of its fields.
    let full_name = format!("{scope}.{}", message.name());
    if check_name(&full_name)?.trim_start_matches('.').starts_with("google.protobuf") {
        return Err(SchemaError::ReservedName(full_name));
    }
    message.extension.clear();
    // The library collects one error for each pair of a number and a reserved range that contains it.
    message.reserved_range.clear();
    message.enum_type.iter_mut().for_each(|enum_type| enum_type.reserved_range.clear());
    for field in &mut message.field {
        // The library copies the name into the error of each field that conflicts with it.
        check_name(field.name())?;
        // The library copies the default into each decoded field.
        field.default_value = None;
        let name = field.type_name().trim_start_matches('.');
        // Confluent's serializers do not register the files of these packages.
        let is_unavailable = (name.starts_with("google.") || name.starts_with("confluent."))
            && name.strip_prefix(package).is_none_or(|rest| !rest.starts_with('.'))
            && pool.get_message_by_name(name).is_none()
            && pool.get_enum_by_name(name).is_none();
        if is_unavailable {
            field.set_type(if field.r#type() == Type::Enum { Type::Int32 } else { Type::Bytes });
            field.type_name = None;
        }
    }
    message.nested_type.iter_mut().try_for_each(|nested| prepare(nested, &full_name, package, pool))
}

/// Returns true for a message type of the user that has a field of a well-known message type.
fn has_well_known_field(message: &MessageDescriptor) -> bool {
    let is_well_known = |message: &MessageDescriptor| message.package_name() == "google.protobuf";
    !is_well_known(message)
        && message.fields().any(|field| field.kind().as_message().is_some_and(is_well_known))
}

/// Returns the number of fields in the largest oneof of a message type.
fn largest_oneof(message: MessageDescriptor) -> Option<usize> {
    message.oneofs().map(|oneof| oneof.fields().count()).max()
}

/// Returns true for a map entry type on which the library would panic.
fn is_invalid_map_entry(message: &MessageDescriptor) -> bool {
    let kind = |number| {
        let field = message.get_field(number)?;
        (field.cardinality() != prost_reflect::Cardinality::Repeated).then(|| field.kind())
    };
    let is_key = |kind| {
        !matches!(kind, Kind::Message(_) | Kind::Enum(_) | Kind::Bytes | Kind::Float | Kind::Double)
    };
    message.is_map_entry() && !(kind(1).is_some_and(is_key) && kind(2).is_some())
}

/// Charges the memory that decoding `bytes` will take, which can be hundreds of times their size, and limits their depth.
fn charge_message(
    descriptor: &MessageDescriptor,
    bytes: &[u8],
    depth: usize,
    value_bytes: usize,
    budget: &mut Budget,
) -> Result<(), ValueError> {
    if depth > DEPTH_MAX {
        return Err(ValueError::MessageTooDeep);
    }
    budget.charge(OBJECT_BYTES)?;
    for field in fields(bytes) {
        let (number, value) = field.map_err(ValueError::Malformed)?;
        budget.charge(value_bytes)?;
        let wire::Value::Bytes(bytes) = value else { continue };
        match descriptor.get_field(number as u32).map(|field| field.kind()) {
            Some(Kind::Message(nested)) => {
                charge_message(&nested, bytes, depth + 1, value_bytes, budget)?
            }
            Some(Kind::String | Kind::Bytes) | None => budget.charge(bytes.len())?,
            // In a packed field, each byte can be a value.
            Some(_) => budget.charge(bytes.len().saturating_mul(size_of::<Value>()))?,
        }
    }
    Ok(())
}

/// Renders a message. The library's serializer is not used because it writes map entries in random order.
fn render_message(message: &DynamicMessage, out: &mut Output) -> Result<(), ValueError> {
    if message.descriptor().package_name() == "google.protobuf" {
        return out.value(&serde_json::to_value(message)?);
    }
    out.raw("{")?;
    for (field, value) in message.fields() {
        out.key(field.name())?;
        render(value, &field.kind(), out)?;
    }
    out.raw("}")
}

fn render(value: &Value, kind: &Kind, out: &mut Output) -> Result<(), ValueError> {
    out.separate()?;
    match value {
        Value::Bool(value) => out.value(value),
        Value::I32(value) => out.value(value),
        Value::I64(value) => out.value(value),
        Value::U32(value) => out.value(value),
        Value::U64(value) => out.value(value),
        Value::F32(value) => out.single(*value),
        Value::F64(value) => out.float(*value),
        Value::String(value) => out.value(value),
        Value::Bytes(value) => out.value(&BASE64_STANDARD.encode(value)),
        Value::EnumNumber(number) => {
            match kind.as_enum().and_then(|kind| kind.get_value(*number)) {
                Some(symbol) => out.value(symbol.name()),
                None => out.value(number),
            }
        }
        Value::Message(message) => render_message(message, out),
        Value::List(items) => {
            out.raw("[")?;
            items.iter().try_for_each(|item| render(item, kind, out))?;
            out.raw("]")
        }
        Value::Map(entries) => {
            let kind = kind
                .as_message()
                .ok_or(ValueError::Malformed("a map has no entry type"))?
                .map_entry_value_field()
                .kind();
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            out.raw("{")?;
            for (key, value) in entries {
                out.key(&match key {
                    MapKey::Bool(key) => key.to_string(),
                    MapKey::I32(key) => key.to_string(),
                    MapKey::I64(key) => key.to_string(),
                    MapKey::U32(key) => key.to_string(),
                    MapKey::U64(key) => key.to_string(),
                    MapKey::String(key) => key.clone(),
                })?;
                render(value, &kind, out)?;
            }
            out.raw("}")
        }
    }
}
