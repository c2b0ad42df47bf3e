//! Writes the archive of a release fixture. `check.rs` and `script.txt` have the expected contents.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use protocol_codec::messages::alter_user_scram_credentials::{self, ScramCredentialUpsertion};
use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::records::BatchBuilder;
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::environment::barnabas_binary;
use tests::member::Member;
use tests::secured::password;
use tests::share_member::{Acknowledge, ShareMember, start_from_earliest};
use tests::tool::output_of;
use tests::topics::create_topic;
use tests::transactions::{Producer, describe, produce_request};

use super::inventory::{contents, is_excluded};
use super::script::{self, Source};
use super::{FORMATTED, FixtureNode, KILLED, SCRAM_PASSWORD, SCRAM_USER, STOPPED, WRITTEN_AT};

/// The files whose bytes are the same in every run. A node ignores most of them if it cannot read them, so serving the
/// records would not reveal a changed format.
pub(super) const REPRODUCIBLE: [&str; 6] = [
    "killed/data/large-0/barnabas-active",
    "stopped/data/large-0/barnabas-active-checksums",
    "stopped/data/large-0/00000000000000000000.index",
    "stopped/data/large-0/00000000000000000000.timeindex",
    "stopped/data/events-0/barnabas-sealed",
    "stopped/data/compacted-0/barnabas-start-offsets",
];

const WRITTEN_AT_MS: i64 = WRITTEN_AT * 1000;
const SNAPSHOT_KEY: &str = "metadata.log.max.record.bytes.between.snapshots";
const KEEP_FOREVER: (&str, &str) = ("retention.ms", "-1");

const SALT: &[u8] = b"fixture-salt";
/// PBKDF2-HMAC-SHA-256 of `SCRAM_PASSWORD` with `SALT` and 4096 iterations.
const SALTED_PASSWORD: [u8; 32] = [
    0x18, 0xef, 0x50, 0x1e, 0xfd, 0xf1, 0x2a, 0x87, 0x7e, 0x95, 0x57, 0x29, 0x1b, 0x0d, 0x6f, 0xb8,
    0xd9, 0xf7, 0x41, 0x76, 0xe3, 0xfb, 0x00, 0x04, 0xb6, 0xd2, 0x50, 0x0f, 0x66, 0x51, 0xd6, 0xc9,
];

/// Returns a directory with the folders of a fixture.
pub(super) fn write() -> TempDir {
    let mut fixture = FixtureNode::new(WRITTEN_AT);
    let out = tempfile::tempdir().unwrap();
    write_first_run(&mut fixture);
    write_second_run(&mut fixture);
    copy(fixture.node.scratch(), &out.path().join(KILLED));
    // A node that starts from a copy of its disk also writes the records that skip identifiers.
    fs::remove_dir_all(fixture.node.data()).unwrap();
    copy(&out.path().join(KILLED).join("data"), &fixture.node.data());
    let broker = fixture.node.start();
    script::run("restart fixture", 0, &fixture.cli(), None);
    broker.stop();
    copy(fixture.node.scratch(), &out.path().join(STOPPED));
    format(&out.path().join(FORMATTED));
    out
}

