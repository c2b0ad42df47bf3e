//! Prints a descriptor, whose options are in text form, as a `.proto` file.
//!
//! Records identify their type by its position, so every message keeps its index among its siblings, which include map
//! entries and groups. Oneofs follow the other fields, because Java's serializer does not preserve their position.

use std::collections::{HashMap, HashSet};

use node_common::sort::OrderBy as _;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::symbols::{is_map_entry, is_set};
use super::text::{camel_case, quote};
use super::validate::FIELD_NUMBER_MAX;

/// Returns the options of any declaration as `name = value`.
macro_rules! options {
    ($declaration:expr) => {
        lines($declaration.options.as_ref().map(|options| &*options.uninterpreted_option))
    };
}

fn lines(options: Option<&[UninterpretedOption]>) -> Vec<String> {
    options.unwrap_or_default().iter().map(|option| option.identifier_value().to_owned()).collect()
}

#[derive(Clone, Copy)]
pub(super) struct Style {
    pub(super) sorted: bool,
    /// Prints a map as a repeated field and its entry type.
    pub(super) explicit_maps: bool,
}

/// Returns true if parsed text declares a map entry type before another message. A client that counts the messages in the
/// text would compute a different index for that message if the entry were replaced with the `map` syntax.
pub(super) fn needs_explicit_maps(message: &DescriptorProto) -> bool {
    let is_declared_entry = |nested: &DescriptorProto| {
        let options = nested.options.as_ref();
        options.is_some_and(|options| is_set(&options.uninterpreted_option, "map_entry"))
    };
    let mut rest = message.nested_type.iter().skip_while(|nested| !is_declared_entry(nested));
    rest.any(|nested| !is_map_entry(nested)) || message.nested_type.iter().any(needs_explicit_maps)
}

pub(super) fn file(file: &FileDescriptorProto, style: Style) -> String {
    let is_proto3 = file.syntax() == "proto3";
    let mut printer = Printer { out: String::new(), depth: 0, style, is_proto3 };
    printer.line(if is_proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    let mut package = String::new();
    if !file.package().is_empty() {
        printer.line(&format!("package {};", file.package()));
        package = format!(".{}", file.package());
    }
    let public: HashSet<_> = file.public_dependency.iter().map(|index| *index as usize).collect();
    let mut imports: Vec<_> = file.dependency.iter().enumerate().collect();
    imports.order_by_key(|&(index, name)| (public.contains(&index), style.sorted.then_some(name)));
    if !imports.is_empty() {
        printer.line("");
    }
    for (index, name) in imports {
        let modifier = if public.contains(&index) { "public " } else { "" };
        printer.line(&format!("import {modifier}{};", quote(name.as_bytes())));
    }
    printer.line("");
    printer.options(&options!(file));
    let scope = printer.scope(package, &file.message_type, &[], &file.extension);
    printer.finish_scope(scope, &file.extension, &file.enum_type);
    for service in &file.service {
        printer.open(&format!("service {}", service.name()), &options!(service));
        for method in &service.method {
            let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
            let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
            let output = format!("{}{}", stream(method.server_streaming()), method.output_type());
            let header = format!("rpc {}({input}) returns ({output})", method.name());
            let options = options!(method);
            // For an empty body, protoc would add empty options to the descriptor.
            if options.is_empty() {
                printer.line(&format!("{header};"));
            } else {
                printer.open(&header, &options);
                printer.close();
            }
        }
        printer.close();
    }
    printer.out
}

/// Returns the full name of a message or enum, or the keyword of a scalar type.
pub(super) fn type_name(kind: Type, name: &str) -> String {
    match name {
        "" => kind.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
        name => name.to_owned(),
    }
}

struct Printer {
    out: String,
    depth: usize,
    style: Style,
    is_proto3: bool,
}

/// The messages of a file or of a message.
struct Scope<'a> {
    name: String,
    remaining: std::vec::IntoIter<&'a DescriptorProto>,
    /// The map entries and groups, by the name of the field that declares them.
    inline: HashMap<&'a str, &'a DescriptorProto>,
    /// The other messages, by name.
    ordinary: HashMap<&'a str, &'a DescriptorProto>,
}

