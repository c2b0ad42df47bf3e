//! Moves a stopped group past one record.
//!
//! A skip names the record's offset instead of a distance, so repeating it changes nothing.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::list_offsets::Isolation;
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;

use super::{GroupDescription, GroupKind, commit, committed};
use broker_records::browse::ExactReader;
use broker_records::offsets::{self, OffsetSpec, Offsets, Position};

/// The number of records between the committed offset and the skipped record that are read to count them.
const EARLIER_RECORDS_MAX: u64 = 100_000;

/// The effect of skipping one record.
#[derive(Clone, Debug, Serialize)]
pub struct Skip {
    pub topic: String,
    pub partition: i32,
    /// `None` if the group has not committed an offset for the partition.
    pub committed_offset: Option<i64>,
    /// The offset at which the group resumes without the skip: its committed offset, but at least the log start offset.
    pub resume_offset: i64,
    /// The offset of the record. The group resumes at the next offset.
    pub offset: i64,
    /// The group is already past the record, so nothing changes.
    pub already_skipped: bool,
    /// The number of records from `resume_offset` up to the record, which are skipped too. It includes all records
    /// from the last stable offset on, because consumers may still receive them.
    pub earlier_records: u64,
    /// Like `earlier_records`, for the records of aborted transactions.
    pub uncommitted_records: u64,
}

impl Skip {
    /// Plans to skip the record at `offset`, or else the group's next committed record. `user` is the console user, if any.
    ///
    /// # Errors
    /// The group does not exist or is a share group, there is no such record, or a request fails.
    pub async fn plan(
        cluster: &Cluster,
        group: &GroupDescription,
        partition: &TopicPartition,
        offset: Option<i64>,
        user: Option<&str>,
    ) -> Result<Self, ClusterError> {
        check_kind(group)?;
        let committed_offset = committed(cluster, group).await?.get(partition).copied();
        let one = std::slice::from_ref(partition);
        let none = Offsets::new();
        let start = Position::Start.find(cluster, one, &none).await?.into_values().next();
        let end = Position::End.find(cluster, one, &none).await?.into_values().next();
        let from = committed_offset.max(start).unwrap_or(0);
        let end = end.unwrap_or(0);
        let mut visible = ExactReader::new(cluster, Isolation::ReadCommitted, user);
        let offset = match offset {
            Some(offset) => offset,
            None => (visible.first(partition, from, end).await?).map_or(from, |it| it.offset),
        };
        let mut skip = Self {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            committed_offset,
            resume_offset: from,
            offset,
            already_skipped: committed_offset > Some(offset),
            earlier_records: 0,
            uncommitted_records: 0,
        };
        if skip.already_skipped {
            return Ok(skip);
        }
        // A consumer with the isolation level read_uncommitted can also be stuck on an aborted record.
        let mut all = ExactReader::new(cluster, Isolation::ReadUncommitted, user);
        let next = all.first(partition, offset.max(from), end).await?.map(|it| it.offset);
        if next != Some(offset) {
            return Err(invalid(match next {
                Some(next) => format!(
                    "{partition} has no record at offset {offset}, which is a transaction marker or was deleted; \
                     the next record has offset {next}"
                ),
                None => format!("{partition} has no record at or after offset {offset} to skip"),
            }));
        }
        let stable = offsets::find(cluster, one, OffsetSpec::CommittedEnd).await?;
        let stable = stable.get(partition).map_or(from, |stable| from.max(*stable)).min(offset);
        // The earlier reader may have fetched while the last stable offset was lower.
        let mut visible = ExactReader::new(cluster, Isolation::ReadCommitted, user);
        skip.earlier_records = count(&mut visible, partition, from, stable).await?
            + count(&mut all, partition, stable, offset).await?;
        let total = count(&mut all, partition, from, offset).await?;
        skip.uncommitted_records = total.saturating_sub(skip.earlier_records);
        Ok(skip)
    }

    /// Commits the offset after the record, and reads it back.
    ///
    /// # Errors
    /// The group has members, its offset has changed since the plan or right after the commit, or a request fails.
    pub async fn apply(
        &self,
        cluster: &Cluster,
        group: &GroupDescription,
    ) -> Result<(), ClusterError> {
        let partition = TopicPartition::new(&*self.topic, self.partition);
        let new_offset = self.offset + 1;
        let mut found = committed(cluster, group).await?.get(&partition).copied();
        if found == self.committed_offset && !self.already_skipped {
            commit(cluster, group, &Offsets::from([(partition.clone(), new_offset)])).await?;
            found = committed(cluster, group).await?.get(&partition).copied();
        }
        if found >= Some(new_offset) {
            return Ok(());
        }
        let found = found.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
        Err(invalid(format!(
            "another client has set the committed offset of {partition} to {found}, so the record is not skipped; \
             stop all consumers of group {}, including those that use assign(), and try again",
            group.group
        )))
    }
}

fn check_kind(group: &GroupDescription) -> Result<(), ClusterError> {
    let name = &group.group;
    if !group.exists() {
        let message = Some(format!("group {name} does not exist"));
        return Err(ClusterError::Rejected { code: ErrorCode::GroupIdNotFound, message });
    }
    if group.kind == Some(GroupKind::Share) {
        return Err(invalid(format!(
            "group {name} is a share group, which archives a record by itself when a member rejects it or it \
             reaches the delivery limit"
        )));
    }
    Ok(())
}

/// Counts the records from offset `from` up to the exclusive offset `to`.
async fn count(
    reader: &mut ExactReader,
    partition: &TopicPartition,
    mut from: i64,
    to: i64,
) -> Result<u64, ClusterError> {
    for count in 0..=EARLIER_RECORDS_MAX {
        let Some(record) = reader.first(partition, from, to).await? else { return Ok(count) };
        from = record.offset + 1;
    }
    Err(invalid(format!(
        "the group has more than {EARLIER_RECORDS_MAX} records to consume before offset {to} of {partition}; to \
         skip all of them, use barnabas group seek"
    )))
}

fn invalid(message: String) -> ClusterError {
    ClusterError::Rejected { code: ErrorCode::InvalidRequest, message: Some(message) }
}
