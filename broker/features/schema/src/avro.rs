//! Parses Avro schemas into a graph of types, which the submodules compare and use to convert values.
//!
//! The `apache-avro` crate cannot safely parse an untrusted schema: it copies a type for each alias and each enclosing
//! record, and it expands nested default values in exponential time.
//!
//! The parser does not check names and default values against the specification, because existing registries hold schemas that
//! violate it, such as namespaces with hyphens.
//!
//! Values are converted to and from plain JSON: a union value appears without its type name, a decimal is a string, a
//! date or time is an ISO 8601 string, and bytes that are not UTF-8 are `{"base64": "..."}`. Other logical types appear as
//! their underlying type.
//!
//! If the whole schema is `bytes`, a value has no length, because Confluent's serializers write it as it is.

mod compatibility;
mod decode;
mod encode;
mod inline;
mod print;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use self::inline::{inline, reorder};
pub(crate) use self::print::print;
use self::time::TimeType;
use crate::document::{Json, without_comments};
use crate::{Budget, SchemaError, check_name};

/// The largest size and scale of a decimal that is shown as a number. Converting one takes quadratic time.
const DECIMAL_MAX: usize = 512;

/// The estimated memory of one type, field or name, without its text.
const NODE_BYTES: usize = 128;

/// An index into [`AvroSchema::types`].
type TypeId = usize;

#[derive(Clone, Debug)]
pub(crate) struct AvroSchema {
    types: Arc<[Type]>,
    root: TypeId,
    /// Whether each document defines its types once and before their use, as the specification requires.
    pub(crate) is_ordered: bool,
}

/// An Avro type. Only decimals have a `scale`. `index` maps the name of a field or symbol to its position.
#[derive(Debug)]
enum Type {
    Null,
    Boolean,
    Int(Option<TimeType>),
    Long(Option<TimeType>),
    Float,
    Double,
    String,
    Bytes { scale: Option<usize> },
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Fixed { name: Name, size: usize, scale: Option<usize> },
    Enum { name: Name, symbols: Vec<String>, index: BTreeMap<String, usize>, has_default: bool },
    Record { name: Name, fields: Vec<Field>, index: BTreeMap<String, usize> },
}

#[derive(Debug)]
struct Name {
    full: String,
    aliases: BTreeSet<String>,
}

#[derive(Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    type_id: TypeId,
    /// The default value as JSON text.
    default: Option<String>,
}

impl Type {
    /// `json` is the schema of the type, which may name a logical type.
    fn primitive(name: &str, json: &Json<'_>) -> Option<Self> {
        let time = || TimeType::new(name, json.text("logicalType")?);
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int(time()),
            "long" => Self::Long(time()),
            "float" => Self::Float,
            "double" => Self::Double,
            "string" => Self::String,
            "bytes" => Self::Bytes { scale: decimal_scale(json) },
            _ => return None,
        })
    }

    /// Returns the name of the type in Avro's JSON encoding.
    fn name(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int(_) => "int",
            Self::Long(_) => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::String => "string",
            Self::Bytes { .. } => "bytes",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Fixed { name, .. } | Self::Enum { name, .. } | Self::Record { name, .. } => {
                &name.full
            }
        }
    }
}

impl AvroSchema {
    /// Parses `texts`, in which each schema follows the schemas that it references. The last one describes the values.
    pub(crate) fn parse(texts: &[String], budget: &mut Budget) -> Result<Self, SchemaError> {
        let texts: Vec<_> = texts.iter().map(|text| without_comments(text)).collect();
        let documents = texts.iter().map(|text| Json::parse(text, budget));
        Self::new(&documents.collect::<Result<Vec<_>, _>>()?, budget)
    }

