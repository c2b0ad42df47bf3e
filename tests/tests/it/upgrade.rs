//! The compatibility of the stored formats (docs/reference/file-formats.md).
//!
//! `tests/fixtures/releases` has the data and the bucket of each release. Every later build must serve them, and must
//! keep their formats until the operator raises `barnabas.version`. Only the fixture in `next` can be recorded.

mod check;
mod definitions;
mod ecosystem;
mod frozen;
mod inventory;
mod other_formats;
mod script;
mod write;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use tests::barnabas::Node;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::wait_until;
use tests::environment::workspace;
use tests::mirror::{CONFIG_DIR_KEY, Sources};
use tests::registry::Registry;
use tests::schedule::now_ms;
use tests::secured::Secured;
use tests::tool::output_of;

use self::script::Cli;

/// The broker's wall clock while a fixture is written, in seconds since 1970. The checks set the clock to shortly after
/// it, so that no record, offset, producer or transaction expires as the fixture ages.
const WRITTEN_AT: i64 = 1_750_000_000;

/// The broker's wall clock at the start of the checks. It is within the timeout of the open transaction.
const CHECKED_AT: i64 = WRITTEN_AT + 200;

/// The archive in the directory of a release. It has the three folders below.
const ARCHIVE: &str = "data.tar.gz";
/// A node and its bucket after a power failure.
const KILLED: &str = "killed";
/// A copy of that node after a restart and a clean shutdown.
const STOPPED: &str = "stopped";
/// A node that `kafka-storage format` has prepared.
const FORMATTED: &str = "formatted";

const METADATA_DIR: &str = "__cluster_metadata-1";
const SCRAM_USER: &str = "carol";
const SCRAM_PASSWORD: &str = "fixture-secret";

/// The fixture of the unreleased formats. It has only the files in which this build differs from the last release.
const NEXT: &str = "next";
const DEFINITIONS: &str = "definitions.txt";

const REGENERATE: &str = "run `BARNABAS_WRITE_FIXTURE=1 ./test upgrade fixture_has`";

/// A stopped single node with SASL, ACLs, a bucket, a schema registry and a shifted clock.
struct FixtureNode {
    node: Node,
    secured: Secured,
    sources: Sources,
    clock: Clock,
}

impl FixtureNode {
    /// Creates a node without data, whose clock shows `time` now.
    fn new(time: i64) -> Self {
        let clock = Clock::new();
        let sources = Sources::default();
        clock.set(time - now_ms() / 1000);
        let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
        let mut node = script::configured(secured.node(), &clock)
            .with(CONFIG_DIR_KEY, sources.dir())
            .with("delegation.token.secret.key", "fixture-key");
        let _ = Registry::on(&mut node);
        let mut fixture = Self { node, secured, sources, clock };
        fs::create_dir(fixture.bucket()).unwrap();
        fixture.node.set("barnabas.tier.url", &format!("file://{}", fixture.bucket().display()));
        fixture
    }

    /// Creates a node with these paths of a release's archive.
    fn unpack(release: &Path, paths: &[&str]) -> Self {
        let fixture = Self::new(CHECKED_AT);
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(release.join(ARCHIVE)).arg("-C").arg(fixture.node.scratch());
        let _ = output_of(tar.arg("--strip-components=1").args(paths), "").ok();
        fixture
    }

    /// Creates a node that has only been formatted, with the bucket and the profile of [`STOPPED`].
    fn for_restore(release: &Path) -> Self {
        Self::unpack(release, &[FORMATTED, "stopped/bucket", "stopped/barnabas"])
    }

    fn bucket(&self) -> PathBuf {
        self.node.scratch().join("bucket")
    }

    fn admin(&self) -> Client {
        Client::connect_as(&self.secured.admin(), &self.node.bootstrap())
    }

    /// Returns a CLI with these connection options, which keeps its profiles next to the node's data.
    fn cli_with(&self, options: &str) -> Cli {
        let mut runner = self.clock.runner();
        runner.push(format!("XDG_CONFIG_HOME={}", self.node.scratch().display()));
        Cli::new(runner, format!("{options} -b {}", self.node.bootstrap()))
    }

    /// Returns a CLI that authenticates as a super user, with the profile of the fixture.
    fn cli(&self) -> Cli {
        self.cli_with("--profile fixture")
    }

