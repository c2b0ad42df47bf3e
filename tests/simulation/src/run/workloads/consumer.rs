//! A `read_committed` consumer that follows the partitions of one broker in a fetch session (KIP-227).

use std::collections::BTreeMap;

use protocol_codec::ErrorCode;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::{fetch, list_offsets};

use super::records::consume;
use crate::kernel::MachineId;
use crate::run::client::{Client, backoff, error_code, succeeded};
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::report::fail;
use crate::run::topics::PartitionId;
use crate::run::world::{Phase, World, eventually};

pub(in crate::run) const VERSION: i16 = 17;

/// The timestamp with which ListOffsets returns the log start offset.
pub(in crate::run) const EARLIEST: i64 = -2;

struct Consumer {
    world: &'static World,
    client: Client,
    broker: MachineId,
    positions: BTreeMap<PartitionId, i64>,
    session: Session,
}

#[derive(Default)]
struct Session {
    id: i32,
    epoch: i32,
    /// The positions that the broker has stored.
    positions: BTreeMap<PartitionId, i64>,
}

pub(super) async fn run(world: &'static World, broker: MachineId) {
    let (positions, session) = Default::default();
    let mut consumer = Consumer { world, client: Client::new(4_000), broker, positions, session };
    while world.is_before(Phase::Audit) {
        if world.is_before(Phase::Recovery) && one_in(40) {
            // Old records are in other segments, or in the bucket.
            consumer.positions.clear();
        }
        if world.is_before(Phase::Recovery) && one_in(30) {
            consumer.repeat_session_epoch().await;
        }
        match consumer.poll().await {
            Ok(()) => world.think(1_000).await,
            Err(_) => backoff().await,
        }
    }
    if !world.plan.has(Feature::DataLoss) {
        eventually(async || consumer.poll().await.and_then(|()| consumer.check_caught_up())).await;
    }
}

impl Consumer {
    fn check_caught_up(&self) -> Result<(), String> {
        let ledger = self.world.ledger.borrow();
        // The last records of a compacted log can disappear.
        let is_behind = |(id, position): &(&PartitionId, &i64)| {
            !id.topic.is_compacted() && **position < ledger.end_offset(**id)
        };
        self.positions.iter().find(is_behind).map_or(Ok(()), |(id, position)| {
            Err(format!(
                "a fetch session on broker {} stays at offset {position} of {id}",
                self.broker
            ))
        })
    }

    fn next_request(&mut self) -> fetch::Request {
        let metadata = self.world.metadata.borrow();
        let readable = metadata.iter().filter(|(_, partition)| {
            partition.leader_id == self.broker
                || self.world.plan.has(Feature::FollowerReads)
                    && partition.isr_nodes.contains(&self.broker)
        });
        self.positions =
            readable.map(|(id, _)| (*id, self.positions.get(id).copied().unwrap_or(0))).collect();
        let stored = std::mem::replace(&mut self.session.positions, self.positions.clone());
        let changed =
            self.positions.iter().filter(|(id, position)| stored.get(id) != Some(position));
        let forget = |id: &PartitionId| fetch::ForgottenTopic {
            topic_id: id.topic_id,
            partitions: vec![id.index],
            ..Default::default()
        };
        fetch::Request {
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            forgotten_topics_data: stored
                .keys()
                .filter(|id| !self.positions.contains_key(id))
                .map(forget)
                .collect(),
            max_bytes: pick(&[500, 1 << 20, 1 << 20]),
            ..request(changed.map(|(id, position)| (*id, *position)))
        }
    }

    /// Acts as if the network had duplicated the last request, which would undo later changes of the session.
    async fn repeat_session_epoch(&mut self) {
        let broker = self.broker;
        let session_id = self.session.id;
        let session_epoch = self.session.epoch - 1;
        let repeated = fetch::Request { session_id, session_epoch, max_wait_ms: 0, ..request([]) };
        if session_epoch > 0
            && let Ok(response) = self.client.call(broker, VERSION, &repeated).await
            && response.error_code == 0
        {
            fail(format!("broker {broker} accepts epoch {session_epoch} of a fetch session twice"));
        }
    }

    async fn poll(&mut self) -> Result<(), String> {
        let request = self.next_request();
        let session = std::mem::take(&mut self.session);
        let response = self.client.call(self.broker, VERSION, &request).await?;
        succeeded("Fetch", response.error_code)?;
        if response.session_id != 0 {
            self.session = Session { id: response.session_id, epoch: session.epoch + 1, ..session };
        }
        let mut result = Ok(());
        for topic in &response.responses {
            for data in &topic.partitions {
                let mut requested = self.positions.keys();
                let id = requested
                    .find(|id| (id.topic_id, id.index) == (topic.topic_id, data.partition_index));
                result = result.and(
                    self.receive(*id.expect("a response has only requested partitions"), data)
                        .await,
                );
            }
        }
        result
    }

    async fn receive(
        &mut self,
        id: PartitionId,
        data: &fetch::PartitionData,
    ) -> Result<(), String> {
        let broker = self.broker;
        let position = self.positions.entry(id).or_default();
        match error_code(data.error_code) {
            ErrorCode::None => {
                let ledger = &mut *self.world.ledger.borrow_mut();
                consume(ledger, (id, broker), position, data);
                ledger.observe_high_watermark(id, data.high_watermark);
                if let Err(reason) = ledger.check_start(id, data.log_start_offset, broker) {
                    ledger.violation(reason);
                }
                return Ok(());
            }
            ErrorCode::OffsetOutOfRange => {
                *position = list_offset(&mut self.client, broker, id, EARLIEST).await?
            }
            error if error.is_retriable() => {}
            error => fail(format!("a fetch of {id} from broker {broker} fails with {error}")),
        }
        succeeded(&format!("a fetch of {id} from broker {broker}"), data.error_code)
    }
}

/// Returns a `read_committed` request without a session.
pub(in crate::run) fn request(
    positions: impl IntoIterator<Item = (PartitionId, i64)>,
) -> fetch::Request {
    let topic = |(id, fetch_offset): (PartitionId, i64)| {
        let partition = fetch::FetchPartition {
            partition: id.index,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        fetch::FetchTopic {
            topic_id: id.topic_id,
            partitions: vec![partition],
            ..Default::default()
        }
    };
    let topics = positions.into_iter().map(topic).collect();
    fetch::Request {
        max_wait_ms: 1_500,
        min_bytes: 1,
        isolation_level: 1,
        topics,
        ..Default::default()
    }
}

/// Looks up an offset on any replica.
pub(in crate::run) async fn list_offset(
    client: &mut Client,
    broker: MachineId,
    id: PartitionId,
    timestamp: i64,
) -> Result<i64, String> {
    let partition = list_offsets::ListOffsetsPartition {
        partition_index: id.index,
        current_leader_epoch: -1,
        timestamp,
    };
    let topic = list_offsets::ListOffsetsTopic {
        name: id.topic.name().into(),
        partitions: vec![partition],
    };
    let request = list_offsets::Request {
        replica_id: DEBUGGING_CONSUMER,
        isolation_level: 0,
        topics: vec![topic],
        timeout_ms: 3_000,
    };
    let response = client.call(broker, 10, &request).await?;
    let found = &response.topics[0].partitions[0];
    succeeded(&format!("ListOffsets for {id} on broker {broker}"), found.error_code)
        .map(|()| found.offset)
}
