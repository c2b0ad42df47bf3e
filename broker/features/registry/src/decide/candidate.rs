//! The schema of a request, and its comparison with stored versions.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_schema::definition::{Format, ParsedSchema};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::settings::parse_object;
use crate::cpu_limit::{CPU_TIME_MAX, CpuLimit};
use crate::error::{Result, fail};
use crate::records::{KeyType, Reference};
use crate::store::{Content, Object, REFERENCES_MAX, Store, Version, digest};
use crate::subject;

/// The body of a registration, lookup or compatibility check.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaRequest {
    pub schema: Option<String>,
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    pub metadata: Option<Box<RawValue>>,
    pub rule_set: Option<Box<RawValue>>,
    pub id: Option<i32>,
    pub version: Option<i32>,
    pub guid: Option<String>,
}

impl SchemaRequest {
    /// Returns whether the schema is a Protobuf descriptor in base64.
    pub(crate) fn is_descriptor(&self) -> bool {
        self.schema_type.as_deref() == Some(Format::Protobuf.name())
            && self
                .schema
                .as_ref()
                .is_some_and(|text| !text.is_empty() && !text.contains([';', '{']))
    }
}

/// A valid schema for a subject.
pub(crate) struct Candidate<'a> {
    store: &'a Store,
    pub(super) subject: &'a str,
    pub(super) request: &'a SchemaRequest,
    /// The content of a new version, with the metadata and rules that it inherits.
    pub(super) content: Content,
    pub parsed: ParsedSchema,
    fingerprint: [u8; 16],
    normalize: bool,
    config: Value,
    limit: CpuLimit,
}

impl<'a> Candidate<'a> {
    pub(crate) fn new(
        store: &'a Store,
        subject: &'a str,
        request: &'a SchemaRequest,
        normalize: bool,
    ) -> Result<Self> {
        let limit = CpuLimit::start();
        let config = store.effective(KeyType::Config, subject);
        let normalize = normalize || config["normalize"] == true;
        let context = subject::split(subject).0;
        let latest = store.latest(subject).map(|latest| &*latest.content);
        let mut content = submitted(request, latest)?;
        for reference in &mut content.references {
            reference.version = store.referenced(context, reference)?.version;
        }
        if normalize {
            content.references = BTreeSet::from_iter(content.references).into_iter().collect();
        }
        let parsed = store.parse(context, &content)?;
        let printed = if normalize { parsed.normalized() } else { parsed.canonical() };
        let fingerprint = digest(printed.as_bytes());
        // An import keeps the text, unless it is a descriptor in base64, and inherits nothing.
        let is_import = request.id.is_some_and(|id| id > 0);
        if !is_import || request.is_descriptor() {
            content.text = printed;
        }
        if !is_import {
            let metadata =
                latest.filter(|_| request.metadata.is_none()).unwrap_or(&content).metadata.value();
            let rules =
                latest.filter(|_| request.rule_set.is_none()).unwrap_or(&content).rule_set.value();
            content.metadata =
                merged([&config["defaultMetadata"], &metadata, &config["overrideMetadata"]]);
            content.rule_set =
                merged([&config["defaultRuleSet"], &rules, &config["overrideRuleSet"]]);
        }
        let candidate = Self {
            store,
            subject,
            request,
            content,
            parsed,
            fingerprint,
            normalize,
            config,
            limit,
        };
        // The first search parses the versions. Their fingerprints are kept, so a retry gets further.
        for version in store.versions(subject).rev() {
            let is_slow = !version.has_fingerprint(normalize);
            if candidate.matches(version) && !version.deleted {
                break;
            }
            if is_slow && version.has_fingerprint(normalize) && candidate.limit.is_exceeded() {
                fail!(
                    TIMEOUT,
                    "The versions of subject '{subject}' are still being parsed. Retry the request."
                );
            }
        }
        Ok(candidate)
    }

