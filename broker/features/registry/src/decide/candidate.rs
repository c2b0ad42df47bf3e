//! The schema of a request, and its comparison with stored versions.

mod rules;
mod search;

use std::collections::BTreeSet;

use broker_schema::definition::{Format, ParsedSchema, Policy};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::settings::parse_object;
use crate::cpu_limit::{CPU_TIME_MAX, CpuLimit};
use crate::error::{Result, fail};
use crate::records::{KeyType, Reference};
use crate::store::{Annotations, Content, Object, Store, VERSION_PROPERTY, digest};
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
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    propagate_schema_tags: Option<bool>,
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

/// A schema for a subject.
pub(crate) struct Candidate<'a> {
    store: &'a Store,
    pub(super) subject: &'a str,
    pub(super) request: &'a SchemaRequest,
    /// The content of a new version, with the metadata and rules that it inherits.
    pub content: Content,
    /// Another registry may have stored a schema that Barnabas cannot parse, so only a new version fails with this error.
    pub parsed: Result<ParsedSchema>,
    fingerprint: [u8; 16],
    annotations: Annotations,
    references: BTreeSet<Reference>,
    normalize: bool,
    config: Value,
    limit: CpuLimit,
}

impl<'a> Candidate<'a> {
    pub(crate) fn new(
        store: &'a Store,
        subject: &'a str,
        request: &'a SchemaRequest,
        requests_normalization: bool,
    ) -> Result<Self> {
        let limit = CpuLimit::start();
        let config = store.effective(KeyType::Config, subject);
        // An import keeps the text, unless it is a descriptor in base64, and inherits nothing.
        let is_import = request.id.is_some_and(|id| id > 0);
        let mut normalize = !is_import && (requests_normalization || config["normalize"] == true);
        let context = subject::split(subject).0;
        let latest = store.latest(subject).map(|latest| &*latest.content);
        let mut content = submitted(request, latest)?;
        for reference in &mut content.references {
            if let Ok(target) = store.referenced(context, reference) {
                reference.version = target.version;
            }
        }
        if normalize {
            content.references = BTreeSet::from_iter(content.references).into_iter().collect();
        }
        let mut parsed = store.parse(context, &content);
        // A serializer does not know the config, so its indexes still count the map entries.
        normalize &=
            requests_normalization || !parsed.as_ref().is_ok_and(ParsedSchema::has_explicit_maps);
        if let Ok(schema) = &parsed
            && (!is_import || request.is_descriptor())
        {
            content.text = if normalize { schema.normalized() } else { schema.canonical() };
        }
        // The normalized text has no map entries, which changes the indexes of the other messages.
        if normalize && parsed.as_ref().is_ok_and(ParsedSchema::has_maps) {
            parsed = store.parse(context, &content);
        }
        let identity = parsed
            .as_ref()
            .map_or_else(|_| ParsedSchema::spelling(&content.text), ParsedSchema::identity);
        let fingerprint = digest(identity.as_bytes());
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
        let annotations = Annotations::of(&content);
        let references = content.references.iter().cloned().collect();
        Ok(Self {
            store,
            subject,
            request,
            content,
            parsed,
            fingerprint,
            annotations,
            references,
            normalize,
            config,
            limit,
        })
    }

    /// Disables the comparison with earlier versions.
    pub(crate) fn force(&mut self) {
        self.config["compatibilityLevel"] = json!("NONE");
    }

    /// Returns the content that the new version `number` stores.
    pub(super) fn content_of(&self, number: i32) -> Content {
        let mut metadata = self.content.metadata.value();
        let properties = metadata.get_mut("properties");
        if let Some(property) = properties.and_then(|all| all.get_mut(VERSION_PROPERTY)) {
            *property = json!(number.to_string());
        }
        Content { metadata: Object::new(metadata), ..self.content.clone() }
    }

    /// Returns the conflicts with the newest incompatible version, among `only` or those that the subject's level selects.
    pub(crate) fn conflicts(&self, only: Option<i32>) -> Result<Vec<String>> {
        let parsed = self.valid()?;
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
            !v.deleted && only.is_none_or(|only| v.version == only) && group_of(&v.content) == group
        });
        let is_lenient = self.config["compatibilityPolicy"] == "LENIENT";
        let policy = if is_lenient { Policy::Lenient } else { Policy::Strict };
        let mut conflicts = self.reservation_conflicts(parsed);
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
                for conflict in ParsedSchema::incompatibilities(parsed, &old, policy) {
                    conflicts.push(format!(
                        "The new schema cannot read version {number} ({level}): {conflict}"
                    ));
                }
            }
            if !level.starts_with("BACKWARD") {
                for conflict in ParsedSchema::incompatibilities(&old, parsed, policy) {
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
    if request
        .schema_tags_to_add
        .iter()
        .chain(&request.schema_tags_to_remove)
        .any(|it| !it.is_empty())
    {
        fail!(
            BAD_REQUEST,
            "The fields 'schemaTagsToAdd' and 'schemaTagsToRemove' are not supported. Write the tags into the schema."
        );
    }
    let object = |raw: Option<&RawValue>| {
        raw.map_or_else(
            || Ok(Object::default()),
            |raw| parse_object(raw.get().as_bytes()).map(Object::new),
        )
    };
    let metadata = object(request.metadata.as_deref())?;
    let rule_set = object(request.rule_set.as_deref())?;
    let Some(text) = request.schema.clone().filter(|text| !text.trim().is_empty()) else {
        let Some(latest) = latest.filter(|_| !metadata.is_empty() || !rule_set.is_empty()) else {
            fail!(INVALID_SCHEMA, "The field 'schema' is missing or empty.");
        };
        return Ok(Content { metadata, rule_set, ..latest.clone() });
    };
    let references = request.references.clone().unwrap_or_default();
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