    /// Like [`Self::parse`], for texts that are already parsed as JSON.
    pub(crate) fn new(documents: &[Json<'_>], budget: &mut Budget) -> Result<Self, SchemaError> {
        let mut parser = Parser {
            types: vec![Type::Null],
            names: BTreeMap::new(),
            undefined: BTreeMap::new(),
            first: 0,
            is_ordered: true,
            budget,
        };
        let mut root = 0;
        for document in documents {
            parser.first = parser.types.len();
            root = parser.parse(document, "")?;
            if let Some((name, _)) = parser.undefined.pop_first() {
                return Err(SchemaError::Undefined(name));
            }
        }
        Ok(Self { types: parser.types.into(), root, is_ordered: parser.is_ordered })
    }

    /// Returns the full name of the top-level type.
    pub(crate) fn name(&self) -> &str {
        self.types[self.root].name()
    }

    /// Returns a name of a type, field or symbol that Java's parser rejects. Namespaces and aliases are not checked.
    pub(crate) fn invalid_name(&self) -> Option<&str> {
        let is_invalid = |name: &&str| {
            name.starts_with(char::is_numeric)
                || name.contains(|letter: char| !letter.is_alphanumeric() && letter != '_')
        };
        self.types.iter().find_map(|kind| {
            let member = match kind {
                Type::Enum { index, .. } | Type::Record { index, .. } => {
                    index.keys().map(String::as_str).find(is_invalid)
                }
                _ => None,
            };
            member.into_iter().chain([split(kind.name()).1]).find(is_invalid)
        })
    }
}

struct Parser<'a> {
    types: Vec<Type>,
    names: BTreeMap<String, TypeId>,
    /// The types that have been used, and whose definition must follow.
    undefined: BTreeMap<String, TypeId>,
    /// The first type of the current document. A document may repeat a definition from its references.
    first: TypeId,
    is_ordered: bool,
    budget: &'a mut Budget,
}

