//! `barnabas storage` on files written by real runs of Barnabas and Kafka.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use rustix::process::{Pid, Signal, WaitOptions, waitpid};
use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::kafka::Kafka;
use tests::tool::{ToolOutput, output_of, run, run_with_input};

fn barnabas(arguments: &[&str]) -> ToolOutput {
    output_of(Command::new(barnabas_binary()).args(arguments), "")
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn verify(dir: &Path) -> ToolOutput {
    barnabas(&["storage", "verify", text(dir)])
}

/// Lists all files below a directory, except Barnabas's metadata log.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("__cluster_metadata-1") {
            found.extend(files(&path));
        } else if path.is_file() {
            found.push(path);
        }
    }
    found.sort();
    found
}

fn with_suffix<'a>(files: &'a [PathBuf], ending: &str) -> Vec<&'a PathBuf> {
    files.iter().filter(|path| text(path).ends_with(ending)).collect()
}

/// Produces plain and compressed records, and consumes them in a group.
fn use_broker(bootstrap: &str, topic: &str) {
    let lines: String = (0..400).map(|number| format!("key {number}:record {number}\n")).collect();
    for codec in ["none", "gzip", "zstd"] {
        let arguments = format!(
            "--bootstrap-server {bootstrap} --topic {topic} --compression-codec {codec} \
             --batch-size 200 --reader-property parse.key=true --reader-property key.separator=:"
        );
        let _ = run_with_input("kafka-console-producer", &arguments, &lines).ok();
    }
    let arguments = format!(
        "--bootstrap-server {bootstrap} --topic {topic} --group looked-at --from-beginning \
         --max-messages 1200 --timeout-ms 30000"
    );
    assert_eq!(run("kafka-console-consumer", &arguments).ok().lines().count(), 1200);
}

/// Parses the `name: value` pairs of each line that starts with `first`.
fn fields(output: &str, first: &str) -> Vec<BTreeMap<String, String>> {
    let of_line = |line: &str| {
        let words: Vec<&str> = line.trim_start_matches("| ").split(' ').collect();
        words
            .windows(2)
            .filter_map(|pair| Some((pair[0].strip_suffix(':')?.to_owned(), pair[1].to_owned())))
            .collect()
    };
    output.lines().filter(|line| line.starts_with(first)).map(of_line).collect()
}

/// Asserts that the fields `names` are equal in both outputs, and returns the number of compared lines.
fn compare(ours: &str, kafkas: &str, first: &str, names: &[&str]) -> usize {
    let ours = fields(ours, first);
    let kafkas = fields(kafkas, first);
    assert_eq!(ours.len(), kafkas.len());
    for (ours, kafkas) in ours.iter().zip(&kafkas) {
        for name in names {
            assert!(kafkas.contains_key(*name), "{name}: {kafkas:?}");
            assert_eq!(ours.get(*name), kafkas.get(*name), "{name}: {ours:?} {kafkas:?}");
        }
    }
    ours.len()
}

const BATCH: [&str; 15] = [
    "baseOffset",
    "lastOffset",
    "count",
    "baseSequence",
    "lastSequence",
    "producerId",
    "producerEpoch",
    "partitionLeaderEpoch",
    "isTransactional",
    "isControl",
    "position",
    "CreateTime",
    "size",
    "crc",
    "isvalid",
];
const ABORTED: [&str; 5] =
    ["version", "producerId", "firstOffset", "lastOffset", "lastStableOffset"];
const PRODUCER: [&str; 7] = [
    "producerId",
    "producerEpoch",
    "coordinatorEpoch",
    "lastTimestamp",
    "lastSequence",
    "lastOffset",
    "offsetDelta",
];
const RECORD: [&str; 5] = ["offset", "CreateTime", "keySize", "valueSize", "sequence"];

