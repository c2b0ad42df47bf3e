//! A node rejects data from a newer release with an error that names the version, and does not modify that data.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use protocol_codec::records::crc32c;
use tests::barnabas::Node;

use super::{FixtureNode, METADATA_DIR, current_fixture, files_in};

/// Returns the contents of all files below a directory.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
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

/// Asserts that startup fails with this text, and that the existing files that `is_compared` selects are unchanged.
fn assert_rejected(node: &Node, expected: &str, is_compared: impl Fn(&Path) -> bool) {
    let before = contents(&node.data());
    let mut broker = node.launch();
    let status = broker.process().wait_for_end();
    let output = broker.process().output();
    assert!(!status.success() && output.contains(expected), "{status}: {output}");
    assert!(!output.contains("corrupt"), "{output}");
    let after = contents(&node.data());
    for (path, bytes) in before.iter().filter(|(path, _)| is_compared(path)) {
        assert!(after.get(path) == Some(bytes), "{} has changed", path.display());
    }
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_metadata_folder_is_rejected_before_any_file_changes() {
    let fixture = FixtureNode::unpack(&current_fixture());
    edit(&fixture.node.data().join(METADATA_DIR).join("origin"), |bytes| bytes[0] = 2);
    assert_rejected(&fixture.node, "origin has format 2, written by a newer release", |_| true);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_journal_is_rejected_before_any_file_changes() {
    let fixture = FixtureNode::unpack(&current_fixture());
    edit(&fixture.node.data().join("barnabas-journal"), |bytes| {
        bytes[16..20].copy_from_slice(&2_u32.to_be_bytes());
        let crc = crc32c(&bytes[..40]);
        bytes[40..44].copy_from_slice(&crc.to_be_bytes());
    });
    let expected = "barnabas-journal has format 2, written by a newer release";
    assert_rejected(&fixture.node, expected, |_| true);
}

#[test]
fn newer_reserved_directory_id_is_rejected() {
    let node = Node::new();
    fs::create_dir(node.data()).unwrap();
    fs::write(node.data().join("barnabas-directory-id"), "barnabas-directory-id 2\n").unwrap();
    assert_rejected(
        &node,
        "barnabas-directory-id has format 2, written by a newer release",
        |_| true,
    );
}

/// Returns a metadata record with this kind, version and minimum reader version.
fn record(header: [u8; 3], body: &[u8]) -> Vec<u8> {
    [&header[..], &u32::try_from(body.len()).unwrap().to_le_bytes(), body].concat()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_snapshots_records_and_feature_levels_are_rejected() {
    let feature = [&14_u32.to_le_bytes()[..], b"future.version", &1_i16.to_le_bytes()].concat();
    let cases = [
        (2_u16, Vec::new(), "checkpoint has format 2, written by a newer release"),
        (1, record([200, 1, 1], &[]), "kind 200, version 1, was written by a newer release"),
        (1, record([6, 2, 2], &[]), "kind 6, version 2, was written by a newer release"),
        (1, record([2, 1, 1], &feature), "has finalized future.version at level 1"),
    ];
    for (format, record, expected) in cases {
        let fixture = FixtureNode::unpack(&current_fixture());
        let snapshot = fixture.snapshot().unwrap();
        edit(&snapshot, |bytes| {
            bytes.truncate(bytes.len() - 4);
            bytes.extend(record);
            bytes[6..8].copy_from_slice(&format.to_le_bytes());
            let length = bytes.len() as u64 - 32;
            bytes[24..32].copy_from_slice(&length.to_le_bytes());
            let crc = crc32c(bytes);
            bytes.extend(crc.to_le_bytes());
        });
        // Log recovery precedes these checks, and restores the journaled records.
        let is_segment = |path: &Path| {
            path.extension().is_some_and(|name| name == "log")
                && !path.parent().unwrap().ends_with("journaled-0")
        };
        assert_rejected(&fixture.node, expected, |path| path == snapshot || is_segment(path));
    }
}
