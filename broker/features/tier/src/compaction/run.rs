//! One compaction run: maps the keys of the dirty range, and then filters all remote segments up to its end.
//!
//! The groups are committed one by one in offset order. A tombstone therefore leaves the manifest only after the records
//! that it deletes, wherever a failure or a leader change ends the run.

use std::sync::Arc;

use node_common::blocking;
use protocol_codec::Offset;
use storage::remote::{Manifest, RemoteSegment};
use storage::{DirtyRange, KeyMapper, LogConfig, StreamFilter, group_remote_segments};

use super::input::Target;
use super::output::{LockedGroup, Output};
use super::state::CompactionError;
use crate::{PartitionKey, Tier};

/// The state of a partition at the start of a run.
#[derive(Debug)]
pub(super) struct Plan {
    target: Target,
    config: Arc<LogConfig>,
    manifest: Arc<Manifest>,
    start_offset: Offset,
    pub(super) dirty: DirtyRange,
}

/// Compacts a partition if it is due.
pub(super) async fn compact(tier: &Arc<Tier>, key: PartitionKey) -> Result<(), CompactionError> {
    let Some(plan) = Plan::load(tier, key).await?.filter(|plan| plan.dirty.is_due) else {
        return Ok(());
    };
    let Some(plan) = plan.without_open_transactions().await? else { return Ok(()) };
    let mut filter = plan.map_keys().await?;
    let clean_end = filter.end_offset();
    let segments = plan.segments_below(clean_end);
    for range in group_remote_segments(segments, &plan.config) {
        let is_last = range.end == segments.len();
        let Some(group @ [.., last]) = segments.get(range) else { continue };
        if last.end_offset <= tier.image().tier.pointer(key).start_offset {
            continue;
        }
        let clean_end = if is_last { clean_end } else { last.end_offset };
        let is_replaced = clean_group(&plan.target, &mut filter, group, clean_end).await?;
        if is_last && !is_replaced {
            LockedGroup::lock(&plan.target, group).await?.commit(&plan.target, clean_end).await?;
        }
    }
    tier.compaction.stats.lock().runs += 1;
    tracing::info!(
        partition = %plan.target.partition.log.topic_partition(),
        first_dirty_offset = plan.dirty.offsets.start.0,
        end_offset = clean_end.0,
        bytes_before = plan.manifest.size(),
        bytes_after = tier.image().tier.pointer(key).size_bytes,
        "Compacted the remote segments"
    );
    Ok(())
}

impl Plan {
    /// Returns the state of a partition, or `None` unless this broker compacts it and it has dirty remote records.
    pub(super) async fn load(
        tier: &Arc<Tier>,
        key: PartitionKey,
    ) -> Result<Option<Self>, CompactionError> {
        let image = tier.image();
        let pointer = image.tier.pointer(key);
        let is_dirty = pointer.has_records() && pointer.first_dirty_offset < pointer.end_offset;
        let Some(id) = pointer.manifest.filter(|_| is_dirty) else { return Ok(None) };
        let Some(partition) = tier.led_partition(&image, key) else { return Ok(None) };
        let target = Target { tier: tier.clone(), partition };
        if !target.is_wanted() || !target.partition.is_active() {
            return Ok(None);
        }
        let manifest = tier.manifest(key, id, pointer.end_offset).await?;
        let config = Arc::clone(&target.partition.log.config());
        let start_offset = pointer.start_offset;
        let segments = manifest.segments_from(start_offset);
        let first_dirty = pointer.first_dirty_offset;
        let dirty = DirtyRange::of(segments, start_offset, first_dirty, &config, tier.now());
        Ok(Some(Self { target, config, manifest, start_offset, dirty }))
    }

