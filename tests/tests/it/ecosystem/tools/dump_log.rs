//! `kafka-dump-log` can read the files that Barnabas writes: segments, indexes, producer snapshots and internal topics,
//! including compressed, transactional and compacted logs.

use std::path::{Path, PathBuf};

use protocol_codec::Uuid;
use protocol_codec::records::Compression;
use storage::{LogConfig, Placement};
use tests::barnabas::Node;
use tests::cleaning::{FixedClock, lead_alone, open_logs};
use tests::client::Client;
use tests::tool::{run, run_with_input};
use tests::transactions::Producer;

use crate::compaction::{self, START_MS};
use crate::files::compare_with_kafkas_tool;

fn dump(file: &Path, arguments: &str) -> String {
    dump_all(&file.display().to_string(), arguments)
}

/// Returns stdout followed by stderr, where the tool reports problems.
fn dump_all(files: &str, arguments: &str) -> String {
    let result = run("kafka-dump-log", &format!("--files {files} {arguments}"));
    assert!(result.success, "{result:?}");
    result.stdout + &result.stderr
}

/// Returns the files in a partition folder whose names end with `suffix`.
fn files(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("the partition has a folder").flatten();
    let mut found: Vec<_> = entries
        .map(|entry| entry.path())
        .filter(|path| path.to_string_lossy().ends_with(suffix))
        .collect();
    found.sort();
    found
}

#[test]
#[ignore = "run ./test ecosystem"]
fn kafka_reads_our_files() {
    let node = Node::new().with("log.index.interval.bytes", "100");
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let lines: String = (0..500).map(|number| format!("record {number}\n")).collect();
    for codec in ["none", "zstd"] {
        let arguments = format!(
            "--bootstrap-server {bootstrap} --topic dump --compression-codec {codec} --batch-size 200"
        );
        let _ = run_with_input("kafka-console-producer", &arguments, &lines).ok();
    }
    let consumed = run(
        "kafka-console-consumer",
        &format!(
            "--bootstrap-server {bootstrap} --topic dump --group dumped --from-beginning --max-messages 1000 --timeout-ms 30000"
        ),
    );
    assert_eq!(consumed.ok().lines().count(), 1000);
    broker.stop();

    let folder = node.data().join("dump-0");
    let logs = files(&folder, ".log");
    let output = dump(&logs[0], "--deep-iteration --print-data-log");
    assert_eq!(output.matches("payload: record ").count(), 1000, "{output}");
    assert!(output.contains("isvalid: true") && !output.contains("isvalid: false"), "{output}");
    for index in files(&folder, "index") {
        let output = dump(&index, "--index-sanity-check");
        assert!(output.contains("passed sanity check"), "{}: {output}", index.display());
        let output = dump(&index, "--verify-index-only");
        assert!(!output.to_lowercase().contains("mismatch"), "{}: {output}", index.display());
    }
    for snapshot in files(&folder, ".snapshot") {
        let output = dump(&snapshot, "");
        assert!(output.contains("producerId"), "{output}");
    }
    let internal = std::fs::read_dir(node.data()).expect("a data directory").flatten();
    let offsets = internal
        .map(|entry| entry.path())
        .filter(|path| path.to_string_lossy().contains("__consumer_offsets-"))
        .flat_map(|folder| files(&folder, ".log"))
        .map(|log| dump(&log, "--offsets-decoder"))
        .collect::<String>();
    for part in [
        "\"group\":\"dumped\"",
        "\"topic\":\"dump\"",
        "\"offset\":1000",
        "\"protocolType\":\"consumer\"",
    ] {
        assert!(offsets.contains(part), "{part} is not in: {offsets}");
    }
}

/// A tagged field that Kafka does not know: tag 10000 as a varint, size 2 and epoch 0.
const OUR_TAG: [u8; 5] = [0x90, 0x4e, 2, 0, 0];

