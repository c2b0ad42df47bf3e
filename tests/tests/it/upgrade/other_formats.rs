//! A node rejects data from a newer release or an unsupported build with a specific error, and does not modify that data.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_codec::records::crc32c;
use tests::barnabas::Node;
use tests::environment::{barnabas_binary, workspace};
use tests::tool::output_of;

use super::inventory::contents;
use super::{FixtureNode, KILLED, METADATA_DIR, STOPPED, current_fixture, files_in};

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

/// Asserts that the server and each offline tool fail with this text, and neither change nor create a file.
fn assert_directory_is_rejected(node: &Node, expected: &str) {
    let before = contents(&node.data());
    assert_rejected(node, expected, |_| true);
    let data = node.data().display().to_string();
    let overrides = format!("--override node.id=1 --override log.dirs={data}");
    for args in [
        format!("storage info {data}"),
        format!("storage repair {data}"),
        format!("storage import {data}"),
        format!("storage only-voter {overrides}"),
        format!("storage verify {data}"),
    ] {
        let output = output_of(Command::new(barnabas_binary()).args(args.split(' ')), "").failed();
        assert!(output.contains(expected), "{args}: {output}");
    }
    assert!(contents(&node.data()) == before, "the files have changed");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn directory_of_a_newer_release_is_rejected_and_unchanged() {
    let fixture = FixtureNode::unpack(&current_fixture(), &[KILLED]);
    let data = fixture.node.data();
    let is_format = |path: &PathBuf| path.file_stem().is_some_and(|it| it == "barnabas-format");
    let format = files_in(&data).into_iter().find(is_format).unwrap();
    fs::rename(format, data.join("barnabas-format.v3")).unwrap();
    assert_directory_is_rejected(&fixture.node, "was written by a newer release");
}

/// The archive has the log directories of the fixture that commit a26cb6c9 recorded.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn directory_of_a_build_before_the_first_release_is_rejected_and_unchanged() {
    let expected = "was written by an earlier, unsupported build";
    for state in [KILLED, STOPPED] {
        let fixture =
            FixtureNode::unpack(&workspace().join("tests/fixtures/unsupported"), &[state]);
        assert_directory_is_rejected(&fixture.node, expected);

        // The first directory is not formatted either.
        let empty = fixture.node.scratch().join("empty");
        let both = format!("{},{}", empty.display(), fixture.node.data().display());
        let node = fixture.node.with("log.dirs", &both);
        assert_rejected(&node, "barnabas mirror", |_| true);
        assert!(!empty.exists());
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn damaged_copy_of_meta_properties_is_not_taken_for_an_earlier_build() {
    let fixture = FixtureNode::unpack(&current_fixture(), &[STOPPED]);
    let copy = fixture.node.data().join("barnabas-meta-copy");
    let intact = fs::read(&copy).unwrap();
    edit(&copy, |bytes| drop(bytes.splice(20..20, *b" 123")));
    fixture.node.start().stop();
    assert_eq!(fs::read(&copy).unwrap(), intact);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_metadata_folder_is_rejected() {
    let fixture = FixtureNode::unpack(&current_fixture(), &[KILLED]);
    let folder = fixture.node.data().join(METADATA_DIR);
    edit(&folder.join("origin"), |bytes| {
        *bytes = vec![2];
        bytes.extend(crc32c(bytes).to_le_bytes());
    });
    let expected = "origin has format 2, written by a newer release";
    assert_rejected(&fixture.node, expected, |path| path.starts_with(&folder));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_journal_is_rejected() {
    let fixture = FixtureNode::unpack(&current_fixture(), &[KILLED]);
    edit(&fixture.node.data().join("barnabas-journal"), |bytes| {
        bytes[16..20].copy_from_slice(&3_u32.to_be_bytes());
        let crc = crc32c(&bytes[..40]);
        bytes[40..44].copy_from_slice(&crc.to_be_bytes());
    });
    let expected = "barnabas-journal has format 3, written by a newer release";
    let folder = fixture.node.data().join(METADATA_DIR);
    assert_rejected(&fixture.node, expected, |path| !path.starts_with(&folder));
}

fn with_checksum(lines: &str) -> String {
    format!("{lines}crc {:08x}\n", crc32c(lines.as_bytes()))
}

#[test]
fn newer_reserved_directory_id_is_rejected() {
    let node = Node::new();
    fs::create_dir(node.data()).unwrap();
    fs::write(
        node.data().join("barnabas-directory-id"),
        with_checksum("barnabas-directory-id 2\n"),
    )
    .unwrap();
    assert_rejected(
        &node,
        "barnabas-directory-id has format 2, written by a newer release",
        |_| true,
    );
}

#[test]
fn reserved_directory_id_of_the_first_release_is_used() {
    let node = Node::new();
    let id = "q6urq6urq6urq6urq6urqw";
    fs::create_dir(node.data()).unwrap();
    fs::write(
        node.data().join("barnabas-directory-id"),
        with_checksum(&format!("barnabas-directory-id 1\n{id}\n")),
    )
    .unwrap();
    node.start().stop();
    let meta = fs::read_to_string(node.data().join("meta.properties")).unwrap();
    assert!(meta.contains(&format!("directory.id={id}")), "{meta}");
}

/// Sets the format of a snapshot, and appends a record to it.
fn change_snapshot(bytes: &mut Vec<u8>, format: u16, record: &[u8]) {
    bytes.truncate(bytes.len() - 4);
    bytes.extend(record);
    bytes[6..8].copy_from_slice(&format.to_le_bytes());
    let length = bytes.len() as u64 - 32;
    bytes[24..32].copy_from_slice(&length.to_le_bytes());
    let crc = crc32c(bytes);
    bytes.extend(crc.to_le_bytes());
}

/// Returns a metadata record in MessagePack. Each value is a string, or a number below 128.
fn record(name: &str, fields: &[(&str, &str)]) -> Vec<u8> {
    let value = |text: &str| match text.parse::<u8>() {
        Ok(number) => vec![number],
        Err(_) => [&[0xa0 + u8::try_from(text.len()).unwrap()], text.as_bytes()].concat(),
    };
    let header = [vec![0x81], value(name), vec![0x80 + u8::try_from(fields.len()).unwrap()]];
    let fields = fields.iter().flat_map(|(name, text)| [value(name), value(text)]);
    header.into_iter().chain(fields).flatten().collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_snapshots_records_and_feature_levels_are_rejected() {
    let feature = record("FeatureLevel", &[("name", "future.version"), ("level", "1")]);
    let cases = [
        (3_u16, Vec::new(), "checkpoint has format 3"),
        (2, record("Pin", &[]), "written by a newer release (unknown variant `Pin`"),
        (2, record("Topic", &[("pin", "1")]), "written by a newer release (unknown field `pin`"),
        (2, feature, "has finalized future.version at level 1"),
    ];
    for (format, record, expected) in cases {
        let fixture = FixtureNode::unpack(&current_fixture(), &[KILLED]);
        let snapshot = fixture.snapshot().unwrap();
        edit(&snapshot, |bytes| change_snapshot(bytes, format, &record));
        // Log recovery precedes these checks, and restores the journaled records.
        let is_segment = |path: &Path| {
            path.extension().is_some_and(|name| name == "log")
                && !path.parent().unwrap().ends_with("journaled-0")
        };
        assert_rejected(&fixture.node, expected, |path| path == snapshot || is_segment(path));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn newer_backups_are_not_restored() {
    let fixture = FixtureNode::for_restore(&current_fixture());
    let _broker = fixture.node.start();
    let backups = contents(&fixture.bucket().join("metadata"));
    let level = record("FeatureLevel", &[("name", "barnabas.version"), ("level", "127")]);
    let cases = [
        (3_u16, 2, Vec::new(), "has format 3, but this release reads format 2"),
        (2, 3, Vec::new(), "a newer release: its snapshot has format 3"),
        (2, 2, record("Pin", &[]), "a newer release: unknown variant `Pin`"),
        (2, 2, level, "a newer release: it has barnabas.version 127"),
    ];
    for (format, snapshot_format, record, expected) in cases {
        for (path, bytes) in &backups {
            let start = bytes.windows(6).position(|magic| magic == b"BNMETA").unwrap();
            let mut snapshot = bytes[start..bytes.len() - 4].to_vec();
            change_snapshot(&mut snapshot, snapshot_format, &record);
            let body = [&bytes[..6], &format.to_le_bytes(), &bytes[8..start], &snapshot].concat();
            fs::write(path, [&body[..], &crc32c(&body).to_le_bytes()].concat()).unwrap();
        }
        let restore = format!("restore file://{} --yes", fixture.bucket().display());
        let error = fixture.cli().run(&restore, "").failed();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(files_in(&fixture.bucket().join("metadata")).len(), backups.len());
}