impl Printer {
    fn line(&mut self, line: &str) {
        self.out.extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
    }

    fn options(&mut self, options: &[String]) {
        options.iter().for_each(|option| self.line(&format!("option {option};")));
    }

    fn open(&mut self, header: &str, options: &[String]) {
        self.line(&format!("{header} {{"));
        self.depth += 1;
        self.options(options);
    }

    fn close(&mut self) {
        self.depth -= 1;
        self.line("}");
    }

    fn scope<'a>(
        &self,
        name: String,
        messages: &'a [DescriptorProto],
        fields: &'a [FieldDescriptorProto],
        extensions: &'a [FieldDescriptorProto],
    ) -> Scope<'a> {
        let mut ordinary: HashMap<_, _> =
            messages.iter().map(|message| (message.name(), message)).collect();
        let mut inline = HashMap::new();
        let prefix = format!("{name}.");
        // The sorted text must not depend on the position of a map among the messages.
        let mut unplaced = HashSet::new();
        for field in fields.iter().chain(extensions) {
            let local =
                field.type_name().strip_prefix(prefix.as_str()).unwrap_or(field.type_name());
            let Some(&message) = ordinary.get(local) else { continue };
            let is_map = !self.style.explicit_maps
                && field.label() == Label::Repeated
                && local == camel_case(&format!("_{}_entry", field.name()))
                && message.field.iter().map(|field| (field.name(), field.number())).eq([("key", 1), ("value", 2)])
                && message.options.as_ref().is_some_and(|options| {
                    matches!(&*options.uninterpreted_option, [only] if only.identifier_value() == "map_entry = true")
                });
            if is_map || field.r#type() == Type::Group {
                ordinary.remove(local);
                inline.insert(field.name(), message);
            }
            if is_map && self.style.sorted {
                unplaced.insert(local);
            }
        }
        let placed: Vec<_> = messages.iter().filter(|it| !unplaced.contains(it.name())).collect();
        Scope { name, remaining: placed.into_iter(), inline, ordinary }
    }

    /// Prints the messages up to the next map entry or group.
    fn messages(&mut self, scope: &mut Scope<'_>) {
        for message in scope.remaining.by_ref() {
            if !scope.ordinary.contains_key(message.name()) {
                break;
            }
            self.message(&format!("message {}", message.name()), message, &scope.name);
        }
    }

    fn messages_before(&mut self, field: &FieldDescriptorProto, scope: &mut Scope<'_>) {
        let is_placed = !self.style.sorted || field.r#type() == Type::Group;
        if is_placed && scope.inline.contains_key(field.name()) {
            self.messages(scope);
        }
    }

    fn finish_scope(
        &mut self,
        mut scope: Scope<'_>,
        extensions: &[FieldDescriptorProto],
        enums: &[EnumDescriptorProto],
    ) {
        for field in extensions {
            self.messages_before(field, &mut scope);
            self.open(&format!("extend {}", field.extendee()), &[]);
            self.field(field, &scope);
            self.close();
        }
        self.messages(&mut scope);
        for source in enums {
            self.open(&format!("enum {}", source.name()), &options!(source));
            let ranges = source.reserved_range.iter().map(|range| (range.start(), range.end()));
            self.reserved(ranges.collect(), i32::MAX, source.reserved_name.clone());
            let mut values: Vec<_> = source.value.iter().collect();
            // The first value is the default.
            if let (true, [_, others @ ..]) = (self.style.sorted, values.as_mut_slice()) {
                others.order_by_key(|value| value.number());
            }
            for value in values {
                let options = brackets(&options!(value));
                self.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
            self.close();
        }
    }

    fn message(&mut self, header: &str, message: &DescriptorProto, parent: &str) {
        self.open(header, &options!(message));
        let ranges = message
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end().saturating_sub(1)));
        self.reserved(ranges.collect(), FIELD_NUMBER_MAX, message.reserved_name.clone());
        let name = format!("{parent}.{}", message.name());
        let mut scope = self.scope(name, &message.nested_type, &message.field, &message.extension);
        let mut fields: Vec<_> = message.field.iter().collect();
        fields.order_by_key(|field| (oneof(field), field.number.filter(|_| self.style.sorted)));
        let mut blocks: Vec<_> =
            fields.chunk_by(|a, b| oneof(a).is_some() && oneof(a) == oneof(b)).collect();
        if self.style.sorted {
            blocks.order_by_key(|block| {
                block.first().map(|first| (oneof(first).is_some(), first.number))
            });
        }
        for block in blocks {
            block.iter().for_each(|field| self.messages_before(field, &mut scope));
            let declaration = block.first().and_then(|first| message.oneof_decl.get(oneof(first)?));
            if let Some(declaration) = declaration {
                self.open(&format!("oneof {}", declaration.name()), &options!(declaration));
            }
            block.iter().for_each(|field| self.field(field, &scope));
            if declaration.is_some() {
                self.close();
            }
        }
        for numbers in &message.extension_range {
            let range = range(numbers.start(), numbers.end().saturating_sub(1), FIELD_NUMBER_MAX);
            self.line(&format!("extensions {range}{};", brackets(&options!(numbers))));
        }
        self.finish_scope(scope, &message.extension, &message.enum_type);
        self.close();
    }

    fn field(&mut self, field: &FieldDescriptorProto, scope: &Scope<'_>) {
        let mut options = options!(field);
        options.extend(field.default_value.as_ref().filter(|_| !self.is_proto3).map(|value| {
            match field.r#type() {
                Type::String => format!("default = {}", quote(value.as_bytes())),
                Type::Bytes => format!("default = \"{value}\""),
                _ => format!("default = {value}"),
            }
        }));
        if !field.json_name().is_empty() && field.json_name() != camel_case(field.name()) {
            options.push(format!("json_name = {}", quote(field.json_name().as_bytes())));
        }
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            _ if oneof(field).is_some() || (self.is_proto3 && !field.proto3_optional()) => "",
            Label::Optional => "optional ",
        };
        let kind = |field: &FieldDescriptorProto| type_name(field.r#type(), field.type_name());
        let name = field.name();
        let number = format!("{}{}", field.number(), brackets(&options));
        match scope.inline.get(name) {
            Some(group) if field.r#type() == Type::Group => {
                self.message(
                    &format!("{label}group {} = {number}", group.name()),
                    group,
                    &scope.name,
                );
            }
            Some(entry) => {
                let kinds: Vec<_> = entry.field.iter().map(kind).collect();
                self.line(&format!("map<{}> {name} = {number};", kinds.join(", ")));
            }
            None => self.line(&format!("{label}{} {name} = {number};", kind(field))),
        }
    }

    fn reserved(&mut self, mut ranges: Vec<(i32, i32)>, max: i32, mut names: Vec<String>) {
        if self.style.sorted {
            ranges.order_by(Ord::cmp);
            names.order_by(Ord::cmp);
        }
        let ranges = ranges.into_iter().map(|(first, last)| range(first, last, max));
        for item in ranges.chain(names.iter().map(|name| quote(name.as_bytes()))) {
            self.line(&format!("reserved {item};"));
        }
    }
}

/// Returns the index of a field's oneof, unless that oneof only represents the label `optional`.
fn oneof(field: &FieldDescriptorProto) -> Option<usize> {
    field.oneof_index.filter(|_| !field.proto3_optional()).map(|index| index as usize)
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn brackets(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}
