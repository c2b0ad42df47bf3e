//! Checks the dependencies in the Cargo manifests.

use std::collections::BTreeSet;
use std::path::Path;

use super::lexer::{Token, product_code, starts_with, tokenize};
use super::{assert_no_offenders, crates, read, sources};

/// The fuzz targets, which are a package outside the workspace.
const FUZZ: &str = "tests/fuzz";

/// Returns the name and the line of each entry in one table of a manifest.
fn entries<'a>(manifest: &'a str, table: &str) -> Vec<(&'a str, &'a str)> {
    let header = format!("[{table}]");
    let lines = manifest.lines().skip_while(|line| *line != header).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    let lines = lines.filter(|line| line.starts_with(char::is_alphabetic));
    lines.map(|line| (line.split(['.', ' ', '=']).next().unwrap(), line)).collect()
}

pub(super) fn manifest(directory: &str) -> String {
    read(&format!("{directory}/Cargo.toml"))
}

/// Returns the first segment of every path and import.
fn path_roots(tokens: &[Token<'_>]) -> Vec<String> {
    let is_root = |w: &&[Token<'_>]| w[0].text == "use" || (w[0].text != "::" && w[2].text == "::");
    tokens.windows(3).filter(is_root).map(|window| window[1].text.to_owned()).collect()
}

/// Returns the entries of `manifest` that none of `files` uses. A regular dependency that only `#[cfg(test)]` items use
/// counts as unused.
fn unused(manifest: &str, files: &[String]) -> Vec<String> {
    let all: BTreeSet<_> = files.iter().flat_map(|text| path_roots(&tokenize(text))).collect();
    let product: BTreeSet<_> =
        files.iter().flat_map(|text| path_roots(&product_code(text))).collect();
    let mut unused = Vec::new();
    for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
        for (name, line) in entries(manifest, table) {
            let is_required = table == "dependencies" && !line.contains("optional = true");
            let roots = if is_required { &product } else { &all };
            if !roots.contains(&name.replace('-', "_")) {
                unused.push(format!("[{table}] {name}"));
            }
        }
    }
    unused
}

/// Returns the content of a package's files, including those that it names in `#[path]` attributes.
fn package_files(directory: &str) -> Vec<String> {
    let owner = |path: &str| {
        let packages = crates::directories().chain([FUZZ]);
        packages.filter(|package| Path::new(path).starts_with(package)).max_by_key(|p| p.len())
    };
    let mut files = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| owner(path) == Some(directory)) {
        files.push(text.clone());
        if text.contains("#[path") {
            let tokens = tokenize(text);
            for attribute in tokens.windows(5).filter(|w| starts_with(w, &["#", "[", "path"])) {
                let included = Path::new(path).with_file_name(attribute[4].text.trim_matches('"'));
                files.push(read(included.to_str().unwrap()));
            }
        }
    }
    files
}

#[test]
fn every_dependency_is_used() {
    let mut offenders = Vec::new();
    let mut manifests = String::new();
    for directory in crates::directories().chain([FUZZ]) {
        let manifest = manifest(directory);
        let unused = unused(&manifest, &package_files(directory));
        offenders.extend(unused.iter().map(|entry| format!("{directory}: {entry}")));
        manifests += &manifest;
    }
    for (name, _) in entries(&manifest("."), "workspace.dependencies") {
        let inherits = [format!("\n{name}.workspace"), format!("\n{name} = {{ workspace")];
        if !inherits.iter().any(|entry| manifests.contains(entry)) {
            offenders.push(format!("[workspace.dependencies] {name}"));
        }
    }
    assert_no_offenders("unused dependencies", &offenders);
}

/// Cargo only warns if a patch no longer applies, and the original `protobuf-build` works on x86-64 Linux.
#[test]
fn no_dependency_needs_protoc() {
    const NEED_PROTOC: [&str; 5] =
        ["protobuf-build", "protobuf-src", "prost-build", "protoc", "protoc-bin-vendored"];
    for directory in [".", FUZZ] {
        let lock_file = read(&format!("{directory}/Cargo.lock"));
        let external = lock_file.split("[[package]]").filter(|entry| entry.contains("\nsource = "));
        let names: Vec<_> = external.filter_map(|entry| entry.split('"').nth(1)).collect();
        assert!(names.contains(&"raft-proto"), "{directory}/Cargo.lock does not list raft-proto");
        for name in NEED_PROTOC {
            assert!(
                !names.contains(&name),
                "{directory}/Cargo.lock has {name}, which needs protoc: see [patch.crates-io]"
            );
        }
    }
}

#[test]
fn unused_dependencies_are_found() {
    let manifest = "[dependencies]\nbroker-server.workspace = true\nb = \"1\"\nc = \"1\"\n\n\
                    [dev-dependencies]\nd = \"1\"\ne = \"1\"\n";
    let source = "use broker_server::b::X; // e::X\n#[cfg(test)]\nfn f() { c::f(d::X) }";
    let expected = ["[dependencies] b", "[dependencies] c", "[dev-dependencies] e"];
    assert_eq!(unused(manifest, &[source.to_owned()]), expected);
}
