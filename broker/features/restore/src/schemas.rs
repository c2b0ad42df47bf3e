//! Restores the contents of the schema registry.

use broker_bucket::Bucket;
use broker_client::json_api::registry::TextRecord;
use broker_client::json_api::tier::RestoreReport;
use broker_registry::service::topic::is_in_use;
use broker_tier::backup::{OffsetsKey, Series, list_offsets};
use controller::MetadataImage;
use node_common::internal_topics::SCHEMAS_TOPIC;
use serde::{Deserialize, Serialize};

use crate::error::RestoreError;
use crate::format;
use crate::node::Node;
use crate::source::Backup;

/// The records of `_schemas` below `end_offset`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Schemas {
    pub(crate) end_offset: i64,
    pub(crate) records: Vec<TextRecord>,
}

/// Returns whether a restore of `backup` writes to `_schemas`. A tiered topic is restored like any other.
pub(crate) fn are_restored(backup: &MetadataImage) -> bool {
    is_in_use(backup) && !backup.is_tiered(SCHEMAS_TOPIC)
}

/// Returns the newest backup of the registry up to `generation`. It is from an earlier generation if a restored cluster
/// has not uploaded its own yet.
pub(crate) fn newest(keys: &[OffsetsKey], generation: u64) -> Option<&OffsetsKey> {
    keys.iter().rfind(|key| key.series == Series::Schemas && key.generation <= generation)
}

/// Returns the records to restore and the generation that wrote them, and removes them from the losses in `report`.
pub(crate) async fn read(
    bucket: &Bucket,
    backup: &Backup,
    report: &mut RestoreReport,
) -> Result<Option<(Vec<TextRecord>, u64)>, RestoreError> {
    if !are_restored(&backup.image) {
        return Ok(None);
    }
    let keys = list_offsets(bucket).await?;
    let Some(key) = newest(&keys, backup.key.generation) else {
        return Ok(Some((Vec::new(), 0)));
    };
    let name = key.to_string();
    let [schemas]: [Schemas; 1] = format::decode(&name, &bucket.get(&name).await?)?;
    for lost in report.lost.iter_mut().filter(|lost| lost.topic == SCHEMAS_TOPIC) {
        lost.start_offset = schemas.end_offset;
    }
    report.lost.retain(|lost| lost.start_offset < lost.end_offset);
    report.notes.push(format!("The schema registry is restored from {name}."));
    Ok(Some((schemas.records, key.generation)))
}

/// Restores the registry in the cluster whose marker has `generation`.
pub(crate) async fn restore(
    node: &Node<'_>,
    backup: &Backup,
    generation: u64,
    report: &mut RestoreReport,
) -> Result<(), RestoreError> {
    let Some((records, written_in)) = read(node.tier.bucket(), backup, report).await? else {
        return Ok(());
    };
    let lost_clusters = i32::try_from(generation.saturating_sub(written_in)).unwrap_or(i32::MAX);
    node.registry.restore(records, lost_clusters.max(1)).await.map_err(RestoreError::Schemas)
}
