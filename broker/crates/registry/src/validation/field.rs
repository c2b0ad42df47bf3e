//! Checks the keys or the values of one batch.

use std::sync::Arc;

use broker_component::Rejection;
use broker_config::registry::{NameStrategy, ValidationMode};
use broker_schema::definition::ParsedSchema;
use broker_schema::wire::{self, Payload, SchemaId};
use protocol_codec::ErrorCode;
use protocol_codec::records::RecordView;

use crate::error::RegistryError;
use crate::store::{Store, Version};

/// The reason why a key or value is invalid.
pub(super) struct Violation {
    /// [`Rejection::STALE`] if a newer store might accept it.
    pub(super) code: ErrorCode,
    pub(super) reason: String,
}

pub(super) struct FieldCheck<'a> {
    store: &'a Store,
    topic: &'a str,
    /// `key` or `value`.
    field: &'static str,
    header: &'static str,
    strategy: NameStrategy,
    mode: ValidationMode,
    /// The schema of the previous record, which most records of a batch share.
    last: Option<Resolved<'a>>,
}

struct Resolved<'a> {
    id: SchemaId,
    version: &'a Version,
    /// It is set if the data is validated. The store does not cache a failure.
    schema: Option<Result<Arc<ParsedSchema>, RegistryError>>,
}

impl<'a> FieldCheck<'a> {
    pub(super) fn new(
        store: &'a Store,
        topic: &'a str,
        (field, header): (&'static str, &'static str),
        strategy: NameStrategy,
        mode: ValidationMode,
    ) -> Self {
        Self { store, topic, field, header, strategy, mode, last: None }
    }

    /// Checks `data`, which is the key or the value of `record`.
    pub(super) fn check(&mut self, record: &RecordView<'_>, data: &[u8]) -> Result<(), Violation> {
        let header = record.headers.filter(|it| it.key == self.header.as_bytes()).last();
        let Some((id, payload)) = wire::find(header.and_then(|it| it.value), data) else {
            return Err(self.invalid("has no schema ID: use a serializer for the schema registry"));
        };
        // One Protobuf schema can have several record names.
        let is_known = self.last.as_ref().is_some_and(|last| {
            last.id == id
                && (self.strategy == NameStrategy::Topic || self.accepts(last.version, payload))
        });
        if !is_known {
            self.last = Some(self.resolve(id, payload)?);
        }
        let Some(Resolved { schema: Some(schema), .. }) = &self.last else { return Ok(()) };
        let schema = schema.as_ref().map_err(|error| {
            self.invalid(&format!("has the invalid schema {id}: {}", error.message))
        })?;
        schema
            .validate(payload)
            .map_err(|error| self.invalid(&format!("does not match schema {id}: {error}")))
    }

    fn resolve(&self, id: SchemaId, payload: Payload<'_>) -> Result<Resolved<'a>, Violation> {
        let store = self.store;
        let subject = match self.strategy {
            NameStrategy::Topic => [self.topic, "-", self.field].concat(),
            NameStrategy::Record => "<record name>".to_owned(),
            NameStrategy::TopicRecord => [self.topic, "-<record name>"].concat(),
        };
        let accepts = |version: &&Arc<Version>| self.accepts(version, payload);
        // Many subjects can share a schema, so the search is only for record names and other contexts.
        let found = match id {
            SchemaId::Id(id) => {
                let id = id.cast_signed();
                store
                    .find_id(&subject, id)
                    .filter(accepts)
                    .or_else(|| store.with_id(id).find(accepts))
            }
            SchemaId::Guid(guid) => store
                .find_guid(&subject, guid)
                .filter(accepts)
                .or_else(|| store.with_guid(guid).find(accepts)),
        };
        let version = found.ok_or_else(|| {
            let problem = format!(
                "has schema {id}, which is not a version of subject {subject}: register it there"
            );
            Violation { code: Rejection::STALE, ..self.invalid(&problem) }
        })?;
        let schema = (self.mode != ValidationMode::Id).then(|| store.parsed(version));
        Ok(Resolved { id, version, schema })
    }

    /// Returns whether `version` belongs to the subject of `payload`, in any context, and is not deleted.
    fn accepts(&self, version: &Version, payload: Payload<'_>) -> bool {
        let qualified = version.subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
        let subject = qualified.map_or(&*version.subject, |(_, subject)| subject);
        let suffix = subject.strip_prefix(self.topic).and_then(|it| it.strip_prefix('-'));
        let is_record_name = |name: &str| {
            self.store
                .parsed(version)
                .is_ok_and(|schema| schema.record_name(payload).as_deref() == Some(name))
        };
        !version.deleted
            && match self.strategy {
                NameStrategy::Topic => suffix == Some(self.field),
                NameStrategy::Record => is_record_name(subject),
                NameStrategy::TopicRecord => suffix.is_some_and(is_record_name),
            }
    }

    #[cold]
    fn invalid(&self, problem: &str) -> Violation {
        Violation {
            code: ErrorCode::InvalidRecord,
            reason: format!("its {} {problem:.1000}", self.field),
        }
    }
}
