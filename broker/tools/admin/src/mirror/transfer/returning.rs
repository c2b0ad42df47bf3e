//! The return to the source: copies the committed records after the cutover, and moves the groups.
//!
//! One [survey](super::survey) of both logs serves as the dry run, finds the point at which to resume, and verifies the
//! result.

use std::collections::BTreeSet;

use broker_client::cluster::ClusterError;
use broker_client::json_api::mirror::transfer::{Direction, TransferStep, TransferTopic};
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus, Selection, TopicState};
use broker_client::topic::Topic;
use protocol_codec::ErrorCode::InvalidPartitions;
use protocol_codec::TopicPartition;
use serde::Serialize;

use super::limits::Limits;
use super::positions::{GroupMove, Positions};
use super::survey::{PartitionReturn, Sides, Translation, sequence_of};
use super::{Pair, Transfer, TransferError, not_yet, only, step};
use crate::{mirror, topics};
use broker_records::offsets::OffsetSpec;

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
                let is_missing =
                    entry.missing.as_ref().is_none_or(|it| it.contains(&record.offset));
                if is_missing && record.producer_id != topic.repair_producer.0 {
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
