//! The sync of committed offsets.
//!
//! Each round reads all offsets from the source, caps them at the local high watermarks and sends them to the group
//! coordinators. A coordinator writes only what has changed, and rejects groups that have used this cluster. A round
//! therefore does not depend on the writes of earlier ones, and any broker can take over.

mod read;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::PartitionProgress;
use broker_client::json_api::mirror::groups::{GroupCommit, OffsetsStatus, PartitionCommit};
use node_common::prometheus::exposition::Exposition;
use protocol_codec::messages::offset_fetch::OffsetFetchResponsePartition;
use protocol_codec::{ErrorCode, Uuid};

use self::read::SourceGroup;
pub(crate) use self::write::commit;
use crate::context::Context;
use crate::selection::Matcher;

/// The offsets per commit. With the default maximum of 4 KiB of metadata each, they fit in one batch of 1 MiB.
pub(crate) const OFFSETS_PER_COMMIT: usize = 200;

/// Syncs the committed offsets of one mirror.
#[derive(Debug, Default)]
pub(crate) struct OffsetSync {
    status: OffsetsStatus,
    /// The groups that had offsets when they were last read.
    known: BTreeSet<String>,
}

/// A topic whose offsets are synced.
#[derive(Debug, Default)]
struct Target {
    source_id: Uuid,
    since_ms: i64,
    /// Ordered by index. It lacks the partitions whose leader did not respond.
    partitions: Vec<PartitionProgress>,
}

/// The state of one round.
#[derive(Debug, Default)]
struct Round {
    is_final: bool,
    targets: BTreeMap<String, Target>,
    commits: Vec<GroupCommit>,
    status: OffsetsStatus,
}

impl OffsetSync {
    /// Runs one round for all topics that are being mirrored, or the final one for the topics in `final_for`.
    ///
    /// # Errors
    /// The first reason why an offset was not synced. A final round also fails for a pending transactional commit.
    pub(crate) async fn sync(
        &mut self,
        context: &Context,
        mirror: &str,
        source: &Cluster,
        final_for: &[Uuid],
    ) -> Result<(), String> {
        let now_ms = context.node.clock.wall_ms();
        let mut round = Round { is_final: !final_for.is_empty(), ..Round::default() };
        let (image, mut stable) = (context.node.image(), BTreeMap::new());
        for (id, state) in image.mirrors.topics_of(mirror) {
            if state.state.is_fetching()
                && (!round.is_final || final_for.contains(&id))
                && let Some(topic) = image.topics.by_id(&id)
            {
                let (source_id, since_ms) = (state.source_topic_id, state.since_ms);
                let target = Target { source_id, since_ms, partitions: Vec::new() };
                round.targets.insert(topic.name.to_string(), target);
                if round.is_final {
                    stable.insert(topic.name.to_string(), topic.partition_count());
                }
            }
        }
        if let Some(definition) = image.mirrors.get(mirror)
            && !round.targets.is_empty()
        {
            match Matcher::new(&definition.groups.include, &definition.groups.exclude) {
                Ok(matcher) => {
                    let (known, error) = (&mut self.known, &mut round.status.error);
                    let groups = read::groups(source, &matcher, &stable, known, error).await;
                    round.copy(context, mirror, source, &groups).await;
                }
                Err(error) => round.fail(error.to_string()),
            }
        }
        let result = round.status.error.clone().map_or(Ok(()), Err);
        if !round.is_final {
            let synced_at_ms = if result.is_ok() { Some(now_ms) } else { self.status.synced_at_ms };
            self.status = OffsetsStatus { synced_at_ms, ..round.status };
        }
        result
    }

    /// Returns the result of the last round that covered all topics.
    pub(crate) fn status(&self) -> OffsetsStatus {
        self.status.clone()
    }
}

impl Round {
    fn fail(&mut self, message: String) {
        self.status.error.get_or_insert(message);
    }

    async fn copy(
        &mut self,
        context: &Context,
        mirror: &str,
        source: &Cluster,
        groups: &BTreeMap<String, SourceGroup>,
    ) {
        let used: BTreeSet<&str> =
            groups.values().flat_map(|group| &group.topics).map(|topic| &*topic.name).collect();
        self.targets.retain(|name, _| used.contains(name.as_str()));
        if self.targets.is_empty() {
            return;
        }
        self.remove_recreated_topics(source).await;
        for (topic, partitions) in context.progress(mirror).await {
            if let Some(target) = self.targets.get_mut(&topic) {
                target.partitions = partitions;
            }
        }
        for (name, group) in groups {
            self.plan(name, group);
        }
        let (mut moved, mut active_in_both) = (BTreeSet::new(), BTreeSet::new());
        for (group, code) in write::send(context, std::mem::take(&mut self.commits)).await {
            match code {
                ErrorCode::None => {}
                ErrorCode::NonEmptyGroup | ErrorCode::IllegalGeneration => {
                    let is_active = groups.get(&group).is_some_and(|group| group.has_members);
                    if is_active && code == ErrorCode::NonEmptyGroup {
                        active_in_both.insert(group.clone());
                    }
                    moved.insert(group);
                }
                code => self.fail(format!(
                    "this cluster's coordinator returned {code} for the offsets of group {group}; if the error persists, run barnabas doctor or exclude the group from the mirror"
                )),
            }
        }
        self.status.behind.retain(|group| !moved.contains(group));
        self.status.moved = moved.into_iter().collect();
        self.status.active_in_both = active_in_both.into_iter().collect();
    }

