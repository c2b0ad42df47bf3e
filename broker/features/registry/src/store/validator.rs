//! Decides whether a schema can validate data.

use std::sync::Arc;

use broker_schema::definition::ParsedSchema;

use super::{Store, Version};

impl Store {
    /// Returns the schema of a version, or an [`unchecked_warning`] if it cannot validate data.
    pub(crate) fn validator(&self, version: &Version) -> Result<Arc<ParsedSchema>, String> {
        let reason = match self.parsed(version) {
            Ok(schema) => match schema.validation_problem() {
                None => return Ok(schema),
                Some(problem) => problem.to_owned(),
            },
            Err(error) => format!("it cannot be parsed ({})", error.message),
        };
        let Version { subject, version, .. } = version;
        Err(unchecked_warning(&format!("version {version} of subject '{subject}'"), &reason))
    }
}

/// Returns the message for a schema that cannot validate data.
pub(crate) fn unchecked_warning(schema: &str, reason: &str) -> String {
    format!(
        "Full validation checks only the ID of records with {schema}, because {reason}. To validate their data, \
         delete that version, because a correction may be incompatible with it. Then register and use a corrected schema."
    )
}
