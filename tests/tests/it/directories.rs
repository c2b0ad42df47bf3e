//! Multiple log directories: when one fails, the other keeps serving, and no lost log is recreated empty.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{describe_log_dirs, fetch, list_offsets, metadata, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::environment::workspace;
use tests::share_member::{ShareMember, start_from_earliest};
use tests::topics::{create_topic, create_topic_on};

use crate::commands::run_cli;

const TOPIC: &str = "spread";
const PARTITIONS: i32 = 8;
const NONE: i16 = ErrorCode::None.code();
const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError.code();

/// Returns a node with the log directories `a`, which also holds the metadata, and `b`.
fn node() -> Node {
    Node::new().with("log.dirs", "a,b")
}

/// Appends one record with acks=all.
fn append(client: &mut Client, topic: &str, partition: i32) -> (i16, i64) {
    let mut builder = BatchBuilder::new();
    builder.append(1_000, None, Some(b"value"), &[]).expect("a small batch");
    let records = Some(Records::Memory(builder.build().expect("a small batch")));
    let data = produce::PartitionProduceData { index: partition, records };
    let topic = produce::TopicProduceData {
        name: topic.into(),
        partition_data: vec![data],
        ..Default::default()
    };
    let request = produce::Request {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let response = client.call(9, &request);
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

/// Fetches from offset 0. Returns the error code and whether there were records.
fn read(client: &mut Client, partition: i32) -> (i16, bool) {
    let partition =
        fetch::FetchPartition { partition, partition_max_bytes: 1024 * 1024, ..Default::default() };
    let topic = fetch::FetchTopic {
        topic: TOPIC.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let response = client.call(4, &fetch::Request { topics: vec![topic], ..Default::default() });
    let partition = &response.responses[0].partitions[0];
    let has_records = partition.records.as_ref().is_some_and(|records| !records.is_empty());
    (partition.error_code, has_records)
}

/// Returns the error code and the end offset from ListOffsets.
fn end(client: &mut Client, partition: i32) -> (i16, i64) {
    let partition = list_offsets::ListOffsetsPartition {
        partition_index: partition,
        timestamp: -1,
        ..Default::default()
    };
    let topic = list_offsets::ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition] };
    let request =
        list_offsets::Request { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = client.call(5, &request);
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.offset)
}

/// The partitions of the topic that have a folder in this directory.
fn folders(dir: &Path) -> BTreeSet<i32> {
    let number = |entry: fs::DirEntry| {
        entry.file_name().to_str()?.strip_prefix("spread-")?.parse::<i32>().ok()
    };
    fs::read_dir(dir).expect("a directory").filter_map(|entry| number(entry.ok()?)).collect()
}

/// Returns a stopped node with one record per partition, and the partitions that are in `b`.
fn filled() -> (Node, BTreeSet<i32>) {
    let node = node();
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, TOPIC, PARTITIONS, &[]);
    for partition in 0..PARTITIONS {
        assert_eq!(append(&mut client, TOPIC, partition), (NONE, 0), "{partition}");
    }
    broker.stop();
    let [in_a, in_b] = ["a", "b"].map(|dir| folders(&node.scratch().join(dir)));
    assert_eq!((in_a.len(), in_b.len()), (4, 4), "{in_a:?} {in_b:?}");
    assert!(in_a.is_disjoint(&in_b));
    (node, in_b)
}

/// Asserts that the `lost` partitions return errors, and that the others have `records` records and accept one more.
fn assert_serves_all_except(node: &Node, lost: &BTreeSet<i32>, records: i64) {
    let mut client = Client::connect(&node.bootstrap());
    for partition in 0..PARTITIONS {
        if lost.contains(&partition) {
            assert_eq!(append(&mut client, TOPIC, partition).0, STORAGE_ERROR, "{partition}");
            assert_eq!(read(&mut client, partition), (STORAGE_ERROR, false), "{partition}");
            assert_eq!(end(&mut client, partition).0, STORAGE_ERROR, "{partition}");
            let offline = (ErrorCode::LeaderNotAvailable.code(), -1, vec![1]);
            assert_eq!(leader(&mut client, partition), offline, "{partition}");
        } else {
            assert_eq!(leader(&mut client, partition), (NONE, 1, vec![]), "{partition}");
            assert_eq!(end(&mut client, partition), (NONE, records), "{partition}");
            assert_eq!(read(&mut client, partition), (NONE, true), "{partition}");
            assert_eq!(append(&mut client, TOPIC, partition), (NONE, records), "{partition}");
        }
    }
}

/// Returns the error code, leader and offline replicas from Metadata.
fn leader(client: &mut Client, partition: i32) -> (i16, i32, Vec<i32>) {
    let topic = metadata::MetadataRequestTopic { name: Some(TOPIC.into()), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic]), ..Default::default() };
    let mut response = client.call(9, &request);
    let partitions = &mut response.topics[0].partitions;
    let found = partitions.iter_mut().find(|found| found.partition_index == partition);
    let found = found.expect("the partition exists");
    (found.error_code, found.leader_id, std::mem::take(&mut found.offline_replicas))
}