/// Barnabas stores a producer's previous epoch in its own tagged field in `__transaction_state`.
#[test]
#[ignore = "run ./test ecosystem"]
fn kafka_reads_our_transaction_state() {
    let node = Node::new();
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let producer = Producer::start(client, "bumped");
    let _ = producer.init(client, 5).expect("the epoch is bumped");
    broker.stop();
    let logs = std::fs::read_dir(node.data()).expect("a data directory").flatten();
    let logs = logs
        .filter(|folder| folder.file_name().to_string_lossy().contains("__transaction_state-"))
        .flat_map(|folder| files(&folder.path(), ".log"));
    let has_our_tag = |log: &PathBuf| {
        let bytes = std::fs::read(log).expect("a file");
        bytes.windows(OUR_TAG.len()).any(|window| window == OUR_TAG)
    };
    let logs: Vec<_> = logs.filter(has_our_tag).collect();
    assert_eq!(logs.len(), 1, "expected exactly one partition with the ID: {logs:?}");
    let output = dump(&logs[0], "--transaction-log-decoder");
    for part in ["\"transactionalId\":\"bumped\"", "\"producerEpoch\":1"] {
        assert!(output.contains(part), "{part} is not in: {output}");
    }
}

/// Counts the offset gaps that the tool reports, except the one from -1 to a file's first offset.
fn gaps(output: &str) -> usize {
    let before = output.lines().filter_map(|line| line.trim().split_once(" is followed by "));
    before.filter(|(offset, _)| *offset != "-1").count()
}

/// Removes timestamp mismatches caused by empty batches. Both cleaners keep such a batch's timestamp in the time index,
/// and Kafka's tool then cannot find the record.
fn without_empty_batches(output: &str) -> String {
    let times = output.lines().filter(|line| line.contains("Index timestamp: "));
    let all_empty = times.clone().all(|line| line.ends_with("log timestamp: -1"));
    if all_empty { output.replace("Found timestamp mismatch in ", "") } else { output.to_owned() }
}

/// Asserts that Kafka's tool finds no problem in a partition's files, and reports gaps only if the log is compacted.
fn assert_dump_is_clean(folder: &Path, is_compacted: bool) {
    let joined = |files: Vec<PathBuf>| {
        assert!(!files.is_empty());
        files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(",")
    };
    let all = |suffix: &str, arguments: &str| dump_all(&joined(files(folder, suffix)), arguments);
    let logs = all(".log", "--deep-iteration --print-data-log");
    assert!(logs.contains("isvalid: true") && !logs.contains("isvalid: false"), "{logs}");
    assert_eq!(gaps(&logs) > 0, is_compacted, "{logs}");
    let indexes = files(folder, "index").len();
    let output = all("index", "--index-sanity-check");
    assert_eq!(
        output.matches("passed sanity check").count() + files(folder, ".txnindex").len(),
        indexes
    );
    let mut verified = all("index", "--verify-index-only");
    if is_compacted {
        verified = without_empty_batches(&verified);
    }
    for output in [logs, verified, all(".snapshot", "")] {
        for problem in ["ismatch", "out of order", "Exception", "nknown", "orrupt"] {
            assert!(!output.contains(problem), "{problem}: {output}");
        }
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn dumps_compressed_compacted_and_aborted_records() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let config = LogConfig { segment_bytes: 40_000, ..compaction::config() };
    let folder = dir.join(compaction::partition().dir_name());
    for is_compacted in [false, true] {
        let logs = open_logs(dir, config.clone(), START_MS);
        let partition = compaction::partition();
        let log =
            logs.get_or_create(&partition, Uuid::ONE, config.clone(), Placement::Any).unwrap();
        lead_alone(&log, 3);
        if is_compacted {
            let done = logs.clean_now(&partition, &FixedClock(START_MS + 100_000)).unwrap();
            assert!(done.records_kept < done.records_read);
            log.tick(START_MS + 200_000);
        } else {
            compaction::produce(&log, 11, &Compression::ALL);
        }
        assert!(logs.close(1));
        drop((log, logs));
        assert_dump_is_clean(&folder, is_compacted);
        let lines = compare_with_kafkas_tool(&folder);
        assert!(lines.iter().all(|lines| *lines > 0), "{lines:?}");
    }
}
