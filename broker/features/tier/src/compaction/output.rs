//! Replaces a group of remote segments with one compacted segment.
//!
//! An object can only be committed as the version in its key, so the writer lock is held from the first stored byte
//! until the commit. The partition's uploads wait for one group at most.

use std::mem;
use std::ops::Range;

use node_common::blocking;
use node_common::memory::defaults;
use protocol_codec::Offset;
use storage::remote::{FooterBuilder, Manifest, ObjectId, PART_BYTES, RemoteSegment};

use super::input::Target;
use super::state::CompactionError;
use crate::writer::ManifestWriter;

const _: () = assert!(PART_BYTES <= defaults::TIER_COMPACTION_PART.min_bytes(), "a part must fit");

/// The writer lock of a partition whose manifest still has the segments of a group.
#[derive(Debug)]
pub(super) struct LockedGroup {
    writer: ManifestWriter,
    manifest: Manifest,
    /// The indexes of the group in `manifest`.
    position: Range<usize>,
}

impl LockedGroup {
    /// Waits for the writer lock.
    pub(super) async fn lock(
        target: &Target,
        group: &[RemoteSegment],
    ) -> Result<Self, CompactionError> {
        let writer = target.tier.writer(target.partition.key).await?;
        if writer.partition().leader_epoch != target.partition.leader_epoch {
            return Err(CompactionError::Cancelled);
        }
        let manifest = writer.manifest().await?;
        let position = find_group(&manifest.segments, group).ok_or(CompactionError::Cancelled)?;
        Ok(Self { writer, manifest, position })
    }

    /// Commits the manifest, in which all records below `clean_end` are compacted.
    pub(super) async fn commit(
        self,
        target: &Target,
        clean_end: Offset,
    ) -> Result<(), CompactionError> {
        target.check_wanted()?;
        let first_dirty_offset = self.writer.pointer().first_dirty_offset.max(clean_end);
        Ok(self.writer.commit(self.manifest, first_dirty_offset).await?)
    }
}

/// Returns the indexes of `group` in `segments`. Retention may have removed the first segments of the group. Returns
/// `None` after any other change, for example if tiering was disabled and enabled again.
fn find_group(segments: &[RemoteSegment], group: &[RemoteSegment]) -> Option<Range<usize>> {
    let first = group.first()?;
    let last = group.last()?;
    let start = segments.partition_point(|segment| segment.end_offset <= first.base_offset);
    let end = segments.partition_point(|segment| segment.base_offset < last.end_offset);
    let found = segments.get(start..end)?;
    (!found.is_empty() && group.ends_with(found)).then_some(start..end)
}

/// The parts of a segment that is being stored.
#[derive(Debug)]
struct Parts {
    id: ObjectId,
    /// The index and the bytes of the incomplete part.
    index: u32,
    buffer: Vec<u8>,
}

impl Parts {
    async fn append(
        &mut self,
        writer: &ManifestWriter,
        mut bytes: &[u8],
    ) -> Result<(), CompactionError> {
        while !bytes.is_empty() {
            if self.buffer.len() == PART_BYTES as usize {
                self.flush(writer).await?;
            }
            let free = PART_BYTES as usize - self.buffer.len();
            let (head, rest) = bytes.split_at(bytes.len().min(free));
            self.buffer.extend_from_slice(head);
            bytes = rest;
        }
        Ok(())
    }

    async fn flush(&mut self, writer: &ManifestWriter) -> Result<(), CompactionError> {
        writer.put_part(self.id, self.index, mem::take(&mut self.buffer).into()).await?;
        self.index += 1;
        Ok(())
    }
}

/// The replacement of a group of segments.
#[derive(Debug)]
pub(super) struct Output<'a> {
    target: &'a Target,
    group: &'a [RemoteSegment],
    locked: LockedGroup,
    footer: FooterBuilder,
    parts: Parts,
}

impl<'a> Output<'a> {
    /// Waits for the writer lock and starts the replacement of `group`.
    pub(super) async fn start(
        target: &'a Target,
        group: &'a [RemoteSegment],
    ) -> Result<Self, CompactionError> {
        let locked = LockedGroup::lock(target, group).await?;
        let id = locked.writer.new_object_id();
        let base_offset = group.first().ok_or(CompactionError::Cancelled)?.base_offset;
        let footer = FooterBuilder::new(id, base_offset);
        let parts = Parts { id, index: 0, buffer: Vec::new() };
        Ok(Self { target, group, locked, footer, parts })
    }

    /// Appends retained batches.
    pub(super) async fn push(&mut self, batches: &[u8]) -> Result<(), CompactionError> {
        blocking::allow(|| self.footer.push(batches))?;
        self.target.throttle(batches.len() as u64).await;
        self.parts.append(&self.locked.writer, batches).await
    }

    /// Stores the rest of the segment and commits it. All records below `clean_end` are then compacted.
    pub(super) async fn commit(self, clean_end: Offset) -> Result<(), CompactionError> {
        let Self { target, group, mut locked, footer, mut parts } = self;
        let last = group.last().ok_or(CompactionError::Cancelled)?;
        let size = footer.size();
        // A group without batches becomes a gap. The last segment always stays, because a new replica needs its
        // producer snapshot.
        let mut replacement = None;
        if size > 0 || locked.position.end == locked.manifest.segments.len() {
            let snapshot = target.read_snapshot(last).await?;
            let (segment, footer) = blocking::allow(|| {
                footer.finish(last.end_offset, &[], &snapshot, last.modified_ms)
            })?;
            parts.append(&locked.writer, &footer).await?;
            parts.flush(&locked.writer).await?;
            replacement = Some(segment);
        }
        let replaced = locked.manifest.segments.splice(locked.position.clone(), replacement);
        let replaced_size: u64 = replaced.map(|segment| segment.size).sum();
        locked.commit(target, clean_end).await?;
        let mut stats = target.tier.compaction.stats.lock();
        stats.bytes_written += size;
        stats.bytes_removed += replaced_size.saturating_sub(size);
        Ok(())
    }
}