/// Starts the node twice with directory `b` replaced by `spoil`, then once with the original.
fn check_failed_directory(spoil: impl Fn(&Path)) {
    let (node, in_b) = filled();
    let b = node.scratch().join("b");
    let saved = node.scratch().join("away");
    fs::rename(&b, &saved).expect("the node has stopped");
    spoil(&b);
    for start in 1..=2 {
        let mut broker = node.start();
        let _ = broker.process().wait_for_line("Partitions are offline");
        assert_serves_all_except(&node, &in_b, start);
        let mut client = Client::connect(&node.bootstrap());
        let topic = format!("new-{start}");
        create_topic(&mut client, &topic, 3, &[]);
        for partition in 0..3 {
            assert_eq!(append(&mut client, &topic, partition), (NONE, 0), "{topic}-{partition}");
        }
        if start == 1 {
            broker.kill()
        } else {
            broker.stop()
        }
        assert!(!b.is_dir() || folders(&b).is_empty(), "no log of the topic may be recreated");
    }
    fs::rename(&b, node.scratch().join("spoiled")).expect("the node has stopped");
    fs::rename(&saved, &b).expect("the node has stopped");

    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    for partition in 0..PARTITIONS {
        let records = if in_b.contains(&partition) { 1 } else { 3 };
        assert_eq!(end(&mut client, partition), (NONE, records), "{partition}");
        assert_eq!(read(&mut client, partition), (NONE, true), "{partition}");
        assert_eq!(append(&mut client, TOPIC, partition), (NONE, records), "{partition}");
    }
    broker.stop();
}

#[test]
fn emptied_directory_is_not_repopulated() {
    check_failed_directory(|dir| fs::create_dir(dir).expect("the path is free"));
}

#[test]
fn a_directory_that_became_a_file_is_offline() {
    check_failed_directory(|dir| fs::write(dir, "").expect("the path is free"));
}

/// Even root cannot read a link to itself.
#[test]
fn a_directory_that_cannot_be_read_is_offline() {
    check_failed_directory(|dir| symlink(dir, dir).expect("the path is free"));
}

#[test]
fn directory_removed_from_the_config_is_offline() {
    let (node, in_b) = filled();
    let node = node.with("log.dirs", "a");
    let broker = node.start();
    assert_serves_all_except(&node, &in_b, 1);
    broker.stop();
    assert_eq!(folders(&node.scratch().join("b")), in_b);
    let node = node.with("log.dirs", "a,b");
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    for partition in in_b {
        assert_eq!(end(&mut client, partition), (NONE, 1), "{partition}");
        assert_eq!(append(&mut client, TOPIC, partition), (NONE, 1), "{partition}");
    }
    broker.stop();
}

/// The broker cannot know whether its previous process has written the partition to the failed directory.
#[test]
fn a_replica_without_an_assigned_directory_returns_with_the_failed_one() {
    let mut cluster =
        Cluster::start(&[("log.dirs", "a,b"), ("broker.session.timeout.ms", "60000")]);
    cluster.wait_until_healthy();
    let controller = cluster.active_controller(-1);
    let id = controller % 3 + 1;
    let mut client = Client::connect(&cluster.bootstrap_of(controller));
    cluster.freeze(id);
    create_topic_on(&mut client, TOPIC, &[id]);
    cluster.kill(id);
    let [b, saved] = ["b", "away"].map(|name| cluster.directory_of(id).join(name));
    fs::rename(&b, &saved).unwrap();
    fs::write(&b, "").unwrap();
    cluster.start_all();
    wait_until("the partition is offline", || (leader(&mut client, 0).1 == -1).then_some(()));
    cluster.stop(id);

    fs::remove_file(&b).unwrap();
    fs::rename(&saved, &b).unwrap();
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(id));
    wait_until("the partition is online", || {
        (append(&mut client, TOPIC, 0).0 == NONE).then_some(())
    });
}

type Described = Vec<(PathBuf, i16, BTreeSet<i32>)>;

/// Returns each directory with its error code and partitions, from DescribeLogDirs.
fn described(node: &Node) -> Described {
    let mut client = Client::connect(&node.bootstrap());
    let response = client.call(4, &describe_log_dirs::Request { topics: None });
    assert_eq!(response.error_code, NONE);
    let result = |result: &describe_log_dirs::DescribeLogDirsResult| {
        let partitions = result.topics.iter().flat_map(|topic| &topic.partitions);
        assert!(partitions.clone().all(|partition| partition.partition_size > 0));
        assert_eq!(result.total_bytes > 0, result.error_code == NONE);
        assert!(result.usable_bytes <= result.total_bytes);
        let numbers = partitions.map(|partition| partition.partition_index).collect();
        (PathBuf::from(&*result.log_dir), result.error_code, numbers)
    };
    response.results.iter().map(result).collect()
}

