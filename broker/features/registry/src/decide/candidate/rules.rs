//! The rules for new versions, apart from compatibility. They apply neither to imports nor to stored versions.

use std::collections::BTreeSet;

use broker_schema::definition::{Format, ParsedSchema};

use super::Candidate;
use crate::error::{Result, fail};
use crate::store::Content;
use crate::subject;

/// The metadata property that lists the field names which a subject must not use, separated by commas.
const RESERVED_PROPERTY: &str = "confluent:reserved";

impl Candidate<'_> {
    /// Returns the parsed schema if it may become a new version.
    pub(super) fn valid(&self) -> Result<&ParsedSchema> {
        let parsed = self.parsed.as_ref().map_err(Clone::clone)?;
        let store = self.store;
        let subject = self.subject;
        for reference in &self.content.references {
            if store.referenced(subject::split(subject).0, reference)?.deleted {
                fail!(
                    INVALID_SCHEMA,
                    "The reference '{}' names a deleted version. Register that schema again.",
                    reference.name
                );
            }
        }
        // A subject that was imported with such a defect must be able to evolve.
        let new_defect = |find: fn(&ParsedSchema) -> Option<&str>| {
            let defect = find(parsed).filter(|_| self.config["validateNewSchemas"] != false)?;
            let latest = store.latest(subject).and_then(|latest| store.parsed(latest).ok());
            latest.is_none_or(|latest| find(&latest).is_none()).then_some(defect)
        };
        if let Some(pattern) = new_defect(ParsedSchema::malformed_pattern) {
            fail!(
                INVALID_SCHEMA,
                "The pattern '{pattern:.200}' has an unmatched bracket or starts with a quantifier. Correct it, or escape that character."
            );
        }
        if let Some(name) = new_defect(ParsedSchema::invalid_name) {
            fail!(
                INVALID_SCHEMA,
                "The Avro name {name:?} is invalid. Use letters, digits and underscores, and do not start with a digit."
            );
        }
        if self.config["validateFields"] == true
            && parsed.format() == Format::Json
            && let Some(name) = parsed.field_names().iter().find(|name| name.starts_with("$$"))
        {
            fail!(
                INVALID_SCHEMA,
                "The property '{name:.200}' starts with $$, which validateFields forbids. Rename it."
            );
        }
        if self.request.propagate_schema_tags == Some(true) {
            fail!(
                BAD_REQUEST,
                "The field 'propagateSchemaTags' is not supported. Write the tags into the schema."
            );
        }
        Ok(parsed)
    }

    /// Returns the violations of the reserved field names, if the config has `validateFields`.
    pub(super) fn reservation_conflicts(&self, parsed: &ParsedSchema) -> Vec<String> {
        if self.config["validateFields"] != true {
            return Vec::new();
        }
        let reserved = reserved_names(&self.content);
        let latest = self.store.latest(self.subject);
        let earlier = latest.map(|latest| reserved_names(&latest.content)).unwrap_or_default();
        let removed = earlier.difference(&reserved).map(|name| {
            format!("The field '{name}' must stay in the metadata property {RESERVED_PROPERTY}")
        });
        let used = parsed.field_names().into_iter().filter(|name| reserved.contains(name));
        let used = used.map(|name| {
            format!("The field '{name}' is reserved by the metadata property {RESERVED_PROPERTY}")
        });
        removed.chain(used).collect()
    }
}

fn reserved_names(content: &Content) -> BTreeSet<String> {
    let metadata = content.metadata.value();
    let names = metadata["properties"][RESERVED_PROPERTY].as_str().unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}
