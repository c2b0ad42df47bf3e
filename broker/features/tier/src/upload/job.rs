//! One job of the uploader: stores the next remote segment of a partition, and a manifest without expired segments.

use std::sync::Arc;

use controller::command::{PartitionRef, SkipLeaderEpochs};
use controller::features::tier::image::ManifestPointer;
use protocol_codec::{LeaderEpoch, Offset};
use storage::producer_state::{ProducerStateManager, snapshot};
use storage::remote::{Manifest, ObjectKey, ObjectKind, partition_prefix};
use storage::{Export, Log, may_be_compacted, repair, tiering};

use super::plan;
use crate::error::TierError;
use crate::leadership::LedPartition;
use crate::read::{SegmentLocation, read_producers};
use crate::writer::{ManifestWriter, PreparedCommit};
use crate::{PartitionKey, Tier};

/// The state that a job passes to the next one. Losing it only repeats some work.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct JobState {
    /// A start offset below which the manifest is known to have no segment.
    pub(super) trimmed_at: Option<Offset>,
    /// Whether the last attempt could not read the log. Garbage collection keeps the parts that each attempt stores
    /// before a corrupt batch, so the next one verifies the log first.
    pub(super) must_verify: bool,
    /// Whether the bucket may have uploads from a history that a start from old disks has abandoned.
    pub(super) must_list: bool,
    /// The offset that the first commit of a compacted log must reach, after the leader epoch and pointer version to
    /// which it applies.
    first_commit_end: Option<((LeaderEpoch, u64), Offset)>,
}

/// Returns the offset at which the next upload begins.
pub(super) fn next_offset(log: &Log, pointer: &ManifestPointer) -> Offset {
    pointer.end_offset.max(log.local_log_start_offset())
}

/// Returns whether the first upload must wait until the followers have reported whether their logs were compacted.
pub(super) fn must_await_followers(log: &Log, pointer: &ManifestPointer) -> bool {
    pointer.manifest.is_none() && log.view().awaits_followers
}

impl JobState {
    /// Returns whether a job may have something to do. Performs no I/O.
    pub(super) fn has_work(&self, partition: &LedPartition, pointer: &ManifestPointer) -> bool {
        let log = &partition.log;
        let from = next_offset(&partition.log, pointer);
        let is_trimmed = pointer.start_offset == self.trimmed_at.unwrap_or(Offset::ZERO);
        let may_be_stale = !is_trimmed || !pointer.has_records();
        // Followers of a tiered partition learn the log start offset only from the pointer.
        from > pointer.end_offset
            || pointer.manifest.is_some() && may_be_stale
            || !log.config().remote_log_copy_disable && tiering::uploadable_end(log) > from
    }

    /// Verifies the next remote segment, or all of them up to `required_end`, if the last attempt could not read the log.
    async fn verify_after_failure(
        &self,
        tier: &Tier,
        writer: &ManifestWriter,
        mut from: Offset,
        required_end: Option<Offset>,
    ) -> Result<(), TierError> {
        if !self.must_verify {
            return Ok(());
        }
        loop {
            let log = writer.partition().log.clone();
            let now_ms = tier.wall_ms();
            let export = tier.blocking(move || export(&log, from, required_end, now_ms)).await?;
            let Some(export) = export else { return Ok(()) };
            from = export.end_offset;
            writer.verify(export).await?;
            if required_end.is_none_or(|end| from >= end) {
                return Ok(());
            }
        }
    }

    /// Returns the end of the first commit of a compacted log, or `None` while those records cannot be uploaded.
    ///
    /// Replicas may have compacted differently before tiering was enabled. One of them could hold a value whose
    /// tombstone another has dropped, so all records that existed at that time must come from the same replica.
    async fn first_commit_end(
        &mut self,
        tier: &Tier,
        writer: &ManifestWriter,
    ) -> Result<Option<Offset>, TierError> {
        let partition = writer.partition();
        let current = (partition.leader_epoch, writer.pointer().version);
        let end = match self.first_commit_end {
            Some((chosen, end)) if chosen == current => end,
            _ => {
                let log = partition.log.clone();
                tier.blocking(move || log.roll()).await.map_err(TierError::log)?
            }
        };
        self.first_commit_end = Some((current, end));
        Ok(Some(end).filter(|end| tiering::uploadable_end(&partition.log) >= *end))
    }
}