#[test]
fn directories_are_described() {
    let (node, in_b) = filled();
    let in_a: BTreeSet<i32> = (0..PARTITIONS).filter(|number| !in_b.contains(number)).collect();
    let broker = node.start();
    let dirs = described(&node);
    let paths: Vec<PathBuf> = dirs.iter().map(|(dir, ..)| dir.clone()).collect();
    assert_eq!(paths, ["a", "b"].map(|dir| node.scratch().join(dir)));
    let rest: Vec<_> = dirs.into_iter().map(|(_, error, partitions)| (error, partitions)).collect();
    assert_eq!(rest, [(NONE, in_a.clone()), (NONE, in_b)]);
    broker.stop();

    let b = node.scratch().join("b");
    fs::remove_dir_all(&b).expect("the node has stopped");
    fs::write(&b, "").expect("the path is free");
    let broker = node.start();
    let rest: Vec<_> =
        described(&node).into_iter().map(|(_, error, partitions)| (error, partitions)).collect();
    assert_eq!(rest, [(NONE, in_a), (STORAGE_ERROR, BTreeSet::new())]);
    broker.stop();
}

/// Collects the file names below `dir` in the notation of `docs/reference/file-formats.md`, with offsets as `N`. Skips
/// sled's own folder.
fn add_names(dir: &Path, names: &mut BTreeSet<String>) {
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        let name = entry.file_name().into_string().expect("a name in ASCII");
        if entry.path().is_dir() {
            if name != "raft" {
                add_names(&entry.path(), names);
            }
            continue;
        }
        let is_snapshot = name.ends_with(".checkpoint");
        names.insert(match name.split_at_checked(20) {
            Some((digits, _)) if is_snapshot && digits.parse::<u64>().is_ok() => {
                "<index>-<term>.checkpoint".to_owned()
            }
            Some((digits, suffix)) if digits.parse::<u64>().is_ok() => format!("N{suffix}"),
            _ => name,
        });
    }
}

#[test]
fn every_file_is_documented() {
    let (node, _) = filled();
    let mut names = BTreeSet::new();
    add_names(node.scratch(), &mut names);
    let broker = node.start();
    // The first record after startup fsyncs the partition's own files, and the next one fsyncs the journal.
    let mut client = Client::connect(&broker.bootstrap());
    for offset in 1..=2 {
        assert_eq!(append(&mut client, TOPIC, 0), (NONE, offset));
    }
    add_names(node.scratch(), &mut names);
    broker.stop();
    assert!(names.remove("server.properties"), "the test writes this file");
    for expected in ["barnabas-journal", "N.log", "durable", ".kafka_cleanshutdown"] {
        assert!(names.contains(expected), "{expected} is not among {names:?}");
    }
    let doc = fs::read_to_string(workspace().join("docs/reference/file-formats.md"))
        .expect("docs/reference/file-formats.md exists");
    names.retain(|name| !doc.contains(&format!("`{name}`")));
    assert_eq!(
        names,
        BTreeSet::new(),
        "docs/reference/file-formats.md does not mention these files"
    );
}

#[test]
fn a_single_node_without_its_metadata_refuses_to_start() {
    let (node, in_b) = filled();
    fs::remove_dir_all(node.scratch().join("a")).expect("the node has stopped");
    let mut broker = node.launch();
    assert!(!broker.process().wait_for_end().success());
    let output = broker.process().output();
    assert!(output.contains("restore that folder from a backup"), "{output}");
    assert!(!output.contains("storage import"), "{output}");
    assert_eq!(folders(&node.scratch().join("b")), in_b);
}

/// Clients retry `KAFKA_STORAGE_ERROR` forever, without telling the application.
#[test]
fn consumers_of_a_corrupt_segment_get_corrupt_message() {
    let node = Node::new()
        .with("offsets.topic.num.partitions", "1")
        .with("share.coordinator.state.topic.num.partitions", "1");
    let broker = node.start();
    let [mut client, share_client] = [(); 2].map(|()| Client::connect(&node.bootstrap()));
    create_topic(&mut client, TOPIC, 1, &[]);
    // The broker does not read the header of the last batch.
    for offset in 0..2 {
        assert_eq!(append(&mut client, TOPIC, 0), (NONE, offset));
    }
    let segment = node.data().join(format!("{TOPIC}-0/{:020}.log", 0));
    let segment = fs::File::options().write(true).open(segment).unwrap();
    // The length of a batch follows its 8-byte base offset.
    segment.write_all_at(&[0; 4], 8).unwrap();

    let corrupt = ErrorCode::CorruptMessage.code();
    wait_until("an inspection has confirmed the damage", || {
        let (error, has_records) = read(&mut client, 0);
        assert!(!has_records && [corrupt, ErrorCode::KafkaStorageError.code()].contains(&error));
        (error == corrupt).then_some(())
    });
    start_from_earliest(&mut client, TOPIC);
    let mut member = ShareMember::join(&mut client, share_client, TOPIC, 0);
    member.start_waiting();
    assert_eq!(member.finish_waiting().unwrap().responses[0].partitions[0].error_code, corrupt);
    let output = run_cli(&node.bootstrap(), &format!("consume {TOPIC}")).failed();
    assert!(output.to_lowercase().contains("corrupt"), "{output}");
    broker.kill();
}
