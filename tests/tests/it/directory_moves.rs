//! Moves of replicas between the log directories of a broker (AlterReplicaLogDirs).

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use protocol_codec::ErrorCode;
use protocol_codec::messages::alter_replica_log_dirs::{
    self, AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol_codec::messages::describe_log_dirs::{self, DescribableLogDirTopic};
use protocol_codec::messages::fetch;
use tests::barnabas::Node;
use tests::client::{Client, call_once};
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::set_for_all_brokers;
use tests::disk::LoopDisk;
use tests::environment::rounds;
use tests::metrics::{scrape, value};
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::reassignment::produce_bytes;
use tests::runbook::read_all;
use tests::topics::{create_topic, create_topic_on};

use crate::commands::run_cli;

const RATE_KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const DIRS: [&str; 3] = ["a", "b", "c"];

fn node() -> Node {
    Node::new().with("log.dirs", "a,b,c").with("log.segment.delete.delay.ms", "0")
}

/// Requests a move of partition 0. Returns the error code, or `None` if the broker is down.
fn request_move(broker: &str, topic: &str, dir: &str) -> Option<i16> {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![0] }];
    let dirs = vec![AlterReplicaLogDir { path: dir.into(), topics }];
    let response = call_once(broker, 2, &alter_replica_log_dirs::Request { dirs })?;
    Some(response.results[0].partitions[0].error_code)
}

/// Returns the name of the directory and the lag of the current or the future replica of partition 0.
fn locate(broker: &str, topic: &str, is_future: bool) -> Option<(String, i64)> {
    let topics = Some(vec![DescribableLogDirTopic { topic: topic.into(), partitions: vec![0] }]);
    let dirs = call_once(broker, 4, &describe_log_dirs::Request { topics })?.results;
    dirs.iter().find_map(|dir| {
        let mut replicas = dir.topics.iter().flat_map(|topic| &topic.partitions);
        let replica = replicas.find(|replica| replica.is_future_key == is_future)?;
        Some((dir.log_dir.rsplit('/').next()?.to_owned(), replica.offset_lag))
    })
}

fn next_dir(dir: &str) -> &'static str {
    DIRS[(DIRS.iter().position(|other| *other == dir).unwrap() + 1) % DIRS.len()]
}

/// Waits until the only directory of partition 0 is the plain one in `expected`, or until there is none.
fn wait_for_only_copy(node: &Path, topic: &str, expected: Option<&str>) {
    let name = format!("{topic}-0");
    wait_until(&format!("{name} is only in {expected:?}"), || {
        let entries = DIRS.iter().flat_map(|dir| fs::read_dir(node.join(dir)).unwrap());
        let copies = entries.map(Result::unwrap);
        let copies = copies.filter(|entry| entry.file_name().to_string_lossy().starts_with(&name));
        let expected = expected.map(|dir| node.join(dir).join(&name));
        copies.map(|entry| entry.path()).eq(expected).then_some(())
    });
}

