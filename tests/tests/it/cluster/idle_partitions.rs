//! The fetch sessions of followers and consumers skip idle partitions, but miss no change of them.

use protocol_codec::messages::{create_partitions, fetch};
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::tool::kcat;
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::produce_request;

const TOPIC: &str = "idle";
const PARTITIONS: usize = 1_500;
const LAG_TIME_MAX_MS: i32 = 4_000;

/// The partitions must stay idle for longer than the lag time.
const IDLE_MS: i32 = LAG_TIME_MAX_MS + 1_000;

/// The last version that identifies topics by name.
const VERSION: i16 = 12;

/// A consumer's session for all partitions of [`TOPIC`] that node 1 leads.
struct Session {
    client: Client,
    id: i32,
    epoch: i32,
    partitions: Vec<i32>,
}

impl Session {
    fn open(cluster: &Cluster) -> Self {
        let partitions = wait_until("node 1 knows the topic", || {
            let topic = cluster.metadata(1, Some(TOPIC))?.topics.pop()?;
            let led = topic.partitions.iter().filter(|partition| partition.leader_id == 1);
            let led: Vec<_> = led.map(|partition| partition.partition_index).collect();
            (!led.is_empty()).then_some(led)
        });
        wait_until("node 1 creates a session", || {
            let client = Client::connect(&cluster.bootstrap_of(1));
            let mut session = Self { client, id: 0, epoch: 0, partitions: partitions.clone() };
            session.fetch(&partitions, 0, 0);
            (session.id != 0).then_some(session)
        })
    }

    /// Sets the fetch offset of `moved`, and returns the partitions that have records.
    fn fetch(&mut self, moved: &[i32], fetch_offset: i64, max_wait_ms: i32) -> Vec<i32> {
        let partitions = moved.iter().map(|partition| fetch::FetchPartition {
            partition: *partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        });
        let partitions = partitions.collect();
        let request = fetch::Request {
            session_id: self.id,
            session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            topics: vec![fetch::FetchTopic {
                topic: TOPIC.into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.client.call(VERSION, &request);
        assert_eq!(response.error_code, 0);
        self.id = response.session_id;
        self.epoch += 1;
        let data = response.responses.iter().flat_map(|topic| &topic.partitions);
        data.filter(|data| data.records.as_ref().is_some_and(|records| !records.is_empty()))
            .map(|data| data.partition_index)
            .collect()
    }
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn idle_partitions_are_not_read_but_stay_in_sync() {
    let mut cluster = Cluster::new(&[("replica.lag.time.max.ms", &LAG_TIME_MAX_MS.to_string())]);
    let http = format!("127.0.0.1:{}", free_port());
    cluster.configure(1, "barnabas.http.listeners", &format!("http://{http}"));
    cluster.start_all();
    let metric = |name: &str| value(&scrape(&http), name).expect(name);
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut admin, "busy", &[1, 2, 3]);
    let _ = create_topic(&mut admin, TOPIC, PARTITIONS as i32, &[]);
    cluster.wait_until_healthy();
    let mut session = Session::open(&cluster);
    let reads =
        || metric("kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"idle\"}");

    // A metadata change makes every session read all of its partitions once, so the first attempts may fail.
    wait_until("50 writes and 50 fetches read fewer partitions than the topic has", || {
        let before = reads();
        let options = "-P -t busy -X acks=all -X max.in.flight=1 -X batch.num.messages=1";
        let _ = kcat(&cluster.bootstrap_of(1), options, &"record\n".repeat(50));
        (0..50).for_each(|_| assert!(session.fetch(&[], 0, 0).is_empty()));
        (reads() - before < PARTITIONS as f64).then_some(())
    });

    let shrinks = || metric("kafka_server_replicamanager_isrshrinks_total");
    let before = shrinks();
    assert!(session.fetch(&[], 0, IDLE_MS).is_empty());
    let mut consumed = Vec::new();
    // A session has read about half of its partitions within the lag time, so one write would not be enough.
    for partition in session.partitions.clone().into_iter().step_by(25) {
        let options = format!("-P -t {TOPIC} -p {partition} -X acks=all");
        let _ = kcat(&cluster.bootstrap_of(1), &options, "record\n");
        consumed = session.fetch(&consumed, 1, 0);
        assert_eq!(consumed, [partition]);
    }
    assert_eq!(shrinks(), before, "a follower of an idle partition was removed from the ISR");
}

#[test]
fn a_new_topic_does_not_make_a_session_read_its_idle_partitions() {
    const COUNT: i32 = 500;
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let broker = node.start();
    let mut admin = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut admin, TOPIC, COUNT, &[]);
    let partitions: Vec<i32> = (0..COUNT).collect();
    let client = Client::connect(&broker.bootstrap());
    let mut session = Session { client, id: 0, epoch: 0, partitions: Vec::new() };
    // The last of these partitions does not exist yet.
    session.fetch(&[&partitions[..], &[COUNT]].concat(), 0, 0);
    let reads = || {
        let name = "kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"idle\"}";
        value(&scrape(&http), name).expect(name)
    };
    let before = reads();
    for name in ["first", "second", "third"] {
        let _ = create_topic(&mut admin, name, 1, &[]);
        assert!(session.fetch(&[], 0, 0).is_empty());
    }
    let count = reads() - before;
    assert!(count < f64::from(COUNT), "three fetches have read {count} partitions");

    let topic = create_partitions::CreatePartitionsTopic {
        name: TOPIC.into(),
        count: COUNT + 1,
        assignments: None,
    };
    let request = create_partitions::Request {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    assert_eq!(admin.call(3, &request).results[0].error_code, 0);
    let records = [(0, vec![0])];
    let _ = admin.call(9, &produce_request(BatchBuilder::new(), (TOPIC, &[COUNT]), &records));
    assert_eq!(session.fetch(&[], 0, 10_000), [COUNT]);
    broker.stop();
}

/// A follower ignores the offsets beside a diverging epoch, and needs the log start offset to rejoin the ISR.
#[test]
fn a_session_repeats_the_offsets_after_a_diverging_epoch() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let _ = client.call(9, &produce_request(BatchBuilder::new(), (TOPIC, &[0]), &[(0, vec![0])]));
    let mut fetch = |session_id, session_epoch, fetch_offset| {
        let partition =
            fetch::FetchPartition { fetch_offset, last_fetched_epoch: 0, ..Default::default() };
        let partitions = vec![partition];
        let topics =
            vec![fetch::FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        client.call(
            VERSION,
            &fetch::Request { session_id, session_epoch, topics, ..Default::default() },
        )
    };
    let diverged = fetch(0, 0, 5);
    assert_eq!(diverged.responses[0].partitions[0].diverging_epoch.end_offset, 1);
    let truncated = fetch(diverged.session_id, 1, 1);
    assert_eq!(truncated.responses[0].partitions[0].high_watermark, 1);
    broker.stop();
}
