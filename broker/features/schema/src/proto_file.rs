//! Protobuf schemas, which clients send as the text of a `.proto` file or as its descriptor in base64.
//!
//! `protox-parse` parses the text. Names and options are resolved here, because the descriptor pool of `prost-reflect` does
//! not bound its recursion or memory. Every schema is compiled from its canonical text in the end, so both encodings give
//! the same result, and stored text can always be parsed again.
//!
//! A record names its type by its index among the nested types. Java's deserializer counts the messages in the text, and
//! Python's counts those in the descriptor, so both must have the same order. A descriptor therefore keeps its map entries
//! as messages in the text if they affect an index, and the entries of the `map` syntax come last in the descriptor.

mod built_in;
mod compatibility;
mod identity;
mod options;
mod print;
mod symbols;
#[cfg(test)]
mod tests;
mod text;
mod validate;

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use node_common::sort::OrderBy as _;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use self::options::Form;
use self::print::Style;
use self::symbols::{Symbols, is_map_entry};
use crate::Budget;
use crate::rejection::InvalidSchema;

/// The limit for the bytes that one compilation allocates or hashes. It allows about 10,000 fields.
const WORK_BYTES_MAX: usize = 64 << 20;

/// A compiled `.proto` file.
#[derive(Debug)]
pub(crate) struct ProtoFile {
    symbols: Symbols,
    canonical: String,
    normalized: Arc<str>,
    /// The name and normalized text of each direct or indirect import. Only some serializers register the built-in
    /// files, so those are omitted.
    imports: BTreeSet<(String, Arc<str>)>,
    descriptor: Vec<u8>,
    /// Whether the indexes of records count map entries.
    pub(crate) has_explicit_maps: bool,
    /// The name of a nested message that follows a map.
    pub(crate) ambiguous_message: Option<String>,
}

impl ProtoFile {
    /// Parses text or a descriptor, and charges the memory of the result. `references` has the imported files by name.
    pub(crate) fn parse(
        text: &str,
        references: &[(&str, &Self)],
        budget: &mut Budget,
    ) -> Result<Self, InvalidSchema> {
        let imports: Vec<_> =
            references.iter().map(|(name, file)| (*name, &file.symbols)).collect();
        // Every statement contains a semicolon or a brace, so text is never valid base64.
        let text = match BASE64_STANDARD.decode(text.trim()) {
            Ok(bytes) if bytes.is_empty() => return Err(invalid("the schema is empty")),
            Ok(bytes) => decompile(&bytes, &imports)?,
            Err(_) => text.to_owned(),
        };
        let mut file = Self::compile(&text, &imports)?;
        if file.canonical != text {
            file = Self::compile(&file.canonical, &imports)?;
        }
        let mut seen = BTreeSet::new();
        for (name, import) in references {
            if file.symbols.by_name.contains_key(format!("/{name}").as_str())
                && built_in::FILES.iter().all(|built_in| built_in.name != *name)
                && seen.insert(*name)
            {
                file.imports.insert(((*name).to_owned(), Arc::clone(&import.normalized)));
                file.imports.extend(import.imports.iter().cloned());
            }
        }
        let imported: usize = file.imports.iter().map(|(name, text)| name.len() + text.len()).sum();
        let text_bytes = file.canonical.len() + file.normalized.len() + file.descriptor.len();
        charge(budget, 2 * text_bytes + imported + file.symbols.estimated_bytes())?;
        Ok(file)
    }

    fn compile(text: &str, imports: &[(&str, &Symbols)]) -> Result<Self, InvalidSchema> {
        let work = &mut Budget::new(WORK_BYTES_MAX);
        let mut file = text::parse(text, work)?;
        let ambiguous_message = message_after_map(&file.message_type);
        let explicit_maps = file.message_type.iter().any(print::needs_explicit_maps);
        if explicit_maps {
            move_implicit_entries(&mut file.message_type);
        }
        let symbols = Symbols::link(&mut file, imports, work)?;
        let printable =
            decode(&options::convert(&file.encode_to_vec(), Form::Text, &symbols, work)?)?;
        move_implicit_entries(&mut file.message_type);
        Ok(Self {
            canonical: print::file(&printable, Style { sorted: false, explicit_maps }),
            normalized: print::file(&printable, Style { sorted: true, explicit_maps: false })
                .into(),
            imports: BTreeSet::new(),
            descriptor: options::convert(&file.encode_to_vec(), Form::Binary, &symbols, work)?,
            has_explicit_maps: explicit_maps,
            ambiguous_message,
            symbols,
        })
    }

    /// Returns the text without comments and with fully qualified names.
    pub(crate) fn canonical(&self) -> String {
        self.canonical.clone()
    }

    /// Returns the canonical text with sorted imports, fields, enum values and reservations.
    pub(crate) fn normalized(&self) -> String {
        self.normalized.to_string()
    }

    /// Returns the `FileDescriptorProto` in base64.
    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.descriptor)
    }
}

/// Returns the text of a descriptor.
fn decompile(bytes: &[u8], imports: &[(&str, &Symbols)]) -> Result<String, InvalidSchema> {
    let work = &mut Budget::new(WORK_BYTES_MAX);
    let mut file = decode(&options::convert(bytes, Form::Minimal, &Symbols::default(), work)?)?;
    if !matches!(file.syntax(), "" | "proto2" | "proto3") {
        let syntax = file.syntax();
        return Err(invalid(format!("the syntax is {syntax}, but must be proto2 or proto3")));
    }
    let symbols = Symbols::link(&mut file, imports, work)?;
    let printable = decode(&options::convert(bytes, Form::Text, &symbols, work)?)?;
    Ok(print::file(&printable, Style { sorted: false, explicit_maps: true }))
}

/// Returns the name of a message that follows a map entry type among its siblings, at any depth.
fn message_after_map(messages: &[DescriptorProto]) -> Option<String> {
    let mut rest = messages.iter().skip_while(|message| !is_map_entry(message));
    let found = rest.find(|message| !is_map_entry(message)).map(|it| it.name().to_owned());
    found.or_else(|| messages.iter().find_map(|message| message_after_map(&message.nested_type)))
}

/// Moves the entry types that the parser has added for the `map` syntax behind the declared messages.
fn move_implicit_entries(messages: &mut [DescriptorProto]) {
    for message in messages {
        message
            .nested_type
            .order_by_key(|nested| nested.options.as_ref().is_some_and(|it| it.map_entry()));
        move_implicit_entries(&mut message.nested_type);
    }
}

fn decode(bytes: &[u8]) -> Result<FileDescriptorProto, InvalidSchema> {
    FileDescriptorProto::decode(bytes).map_err(invalid)
}

fn charge(budget: &mut Budget, bytes: usize) -> Result<(), InvalidSchema> {
    budget.charge(bytes).map_err(|error| invalid(format!("the schema is too large: {error}")))
}

fn invalid(reason: impl std::fmt::Display) -> InvalidSchema {
    InvalidSchema(crate::shorten(&reason))
}