fn fetch_error(broker: &str, topic: &str) -> Option<i16> {
    let partition = fetch::FetchPartition { partition_max_bytes: 64 << 10, ..Default::default() };
    let topic = fetch::FetchTopic {
        topic: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = fetch::Request { topics: vec![topic], ..Default::default() };
    Some(call_once(broker, 4, &request)?.responses[0].partitions[0].error_code)
}

/// Sets its flag when it is dropped, so that a failed assertion ends the background threads too.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `work` while partition 0 of each topic keeps moving to the next directory on each broker. `work` gets the
/// number of completed moves.
fn while_moving(brokers: &[String], topics: &[&str], work: impl FnOnce(&AtomicUsize)) {
    let is_done = AtomicBool::new(false);
    let moves = AtomicUsize::new(0);
    let keep_moving = |broker: &str, topic: &str| {
        let mut last = None;
        wait_until("the test ends", || {
            if let Some((dir, _)) = locate(broker, topic, false) {
                request_move(broker, topic, next_dir(&dir));
                let has_moved = last.replace(dir.clone()).is_some_and(|last| last != dir);
                moves.fetch_add(usize::from(has_moved), Ordering::Relaxed);
            }
            is_done.load(Ordering::Relaxed).then_some(())
        });
    };
    thread::scope(|scope| {
        let _done = SetOnDrop(&is_done);
        for broker in brokers {
            for topic in topics {
                scope.spawn(|| keep_moving(broker, topic));
            }
        }
        work(&moves);
    });
}

#[test]
fn cli_lists_moves_cancels_and_empties_directories() {
    let http = format!("127.0.0.1:{}", free_port());
    let mut node = node().with("barnabas.http.listeners", &format!("http://{http}"));
    let broker = node.start();
    let address = node.bootstrap();
    let cli = |args: &str| run_cli(&address, &format!("cluster log-dirs {args}"));
    let client = &mut Client::connect(&address);
    set_for_all_brokers(client, RATE_KEY, "1");
    // A request for a replica that does not exist yet decides where it is created.
    for topic in ["orders", "deleted"] {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(request_move(&address, topic, "b"), Some(unknown));
        create_topic(client, topic, 1, &[]);
        produce_bytes(&address, topic, 200_000);
        assert_eq!(locate(&address, topic, false), Some(("b".to_owned(), 0)));
    }
    assert!(cli("move orders --to c").failed().contains("--yes"));
    let paths = DIRS.map(|dir| node.scratch().join(dir).display().to_string());
    assert!(cli("move orders --to d --yes").failed().contains(&paths.join(", ")));
    assert!(cli("move orders --to c --dry-run").ok().contains("c gets 1 replica"));
    assert_eq!(locate(&address, "orders", true), None);

    let _ = cli("move orders deleted --to a --no-wait --yes").ok();
    let _ = cli("move orders --to c --no-wait --yes").ok();
    let _ = run_cli(&address, "topic delete deleted --yes").ok();
    wait_for_only_copy(node.scratch(), "deleted", None);
    broker.kill();
    let broker = node.start();
    let (future, lag) = locate(&address, "orders", true).expect("the move is resumed");
    assert!(future == "c" && lag > 0, "{future} {lag}");
    let listed: serde_json::Value = serde_json::from_str(&cli("list --json").ok()).unwrap();
    assert_eq!(listed["directories"][1]["replicas"], 1, "{listed}");
    assert_eq!(listed["moves"][0]["to"], paths[2], "{listed}");
    assert_eq!(value(&scrape(&http), "barnabas_log_directory_moves"), Some(1.0));
    assert!(cli("cancel orders --yes").ok().contains("orders"));
    wait_for_only_copy(node.scratch(), "orders", Some("b"));

    // A move completes once less than 256 KiB remain, so the old records must be far more than that.
    for _ in 0..10 {
        produce_bytes(&address, "orders", 200_000);
    }
    // The records that arrive during a move are copied in addition to the rate of 1 byte per second.
    let _ = cli("move orders --to c --no-wait --yes").ok();
    wait_until("the copy keeps up with the producer", || {
        produce_bytes(&address, "orders", 200_000);
        let copied = value(&scrape(&http), "barnabas_log_directory_move_copied_bytes_total");
        copied.filter(|bytes| *bytes > 300_000.0)
    });
    assert!(locate(&address, "orders", true).is_some(), "the old records are still throttled");
    set_for_all_brokers(&mut Client::connect(&address), RATE_KEY, "100000000");
    let _ = cli("wait").ok();
    assert!(cli("empty c --yes").ok().contains("c will be cordoned"));
    assert!(cli("list").ok().contains("cordoned"));
    let cordoned = ErrorCode::InvalidReplicaAssignment.code();
    assert_eq!(request_move(&address, "orders", "c"), Some(cordoned));
    assert_eq!(request_move(&address, "orders", "b"), Some(0));
    wait_for_only_copy(node.scratch(), "orders", Some("b"));

    // The controller knows the new directory, so the partition is offline without it instead of empty.
    broker.stop();
    node.set("log.dirs", "a,c");
    let broker = node.start();
    assert_eq!(fetch_error(&address, "orders"), Some(ErrorCode::KafkaStorageError.code()));
    broker.stop();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn an_interrupted_move_to_a_full_disk_completes_once_there_is_space() {
    let disk = LoopDisk::new(64);
    let destination = disk.path().join("b");
    let node = Node::new().with("log.dirs", &format!("a,{}", destination.display()));
    let address = node.bootstrap();
    // The files that the node removes from the directory leave no room for such a long name.
    let topic = "t".repeat(200);
    let broker = node.start();
    request_move(&address, &topic, "a");
    create_topic(&mut Client::connect(&address), &topic, 1, &[]);
    produce_bytes(&address, &topic, 200_000);
    let records = read_all(&address, &topic).len();
    broker.stop();

    // A crash between the two renames of a move leaves these directories.
    let source = node.scratch().join("a");
    let name = |suffix: &str| format!("{topic}-0.{:032x}-{suffix}", 1);
    let moved = source.join(name("moved"));
    fs::rename(source.join(format!("{topic}-0")), &moved).unwrap();
    let future = destination.join(name("future"));
    assert!(Command::new("cp").arg("-r").arg(&moved).arg(&future).status().unwrap().success());
    for file in [".kafka_cleanshutdown", "barnabas-reserve"] {
        fs::remove_file(destination.join(file)).unwrap();
    }
    let empty = disk.path().join("empty");
    fs::write(&empty, "").unwrap();
    let ballast = disk.fill();
    let mut links = 0;
    while fs::hard_link(&empty, destination.join(format!(".{links:0100}"))).is_ok() {
        links += 1;
    }

    let mut broker = node.start();
    let _ = broker.process().wait_for_line("is completed once the disk has space");
    fs::remove_file(ballast).unwrap();
    wait_until("the log is served", || (fetch_error(&address, &topic)? == 0).then_some(()));
    assert_eq!(locate(&address, &topic, false), Some(("b".to_owned(), 0)));
    assert_eq!(read_all(&address, &topic).len(), records);
    broker.stop();
}

#[test]
fn no_record_is_lost_under_load_with_compaction_and_kill_9() {
    let node = node().with("log.cleaner.backoff.ms", "10");
    let mut broker = node.start();
    let address = node.bootstrap();
    let client = &mut Client::connect(&address);
    let small = ("internal.segment.bytes", "1100000");
    create_topic(client, "plain", 1, &[small]);
    let compacted =
        [small, ("cleanup.policy", "compact"), ("segment.ms", "200"), ("flush.ms", "50")];
    create_topic(client, "compacted", 1, &compacted);
    let mut plain = NumberedProducer::new(&address, "plain", 1);
    let mut keyed = NumberedProducer::new(&address, "compacted", 1).with_keys(50);
    while_moving(std::slice::from_ref(&address), &["plain", "compacted"], |moves| {
        let mut produce_during = |count: usize| {
            let goal = moves.load(Ordering::Relaxed) + count;
            wait_until("the moves complete under load", || {
                plain.produce_until_acked(20);
                keyed.produce_until_acked(20);
                assert_eq!(fetch_error(&address, "plain"), Some(0));
                (moves.load(Ordering::Relaxed) >= goal).then_some(())
            });
        };
        for _ in 0..rounds(2, 30) {
            produce_during(6);
            let output = broker.process().output();
            assert!(!output.contains("ERROR"), "{output}");
            broker.process().kill();
            broker = node.start();
        }
        produce_during(2);
    });
    plain.finish();
    keyed.finish();
    plain.check(&address);
    keyed.check_newest_of_keys(&address);
    let _ = run_cli(&address, "cluster log-dirs wait").ok();
    for topic in ["plain", "compacted"] {
        let (dir, _) = locate(&address, topic, false).unwrap();
        wait_for_only_copy(node.scratch(), topic, Some(&dir));
    }
    broker.stop();
}

#[test]
fn replicas_move_during_replication_and_a_leader_change() {
    let mut cluster = Cluster::new(&[]);
    for id in NODES {
        cluster.configure(id, "log.dirs", "a,b,c");
    }
    cluster.start_all();
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), "replicated", &NODES);
    let mut producer = NumberedProducer::new(&cluster.bootstrap(), "replicated", 1);
    while_moving(&NODES.map(|id| cluster.bootstrap_of(id)), &["replicated"], |moves| {
        let mut produce_during_moves = || {
            let goal = moves.load(Ordering::Relaxed) + 6;
            wait_until("the moves complete under load", || {
                producer.produce_until_acked(20);
                (moves.load(Ordering::Relaxed) >= goal).then_some(())
            });
        };
        produce_during_moves();
        let leader = cluster.leader("replicated", 0, -1);
        cluster.kill(leader);
        produce_during_moves();
        cluster.launch(leader);
        cluster.wait_until_serving(leader);
        produce_during_moves();
    });
    producer.finish();
    cluster.wait_until_healthy();
    producer.check(&cluster.bootstrap());
}

