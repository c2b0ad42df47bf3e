//! Maps the method and path of a request to an operation.

use broker_schema::definition::{Format, ParsedSchema};
use percent_encoding::percent_decode_str;

use super::Request;
use crate::error::{Result, fail};
use crate::records::KeyType;
use crate::store::Content;
use crate::subject::{self, DEFAULT_CONTEXT};

const SUBJECT_BYTES_MAX: usize = 1024;

/// The maximum size of a path or query. Requests over the Kafka protocol are not subject to the limits of the HTTP server.
const TARGET_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Root,
    Types,
    Associations,
    Contexts,
    Schemas,
    Subjects,
    ById,
    TextById,
    SubjectsById,
    VersionsById,
    ByGuid,
    IdsByGuid,
    Versions,
    Version,
    Text,
    ReferencedBy,
    ByMetadata,
    Lookup,
    Check,
    Get(KeyType),
    Register,
    DeleteSubject,
    DeleteVersion,
    DeleteContext,
    Set(KeyType),
    Unset(KeyType),
}

/// In a path, `S` is a subject, and `N` is another argument, such as a version, ID or GUID.
const ROUTES: &[(&str, &[&str], Action)] = &[
    ("GET", &["schemas", "ids", "N"], Action::ById),
    ("GET", &["schemas", "ids", "N", "schema"], Action::TextById),
    ("GET", &["schemas", "ids", "N", "subjects"], Action::SubjectsById),
    ("GET", &["schemas", "ids", "N", "versions"], Action::VersionsById),
    ("GET", &["schemas", "guids", "N"], Action::ByGuid),
    ("GET", &["schemas", "guids", "N", "ids"], Action::IdsByGuid),
    ("GET", &["schemas", "types"], Action::Types),
    ("GET", &["schemas"], Action::Schemas),
    ("GET", &["subjects"], Action::Subjects),
    ("POST", &["subjects", "S"], Action::Lookup),
    ("DELETE", &["subjects", "S"], Action::DeleteSubject),
    ("GET", &["subjects", "S", "metadata"], Action::ByMetadata),
    ("GET", &["subjects", "S", "versions"], Action::Versions),
    ("POST", &["subjects", "S", "versions"], Action::Register),
    ("GET", &["subjects", "S", "versions", "N"], Action::Version),
    ("DELETE", &["subjects", "S", "versions", "N"], Action::DeleteVersion),
    ("GET", &["subjects", "S", "versions", "N", "schema"], Action::Text),
    ("GET", &["subjects", "S", "versions", "N", "referencedby"], Action::ReferencedBy),
    ("POST", &["compatibility", "subjects", "S", "versions"], Action::Check),
    ("POST", &["compatibility", "subjects", "S", "versions", "N"], Action::Check),
    ("GET", &["config"], Action::Get(KeyType::Config)),
    ("PUT", &["config"], Action::Set(KeyType::Config)),
    ("DELETE", &["config"], Action::Unset(KeyType::Config)),
    ("GET", &["config", "S"], Action::Get(KeyType::Config)),
    ("PUT", &["config", "S"], Action::Set(KeyType::Config)),
    ("DELETE", &["config", "S"], Action::Unset(KeyType::Config)),
    ("GET", &["mode"], Action::Get(KeyType::Mode)),
    ("PUT", &["mode"], Action::Set(KeyType::Mode)),
    ("DELETE", &["mode"], Action::Unset(KeyType::Mode)),
    ("GET", &["mode", "S"], Action::Get(KeyType::Mode)),
    ("PUT", &["mode", "S"], Action::Set(KeyType::Mode)),
    ("DELETE", &["mode", "S"], Action::Unset(KeyType::Mode)),
    ("GET", &["contexts"], Action::Contexts),
    ("DELETE", &["contexts", "N"], Action::DeleteContext),
    ("GET", &["associations", "resources", "N", "N"], Action::Associations),
    ("GET", &[], Action::Root),
    ("POST", &[], Action::Root),
];

