//! Checks the offsets and the epochs that the leader of a partition reports, at random times and just after its election.

use protocol_codec::messages::offset_for_leader_epoch::{
    self, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol_codec::messages::{fetch, list_offsets};
use protocol_codec::records::{Batch, split_batches};
use tokio::time::{sleep, timeout};

use super::{Observer, zombies};
use crate::kernel::MachineId;
use crate::machine::STORED_ENTRY;
use crate::run::client::{Client, succeeded};
use crate::run::metadata_log::registration;
use crate::run::random::{millis, one_in, pick, sample};
use crate::run::report::{count, fail};
use crate::run::topics::PartitionId;
use crate::run::workloads::consumer;
use crate::run::world::Phase;

const LATEST: i64 = -1;

/// A new leader rejects requests until it has the metadata, and until its high watermark is current.
const ATTEMPTS_MAX: usize = 8;

/// The number of offsets below the high watermark that a check reads.
const TAIL_OFFSETS: i64 = 30;

/// The leader of a partition in one epoch.
pub(super) struct Leader<'a> {
    pub(super) observer: &'a Observer,
    pub(super) client: &'a mut Client,
    pub(super) id: PartitionId,
    pub(super) broker: MachineId,
    epoch: i32,
}

pub(super) async fn run(observer: &Observer, id: PartitionId) {
    let mut client = Client::new(1_500);
    let mut entries = STORED_ENTRY.subscribe();
    let leadership = || {
        let image = observer.image();
        let state = registration(&image, id).expect("the topic is never deleted");
        state.leader.map(|leader| (leader.0, state.leader_epoch.0))
    };
    while observer.world.is_before(Phase::Recovery) {
        let checked = leadership();
        if let Some((broker, epoch)) = checked {
            let mut leader = Leader { observer, client: &mut client, id, broker, epoch };
            if let Err(reason) = leader.check().await {
                tracing::debug!("The check of the leader of {id} is incomplete: {reason}");
            }
        }
        let election =
            async { while leadership() == checked && entries.changed().await.is_ok() {} };
        _ = timeout(millis(0..=4_000), election).await;
    }
}

