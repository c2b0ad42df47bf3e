//! Checks an encoded message against its type in one pass, without decoding it into values.
//!
//! Unknown fields and enum values are valid, because applications forward them. A known field must have its wire type.

use node_common::protobuf::{array, varint};
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use protocol_codec::records::varint::read_varint;

use super::ProtoFile;
use super::symbols::{Field, Message};
use crate::rejection::InvalidPayload;
use crate::wire::Payload;

pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The deepest nesting of messages, as in the parsers for Java and C++.
const DEPTH_MAX: usize = 100;

/// The wire types.
pub(super) const VARINT: u64 = 0;
pub(super) const FIXED64: u64 = 1;
pub(super) const LENGTH: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
pub(super) const FIXED32: u64 = 5;

impl ProtoFile {
    /// Checks that the payload is a message of the type that its indexes select, in either numbering.
    pub(crate) fn validate(&self, payload: Payload<'_>) -> Result<(), InvalidPayload> {
        let unknown = || "the message indexes match no message type".to_owned();
        let mut failure: Option<(&Message, String)> = None;
        for counts_entries in [self.has_explicit_maps, !self.has_explicit_maps] {
            if let Some((message, mut body)) = self.select(payload, counts_entries)
                && failure.as_ref().is_none_or(|(tried, _)| tried.name != message.name)
            {
                let Err(reason) = self.check_message(message, &mut body, None, 0) else {
                    return Ok(());
                };
                failure.get_or_insert((message, reason));
            }
        }
        Err(InvalidPayload::Mismatch(failure.map_or_else(unknown, |(_, reason)| reason)))
    }

    /// Returns the full name of the payload's message type.
    pub(crate) fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        let select = |counts_entries| self.select(payload, counts_entries);
        let (message, _) =
            select(self.has_explicit_maps).or_else(|| select(!self.has_explicit_maps))?;
        Some(message.name.trim_start_matches('.').to_owned())
    }

    /// Reads the position of a message type in the file and in each enclosing type. An empty list means the first type.
    ///
    /// Most serializers count the entry types that their schema declares, but Go's always counts them, and JavaScript's
    /// never does. An entry type is never the type of a record.
    fn select<'a>(
        &self,
        payload: Payload<'a>,
        counts_entries: bool,
    ) -> Option<(&Message, &'a [u8])> {
        let mut bytes = payload.indexes.unwrap_or(payload.body);
        let mut next = || usize::try_from(read_varint(&mut bytes).ok()?).ok();
        let count = next()?;
        let first = if count == 0 { 0 } else { next()? };
        let mut message = self.symbols.message(self.symbols.messages.get(first)?)?;
        for _ in 1..count {
            let index = if counts_entries { next()? } else { *message.declared.get(next()?)? };
            message = self
                .symbols
                .message(message.nested.get(index)?)
                .filter(|child| !child.is_map_entry)?;
        }
        Some((message, if payload.indexes.is_some() { payload.body } else { bytes }))
    }

    /// Consumes `bytes` entirely, or up to the end of the group with the field number `group`.
    fn check_message(
        &self,
        message: &Message,
        bytes: &mut &[u8],
        group: Option<u64>,
        depth: usize,
    ) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(format!("the message is nested more than {DEPTH_MAX} levels deep"));
        }
        let mut present = std::collections::BTreeSet::new();
        while group.is_some() || !bytes.is_empty() {
            let tag = varint(bytes)?;
            let number = tag >> 3;
            let wire = tag & 7;
            if wire == GROUP_END && group == Some(number) {
                break;
            }
            match message.fields.get(&number) {
                Some(field) => {
                    let result = self.check_field(field, wire, message.is_proto3, bytes, depth);
                    result.map_err(|reason| format!("{:.60}: {reason}", field.name))?;
                    present.extend((field.label == Label::Required).then_some(number));
                }
                None if number == 0 || number > FIELD_NUMBER_MAX as u64 => {
                    return Err(format!("{number} is not a valid field number"));
                }
                None if wire == GROUP_START => {
                    self.check_message(&Message::default(), bytes, Some(number), depth + 1)?;
                }
                None if wire == LENGTH => _ = read_bytes(bytes)?,
                None => _ = read_number(bytes, wire)?,
            }
        }
        let missing = message.required.iter().find(|number| !present.contains(*number));
        match missing.and_then(|number| message.fields.get(number)) {
            Some(field) => Err(format!("the required field {} is missing", field.name)),
            None => Ok(()),
        }
    }

    fn check_field(
        &self,
        field: &Field,
        wire: u64,
        is_proto3: bool,
        bytes: &mut &[u8],
        depth: usize,
    ) -> Result<(), String> {
        let expected = wire_type(field.kind);
        let nested = || self.symbols.message(&field.type_name).ok_or("the type is not a message");
        match (expected, field.kind) {
            (VARINT | FIXED32 | FIXED64, _) if wire == LENGTH && field.label == Label::Repeated => {
                let mut packed = read_bytes(bytes)?;
                while !packed.is_empty() {
                    read_number(&mut packed, expected)?;
                }
            }
            _ if wire != expected => {
                return Err(format!("expected wire type {expected}, found {wire}"));
            }
            (_, Type::Group) => {
                self.check_message(nested()?, bytes, Some(field.number), depth + 1)?
            }
            (_, Type::Message) => {
                self.check_message(nested()?, &mut read_bytes(bytes)?, None, depth + 1)?
            }
            (_, Type::String) if is_proto3 => {
                std::str::from_utf8(read_bytes(bytes)?)
                    .map_err(|_| "the string is not valid UTF-8")?;
            }
            (LENGTH, _) => _ = read_bytes(bytes)?,
            _ => _ = read_number(bytes, wire)?,
        }
        Ok(())
    }
}

pub(super) fn wire_type(kind: Type) -> u64 {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => FIXED64,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => FIXED32,
        Type::String | Type::Bytes | Type::Message => LENGTH,
        Type::Group => GROUP_START,
        _ => VARINT,
    }
}

pub(super) fn read_number(bytes: &mut &[u8], wire: u64) -> Result<u64, &'static str> {
    match wire {
        VARINT => varint(bytes),
        FIXED64 => array(bytes).map(u64::from_le_bytes),
        FIXED32 => array(bytes).map(u32::from_le_bytes).map(u64::from),
        _ => Err("unexpected wire type"),
    }
}

fn read_bytes<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    let length = usize::try_from(varint(bytes)?).map_err(|_| "a length is too large")?;
    bytes.split_off(..length).ok_or("unexpected end of data")
}
