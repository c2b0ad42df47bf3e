//! A late fetch can repeat a position that the follower has truncated, which must not count as its progress.

use protocol_codec::messages::{fetch, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, Uuid};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::runbook::assign;
use tests::topics::create_topic;
use tests::transactions::produce_request;

use crate::commands::run_cli;

const TOPIC: &str = "orders";

/// The first version with streams.
const VERSION: i16 = 17;

/// A partition that node 1 leads in an epoch above 0, and that node 2 follows.
struct Fixture {
    cluster: Cluster,
    client: Client,
    topic_id: Uuid,
}

impl Fixture {
    fn start() -> Self {
        let cluster = Cluster::start(&[]);
        cluster.wait_until_healthy();
        let mut client = Client::connect(&cluster.bootstrap_of(1));
        let topic_id =
            create_topic(&mut client, TOPIC, 1, &[("min.insync.replicas", "2")]).topic_id;
        for replicas in [vec![2, 1], vec![1, 2]] {
            assign(&cluster.bootstrap(), TOPIC, &[replicas]);
        }
        Self { cluster, client, topic_id }
    }

    fn append_two_records(&mut self, acks: i16) {
        let records =
            produce_request(BatchBuilder::new(), (TOPIC, &[0]), &[(0, vec![0]), (0, vec![1])]);
        let response = self.client.call(9, &produce::Request { acks, ..records });
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    /// Returns a consumer's request for offset 2.
    fn request(&self, last_fetched_epoch: i32) -> fetch::Request {
        let partitions = vec![fetch::FetchPartition {
            fetch_offset: 2,
            last_fetched_epoch,
            ..Default::default()
        }];
        let topic = fetch::FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() };
        fetch::Request { topics: vec![topic], ..Default::default() }
    }

    /// Returns the same request from node 2. No API returns its broker epoch, which is a small number.
    fn follower_request(&mut self, last_fetched_epoch: i32) -> fetch::Request {
        let request = self.request(last_fetched_epoch);
        wait_until("node 1 leads, and accepts a broker epoch", || {
            let mut requests = (0..200).map(|replica_epoch| fetch::Request {
                replica_state: fetch::ReplicaState { replica_id: 2, replica_epoch },
                ..request.clone()
            });
            requests.find(|it| self.fetch(it).error_code != ErrorCode::NotLeaderOrFollower.code())
        })
    }

    fn fetch(&mut self, request: &fetch::Request) -> fetch::PartitionData {
        self.client.call(VERSION, request).responses.remove(0).partitions.remove(0)
    }
}

#[test]
fn a_position_stays_diverged_after_the_leader_deletes_its_records() {
    let mut fixture = Fixture::start();
    let request = fixture.follower_request(0);
    fixture.append_two_records(-1);
    let _ = run_cli(&fixture.cluster.bootstrap(), "topic trim orders --before end --yes").ok();
    let end = wait_until("the leader has dropped the start of its epoch", || {
        Some(fixture.fetch(&request).diverging_epoch.end_offset).filter(|end| *end != 0)
    });
    assert_eq!(end, 1);
    // As in Kafka, a consumer continues at the log start offset.
    let consumed = fixture.fetch(&fixture.request(0));
    assert_eq!((consumed.error_code, consumed.diverging_epoch.end_offset), (0, -1));
}

#[test]
fn a_position_beyond_the_log_end_does_not_acknowledge_later_records() {
    let mut fixture = Fixture::start();
    let mut request = fetch::Request { session_epoch: 0, ..fixture.follower_request(-1) };
    request.topics[0].partitions[0].barnabas_stream = 1;
    fixture.cluster.freeze(2);
    let rejected = fixture.client.call(VERSION, &request);
    assert_eq!(rejected.responses[0].partitions[0].error_code, ErrorCode::OffsetOutOfRange.code());
    fixture.append_two_records(1);
    let late = fetch::Request { session_id: rejected.session_id, session_epoch: 1, ..request };
    assert_eq!(fixture.client.call(VERSION, &late).error_code, 0);
    assert_eq!(fixture.fetch(&fixture.request(-1)).high_watermark, 0);
}
