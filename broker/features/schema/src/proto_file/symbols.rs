//! Resolves the names in a descriptor and checks its declarations. Every full name starts with a dot.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::{built_in, charge, invalid, text};
use crate::rejection::InvalidSchema;
use crate::{Budget, NAME_BYTES_MAX};

/// The estimated memory of a declaration without its names.
const DECLARATION_BYTES: usize = 256;

/// The declarations of a file and of its direct and indirect imports.
#[derive(Debug, Default)]
pub(super) struct Symbols {
    /// The package as a full name, or an empty string.
    pub(super) package: String,
    /// The full names of the file's top-level messages.
    pub(super) messages: Arc<[String]>,
    /// An extension is also listed as `extendee:number`, and an import as `/file`.
    pub(super) by_name: HashMap<Arc<str>, Symbol>,
}

#[derive(Clone, Debug)]
pub(super) enum Symbol {
    Message(Arc<Message>),
    Enum(Arc<Enum>),
    Extension(Arc<Field>),
    /// The top-level messages of an imported file.
    Import(Arc<[String]>),
}

#[derive(Debug, Default)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) fields: BTreeMap<u64, Field>,
    pub(super) numbers: HashMap<String, u64>,
    pub(super) required: Vec<u64>,
    pub(super) nested: Vec<String>,
    /// The positions in `nested` of the types that are not map entries.
    pub(super) declared: Vec<usize>,
    pub(super) is_map_entry: bool,
    pub(super) is_proto3: bool,
}

#[derive(Debug)]
pub(super) struct Field {
    /// The simple name of a field, or the full name of an extension.
    pub(super) name: String,
    pub(super) number: u64,
    pub(super) label: Label,
    pub(super) kind: Type,
    /// The full name of a message or an enum, or an empty string.
    pub(super) type_name: String,
    pub(super) oneof: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Enum {
    pub(super) numbers: HashMap<String, u64>,
    pub(super) names: HashMap<u64, String>,
}

impl Symbols {
    /// Collects the declarations of `file`, and replaces its type names with full names.
    pub(super) fn link(
        file: &mut FileDescriptorProto,
        imports: &[(&str, &Self)],
        work: &mut Budget,
    ) -> Result<Self, InvalidSchema> {
        let package =
            if file.package().is_empty() { String::new() } else { join("", file.package())? };
        let is_proto3 = file.syntax() == "proto3";
        let mut linker =
            Linker { symbols: Self::default(), names: HashSet::new(), is_proto3, work };
        for name in &file.dependency {
            let reference = imports.iter().find(|import| import.0 == name.as_str());
            let import = match reference {
                Some(reference) => reference.1,
                None => built_in::file(name)?,
            };
            linker.add(&format!("/{name}"), Symbol::Import(import.messages.clone()));
            for (name, symbol) in &import.by_name {
                charge(linker.work, 64 + name.len())?;
                linker.symbols.by_name.entry(name.clone()).or_insert_with(|| symbol.clone());
            }
        }
        linker.declare_types(&package, &file.message_type, &file.enum_type)?;
        let messages = linker.define(&package, &mut file.message_type, &mut file.extension)?;
        for service in &mut file.service {
            let scope = linker.declare(&package, service.name())?;
            for method in &mut service.method {
                linker.declare(&scope, method.name())?;
                method.input_type = Some(linker.resolve(&package, method.input_type())?.0);
                method.output_type = Some(linker.resolve(&package, method.output_type())?.0);
            }
        }
        Ok(Self { package, messages: messages.into(), by_name: linker.symbols.by_name })
    }

    pub(super) fn message(&self, name: &str) -> Option<&Message> {
        match self.by_name.get(name)? {
            Symbol::Message(message) => Some(message),
            _ => None,
        }
    }

