//! A share group that follows the clients from one cluster to the other, and reads `plain-0`.

use std::collections::BTreeSet;

use broker_admin::groups::{self, GroupDescription, GroupKind};
use broker_client::configs::{self, ConfigTarget};
use broker_records::offsets::Offsets;
use protocol_codec::TopicPartition;
use protocol_codec::messages::{share_acknowledge, share_fetch, share_group_heartbeat};

use super::mirror::connect;
use crate::run::audit::Replica;
use crate::run::client::{Client, GROUP, succeeded};
use crate::run::ledger::RecordId;
use crate::run::operator::Operator;
use crate::run::random::{one_in, pick};
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::{World, eventually};

pub(super) const SHARE_GROUP: &str = "workers";

/// The faults of a run are too few to exhaust this limit, so the group may archive no record.
const DELIVERY_LIMIT: (&str, &str) = ("share.delivery.count.limit", "10");

const GROUP_RESOURCE: i8 = 32;
const VERSION: i16 = 2;
const ACCEPT: i8 = 1;

/// The member epoch that leaves a group, and the session epoch that closes a session.
const FINAL_EPOCH: i32 = -1;

/// The application in one cluster.
pub(super) struct ShareConsumer {
    world: &'static World,
    id: PartitionId,
    /// The offsets that it has processed. Their acknowledgements may have been lost.
    processed: BTreeSet<i64>,
}