/// Compares the output of `barnabas storage dump` and `kafka-dump-log` for a partition's files. Returns the number of
/// compared lines for each file type.
pub(crate) fn compare_with_kafkas_tool(folder: &Path) -> [usize; 5] {
    let files = files(folder);
    let ours = |suffix: &str, first: &str| -> (String, Vec<&PathBuf>) {
        let output = |file: &&PathBuf| barnabas(&["storage", "dump", "--records", text(file)]).ok();
        // Kafka's tool prints one bogus entry for an empty index.
        let shown = with_suffix(&files, suffix).into_iter().map(|file| (output(&file), file));
        let shown = shown.filter(|(output, _)| !fields(output, first).is_empty());
        let (output, files): (Vec<String>, Vec<&PathBuf>) = shown.unzip();
        (output.concat(), files)
    };
    let theirs = |files: &[&PathBuf]| {
        let names: Vec<&str> = files.iter().map(|file| text(file)).collect();
        let arguments = format!("--files {} --print-data-log", names.join(","));
        if names.is_empty() { String::new() } else { run("kafka-dump-log", &arguments).ok() }
    };
    let (batches, logs) = ours(".log", "baseOffset: ");
    let kafkas = theirs(&logs);
    for log in logs {
        let shown = barnabas(&["storage", "dump", "--records", text(log)]).ok();
        let json = barnabas(&["storage", "dump", "--records", "--json", text(log)]).ok();
        assert_eq!(json.lines().count(), shown.lines().count() - 2);
    }
    let small = |suffix: &str, first: &str, names: &[&str]| {
        let (ours, files) = ours(suffix, first);
        compare(&ours, &theirs(&files), first, names)
    };
    let records = compare(&batches, &kafkas, "| offset: ", &RECORD);
    assert!(records > 0);
    [
        compare(&batches, &kafkas, "baseOffset: ", &BATCH),
        small(".index", "offset: ", &["offset", "position"]),
        small(".timeindex", "timestamp: ", &["timestamp", "offset"]),
        small(".txnindex", "version: ", &ABORTED),
        small(".snapshot", "producerId: ", &PRODUCER),
    ]
}

