//! The rules for changing a Protobuf schema. Messages are matched by full name, also in imports, and fields by number.

use std::collections::{HashMap, HashSet};

use node_common::sort::OrderBy as _;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::ProtoFile;
use super::print::type_name;
use super::symbols::{Field, Message, Symbol, Symbols};
use super::validate::{LENGTH, wire_type};
use crate::rejection::{INCOMPATIBILITIES_MAX, Incompatibility};

impl ProtoFile {
    /// Returns the reasons why `reader` cannot read all messages of `writer`.
    pub(crate) fn incompatibilities(reader: &Self, writer: &Self) -> Vec<Incompatibility> {
        let reader = &reader.symbols;
        let writer = &writer.symbols;
        let mut check = Comparison { reader, writer, found: Vec::new() };
        if reader.package != writer.package {
            let [new, old] = [reader, writer].map(|file| file.package.trim_start_matches('.'));
            let message = format!("the reader has the package '{new}', but the writer has '{old}'");
            check.report("/", "PACKAGE_CHANGED", &message);
            return check.found;
        }
        check.removed(&writer.messages);
        let mut symbols: Vec<_> = writer.by_name.iter().collect();
        symbols.order_by(|a, b| a.0.cmp(b.0));
        for (name, old) in symbols {
            match (reader.by_name.get(name), old) {
                (Some(_), Symbol::Import(messages)) => check.removed(messages),
                (Some(Symbol::Message(new)), Symbol::Message(old))
                    if !(new.is_map_entry && old.is_map_entry) =>
                {
                    check.removed(&old.nested);
                    check.fields(new, old);
                    check.oneofs(new, old);
                }
                _ => {}
            }
        }
        check.found
    }
}

struct Comparison<'a> {
    reader: &'a Symbols,
    writer: &'a Symbols,
    found: Vec<Incompatibility>,
}

impl Comparison<'_> {
    fn report(&mut self, path: &str, rule: &'static str, message: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            let path = path.trim_start_matches('.').to_owned();
            self.found.push(Incompatibility { path, rule, message: message.to_owned() });
        }
    }

    fn removed(&mut self, messages: &[String]) {
        for name in messages {
            if self.reader.message(name).is_none() && map_entry(self.writer, name).is_none() {
                self.report(name, "MESSAGE_REMOVED", "the reader lacks this message of the writer");
            }
        }
    }

    fn fields(&mut self, reader: &Message, writer: &Message) {
        for (from, to, rule, message) in [
            (reader, writer, "REQUIRED_FIELD_ADDED", "only the reader requires this field"),
            (writer, reader, "REQUIRED_FIELD_REMOVED", "only the writer requires this field"),
        ] {
            for field in from.fields.values().filter(|field| field.label == Label::Required) {
                if to.fields.get(&field.number).is_none_or(|other| other.label != Label::Required) {
                    self.report(&path(from, field), rule, message);
                }
            }
        }
        for new in reader.fields.values() {
            let Some(old) = writer.fields.get(&new.number) else { continue };
            let path = path(reader, new);
            // Renaming a map also renames its entry type.
            match (map_entry(self.reader, &new.type_name), map_entry(self.writer, &old.type_name)) {
                (Some(new), Some(old)) => {
                    for (new, old) in new.fields.values().zip(old.fields.values()) {
                        self.types(&format!("{path}.{}", new.name), new, old);
                    }
                }
                _ => self.types(&path, new, old),
            }
        }
    }

    fn types(&mut self, path: &str, new: &Field, old: &Field) {
        let is_message = |field: &Field| matches!(field.kind, Type::Message | Type::Group);
        let rule = if family(new.kind) != family(old.kind) {
            if is_message(new) || is_message(old) {
                "FIELD_KIND_CHANGED"
            } else {
                "FIELD_SCALAR_KIND_CHANGED"
            }
        } else if is_message(new) && new.type_name != old.type_name {
            "FIELD_NAMED_TYPE_CHANGED"
        } else if old.label == Label::Repeated
            && new.label != old.label
            && wire_type(old.kind) != LENGTH
        {
            // A singular field cannot read packed numbers.
            "FIELD_NUMERIC_LABEL_CHANGED"
        } else {
            return;
        };
        let [new, old] = [new, old].map(|field| {
            let label = if field.label == Label::Repeated { "repeated " } else { "" };
            format!("{label}{}", type_name(field.kind, &field.type_name))
        });
        self.report(path, rule, &format!("the reader has {new}, but the writer has {old}"));
    }

    fn oneofs(&mut self, reader: &Message, writer: &Message) {
        let names: HashSet<_> =
            reader.fields.values().filter_map(|field| field.oneof.as_ref()).collect();
        // For each oneof of the reader, the first of its fields that the writer has.
        let mut firsts = HashMap::new();
        for old in writer.fields.values() {
            let oneof = reader.fields.get(&old.number).and_then(|new| new.oneof.as_ref());
            if let Some(name) =
                old.oneof.as_ref().filter(|name| names.contains(name) && oneof != Some(*name))
            {
                let message = format!("the reader's oneof {name} lacks this field of the writer");
                self.report(&path(writer, old), "ONEOF_FIELD_REMOVED", &message);
            }
            let Some(name) = oneof else { continue };
            let first: &Field = firsts.entry(name).or_insert(old);
            let rule = match (&first.oneof, &old.oneof) {
                (None, None) if first.number != old.number => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                (a, b) if a != b => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            let message = format!(
                "the writer can also set {}, but the reader's oneof {name} keeps only one field",
                first.name
            );
            self.report(&path(writer, old), rule, &message);
        }
    }
}

fn path(message: &Message, field: &Field) -> String {
    format!("{}.{}", message.name, field.name)
}

fn map_entry<'a>(symbols: &'a Symbols, name: &str) -> Option<&'a Message> {
    symbols.message(name).filter(|message| message.is_map_entry)
}

/// Returns the same value for the types that the Protobuf language guide lists as compatible.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}
