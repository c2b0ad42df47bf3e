//! The checks that precede every change that makes remote records unreachable. See docs/internals/invariants.md.

use controller::features::tier::image::ManifestPointer;
use protocol_codec::Offset;
use storage::remote::Manifest;
use storage::{TopicPartition, Violation, ensure_invariant};

/// Checks that `manifest` ends where `pointer` does, and that readers can decode it. Replicas read only the pointer
/// before they delete their local copies.
pub(crate) fn check_manifest(
    partition: &TopicPartition,
    manifest: &Manifest,
    pointer: &ManifestPointer,
) -> Result<(), Violation> {
    let end = manifest.end_offset().unwrap_or(pointer.start_offset);
    ensure_invariant!(
        end == pointer.end_offset,
        partition,
        "expected the new manifest to end at offset {}, but it ends at {end}",
        pointer.end_offset
    );
    Manifest::decode(&manifest.encode()).map(drop).map_err(|error| {
        Violation::report(partition, format_args!("expected a readable manifest, but {error}"))
    })
}

/// Checks that a new manifest drops only the segments of `old` that end at or before the committed `start_offset`, or
/// that compaction has reached.
pub(crate) fn check_retained(
    partition: &TopicPartition,
    (old, start_offset): (&Manifest, Offset),
    (new, pointer): (&Manifest, &ManifestPointer),
) -> Result<(), Violation> {
    ensure_invariant!(
        pointer.start_offset == start_offset,
        partition,
        "expected the new manifest to keep the log start offset {start_offset}, but it starts at {}",
        pointer.start_offset
    );
    for segment in old.segments_from(start_offset) {
        ensure_invariant!(
            segment.base_offset < pointer.first_dirty_offset
                || new.segments_from(segment.base_offset).first() == Some(segment),
            partition,
            "expected the new manifest to keep the segment from offset {} to {}, but it is missing",
            segment.base_offset,
            segment.end_offset
        );
    }
    Ok(())
}

/// Checks a log start offset against the high watermark with which retention has computed it.
pub(crate) fn check_start_offset(
    partition: &TopicPartition,
    start_offset: Offset,
    high_watermark: Offset,
) -> Result<(), Violation> {
    ensure_invariant!(
        start_offset <= high_watermark,
        partition,
        "expected retention to stop at the high watermark {high_watermark}, but it would delete up to offset {start_offset}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::TierError;
    use crate::testing::TestBroker;

    #[tokio::test(start_paused = true)]
    async fn an_invalid_manifest_is_not_stored_and_stops_only_its_partition() {
        type Change = fn(&mut Manifest, &mut ManifestPointer);
        let changes: [(Change, &str); 4] = [
            (|_, pointer| pointer.end_offset = Offset(7), "to end at offset 7"),
            (|manifest, _| manifest.segments.insert(0, manifest.segments[0]), "readable"),
            (|_, pointer| pointer.start_offset = Offset(3), "keep the log start offset 0"),
            (|manifest, _| manifest.remove_before(Offset(3)), "keep the segment"),
        ];
        let broker = TestBroker::start(4, &[]).await;
        for (partition, (change, expected)) in (0..).zip(changes) {
            for _ in 0..2 {
                broker.append_segment(partition, 3, b"value");
                broker.wait_until_uploaded(partition).await;
            }
            let key = broker.key(partition);
            let writer = broker.tier.writer(key).await.unwrap();
            let mut manifest = broker.manifest(partition);
            let mut pointer = broker.pointer(partition);
            change(&mut manifest, &mut pointer);
            let objects = broker.store.keys();
            let message = writer.prepare(manifest, pointer).await.unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
            assert_eq!(broker.store.keys(), objects);
            assert!(matches!(broker.tier.writer(key).await, Err(TierError::Invariant(_))));
        }
    }

    #[test]
    fn the_start_offset_must_not_pass_the_high_watermark() {
        let check =
            |start| check_start_offset(&TopicPartition::new("t", 0), Offset(start), Offset(5));
        assert!(check(5).is_ok() && check(6).is_err());
    }
}
