//! Mixes plain and transactional offset commits for one partition.
//!
//! As in Kafka, the commit whose record is later in `__consumer_offsets` wins, regardless of the position of the
//! transaction marker. The group has no members, whose frequent commits would hide a wrong offset before a failover or a
//! compaction could expose it.

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use tokio::time::sleep;

use super::coordinator::{Coordinator, Group, topic_name};
use super::history::Assignment;
use super::member::{REELECTION_TIME, commit_error, commit_request, fetch_offsets};
use super::transactional::{self, ABORTED_OFFSET};
use crate::kernel;
use crate::run::random::{millis, one_in, pick};
use crate::run::report::count;
use crate::run::workloads::transactions::TransactionalProducer;
use crate::run::world::{Phase, eventually};

/// The partition that receives both kinds of commits.
const CHECKED_PARTITION: i32 = 0;

/// A commit for this partition shows that a coordinator is the current one, without replacing the checked offset.
const OTHER_PARTITION: i32 = 1;

struct Application {
    group: &'static Group,
    coordinator: Coordinator,
    producer: TransactionalProducer,
}

pub(super) async fn run(group: &'static Group) {
    let world = group.world;
    let mut application = Application {
        group,
        coordinator: Coordinator::new(world, group.id, "the application"),
        producer: transactional::producer(group, group.id),
    };
    while world.is_before(Phase::LastWrites) {
        if world.is_before(Phase::Recovery) && one_in(4) {
            _ = application.transact().await;
        }
        world.think(2_000).await;
        _ = application.check().await;
    }
    eventually(async || application.check().await).await;
}

/// Returns the assignment of a client that is not a member.
fn assignment() -> Assignment {
    Assignment { epoch: -1, partitions: vec![CHECKED_PARTITION], ..Assignment::default() }
}

/// Lets time pass, because the history orders two commits only if their times differ.
async fn pause() {
    sleep(millis(1..=pick(&[5, 1_000]))).await;
}

impl Application {
    /// Runs one transaction, often with a plain commit before its offset or between its offset and its marker.
    async fn transact(&mut self) -> Result<(), String> {
        let group = self.group;
        let commits = !one_in(4);
        self.producer.begin().await?;
        if one_in(2) {
            _ = self.commit().await;
            pause().await;
        }
        let offset =
            if commits { group.history.borrow_mut().begin(assignment()) } else { ABORTED_OFFSET };
        tracing::debug!("Committing offset {offset} of {} in a transaction", group.id);
        let request = transactional::request(group, &self.producer, &assignment(), offset);
        // There is no retry, because a delayed first attempt could append the offset again after the plain commit.
        if self.coordinator.call(5, &request, transactional::error).await.is_err() {
            return self.producer.end(false).await;
        }
        if commits {
            group.history.borrow_mut().note_written(offset);
        }
        pause().await;
        let is_replaced = !one_in(3) && self.commit().await.is_ok();
        pause().await;
        self.producer.end(commits).await?;
        if commits {
            group.verify(group.history.borrow_mut().accept(offset));
            if is_replaced {
                count("plain commits before a commit marker");
            }
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), ErrorCode> {
        let group = self.group;
        let offset = group.history.borrow_mut().begin(assignment());
        tracing::debug!("Committing offset {offset} of {}", group.id);
        let request = commit_request(group, &[CHECKED_PARTITION], offset);
        self.coordinator.call(9, &request, commit_error).await?;
        group.verify(group.history.borrow_mut().accept(offset));
        Ok(())
    }

    /// Checks the stable offset. Returns an error if it is unavailable, or if it may come from a former coordinator.
    async fn check(&mut self) -> Result<(), String> {
        let group = self.group;
        let sent = kernel::now();
        let failed = |error: ErrorCode| format!("checking {} fails with {error}", group.id);
        // A request for all offsets would omit a partition whose first offset is pending.
        let topic = OffsetFetchRequestTopics {
            name: topic_name(),
            partition_indexes: vec![CHECKED_PARTITION],
            ..Default::default()
        };
        let request = OffsetFetchRequestGroup {
            group_id: group.id.into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let offsets = fetch_offsets(&mut self.coordinator, request).await.map_err(failed)?;
        let request = commit_request(group, &[OTHER_PARTITION], 0);
        self.coordinator.call(9, &request, commit_error).await.map_err(failed)?;
        if kernel::now() >= sent + REELECTION_TIME {
            return Err(format!("the coordinator of {} responds too slowly", group.id));
        }
        let offset = offsets.get(&CHECKED_PARTITION).copied();
        group.verify(group.history.borrow().check_fetched((CHECKED_PARTITION, None), offset, sent));
        Ok(())
    }
}
