//! Checks the repository conventions from CONTRIBUTING.md that can be automated.

use std::path::{Path, PathBuf};
use tests::environment::workspace;

/// The maximum length of a source file. Split longer files by operation.
const FILE_LINES_MAX: usize = 600;

/// The crates in dependency order. Each may use only earlier ones.
const CRATES: [&str; 5] = ["protocol-codec", "storage", "controller", "broker", "tests"];

/// Deterministic code, which must not use files, sockets, clocks or randomness.
const PURE: [&str; 12] = [
    "protocol-codec/src",
    "controller/src/state",
    "controller/src/image",
    "broker/src/group/classic",
    "broker/src/group/consumer",
    "broker/src/group/modern",
    "broker/src/group/offsets",
    "broker/src/group/share",
    "broker/src/group/streams",
    "broker/src/share/partition",
    "broker/src/transaction/machine",
    "storage/src/log/producer_state",
];

/// Paths that pure code must not mention.
const IMPURE_WORDS: [&str; 6] =
    ["std::fs", "std::net", "Instant::now", "SystemTime::now", "tokio::time", "rand::"];

/// Markers of unfinished work, split so that this file does not match them.
const UNFINISHED: [&str; 5] = [
    concat!("to", "do!("),
    concat!("unimpl", "emented!("),
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
    concat!("#[ig", "nore"),
];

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

/// Returns the relative path and the content of every Rust file in the workspace.
fn sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for crate_name in CRATES {
        rust_files(&workspace().join(crate_name), &mut found);
    }
    assert!(found.len() > 50, "the walk found only {} files", found.len());
    let relative = |path: &PathBuf| path.strip_prefix(workspace()).unwrap().display().to_string();
    found.iter().map(|path| (relative(path), std::fs::read_to_string(path).unwrap())).collect()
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

#[test]
fn crate_dependencies_follow_the_layering() {
    for (index, name) in CRATES.iter().enumerate() {
        let manifest = std::fs::read_to_string(workspace().join(name).join("Cargo.toml")).unwrap();
        let dependencies = manifest.split("[dependencies]").nth(1).unwrap_or_default();
        for later in &CRATES[index..] {
            let used = dependencies.lines().any(|line| {
                line.split(['.', ' ', '=']).next().is_some_and(|dependency| dependency == *later)
            });
            assert!(
                !used,
                "{name} must not depend on {later}: the order is {}",
                CRATES.join(" <- ")
            );
        }
    }
}

/// The modules of `storage`, lowest first. Each may use only earlier ones.
const STORAGE_LAYERS: [&str; 9] =
    ["fs", "files", "data_dirs", "segment", "journal", "log", "cleaner", "log_manager", "inspect"];

#[test]
fn storage_modules_follow_the_layering() {
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        let Some(inside) = path.strip_prefix("storage/src/") else { continue };
        let module = inside.split(['/', '.']).next().unwrap_or_default();
        let Some(index) = STORAGE_LAYERS.iter().position(|name| *name == module) else { continue };
        if inside.contains("tests") {
            continue;
        }
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
        for line in lines {
            let used = line.split("crate::").nth(1).unwrap_or_default();
            // The crate root re-exports items from all layers.
            let is_reexport = used.starts_with(|c: char| c.is_uppercase() || c == '{')
                && !used.starts_with("TopicPartition;");
            let later = STORAGE_LAYERS[index + 1..]
                .iter()
                .any(|name| used.starts_with(&format!("{name}::")));
            if is_reexport || later {
                offenders.push(format!("{path}: {line}"));
            }
        }
    }
    assert_no_offenders(&format!("the layer order is {}", STORAGE_LAYERS.join(" <- ")), &offenders);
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

/// Checks relative links and source paths in the Markdown files.
#[test]
fn documentation_links_resolve() {
    let pages = ["", "docs"].iter().flat_map(|dir| std::fs::read_dir(workspace().join(dir)));
    let pages = pages.flatten().flatten().map(|entry| entry.path());
    let (mut seen, mut broken) = (0, Vec::new());
    for page in pages.filter(|path| path.extension().is_some_and(|extension| extension == "md")) {
        let text = std::fs::read_to_string(&page).unwrap();
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        let links = links.filter(|link| !link.is_empty() && !link.contains("://"));
        let links = links.map(|link| (page.parent().unwrap().join(link), link));
        let is_path = |span: &&str| {
            CRATES.iter().any(|name| span.strip_prefix(name).is_some_and(|r| r.starts_with('/')))
                && !span.contains(['{', '<', '*', ':', ' ', '\n'])
        };
        let paths = text.split('`').filter(is_path).map(|path| (workspace().join(path), path));
        for (target, named) in links.chain(paths) {
            seen += 1;
            if !target.exists() {
                broken.push(format!("{}: {named}", page.display()));
            }
        }
    }
    assert!(seen > 50, "only {seen} were found");
    assert_no_offenders("broken links in the documentation", &broken);
}

/// Each API has a schema, a handler and a test file that are named after it.
#[test]
fn every_served_api_has_its_three_files() {
    let dispatch =
        std::fs::read_to_string(workspace().join("broker/crates/server/src/api.rs")).unwrap();
    let table = dispatch.split("\napis! {").nth(1).unwrap().split("\n}").next().unwrap();
    let modules: Vec<&str> = table
        .lines()
        .filter(|row| row.contains("..="))
        .filter_map(|row| row.split_whitespace().nth(2))
        .collect();
    assert!(modules.len() >= 32, "only {} rows were read", modules.len());
    let locations = [
        ("protocol-codec/schema/api", "txt"),
        ("broker/src/handlers", "rs"),
        ("tests/tests/it/api", "rs"),
    ];
    let mut missing = Vec::new();
    for module in modules {
        for (dir, extension) in locations {
            let path = format!("{dir}/{module}.{extension}");
            if !workspace().join(&path).is_file() {
                missing.push(path);
            }
        }
    }
    assert_no_offenders("served APIs without a file", &missing);
}
