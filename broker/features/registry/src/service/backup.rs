//! Copies the records of `_schemas` for a backup of the cluster, and appends them during its restore.

use std::sync::Arc;

use broker_client::json_api::registry::{PeerRequest, Position, TextRecord};
use broker_component::{TopicBackup, TopicContents};
use bytes::Bytes;
use controller::{BoxFuture, MetadataImage};
use node_common::blocking;
use node_common::internal_topics::SCHEMAS_TOPIC;
use serde_json::{Map, Value};

use super::Registry;
use super::gaps::{RESTORE_GAP, WRITER_KEY, skip};
use super::log::Unavailable;
use crate::records::{Record, SchemaValue, reserve_ids};
use crate::rest::{Outcome, Response};
use crate::store::{Store, Version};
use crate::subject;

/// The field of a reference with the ID of its target. It exists only in a Merge request.
const TARGET_ID: &str = "barnabasTargetId";

/// The size at which a request of a restore ends.
const REQUEST_BYTES: usize = 512 << 10;

/// The data is the JSON of the records, and the version is the JSON of their end [`Position`].
impl TopicBackup for Registry {
    fn topic(&self) -> &'static str {
        SCHEMAS_TOPIC
    }

    fn description(&self) -> &'static str {
        "schema registry"
    }

    fn is_used(&self, image: &MetadataImage) -> bool {
        image.has_registry()
    }

    fn export(
        self: Arc<Self>,
        previous: Option<Bytes>,
    ) -> BoxFuture<Result<Option<TopicContents>, String>> {
        Box::pin(async move {
            let text = |error: serde_json::Error| error.to_string();
            let previous = previous
                .map(|version| serde_json::from_slice(&version))
                .transpose()
                .map_err(text)?;
            let Some((records, end)) = self.read_records(previous).await? else { return Ok(None) };
            Ok(Some(TopicContents {
                version: serde_json::to_vec(&end).map_err(text)?.into(),
                end_offset: end.offset,
                data: blocking::allow(|| serde_json::to_vec(&records)).map_err(text)?.into(),
            }))
        })
    }

    fn restore(
        self: Arc<Self>,
        data: Option<Bytes>,
        lost_clusters: i32,
    ) -> BoxFuture<Result<(), String>> {
        Box::pin(async move {
            let records = data.map(|data| blocking::allow(|| serde_json::from_slice(&data)));
            let records = records.transpose().map_err(|error| error.to_string())?;
            let records: Vec<TextRecord> = records.unwrap_or_default();
            let max_id = blocking::allow(|| replay(&records)).max_id();
            let reserved = skip(max_id, lost_clusters.saturating_mul(RESTORE_GAP));
            self.write_records(records, |records| PeerRequest::Restore { records, reserved }).await
        })
    }

    fn merge(self: Arc<Self>, data: Bytes) -> BoxFuture<Result<(), String>> {
        Box::pin(async move {
            if !self.is_enabled() {
                return Err(
                    "the bucket has schemas, but no broker of this cluster runs the registry: set \
                            barnabas.registry.listeners"
                        .to_owned(),
                );
            }
            let records = blocking::allow(|| serde_json::from_slice(&data));
            let records: Vec<TextRecord> = records.map_err(|error| error.to_string())?;
            let store = blocking::allow(|| replay(&records));
            let versions = records.into_iter().filter_map(|record| final_state(&store, record));
            let records = blocking::allow(|| versions.collect());
            let reserved = skip(store.max_id(), RESTORE_GAP);
            self.write_records(records, |records| PeerRequest::Merge { records, reserved }).await
        })
    }
}

impl Registry {
    /// Returns all committed records and their end. Returns `None` if the registry is disabled, this broker does not
    /// lead the topic, or the log still ends at `previous`.
    ///
    /// # Errors
    /// The reason that the log cannot be read.
    async fn read_records(
        self: &Arc<Self>,
        previous: Option<Position>,
    ) -> Result<Option<(Vec<TextRecord>, Position)>, String> {
        if !self.partition().is_ok_and(|partition| partition.is_leader()) || !self.is_enabled() {
            return Ok(None);
        }
        let text = |error: Unavailable| error.to_string();
        if Some(self.read_chunk(previous).await.map_err(text)?.next) == previous {
            return Ok(None);
        }
        let mut records = Vec::new();
        let mut from = None;
        loop {
            let chunk = self.read_chunk(from).await.map_err(text)?;
            if chunk.is_first {
                records.clear();
            }
            let copy = |_: i64, key: &[u8], value: Option<&[u8]>| {
                // The replay also skips the records that are not text.
                if !key.is_empty()
                    && key != WRITER_KEY
                    && let Ok(key) = str::from_utf8(key)
                    && let Ok(value) = value.map(str::from_utf8).transpose()
                {
                    records.push((key.to_owned(), value.map(str::to_owned)));
                }
            };
            blocking::allow(|| chunk.for_each(copy)).map_err(text)?;
            if chunk.is_last {
                return Ok(Some((records, chunk.next)));
            }
            from = Some(chunk.next);
        }
    }

