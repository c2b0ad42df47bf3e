//! Restores the topics for which features supply a [`TopicBackup`].

use broker_bucket::Bucket;
use broker_client::json_api::tier::RestoreReport;
use broker_component::TopicBackup;
use broker_tier::backup::{OffsetsKey, Series, list_offsets};
use bytes::Bytes;

use crate::error::RestoreError;
use crate::format;
use crate::source::Backup;

/// Returns the newest backup of `topic` up to `generation`. It is from an earlier generation if a restored cluster has
/// not uploaded its own yet.
pub(crate) fn newest<'a>(
    keys: &'a [OffsetsKey],
    topic: &str,
    generation: u64,
) -> Option<&'a OffsetsKey> {
    let series = Series::Topic(topic.into());
    keys.iter().rfind(|key| key.series == series && key.generation <= generation)
}

/// Returns the data of a feature and the generation that wrote it, and removes its records from the losses in `report`.
pub(crate) async fn read(
    bucket: &Bucket,
    backup: &Backup,
    feature: &dyn TopicBackup,
    report: &mut RestoreReport,
) -> Result<Option<(Bytes, u64)>, RestoreError> {
    let keys = list_offsets(bucket).await?;
    let Some(key) = newest(&keys, feature.topic(), backup.key.generation) else { return Ok(None) };
    let name = key.to_string();
    let (end_offset, data) = format::decode_topic(&name, &bucket.get(&name).await?)?;
    for lost in report.lost.iter_mut().filter(|lost| lost.topic == feature.topic()) {
        lost.start_offset = end_offset;
    }
    report.lost.retain(|lost| lost.start_offset < lost.end_offset);
    report.notes.push(format!("The {} is restored from {name}.", feature.description()));
    Ok(Some((data, key.generation)))
}

/// Restores the topics in the cluster whose marker has `generation`.
pub(crate) async fn restore(
    bucket: &Bucket,
    backup: &Backup,
    generation: u64,
    report: &mut RestoreReport,
) -> Result<(), RestoreError> {
    for feature in &backup.feature_topics {
        let (data, written_in) = read(bucket, backup, &**feature, report).await?.unzip();
        let lost_clusters = generation.saturating_sub(written_in.unwrap_or(0)).max(1);
        let lost_clusters = i32::try_from(lost_clusters).unwrap_or(i32::MAX);
        let restored = feature.clone().restore(data, lost_clusters).await;
        restored.map_err(|reason| RestoreError::FeatureTopic {
            description: feature.description(),
            reason,
        })?;
    }
    Ok(())
}