    /// Ends the dirty range before the transactions whose markers are not uploaded yet. A restore would abort them, so
    /// the values that they replace must stay, and a new leader may need their outcomes, which a compacted footer omits.
    /// Returns `None` if the rest is not due.
    async fn without_open_transactions(mut self) -> Result<Option<Self>, CompactionError> {
        let segments = self.manifest.segments_from(self.start_offset);
        if let Some(last) = segments.last()
            && let Some(open) = self.target.first_open_offset(last).await?
        {
            let (complete, _) =
                segments.split_at(segments.partition_point(|it| it.end_offset <= open));
            let first_dirty = self.dirty.offsets.start;
            let now = self.target.tier.now();
            self.dirty =
                DirtyRange::of(complete, self.start_offset, first_dirty, &self.config, now);
        }
        Ok(self.dirty.is_due.then_some(self))
    }

    /// Returns the segments that begin before `offset`.
    fn segments_below(&self, offset: Offset) -> &[RemoteSegment] {
        let segments = self.manifest.segments_from(self.start_offset);
        segments.split_at(segments.partition_point(|segment| segment.base_offset < offset)).0
    }

    /// Maps the keys of the dirty range until the offset map is full.
    async fn map_keys(&self) -> Result<StreamFilter, CompactionError> {
        let target = &self.target;
        let dirty = &self.dirty.offsets;
        let mut mapper = KeyMapper::new(&target.tier.config().storage.cleaner, dirty.clone());
        for segment in self.segments_below(dirty.end) {
            if segment.end_offset <= dirty.start || mapper.is_full() {
                continue;
            }
            let mut input = target.open(segment).await?;
            mapper.start_segment(&input.aborted());
            while !mapper.is_full()
                && let Some(chunk) = input.next_chunk().await?
            {
                blocking::allow(|| mapper.push(&chunk)).map_err(|e| target.corrupt(segment, e))?;
            }
        }
        let end_offset = self.manifest.end_offset().unwrap_or_default();
        Ok(blocking::allow(|| mapper.finish(&target.partition.log, &self.config, end_offset)))
    }
}

/// Filters a group of segments and commits the result. Returns `false` if the group is a single segment that does not
/// change. Such a segment is only downloaded, without the writer lock.
async fn clean_group(
    target: &Target,
    filter: &mut StreamFilter,
    group: &[RemoteSegment],
    clean_end: Offset,
) -> Result<bool, CompactionError> {
    let mut output = None;
    let mut records_removed = 0;
    for segment in group {
        let mut input = target.open(segment).await?;
        filter.start_segment(&input.aborted());
        // A footer must stop listing an aborted transaction before its marker is removed.
        if output.is_none() && (group.len() > 1 || !input.aborted_in_footer().is_empty()) {
            output = Some(Output::start(target, group).await?);
        }
        let mut unchanged_bytes = 0;
        while let Some(chunk) = input.next_chunk().await? {
            let filtered = blocking::allow(|| filter.filter(&chunk, target.tier.now()));
            let filtered = filtered.map_err(|error| target.corrupt(segment, error))?;
            records_removed += filtered.records_removed;
            if output.is_none() && filtered.is_changed {
                let started = output.insert(Output::start(target, group).await?);
                copy_prefix(target, segment, unchanged_bytes, started).await?;
            }
            match &mut output {
                Some(output) => output.push(&filtered.batches).await?,
                None => unchanged_bytes += chunk.len(),
            }
        }
    }
    let Some(output) = output else { return Ok(false) };
    output.commit(clean_end).await?;
    target.tier.compaction.stats.lock().records_removed += records_removed;
    Ok(true)
}

/// Downloads the first `bytes` of `segment` again and appends them to `output`.
async fn copy_prefix(
    target: &Target,
    segment: &RemoteSegment,
    mut bytes: usize,
    output: &mut Output<'_>,
) -> Result<(), CompactionError> {
    if bytes == 0 {
        return Ok(());
    }
    let mut input = target.open(segment).await?;
    while bytes > 0 {
        let chunk = input.next_chunk().await?;
        let mut chunk = chunk.ok_or_else(|| target.corrupt(segment, "it is truncated"))?;
        chunk.truncate(bytes);
        output.push(&chunk).await?;
        bytes -= chunk.len();
    }
    Ok(())
}