impl Parser<'_> {
    fn parse(&mut self, json: &Json<'_>, namespace: &str) -> Result<TypeId, SchemaError> {
        self.budget.charge(NODE_BYTES)?;
        let parsed = match (json.as_array(), json.as_str().or(json.text("type"))) {
            (Some(branches), _) => self.union(branches, namespace)?,
            (_, Some(kind)) if is_definition(json) => return self.define(kind, json, namespace),
            (_, Some("array")) => {
                Type::Array(self.parse(required(json, "items", Some)?, namespace)?)
            }
            (_, Some("map")) => Type::Map(self.parse(required(json, "values", Some)?, namespace)?),
            (_, Some(name)) => match Type::primitive(name, json) {
                Some(primitive) => primitive,
                None => return self.find(name, namespace),
            },
            (None, None) => return Err(SchemaError::attribute("type", json.print(false))),
        };
        self.types.push(parsed);
        Ok(self.types.len() - 1)
    }

    /// Returns the type that a name refers to. Like Java's parser since Avro 1.12, this allows a later definition.
    fn find(&mut self, name: &str, namespace: &str) -> Result<TypeId, SchemaError> {
        let full = qualify(name, namespace);
        let found = self.names.get(&full).or(self.names.get(name));
        if let Some(id) = found.or(self.undefined.get(&full)) {
            return Ok(*id);
        }
        self.is_ordered = false;
        let full = self.name(name, namespace)?;
        let id = self.declare(&full);
        self.undefined.insert(full, id);
        Ok(id)
    }

    /// Adds a type that has only a name until its definition is complete.
    fn declare(&mut self, full: &str) -> TypeId {
        let name = Name { full: full.to_owned(), aliases: BTreeSet::new() };
        self.types.push(Type::Fixed { name, size: 0, scale: None });
        self.types.len() - 1
    }

    fn union(&mut self, branches: &[Json<'_>], namespace: &str) -> Result<Type, SchemaError> {
        let branches = branches.iter().map(|branch| self.parse(branch, namespace));
        let branches = branches.collect::<Result<Vec<_>, _>>()?;
        if branches.iter().any(|id| matches!(self.types[*id], Type::Union(_))) {
            return Err(SchemaError::Unsupported("a union cannot directly contain another union"));
        }
        index("union branch", branches.iter().map(|id| self.types[*id].name()))?;
        // As a string, a time would be encoded again with another branch that accepts any text.
        let is_text = |id: &TypeId| {
            matches!(self.types[*id], Type::String | Type::Bytes { .. } | Type::Fixed { .. })
        };
        if branches.iter().any(is_text) {
            for id in &branches {
                if let Type::Int(time) | Type::Long(time) = &mut self.types[*id] {
                    *time = None;
                }
            }
        }
        Ok(Type::Union(branches))
    }

    fn define(
        &mut self,
        kind: &str,
        json: &Json<'_>,
        namespace: &str,
    ) -> Result<TypeId, SchemaError> {
        let full = self.name(
            required(json, "name", Json::as_str)?,
            json.text("namespace").unwrap_or(namespace),
        )?;
        let (namespace, _) = split(&full);
        if Type::primitive(&full, json).is_some() {
            return Err(SchemaError::ReservedName(full));
        }
        let id = self.undefined.remove(&full).unwrap_or_else(|| self.declare(&full));
        let earlier = self.names.insert(full.clone(), id);
        self.is_ordered &= earlier.is_none_or(|earlier| earlier < self.first);
        let aliases = self.aliases(json, namespace)?.into_iter().collect();
        let name = Name { full: full.clone(), aliases };
        self.types[id] = match kind {
            "fixed" => {
                let size = required(json, "size", Json::as_count)?;
                Type::Fixed {
                    name,
                    size,
                    scale: decimal_scale(json).filter(|_| size <= DECIMAL_MAX),
                }
            }
            "enum" => {
                let symbols = self.names(json, "symbols", "")?;
                let index = index("symbol", symbols.iter().map(String::as_str))?;
                let default = json.text("default");
                if default.is_some_and(|symbol| !index.contains_key(symbol)) {
                    return Err(SchemaError::attribute("default", json.print(false)));
                }
                Type::Enum { name, symbols, index, has_default: default.is_some() }
            }
            _ => {
                let mut fields = Vec::new();
                for field in required(json, "fields", Json::as_array)? {
                    fields.push(Field {
                        name: self.name(required(field, "name", Json::as_str)?, "")?,
                        aliases: self.aliases(field, "")?,
                        type_id: self.parse(required(field, "type", Some)?, namespace)?,
                        default: field.get("default").map(|default| default.print(false)),
                    });
                }
                let index = index("field", fields.iter().map(|field| field.name.as_str()))?;
                Type::Record { name, fields, index }
            }
        };
        Ok(id)
    }

    fn aliases(&mut self, json: &Json<'_>, namespace: &str) -> Result<Vec<String>, SchemaError> {
        match json.get("aliases") {
            None | Some(Json::Null) => Ok(Vec::new()),
            Some(_) => self.names(json, "aliases", namespace),
        }
    }

    fn names(
        &mut self,
        json: &Json<'_>,
        key: &'static str,
        namespace: &str,
    ) -> Result<Vec<String>, SchemaError> {
        required(json, key, Json::as_strings)?
            .iter()
            .map(|name| self.name(name, namespace))
            .collect()
    }

    fn name(&mut self, name: &str, namespace: &str) -> Result<String, SchemaError> {
        let full = qualify(name, namespace);
        if split(&full).1.is_empty() || full.starts_with('.') {
            return Err(SchemaError::Unsupported("a name or a part of it is empty"));
        }
        self.budget.charge(NODE_BYTES + 2 * check_name(&full)?.len())?;
        Ok(full)
    }
}

/// Returns whether `json` defines a named type.
fn is_definition(json: &Json<'_>) -> bool {
    matches!(json.text("type"), Some("record" | "error" | "enum" | "fixed"))
}

fn required<'a, T>(
    json: &'a Json<'a>,
    key: &'static str,
    convert: fn(&'a Json<'a>) -> Option<T>,
) -> Result<T, SchemaError> {
    json.get(key).and_then(convert).ok_or_else(|| SchemaError::attribute(key, json.print(false)))
}

/// Maps each name to its position, and rejects duplicates.
fn index<'a>(
    kind: &'static str,
    names: impl Iterator<Item = &'a str>,
) -> Result<BTreeMap<String, usize>, SchemaError> {
    let mut index = BTreeMap::new();
    for name in names {
        if index.insert(name.to_owned(), index.len()).is_some() {
            return Err(SchemaError::Repeated { kind, name: name.to_owned() });
        }
    }
    Ok(index)
}

fn decimal_scale(json: &Json<'_>) -> Option<usize> {
    let scale = json.get("scale").and_then(Json::as_count).unwrap_or(0);
    (json.text("logicalType") == Some("decimal") && scale <= DECIMAL_MAX).then_some(scale)
}

/// Returns the full name for a name that occurs in `namespace`.
fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// Splits a full name into its namespace and its simple name.
fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}