fn description() -> GroupDescription {
    GroupDescription {
        group: SHARE_GROUP.to_owned(),
        kind: Some(GroupKind::Share),
        state: String::new(),
        assignor: String::new(),
        members: Vec::new(),
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new(Topic::Plain.name(), 0)
}

/// Creates the group at offset 0 of the source, and waits until the destination has it with its configs.
pub(super) async fn create(source: &'static World, destination: &World) {
    let configs = [DELIVERY_LIMIT];
    let mut operator = Operator::new(source);
    eventually(async || operator.alter_configs(GROUP_RESOURCE, SHARE_GROUP, &configs).await).await;
    let group = description();
    let offsets = Offsets::from([(partition(), 0)]);
    eventually(async || {
        let result = groups::commit(&connect(source).await?, &group, &offsets).await;
        result.map_err(|error| format!("cannot create the share group: {error}"))
    })
    .await;
    eventually(async || check_reached(destination, 0).await).await;
    // They are copied after the offsets, and a failover does not wait for them.
    eventually(async || check_configured(destination).await).await;
}

async fn check_configured(world: &World) -> Result<(), String> {
    let cluster = connect(world).await?;
    let (key, limit) = DELIVERY_LIMIT;
    let keys = [key];
    let described =
        configs::describe(&cluster, ConfigTarget::Group, &[SHARE_GROUP], Some(&keys)).await;
    let described =
        described.map_err(|error| format!("cannot describe the share group's configs: {error}"))?;
    let mut configs = described.into_values().flatten().flatten();
    let is_copied = configs.any(|it| it.value.as_deref() == Some(limit));
    is_copied.then_some(()).ok_or_else(|| format!("the share group lacks {key}"))
}

async fn check_reached(world: &World, offset: i64) -> Result<(), String> {
    let starts = groups::committed(&connect(world).await?, &description()).await;
    let starts = starts.map_err(|error| format!("cannot describe the share group: {error}"))?;
    match starts.get(&partition()) {
        Some(start) if *start >= offset => Ok(()),
        start => Err(format!("the share group starts at {start:?} instead of {offset}")),
    }
}

impl ShareConsumer {
    pub(super) fn new(world: &'static World, id: PartitionId) -> Self {
        Self { world, id, processed: BTreeSet::new() }
    }

    /// Consumes until `work` completes, and then crashes.
    pub(super) async fn consume_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        loop {
            let consume = async {
                _ = self.poll(pick(&[2, 20, 200])).await;
                self.world.think(3_000).await;
            };
            tokio::select! {
                result = &mut work => return result,
                () = consume => {}
            }
        }
    }

    /// Consumes until the start offset has reached the end of `log`.
    pub(super) async fn catch_up(&mut self, log: &Replica) {
        eventually(async || {
            self.poll(1_000).await?;
            check_reached(self.world, log.high_watermark).await
        })
        .await;
    }

    /// Returns the records that it has processed. `log` must be from its cluster.
    pub(super) fn processed(&self, log: &Replica) -> BTreeSet<RecordId> {
        self.processed.iter().filter_map(|offset| log.records.get(offset)).copied().collect()
    }

    /// Joins the group as a new member, processes one fetch and leaves.
    async fn poll(&mut self, max_records: i32) -> Result<(), String> {
        let mut client = Client::new(4_000);
        let member = format!("member-{}", fastrand::u64(..));
        let coordinator = client.find_coordinator(self.world, GROUP, SHARE_GROUP).await?;
        let mut heartbeat = share_group_heartbeat::Request {
            group_id: SHARE_GROUP.into(),
            member_id: member.as_str().into(),
            member_epoch: 0,
            subscribed_topic_names: Some(vec![Topic::Plain.name().into()]),
            ..Default::default()
        };
        let response = client.call(coordinator, 1, &heartbeat).await?;
        succeeded("ShareGroupHeartbeat", response.error_code)?;
        let result = self.process(&member, max_records).await;
        heartbeat.member_epoch = FINAL_EPOCH;
        heartbeat.subscribed_topic_names = None;
        _ = client.call(coordinator, 1, &heartbeat).await;
        result
    }

    async fn process(&mut self, member: &str, max_records: i32) -> Result<(), String> {
        let id = self.id;
        let mut client = Client::new(4_000);
        let leader = self.world.leader(id).ok_or_else(|| format!("{id} has no leader"))?;
        let fetch = |share_session_epoch, max_records| share_fetch::Request {
            group_id: Some(SHARE_GROUP.into()),
            member_id: Some(member.into()),
            share_session_epoch,
            max_bytes: 1 << 20,
            max_wait_ms: 500,
            min_bytes: 1,
            max_records,
            batch_size: 100,
            topics: vec![share_fetch::FetchTopic {
                topic_id: id.topic_id,
                partitions: vec![share_fetch::FetchPartition::default()],
            }],
            ..Default::default()
        };
        // This acquires nothing, so attempts to reach a stopped broker do not count as deliveries.
        succeeded("ShareFetch", client.call(leader, VERSION, &fetch(0, 0)).await?.error_code)?;
        let response = client.call(leader, VERSION, &fetch(1, max_records)).await?;
        succeeded("ShareFetch", response.error_code)?;
        let mut batches = Vec::new();
        let topics = response.responses.iter();
        for range in topics.flat_map(|it| &it.partitions).flat_map(|it| &it.acquired_records) {
            tracing::debug!(broker = leader, "The share group has {range:?}");
            // The other records are released, so the start offset stays behind some completed ones.
            let is_accepted = |_: &i64| range.delivery_count > 1 || !one_in(8);
            for offset in (range.first_offset..=range.last_offset).filter(is_accepted) {
                self.processed.insert(offset);
                batches.push(share_acknowledge::AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    acknowledge_types: vec![ACCEPT],
                });
            }
        }
        let partitions = vec![share_acknowledge::AcknowledgePartition {
            partition_index: 0,
            acknowledgement_batches: batches,
        }];
        let request = share_acknowledge::Request {
            group_id: Some(SHARE_GROUP.into()),
            member_id: Some(member.into()),
            share_session_epoch: FINAL_EPOCH,
            is_renew_ack: false,
            topics: vec![share_acknowledge::AcknowledgeTopic { topic_id: id.topic_id, partitions }],
        };
        succeeded("ShareAcknowledge", client.call(leader, VERSION, &request).await?.error_code)
    }
}
