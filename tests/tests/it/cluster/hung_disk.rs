//! A disk hangs: leadership moves away from it, the node keeps working, and the directory returns by itself.

use std::path::Path;
use std::time::Instant;

use protocol_codec::ErrorCode;
use protocol_codec::messages::{delete_records, delete_topics, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use seeded_rng::SeededRng;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::disk::LoopDisk;
use tests::history::check::find_anomalies;
use tests::history::clients::{Binding, Clients, Library, Workload};
use tests::metrics::{scrape, value};
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::runbook::{on_every_replica, read_all};
use tests::topics::{create_topic, create_topic_on};

use crate::commands::Doctor;

const PRODUCE_VERSION: i16 = 9;
const HUNG: &str = "Log directory is hung";
const SHORT_HANG_TIMEOUT: (&str, &str) = ("barnabas.disk.hang.timeout.ms", "2000");

/// The `timeout_ms` of a request that outlasts every freeze.
const LONG_TIMEOUT_MS: i32 = 60_000;

/// More connections than any machine that runs the tests has worker threads.
const STUCK_CLIENTS: usize = 70;

/// New logs alternate between the two equal disks of node 1, so the second topic of each pair is on the hung disk.
const TOPICS: [(&str, &[i32]); 6] = [
    ("healthy", &NODES),
    ("hung", &NODES),
    ("healthy-sole", &[1]),
    ("hung-sole", &[1]),
    ("healthy-followed", &[2, 1, 3]),
    ("hung-followed", &[2, 1, 3]),
];

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_serves_its_other_directory_and_redirects_stuck_clients() {
    let [healthy_disk, disk] = [512, 512].map(LoopDisk::new);
    let [healthy_dir, hung_dir] = [&healthy_disk, &disk].map(|disk| disk.path().join("data"));
    let http = format!("127.0.0.1:{}", free_port());
    let mut cluster = Cluster::new(&[]);
    cluster.configure(1, "log.dirs", &format!("{},{}", healthy_dir.display(), hung_dir.display()));
    cluster.configure(1, "barnabas.http.listeners", &format!("http://{http}"));
    cluster.start_all();
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    for (topic, replicas) in TOPICS {
        create_topic_on(&mut admin, topic, replicas);
    }
    create_topic_on(&mut admin, "healthy-stuck", &NODES);
    create_topic_on(&mut admin, "hung-stuck", &NODES);
    let mut loads = TOPICS.map(|(topic, _)| NumberedProducer::new(&cluster.bootstrap(), topic, 1));
    loads.iter_mut().for_each(produce_some);
    assert!(hung_dir.join("hung-0").exists() && hung_dir.join("hung-sole-0").exists());
    let hung_dirs = || value(&scrape(&http), "barnabas_log_hung_directories");
    let space = |kind: &str, dir: &Path| {
        let labels = format!("{{logDirectory=\"{}\"}}", dir.display());
        value(&scrape(&http), &format!("barnabas_log_directory_{kind}_bytes{labels}"))
    };
    let [free, total] = ["free", "total"].map(|kind| space(kind, &hung_dir).expect("a sample"));
    assert!(0.0 < free && free < total && total <= f64::from(512 << 20), "{free} of {total}");

    let frozen = disk.freeze();
    let start = Instant::now();
    let [healthy, hung, healthy_sole, hung_sole, healthy_followed, hung_followed] = &mut loads;
    let stuck: Vec<_> = (0..STUCK_CLIENTS).map(|_| send_produce(&cluster, "hung-stuck")).collect();
    for load in [hung_followed, hung, healthy_sole, healthy, healthy_followed] {
        produce_some(load);
    }
    println!("All producers resumed {:?} after the disk hung", start.elapsed());
    for mut client in stuck {
        // The connection whose write is in the kernel is closed. The others waited for its lock.
        let error = produce_error(&mut client);
        assert!([None, Some(ErrorCode::NotLeaderOrFollower.code())].contains(&error), "{error:?}");
    }
    let error = produce_error(&mut send_produce(&cluster, "hung"));
    assert_eq!(error, Some(ErrorCode::NotLeaderOrFollower.code()));
    wait_until("node 1 stays in sync only on its healthy disk", || {
        let is_in_sync = |topic| isr(&cluster, topic).contains(&1);
        (is_in_sync("healthy-followed") && !is_in_sync("hung-followed")).then_some(())
    });
    assert_eq!(["healthy", "hung-sole"].map(|topic| cluster.leader(topic, 0, -1)), [1, 1]);
    hung_sole.check(&cluster.bootstrap());
    recreate_topic(&cluster, "hung-stuck");
    assert_eq!(hung_dirs(), Some(1.0));
    assert!(space("free", &hung_dir).is_none() && space("free", &healthy_dir).is_some());
    let finding = Doctor::at(&cluster.bootstrap()).find("on broker 1 is hung");

    drop(frozen);
    cluster.wait_until_healthy();
    assert_eq!(hung_dirs(), Some(0.0));
    finding.wait_until_gone();
    for load in &mut loads {
        produce_some(load);
        load.check(&cluster.bootstrap());
    }
    for ((topic, _), load) in
        TOPICS.iter().zip(&loads).filter(|((topic, _), _)| topic.starts_with("hung"))
    {
        on_every_replica(&cluster.bootstrap(), topic, |_| load.check(&cluster.bootstrap()));
    }
    cluster.stop_together(&NODES);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_keeps_freeing_space_in_its_other_directory() {
    let [healthy_disk, disk] = [512, 512].map(LoopDisk::new);
    let [healthy_dir, hung_dir] = [&healthy_disk, &disk].map(|disk| disk.path().join("data"));
    let node = Node::new()
        .with("log.dirs", &format!("{},{}", healthy_dir.display(), hung_dir.display()))
        .with("log.retention.check.interval.ms", "100")
        .with("log.segment.delete.delay.ms", "0")
        .with(SHORT_HANG_TIMEOUT.0, SHORT_HANG_TIMEOUT.1);
    let mut broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    let _ = create_topic(&mut client, "expiring", 1, &[("retention.bytes", "0")]);
    let mut stuck = PlainProducers::new(&node.bootstrap(), "hung", &[1]);
    create_topic_on(&mut client, "trimmed", &[1]);
    assert!(hung_dir.join("hung-0").exists());

    let frozen = disk.freeze();
    stuck.send_before_hang();
    let _ = broker.process().wait_for_line(HUNG);
    for topic in ["expiring", "trimmed"] {
        client.send(PRODUCE_VERSION, &request(&[topic], -1, LONG_TIMEOUT_MS));
        assert_eq!(produce_error(&mut client), Some(0));
        assert!(healthy_dir.join(format!("{topic}-0")).exists());
    }
    let segment = healthy_dir.join(format!("expiring-0/{:020}.log", 0));
    wait_until("retention deletes the segment", || (!segment.exists()).then_some(()));
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: 1 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: "trimmed".into(), partitions }];
    let trimmed = client.call(2, &delete_records::Request { topics, timeout_ms: 30_000 });
    assert_eq!(trimmed.topics[0].partitions[0].error_code, 0);
    delete_topic(&mut client, "trimmed");
    wait_until("the deleted log is removed", || {
        let entries = std::fs::read_dir(&healthy_dir).expect("a log directory");
        let mut names = entries.flatten().map(|entry| entry.file_name());
        (!names.any(|name| name.to_string_lossy().starts_with("trimmed-0"))).then_some(())
    });
    drop(frozen);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_exits_when_the_disk_with_its_metadata_fails() {
    for is_active_controller in [false, true] {
        let disks = NODES.map(|_| [256, 256].map(LoopDisk::new));
        let mut cluster = Cluster::new(&[]);
        for (id, disks) in NODES.into_iter().zip(&disks) {
            let dirs = disks.each_ref().map(|disk| disk.path().join("data"));
            cluster.configure(id, "log.dirs", &dirs.map(|it| it.display().to_string()).join(","));
        }
        cluster.start_all();
        let active = cluster.active_controller(-1);
        let failed = if is_active_controller { active } else { active % 3 + 1 };
        let replicas = [failed, failed % 3 + 1, (failed + 1) % 3 + 1];
        let mut loads = ["first", "second"].map(|topic| {
            create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), topic, &replicas);
            NumberedProducer::new(&cluster.bootstrap(), topic, 1)
        });
        loads.iter_mut().for_each(produce_some);

        disks[failed as usize - 1][0].cut_power();
        let start = Instant::now();
        loads.iter_mut().for_each(produce_some);
        println!("All producers resumed {:?} after the disk failed", start.elapsed());
        let process = cluster.broker(failed).process();
        let _ = process.wait_for_line("the controller has failed");
        assert_eq!(process.wait_for_end().code(), Some(1));
        assert!(!process.output().contains("panicked"), "{}", process.output());
        cluster.kill(failed);
        loads.iter().for_each(|load| load.check(&cluster.bootstrap()));
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn clients_resume_when_the_only_disk_of_the_active_controller_hangs() {
    let workloads = [false, true].map(|is_transactional| Workload {
        library: Library::Librdkafka,
        binding: Binding::Assign,
        is_transactional,
    });
    let disks: Vec<_> = NODES.iter().map(|_| LoopDisk::new(512)).collect();
    let mut cluster = Cluster::new(&[("transaction.state.log.replication.factor", "3")]);
    for (id, disk) in NODES.into_iter().zip(&disks) {
        cluster.move_to(id, &disk.path());
    }
    cluster.start_all();
    let clients = Clients::start("hung-disk", &cluster, &workloads, &SeededRng::new(0));
    clients.wait_for_progress();
    cluster.wait_until_healthy();

    let hung = cluster.active_controller(-1);
    let frozen = disks[NODES.iter().position(|id| *id == hung).expect("a node")].freeze();
    let start = Instant::now();
    // These wait until all nodes agree, including the one whose metadata log is frozen.
    let _ = [0, 1, 2].map(|partition| cluster.leader(&workloads[0].to_string(), partition, hung));
    let _ = cluster.active_controller(hung);
    println!("Leadership moved {:?} after the disk hung", start.elapsed());
    clients.wait_for_progress();
    println!("All clients resumed {:?} after the disk hung", start.elapsed());
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(hung)), "created", 3, &[]);
    let _ = [0, 1, 2].map(|partition| cluster.leader("created", partition, hung));

    drop(frozen);
    cluster.wait_until_healthy();
    // The cluster now depends on the vote and the replicas of the node that hung.
    cluster.kill(hung % 3 + 1);
    clients.wait_for_progress();
    for (workload, history) in clients.finish() {
        let mut anomalies = find_anomalies(&history);
        anomalies.retain(|anomaly| !anomaly.kind.is_permitted());
        assert!(anomalies.is_empty(), "{workload}: {anomalies:#?}");
    }
}

