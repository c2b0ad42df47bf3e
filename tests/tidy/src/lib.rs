//! Checks the repository conventions from CONTRIBUTING.md that can be automated.
//!
//! The checks read the sources as text and use no product crate, so `./test tidy` compiles quickly.

#![cfg(test)]

mod budgets;
mod crates;
mod dependencies;
mod documentation;
mod hooks;
mod ignored;
mod lexer;
mod line_endings;
mod locks;
mod log;
mod modules;
mod partition;
mod profiles;
mod project_files;
mod tuples;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The maximum length of a source file. Split longer files by operation.
const FILE_LINES_MAX: usize = 600;

/// Deterministic code, which must not use files, sockets, clocks or randomness.
const PURE: [&str; 19] = [
    "protocol-codec/src",
    "controller/src/state",
    "controller/src/image",
    "controller/src/features",
    "broker/features/balancer/src/machine",
    "broker/features/balancer/src/planner",
    "broker/features/mirror/src/rules",
    "broker/core/coordinator/src/group/classic",
    "broker/core/coordinator/src/group/consumer",
    "broker/core/coordinator/src/group/modern",
    "broker/core/coordinator/src/group/offsets",
    "broker/core/coordinator/src/group/share",
    "broker/core/coordinator/src/group/streams",
    "broker/core/coordinator/src/group/task_assignor",
    "broker/core/coordinator/src/share/partition",
    "broker/core/coordinator/src/transaction/machine",
    "broker/core/replication/src/leader.rs",
    "broker/core/replication/src/leader/",
    "storage/src/producer_state",
];

/// Paths that pure code must not mention.
const IMPURE_WORDS: [&str; 6] =
    ["std::fs", "std::net", "Instant::now", "SystemTime::now", "tokio::time", "rand::"];

/// Markers of unfinished work, split so that this file does not match them.
const UNFINISHED: [&str; 4] = [
    concat!("to", "do!("),
    concat!("unimpl", "emented!("),
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
];

/// Returns the root of the repository.
fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

