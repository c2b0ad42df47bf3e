//! The topics of the cluster, and the requests that reach all of their partitions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use protocol_codec::messages::metadata::{self, MetadataRequestTopic};
use protocol_codec::messages::{Request, init_producer_id, list_offsets, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::client::{Client, call_once};
use tests::cluster::wait_until;
use tests::schedule::now_ms;
use tests::topics::create_topic;

const TOPIC_PARTITIONS: usize = 1_000;

/// The number of concurrent requests per broker, as from a default Java producer.
const IN_FLIGHT: usize = 5;

const VALUE: [u8; 100] = [b'v'; 100];

/// A version that both Produce and ListOffsets have.
const VERSION: i16 = 7;

/// The topics, and the state of the idempotent producer that writes to them.
pub(crate) struct Topics {
    /// The name and the partition count of each topic.
    topics: Vec<(String, i32)>,
    producer_id: i64,
    sequence: i32,
}

impl Topics {
    /// Creates topics with `partitions` in total, and waits until their leaders serve.
    pub(crate) fn create(bootstrap: &str, partitions: usize) -> Self {
        let mut client = Client::connect(bootstrap);
        let mut topics = Vec::new();
        for first in (0..partitions).step_by(TOPIC_PARTITIONS) {
            let name = format!("topic{}", topics.len());
            let count = i32::try_from(TOPIC_PARTITIONS.min(partitions - first)).expect("it fits");
            create_topic(&mut client, &name, count, &[]);
            topics.push((name, count));
        }
        let request = init_producer_id::Request { transactional_id: None, ..Default::default() };
        let producer_id = wait_until("a producer ID", || {
            let response = client.call(4, &request);
            (response.error_code == 0).then_some(response.producer_id)
        });
        let topics = Self { topics, producer_id, sequence: 0 };
        topics.wait_until_served(bootstrap);
        topics
    }

    /// Writes one record with `acks=all` to every `step`th partition. No later write may include other partitions.
    pub(crate) fn write(&mut self, bootstrap: &str, step: usize) {
        let mut batch = BatchBuilder::new().producer(self.producer_id, 0, self.sequence);
        batch.append(now_ms(), None, Some(&VALUE), &[]).expect("a small batch");
        let batch = batch.build().expect("a small batch");
        let request = |topic: &str, partitions: &[i32]| {
            let data = |index: &i32| produce::PartitionProduceData {
                index: *index,
                records: Some(Records::Memory(batch.clone())),
            };
            let topic_data = vec![produce::TopicProduceData {
                name: topic.into(),
                partition_data: partitions.iter().map(data).collect(),
                ..Default::default()
            }];
            produce::Request { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data }
        };
        self.call_leaders(bootstrap, step, request, |response: produce::Response| {
            let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            results.filter(|result| result.error_code == 0).map(|result| result.index).collect()
        });
        self.sequence += 1;
    }

    /// Waits until the leader of each partition has returned its high watermark.
    pub(crate) fn wait_until_served(&self, bootstrap: &str) {
        let request = |topic: &str, partitions: &[i32]| {
            let latest = |index: &i32| list_offsets::ListOffsetsPartition {
                partition_index: *index,
                timestamp: -1,
                ..Default::default()
            };
            let partitions = partitions.iter().map(latest).collect();
            let topics = vec![list_offsets::ListOffsetsTopic { name: topic.into(), partitions }];
            list_offsets::Request { replica_id: -1, topics, ..Default::default() }
        };
        self.call_leaders(bootstrap, 1, request, |response: list_offsets::Response| {
            let results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results.filter(|it| it.error_code == 0).map(|it| it.partition_index).collect()
        });
    }

    /// Waits until all replicas are in sync.
    pub(crate) fn wait_until_in_sync(&self, bootstrap: &str) {
        for (topic, _) in &self.topics {
            wait_until(&format!("all replicas of {topic} are in sync"), || {
                let response = call_once(bootstrap, 12, &metadata_request(topic))?;
                let partitions = &response.topics.first()?.partitions;
                let mut missing =
                    partitions.iter().map(|it| it.replica_nodes.len() - it.isr_nodes.len());
                (!partitions.is_empty() && missing.all(|count| count == 0)).then_some(())
            });
        }
    }

    /// Sends requests for every `step`th partition to its leader, until `succeeded` has returned each of them.
    fn call_leaders<R: Request>(
        &self,
        bootstrap: &str,
        step: usize,
        request: impl Fn(&str, &[i32]) -> R + Sync,
        succeeded: impl Fn(R::Response) -> Vec<i32> + Sync,
    ) {
        let next = AtomicUsize::new(0);
        let work = || {
            let mut router = Router { bootstrap: Client::connect(bootstrap), leaders: [].into() };
            while let Some((topic, count)) = self.topics.get(next.fetch_add(1, Ordering::Relaxed)) {
                let mut pending: Vec<i32> = (0..*count).step_by(step).collect();
                wait_until(&format!("all leaders of {topic} respond"), || {
                    let responses = router.call(topic, &pending, &request);
                    let mut done: Vec<i32> = responses.into_iter().flat_map(&succeeded).collect();
                    done.sort_unstable();
                    pending.retain(|partition| done.binary_search(partition).is_err());
                    pending.is_empty().then_some(())
                });
            }
        };
        thread::scope(|scope| {
            for _ in 0..IN_FLIGHT {
                scope.spawn(work);
            }
        });
    }
}

/// The connections of one client.
struct Router {
    bootstrap: Client,
    leaders: BTreeMap<i32, Client>,
}

impl Router {
    /// Sends one request to each leader of the sorted `partitions`, and returns the responses of those that are running.
    fn call<R: Request>(
        &mut self,
        topic: &str,
        partitions: &[i32],
        request: impl Fn(&str, &[i32]) -> R,
    ) -> Vec<R::Response> {
        let metadata = self.bootstrap.call(12, &metadata_request(topic));
        let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for entry in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
            if partitions.binary_search(&entry.partition_index).is_ok() {
                by_leader.entry(entry.leader_id).or_default().push(entry.partition_index);
            }
        }
        let mut waiting = Vec::new();
        for broker in &metadata.brokers {
            let Some(led) = by_leader.get(&broker.node_id) else { continue };
            let connect =
                || Client::connect_if_running(&format!("{}:{}", broker.host, broker.port));
            if let Some(mut client) = self.leaders.remove(&broker.node_id).or_else(connect)
                && client.try_send(VERSION, &request(topic, led), |_| {}).is_ok()
            {
                waiting.push((broker.node_id, client));
            }
        }
        let receive = |(id, mut client): (i32, Client)| {
            let response = client.receive::<R>(VERSION)?;
            self.leaders.insert(id, client);
            Some(response)
        };
        waiting.into_iter().filter_map(receive).collect()
    }
}

fn metadata_request(topic: &str) -> metadata::Request {
    let topics =
        Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
    metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() }
}
