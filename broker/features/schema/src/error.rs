//! The errors of fetching a schema, parsing it and converting a value with it.

use std::io;
use std::string::FromUtf8Error;
use std::sync::Arc;

use broker_security::tls::TlsSetupError;
use prost_reflect::DescriptorError;
use prost_reflect::prost::DecodeError;

use super::{
    DEPTH_MAX, NAME_BYTES_MAX, NESTING_MAX, NUMBER_BYTES_MAX, REFERENCES_MAX, SCHEMA_TEXT_BYTES_MAX,
};

/// A failure to download from the registry.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Tls(Arc<TlsSetupError>),
    #[error("the request to {url} failed: {reason}")]
    Request { url: String, reason: String },
    #[error("{url} returned 404 for {path}")]
    NotFound { url: String, path: String },
    #[error("the response from {url} exceeds {limit} bytes")]
    ResponseTooLarge { url: String, limit: usize },
    #[error("the schema and its references exceed {SCHEMA_TEXT_BYTES_MAX} bytes")]
    SchemaTooLarge,
    #[error("the schema has more than {REFERENCES_MAX} references")]
    TooManyReferences,
    #[error("the registry took too long to return the references")]
    TimedOut,
}

/// The reason why a schema is not usable.
#[derive(Debug, thiserror::Error)]
pub(super) enum SchemaError {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The schema, or the descriptor that contains it, cannot be decoded within the limits.
    #[error(transparent)]
    Decode(#[from] ValueError),
    #[error(transparent)]
    Descriptor(#[from] DescriptorError),
    #[error("the schema type {0} is not supported")]
    UnsupportedType(String),
    #[error("the attribute \"{key}\" is missing or invalid in {object:.200}")]
    Attribute { key: &'static str, object: String },
    #[error("a schema must be an object or a boolean, but is {0:.200}")]
    NotASchema(String),
    #[error("{0:.200} is not defined; define it in the schema or add a reference")]
    Undefined(String),
    #[error("the {kind} {name} is defined twice")]
    Repeated { kind: &'static str, name: String },
    #[error("a name has {0} bytes, but the limit is {NAME_BYTES_MAX}")]
    NameTooLong(usize),
    #[error("the name {0} is reserved")]
    ReservedName(String),
    #[error("{0} is not a valid map entry")]
    InvalidMapEntry(String),
    #[error("{0}")]
    Unsupported(&'static str),
}

impl SchemaError {
    pub(super) fn attribute(key: &'static str, object: String) -> Self {
        Self::Attribute { key, object }
    }
}

/// The shortened message of a failure to load a schema. It is cached in place of the schema.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SchemaUnavailable(pub(super) String);

/// A failure to convert a value to or from JSON.
#[derive(Debug, thiserror::Error)]
pub enum ValueError {
    #[error(transparent)]
    Schema(#[from] SchemaUnavailable),
    #[error(transparent)]
    Protobuf(#[from] DecodeError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Output(#[from] io::Error),
    #[error(transparent)]
    Utf8(#[from] FromUtf8Error),
    #[error("invalid JSON: {0}")]
    InvalidJson(serde_json::Error),
    #[error("the JSON text is nested more than {NESTING_MAX} levels deep")]
    JsonTooDeep,
    #[error(
        "a number has more than {NUMBER_BYTES_MAX} characters, or its exponent exceeds 32 bits"
    )]
    NumberTooLarge,
    #[error("the value does not satisfy the schema's \"{0}\"")]
    Keyword(&'static str),
    #[error("{0}")]
    Malformed(&'static str),
    /// A limit has ended a check, so the value may be valid.
    #[error("{0}")]
    Undecided(&'static str),
    #[error("processing it needs more than the limit of {0} bytes")]
    TooLarge(usize),
    #[error("the message is nested more than {DEPTH_MAX} levels deep")]
    MessageTooDeep,
    #[error("{0} bytes remain after the value")]
    TrailingBytes(usize),
    #[error("the schema has no message {0}")]
    UnknownMessage(String),
    #[error("the schema has no field {0}")]
    UnknownField(String),
    #[error("the field {0} is missing")]
    MissingField(String),
    #[error("expected {expected}, found {found:.40}")]
    WrongType { expected: String, found: String },
    /// An error in a field, an array item or a map entry.
    #[error("{path}: {error}")]
    Nested { path: String, error: Box<ValueError> },
}

impl ValueError {
    pub(super) fn within(self, path: impl Into<String>) -> Self {
        Self::Nested { path: path.into(), error: Box::new(self) }
    }

    pub(super) fn is_undecided(&self) -> bool {
        match self {
            Self::Nested { error, .. } => error.is_undecided(),
            other => matches!(other, Self::Undecided(_)),
        }
    }
}

/// A JSON value that is not a [`super::SchemaRef`].
#[derive(Debug, thiserror::Error)]
#[error("{0} is not a valid schema ID")]
pub struct InvalidSchemaRef(pub(super) serde_json::Value);