    /// Sends the records of a backup to the leader, in one `request` for each part. It can be repeated.
    ///
    /// # Errors
    /// The reason that a write has failed.
    async fn write_records(
        self: &Arc<Self>,
        records: Vec<TextRecord>,
        request: impl Fn(Vec<TextRecord>) -> PeerRequest,
    ) -> Result<(), String> {
        let mut remaining = records.into_iter();
        loop {
            let mut records = Vec::new();
            let mut bytes = 0;
            while bytes < REQUEST_BYTES
                && let Some((key, value)) = remaining.next()
            {
                bytes += key.len() + value.as_ref().map_or(0, String::len);
                records.push((key, value));
            }
            // A request without a response could be applied after a later one, so it ends this attempt.
            let response = self.send_write(request(records), false).await;
            let response = response.map_err(|error| error.message)?;
            if response.status != 200 {
                return Err(response.body);
            }
            if remaining.as_slice().is_empty() {
                return Ok(());
            }
        }
    }

    pub(super) async fn append_restored(
        self: &Arc<Self>,
        records: &[TextRecord],
        reserved: i32,
    ) -> Result<Response, Unavailable> {
        if self.host.node.image().tier.restoring.is_none() {
            return Err("no restore is in progress".into());
        }
        let decide = |store: &Store| {
            let copies = records.iter().cloned().map(|(key, value)| Record {
                key: key.into_bytes(),
                value: value.map(String::into_bytes),
            });
            // Compaction keeps the last reservation, and those of the backup are lower.
            let records = copies.chain([reserve_ids(reserved.max(store.max_id()))]).collect();
            Outcome { records, response: Response { status: 200, body: String::new() } }
        };
        self.write(&decide).await
    }

    /// Appends the SCHEMA records whose ID their subject lacks, and reserves the IDs up to `reserved`.
    pub(super) async fn append_missing(
        self: &Arc<Self>,
        records: &[TextRecord],
        reserved: i32,
    ) -> Result<Response, Unavailable> {
        let decide = |store: &Store| {
            let mut store = store.clone();
            let missing = records.iter().filter_map(|record| add_if_missing(&mut store, record));
            let mut records: Vec<Record> = missing.collect();
            records.push(reserve_ids(reserved.max(store.max_id())));
            Outcome { records, response: Response { status: 200, body: String::new() } }
        };
        self.write(&decide).await
    }
}

/// Returns the state of the registry after `records`. Invalid records are skipped.
fn replay(records: &[TextRecord]) -> Store {
    let mut store = Store::default();
    for (key, value) in records {
        _ = store.apply(key.as_bytes(), value.as_deref().map(str::as_bytes));
    }
    store
}

/// Returns the value of a SCHEMA record, or `None` for other records.
fn schema_of((_, value): &TextRecord) -> Option<SchemaValue> {
    node_common::json::from_slice(value.as_deref()?.as_bytes()).ok()
}

/// Returns a SCHEMA record with the state that its version has in `store`, or `None` if it is not there.
fn final_state(store: &Store, record: TextRecord) -> Option<TextRecord> {
    let schema = schema_of(&record)?;
    let version = store.version(&schema.subject, schema.version).filter(|it| it.id == schema.id)?;
    let mut value: Value = serde_json::from_str(&record.1?).ok()?;
    value.as_object_mut()?.insert("deleted".to_owned(), version.deleted.into());
    for (reference, subject) in references(&mut value, &schema.subject) {
        let number = reference.get("version").and_then(Value::as_i64);
        let target = number.and_then(|number| store.version(&subject, number.try_into().ok()?));
        reference.extend(target.map(|target| (TARGET_ID.to_owned(), target.id.into())));
    }
    Some((record.0, Some(value.to_string())))
}

/// Returns the references in the `value` of a version of `subject`, each with the qualified subject of its target.
fn references<'a>(
    value: &'a mut Value,
    subject: &'a str,
) -> impl Iterator<Item = (&'a mut Map<String, Value>, String)> {
    let references = value.get_mut("references").and_then(Value::as_array_mut);
    references.into_iter().flatten().filter_map(|reference| {
        let name = reference.get("subject")?.as_str()?;
        let target = subject::qualify(subject::split(subject).0, name);
        Some((reference.as_object_mut()?, target))
    })
}

/// Adds the schema of `record` to `store` unless its subject has it, and returns the record to append. If another schema
/// has taken the version number, it becomes a soft-deleted version, which consumers can still look up by its ID.
fn add_if_missing(store: &mut Store, record: &TextRecord) -> Option<Record> {
    let SchemaValue { subject, mut version, id, deleted, .. } = schema_of(record)?;
    let is_taken = store.version(&subject, version).is_some();
    // A schema that is registered again after its deletion has the same ID in a new version.
    let is_new_version = |known: &Arc<Version>| known.deleted && deleted != Some(true) && !is_taken;
    store.find_id(&subject, id).is_none_or(is_new_version).then_some(())?;
    let mut value: Value = serde_json::from_str(record.1.as_deref()?).ok()?;
    for (reference, subject) in references(&mut value, &subject) {
        let id = reference.remove(TARGET_ID).and_then(|id| i32::try_from(id.as_i64()?).ok());
        let target = id.and_then(|id| store.find_id(&subject, id));
        reference.extend(target.map(|target| ("version".to_owned(), target.version.into())));
    }
    if is_taken {
        version = store.versions(&subject).next_back()?.version.checked_add(1)?;
        let fields = value.as_object_mut()?;
        fields.insert("version".to_owned(), version.into());
        fields.insert("deleted".to_owned(), true.into());
    }
    let record = Record::schema(&subject, version, Some(&value));
    store.apply(&record.key, record.value.as_deref()).ok()?;
    Some(record)
}
