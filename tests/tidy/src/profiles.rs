//! Checks the rules of `docs/internals/build-time.md` for the release profile, with the dependency graph of `cargo tree`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use super::{assert_no_offenders, crates, dependencies, read, sources, workspace};

/// Returns the packages to which a profile gives one of these optimization levels.
fn packages_at(profile: &str, levels: &[&str]) -> BTreeSet<String> {
    let manifest = read("Cargo.toml");
    let (_, rest) = manifest.split_once(&format!("[profile.{profile}.package]\n")).unwrap();
    let lines = rest.lines().take_while(|line| !line.starts_with('['));
    let entries = lines.filter_map(|line| line.split_once(".opt-level = "));
    entries.filter(|(_, level)| levels.contains(level)).map(|(name, _)| name.to_owned()).collect()
}

/// Returns the distinct lines of `cargo tree`.
fn tree(arguments: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none"]).args(arguments).current_dir(workspace());
    // `tests/isolate` removes the compiler from the `PATH`.
    cargo.env("RUSTC", Path::new(env!("CARGO")).with_file_name("rustc"));
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn published_artifacts_optimize_every_crate() {
    let optimized = packages_at("dist", &["\"s\"", "2", "3"]);
    let unoptimized = packages_at("release", &["0"]);
    assert!(unoptimized.contains("broker-server"), "found only {unoptimized:?}");
    let missing: Vec<_> = unoptimized.difference(&optimized).cloned().collect();
    assert_no_offenders("add these crates to [profile.dist.package]", &missing);
}

/// At level "s", a crate calls the copies of generic functions that its dependencies have compiled.
#[test]
fn no_crate_that_is_optimized_for_size_uses_an_unoptimized_one() {
    let unoptimized = packages_at("release", &["0"]);
    let overridden = packages_at("release", &["0", "2", "3"]);
    let name = |line: &str| line.split(' ').next().unwrap().to_owned();
    let mut offenders = Vec::new();
    for directory in crates::directories().filter(|directory| !directory.starts_with("tests")) {
        let user = dependencies::manifest(directory).split('"').nth(1).unwrap().to_owned();
        if !overridden.contains(&user) {
            let used = tree(&["--edges", "normal", "--package", &user]);
            let used = used.iter().map(|line| name(line)).filter(|used| unoptimized.contains(used));
            offenders.extend(used.map(|used| format!("{user} uses {used}")));
        }
    }
    assert_no_offenders("give these users level 0 or 2 in [profile.release.package]", &offenders);
}

#[test]
fn the_tests_enable_no_additional_feature_in_the_product() {
    let product = tree(&["--format", "{p} [{f}]", "--edges", "normal,build"]);
    let tests = tree(&["--format", "{p} [{f}]", "--workspace"]);
    let changed: Vec<_> = product.difference(&tests).cloned().collect();
    let rule = "`./test` would compile these crates again: add its features to `testing` in broker/server/Cargo.toml";
    assert_no_offenders(rule, &changed);
}

/// The suites name their targets, so that `./test` does not build those of `./test full`.
#[test]
fn a_suite_runs_every_test_target() {
    let suites = read("tests/xtask/src/suites.rs");
    let mut options = BTreeSet::new();
    for directory in crates::directories() {
        for (path, text) in sources() {
            let Some(path) = path.strip_prefix(&format!("{directory}/")) else { continue };
            let first_name = |rest: &str| rest.split(['/', '.']).next().unwrap().to_owned();
            if let Some(rest) = path.strip_prefix("tests/") {
                options.insert(format!("--test {}", first_name(rest)));
            } else if let Some(rest) = path.strip_prefix("src/bin/")
                && text.contains("#[test]")
            {
                options.insert(format!("--bin {}", first_name(rest)));
            }
        }
    }
    assert!(options.contains("--test short") && options.contains("--bin compare"), "{options:?}");
    let missing: Vec<_> = options.into_iter().filter(|option| !suites.contains(option)).collect();
    assert_no_offenders("add these targets to tests/xtask/src/suites.rs", &missing);
}