    /// Returns the path of the newest metadata snapshot.
    fn snapshot(&self) -> Option<PathBuf> {
        let files = files_in(&self.node.data().join(METADATA_DIR)).into_iter();
        files.filter(|path| path.extension().is_some_and(|name| name == "checkpoint")).max()
    }
}

/// Returns the sorted entries of a directory.
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.collect::<BTreeSet<_>>().into_iter().collect()
}

fn fixtures_folder() -> PathBuf {
    workspace().join("tests/fixtures/releases")
}

/// Returns the directories of all releases, oldest first, and then [`NEXT`] if it has the file `name`.
fn fixtures_with(name: &str) -> Vec<PathBuf> {
    let next = Some(fixtures_folder().join(NEXT)).filter(|next| next.join(name).exists());
    frozen::releases().chain(next).collect()
}

/// Returns the directory with the newest archive.
fn current_fixture() -> PathBuf {
    fixtures_with(ARCHIVE).pop().unwrap()
}

fn unpack_all(release: &Path) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(release.join(ARCHIVE)).arg("-C").arg(directory.path());
    let _ = output_of(&mut tar, "").ok();
    directory
}

/// Stores a file in the fixture [`NEXT`] if `BARNABAS_WRITE_FIXTURE` is set.
fn save_if_requested(name: &str, bytes: &[u8]) {
    if std::env::var_os("BARNABAS_WRITE_FIXTURE").is_some() {
        let next = fixtures_folder().join(NEXT);
        fs::create_dir_all(&next).unwrap();
        fs::write(next.join(name), bytes).unwrap();
    }
}

/// Serves the data of each release, writes to it, and asserts that the release could still read all files.
#[allow(clippy::print_stdout, reason = "the test harness shows it with a failure")]
fn serve_every_release(state: &str) {
    for release in fixtures_with(ARCHIVE) {
        println!("Checking {}", release.display());
        let fixture = FixtureNode::unpack(&release, &[state]);
        check::check(&fixture, state);
        let known = inventory::versions(unpack_all(&release).path());
        let written = inventory::versions(fixture.node.scratch());
        let newer: Vec<_> = written.difference(&known).collect();
        assert!(newer.is_empty(), "these formats need a new level of barnabas.version: {newer:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn killed_node_of_every_release_is_served_in_its_formats() {
    serve_every_release(KILLED);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn stopped_node_of_every_release_is_served_in_its_formats() {
    serve_every_release(STOPPED);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn bucket_of_every_release_is_restored() {
    for release in fixtures_with(ARCHIVE) {
        println!("Checking {}", release.display());
        check::restore(&FixtureNode::for_restore(&release));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn a_log_directory_gets_format_2_when_the_feature_level_is_raised() {
    let fixture = FixtureNode::unpack(&frozen::releases().next().unwrap(), &[STOPPED]);
    let data = fixture.node.data();
    let formats = || [1, 2].map(|it| data.join(format!("barnabas-format.v{it}")).exists());
    let broker = fixture.node.start();
    assert_eq!(formats(), [true, false]);
    let _ = fixture.cli().run("feature upgrade --all --yes", "").ok();
    wait_until("the directory has format 2", || (formats() == [false, true]).then_some(()));
    broker.kill();
    fixture.node.start().stop();
    assert_eq!(formats(), [false, true]);
}

/// With `BARNABAS_WRITE_FIXTURE=1`, this test first records the archive of [`NEXT`] if there is a new format.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn fixture_has_every_format_that_this_build_writes() {
    let directory = write::write();
    let written = inventory::versions(directory.path());
    inventory::assert_complete(&written);
    if !written.is_subset(&inventory::versions(unpack_all(&frozen::last_release()).path())) {
        save_if_requested(ARCHIVE, &write::pack(directory.path()));
    }

    let stored = unpack_all(&current_fixture());
    let known = inventory::versions(stored.path());
    inventory::assert_complete(&known);
    let missing: Vec<_> = written.difference(&known).collect();
    assert!(missing.is_empty(), "the fixture lacks {missing:?}: {REGENERATE}");
    for path in write::REPRODUCIBLE {
        let [new, old] = [&directory, &stored].map(|it| fs::read(it.path().join(path)).unwrap());
        assert!(new == old, "this build writes other bytes to {path} than the fixture has");
    }
}