/// The parameters of Confluent's registry that are not implemented. Clients may send them as false or empty.
const UNSUPPORTED: &[(Action, &[&str])] = &[
    (Action::Schemas, &["aliases", "ruleType", "resourceType", "associationType", "lifecycle"]),
    (Action::ById, &["findTags"]),
    (Action::Version, &["findTags"]),
    (Action::Unset(KeyType::Mode), &["recursive"]),
];

/// The parameters that select a representation, and their values.
const CHOICES: &[(&str, &[&str])] = &[
    ("format", &["default", "resolved", "serialized"]),
    ("referenceFormat", &["default", "qualified"]),
];

/// A form of a schema other than its stored text.
#[derive(Clone, Copy)]
pub(super) enum Rendering {
    /// An Avro schema with the definitions from its references.
    Resolved,
    /// A Protobuf descriptor in base64.
    Serialized,
}

impl Rendering {
    /// A client may not know the type of the schema that it requests, so other types are returned as they are stored.
    pub(super) fn applies_to(self, content: &Content) -> bool {
        match self {
            Self::Resolved => {
                content.schema_type == Format::Avro.name() && !content.references.is_empty()
            }
            Self::Serialized => content.schema_type == Format::Protobuf.name(),
        }
    }

    pub(super) fn apply(self, schema: &ParsedSchema) -> Result<String> {
        let text = match self {
            Self::Resolved => schema.resolved(),
            Self::Serialized => schema.serialized(),
        };
        let Some(text) = text else {
            fail!(
                INVALID_SCHEMA,
                "The references define a name in different ways, or are nested too deeply. Request the schema without 'format'."
            );
        };
        Ok(text)
    }
}

/// A parsed request line.
#[derive(Debug)]
pub(super) struct Route<'a> {
    pub action: Action,
    /// The qualified subject. If the path has none, it denotes the context of the request.
    pub subject: String,
    /// The version, ID or GUID, or an empty string.
    pub argument: &'a str,
    query: &'a str,
    client: &'a str,
}

impl<'a> Route<'a> {
    pub(super) fn parse(request: Request<'a>) -> Result<Self> {
        let Request { method, path, query, client, .. } = request;
        if path.len().max(query.len()) > TARGET_BYTES_MAX {
            fail!(BAD_REQUEST, "The path or query has more than {TARGET_BYTES_MAX} bytes.");
        }
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let (mut context, segments) = match segments.as_slice() {
            ["contexts", context, rest @ ..] if !rest.is_empty() => (*context, rest),
            all => (DEFAULT_CONTEXT, all),
        };
        let fits = |pattern: &[&str]| {
            pattern.len() == segments.len()
                && pattern
                    .iter()
                    .zip(segments)
                    .all(|(part, segment)| matches!(*part, "S" | "N") || part == segment)
        };
        let method = if method == "HEAD" { "GET" } else { method };
        let Some(&(_, pattern, action)) =
            ROUTES.iter().find(|route| route.0 == method && fits(route.1))
        else {
            if ROUTES.iter().any(|route| fits(route.1)) {
                fail!(METHOD_NOT_ALLOWED, "The path {path} does not support the method {method}.");
            }
            fail!(UNKNOWN_PATH, "The path {path} does not exist.");
        };
        let capture = |name: &str| {
            pattern
                .iter()
                .zip(segments)
                .find(|(part, _)| **part == name)
                .map(|(_, segment)| *segment)
        };
        let name = capture("S");
        let argument = capture("N").unwrap_or_default();
        if action == Action::DeleteContext {
            context = argument;
        }
        let context = decode(context);
        let context = context.trim_matches(':');
        let context = format!(".{}", context.strip_prefix('.').unwrap_or(context));
        let subject = subject::qualify(&context, &decode(name.unwrap_or_default()));
        let route = Self { action, subject, argument, query, client };
        if context.contains(':') {
            fail!(INVALID_SUBJECT, "The context '{context}' must not contain a colon.");
        }
        if name.is_some() && !route.is_setting() && subject::topic(&route.subject).is_none() {
            fail!(
                INVALID_SUBJECT,
                "The subject '{}' has no name after its context.",
                route.subject
            );
        }
        Ok(route)
    }

