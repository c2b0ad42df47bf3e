//! Hashes of metadata and rules, so that a search does not parse them for each version.

use serde_json::{Value, json};

use super::{Content, digest};

/// The metadata property that holds the number of its version. The registry updates it if it is present.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

/// The hashes of the metadata and rules of a schema, without their default values.
#[derive(Clone, Debug)]
pub(crate) struct Annotations {
    /// The hash of [`VERSION_PROPERTY`], which `metadata` does not cover.
    pub number: Option<[u8; 16]>,
    pub metadata: [u8; 16],
    pub rule_set: [u8; 16],
}

impl Annotations {
    pub(crate) fn of(content: &Content) -> Self {
        let mut metadata = content.metadata.value();
        let properties = metadata.get_mut("properties").and_then(Value::as_object_mut);
        let number = properties.and_then(|properties| properties.remove(VERSION_PROPERTY));
        Self {
            number: number.map(hash),
            metadata: hash(metadata),
            rule_set: hash(content.rule_set.value()),
        }
    }

    /// Returns the hash that [`VERSION_PROPERTY`] has in `version`.
    pub(crate) fn number(version: i32) -> [u8; 16] {
        hash(json!(version.to_string()))
    }
}

fn hash(value: Value) -> [u8; 16] {
    let mut value = pruned(value);
    value.sort_all_objects();
    digest(value.to_string().as_bytes())
}

/// Removes the fields with a default value, which only some clients send. Returns null for such a value.
fn pruned(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, field)| (name, pruned(field)));
            let fields: serde_json::Map<_, _> = fields.filter(|(_, it)| !it.is_null()).collect();
            if fields.is_empty() { Value::Null } else { Value::Object(fields) }
        }
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Array(items) => items.into_iter().map(pruned).collect(),
        Value::Bool(false) => Value::Null,
        other => other,
    }
}