/// The manifest and the pointer that a job builds.
struct Draft {
    manifest: Manifest,
    pointer: ManifestPointer,
}

/// Skips the leader epochs of manifests that this cluster wrote after its disks were copied, because a restore would prefer
/// them to the new ones. This leader has written none in its epoch, and an upload that a restart interrupted has a lower one.
async fn outrank_abandoned_uploads(tier: &Tier, writer: &ManifestWriter) -> Result<(), TierError> {
    let LedPartition { key, leader_epoch, log } = writer.partition();
    let objects = tier.bucket().list(&partition_prefix(key.0, key.1)).await?;
    let keys = objects.iter().filter_map(|object| ObjectKey::parse(&object.key));
    let version = writer.pointer().version;
    let later = keys.filter(|it| it.kind == ObjectKind::Manifest && it.id.version > version);
    let highest = later.map(|it| it.id.leader_epoch).max();
    let Some(used) = highest.filter(|used| used >= leader_epoch) else { return Ok(()) };
    let partition =
        PartitionRef { topic: log.topic_partition().topic.clone(), partition_id: key.1 };
    let ahead = Some((partition, LeaderEpoch(used.0.saturating_add(1))));
    let command = SkipLeaderEpochs { broker_id: tier.node_id(), is_rolled_back: false, ahead };
    if tier.controller().submit(command).await? == 0 {
        return Ok(());
    }
    tracing::warn!(
        partition = %log.topic_partition(),
        "Skipped the leader epochs of uploads that are newer than the metadata, which was restored or copied"
    );
    Err(TierError::NotLeader)
}

/// Stores the objects of the partition's next commit. Returns `None` if nothing has to change.
pub(super) async fn prepare(
    tier: &Arc<Tier>,
    key: PartitionKey,
    state: &mut JobState,
) -> Result<Option<PreparedCommit>, TierError> {
    let writer = tier.writer(key).await?;
    if state.must_list {
        outrank_abandoned_uploads(tier, &writer).await?;
        state.must_list = false;
    }
    let old = *writer.pointer();
    let log = writer.partition().log.clone();
    let from = next_offset(&log, &old);
    if must_await_followers(&log, &old) {
        return Ok(None);
    }
    // A gap that appears only because the pointer is outdated is harmless, because the controller rejects the commit.
    let has_gap = from > old.end_offset && old.has_records();
    let pointer = if has_gap {
        let first = old.end_offset;
        let last = from - 1;
        let message = format!(
            "offsets {first} to {last} are neither in the bucket nor in the local log. The earlier \
             records become readable again with the next upload, and consumers then skip the gap"
        );
        tier.record_error(Some(key), &message);
        ManifestPointer { end_offset: from, ..old }
    } else if from > old.end_offset {
        old.starting_at(from)
    } else {
        old
    };
    let manifest =
        if pointer.has_records() { writer.manifest().await? } else { Manifest::default() };
    let is_expired = |end_offset: Offset| end_offset <= pointer.start_offset;
    let needs_trim = old.manifest.is_some() && is_expired(pointer.end_offset)
        || manifest.segments.first().is_some_and(|segment| is_expired(segment.end_offset));
    let mut draft = Draft { manifest, pointer };

    // The policy may have changed to `delete` after the replicas were compacted.
    let is_compacted = may_be_compacted(&log);
    if !log.config().remote_log_copy_disable && tiering::uploadable_end(&log) > from {
        if !is_compacted || old.manifest.is_some() {
            state.verify_after_failure(tier, &writer, from, None).await?;
            draft.add_segment(tier, &writer, None).await?;
        } else if let Some(end) = state.first_commit_end(tier, &writer).await? {
            state.verify_after_failure(tier, &writer, from, Some(end)).await?;
            draft.add_all(tier, &writer, end).await?;
        }
    }
    if old.manifest.is_none() && !is_compacted && may_be_compacted(&log) {
        // A compacted replica has returned during the upload.
        return Ok(None);
    }
    state.trimmed_at = Some(pointer.start_offset);
    if has_gap && draft.pointer == pointer {
        // The pointer must end with its last segment, so the gap is committed only together with a later one.
        draft.pointer = old;
    }
    if draft.pointer == old && !needs_trim {
        return Ok(None);
    }
    writer.prepare(draft.manifest, draft.pointer).await.map(Some)
}

