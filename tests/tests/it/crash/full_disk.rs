//! A disk fills up under load. Appends are rejected while reads continue, and appends resume without a restart once
//! space is free. Deleting topics or lowering retention frees space.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_topics::{self, DeleteTopicState};
use protocol_codec::messages::incremental_alter_configs::{
    self, AlterConfigsResource, AlterableConfig,
};
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use tests::barnabas::Node;
use tests::browser::Browser;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::disk::LoopDisk;
use tests::load::produce::Load;
use tests::numbered::NumberedProducer;
use tests::process::TEST_TIMEOUT;
use tests::runbook::{check_on_every_replica, read_all};
use tests::topics::{create_topic, try_create_topic};

use crate::commands::run_cli;

#[test]
#[ignore = "needs root; run ./test full"]
fn recovers_from_a_full_disk_without_a_restart() {
    let disk = LoopDisk::new(256);
    let node = Node::new().on(&disk.path()).with("num.partitions", "3");
    let mut broker = node.start();
    let mut load = NumberedProducer::new(&node.bootstrap(), "full", 3);
    load.produce_until_acked(1_000);

    let ballast = disk.path().join("ballast");
    fill(&ballast);
    load.produce_until(|_| broker.process().output().contains("is out of space"));
    load.check(&node.bootstrap());
    // The controller has reserved space. A topic must exist later exactly if its creation succeeded.
    let created = try_create(&node.bootstrap(), "while-full");

    fs::remove_file(&ballast).expect("the ballast file exists");
    load.produce_until_acked(1_000);
    load.finish();
    load.check(&node.bootstrap());
    assert_eq!(try_create(&node.bootstrap(), "afterwards"), ErrorCode::None.code());
    broker.kill();
    let broker = node.start();
    load.check(&node.bootstrap());
    let exists = ErrorCode::TopicAlreadyExists.code();
    assert_eq!(try_create(&node.bootstrap(), "afterwards"), exists);
    let topic_exists = try_create(&node.bootstrap(), "while-full") == exists;
    assert_eq!(topic_exists, created == ErrorCode::None.code(), "CreateTopics returned {created}");
    broker.stop();
}

/// The whole volume is smaller than the headroom of a large disk, as a `tmpfs` in a container can be.
#[test]
#[ignore = "needs root; run ./test full"]
fn a_small_volume_does_not_count_as_full() {
    let disk = LoopDisk::new(100);
    let node = Node::new().on(&disk.path());
    let mut broker = node.start();
    let mut load = NumberedProducer::new(&node.bootstrap(), "small", 1);
    load.produce_until_acked(1_000);
    load.finish();
    load.check(&node.bootstrap());
    assert!(!broker.process().output().contains("is out of space"));
    broker.stop();
}

/// The only replica stays in sync, so the state of the partition does not reveal that writes are rejected.
#[test]
#[ignore = "needs root and Chromium; run ./test full"]
fn the_cli_and_the_console_report_a_full_disk() {
    let disk = LoopDisk::new(256);
    let node = Node::new().on(&disk.path()).with("barnabas.http.listeners", "http://127.0.0.1:0");
    let mut broker = node.start();
    let console = broker.process().wait_for_line("Web console: ");
    let mut load = NumberedProducer::new(&node.bootstrap(), "full", 1);
    load.produce_until_acked(10);
    let health = || run_cli(&node.bootstrap(), "cluster status --check");
    let _ = health().ok();

    // The file system still has free space, but less than the broker's headroom.
    let space = rustix::fs::statvfs(disk.path()).unwrap();
    let ballast = disk.path().join("ballast");
    let bytes = space.f_bavail * space.f_frsize - (6 << 20);
    fs::write(&ballast, vec![0; usize::try_from(bytes).unwrap()]).unwrap();
    let status = wait_until("the check fails", || Some(health()).filter(|status| !status.success));
    assert!(status.stdout.contains("on broker 1 is full"), "{}", status.stdout);
    let mut browser = Browser::open(console.split_once("Web console: ").unwrap().1);
    browser.run("await having('#alerts', 'New records are rejected');");

    fs::remove_file(&ballast).unwrap();
    wait_until("the check passes", || health().success.then_some(()));
    browser.run("await having('#health', 'Cluster healthy');");
}

/// Creates a topic and returns the error code.
fn try_create(bootstrap: &str, name: &str) -> i16 {
    try_create_topic(&mut Client::connect(bootstrap), name, 1, &[]).error_code
}

/// Writes to `path` until the disk is full.
fn fill(path: &Path) {
    let mut file = File::create(path).expect("a new file");
    for size in [1 << 20, 4096, 1] {
        while file.write_all(&vec![0; size]).is_ok() {}
    }
}

const FORTY_MEGABYTES: Load = Load {
    connections: 1,
    in_flight: 1,
    partitions: 1,
    record_size: 1000,
    records: 500,
    acks: -1,
    requests: 80,
};

