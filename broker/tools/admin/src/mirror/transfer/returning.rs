//! The return to the source: copies the committed records after the cutover, and moves the groups.
//!
//! The *rank* of a record is the number of records to copy before it in its partition. A copy has its rank as its
//! sequence number, so the source discards the late requests of an interrupted run. One survey of both logs serves as the
//! dry run, finds the point at which to resume, and verifies the result.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::ClusterError;
use broker_client::json_api::mirror::transfer::{
    Direction, TransferPartition, TransferStep, TransferTopic,
};
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus, Selection, TopicState};
use broker_client::topic::Topic;
use node_common::shell;
use protocol_codec::ErrorCode::InvalidPartitions;
use protocol_codec::TopicPartition;
use serde::Serialize;

use super::limits::Limits;
use super::positions::{GroupMove, Positions};
use super::reader::{Reader, Record};
use super::{Pair, Transfer, TransferError, not_yet, only, step};
use crate::{mirror, topics};
use broker_records::offsets::OffsetSpec;
use broker_records::producer::ProduceError;

/// The work that remains for a return.
#[derive(Debug, Default, Serialize)]
pub struct ReturnPlan {
    /// The partitions of the promoted topics.
    pub partitions: Vec<PartitionReturn>,
    pub groups: Vec<GroupMove>,
    /// The groups whose offsets on the source would be replaced by positions that a rehearsal may have reached.
    pub unconfirmed_groups: Vec<String>,
    #[serde(skip)]
    topics: Vec<TransferTopic>,
    #[serde(skip)]
    positions: Vec<Positions>,
    #[serde(skip)]
    selection: Selection,
    #[serde(skip)]
    skips_deleted: bool,
}

/// The records of one partition that a return copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionReturn {
    pub topic: String,
    pub partition: i32,
    pub cutover: i64,
    /// The committed records that this cluster has received after the cutover.
    pub records: i64,
    /// The number of these records that the source has.
    pub copied: i64,
    /// The source's `max.message.bytes`. If it is `None`, the records may exceed the limits of the source.
    pub max_message_bytes: Option<usize>,
    /// The offset in this cluster at which the copy continues.
    #[serde(skip)]
    next_offset: i64,
}

/// One partition in both clusters.
struct Sides<'a> {
    mirror: &'a str,
    pair: &'a Pair,
    offsets: &'a TransferPartition,
    limits: &'a Limits,
}

/// Maps offsets of this cluster to those of the source. `None` stands for an offset that has no equivalent.
type Translation = BTreeMap<i64, Option<i64>>;

fn sequence_of(rank: i64) -> i32 {
    i32::try_from(rank % (1 << 31)).unwrap_or(0)
}

impl ReturnPlan {
    /// Returns the number of promoted topics.
    pub fn promoted_topics(&self) -> usize {
        self.promoted().count()
    }

    /// Returns whether the return includes a topic.
    pub fn includes(&self, topic: &str) -> bool {
        self.topics.iter().any(|it| it.topic == topic)
    }

    fn promoted(&self) -> impl Iterator<Item = &TransferTopic> {
        self.topics.iter().filter(|topic| topic.state != TopicState::Mirroring)
    }
}

