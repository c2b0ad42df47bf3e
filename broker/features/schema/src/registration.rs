//! Looks up the type and the subjects of the schema that a record identifies.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::source::{Source, get_existing, get_json};
use super::wire::SchemaId;
use super::{FetchError, SchemaRef, SchemaResponse};

/// The number of subjects that are listed. Any number of topics can share a schema.
const VERSIONS_MAX: usize = 10;

/// The type and the subjects of a registered schema. It is displayed as `7 (AVRO, orders-value version 3)`.
#[derive(Clone, Debug, Serialize)]
pub struct Registration {
    /// The ID or GUID.
    id: String,
    /// `AVRO`, `JSON` or `PROTOBUF`.
    #[serde(rename = "type")]
    format: String,
    /// The versions with this schema, those of the record's topic first. Deleted versions are omitted.
    versions: Vec<Version>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
struct Version {
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct NumericId {
    id: u32,
}

impl Registration {
    /// Looks up the schema of a record in `topic`, and blocks.
    ///
    /// # Errors
    /// The schema does not exist, or a request fails.
    pub fn fetch(source: &dyn Source, schema: &SchemaRef, topic: &str) -> Result<Self, FetchError> {
        let id = schema.id;
        let response: SchemaResponse = get_existing(source, &id.path())?;
        let number = match id {
            SchemaId::Id(number) => Some(number),
            SchemaId::Guid(_) => get_json::<Vec<NumericId>>(source, &format!("{}/ids", id.path()))?
                .and_then(|ids| Some(ids.first()?.id)),
        };
        let versions: Option<Vec<Version>> = match number {
            Some(number) => get_json(source, &format!("schemas/ids/{number}/versions"))?,
            None => None,
        };
        let (own, others): (Vec<_>, Vec<_>) =
            versions.into_iter().flatten().partition(|entry| entry.is_of(topic));
        Ok(Self {
            id: id.to_string(),
            format: response.schema_type.unwrap_or_else(|| "AVRO".to_owned()),
            versions: own.into_iter().chain(others).take(VERSIONS_MAX).collect(),
        })
    }

    /// Removes the versions of all subjects other than `TOPIC-key` and `TOPIC-value`.
    pub fn retain_topic(&mut self, topic: &str) {
        self.versions.retain(|entry| entry.is_of(topic));
    }
}

impl Version {
    fn is_of(&self, topic: &str) -> bool {
        matches!(self.subject.strip_prefix(topic), Some("-key" | "-value"))
    }
}

impl fmt::Display for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}", self.id, self.format)?;
        if let Some(Version { subject, version }) = self.versions.first() {
            write!(f, ", {subject} version {version}")?;
        }
        f.write_str(")")
    }
}
