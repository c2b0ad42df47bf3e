//! Parses, prints and compares schemas of all formats, and validates payloads against them.
//!
//! Neither schemas nor payloads are trusted. Every operation is bounded in depth, work and memory, and performs no I/O.

mod identity;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use crate::avro::{self, AvroSchema};
use crate::document::{Json, without_comments};
use crate::json_schema::JsonSchema;
use crate::proto_file::ProtoFile;
pub use crate::rejection::{Incompatibility, InvalidPayload, InvalidSchema, Policy};
use crate::wire::Payload;
use crate::{
    Budget, FetchError, REFERENCES_MAX, SCHEMA_BYTES_MAX, SCHEMA_TEXT_BYTES_MAX, SchemaError,
    check_name, shorten,
};

/// A schema language.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    serde::Deserialize,
    serde::Serialize,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// Returns the value of `schemaType` in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// Returns the format whose [`Self::name`] is `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name() == name)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A valid schema with everything that it references. Cloning it is cheap.
#[derive(Clone, Debug)]
pub struct ParsedSchema {
    definition: Arc<Definition>,
    estimated_bytes: usize,
}

#[derive(Debug)]
enum Definition {
    Avro(AvroSchema, Texts),
    Json(JsonSchema, Texts),
    Protobuf(Box<ProtoFile>),
}

/// The texts of a schema whose language is based on JSON.
#[derive(Debug)]
struct Texts {
    canonical: Arc<str>,
    normalized: String,
    /// The name and canonical text of each direct or indirect reference. Each follows its own references.
    references: Vec<(String, Arc<str>)>,
}

impl ParsedSchema {
    /// Parses a schema. `references` has the name and the schema of each direct reference.
    ///
    /// The text of a Protobuf schema is either a `.proto` file or a descriptor in base64.
    ///
    /// # Errors
    /// The schema is malformed, uses an undefined name, references another format, or exceeds a limit.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[(String, Self)],
    ) -> Result<Self, InvalidSchema> {
        let mut files = Vec::new();
        let mut texts = Vec::new();
        for (name, schema) in references {
            match &*schema.definition {
                _ if schema.format() != format => {
                    let found = schema.format();
                    return Err(InvalidSchema(format!(
                        "the reference {name:.200} has the type {found}, but must have the type {format}"
                    )));
                }
                Definition::Avro(_, own) | Definition::Json(_, own) => {
                    texts.push((name.as_str(), own))
                }
                Definition::Protobuf(file) => files.push((name.as_str(), &**file)),
            }
        }
        let mut budget = Budget::new(SCHEMA_BYTES_MAX);
        let definition = if format == Format::Protobuf {
            Definition::Protobuf(Box::new(ProtoFile::parse(text, &files, &mut budget)?))
        } else {
            parse_documents(format, text, &texts, &mut budget)
                .map_err(|error| InvalidSchema(shorten(&error)))?
        };
        Ok(Self {
            definition: Arc::new(definition),
            estimated_bytes: size_of::<Definition>() + budget.used,
        })
    }

    pub fn format(&self) -> Format {
        match *self.definition {
            Definition::Avro(..) => Format::Avro,
            Definition::Json(..) => Format::Json,
            Definition::Protobuf(_) => Format::Protobuf,
        }
    }

    /// Returns an Avro name that some clients cannot parse.
    pub fn invalid_name(&self) -> Option<&str> {
        match &*self.definition {
            Definition::Avro(schema, _) => schema.invalid_name(),
            _ => None,
        }
    }

    /// Returns a pattern of a JSON Schema that has an unmatched bracket or starts with a quantifier.
    pub fn malformed_pattern(&self) -> Option<&str> {
        match &*self.definition {
            Definition::Json(schema, _) => schema.malformed_pattern.as_deref(),
            _ => None,
        }
    }

    /// Returns the text in a standard layout. Parsing and printing it again gives the same text.
    pub fn canonical(&self) -> String {
        match &*self.definition {
            Definition::Avro(_, texts) | Definition::Json(_, texts) => texts.canonical.to_string(),
            Definition::Protobuf(file) => file.canonical(),
        }
    }

    /// Like [`Self::canonical`], but also sorts attributes whose order has no meaning.
    pub fn normalized(&self) -> String {
        match &*self.definition {
            Definition::Avro(_, texts) | Definition::Json(_, texts) => texts.normalized.clone(),
            Definition::Protobuf(file) => file.normalized(),
        }
    }

    /// Returns the descriptor of a Protobuf schema in base64, or `None` for the other formats.
    pub fn serialized(&self) -> Option<String> {
        match &*self.definition {
            Definition::Protobuf(file) => Some(file.serialized()),
            _ => None,
        }
    }

    /// Returns the estimated memory of the schema and its references.
    pub fn estimated_bytes(&self) -> usize {
        self.estimated_bytes
    }

    /// Returns the first reasons why `reader` cannot read all data of `writer`. The list is empty if it can.
    pub fn incompatibilities(reader: &Self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        match (&*reader.definition, &*writer.definition) {
            (Definition::Avro(reader, _), Definition::Avro(writer, _)) => {
                reader.incompatibilities(writer)
            }
            (Definition::Json(reader, _), Definition::Json(writer, _)) => {
                reader.incompatibilities(writer, policy)
            }
            (Definition::Protobuf(reader), Definition::Protobuf(writer)) => {
                ProtoFile::incompatibilities(reader, writer)
            }
            _ => vec![Incompatibility {
                path: "/".to_owned(),
                rule: "SCHEMA_TYPE_CHANGED",
                message: format!(
                    "the reader uses {}, but the writer uses {}",
                    reader.format(),
                    writer.format()
                ),
            }],
        }
    }

    /// Checks that a payload is exactly one value of this schema.
    ///
    /// # Errors
    /// The payload does not match, or checking it exceeds a limit.
    pub fn validate(&self, payload: Payload<'_>) -> Result<(), InvalidPayload> {
        let result = match &*self.definition {
            Definition::Avro(schema, _) => schema.validate(payload.body),
            Definition::Json(schema, _) => schema.validate(payload.body),
            Definition::Protobuf(file) => return file.validate(payload),
        };
        result.map_err(|error| match error.is_undecided() {
            true => InvalidPayload::Undecided(shorten(&error)),
            false => InvalidPayload::Mismatch(shorten(&error)),
        })
    }

    /// Returns the reason why [`Self::validate`] cannot decide on some payloads, however small they are.
    pub fn validation_problem(&self) -> Option<&str> {
        match &*self.definition {
            Definition::Json(schema, _) => schema.problem.as_deref(),
            _ => None,
        }
    }

    /// Returns the name of a nested Protobuf message that follows a map. Clients compute different indexes for it.
    pub fn ambiguous_message(&self) -> Option<&str> {
        match &*self.definition {
            Definition::Protobuf(file) => file.ambiguous_message.as_deref(),
            _ => None,
        }
    }

    /// Returns the name that `RecordNameStrategy` uses: the full name of the Avro type or of the payload's Protobuf
    /// message, or the title of the JSON Schema.
    pub fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        match &*self.definition {
            Definition::Avro(schema, _) => Some(schema.name().to_owned()),
            Definition::Json(schema, _) => schema.title.clone(),
            Definition::Protobuf(file) => file.record_name(payload),
        }
    }
}

