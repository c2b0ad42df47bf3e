//! Checks that the files in the repository root agree with the guides and with each other.

use std::collections::BTreeSet;
use std::fs;

use super::{assert_no_offenders, read, workspace};

/// In a guide, each of these texts precedes the name of a file or directory that the reader creates.
const CREATED_AFTER: [&str; 8] = [
    "barnabas certificate ",
    "cat >",
    "cat > ",
    "json >",
    "properties >",
    "mkdir ",
    "log.dirs=",
    "--cookie-jar ",
];

/// Returns the names that the guides create in the current directory.
fn created_by_guides() -> BTreeSet<String> {
    let mut text = read("README.md");
    for section in ["docs/start", "docs/develop", "docs/operate", "docs/reference"] {
        for page in fs::read_dir(workspace().join(section)).unwrap() {
            text += &fs::read_to_string(page.unwrap().path()).unwrap();
        }
    }
    let text = text.replace("$PWD/", "");
    let rests = CREATED_AFTER.iter().flat_map(|prefix| text.split(*prefix).skip(1));
    let names = rests.filter_map(|rest| rest.split([' ', '\n', '`', '/']).next());
    names.filter(|name| name.starts_with(char::is_lowercase)).map(str::to_owned).collect()
}

/// Returns whether a line of an ignore file, with at most one wildcard in its last part, matches a name in the root.
fn matches(line: &str, name: &str) -> bool {
    let pattern = line.trim_start_matches("**").trim_start_matches('/');
    match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => pattern == name,
    }
}

#[test]
fn git_and_docker_ignore_the_keys_and_data_of_the_guides() {
    let mut names = created_by_guides();
    assert!(names.contains("node.pem") && names.contains("bucket"), "found only {names:?}");
    // No command names these files when it creates them.
    names.extend(["barnabas-data", "ca.key", ".env", "values.yaml"].map(str::to_owned));
    for file in [".gitignore", ".dockerignore"] {
        let patterns = read(file);
        let is_exposed = |name: &&String| !patterns.lines().any(|line| matches(line, name));
        let exposed: Vec<String> = names.iter().filter(is_exposed).cloned().collect();
        assert_no_offenders(&format!("add these names to {file}"), &exposed);
    }
}

/// With another version, rustup would download a second toolchain in every build.
#[test]
fn the_image_and_ci_use_the_pinned_toolchain() {
    let toolchain = read("rust-toolchain.toml");
    let channel = toolchain.lines().find_map(|line| line.strip_prefix("channel = ")).unwrap();
    for file in ["Dockerfile", ".github/workflows/ci.yml"] {
        let text = read(file);
        let rests =
            [" rust:", "rustup default "].into_iter().flat_map(|prefix| text.split(prefix).skip(1));
        let versions: BTreeSet<_> =
            rests.filter_map(|rest| rest.split(['-', ' ', '\n']).next()).collect();
        assert_eq!(versions, BTreeSet::from([channel.trim_matches('"')]), "{file}");
    }
}
