//! The list of stored formats, and the versions in which a directory has them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use protocol_codec::records::split_batches;
use serde_json::Value;
use tests::environment::workspace;

use super::files_in;

/// The pattern of a path, a marker in the file, and the position of the version relative to the marker. The formats
/// without a version have an empty range. The first matching row applies.
const FILES: &[(&str, &str, Range<usize>)] = &[
    ("*/meta.properties", "version=", 0..10),
    ("*/barnabas-meta-copy", "", 0..21),
    ("*/barnabas-format.v*", "", 0..0),
    ("*/.kafka_cleanshutdown", "", 0..13),
    ("*/recovery-point-offset-checkpoint", "", 0..2),
    ("*/cleaner-offset-checkpoint", "", 0..2),
    ("*/log-start-offset-checkpoint", "", 0..2),
    ("*/barnabas-*-offset-checkpoint", "", 0..19),
    ("*/barnabas-journal", "", 0..20),
    ("*/barnabas-clock", "", 0..17),
    ("*/__cluster_metadata-1/*.checkpoint", "", 0..8),
    ("*/__cluster_metadata-1/copy", "BNMETA", 0..8),
    ("*/__cluster_metadata-1/durable", "", 0..0),
    ("*/__cluster_metadata-1/origin", "", 0..1),
    ("*/__cluster_metadata-1/raft/conf", "version: ", 0..14),
    ("*/__cluster_metadata-1/raft/*", "", 0..0),
    ("*.log", "", 16..17),
    ("*.index", "", 0..0),
    ("*.timeindex", "", 0..0),
    ("*.txnindex", "", 0..2),
    ("*.snapshot", "", 0..2),
    ("*/leader-epoch-checkpoint", "", 0..2),
    ("*/barnabas-leader-epochs", "", 0..25),
    ("*/partition.metadata", "", 0..11),
    ("*/barnabas-sealed", "", 0..18),
    ("*/barnabas-active", "", 0..18),
    ("*/barnabas-active-checksums", "", 0..18),
    ("*/barnabas-start-offsets", "", 0..25),
    ("*/barnabas-start-offsets-copy", "", 0..25),
    ("*/bucket/owner/stopped-*", "", 0..0),
    ("*/bucket/owner/1-*", "", 0..0),
    ("*/bucket/metadata/*", "", 0..8),
    ("*/bucket/offsets/*/groups-*", "", 0..8),
    ("*/bucket/offsets/*/shares-*", "", 0..8),
    ("*/bucket/offsets/*/broker-*", "", 0..8),
    ("*/bucket/offsets/*/topic-_schemas/*", "", 0..8),
    ("*/bucket/topics/*/schedule-*", "", 0..8),
    ("*/bucket/topics/*.manifest", "BRMF", 8..10),
    ("*/bucket/topics/*.0", "BRIX", 8..10),
    // Profiles are Kafka's client config files.
    ("*/barnabas/profiles/*.properties", "", 0..0),
    ("*/barnabas/selected-profile", "", 0..0),
];

/// The files that no other build has to read, because they are temporary, hold only disk space, charts or hints, or
/// describe the machine.
const NOT_READ: &[&str] = &[
    "*/.lock",
    "*reserve",
    "*/barnabas-load-history",
    "*/barnabas-probe",
    "*/barnabas-retention",
    "*/barnabas-running",
    "*.tmp",
    "*.deleted",
    "*.cleaned",
    "*.swap",
    "*/bucket/.incomplete/*",
    "*/bucket/owner/startup-*",
    "*/server.properties",
];

/// The files that a single node without faults does not leave.
const NOT_IN_FIXTURE: [&str; 3] = [
    // It is empty.
    "*/barnabas-journal-lost",
    // `other_formats.rs` has its bytes.
    "*/barnabas-directory-id",
    // It has the format of the other checkpoints.
    "*/replication-offset-checkpoint",
];

/// The records of Barnabas's own types, and those of Kafka's types that have its tagged fields.
const RECORDS: [&str; 9] = [
    "__consumer_offsets type 1",
    "__consumer_offsets type 10000",
    "__share_group_state type 0",
    "__transaction_state type 0",
    "_schemas SCHEMA",
    "_schemas CONFIG",
    "_schemas NOOP __barnabas_reserved_ids",
    "_schemas NOOP __barnabas_writer",
    "__barnabas.progress",
];

/// A format, and its version in printable form.
pub(super) type Versions = BTreeSet<(String, String)>;