/// Returns an archive of the directory.
pub(super) fn pack(directory: &Path) -> Vec<u8> {
    let mut tar = Command::new("tar");
    tar.current_dir(directory).args(["-cz", "--sort=name", &format!("--mtime=@{WRITTEN_AT}")]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner", FORMATTED, KILLED, STOPPED]);
    let output = tar.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn copy(from: &Path, to: &Path) {
    for (path, bytes) in contents(from).into_iter().filter(|file| !is_excluded(&file.0)) {
        let path = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

/// Formats a node whose only user is the SCRAM user.
fn format(to: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let properties = "node.id=1\nlog.dirs=data\n";
    fs::write(directory.path().join("server.properties"), properties).unwrap();
    let mut command = Command::new(barnabas_binary());
    command.current_dir(&directory).args(["kafka-storage", "format", "-c", "server.properties"]);
    command.args(["-t", "Rml4dHVyZUNsdXN0ZXJJZA", "--add-scram"]);
    command.arg(format!("SCRAM-SHA-256=[name={SCRAM_USER},password={SCRAM_PASSWORD}]"));
    let _ = output_of(&mut command, "").ok();
    copy(directory.path(), to);
}

/// Writes the metadata that is in a snapshot.
fn write_first_run(fixture: &mut FixtureNode) {
    fixture.node.set(SNAPSHOT_KEY, "1");
    let broker = fixture.node.start();
    let client = &mut fixture.admin();
    let admin = format!("--user admin --password {} --sasl-mechanism PLAIN", password("admin"));
    let _ = fixture.cli_with(&admin).run("profile create fixture --use", "").ok();
    let format = fixture.node.data().join("barnabas-format.v2");
    wait_until("the directory has format 2", || format.exists().then_some(()));
    write_access_rules(client);
    write_topics(fixture, client);
    let mut size = 1_000_000;
    wait_until("a snapshot has the topics", || {
        // The next snapshot is due only when the log has grown by the size of the previous one.
        size += 1;
        configs::set_for_all_brokers(client, "message.max.bytes", &size.to_string());
        let snapshot = fs::read(fixture.snapshot()?).ok()?;
        String::from_utf8_lossy(&snapshot).contains("compacted").then_some(())
    });
    broker.stop();
}

/// Writes the metadata that is only in the log, and ends with a power failure.
fn write_second_run(fixture: &mut FixtureNode) {
    fixture.node.set(SNAPSHOT_KEY, "1000000");
    let broker = fixture.node.start();
    let client = &mut fixture.admin();
    configs::set_for_all_brokers(client, "message.max.bytes", "2000000");
    write_groups(client);
    write_share_group(fixture, client);
    write_transactions(client);
    write_large_topic(fixture, client);
    let source = Source::start(&fixture.clock, &fixture.sources);
    for section in ["write", "write fixture"] {
        script::run(section, 0, &fixture.cli(), Some(&source));
    }
    wait_for_backups(fixture, client);
    let (segment, fsynced) = write_journaled(fixture, client);
    broker.kill();
    // SIGKILL leaves the page cache intact. This models a power failure, after which only the journal has the records.
    File::options().write(true).open(segment).unwrap().set_len(fsynced).unwrap();
}

/// Waits for a whole pass of the backups, which lies between the backups of two changes.
fn wait_for_backups(fixture: &FixtureNode, client: &mut Client) {
    for group in ["first-probe", "second-probe"] {
        configs::set(client, (configs::GROUP, group), &[("consumer.session.timeout.ms", "50000")]);
        wait_until("the change is backed up", || {
            let backups = fs::read_dir(fixture.bucket().join("metadata")).ok()?.flatten();
            let mut backups = backups.filter_map(|entry| fs::read(entry.path()).ok());
            backups.any(|bytes| String::from_utf8_lossy(&bytes).contains(group)).then_some(())
        });
    }
}

fn send(client: &mut Client, topic: &str, partitions: &[i32], values: &[&str]) {
    let records: Vec<_> = values.iter().map(|value| record(value)).collect();
    let response =
        client.call(9, &produce_request(BatchBuilder::new(), (topic, partitions), &records));
    assert!(response.responses[0].partition_responses.iter().all(|result| result.error_code == 0));
}

fn record(value: &str) -> (i64, Vec<u8>) {
    (WRITTEN_AT_MS, value.into())
}

/// Creates a SCRAM-SHA-256 user that may read only the topic `events`.
fn write_access_rules(client: &mut Client) {
    let upsertions = vec![ScramCredentialUpsertion {
        name: SCRAM_USER.into(),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(SALT),
        salted_password: Bytes::from_static(&SALTED_PASSWORD),
    }];
    let request = alter_user_scram_credentials::Request { upsertions, deletions: Vec::new() };
    assert_eq!(client.call(0, &request).results[0].error_code, 0);
    // Kafka's codes for TOPIC, LITERAL, READ and ALLOW.
    let creations = vec![AclCreation {
        resource_type: 2,
        resource_name: "events".into(),
        resource_pattern_type: 3,
        principal: format!("User:{SCRAM_USER}").into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    }];
    assert_eq!(client.call(3, &create_acls::Request { creations }).results[0].error_code, 0);
}

/// Appends records of the form `KEY=VALUE`, or `KEY` for a tombstone. Their timestamps are more than the `segment.ms`
/// of their topics apart, so each record starts a segment.
fn send_segments(client: &mut Client, topic: &str, records: &str) {
    for (index, record) in (0..).zip(records.split(' ')) {
        let mut batch = BatchBuilder::new();
        let mut parts = record.split('=').map(str::as_bytes);
        batch.append(WRITTEN_AT_MS - 1000 + index * 10, parts.next(), parts.next(), &[]).unwrap();
        let response = client.call(9, &produce_request(batch, (topic, &[0]), &[]));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

fn wait_for_file(fixture: &FixtureNode, path: &str, text: &str) {
    wait_until(&format!("{path} contains '{text}'"), || {
        let bytes = fs::read(fixture.node.data().join(path)).ok()?;
        String::from_utf8_lossy(&bytes).contains(text).then_some(())
    });
}

fn write_topics(fixture: &FixtureNode, client: &mut Client) {
    create_topic(client, "events", 1, &[KEEP_FOREVER, ("segment.ms", "1")]);
    send_segments(client, "events", "a=one b=two c=three");
    let compact = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
    ];
    create_topic(client, "compacted", 1, &compact);
    send_segments(client, "compacted", "c=1 a=1 b=1 a=2 b=2 c last=1");
    wait_for_file(fixture, "events-0/barnabas-sealed", "00001.log");
}

/// A log gets a checkpoint of its indexes after a MiB.
fn write_large_topic(fixture: &FixtureNode, client: &mut Client) {
    create_topic(client, "large", 1, &[KEEP_FOREVER]);
    for digit in ["0", "1"] {
        send(client, "large", &[0], &[&digit.repeat(600_000)]);
    }
    wait_for_file(fixture, "large-0/barnabas-active", "barnabas-active");
}

fn write_groups(client: &mut Client) {
    wait_for_coordinator(client, GROUP_KEY_TYPE, "classic");
    let partition = OffsetCommitRequestPartition { committed_offset: 2, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: "events".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let topics = vec![topic];
    let commit =
        offset_commit::Request { group_id: "classic".into(), topics, ..Default::default() };
    assert_eq!(retry_transient(|| client.call(8, &commit).topics[0].partitions[0].error_code), 0);
    let mut member = Member::new("consumer", "fixture-member", "events");
    wait_until("the member has its partition", || {
        member.heartbeat(client);
        member.has(0).then_some(())
    });
}

fn write_share_group(fixture: &FixtureNode, client: &mut Client) {
    create_topic(client, "jobs", 1, &[KEEP_FOREVER]);
    send(client, "jobs", &[0], &["done", "done", "done"]);
    start_from_earliest(client, "jobs");
    let mut member = ShareMember::join(client, fixture.admin(), "jobs", 0);
    member.take(3, Acknowledge::Accept);
    let response = member.last_fetch();
    assert_eq!(response.responses[0].partitions[0].acknowledge_error_code, 0);
    send(client, "jobs", &[0], &["waiting", "waiting"]);
}

fn write_transactions(client: &mut Client) {
    create_topic(client, "payments", 1, &[KEEP_FOREVER]);
    for (id, commits) in [("committed", Some(true)), ("aborted", Some(false)), ("open", None)] {
        let mut producer = Producer::start(client, id);
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, "payments")), 0);
        assert_eq!(retry_transient(|| producer.append(client, 9, "payments", &[record(id)])), 0);
        if let Some(commits) = commits {
            assert_eq!(retry_transient(|| producer.end(client, 3, commits)), 0);
            let _ = describe(client, id);
        }
    }
    // Only `barnabas_previous_epoch` shows that the producer may repeat this request.
    assert_eq!(Producer::start(client, "bumped").init(client, 4).unwrap().epoch, 1);
}

/// Returns a segment and the size that it had before the records that are durable only in the journal.
fn write_journaled(fixture: &FixtureNode, client: &mut Client) -> (PathBuf, u64) {
    create_topic(client, "journaled", 2, &[KEEP_FOREVER]);
    // The first write may fsync the new files of the partitions.
    send(client, "journaled", &[0, 1], &["fsynced"]);
    let segment = fixture.node.data().join("journaled-0/00000000000000000000.log");
    let fsynced = segment.metadata().unwrap().len();
    send(client, "journaled", &[0, 1], &["replayed"]);
    (segment, fsynced)
}
