//! Copies the records of `_schemas` for a backup of the cluster, and appends them during its restore.

use std::sync::Arc;

use broker_client::json_api::registry::{PeerRequest, Position, TextRecord};
use broker_component::{TopicBackup, TopicContents};
use bytes::Bytes;
use controller::{BoxFuture, MetadataImage};
use node_common::blocking;
use node_common::internal_topics::SCHEMAS_TOPIC;

use super::Registry;
use super::gaps::{RESTORE_GAP, WRITER_KEY, skip};
use super::log::Unavailable;
use crate::records::{Record, reserve_ids};
use crate::rest::{Outcome, Response};
use crate::store::Store;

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
        super::topic::is_in_use(image)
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
            self.write_records(records.unwrap_or_default(), lost_clusters).await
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
        let (mut records, mut from) = (Vec::new(), None);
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

    /// Appends the records of a backup, and skips the IDs that `lost_clusters` clusters may have issued since. It can
    /// be repeated.
    ///
    /// # Errors
    /// The reason that a write has failed.
    async fn write_records(
        self: &Arc<Self>,
        records: Vec<TextRecord>,
        lost_clusters: i32,
    ) -> Result<(), String> {
        let mut store = Store::default();
        blocking::allow(|| {
            for (key, value) in &records {
                _ = store.apply(key.as_bytes(), value.as_deref().map(str::as_bytes));
            }
        });
        let reserved = skip(store.max_id(), lost_clusters.saturating_mul(RESTORE_GAP));
        drop(store);
        let mut remaining = records.into_iter();
        loop {
            let (mut records, mut bytes) = (Vec::new(), 0);
            while bytes < REQUEST_BYTES
                && let Some((key, value)) = remaining.next()
            {
                bytes += key.len() + value.as_ref().map_or(0, String::len);
                records.push((key, value));
            }
            // A request without a response could be applied after a later one, so it ends this attempt.
            let response = self.send_write(PeerRequest::Restore { records, reserved }, false).await;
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
}