    pub(super) fn is_setting(&self) -> bool {
        matches!(self.action, Action::Get(_) | Action::Set(_) | Action::Unset(_))
    }

    /// Checks a subject before it is stored. Subjects from another registry can be used regardless.
    pub(super) fn check_subject(&self) -> Result<()> {
        let name = subject::split(&self.subject).1;
        if self.subject.len() > SUBJECT_BYTES_MAX
            || self.subject.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER)
            || matches!(name, "__GLOBAL" | "__EMPTY" | "*")
            || name.starts_with(":*:")
        {
            fail!(
                INVALID_SUBJECT,
                "The subject {:?} is reserved or invalid. Use at most {SUBJECT_BYTES_MAX} bytes of UTF-8 without control characters.",
                self.subject
            );
        }
        Ok(())
    }

    pub(super) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    /// Returns the version in the path, or `None` for the latest.
    pub(super) fn version(&self) -> Result<Option<i32>> {
        match (self.argument, self.argument.parse::<i32>()) {
            ("latest" | "-1", _) => Ok(None),
            (_, Ok(number @ 1..)) => Ok(Some(number)),
            (text, _) => fail!(
                INVALID_VERSION,
                "The version '{text}' is invalid. Use a positive 32-bit number or 'latest'."
            ),
        }
    }

    /// Rejects the options that would otherwise have no effect. Like Confluent's registry, it ignores unknown names, so
    /// that a newer serializer keeps working.
    pub(super) fn check_options(&self) -> Result<()> {
        let given = |name: &str| self.parameters(name).into_iter().filter(|it| !it.is_empty());
        let unsupported = UNSUPPORTED.iter().filter(|(action, _)| *action == self.action);
        for name in unsupported.flat_map(|(_, names)| *names) {
            if given(name).any(|value| !value.eq_ignore_ascii_case("false")) {
                fail!(BAD_REQUEST, "The parameter '{name}' is not supported. Remove it.");
            }
        }
        for (name, choices) in CHOICES {
            let is_known = |value: &str| choices.iter().any(|it| it.eq_ignore_ascii_case(value));
            if let Some(value) = given(name).find(|value| !is_known(value)) {
                let choices = choices.join(", ");
                fail!(BAD_REQUEST, "The {name} '{value}' is not supported. Use one of {choices}.");
            }
        }
        for name in ["offset", "limit"] {
            if let Some(value) = given(name).find(|value| value.parse::<i64>().is_err()) {
                fail!(BAD_REQUEST, "The parameter '{name}' must be a number, but is '{value}'.");
            }
        }
        Ok(())
    }

    /// Returns the values of a query parameter. Python's client spells some names with underscores.
    pub(super) fn parameters(&self, name: &str) -> Vec<String> {
        let pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.filter(|(key, _)| key.replace('_', "").eq_ignore_ascii_case(name));
        pairs.map(|(_, value)| decode(&value.replace('+', " "))).collect()
    }

    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        self.parameters(name).pop()
    }

    /// Python clients send `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.has(name, "true")
    }

    /// Returns whether a parameter has this value, in any case.
    pub(super) fn has(&self, name: &str, expected: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case(expected))
    }

    /// Returns whether the client's serializer counts the entry types of maps in a Protobuf message index, if it always or
    /// never does. Java's depends on the parameter `normalize`.
    pub(super) fn counts_map_entries(&self) -> Option<bool> {
        match self.client.split_once('/')?.0 {
            "python" | "dotnet" => Some(true),
            "javascript" => Some(false),
            _ => None,
        }
    }

    pub(super) fn rendering(&self) -> Option<Rendering> {
        let resolved = self.has("format", "resolved").then_some(Rendering::Resolved);
        resolved.or(self.has("format", "serialized").then_some(Rendering::Serialized))
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