fn node() -> Node {
    Node::new()
        .with("log.index.interval.bytes", "100")
        .with("log.roll.ms", "200")
        .with("offsets.topic.num.partitions", "2")
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn dumps_verifies_and_describes_our_files() {
    let node = node();
    let broker = node.start();
    use_broker(&broker.bootstrap(), "looked");
    let while_running = verify(&node.data()).ok();
    assert!(while_running.contains("is using the directory"), "{while_running}");
    assert!(while_running.ends_with("No corruption found.\n"), "{while_running}");
    let info = barnabas(&["storage", "info", text(&node.data())]).ok();
    assert!(info.contains("in use by process"), "{info}");
    broker.stop();

    let output = verify(&node.data()).ok();
    assert!(output.ends_with("No corruption found.\n"), "{output}");
    assert!(!output.contains(" 0 sealed files"), "{output}");
    let folder = node.data().join("looked-0");
    assert!(verify(&folder).ok().contains("1 partitions"));
    let [batches, offsets, times, _, producers] = compare_with_kafkas_tool(&folder);
    assert!(batches > 10 && offsets > 10 && times > 3 && producers > 0);

    let info = barnabas(&["storage", "info", text(&node.data())]).ok();
    for part in ["node id        1\n", "last shutdown  clean (broker epoch", "looked-0", "1200"] {
        assert!(info.contains(part), "{part} is not in: {info}");
    }
    let json = barnabas(&["storage", "info", "--json", text(&node.data())]).ok();
    assert!(json.contains(r#""topic":"looked","partition":0"#), "{json}");
    assert!(json.contains(r#""log_end_offset":1200"#), "{json}");

    let files = files(&node.data());
    let offsets: String = with_suffix(&files, ".log")
        .into_iter()
        .filter(|log| text(log).contains("__consumer_offsets-"))
        .map(|log| barnabas(&["storage", "dump", "--records", text(log)]).ok())
        .collect();
    for part in [r#""group":"looked-at""#, r#""topic":"looked""#, r#""offset":1200"#] {
        assert!(offsets.contains(part), "{part} is not in: {offsets}");
    }
}

/// Reporting "no corruption" would be misleading, because nothing was checked.
#[test]
fn a_path_without_logs_is_an_error() {
    let empty = tempfile::tempdir().expect("a temporary directory");
    let other = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(other.path().join("letter.txt"), "Dear Mr. Land Surveyor").expect("writable");
    std::fs::create_dir(other.path().join("folder")).expect("writable");
    let [empty, other] = [&empty, &other].map(|dir| dir.path().canonicalize().expect("it exists"));
    for path in [&empty, &other, &empty.join("missing")] {
        for command in [
            ["storage", "verify"],
            ["storage", "dump"],
            ["storage", "info"],
            ["storage", "repair"],
            ["storage", "import"],
        ] {
            let output = barnabas(&[command[0], command[1], text(path)]).failed();
            assert!(output.contains(text(path)), "{command:?}: {output}");
        }
    }
}

/// Returns the path, modification time and content of everything in a directory.
fn state_of(directory: &Path) -> Vec<(PathBuf, SystemTime, Vec<u8>)> {
    let mut all = Vec::new();
    let mut paths = vec![directory.to_owned()];
    while let Some(path) = paths.pop() {
        let modified = path.metadata().unwrap().modified().unwrap();
        let mut bytes = Vec::new();
        if path.is_dir() {
            paths.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            bytes = std::fs::read(&path).unwrap();
        }
        all.push((path, modified, bytes));
    }
    all.sort();
    all
}

/// Runs `storage info` in text and JSON format, and checks that it leaves no temporary files.
fn info(node: &Node) -> (ToolOutput, ToolOutput) {
    let scratch = node.scratch().join("tmp");
    let _ = std::fs::create_dir(&scratch);
    let run = |arguments: &[&str]| {
        let mut command = Command::new(barnabas_binary());
        command.args(["storage", "info"]).args(arguments).arg(node.data());
        output_of(command.env("TMPDIR", &scratch), "")
    };
    let output = (run(&[]), run(&["--json"]));
    assert_eq!(std::fs::read_dir(&scratch).unwrap().count(), 0, "the copy is removed");
    output
}

#[test]
fn storage_info_shows_features_without_modifying_files() {
    let node = node();
    let metadata = node.data().join("__cluster_metadata-1");
    let mut broker = node.start();
    // The stopped process still holds its locks but cannot write.
    broker.process().signal(Signal::STOP);
    let pid = Pid::from_raw(broker.process().pid().cast_signed());
    waitpid(pid, WaitOptions::UNTRACED).expect("all threads stop");
    let before = state_of(&metadata);
    let (text, json) = info(&node);
    assert!(text.ok().contains("features       not read while the directory is in use\n"));
    assert!(json.ok().contains(r#""metadata_version":null,"features":null"#));
    assert!(state_of(&metadata) == before, "files changed while the broker was running");
    broker.kill();

    let check_info = || {
        let before = state_of(&node.data());
        let (text, json) = info(&node);
        assert!(state_of(&node.data()) == before, "files changed");
        let text = text.ok();
        let json = json.ok();
        assert!(
            text.contains(
                "features       barnabas.version 2, group.version 1, metadata.version 33, share.version 2, \
                 streams.version 1, transaction.version 2\n"
            ),
            "{text}"
        );
        let wanted = r#""metadata_version":33,"features":{"barnabas.version":2,"group.version":1,"metadata.version":33,"#;
        assert!(json.contains(wanted), "{json}");
    };
    check_info();
    node.start().stop();
    check_info();

    // An unreadable file is reported under its original path.
    let checkpoint = metadata.join("00000000000000099999-0000000001.checkpoint");
    std::fs::write(&checkpoint, "half").unwrap();
    let before = state_of(&node.data());
    let (text, json) = info(&node);
    let text = text.failed();
    let json = json.failed();
    assert!(text.contains("features       cannot be read\n"), "{text}");
    let expected =
        format!("{} is corrupt: 00000000000000099999-0000000001.checkpoint: ", metadata.display());
    assert!(text.contains(&expected), "{text}");
    assert!(text.contains("the next startup repairs this"), "{text}");
    assert!(json.contains("is corrupt"), "{json}");
    assert!(state_of(&node.data()) == before, "files changed");
}

/// After `kill -9` the journal holds valid data, so every inspection command must take it into account.
#[test]
#[ignore = "needs Java; run ./test full"]
fn inspection_includes_the_journal_after_a_kill() {
    // The cleaner is disabled because the records are compared one by one.
    let node = node().with("log.cleaner.enable", "false");
    let broker = node.start();
    use_broker(&broker.bootstrap(), "looked");
    broker.kill();
    let journal = node.data().join("barnabas-journal");
    let output = barnabas(&["storage", "dump", text(&journal)]).ok();
    let frames = fields(&output, "sequence: ");
    assert!(frames.iter().any(|frame| frame["live"] == "true"), "{output}");
    let entries = fields(&output, "| entry: ");
    let of_topic = entries.iter().filter(|entry| entry["topic"] == "looked");
    let end = of_topic.map(|entry| entry["endOffset"].parse::<i64>().unwrap()).max();
    assert!(end.is_some_and(|end| end <= 1200), "{output}");
    let json = barnabas(&["storage", "dump", "--json", text(&journal)]).ok();
    assert_eq!(json.lines().count(), 1 + frames.len() + entries.len(), "{json}");

    // Simulate a power failure: the segment loses the last commit, which survives only in the journal.
    let (segment, position) = last_journal_write(&node.data());
    let whole = dump_records(&segment);
    assert!(!whole.contains("fromJournal"), "the segment must still be complete: {whole}");
    let end = position + 7;
    truncate(&segment, end);
    let output = verify(&node.data()).ok();
    assert!(output.contains("lack data that is in the journal"), "{output}");
    assert!(output.ends_with("No corruption found.\n"), "{output}");
    let output = barnabas(&["storage", "repair", "--dry-run", text(&node.data())]).ok();
    assert_eq!(output, "nothing to repair\n");
    assert_dump_uses_journal(&segment, &whole, position);
    assert_eq!(std::fs::metadata(&segment).unwrap().len(), end, "nothing was written");

    node.start().stop();
    let output = dump_records(&segment);
    assert!(output.starts_with(&whole) && !output.contains("fromJournal"), "{output}");
    assert!(verify(&node.data()).ok().ends_with("No corruption found.\n"));
    let output = barnabas(&["storage", "dump", text(&journal)]).ok();
    assert!(output.contains("its contents are obsolete"), "{output}");
}

/// Returns the segment and the position that the journal's last commit wrote to.
pub(crate) fn last_journal_write(log_dir: &Path) -> (PathBuf, u64) {
    let output = barnabas(&["storage", "dump", text(&log_dir.join("barnabas-journal"))]).ok();
    let entries = fields(&output, "| entry: ");
    let last = entries.iter().rfind(|entry| entry["entry"] == "bytes").unwrap();
    let folder = log_dir.join(format!("{}-{}", last["topic"], last["partition"]));
    let segment = folder.join(format!("{:0>20}.log", last["segment"]));
    (segment, last["position"].parse().unwrap())
}

/// Truncates a file to `end` bytes.
pub(crate) fn truncate(file: &Path, end: u64) {
    std::fs::OpenOptions::new().write(true).open(file).unwrap().set_len(end).unwrap();
}

fn dump_records(segment: &Path) -> String {
    barnabas(&["storage", "dump", "--records", text(segment)]).ok()
}

/// Asserts that the dump equals `whole`, and that both formats mark the batches from `position` on as journal data.
fn assert_dump_uses_journal(segment: &Path, whole: &str, position: u64) {
    let output = dump_records(segment);
    let is_notice = |line: &&str| {
        line.starts_with("The next startup restores the following from barnabas-journal")
    };
    assert_eq!(output.lines().filter(is_notice).count(), 1, "{output}");
    let shown = output.lines().filter(|line| !is_notice(line));
    let unmarked = shown.map(|line| line.replace(" fromJournal: true", "") + "\n");
    assert_eq!(unmarked.collect::<String>(), whole);
    let mut marked = 0;
    for batch in fields(&output, "baseOffset: ") {
        let is_after = batch["position"].parse::<u64>().unwrap() >= position;
        assert_eq!(batch.contains_key("fromJournal"), is_after, "{output}");
        marked += usize::from(is_after);
    }
    assert!(marked > 0, "{output}");
    // Records are marked too, because each is a separate JSON line.
    let json = barnabas(&["storage", "dump", "--records", "--json", text(segment)]).ok();
    let in_text = output.lines().filter(|line| line.ends_with(" fromJournal: true")).count();
    let in_json = json.lines().filter(|line| line.ends_with(r#","from_journal":true}"#)).count();
    assert!(in_text > marked && in_text == in_json, "{json}");
}

/// `storage verify` names the file with the flipped bit, and `storage dump` reports the corrupt batch.
#[test]
#[ignore = "needs Java; run ./test full"]
fn a_flipped_bit_in_each_kind_of_file_is_found() {
    let node = node();
    let broker = node.start();
    use_broker(&broker.bootstrap(), "looked");
    broker.stop();
    let folder = node.data().join("looked-0");
    let all = files(&folder);
    let sealed = ["00000000000000000000.log", "00000000000000000000.index"];
    for name in sealed.into_iter().chain([
        "00000000000000000000.timeindex",
        "leader-epoch-checkpoint",
        "barnabas-sealed",
    ]) {
        flip_and_verify(&node.data(), &folder.join(name), 5);
    }
    let snapshot = *with_suffix(&all, ".snapshot").last().unwrap();
    flip_and_verify(&node.data(), snapshot, 20);
    let active = *with_suffix(&all, ".log").last().unwrap();
    flip_and_verify(&node.data(), active, 70);
    for name in ["barnabas-recovery-point-offset-checkpoint", "meta.properties"] {
        flip_and_verify(&node.data(), &node.data().join(name), 1);
    }
    assert!(verify(&node.data()).success, "all files are restored");
}

fn flip_and_verify(data: &Path, file: &Path, at: usize) {
    let good = std::fs::read(file).unwrap();
    let mut bytes = good.clone();
    bytes[at] ^= 2;
    std::fs::write(file, &bytes).unwrap();
    let found = verify(data).failed();
    assert!(found.contains(&format!("Corrupt: {}", file.display())), "{found}");
    let json = barnabas(&["storage", "verify", "--json", text(data)]).failed();
    assert!(json.contains(r#""kind":"corruption""#), "{json}");
    if text(file).ends_with(".log") && at > 60 {
        let shown = barnabas(&["storage", "dump", text(file)]).failed();
        assert!(shown.contains("isvalid: false"), "{shown}");
        assert!(shown.contains("at position 0: corrupt: checksum mismatch"), "{shown}");
    }
    std::fs::write(file, &good).unwrap();
}

mod ecosystem {
    use super::*;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn dumps_and_verifies_kafkas_files() {
        let kafka = Kafka::start(&[
            ("log.index.interval.bytes", "100"),
            ("log.roll.ms", "200"),
            ("offsets.topic.num.partitions", "2"),
        ]);
        use_broker(&kafka.bootstrap(), "looked");
        let while_running = verify(&kafka.directory().join("data")).ok();
        assert!(while_running.contains("is using the directory"), "{while_running}");
        let stopped = kafka.stop();
        let data = stopped.directory().join("data");
        let output = verify(&data).ok();
        assert!(output.ends_with("No corruption found.\n"), "{output}");
        assert!(!output.contains("Note: there is no .kafka_cleanshutdown"), "{output}");
        compare_with_kafkas_tool(&data.join("looked-0"));

        let metadata = data.join("__cluster_metadata-0/00000000000000000000.log");
        let ours = barnabas(&["storage", "dump", "--records", text(&metadata)]).ok();
        let arguments = format!("--files {} --cluster-metadata-decoder", metadata.display());
        let kafkas = run("kafka-dump-log", &arguments).ok();
        let payloads = |output: &str| -> Vec<String> {
            let payload =
                |line: &str| line.split_once(" payload: ").map(|(_, json)| json.to_owned());
            output.lines().filter_map(payload).collect()
        };
        assert!(ours.contains(r#""type":"TOPIC_RECORD""#), "{ours}");
        assert_eq!(payloads(&ours), payloads(&kafkas));
        let offsets: Vec<PathBuf> = files(&data)
            .into_iter()
            .filter(|path| {
                text(path).contains("__consumer_offsets-") && text(path).ends_with(".log")
            })
            .collect();
        let mut decoded = 0;
        for log in &offsets {
            let ours = barnabas(&["storage", "dump", "--records", text(log)]).ok();
            let arguments = format!("--files {} --offsets-decoder", log.display());
            let kafkas = run("kafka-dump-log", &arguments).ok();
            let commits = |output: &str| -> Vec<String> {
                let is_commit = |line: &&str| line.contains(r#"key: {"type":"1""#);
                let key = |line: &str| line.split_once(" key: ").map(|(_, rest)| rest.to_owned());
                output.lines().filter(is_commit).filter_map(key).collect()
            };
            decoded += commits(&ours).len();
            assert_eq!(commits(&ours), commits(&kafkas));
        }
        assert!(decoded > 0);
    }
}
