//! One version of a subject, and its JSON form in records and responses.

use std::sync::{Arc, OnceLock, Weak};

use broker_schema::definition::{Format, ParsedSchema};
use broker_schema::wire::SchemaId;
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::Annotations;
use crate::error::RegistryError;
use crate::records::{OWNER, Record, Reference, SchemaValue, parse_guid};
use crate::subject;

/// A JSON object. It is stored as text, because a tree can need many times the memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Object(Box<str>);

impl Object {
    /// Stores the fields of `value` that are not null.
    pub(crate) fn new(value: Value) -> Self {
        let Value::Object(mut fields) = value else { return Self::default() };
        fields.retain(|_, field| !field.is_null());
        if fields.is_empty() {
            Self::default()
        } else {
            Self(Value::Object(fields).to_string().into())
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the object as a tree, which is always a [`Value::Object`].
    pub(crate) fn value(&self) -> Value {
        serde_json::from_slice(self.0.as_bytes()).unwrap_or_else(|_| Value::Object(Map::new()))
    }
}

/// Everything that an ID identifies. Versions with equal content share one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    /// The name of the format. Another registry may have stored one that Barnabas cannot parse.
    pub schema_type: String,
    pub text: String,
    pub references: Vec<Reference>,
    pub metadata: Object,
    pub rule_set: Object,
}

impl Content {
    /// Returns the hash that is the default GUID. Clients can construct collisions, so it does not prove equality.
    pub(crate) fn digest(&self) -> [u8; 16] {
        let mut hash = Md5::new();
        hash.update(self.text.as_bytes());
        for reference in &self.references {
            hash.update(reference.name.as_bytes());
            hash.update(reference.subject.as_bytes());
            hash.update(reference.version.to_be_bytes());
        }
        hash.update(self.metadata.0.as_bytes());
        hash.update(self.rule_set.0.as_bytes());
        hash.finalize().into()
    }
}

pub(crate) fn digest(bytes: &[u8]) -> [u8; 16] {
    Md5::digest(bytes).into()
}

/// The results of parsing a version, which all snapshots of the store share.
#[derive(Debug, Default)]
pub(super) struct Derived {
    /// The cache owns the schema.
    pub parsed: Mutex<Weak<ParsedSchema>>,
    /// The error in the text. A missing reference is not kept, because it can arrive later.
    pub failure: OnceLock<Box<RegistryError>>,
    /// The hash for each [`Comparison`].
    pub fingerprints: [OnceLock<[u8; 16]>; 2],
    pub annotations: OnceLock<Annotations>,
}

/// The property by which two schemas are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// See [`ParsedSchema::identity`].
    Structure,
    /// See [`ParsedSchema::spelling`].
    Spelling,
}

/// One version of a subject.
#[derive(Clone, Debug, Default)]
pub struct Version {
    /// The qualified subject.
    pub subject: Arc<str>,
    pub version: i32,
    pub id: i32,
    pub guid: [u8; 16],
    /// Whether the version is soft-deleted. Its ID still resolves.
    pub deleted: bool,
    pub(crate) content: Arc<Content>,
    pub(super) digest: [u8; 16],
    pub(super) owner: String,
    pub(super) size: usize,
    pub(super) derived: Arc<Derived>,
    unknown: Object,
}

impl Version {
    /// Returns a version whose GUID is the hash of its content.
    pub(crate) fn new(
        subject: &str,
        version: i32,
        id: i32,
        content: Content,
        owner: String,
    ) -> Self {
        let digest = content.digest();
        let subject = subject.into();
        let content = Arc::new(content);
        Self { subject, version, id, guid: digest, content, digest, owner, ..Self::default() }
    }

    pub(super) fn from_value(value: SchemaValue) -> Self {
        let content = Content {
            schema_type: value.schema_type.unwrap_or_else(|| Format::Avro.name().to_owned()),
            text: value.schema,
            references: value.references.unwrap_or_default(),
            metadata: Object::new(value.metadata.unwrap_or_default()),
            rule_set: Object::new(value.rule_set.unwrap_or_default()),
        };
        let owner = value.barnabas_owner.unwrap_or_default();
        let mut version = Self::new(&value.subject, value.version, value.id, content, owner);
        version.guid = value.guid.as_deref().and_then(parse_guid).unwrap_or(version.digest);
        version.deleted = value.deleted.unwrap_or(false);
        version.unknown = Object::new(Value::Object(value.unknown));
        version
    }

    /// Returns whether the store knows the fingerprint, or that there is none, without parsing.
    pub(crate) fn has_fingerprint(&self, kind: Comparison) -> bool {
        self.derived.fingerprints[kind as usize].get().is_some()
            || (kind == Comparison::Structure && self.derived.failure.get().is_some())
    }

    pub(crate) fn annotations(&self) -> &Annotations {
        self.derived.annotations.get_or_init(|| Annotations::of(&self.content))
    }

    pub(crate) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    /// Returns the version as the REST API shows it.
    pub(crate) fn to_json(&self) -> Value {
        let content = &*self.content;
        let mut json = json!({
            "subject": &*self.subject,
            "version": self.version,
            "id": self.id,
            "guid": SchemaId::Guid(self.guid).to_string(),
            "schemaType": content.schema_type,
            "references": content.references,
            "schema": content.text,
            "deleted": self.deleted,
        });
        for (name, object) in [("metadata", &content.metadata), ("ruleSet", &content.rule_set)] {
            if !object.is_empty() {
                json[name] = object.value();
            }
        }
        json
    }

    pub(crate) fn to_record(&self, deleted: bool) -> Record {
        let mut json = self.to_json();
        if let (Some(fields), Value::Object(unknown)) = (json.as_object_mut(), self.unknown.value())
        {
            fields.extend(unknown);
        }
        json["deleted"] = json!(deleted);
        json[OWNER] = json!(self.owner);
        Record::schema(&self.subject, self.version, Some(&json))
    }
}