impl Sides<'_> {
    fn refuse(&self, reason: &str) -> TransferError {
        let id = TopicPartition::new(&*self.pair.topic.topic, self.offsets.partition);
        TransferError::Refused(format!("partition {id} {reason}"))
    }

    fn check_limits(&self, record: &Record) -> Result<(), TransferError> {
        let failed = |error| self.pair.write_error(ProduceError::Build(error));
        let violation = self.limits.violation(record).map_err(failed)?;
        violation.map_or(Ok(()), |reason| Err(self.refuse(&reason)))
    }

    fn mismatch(&self, offset: i64) -> TransferError {
        self.refuse(&format!(
            "has removed records since an earlier return, so offset {offset} of the source no longer matches and the \
             copy cannot continue; omit the topic with --exclude, and then keep it in this cluster, fail it back to a \
             Barnabas source, or copy it to a new topic with another tool"
        ))
    }

    /// Returns the number of records that were copied before the last repair, and fails if their ranks have changed.
    async fn copied_before_repair(&self) -> Result<i64, TransferError> {
        let Pair { topic, local, source, .. } = self.pair;
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let mut earlier = source.read(partition, cutover..repaired_to);
        let mut originals = local.read(partition, cutover..end);
        let mut count = 0;
        while let Some(copy) = earlier.next().await? {
            while copy.producer_id == topic.return_producer_id && count <= i64::from(copy.sequence)
            {
                let original = originals.next().await?.ok_or_else(|| self.mismatch(copy.offset))?;
                if original.producer_id == topic.repair_producer.0 {
                    continue;
                }
                if count == i64::from(copy.sequence) && !copy.is_copy_of(&original) {
                    return Err(self.mismatch(copy.offset));
                }
                count += 1;
            }
        }
        Ok(count)
    }

    /// Checks that the source has nothing but a prefix of the records to copy, and fills in `translation`.
    async fn survey(
        &self,
        translation: &mut Translation,
        skips_deleted: bool,
    ) -> Result<PartitionReturn, TransferError> {
        let Pair { topic, local, source, .. } = self.pair;
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let (stable_end, source_end) = self.pair.source_ends(partition);
        if stable_end < source_end {
            return Err(self.foreign_records(stable_end));
        }
        let before = self.copied_before_repair().await?;
        let copied = before + source_end - repaired_to;
        let source_offset = |rank: i64| repaired_to + rank - before;
        let mut copies = source.read(partition, repaired_to..source_end);
        let mut originals = local.read(partition, cutover..end);
        let mut copy = copies.next().await?;
        let mut verified_to = repaired_to;
        let mut rank = 0;
        let mut next_offset = cutover;
        // The records before `reordered_to` are in another order on the source.
        let mut reordered_to = cutover;
        let mut positions = translation.iter_mut().peekable();
        while let Some(original) = originals.next().await? {
            while let Some((_, target)) = positions.next_if(|(at, _)| **at <= original.offset) {
                *target = Some(source_offset(rank));
            }
            let is_repaired = original.producer_id == topic.repair_producer.0;
            if is_repaired || rank < before {
                reordered_to = original.offset + 1;
            } else if let Some(found) = copy.take_if(|it| it.offset == source_offset(rank)) {
                if (found.producer_id, found.sequence)
                    != (topic.return_producer_id, sequence_of(rank))
                {
                    return Err(self.foreign_records(found.offset));
                }
                if !found.is_copy_of(&original) {
                    return Err(self.mismatch(found.offset));
                }
                verified_to = found.offset + 1;
                copy = copies.next().await?;
            }
            if rank < copied {
                next_offset = original.offset + 1;
            } else if !is_repaired {
                self.check_limits(&original)?;
            }
            rank += i64::from(!is_repaired);
        }
        positions.for_each(|(_, target)| *target = Some(source_offset(rank)));
        if let Some(extra) = copy.filter(|it| it.producer_id == topic.return_producer_id) {
            return Err(self.mismatch(extra.offset));
        }
        if verified_to != source_end {
            return Err(self.foreign_records(verified_to));
        }
        if !skips_deleted {
            self.check_complete(&originals)?;
        }
        restrict(translation, self.offsets, reordered_to);
        Ok(PartitionReturn {
            topic: topic.topic.clone(),
            partition,
            cutover,
            records: rank,
            copied,
            max_message_bytes: self.limits.bytes,
            next_offset,
        })
    }

    fn foreign_records(&self, offset: i64) -> TransferError {
        self.refuse(&format!(
            "has records of another producer on the source, from offset {offset} on; stop that producer, and run \
             barnabas mirror repair {} first",
            shell::operand(self.mirror)
        ))
    }

    /// Fails if this cluster has removed records that the source needs. A replaced value is not needed.
    fn check_complete(&self, originals: &Reader) -> Result<(), TransferError> {
        let reason = if originals.deleted > 0 {
            format!(
                "has deleted {} offset(s) after the cutover, which the source would lack",
                originals.deleted
            )
        } else if self.offsets.may_lack_tombstones {
            "may have removed tombstones since the cutover, so deleted keys could remain on the source"
            .to_owned()
        } else {
            return Ok(());
        };
        Err(self.refuse(&format!("{reason}; pass --skip-deleted to accept that")))
    }
}