    /// Returns the memory that the declarations keep allocated, including the part that other files share.
    pub(super) fn estimated_bytes(&self) -> usize {
        let named = |name: &String| DECLARATION_BYTES + 2 * name.len();
        let field = |field: &Field| {
            named(&field.name) + field.type_name.len() + field.oneof.as_ref().map_or(0, String::len)
        };
        let contents = |symbol: &Symbol| match symbol {
            Symbol::Message(message) => message.fields.values().map(field).sum::<usize>(),
            Symbol::Enum(values) => values.numbers.keys().map(named).sum(),
            Symbol::Extension(extension) => field(extension),
            Symbol::Import(messages) => messages.iter().map(named).sum(),
        };
        let symbols = self.by_name.iter();
        symbols.map(|(name, symbol)| 4 * (DECLARATION_BYTES + name.len()) + contents(symbol)).sum()
    }
}

struct Linker<'a> {
    symbols: Symbols,
    /// The full names of everything that the file declares.
    names: HashSet<String>,
    is_proto3: bool,
    work: &'a mut Budget,
}

impl Linker<'_> {
    fn add(&mut self, name: &str, symbol: Symbol) {
        self.symbols.by_name.insert(name.into(), symbol);
    }

    fn declare(&mut self, scope: &str, name: &str) -> Result<String, InvalidSchema> {
        let name = join(scope, name)?;
        charge(self.work, DECLARATION_BYTES + 2 * name.len())?;
        if self.symbols.by_name.contains_key(name.as_str()) || !self.names.insert(name.clone()) {
            return Err(invalid(format!("{name} is defined twice")));
        }
        Ok(name)
    }

    /// Adds the enums, and the messages without their fields, which may refer to later types.
    fn declare_types(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) -> Result<(), InvalidSchema> {
        for message in messages {
            let name = self.declare(scope, message.name())?;
            self.add(&name, Symbol::Message(Arc::default()));
            self.declare_types(&name, &message.nested_type, &message.enum_type)?;
        }
        for source in enums {
            let name = self.declare(scope, source.name())?;
            if source.value.first().is_none_or(|first| self.is_proto3 && first.number() != 0) {
                return Err(invalid(format!("{name} needs a first value, which is 0 in proto3")));
            }
            let mut values = Enum::default();
            for value in &source.value {
                // Java, unlike protoc, accepts the same value name in two enums of one scope.
                self.declare(&name, value.name())?;
                values.numbers.insert(value.name().to_owned(), value.number() as u64);
                values
                    .names
                    .entry(value.number() as u64)
                    .or_insert_with(|| value.name().to_owned());
            }
            let allows_alias = source.options.as_ref().is_some_and(|options| {
                options.allow_alias() || is_set(&options.uninterpreted_option, "allow_alias")
            });
            if values.names.len() < values.numbers.len() && !allows_alias {
                return Err(invalid(format!("{name} uses a number twice without allow_alias")));
            }
            self.add(&name, Symbol::Enum(Arc::new(values)));
        }
        Ok(())
    }

    /// Adds the fields and extensions of a scope, and returns the full names of its messages.
    fn define(
        &mut self,
        scope: &str,
        messages: &mut [DescriptorProto],
        extensions: &mut [FieldDescriptorProto],
    ) -> Result<Vec<String>, InvalidSchema> {
        for source in extensions {
            let field = Field { name: join(scope, source.name())?, ..self.field(scope, source)? };
            let extendee = self.resolve(scope, source.extendee())?.0;
            let field = Arc::new(field);
            self.add(&format!("{extendee}:{}", field.number), Symbol::Extension(field.clone()));
            self.add(&field.name, Symbol::Extension(field.clone()));
            source.extendee = Some(extendee);
        }
        let mut names = Vec::new();
        for source in messages {
            let name = join(scope, source.name())?;
            let message = self.message(&name, source)?;
            self.add(&name, Symbol::Message(Arc::new(message)));
            names.push(name);
        }
        Ok(names)
    }

    fn message(
        &mut self,
        name: &str,
        source: &mut DescriptorProto,
    ) -> Result<Message, InvalidSchema> {
        let mut message = Message {
            name: name.to_owned(),
            nested: self.define(name, &mut source.nested_type, &mut source.extension)?,
            declared: (0..source.nested_type.len())
                .filter(|index| !is_map_entry(&source.nested_type[*index]))
                .collect(),
            is_map_entry: is_map_entry(source),
            is_proto3: self.is_proto3,
            ..Message::default()
        };
        for oneof in &source.oneof_decl {
            self.declare(name, oneof.name())?;
        }
        for declared in &mut source.field {
            let mut field = self.field(name, declared)?;
            if let Some(index) = declared.oneof_index.filter(|_| !declared.proto3_optional()) {
                let oneof = source.oneof_decl.get(index as usize);
                let oneof = oneof.ok_or_else(|| invalid(format!("{name} has no oneof {index}")))?;
                field.oneof = Some(oneof.name().to_owned());
            }
            message.required.extend((field.label == Label::Required).then_some(field.number));
            message.numbers.insert(field.name.clone(), field.number);
            if let Some(first) = message.fields.insert(field.number, field) {
                return Err(invalid(format!(
                    "{name} uses the field number {} twice",
                    first.number
                )));
            }
        }
        let ranges = source.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensions = source.extension_range.iter().map(|range| (range.start(), range.end()));
        // The language reserves the last range for its implementation.
        let by_number =
            ranges.chain(extensions).chain([(19_000, 20_000)]).find_map(|(start, end)| {
                let (number, field) = message.fields.range(start as u64..).next()?;
                (*number < end as u64).then_some(&field.name)
            });
        let by_name = source.reserved_name.iter().find(|name| message.numbers.contains_key(*name));
        if let Some(field) = by_number.or(by_name) {
            return Err(invalid(format!("{name}.{field} uses a reserved name or number")));
        }
        if message.is_map_entry && !message.fields.keys().eq(&[1_u64, 2]) {
            return Err(invalid(format!("the map entry {name} must have the fields 1 and 2")));
        }
        Ok(message)
    }

    fn field(
        &mut self,
        scope: &str,
        source: &mut FieldDescriptorProto,
    ) -> Result<Field, InvalidSchema> {
        self.declare(scope, source.name())?;
        if !source.type_name().is_empty() {
            let (name, kind) = self.resolve(scope, source.type_name())?;
            source.type_name = Some(name);
            if source.r#type() != Type::Group {
                source.set_type(kind);
            }
        }
        if source.json_name.is_none() {
            source.json_name = Some(text::camel_case(source.name()));
        }
        Ok(Field {
            name: source.name().to_owned(),
            number: source.number() as u64,
            label: source.label(),
            kind: source.r#type(),
            type_name: source.type_name().to_owned(),
            oneof: None,
        })
    }

    fn resolve(&mut self, scope: &str, name: &str) -> Result<(String, Type), InvalidSchema> {
        for candidate in candidates(scope, name) {
            charge(self.work, 4 * candidate.len())?;
            match self.symbols.by_name.get(candidate.as_str()) {
                Some(Symbol::Message(_)) => return Ok((candidate, Type::Message)),
                Some(Symbol::Enum(_)) => return Ok((candidate, Type::Enum)),
                _ => {}
            }
        }
        Err(invalid(format!("the type {name} is unknown; define it or import its file")))
    }
}

/// Returns the full names that `name` can mean in `scope`, starting with the innermost.
pub(super) fn candidates<'a>(scope: &'a str, name: &'a str) -> impl Iterator<Item = String> {
    let (scope, name) = name.strip_prefix('.').map_or((scope, name), |name| ("", name));
    let scopes = std::iter::successors(Some(scope), |&scope| Some(scope.rsplit_once('.')?.0));
    scopes.map(move |scope| format!("{scope}.{name}"))
}

pub(super) fn join(scope: &str, name: &str) -> Result<String, InvalidSchema> {
    match scope.len() + name.len() {
        ..=NAME_BYTES_MAX => Ok(format!("{scope}.{name}")),
        length => {
            Err(invalid(format!("a name has {length} bytes, but the limit is {NAME_BYTES_MAX}")))
        }
    }
}

/// Returns true if the text has `option name = true`.
pub(super) fn is_set(options: &[UninterpretedOption], name: &str) -> bool {
    options.iter().any(|option| {
        matches!(&*option.name, [part] if part.name_part == name && !part.is_extension)
            && option.identifier_value() == "true"
    })
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| {
        options.map_entry() || is_set(&options.uninterpreted_option, "map_entry")
    })
}
