//! Checks the dependencies between the crates of the workspace. ARCHITECTURE.md describes their layers.

use std::collections::{BTreeMap, BTreeSet};

use super::dependencies::manifest;
use super::{assert_no_offenders, read};

/// The directory of each crate, and the earlier crates that it may use. It may also use all crates that those may use.
/// Names omit the prefix `broker-`. Dev-dependencies only have to follow the order of the folders.
const ALLOWED: &[(&str, &str)] = &[
    ("controller/crates/protobuf-build", ""),
    ("broker/rng", ""),
    ("protocol-codec", ""),
    ("storage/crates/fs", "seeded-rng"),
    ("storage/crates/types", "protocol-codec"),
    ("storage", "storage-fs storage-types"),
    ("broker/common", "protocol-codec storage-fs"),
    ("controller", "node-common storage-types"),
    ("broker/config", "controller"),
    ("broker/features/bucket", "config"),
    ("broker/network/security", "config"),
    ("broker/network/quota", "security"),
    ("broker/features/schema", "security"),
    ("broker/features/telemetry", "security"),
    ("broker/network/transport", "security"),
    ("broker/network/http", "transport"),
    ("broker/network/client", "transport"),
    ("broker/network/quorum", "client"),
    ("broker/features/import", "config storage"),
    ("broker/core/coordinator", "security storage"),
    ("broker/core/metrics", "security storage"),
    ("broker/core/replication", "client metrics"),
    ("broker/core/component", "replication"),
    ("broker/features/balancer", "component"),
    ("broker/features/schedule", "component"),
    ("broker/features/tier", "bucket component"),
    ("broker/features/transit", "tier"),
    ("broker/features/registry", "component coordinator http schema"),
    ("broker/features/restore", "coordinator schedule tier"),
    ("broker/features/mirror", "component coordinator"),
    ("broker/data-plane", "quorum quota restore"),
    ("broker/server", "balancer data-plane import mirror registry telemetry transit"),
    ("broker/tools/records", "client schedule schema"),
    ("broker/tools/admin", "records"),
    ("broker/tools/console", "admin http server"),
    ("broker/allocator", ""),
    ("broker", "allocator console"),
    ("tests", "bucket storage"),
    ("tests/bench", "quota replication tests"),
    ("tests/simulation/hooks", ""),
    ("tests/simulation", "admin server simulation-hooks"),
    ("tests/tidy", ""),
    ("tests/xtask", ""),
];

/// Crates, the crates that [`ALLOWED`] must never let them reach, and the reason.
const FORBIDDEN: &[(&str, &str, &str)] = &[
    ("node-common", "controller storage", "utilities are at the bottom"),
    ("storage", "node-common", "the storage engine uses no async runtime"),
    (
        "controller config security transport client",
        "storage",
        "an edit to the storage engine must not rebuild the metadata and network code",
    ),
    (
        "storage metrics replication component coordinator",
        "balancer bucket import mirror registry restore schedule schema telemetry tier transit",
        "optional features plug into extension points",
    ),
    (
        "data-plane",
        "balancer import mirror registry schema telemetry transit",
        "the server creates these features, so that an edit to one does not rebuild the request path",
    ),
    ("broker", "simulation-hooks", "only a patched copy of the sources has the hooks"),
    ("server", "admin records", "an edit to the tools must not rebuild the server"),
];

/// Returns the directories of all crates.
pub(super) fn directories() -> impl Iterator<Item = &'static str> {
    ALLOWED.iter().map(|(directory, _)| *directory)
}

/// Returns the short name of the package in a manifest or in an entry of the lock file.
fn package_name(text: &str) -> String {
    let name = text.lines().find_map(|line| line.strip_prefix("name = ")).unwrap();
    name.trim_matches('"').trim_start_matches("broker-").to_owned()
}

/// Returns, for each crate, all crates that it may use.
fn reachable() -> BTreeMap<String, BTreeSet<&'static str>> {
    let mut graph = BTreeMap::<String, BTreeSet<&str>>::new();
    for (directory, allowed) in ALLOWED {
        let mut all = BTreeSet::new();
        for name in allowed.split_whitespace() {
            assert!(graph.contains_key(name), "{name} must precede {directory} in ALLOWED");
            all.extend(graph[name].iter().copied().chain([name]));
        }
        graph.insert(package_name(&manifest(directory)), all);
    }
    graph
}