/// Space is freed only through the Kafka API. The ballast also uses the 5 % that ext4 reserves for root, which must be
/// freed first.
#[test]
#[ignore = "needs root; run ./test full"]
fn deleting_data_recovers_a_full_disk() {
    let disk = LoopDisk::new(256);
    let node = Node::new().on(&disk.path());
    let mut broker = node.start();
    let bootstrap = node.bootstrap();
    let mut client = Client::connect(&bootstrap);
    for (topic, requests) in [("kept", 1), ("shortened", 80), ("deleted", 80)] {
        create_topic(&mut client, topic, 1, &[("segment.bytes", "4194304")]);
        let load = Load { requests, ..FORTY_MEGABYTES };
        let _ = tests::load::produce::run(&bootstrap, topic, load);
    }
    fill(&disk.path().join("ballast"));

    let mut rejected = 0;
    while rejected < 300 {
        rejected += usize::from(append(&mut client, "kept") != ErrorCode::None.code());
    }
    let response = try_create_topic(&mut client, "another", 1, &[]);
    let message = response.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
    assert_eq!(response.error_code, ErrorCode::KafkaStorageError.code(), "{message}");
    assert!(message.contains("delete topics"), "{message}");
    read_in_a_group(&bootstrap, "kept", "first");

    lower_retention(&mut client, "shortened");
    append_until_accepted(&mut client, "kept");
    fill(&disk.path().join("more-ballast"));
    while append(&mut client, "kept") == ErrorCode::None.code() {}
    delete(&mut client, "deleted");
    append_until_accepted(&mut client, "kept");
    read_in_a_group(&bootstrap, "kept", "second");

    let _ = broker.process().wait_for_line("More lines like this");
    let lines = broker.process().output();
    let errors = lines.lines().filter(|line| line.contains("ERROR")).count();
    assert!(errors < 20, "{errors} error lines for {rejected} rejected appends:\n{lines}");
    broker.stop();
}

/// The metadata is on another disk, which accepts the new topic.
#[test]
#[ignore = "needs root; run ./test full"]
fn a_topic_that_is_recreated_on_a_full_disk_resumes_by_itself() {
    let disk = LoopDisk::new(64);
    let node = Node::new().on(&disk.path());
    let metadata = node.scratch().join("metadata").display().to_string();
    let node = node.with("metadata.log.dir", &metadata);
    let bootstrap = node.bootstrap();
    let broker = node.start();
    let mut client = Client::connect(&bootstrap);
    create_topic(&mut client, "again", 1, &[]);
    (0..3).for_each(|_| append_until_accepted(&mut client, "again"));
    // This enters the topic in the checkpoints.
    broker.stop();
    let mut broker = node.start();
    let mut client = Client::connect(&bootstrap);

    // With these links, neither the deletion nor the release of the reserve frees any space.
    for file in fs::read_dir(node.data().join("again-0")).unwrap().map(Result::unwrap) {
        fs::hard_link(file.path(), disk.path().join(file.file_name())).unwrap();
    }
    fs::hard_link(node.data().join("barnabas-reserve"), disk.path().join("reserve")).unwrap();
    let ballast = disk.fill();
    delete(&mut client, "again");
    create_topic(&mut client, "again", 1, &[]);
    let _ = broker.process().wait_for_line("until there is space to remove the offsets");
    assert_eq!(append(&mut client, "again"), ErrorCode::KafkaStorageError.code());

    fs::remove_file(ballast).unwrap();
    append_until_accepted(&mut client, "again");
    broker.kill();
    let broker = node.start();
    let offsets: Vec<i64> = read_all(&bootstrap, "again").iter().map(|it| it.offset).collect();
    assert_eq!(offsets, [0]);
    broker.stop();
}