/// Backup tools freeze the file systems of all nodes while they take a snapshot.
#[test]
#[ignore = "needs root; run ./test full"]
fn clients_continue_after_all_disks_were_frozen_for_a_snapshot() {
    let disks = NODES.map(|_| LoopDisk::new(256));
    let mut cluster = Cluster::new(&[]);
    for (id, disk) in NODES.into_iter().zip(&disks) {
        cluster.move_to(id, &disk.path());
    }
    cluster.start_all();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "busy", 3, &[]);
    let mut load = NumberedProducer::new(&cluster.bootstrap(), "busy", 3);
    load.produce_until_acked(100);
    // A leader with a full pipeline of requests would get no further write, and would not notice the freeze.
    load.finish();
    cluster.wait_until_healthy();

    let frozen = disks.each_ref().map(LoopDisk::freeze);
    let mut is_hung = |id| cluster.broker(id).process().output().contains(HUNG);
    load.produce_until(|_| NODES.into_iter().all(&mut is_hung));
    drop(frozen);
    load.produce_until_acked(100);
    load.finish();
    cluster.wait_until_healthy();
    load.check(&cluster.bootstrap());
}

#[test]
#[ignore = "needs root; run ./test full"]
fn producers_wait_for_the_frozen_disk_of_a_single_node() {
    let disk = LoopDisk::new(256);
    let node = Node::new().on(&disk.path()).with(SHORT_HANG_TIMEOUT.0, SHORT_HANG_TIMEOUT.1);
    producers_wait_during_a_freeze(&node, &disk);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn an_idle_directory_that_is_frozen_too_is_no_alternative() {
    let disk = LoopDisk::new(512);
    let dirs = ["a", "b"].map(|name| disk.path().join(name).display().to_string());
    producers_wait_during_a_freeze(&Node::new().with("log.dirs", &dirs.join(",")), &disk);
}

fn producers_wait_during_a_freeze(node: &Node, disk: &LoopDisk) {
    let mut broker = node.start();
    let mut producers = PlainProducers::new(&node.bootstrap(), "frozen", &[1]);

    let frozen = disk.freeze();
    producers.send_before_hang();
    let _ = broker.process().wait_for_line(HUNG);
    producers.send_during_hang();
    producers.wait_for_timeout();
    drop(frozen);
    producers.check();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn producers_wait_while_the_disks_of_all_nodes_are_frozen() {
    let disks = NODES.map(|_| LoopDisk::new(256));
    let mut cluster = Cluster::new(&[SHORT_HANG_TIMEOUT]);
    for (id, disk) in NODES.into_iter().zip(&disks) {
        cluster.move_to(id, &disk.path());
    }
    cluster.start_all();
    let mut producers = [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])]
        .map(|(topic, ids)| PlainProducers::new(&cluster.bootstrap_of(ids[0]), topic, &ids));

    let frozen = disks.each_ref().map(LoopDisk::freeze);
    producers.iter_mut().for_each(PlainProducers::send_before_hang);
    for id in NODES {
        let _ = cluster.broker(id).process().wait_for_line(HUNG);
    }
    producers.iter_mut().for_each(PlainProducers::send_during_hang);
    producers.iter_mut().for_each(PlainProducers::wait_for_timeout);
    drop(frozen);
    producers.iter_mut().for_each(PlainProducers::check);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn only_the_producers_of_partitions_without_another_replica_wait_for_a_hung_disk() {
    let disk = LoopDisk::new(256);
    let mut cluster = Cluster::new(&[SHORT_HANG_TIMEOUT]);
    cluster.move_to(1, &disk.path());
    cluster.start_all();
    let address = cluster.bootstrap_of(1);
    let mut sole = PlainProducers::new(&address, "sole", &[1]);
    let mut replicated = PlainProducers::new(&address, "replicated", &NODES);

    let frozen = disk.freeze();
    replicated.send_before_hang();
    let _ = cluster.broker(1).process().wait_for_line(HUNG);
    sole.send_during_hang();
    // The first write is in the kernel, and the second has waited for its lock.
    let mut errors = replicated.early.each_mut().map(produce_error);
    errors.sort_unstable();
    assert_eq!(errors, [None, Some(ErrorCode::NotLeaderOrFollower.code())]);
    for topics in [["sole", "replicated"], ["replicated", "sole"]] {
        let mut client = Client::connect(&address);
        client.send(PRODUCE_VERSION, &request(&topics, -1, i32::MAX));
        assert_eq!(produce_error(&mut client), None, "{topics:?}");
    }
    sole.wait_for_timeout();
    drop(frozen);
    sole.check();
}

/// Connections to the leader of one partition, which produce without idempotence or retries.
struct PlainProducers {
    address: String,
    topic: &'static str,
    early: [Client; 2],
    pipelined: Client,
    impatient: Client,
    has_sent_early: bool,
}

impl PlainProducers {
    /// Creates the topic with one record. `address` belongs to the first replica.
    fn new(address: &str, topic: &'static str, replicas: &[i32]) -> Self {
        let [first, second, mut pipelined, impatient] = [address; 4].map(Client::connect);
        create_topic_on(&mut pipelined, topic, replicas);
        pipelined.send(PRODUCE_VERSION, &request(&[topic], -1, LONG_TIMEOUT_MS));
        assert_eq!(produce_error(&mut pipelined), Some(0));
        let early = [first, second];
        Self { address: address.into(), topic, early, pipelined, impatient, has_sent_early: false }
    }

    /// One of these requests blocks in the kernel, and the other waits for its lock.
    fn send_before_hang(&mut self) {
        for client in &mut self.early {
            client.send(PRODUCE_VERSION, &request(&[self.topic], -1, LONG_TIMEOUT_MS));
        }
        self.has_sent_early = true;
    }

    fn send_during_hang(&mut self) {
        for (acks, timeout_ms) in [(0, 0), (1, LONG_TIMEOUT_MS), (-1, LONG_TIMEOUT_MS)] {
            self.pipelined.send(PRODUCE_VERSION, &request(&[self.topic], acks, timeout_ms));
        }
        // This is longer than the watchdog needs to find a blocked connection.
        self.impatient.send(PRODUCE_VERSION, &request(&[self.topic], 1, 2_000));
    }

    fn wait_for_timeout(&mut self) {
        assert_eq!(produce_error(&mut self.impatient), None);
    }

    /// Checks that each request has appended its record once, except for the one that has timed out.
    fn check(&mut self) {
        let early = if self.has_sent_early { self.early.as_mut_slice() } else { &mut [] };
        for client in &mut *early {
            assert_eq!(produce_error(client), Some(0));
        }
        let offsets = [(); 2].map(|()| {
            let response = self.pipelined.receive::<produce::Request>(PRODUCE_VERSION);
            let result = response.expect("a response").responses[0].partition_responses[0].clone();
            assert_eq!(result.error_code, 0);
            result.base_offset
        });
        assert!(offsets[0] < offsets[1], "{offsets:?}");
        assert_eq!(read_all(&self.address, self.topic).len(), 4 + early.len());
    }
}

/// Produces a few records and waits until all of them are acknowledged.
fn produce_some(load: &mut NumberedProducer) {
    let mut records = 0..20;
    load.produce_until(|_| records.next().is_none());
    load.finish();
}

/// Returns a request with one record for the first partition of each topic.
fn request(topics: &[&str], acks: i16, timeout_ms: i32) -> produce::Request {
    let to_data = |topic: &&str| {
        let mut batch = BatchBuilder::new();
        batch.append(0, None, Some(b"stuck"), &[]).expect("a small record");
        let records = Some(Records::Memory(batch.build().expect("a valid batch")));
        let partition_data = vec![produce::PartitionProduceData { index: 0, records }];
        produce::TopicProduceData { name: (*topic).into(), partition_data, ..Default::default() }
    };
    let topic_data = topics.iter().map(to_data).collect();
    produce::Request { acks, timeout_ms, topic_data, ..Default::default() }
}

/// Sends one record to node 1 on a new connection, without waiting for the response.
fn send_produce(cluster: &Cluster, topic: &str) -> Client {
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    client.send(PRODUCE_VERSION, &request(&[topic], -1, LONG_TIMEOUT_MS));
    client
}

/// Returns the error code of the response, or `None` if the broker closes the connection.
fn produce_error(client: &mut Client) -> Option<i16> {
    wait_until("a response or a closed connection", || client.has_response().then_some(()));
    let response = client.receive::<produce::Request>(PRODUCE_VERSION)?;
    Some(response.responses[0].partition_responses[0].error_code)
}

fn isr(cluster: &Cluster, topic: &str) -> Vec<i32> {
    let metadata = cluster.metadata(1, Some(topic)).expect("node 1 responds");
    metadata.topics[0].partitions[0].isr_nodes.clone()
}

/// Deletes and creates a topic through node 1, which responds only after it has applied each change.
fn recreate_topic(cluster: &Cluster, topic: &str) {
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    delete_topic(&mut admin, topic);
    create_topic_on(&mut admin, topic, &NODES);
}

fn delete_topic(admin: &mut Client, topic: &str) {
    let topic_names = vec![topic.into()];
    let delete = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(admin.call(5, &delete).responses[0].error_code, ErrorCode::None.code());
}