/// Returns the short names in those tables of dependencies whose names `is_selected` accepts.
fn dependencies(manifest: &str, is_selected: fn(&str) -> bool) -> impl Iterator<Item = &str> {
    let tables = manifest.split("\n[").filter_map(|table| table.split_once("]\n"));
    tables
        .filter(move |(name, _)| name.ends_with("dependencies") && is_selected(name))
        .flat_map(|(_, entries)| entries.lines())
        .filter_map(|entry| entry.trim_start_matches("broker-").split(['.', ' ']).next())
}

/// Returns the crates of the workspace that a manifest uses although [`ALLOWED`] does not let it.
fn violations(manifest: &str) -> Vec<String> {
    let graph = reachable();
    let user = package_name(manifest);
    dependencies(manifest, |table| !table.ends_with("dev-dependencies"))
        .filter(|used| graph.contains_key(*used) && !graph[&user].contains(*used))
        .map(|used| format!("{user} uses {used}"))
        .collect()
}

#[test]
fn every_crate_is_in_the_table() {
    let graph = reachable();
    let lock_file = read("Cargo.lock");
    let packages = lock_file.split("[[package]]").skip(1);
    let local = packages.filter(|entry| !entry.contains("\nsource = ")).map(package_name);
    let missing: Vec<_> = local.filter(|name| !graph.contains_key(name)).collect();
    assert_no_offenders(concat!("add these crates to ALLOWED in ", file!()), &missing);
}

#[test]
fn crates_use_only_allowed_dependencies() {
    let offenders: Vec<_> = directories().flat_map(|path| violations(&manifest(path))).collect();
    assert_no_offenders(concat!("these dependencies are not in ALLOWED in ", file!()), &offenders);
}

#[test]
fn the_table_allows_no_forbidden_dependency() {
    let graph = reachable();
    for (users, forbidden, reason) in FORBIDDEN {
        for used in forbidden.split(' ') {
            assert!(graph.contains_key(used), "{used} does not exist: update FORBIDDEN");
            for user in users.split(' ') {
                assert!(!graph[user].contains(used), "{user} must not reach {used}: {reason}");
            }
        }
    }
}

/// Returns the line of `members` in the workspace's manifest that lists the crate in `directory`.
fn layer(directory: &str) -> usize {
    let workspace = read("Cargo.toml");
    let (_, members) = workspace.split_once("\nmembers = [\n").unwrap();
    let (parent, _) = directory.rsplit_once('/').unwrap_or_default();
    let patterns = [format!("\"{directory}\""), format!("\"{parent}/*\"")];
    let mut lines = members.lines().take_while(|line| *line != "]");
    let layer = lines.position(|line| patterns.iter().any(|pattern| line.contains(pattern)));
    layer.unwrap_or_else(|| panic!("{directory} is not a member of the workspace"))
}

#[test]
fn folders_form_no_cycle_even_in_tests() {
    let layers: BTreeMap<_, _> = directories()
        .map(|directory| (package_name(&manifest(directory)), layer(directory)))
        .collect();
    let mut offenders = Vec::new();
    for manifest in directories().map(manifest) {
        let user = package_name(&manifest);
        let used = dependencies(&manifest, |_| true);
        let later =
            used.filter(|used| layers.get(*used).is_some_and(|layer| *layer > layers[&user]));
        offenders.extend(later.map(|used| format!("{user} uses {used}")));
    }
    assert_no_offenders("these crates use a later line of `members` in Cargo.toml", &offenders);
}

#[test]
fn upward_and_sideways_dependencies_are_found() {
    let manifest = "[package]\nname = \"broker-security\"\n\
                    [dependencies]\nbytes = \"1\"\ncontroller.workspace = true\nstorage = {}\n\
                    [target.'cfg(unix)'.dependencies]\nbroker-client.workspace = true\n\
                    [dev-dependencies]\nbroker-server.workspace = true\n";
    assert_eq!(violations(manifest), ["security uses storage", "security uses client"]);
}