impl Draft {
    /// Uploads all records below `end`.
    async fn add_all(
        &mut self,
        tier: &Tier,
        writer: &ManifestWriter,
        end: Offset,
    ) -> Result<(), TierError> {
        while self.pointer.end_offset < end {
            if !self.add_segment(tier, writer, Some(end)).await? {
                return Err(TierError::log("the log changed during its first upload"));
            }
        }
        // A replica that combined a part of these records with the rest of its own could miss a tombstone.
        self.pointer.min_local_offset = self.pointer.end_offset;
        Ok(())
    }

    /// Uploads the next remote segment, and returns whether there was one. With `required_end`, the segment ends at or
    /// before that offset, and `remote.copy.lag.*` does not delay it.
    async fn add_segment(
        &mut self,
        tier: &Tier,
        writer: &ManifestWriter,
        required_end: Option<Offset>,
    ) -> Result<bool, TierError> {
        let key = writer.partition().key;
        let export = self.next_export(tier, writer.partition(), required_end).await?;
        let Some(export) = export else { return Ok(false) };
        tier.count(Some(key), |counters| counters.copy_requests += 1);
        let epochs = export.epochs.clone();
        let last_epoch = export.last_epoch;
        self.pointer.markers_end = export.markers_end;
        let start = export.base_offset;
        let end = export.end_offset;
        let segment = writer.write_segment(export).await.inspect_err(|error| {
            if matches!(error, TierError::Log(_)) {
                repair::suspect(&writer.partition().log, start, end);
            }
        })?;
        self.manifest.push(segment, &epochs).map_err(TierError::log)?;
        self.pointer.end_offset = segment.end_offset;
        self.pointer.last_epoch = last_epoch;
        Ok(true)
    }

    /// Exports the next remote segment. If the log lacks the producer state at its start, the previous one provides it.
    async fn next_export(
        &self,
        tier: &Tier,
        partition: &LedPartition,
        required_end: Option<Offset>,
    ) -> Result<Option<Export>, TierError> {
        let log = partition.log.clone();
        let from = self.pointer.end_offset;
        let now_ms = tier.wall_ms();
        let export = tier.blocking(move || export(&log, from, required_end, now_ms)).await?;
        let Some(export) = export else { return Ok(None) };
        let previous = self.manifest.segments.last().filter(|it| it.end_offset == from);
        let Some(&segment) = previous.filter(|_| export.lacks_base_state) else {
            return Ok(Some(export));
        };
        let LedPartition { key, log, .. } = partition.clone();
        let location = SegmentLocation { topic_id: key.0, partition: key.1, segment };
        let content = match read_producers(tier.bucket(), &location).await {
            Ok((content, _)) => content,
            Err(error) if error.is_transient() => {
                return Err(TierError::SnapshotUnavailable(error.to_string()));
            }
            Err(error) => {
                tier.check_owner_marker().await.map_err(TierError::SnapshotUnavailable)?;
                // Waiting would be permanent, and would fill the disk.
                let message = format!("uploading only the local producer state: {error}");
                tier.record_error(Some(key), &message);
                return Ok(Some(export));
            }
        };
        tier.blocking(move || {
            let entries = snapshot::decode(&content).map_err(TierError::log)?;
            let state = ProducerStateManager::from_entries(entries);
            tiering::export_after(&log, Some(&state), from, export.end_offset, u64::MAX)
                .map_err(TierError::log)
        })
        .await
    }
}

/// Selects and opens the local data of the next remote segment. Blocks.
fn export(
    log: &Arc<Log>,
    from: Offset,
    required_end: Option<Offset>,
    now_ms: i64,
) -> Result<Option<Export>, TierError> {
    let segments = tiering::local_segments(log).map_err(TierError::log)?;
    let config = log.config();
    let end = required_end.unwrap_or_else(|| {
        plan::due_end(&segments, &config, now_ms).min(tiering::uploadable_end(log))
    });
    match plan::segment_end(&segments, from, end, &config) {
        Some(until) => tiering::export(log, from, until, u64::MAX).map_err(TierError::log),
        None => Ok(None),
    }
}