mod ecosystem {
    use tests::tool::run;

    use super::*;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn kafka_reassign_partitions_executes_verifies_and_cancels_moves() {
        let mut cluster = Cluster::new(&[]);
        let root = tempfile::tempdir().unwrap();
        let dir = |id: i32, name: &str| format!("{}/{id}{name}", root.path().display());
        for id in NODES {
            cluster.configure(id, "log.dirs", &format!("{},{}", dir(id, "a"), dir(id, "b")));
        }
        cluster.start_all();
        let [first, second] = [1, 2].map(|id| cluster.bootstrap_of(id));
        create_topic_on(&mut Client::connect(&first), "orders", &[1]);
        produce_bytes(&first, "orders", 200_000);
        assert_eq!(locate(&first, "orders", false).unwrap().0, "1a");
        let file = root.path().join("plan.json");
        let tool = |replicas: &str, dirs: &[String], step: &str| {
            let partition = format!(r#""topic":"orders","partition":0,"replicas":[{replicas}]"#);
            let plan =
                format!(r#"{{"version":1,"partitions":[{{{partition},"log_dirs":{dirs:?}}}]}}"#);
            fs::write(&file, plan).unwrap();
            let plan = format!("--reassignment-json-file {}", file.display());
            run("kafka-reassign-partitions", &format!("--bootstrap-server {first} {plan} {step}"))
                .ok()
        };
        let expect = |output: String, text: &str| assert!(output.contains(text), "{output}");

        let to_b = [dir(1, "b")];
        let throttled = "--execute --replica-alter-log-dirs-throttle 1";
        expect(tool("1", &to_b, throttled), "Successfully started moving log directory");
        expect(tool("1", &to_b, "--verify"), "replica orders-0-1 is still in progress");
        // The tool cancels by requesting the current directory.
        let _ = tool("1", &to_b, "--cancel --preserve-throttles");
        assert_eq!(locate(&first, "orders", true), None);
        assert_eq!(locate(&first, "orders", false).unwrap().0, "1a");

        // Broker 2 has no replica yet, so the tool repeats its request until the reassignment has created one.
        let both = [dir(1, "b"), dir(2, "b")];
        let _ = tool("1,2", &both, "--execute --replica-alter-log-dirs-throttle 100000000");
        for (broker, dir) in [&first, &second].into_iter().zip(["1b", "2b"]) {
            let is_there = || locate(broker, "orders", false).filter(|(found, _)| found == dir);
            wait_until("the replica is in its directory", is_there);
        }
        let verified = tool("1,2", &both, "--verify");
        expect(verified.clone(), "replica orders-0-1 completed successfully");
        expect(verified, "replica orders-0-2 completed successfully");
    }
}
