//! Setup steps that many scenarios share: creating topics, producing and waiting for coordinators.

use super::Session;
use protocol_codec::messages::{
    heartbeat, join_group, list_offsets, read_share_group_state_summary as summary,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, Uuid};
use tests::client::Client;
use tests::coordinator::{
    GROUP_KEY_TYPE, SHARE_KEY_TYPE, eventually, retry_transient, wait_for_coordinator,
};
use tests::topics::create_topic;
use tests::transactions::produce_request;

/// Enough group names to hash to every partition of `__consumer_offsets`.
const NAMES_ON_ALL_PARTITIONS: usize = 400;

/// A fixed past timestamp for all records.
const TIMESTAMP: i64 = 1_700_000_000_000;

impl Session {
    /// Opens another connection to the same broker.
    pub(crate) fn connect(&self) -> Client {
        Client::connect(&self.bootstrap)
    }

    /// Creates a topic, waits until it is served and returns its ID.
    pub(crate) fn topic(&mut self, name: &str, partitions: i32) -> Uuid {
        let topic = create_topic(&mut self.client, name, partitions, &[]);
        self.mask(topic.topic_id, &format!("ID OF {name}"));
        self.wait_until_served(name, partitions);
        topic.topic_id
    }

    /// Waits until all earlier metadata changes are visible. Kafka's brokers apply the metadata log asynchronously but
    /// in order, so a newly created topic acts as a barrier.
    pub(crate) fn wait_for_metadata(&mut self) {
        self.barriers += 1;
        let name = format!("settled-{}-{}", self.name, self.barriers);
        let _ = self.topic(&name, 1);
    }

    /// Kafka responds to CreateTopics, and lists the partitions in Metadata, before it serves them.
    fn wait_until_served(&mut self, name: &str, partitions: i32) {
        let latest = |partition| list_offsets::ListOffsetsPartition {
            partition_index: partition,
            timestamp: -1,
            ..Default::default()
        };
        let topic = list_offsets::ListOffsetsTopic {
            name: name.into(),
            partitions: (0..partitions).map(latest).collect(),
        };
        let request =
            list_offsets::Request { replica_id: -1, topics: vec![topic], ..Default::default() };
        let served = eventually(|| {
            let response = self.client.call(5, &request);
            let partitions = &response.topics[0].partitions;
            partitions.iter().all(|partition| partition.error_code == 0).then_some(())
        });
        assert!(served.is_some(), "{name} was created but is never served");
    }

    /// Appends one batch.
    pub(crate) fn produce(&mut self, topic: &str, partition: i32, values: &[&str]) {
        self.append(topic, partition, BatchBuilder::new(), values);
    }

    /// Appends one batch of an idempotent producer to partition 0.
    pub(crate) fn produce_with_sequence(
        &mut self,
        topic: &str,
        producer_id: i64,
        sequence: i32,
        values: &[&str],
    ) {
        self.append(topic, 0, BatchBuilder::new().producer(producer_id, 0, sequence), values);
    }

    fn append(&mut self, topic: &str, partition: i32, batch: BatchBuilder, values: &[&str]) {
        let records: Vec<_> = values.iter().map(|value| (TIMESTAMP, (*value).into())).collect();
        let request = produce_request(batch, (topic, &[partition]), &records);
        let response = self.client.call(9, &request);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, ErrorCode::None.code(), "{partition:?}");
    }

    /// Waits until all group coordinator shards have loaded, including that of `group`.
    pub(crate) fn wait_for_coordinator(&mut self, group: &str) {
        wait_for_coordinator(&mut self.client, GROUP_KEY_TYPE, group);
        // Each partition of the offsets topic loads separately.
        for number in 0..NAMES_ON_ALL_PARTITIONS {
            let probe = heartbeat::Request {
                group_id: format!("{group}-{number}").as_str().into(),
                member_id: "stranger".into(),
                ..Default::default()
            };
            // A loading coordinator responds to every heartbeat with success.
            let rejected = eventually(|| {
                (retry_transient(|| self.client.call(4, &probe).error_code) != 0).then_some(())
            });
            assert!(rejected.is_some(), "the coordinator of {group}-{number} never loads");
        }
    }

    /// Waits until the share coordinator for `group` and partition 0 has loaded.
    pub(crate) fn wait_for_share_coordinator(&mut self, group: &str, topic_id: Uuid) {
        wait_for_coordinator(&mut self.client, SHARE_KEY_TYPE, &format!("{group}:{topic_id}:0"));
        let partitions = vec![summary::PartitionData { partition: 0, leader_epoch: 0 }];
        let topics = vec![summary::ReadStateSummaryData { topic_id, partitions }];
        let request = summary::Request { group_id: group.into(), topics, ..Default::default() };
        let _ =
            retry_transient(|| self.client.call(1, &request).results[0].partitions[0].error_code);
    }

    /// Sends heartbeats until the group rebalances, then rejoins.
    pub(crate) fn await_rebalance(
        &mut self,
        group: &str,
        joined: &join_group::Response,
        again: &join_group::Request,
    ) -> join_group::Response {
        let request = heartbeat::Request {
            group_id: group.into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            group_instance_id: None,
        };
        let rebalances = eventually(|| {
            let code = self.client.call(3, &request).error_code;
            (code == ErrorCode::RebalanceInProgress.code()).then_some(())
        });
        assert!(rebalances.is_some(), "{group} does not rebalance");
        self.client.call(3, again)
    }
}