/// Another program takes all free space before each startup, including any that the node has released.
#[test]
#[ignore = "needs root; run ./test full"]
fn starts_on_a_full_disk_after_repeated_power_failures() {
    let disk = LoopDisk::new(128);
    let node = Node::new().on(&disk.path());
    let mut broker = node.start();
    let bootstrap = node.bootstrap();
    let mut client = Client::connect(&bootstrap);
    for (topic, requests) in [("kept", 1), ("deleted", 60)] {
        create_topic(&mut client, topic, 1, &[]);
        let _ = tests::load::produce::run(&bootstrap, topic, Load { requests, ..FORTY_MEGABYTES });
    }
    // These records are durable only in the journal, so the first startup must write them again.
    (0..20).for_each(|_| append_until_accepted(&mut client, "kept"));
    let kept = read_all(&bootstrap, "kept");
    for round in 0..8 {
        disk.cut_power();
        broker.kill();
        disk.restore_power();
        fill(&disk.path().join(format!("ballast-{round}")));
        broker = node.start();
    }
    let mut client = Client::connect(&bootstrap);
    assert_eq!(append(&mut client, "kept"), ErrorCode::KafkaStorageError.code());
    delete(&mut client, "deleted");
    check_on_every_replica(&bootstrap, "kept", &kept);
    append_until_accepted(&mut client, "kept");
    broker.stop();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_without_space_for_its_recovery_starts_once_there_is_space() {
    let disk = LoopDisk::new(64);
    let node = Node::new().on(&disk.path());
    let metadata = node.scratch().join("metadata").display().to_string();
    let node = node.with("metadata.log.dir", &metadata);
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, "kept", 1, &[]);
    let segment = node.data().join("kept-0/00000000000000000000.log");
    append_until_accepted(&mut client, "kept");
    let fsynced_bytes = fs::metadata(&segment).unwrap().len();
    (0..20).for_each(|_| append_until_accepted(&mut client, "kept"));
    broker.kill();
    // A power failure loses the records that are durable only in the journal. With the link, the reserve frees no space.
    File::options().write(true).open(&segment).unwrap().set_len(fsynced_bytes).unwrap();
    fs::hard_link(node.data().join("barnabas-reserve"), disk.path().join("reserve")).unwrap();
    let ballast = disk.fill();

    let launch = || {
        let mut broker = node.launch();
        let _ = broker.process().wait_for_line("starts once its disk has space");
        broker
    };
    launch().stop();
    let mut broker = launch();
    fs::remove_file(ballast).unwrap();
    let _ = broker.process().wait_for_line("Kafka Server started");
    assert_eq!(read_all(&node.bootstrap(), "kept").len(), 21);
    broker.stop();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_without_inodes_or_space_for_its_metadata_starts_once_they_are_free() {
    let disk = LoopDisk::new(100);
    let node = Node::new().on(&disk.path());
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, "kept", 1, &[]);
    append_until_accepted(&mut client, "kept");
    broker.kill();
    let start_after = |message: &str, free: &dyn Fn()| {
        let launch = || {
            let mut broker = node.launch();
            let _ = broker.process().wait_for_line(message);
            broker
        };
        launch().stop();
        let mut broker = launch();
        free();
        let _ = broker.process().wait_for_line("Kafka Server started");
        assert_eq!(read_all(&node.bootstrap(), "kept").len(), 1);
        broker.kill();
    };

    let files = disk.path().join("files");
    fs::create_dir(&files).unwrap();
    let mut count = 0;
    while File::create(files.join(count.to_string())).is_ok() {
        count += 1;
    }
    start_after("free inodes", &|| fs::remove_dir_all(&files).unwrap());

    // A little space is enough to open the metadata store, but not to register the broker.
    for (free_bytes, message) in [(0, "The node starts once"), (256 << 10, "record its startup")] {
        for reserve in ["barnabas-reserve", "__cluster_metadata-1/reserve"] {
            // The previous process may not have created it again.
            let _ = fs::remove_file(node.data().join(reserve));
        }
        let ballast = disk.fill();
        let file = File::options().write(true).open(&ballast).unwrap();
        file.set_len(file.metadata().unwrap().len() - free_bytes).unwrap();
        file.sync_all().unwrap();
        drop(file);
        start_after(message, &|| fs::remove_file(&ballast).unwrap());
    }
}

/// Appends one record and returns the error code.
fn append(client: &mut Client, topic: &str) -> i16 {
    let mut batch = BatchBuilder::new();
    batch.append(0, None, Some(&[0; 5000]), &[]).expect("a small batch");
    let records = Some(Records::Memory(batch.build().expect("a small batch")));
    let partition_data = vec![PartitionProduceData { index: 0, records }];
    let topic_data =
        vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
    let request =
        produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
    client.call(9, &request).responses[0].partition_responses[0].error_code
}

fn append_until_accepted(client: &mut Client, topic: &str) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while append(client, topic) != ErrorCode::None.code() {
        assert!(Instant::now() < deadline, "appends are still rejected");
    }
}

fn lower_retention(client: &mut Client, topic: &str) {
    let config = AlterableConfig {
        name: "retention.bytes".into(),
        value: Some("1000".into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.into(),
        configs: vec![config],
    };
    let resources = vec![resource];
    let request = incremental_alter_configs::Request { resources, ..Default::default() };
    let response = client.call(1, &request);
    assert_eq!(response.responses[0].error_code, ErrorCode::None.code(), "{response:?}");
}

fn delete(client: &mut Client, topic: &str) {
    let topics = vec![DeleteTopicState { name: Some(topic.into()), ..Default::default() }];
    let request = delete_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
    let response = client.call(6, &request);
    assert_eq!(response.responses[0].error_code, ErrorCode::None.code(), "{response:?}");
}

/// Joins a new group, reads a record and commits its offset.
fn read_in_a_group(bootstrap: &str, topic: &str, group: &str) {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", group)
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()
        .expect("the consumer's configuration is valid");
    consumer.subscribe(&[topic]).expect("a subscription");
    let deadline = Instant::now() + TEST_TIMEOUT;
    let message = loop {
        assert!(Instant::now() < deadline, "the group {group} gets no record");
        if let Some(message) = consumer.poll(Duration::from_secs(1)) {
            break message.expect("no error");
        }
    };
    consumer.commit_message(&message, CommitMode::Sync).expect("the offset is committed");
}