/// Parses an Avro schema or a JSON Schema.
fn parse_documents(
    format: Format,
    text: &str,
    direct: &[(&str, &Texts)],
    budget: &mut Budget,
) -> Result<Definition, SchemaError> {
    let mut references: Vec<(String, Arc<str>)> = Vec::new();
    for (name, texts) in direct {
        let indirect = texts.references.iter().map(|(name, text)| (name.as_str(), text));
        for (name, text) in indirect.chain([(*name, &texts.canonical)]) {
            budget.charge(check_name(name)?.len())?;
            if !references
                .iter()
                .any(|known| known.0 == name && (Arc::ptr_eq(&known.1, text) || known.1 == *text))
            {
                references.push((name.to_owned(), text.clone()));
            }
        }
        if references.len() > REFERENCES_MAX {
            return Err(FetchError::TooManyReferences.into());
        }
    }
    // The specification of Avro has no comments, but Java's parser skips them.
    let stripped = (format == Format::Avro).then(|| without_comments(text));
    let text = stripped.as_deref().unwrap_or(text);
    let all = references.iter().map(|(_, text)| &**text).chain([text]);
    if all.clone().map(str::len).sum::<usize>() > SCHEMA_TEXT_BYTES_MAX {
        return Err(FetchError::SchemaTooLarge.into());
    }
    budget.charge(2 * text.len())?;
    let mut documents = all.map(|text| Json::parse(text, budget)).collect::<Result<Vec<_>, _>>()?;
    let texts = |canonical: String, normalized| Texts {
        canonical: canonical.into(),
        normalized,
        references: references.clone(),
    };
    Ok(if format == Format::Avro {
        let schema = AvroSchema::new(&documents, budget)?;
        let root = match schema.is_ordered {
            true => documents.swap_remove(references.len()),
            false => avro::reorder(documents)?,
        };
        let canonical = avro::print(&root, false);
        if !schema.is_ordered {
            // Moving the definitions can exceed a limit, and the stored text must remain valid.
            Json::parse(&canonical, &mut Budget::new(SCHEMA_BYTES_MAX))?;
        }
        Definition::Avro(schema, texts(canonical, avro::print(&root, true)))
    } else {
        let root = &documents[references.len()];
        let named: Vec<_> =
            references.iter().map(|(name, _)| name.as_str()).zip(&documents).collect();
        Definition::Json(
            JsonSchema::new(root, &named, budget)?,
            texts(root.print(false), root.print(true)),
        )
    })
}
