//! Stored transcripts of Apache Kafka's responses, so that a comparison needs no running Kafka.
//!
//! The transcript of the test `api::fetch::x` is `tests/transcripts/api/fetch/x.txt`. By default, a test compares
//! Barnabas with that file. `BARNABAS_TRANSCRIPTS` selects one of two modes that start Kafka:
//!
//! - `record` writes the file (`./test transcripts`).
//! - `check` also compares the file with Kafka (`./test ecosystem`).

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::environment::workspace;
use tests::tool::output_of;

/// The maximum number of differing lines in a failure message.
const DIFFERENCES_SHOWN: usize = 30;

fn directory() -> PathBuf {
    workspace().join("tests/transcripts")
}

/// Asserts that `ours` equals the stored transcript of the current test. `run_on_kafka` produces that transcript, and
/// is called only to record or check it. Ecosystem tests store nothing and always call it.
pub(crate) fn assert_matches_kafka(ours: &str, run_on_kafka: impl FnOnce() -> String) {
    thread_local!(static COMPARED: Cell<bool> = const { Cell::new(false) });
    assert!(!COMPARED.replace(true), "a test can have only one transcript: split this test");
    let ours = &*without_absent_tags(ours);
    let run_on_kafka = || without_absent_tags(&run_on_kafka());
    let test = std::thread::current().name().expect("called on the test's own thread").to_owned();
    if test.contains("ecosystem::") {
        return assert_same(("Barnabas", ours), ("Kafka", &run_on_kafka()), "");
    }
    let path = directory().join(test.replace("::", "/") + ".txt");
    let fix = format!("If the scenario is new or has changed, run `./test transcripts {test}`.");
    let read = || {
        let text = fs::read_to_string(&path);
        text.unwrap_or_else(|error| panic!("Cannot read {}: {error}. {fix}", path.display()))
    };
    match std::env::var("BARNABAS_TRANSCRIPTS").as_deref() {
        Err(_) => {}
        Ok("record") => {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, run_on_kafka()).unwrap();
        }
        Ok("check") => assert_same(("The transcript", &read()), ("Kafka", &run_on_kafka()), &fix),
        Ok(other) => panic!("BARNABAS_TRANSCRIPTS is {other:?}, expected `record` or `check`"),
    }
    assert_same(("Barnabas", ours), ("Kafka's transcript", &read()), &fix);
}

/// Removes the lines of our own tagged fields that have their default values, and so were not in the response.
fn without_absent_tags(transcript: &str) -> String {
    let is_absent = |line: &str| {
        ["barnabas_stream: 0,", "barnabas_pointer: b\"\",", "barnabas_members: [],"].contains(&line)
            || line.starts_with("barnabas_")
                && (line.ends_with(": -1,") || line.ends_with(": false,"))
    };
    transcript.split_inclusive('\n').filter(|line| !is_absent(line.trim())).collect()
}

/// Asserts that two named transcripts are equal. A failure shows each differing line below the label of its entry.
pub(crate) fn assert_same(left: (&str, &str), right: (&str, &str), fix: &str) {
    if left.1 == right.1 {
        return;
    }
    let diff = similar::TextDiff::from_lines(left.1, right.1);
    let mut shown = format!("{} (-) and {} (+) differ:\n", left.0, right.0);
    let mut heading = String::new();
    let mut count = 0;
    for change in diff.iter_all_changes() {
        let line = change.value();
        if !line.starts_with([' ', '}', ']', ')']) && line.contains(": ") {
            heading = line.to_owned();
        }
        if change.tag() == similar::ChangeTag::Equal || count > DIFFERENCES_SHOWN {
            continue;
        }
        count += 1;
        shown += &std::mem::take(&mut heading);
        shown += &format!("  {}{line}", change.tag());
    }
    panic!("{shown}{fix}");
}

/// Returns the names of the tests that have a transcript below `directory`.
fn stored_tests(directory: &Path, prefix: &str) -> Vec<String> {
    let mut tests = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{prefix}{}", path.file_stem().unwrap().display());
        if path.is_dir() {
            tests.extend(stored_tests(&path, &format!("{name}::")));
        } else {
            tests.push(name);
        }
    }
    tests
}

#[test]
fn every_transcript_belongs_to_a_test() {
    let list = output_of(Command::new(std::env::current_exe().unwrap()).arg("--list"), "").ok();
    let mut orphans = stored_tests(&directory(), "");
    orphans.retain(|test| !list.lines().any(|line| line.strip_suffix(": test") == Some(test)));
    assert!(orphans.is_empty(), "Rename or delete the transcripts of {orphans:#?}");
}