impl Leader<'_> {
    /// Returns an error if a request fails, which is no violation.
    async fn check(&mut self) -> Result<(), String> {
        let latest = self.check_latest_offset().await?;
        let stable = self.latest_offset(self.epoch, true).await?;
        let (batches, high_watermark) = self.read((latest - TAIL_OFFSETS).max(0)).await?;
        self.check_visibility(&batches, stable, high_watermark);
        zombies::write_marker(self, &batches).await?;
        match fastrand::u8(..4) {
            0 => self.latest_offset((self.epoch + pick(&[-1, 1])).max(0), false).await.map(drop),
            1 | 2 => self.check_epoch_end(&batches).await,
            _ if one_in(2) => zombies::fetch_as_follower(self).await,
            _ => Ok(()),
        }
    }

    pub(super) fn fail(&self, reason: &str) -> ! {
        fail(format!(
            "broker {}, the leader of {} in epoch {}, {reason}",
            self.broker, self.id, self.epoch
        ))
    }

    /// Returns the latest offset, which only the leader of `epoch` may report (KIP-320).
    async fn latest_offset(&mut self, epoch: i32, is_stable: bool) -> Result<i64, String> {
        let partition = list_offsets::ListOffsetsPartition {
            partition_index: self.id.index,
            current_leader_epoch: epoch,
            timestamp: LATEST,
        };
        let name = self.id.topic.name().into();
        let request = list_offsets::Request {
            replica_id: -1,
            isolation_level: is_stable.into(),
            topics: vec![list_offsets::ListOffsetsTopic { name, partitions: vec![partition] }],
            timeout_ms: 1_000,
        };
        let response = self.client.call(self.broker, 10, &request).await?;
        let found = &response.topics[0].partitions[0];
        succeeded("ListOffsets", found.error_code)?;
        if found.leader_epoch != epoch {
            self.fail(&format!("serves a request of epoch {epoch}: {found:?}"));
        }
        Ok(found.offset)
    }

    /// Checks that the latest offset does not go back after an election (KIP-207), and returns it.
    async fn check_latest_offset(&mut self) -> Result<i64, String> {
        let world = self.observer.world;
        for _ in 0..ATTEMPTS_MAX {
            let committed = world.ledger.borrow().high_watermark(self.id);
            let Ok(latest) = self.latest_offset(self.epoch, false).await else {
                sleep(world.plan.latency.mul_f64(fastrand::f64())).await;
                continue;
            };
            // A former leader does not know the commits of its successor.
            if let Some(image) = self.observer.current_image()
                && registration(&image, self.id).is_some_and(|it| it.leader_epoch.0 == self.epoch)
            {
                count("checked latest offsets");
                if latest < committed {
                    self.fail(&format!("reports the latest offset {latest} after {committed}"));
                }
            }
            world.ledger.borrow_mut().observe_high_watermark(self.id, latest);
            return Ok(latest);
        }
        Err("the latest offset is not available".to_owned())
    }

    /// Returns a `read_uncommitted` request that does not wait.
    pub(super) fn fetch_request(&self, offset: i64) -> fetch::Request {
        let mut request = consumer::request([(self.id, offset)]);
        request.max_wait_ms = 0;
        request.isolation_level = 0;
        request.topics[0].partitions[0].current_leader_epoch = self.epoch;
        request
    }

    pub(super) async fn fetch(
        &mut self,
        request: &fetch::Request,
    ) -> Result<fetch::PartitionData, String> {
        let mut response = self.client.call(self.broker, consumer::VERSION, request).await?;
        succeeded("Fetch", response.error_code)?;
        let data = response.responses.remove(0).partitions.remove(0);
        succeeded("Fetch", data.error_code).map(|()| data)
    }

    /// Returns the batches from `offset` on, and the high watermark.
    async fn read(&mut self, offset: i64) -> Result<(Vec<Batch>, i64), String> {
        let data = self.fetch(&self.fetch_request(offset)).await?;
        let bytes = data.records.as_ref().and_then(|records| records.in_memory()).cloned();
        let batches = split_batches(bytes.unwrap_or_default()).map_while(Result::ok);
        Ok((batches.collect(), data.high_watermark))
    }

    /// Checks that all batches are committed, and so are the markers of the transactions below `stable` (KIP-98).
    fn check_visibility(&self, batches: &[Batch], stable: i64, high_watermark: i64) {
        let end = batches.last().map_or(0, |batch| batch.header().next_offset());
        if end > high_watermark {
            self.fail(&format!(
                "returns offsets up to {end} at the high watermark {high_watermark}"
            ));
        }
        for (position, batch) in batches.iter().enumerate() {
            let header = batch.header();
            let is_marker = |later: &Batch| {
                later.header().attributes.is_control()
                    && later.header().producer_id == header.producer_id
            };
            if end == high_watermark
                && header.attributes.is_transactional()
                && header.base_offset < stable
                && !batches[position..].iter().any(is_marker)
            {
                self.fail(&format!("is stable up to {stable} without a marker for {header:?}"));
            }
        }
    }

    /// Checks the end of an epoch in which the log changes its epoch or has no records. OffsetForLeaderEpoch must return
    /// it, and so must a fetch from a log that continues beyond it (KIP-101, KIP-279, KIP-320).
    async fn check_epoch_end(&mut self, batches: &[Batch]) -> Result<(), String> {
        let epoch_of = |batch: &Batch| batch.header().partition_leader_epoch;
        let changes = batches.windows(2).filter(|pair| epoch_of(&pair[0]) != epoch_of(&pair[1]));
        let Some([last, next]) = sample(changes, 1).pop() else { return Ok(()) };
        let expected = (epoch_of(last), next.header().base_offset);
        let leader_epoch = fastrand::i32(epoch_of(last)..epoch_of(next));

        let mut request = self.fetch_request(expected.1 + i64::from(leader_epoch == expected.0));
        request.topics[0].partitions[0].last_fetched_epoch = leader_epoch;
        let diverging = self.fetch(&request).await?.diverging_epoch;

        let partition = self.id.index;
        let current_leader_epoch = self.epoch;
        let partitions =
            vec![OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch }];
        let topics = vec![OffsetForLeaderTopic { topic: self.id.topic.name().into(), partitions }];
        let request = offset_for_leader_epoch::Request { replica_id: -1, topics };
        let response = self.client.call(self.broker, 4, &request).await?;
        let end = &response.topics[0].partitions[0];
        succeeded("OffsetForLeaderEpoch", end.error_code)?;

        count("checked ends of epochs");
        let found = [(diverging.epoch, diverging.end_offset), (end.leader_epoch, end.end_offset)];
        if found != [expected; 2] {
            self.fail(&format!("ends epoch {leader_epoch} at {found:?} instead of {expected:?}"));
        }
        Ok(())
    }
}