    /// OffsetFetch identifies topics by name. The offsets belong to the mirrored topic if its ID is unchanged afterwards.
    async fn remove_recreated_topics(&mut self, source: &Cluster) {
        let mut targets = std::mem::take(&mut self.targets);
        let names: Vec<&str> = targets.keys().map(String::as_str).collect();
        let response = source.metadata(Some(names.as_slice())).await;
        let topics = match response {
            Ok(response) => response.topics,
            Err(error) => {
                return self.fail(format!("cannot describe the source's topics: {error}"));
            }
        };
        for topic in topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let is_same =
                |target: &Target| [Uuid::ZERO, topic.topic_id].contains(&target.source_id);
            if topic.error_code == 0 && targets.get(name).is_some_and(is_same) {
                self.targets.extend(targets.remove_entry(name));
            }
        }
        if let Some(name) = targets.keys().next() {
            self.fail(format!("topic {name} is unavailable or was recreated on the source"));
        }
    }

    /// Adds the commits of one group.
    fn plan(&mut self, name: &str, group: &SourceGroup) {
        let (before, mut is_behind) = (self.commits.len(), false);
        for topic in &group.topics {
            let Some(target) = self.targets.get(&*topic.name) else { continue };
            let mut partitions = Vec::new();
            for entry in &topic.partitions {
                match target.translate(entry, self.is_final) {
                    Ok(None) => {}
                    Ok(Some(commit)) => {
                        is_behind |= commit.offset < entry.committed_offset;
                        partitions.push(commit);
                    }
                    Err(reason) => {
                        let (topic, index) = (&topic.name, entry.partition_index);
                        self.status.error.get_or_insert_with(|| {
                            format!("the offset of group {name} for {topic}-{index} is not synced, because {reason}")
                        });
                    }
                }
            }
            self.commits.extend(partitions.chunks(OFFSETS_PER_COMMIT).map(|chunk| GroupCommit {
                group: name.to_owned(),
                topic: topic.name.to_string(),
                since_ms: target.since_ms,
                partitions: chunk.to_vec(),
            }));
        }
        self.status.groups += usize::from(self.commits.len() > before);
        if is_behind {
            self.status.behind.push(name.to_owned());
        }
    }
}

impl Target {
    /// Returns the local commit for an offset of the source, or `None` if the group has no offset for the partition.
    fn translate(
        &self,
        entry: &OffsetFetchResponsePartition,
        is_final: bool,
    ) -> Result<Option<PartitionCommit>, String> {
        match ErrorCode::from_code(entry.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None if entry.committed_offset < 0 => return Ok(None),
            ErrorCode::None => {}
            ErrorCode::UnstableOffsetCommit => return Err("its transaction is open".to_owned()),
            code => return Err(format!("the source returned {code}")),
        }
        let index = self.partitions.binary_search_by_key(&entry.partition_index, |it| it.partition);
        let local = index.ok().and_then(|index| self.partitions.get(index));
        let local = local.ok_or("the partition has no leader in this cluster")?;
        let is_capped = entry.committed_offset > local.high_watermark;
        // The high watermark of a new leader can be lower than the one that the promotion has checked.
        if is_capped && is_final && local.lag() != Some(0) {
            return Err("the partition has not caught up".to_owned());
        }
        // A Java consumer ignores metadata whose epoch is below the committed one, and then hangs.
        let keeps_epoch = !is_capped && entry.committed_leader_epoch < local.leader_epoch;
        Ok(Some(PartitionCommit {
            partition: entry.partition_index,
            offset: if is_capped { local.high_watermark } else { entry.committed_offset },
            leader_epoch: if keeps_epoch { entry.committed_leader_epoch } else { -1 },
            metadata: entry.metadata.as_deref().unwrap_or_default().to_owned(),
        }))
    }
}

/// Writes the metrics of one mirror's offsets. `now_ms` is in milliseconds since the Unix epoch.
pub(crate) fn collect(mirror: &str, status: &OffsetsStatus, now_ms: i64, out: &mut Exposition) {
    let labels = [("mirror", mirror)];
    if let Some(synced_at_ms) = status.synced_at_ms {
        let help = "Time since the committed offsets of all groups were last synced.";
        let seconds = now_ms.saturating_sub(synced_at_ms).max(0) as f64 / 1e3;
        out.gauge("barnabas_mirror_offsets_age_seconds", help, &labels, seconds);
    }
    let help = "Groups that have offsets for mirrored topics on the source.";
    out.gauge("barnabas_mirror_groups", help, &labels, status.groups as f64);
    let (help, count) = ("Groups that have members in both clusters.", status.active_in_both.len());
    out.gauge("barnabas_mirror_groups_active_in_both", help, &labels, count as f64);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offset and the epoch that are committed for a partition that has 100 of 200 records, in epoch 7.
    fn translate(offset: i64, epoch: i32, is_final: bool) -> Result<Option<(i64, i32)>, String> {
        let partitions = vec![PartitionProgress {
            leader_epoch: 7,
            high_watermark: 100,
            source_end_offset: Some(200),
            ..Default::default()
        }];
        let entry = OffsetFetchResponsePartition {
            committed_offset: offset,
            committed_leader_epoch: epoch,
            ..Default::default()
        };
        let commit = Target { partitions, ..Target::default() }.translate(&entry, is_final)?;
        Ok(commit.map(|commit| (commit.offset, commit.leader_epoch)))
    }

    #[test]
    fn a_commit_is_never_ahead_of_the_local_partition() {
        assert_eq!(translate(100, 6, true), Ok(Some((100, 6))));
        assert_eq!(translate(100, 7, true), Ok(Some((100, -1))));
        assert_eq!(translate(101, 6, false), Ok(Some((100, -1))));
        assert!(translate(101, 6, true).is_err());
        assert_eq!(translate(-1, -1, true), Ok(None));
    }
}