fn matches(pattern: &str, path: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == path };
    let tail = path.strip_prefix(start);
    tail.is_some_and(|tail| (0..=tail.len()).any(|skipped| matches(rest, &tail[skipped..])))
}

/// Returns whether a fixture leaves out the file.
pub(super) fn is_excluded(path: &Path) -> bool {
    NOT_READ.iter().any(|pattern| matches(pattern, path.to_str().unwrap()))
}

/// Returns the contents of all files below a directory.
pub(super) fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in files_in(directory) {
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// Returns the formats of all files and internal records below a directory. No node may be running in it.
pub(super) fn versions(directory: &Path) -> Versions {
    let mut found = Versions::new();
    for (path, bytes) in contents(directory).into_iter().filter(|file| !is_excluded(&file.0)) {
        let name = path.to_str().unwrap();
        let row = FILES.iter().find(|row| matches(row.0, name));
        let (pattern, marker, range) =
            row.unwrap_or_else(|| panic!("{name} has a new format: add it to {}", file!()));
        if bytes.is_empty() && !range.is_empty() {
            continue;
        }
        let start = (0..=bytes.len()).find(|at| bytes[*at..].starts_with(marker.as_bytes()));
        let version = start.and_then(|start| bytes[start..].get(range.clone()));
        let version = version.unwrap_or_else(|| panic!("{name} has no version"));
        // This file is empty, and has the version in its name.
        let version = name.rsplit_once("/barnabas-format.").map_or(version, |it| it.1.as_bytes());
        found.insert(((*pattern).to_owned(), version.escape_ascii().to_string()));
        if *pattern == "*.log" {
            let folder = path.parent().unwrap().file_name().unwrap().to_str().unwrap();
            add_records(folder.rsplit_once('-').unwrap().0, bytes.into(), &mut found);
        }
    }
    found
}

fn add_records(topic: &str, segment: Bytes, found: &mut Versions) {
    let number = |bytes: &[u8]| i16::from_be_bytes([bytes[0], bytes[1]]).to_string();
    let batches = split_batches(segment).map(Result::unwrap);
    for batch in batches.filter(|batch| !batch.header().attributes.is_control()) {
        for record in &batch.view().plain_records(16 << 20).unwrap() {
            let record = record.unwrap();
            let (Some(key), Some(value)) = (record.key, record.value) else { continue };
            if key == b"__barnabas.progress" {
                found.insert((key.escape_ascii().to_string(), number(value)));
            } else if topic.starts_with("__") {
                found.insert((format!("{topic} type {}", number(key)), number(value)));
            } else if topic == "_schemas" {
                let key: Value = serde_json::from_slice(key).unwrap();
                let mut name = format!("{topic} {}", key["keytype"].as_str().unwrap());
                if key["keytype"] == "NOOP" {
                    name = format!("{name} {}", key["subject"].as_str().unwrap_or_default());
                }
                found.insert((name, key["magic"].to_string()));
            }
        }
    }
}

/// Asserts that each known format is among `found`.
pub(super) fn assert_complete(found: &Versions) {
    let names = FILES.iter().map(|row| row.0).chain(RECORDS);
    let missing: Vec<_> = names.filter(|name| found.iter().all(|it| it.0 != *name)).collect();
    assert!(missing.is_empty(), "the fixture lacks {missing:?}: extend upgrade/write.rs");
}

/// Finds a new file that the scenario of the fixture does not create, by the constant with its name.
#[test]
fn every_file_name_in_the_code_is_in_the_inventory() {
    let patterns = FILES.iter().map(|row| &row.0).chain(NOT_READ).chain(&NOT_IN_FIXTURE);
    let mut count = 0;
    for sources in [
        "storage/src",
        "controller/src",
        "broker/data-plane/src",
        "broker/server/src",
        "broker/features",
    ] {
        for (path, bytes) in contents(&workspace().join(sources)) {
            let text = String::from_utf8_lossy(&bytes);
            let values = text.lines().filter_map(|line| line.split_once("FILE: &str = \""));
            let names = values.filter_map(|(_, value)| value.strip_suffix("\";"));
            for name in names.filter(|name| name.starts_with("barnabas-")) {
                let is_known = patterns.clone().any(|it| matches(it, &format!("/{name}")));
                assert!(is_known, "add {name} of {} to {}", path.display(), file!());
                count += 1;
            }
        }
    }
    assert!(count > 0, "the constants no longer match the search");
}