    /// Returns the newest version of the subject that has this schema.
    pub(crate) fn find(&self, deleted: bool) -> Option<&'a Arc<Version>> {
        self.store.versions(self.subject).rfind(|v| (deleted || !v.deleted) && self.matches(v))
    }

    /// Serializers know only the schema, so absent metadata and rules match any.
    pub(super) fn matches(&self, version: &Version) -> bool {
        let (ours, theirs) = (&self.content, &*version.content);
        ours.schema_type == theirs.schema_type
            && BTreeSet::from_iter(&ours.references) == BTreeSet::from_iter(&theirs.references)
            && (self.request.metadata.is_none() || ours.metadata == theirs.metadata)
            && (self.request.rule_set.is_none() || ours.rule_set == theirs.rule_set)
            && (ours.text == theirs.text
                || self.store.fingerprint(version, self.normalize) == Some(self.fingerprint))
    }

    /// Returns the conflicts with the newest incompatible version, among `only` or those that the subject's level selects.
    pub(crate) fn conflicts(&self, only: Option<i32>) -> Result<Vec<String>> {
        let level = self.config["compatibilityLevel"].as_str().unwrap_or_default();
        let count = match level {
            "NONE" => 0,
            _ if level.ends_with("_TRANSITIVE") => usize::MAX,
            _ => 1,
        };
        let group_of = |content: &Content| {
            let property = self.config["compatibilityGroup"].as_str()?;
            content.metadata.value()["properties"].get(property).cloned()
        };
        let group = group_of(&self.content);
        let versions = self.store.versions(self.subject).rev().filter(|v| {
            !v.deleted
                && only.is_none_or(|only| v.version == only)
                && (group.is_none() || group_of(&v.content) == group)
        });
        let mut conflicts = Vec::new();
        for (compared, version) in versions.take(count).enumerate() {
            if compared > 0 && self.limit.is_exceeded() {
                fail!(
                    TOO_LARGE,
                    "The level {level} has reached the limit of {CPU_TIME_MAX:?} after {compared} versions. Delete old versions, or use a level that is not transitive."
                );
            }
            let number = version.version;
            let old = match self.store.parsed(version) {
                Ok(old) => old,
                Err(error) => fail!(
                    INVALID_SCHEMA,
                    "Version {number} cannot be compared. Delete it, or set the level to NONE. {error}"
                ),
            };
            if !level.starts_with("FORWARD") {
                for conflict in ParsedSchema::incompatibilities(&self.parsed, &old) {
                    conflicts.push(format!(
                        "The new schema cannot read version {number} ({level}): {conflict}"
                    ));
                }
            }
            if !level.starts_with("BACKWARD") {
                for conflict in ParsedSchema::incompatibilities(&old, &self.parsed) {
                    conflicts.push(format!(
                        "Version {number} cannot read the new schema ({level}): {conflict}"
                    ));
                }
            }
            if !conflicts.is_empty() {
                break;
            }
        }
        Ok(conflicts)
    }
}

/// Returns the content of a request. One with only metadata or rules applies them to the latest schema.
fn submitted(request: &SchemaRequest, latest: Option<&Content>) -> Result<Content> {
    let object = |raw: Option<&RawValue>| {
        raw.map_or_else(
            || Ok(Object::default()),
            |raw| parse_object(raw.get().as_bytes()).map(Object::new),
        )
    };
    let (metadata, rule_set) =
        (object(request.metadata.as_deref())?, object(request.rule_set.as_deref())?);
    let Some(text) = request.schema.clone().filter(|text| !text.trim().is_empty()) else {
        let Some(latest) = latest.filter(|_| !metadata.is_empty() || !rule_set.is_empty()) else {
            fail!(INVALID_SCHEMA, "The field 'schema' is missing or empty.");
        };
        return Ok(Content { metadata, rule_set, ..latest.clone() });
    };
    let references = request.references.clone().unwrap_or_default();
    if references.len() > REFERENCES_MAX {
        fail!(
            INVALID_SCHEMA,
            "The schema has {} references, but the limit is {REFERENCES_MAX}.",
            references.len()
        );
    }
    let schema_type = request.schema_type.as_deref().filter(|name| !name.is_empty());
    let schema_type = schema_type.unwrap_or(Format::Avro.name()).to_owned();
    Ok(Content { schema_type, text, references, metadata, rule_set })
}

/// Merges metadata or rule sets, of which the later ones take precedence.
fn merged(layers: [&Value; 3]) -> Object {
    let mut result = Value::Null;
    for layer in layers {
        merge(&mut result, layer);
    }
    Object::new(result)
}

fn merge(base: &mut Value, layer: &Value) {
    match (base, layer) {
        (_, Value::Null) => {}
        (Value::Object(base), Value::Object(layer)) => {
            for (name, value) in layer {
                merge(base.entry(name.as_str()).or_insert(Value::Null), value);
            }
        }
        (Value::Array(base), Value::Array(layer)) => {
            // A rule replaces the rule with its name. The other arrays are sets of strings.
            let identity = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced: BTreeSet<String> = layer.iter().map(identity).collect();
            base.retain(|item| !replaced.contains(&identity(item)));
            base.extend_from_slice(layer);
        }
        (base, _) => base.clone_from(layer),
    }
}
