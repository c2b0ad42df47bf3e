//! Compares the selected garbage with the current metadata before it is deleted. See docs/internals/invariants.md.

use std::collections::BTreeSet;

use controller::MetadataImage;
use protocol_codec::Uuid;
use storage::remote::{Manifest, ObjectKey, ObjectKind};
use storage::{TopicPartition, Violation, ensure_invariant};

use super::schedule::Observed;
use crate::PartitionKey;

/// Checks that a topic does not exist. Topic IDs are never reused.
pub(super) fn check_deleted(image: &MetadataImage, topic_id: Uuid) -> Result<(), Violation> {
    let Some(topic) = image.topics.by_id(&topic_id) else { return Ok(()) };
    Err(Violation::report(
        &format_args!("{}-*", topic.name),
        format_args!("expected topic {topic_id} to be deleted before its objects, but it exists"),
    ))
}

/// Checks the `garbage` that was selected with an `observed` pointer and its `manifest`. `image` is at least as new.
pub(super) fn check_garbage(
    image: &MetadataImage,
    key: PartitionKey,
    observed: Observed,
    manifest: &Manifest,
    garbage: &[String],
) -> Result<(), Violation> {
    let Some(topic) = image.topics.by_id(&key.0) else { return Ok(()) };
    let name = TopicPartition::new(topic.name.clone(), key.1);
    let current = image.tier.pointer(key);
    let Observed { version, start_offset, end_offset, .. } = observed;
    ensure_invariant!(
        current.version >= version && current.start_offset >= start_offset,
        name,
        "expected a pointer with at least version {version} and start offset {start_offset}, but it is {current:?}"
    );
    let end = manifest.end_offset().unwrap_or_default();
    ensure_invariant!(
        end.max(start_offset) >= end_offset,
        name,
        "expected the manifest of version {version} to reach offset {end_offset}, but it ends at {end}"
    );
    let retained = manifest.segments.iter().filter(|it| it.end_offset > current.start_offset);
    let retained: BTreeSet<_> = retained.map(|segment| segment.id).collect();
    for object in garbage.iter().filter_map(|key| ObjectKey::parse(key)) {
        let is_needed = match object.kind {
            ObjectKind::Manifest => current.manifest == Some(object.id),
            ObjectKind::Part(_) => retained.contains(&object.id),
        };
        ensure_invariant!(
            !is_needed,
            name,
            "expected object {object} to be garbage, but it is in use"
        );
    }
    Ok(())
}
