//! Checks the keys or the values of one batch.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_component::Rejection;
use broker_config::registry::{NameStrategy, ValidationMode};
use broker_schema::definition::{InvalidPayload, ParsedSchema};
use broker_schema::wire::{self, Payload, SchemaId};
use protocol_codec::ErrorCode;
use protocol_codec::records::RecordView;

use crate::store::{Store, Version};
use crate::subject;

/// The reason why a key or value is invalid.
pub(super) struct Violation {
    /// [`Rejection::STALE`] if a newer store might accept it.
    pub(super) code: ErrorCode,
    /// The reason for the producer. It can quote the record.
    pub(super) reason: String,
    /// The reason for the log, which must not quote the record.
    pub(super) summary: String,
}

impl Violation {
    /// Returns a violation whose reason does not quote the record.
    pub(super) fn new(code: ErrorCode, reason: String) -> Self {
        Self { code, summary: reason.clone(), reason }
    }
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
    /// The results of earlier searches, each of which can visit many subjects.
    found: BTreeMap<SchemaId, &'a Version>,
    /// The number of keys or values of which only the ID could be checked, and the reason for the first one.
    pub(super) unchecked: Option<(u64, String)>,
}

struct Resolved<'a> {
    id: SchemaId,
    version: &'a Version,
    /// The result of [`Store::validator`], unless the mode checks only IDs.
    schema: Option<Result<Arc<ParsedSchema>, String>>,
}

impl<'a> FieldCheck<'a> {
    pub(super) fn new(
        store: &'a Store,
        topic: &'a str,
        (field, header): (&'static str, &'static str),
        strategy: NameStrategy,
        mode: ValidationMode,
    ) -> Self {
        let found = BTreeMap::new();
        Self { store, topic, field, header, strategy, mode, last: None, found, unchecked: None }
    }

    /// Checks `data`, which is the key or the value of `record`.
    #[inline]
    pub(super) fn check(&mut self, record: &RecordView<'_>, data: &[u8]) -> Result<(), Violation> {
        let header = record.headers.filter(|it| it.key == self.header.as_bytes()).last();
        let Some((id, payload)) = wire::find(header.and_then(|it| it.value), data) else {
            let reason = self.reason("has no schema ID: use a serializer for the schema registry");
            return Err(Violation::new(ErrorCode::InvalidRecord, reason));
        };
        // One Protobuf schema can have several record names.
        let is_known = self.last.as_ref().is_some_and(|last| {
            last.id == id
                && (self.strategy == NameStrategy::Topic
                    || self.accepts(last.version, last.version, payload))
        });
        if !is_known {
            self.last = Some(self.resolve(id, payload)?);
        }
        match self.last.as_ref().and_then(|last| last.schema.as_ref()) {
            Some(Ok(schema)) => schema.validate(payload).map_err(|error| self.failure(id, &error)),
            Some(Err(reason)) => {
                self.unchecked.get_or_insert_with(|| (0, reason.clone())).0 += 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    #[inline(never)]
    fn resolve(&mut self, id: SchemaId, payload: Payload<'_>) -> Result<Resolved<'a>, Violation> {
        let store = self.store;
        let subject = match self.strategy {
            NameStrategy::Topic => [self.topic, "-", self.field].concat(),
            NameStrategy::Record => "<record name>".to_owned(),
            NameStrategy::TopicRecord => [self.topic, "-<record name>"].concat(),
        };
        let likely = self.found.get(&id).copied().or_else(|| match id {
            SchemaId::Id(id) => store.find_id(&subject, id.cast_signed()).map(|it| &**it),
            SchemaId::Guid(guid) => store.find_guid(&subject, guid).map(|it| &**it),
        });
        let likely = likely.filter(|it| self.accepts(it, it, payload));
        let Some(version) = likely.or_else(|| self.search(id, payload)) else {
            // The summary omits the ID, because an unknown ID may be the first bytes of the record's data.
            let problem = format!("is not a version of subject {subject}: register it there");
            return Err(Violation {
                code: Rejection::STALE,
                reason: self.reason(&format!("has schema {id}, which {problem}")),
                summary: self.reason(&format!("has a schema that {problem}")),
            });
        };
        let schema = (self.mode != ValidationMode::Id).then(|| store.validator(version));
        Ok(Resolved { id, version, schema })
    }

    /// Finds a subject that has a record name or is in another context. Subjects that share a schema parse it once.
    fn search(&mut self, id: SchemaId, payload: Payload<'_>) -> Option<&'a Version> {
        let store = self.store;
        let versions: Vec<&'a Arc<Version>> = match id {
            SchemaId::Id(id) => store.with_id(id.cast_signed()).collect(),
            SchemaId::Guid(guid) => store.with_guid(guid).collect(),
        };
        let version: &'a Arc<Version> = versions
            .chunk_by(|a, b| Arc::ptr_eq(&a.content, &b.content))
            .find_map(|same| same.iter().copied().find(|it| self.accepts(it, same[0], payload)))?;
        self.found.insert(id, version);
        Some(&**version)
    }

    /// Returns whether `version` belongs to the subject of `payload` and is not deleted. The record name comes from
    /// `equal`, which has the same schema.
    ///
    /// Other contexts count only if the default one lacks the subject. Otherwise a producer could evade the subject's mode
    /// and compatibility level by registering in a new context.
    fn accepts(&self, version: &Version, equal: &Version, payload: Payload<'_>) -> bool {
        let (context, subject) = subject::split(&version.subject);
        let suffix = subject.strip_prefix(self.topic).and_then(|it| it.strip_prefix('-'));
        // Only another registry can have stored a schema that does not parse. Its subject is the only evidence of its name.
        let is_record_name = |name: &str| {
            let schema = self.store.parsed(equal).ok();
            schema.is_none_or(|schema| schema.record_name(payload).as_deref() == Some(name))
        };
        !version.deleted
            && match self.strategy {
                NameStrategy::Topic => suffix == Some(self.field),
                NameStrategy::Record => is_record_name(subject),
                NameStrategy::TopicRecord => suffix.is_some_and(is_record_name),
            }
            && (context == subject::DEFAULT_CONTEXT || self.store.latest(subject).is_none())
    }

    /// Only the topic's own subjects have its ACLs, so the error describes no other schema.
    #[cold]
    fn failure(&self, id: SchemaId, error: &InvalidPayload) -> Violation {
        let (code, problem) = match error {
            InvalidPayload::Mismatch(_) => (ErrorCode::InvalidRecord, "does not match"),
            InvalidPayload::Undecided(_) => {
                (ErrorCode::MessageTooLarge, "is too complex to be checked against")
            }
        };
        let summary = self.reason(&format!("{problem} schema {id}"));
        let reason = match self.strategy {
            NameStrategy::Topic => self.reason(&format!("{problem} schema {id}: {error}")),
            _ => summary.clone(),
        };
        Violation { code, reason, summary }
    }

    #[cold]
    fn reason(&self, problem: &str) -> String {
        format!("its {} {problem:.1000}", self.field)
    }
}