impl Transfer<'_> {
    /// Compares both clusters, and changes nothing. `skips_deleted` accepts that this cluster has removed records.
    ///
    /// # Errors
    /// A request fails, or the return would lose or repeat records.
    pub async fn plan_return(
        &self,
        selection: &Selection,
        skips_deleted: bool,
    ) -> Result<ReturnPlan, TransferError> {
        let topics = self.topics(selection, Direction::Return).await?;
        let mut plan =
            ReturnPlan { selection: selection.clone(), skips_deleted, ..Default::default() };
        if topics.is_empty() {
            return Ok(plan);
        }
        let names: Vec<&str> = topics.iter().map(|topic| topic.topic.as_str()).collect();
        let mut groups = self.positions(&topics::partitions(&self.local, &names).await?).await?;
        let status = mirror::describe(&self.local, self.mirror).await?;
        for topic in &topics {
            plan.partitions
                .extend(self.survey_topic(topic, &status, &mut groups, skips_deleted).await?);
        }
        for mut group in groups {
            if self.retain_ahead(&mut group, &status).await? {
                plan.unconfirmed_groups.push(group.group.clone());
            }
            plan.groups.extend(group.moves());
            plan.positions.extend((!group.commits.is_empty()).then_some(group));
        }
        Ok(ReturnPlan { topics, ..plan })
    }

    /// Makes the topics of `planned` read-only, brings the source up to date and verifies it. Returns the work that
    /// it has done, and calls `report` before it copies a partition.
    ///
    /// # Errors
    /// See [`Self::plan_return`]. If the source may have been changed, the topics stay read-only.
    pub async fn run_return(
        &self,
        planned: &ReturnPlan,
        report: &dyn Fn(&PartitionReturn),
    ) -> Result<ReturnPlan, TransferError> {
        let writable = planned.topics.iter().filter(|topic| topic.state == TopicState::Writable);
        let mut steps: Vec<_> =
            writable.map(|topic| step(topic, TransferStep::Begin(Direction::Return))).collect();
        self.advance(&steps).await?;
        let plan = match self.plan_read_only(planned).await {
            Ok(plan) => plan,
            Err(error) => {
                for begun in &mut steps {
                    begun.state_epoch += 1;
                    begun.step = TransferStep::Cancel;
                }
                self.advance(&steps).await?;
                return Err(error);
            }
        };
        for topic in plan.promoted() {
            self.copy_topic(topic, &plan, report).await?;
        }
        let copied = self.plan_read_only(planned).await?;
        if let Some(entry) = copied.partitions.iter().find(|it| it.copied != it.records) {
            let PartitionReturn { topic, partition, records, copied, .. } = entry;
            return Err(TransferError::Refused(format!(
                "the source has only {copied} of the {records} records of partition {topic}-{partition}"
            )));
        }
        let mirrored = copied.topics.iter().filter(|topic| topic.state == TopicState::Mirroring);
        let mirrored: BTreeSet<&str> = mirrored.map(|topic| topic.topic.as_str()).collect();
        for group in &copied.positions {
            group.write(&self.source).await.map_err(TransferError::Source)?;
            // The mirror syncs a group again once it has no progress in this cluster.
            group.forget(&self.local, &mirrored).await?;
        }
        // It fails if a group has started in this cluster since its positions were read.
        self.topics(&planned.selection, Direction::Return).await?;
        let steps: Vec<_> =
            copied.promoted().map(|it| step(it, TransferStep::FinishReturn)).collect();
        self.advance(&steps).await?;
        Ok(copied)
    }

    /// Makes a plan again, and fails unless its topics are read-only.
    async fn plan_read_only(&self, planned: &ReturnPlan) -> Result<ReturnPlan, TransferError> {
        let plan = self.plan_return(&planned.selection, planned.skips_deleted).await?;
        if let Some(topic) = plan.topics.iter().find(|topic| topic.state == TopicState::Writable) {
            let name = &topic.topic;
            return Err(TransferError::Refused(format!(
                "another command has made topic {name} writable"
            )));
        }
        Ok(plan)
    }

    /// Surveys the partitions of a topic, and translates the positions of `groups` in them.
    async fn survey_topic(
        &self,
        topic: &TransferTopic,
        status: &MirrorStatus,
        groups: &mut [Positions],
        skips_deleted: bool,
    ) -> Result<Vec<PartitionReturn>, TransferError> {
        let pair = &self.open(topic).await?;
        wait_until_stable(pair).await?;
        self.add_partitions(topic, true).await?;
        let limits = &Limits::read(&self.source, &pair.source.topic, status).await;
        let mut surveyed = Vec::new();
        for offsets in &topic.partitions {
            let sides = Sides { mirror: self.mirror, pair, offsets, limits };
            let id = TopicPartition::new(&*topic.topic, offsets.partition);
            let positions = groups.iter().filter_map(|group| Some(group.commits.get(&id)?.0));
            let mut translation: Translation = positions.map(|offset| (offset, None)).collect();
            let entry = sides.survey(&mut translation, skips_deleted).await?;
            if entry.copied < entry.records && !pair.may_write_source {
                return Err(sides.refuse(
                    "cannot be written on the source; grant this user Write on the topic",
                ));
            }
            for Positions { group, commits, .. } in groups.iter_mut() {
                if let Some((offset, _)) = commits.get_mut(&id) {
                    *offset = translation.get(offset).copied().flatten().ok_or_else(|| {
                        sides.refuse(&format!(
                            "has repaired records, which are in another order on the source; let group {group} read \
                             them in this cluster first"
                        ))
                    })?;
                }
            }
            surveyed.push(entry);
        }
        Ok(surveyed)
    }

    /// Gives the source as many partitions as this cluster has, and returns its topic. A dry run only validates that.
    async fn add_partitions(
        &self,
        topic: &TransferTopic,
        is_dry_run: bool,
    ) -> Result<Topic, TransferError> {
        let name = &topic.topic;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let attempt = || async {
            let found = Topic::find(&self.source, name).await?;
            if found.leaders.len() >= topic.partitions.len() {
                return Ok(found);
            }
            match topics::set_partitions(&self.source, name, count, is_dry_run).await {
                Ok(()) if is_dry_run => Ok(found),
                // That code means that the metadata does not show the result of an earlier attempt yet.
                Err(error) if is_dry_run || error.code() != Some(InvalidPartitions) => Err(error),
                _ => Err(not_yet(format!("topic {name} lacks its new partitions"))),
            }
        };
        self.source.retry(attempt).await.map_err(TransferError::Source)
    }

    /// Prepares the source's topic, and copies the records that it lacks.
    async fn copy_topic(
        &self,
        topic: &TransferTopic,
        plan: &ReturnPlan,
        report: &dyn Fn(&PartitionReturn),
    ) -> Result<(), TransferError> {
        let name = &topic.topic;
        // It fails if the topic was recreated since the plan.
        let mut pair = self.open(topic).await?;
        pair.source.topic = self.add_partitions(topic, false).await?;
        if topic.is_source_fenced {
            let request = MirrorRequest::Unfence { mirror: self.mirror.into(), topics: only(name) };
            mirror::submit::<Vec<String>>(&self.local, &request).await?;
        }
        let entries = plan.partitions.iter().filter(|entry| entry.topic == *name);
        for (entry, offsets) in
            entries.zip(&topic.partitions).filter(|(it, _)| it.copied < it.records)
        {
            report(entry);
            let failed = |error| pair.write_error(error);
            let sequence = sequence_of(entry.copied);
            let mut producer = pair.source.producer((topic.return_producer_id, 0), sequence);
            let mut originals = pair.local.read(entry.partition, entry.next_offset..offsets.end);
            while let Some(record) = originals.next().await? {
                if record.producer_id != topic.repair_producer.0 {
                    record.send(&mut producer, entry.partition).await.map_err(failed)?;
                }
            }
            producer.finish().await.map_err(failed)?;
        }
        Ok(())
    }
}

/// Waits until all records of the topic in this cluster are replicated, and belong to no open transaction.
async fn wait_until_stable(Pair { topic, local, .. }: &Pair) -> Result<(), ClusterError> {
    let attempt = || async {
        let stable = local.offsets(OffsetSpec::CommittedEnd).await?;
        match stable.iter().zip(&topic.partitions).find(|((_, offset), it)| **offset < it.end) {
            Some(((id, offset), _)) => Err(not_yet(format!(
                "partition {id} has an open transaction or unreplicated records at offset {offset}; run \
                 barnabas doctor"
            ))),
            None => Ok(()),
        }
    };
    local.cluster.retry(attempt).await
}

/// Keeps the offsets that both clusters have in common, and removes the equivalents of those before `reordered_to`.
fn restrict(translation: &mut Translation, offsets: &TransferPartition, reordered_to: i64) {
    // A group that has not read the repaired records has passed over those of an aborted transaction.
    let read_to =
        if reordered_to > offsets.cutover { offsets.common_end() } else { offsets.cutover };
    for (position, target) in translation {
        let is_common = *position <= offsets.cutover;
        *target = if is_common {
            Some(read_to.min(*position))
        } else {
            target.filter(|_| *position >= reordered_to)
        };
    }
}