fn rust_files(below: &Path, found: &mut Vec<PathBuf>) {
    let Ok(entries) = std::fs::read_dir(below) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() && path.file_name().is_some_and(|name| name != "target") {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Returns the content of a file, given its path in the workspace.
fn read(path: &str) -> String {
    std::fs::read_to_string(workspace().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Returns the relative path and the content of every Rust file in the workspace.
fn sources() -> &'static [(String, String)] {
    static SOURCES: LazyLock<Vec<(String, String)>> = LazyLock::new(|| {
        let mut found = Vec::new();
        for directory in crates::directories().filter(|directory| !directory.contains('/')) {
            rust_files(&workspace().join(directory), &mut found);
        }
        assert!(found.len() > 50, "the walk found only {} files", found.len());
        let paths = found.iter().map(|path| path.strip_prefix(workspace()).unwrap().display());
        paths.map(|path| (path.to_string(), read(&path.to_string()))).collect()
    });
    &SOURCES
}

fn assert_no_offenders(rule: &str, offenders: &[String]) {
    assert!(offenders.is_empty(), "{rule}:\n  {}", offenders.join("\n  "));
}

#[test]
fn every_file_has_a_module_comment() {
    let undocumented =
        |(path, text): &(String, String)| (!text.starts_with("//!")).then(|| path.clone());
    assert_no_offenders(
        "these files do not begin with //!",
        &sources().iter().filter_map(undocumented).collect::<Vec<_>>(),
    );
}

#[test]
fn no_file_is_too_long() {
    let long = |(path, text): &(String, String)| {
        let lines = text.lines().count();
        (lines > FILE_LINES_MAX).then(|| format!("{path}: {lines} lines"))
    };
    let too_long: Vec<_> = sources().iter().filter_map(long).collect();
    assert_no_offenders(&format!("these files have more than {FILE_LINES_MAX} lines"), &too_long);
}

#[test]
fn no_unfinished_work_markers() {
    let open = |(path, text): &(String, String)| {
        UNFINISHED.iter().find(|mark| text.contains(**mark)).map(|mark| format!("{path}: {mark}"))
    };
    assert_no_offenders("unfinished work", &sources().iter().filter_map(open).collect::<Vec<_>>());
}

#[test]
fn pure_code_has_no_side_effects() {
    for prefix in PURE {
        let exists = sources().iter().any(|(path, _)| path.starts_with(prefix));
        assert!(exists, "{prefix} does not exist: update PURE");
    }
    let impure = |(path, text): &(String, String)| {
        let pure = PURE.iter().any(|prefix| path.starts_with(prefix)) && !path.contains("tests");
        let word = IMPURE_WORDS.iter().find(|word| text.contains(**word));
        word.filter(|_| pure).map(|word| format!("{path}: {word}"))
    };
    assert_no_offenders(
        "pure code uses I/O, a clock or randomness",
        &sources().iter().filter_map(impure).collect::<Vec<_>>(),
    );
}

/// Scheduled delivery reaches this code only through its topic extension and its component.
#[test]
fn the_data_path_does_not_mention_schedule_topics() {
    let terms = [
        "schedule topic",
        "schedule_topic",
        "schedule partition",
        "schedule log",
        "scheduleconfig",
        "is_schedule(",
        "broker_schedule",
        "scheduled delivery",
        "schedule_target",
        "barnabas.schedule",
        "barnabas-schedule",
        "progress record",
    ];
    let mut offenders = Vec::new();
    for prefix in [
        "storage/",
        "broker/core/replication/",
        "broker/data-plane/src/handlers/produce",
        "broker/data-plane/src/handlers/fetch",
    ] {
        let files: Vec<_> = sources().iter().filter(|(path, _)| path.starts_with(prefix)).collect();
        assert!(!files.is_empty(), "{prefix} does not exist: update this test");
        for (path, text) in files {
            let text = text.to_lowercase();
            let found = terms.iter().filter(|term| text.contains(**term));
            offenders.extend(found.map(|term| format!("{path}: {term}")));
        }
    }
    assert_no_offenders("these files must use an extension point instead", &offenders);
}

/// Code that parses untrusted bytes must not panic. Clippy enforces that, and this test checks that the lints stay
/// enabled. `unwrap` is denied in all crates.
#[test]
fn codec_and_storage_deny_panics() {
    for (name, lints) in [
        (
            "protocol-codec",
            &["clippy::expect_used", "clippy::panic", "clippy::indexing_slicing"][..],
        ),
        ("storage/crates/fs", &["clippy::expect_used", "clippy::panic"]),
        ("storage", &["clippy::expect_used", "clippy::panic"]),
    ] {
        let lib = std::fs::read_to_string(workspace().join(name).join("src/lib.rs")).unwrap();
        for lint in lints {
            assert!(lib.contains("deny(") && lib.contains(lint), "{name} does not deny {lint}");
        }
    }
    let workspace_lints = std::fs::read_to_string(workspace().join("Cargo.toml")).unwrap();
    assert!(workspace_lints.contains("unwrap_used = \"deny\""));
}

/// Each API has a schema, a handler and a test file that are named after it. A private JSON API is registered instead
/// of having a file in `handlers`.
#[test]
fn every_served_api_has_its_three_files() {
    let dispatch = read("broker/data-plane/src/api.rs");
    let table = dispatch.split("=> { $generate! {").nth(1).unwrap().split("\n}").next().unwrap();
    let modules: Vec<(&str, &str)> = table
        .lines()
        .filter(|row| row.contains("..="))
        .filter_map(|row| row.split_whitespace().nth(2)?.split_once("::"))
        .collect();
    assert!(modules.len() >= 32, "only {} rows were read", modules.len());
    let json_apis = read("broker/server/src/handlers/json_api.rs");
    let mut missing = Vec::new();
    for (group, module) in modules {
        let handlers = if group == "data" {
            "broker/data-plane/src/handlers"
        } else {
            "broker/server/src/handlers"
        };
        let locations =
            [("protocol-codec/schema/api", "txt"), (handlers, "rs"), ("tests/tests/it/api", "rs")];
        let is_registered = json_apis.contains(&format!("\n    {module} => "));
        for (dir, extension) in locations {
            let path = format!("{dir}/{module}.{extension}");
            if !(workspace().join(&path).is_file() || is_registered && dir.ends_with("handlers")) {
                missing.push(path);
            }
        }
    }
    assert_no_offenders("served APIs without a file", &missing);
}
