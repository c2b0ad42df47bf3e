//! The compatibility of the on-disk formats (docs/reference/file-formats.md).
//!
//! `tests/fixtures/releases` has a data directory from each release, and every later build must serve all of them.

mod check;
mod other_formats;
mod write;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use tests::barnabas::Node;
use tests::client::Client;
use tests::clock::Clock;
use tests::environment::workspace;
use tests::secured::{Access, Secured};
use tests::tool::{ToolOutput, output_of, run_kcat};

/// The broker's wall clock while a fixture is written, in seconds since 1970. The checks set the clock to shortly after
/// it, so that no record, offset, producer or transaction expires as the fixture ages.
const WRITTEN_AT: i64 = 1_750_000_000;

/// The broker's wall clock at the start of the checks. It is within the timeout of the open transaction.
const CHECKED_AT: i64 = WRITTEN_AT + 200;

const METADATA_DIR: &str = "__cluster_metadata-1";
const SCRAM_USER: &str = "carol";
const SCRAM_PASSWORD: &str = "fixture-secret";

/// The newest record of each key in the topic `compacted`, as `offset:key=value`.
const COMPACTED: &str = "4:a=3 5:b=3 6:last=1 ";

/// A stopped single node with SASL, ACLs and a shifted clock.
struct FixtureNode {
    node: Node,
    secured: Secured,
    _clock: Clock,
}

impl FixtureNode {
    /// Creates a node without data, whose clock shows `time` now.
    fn new(time: i64) -> Self {
        let clock = Clock::new();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        clock.set(time - now.cast_signed());
        let secured = Secured::new("SASL_PLAINTEXT")
            .with_authorizer()
            .with("offsets.topic.num.partitions", "1")
            .with("transaction.state.log.num.partitions", "1")
            .with("share.coordinator.state.topic.num.partitions", "1")
            .with("group.share.assignment.interval.ms", "0")
            .with(tests::cluster::REDIRECT_KEY, "0");
        let runner = clock.runner();
        let node = secured.node().run_by(&runner.iter().map(String::as_str).collect::<Vec<_>>());
        Self { node, secured, _clock: clock }
    }

    /// Creates a node with the data of a fixture.
    fn unpack(archive: &Path) -> Self {
        let fixture = Self::new(CHECKED_AT);
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(archive).arg("-C").arg(fixture.node.scratch());
        let _ = output_of(&mut tar, "").ok();
        fixture
    }

    fn admin(&self) -> Client {
        Client::connect_as(&self.secured.admin(), &self.node.bootstrap())
    }

    /// Reads the committed records of a topic and prints each with a kcat format, followed by a space.
    fn read_as(&self, access: &Access, topic: &str, format: &str) -> ToolOutput {
        let options = "-m 50 -e -q -X fetch.wait.max.ms=10 -X isolation.level=read_committed";
        let arguments = format!("{} -C -t {topic} {options} -f {format}\\n", access.kcat());
        let output = run_kcat(&self.node.bootstrap(), &arguments, "");
        ToolOutput { stdout: output.stdout.replace('\n', " "), ..output }
    }

    fn read(&self, topic: &str, format: &str) -> String {
        self.read_as(&self.secured.admin(), topic, format).ok()
    }

    /// Returns the path of the newest metadata snapshot.
    fn snapshot(&self) -> Option<PathBuf> {
        let files = files_in(&self.node.data().join(METADATA_DIR)).into_iter();
        files.filter(|path| path.extension().is_some_and(|name| name == "checkpoint")).max()
    }
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn fixtures() -> PathBuf {
    workspace().join("tests/fixtures/releases")
}

fn current_fixture() -> PathBuf {
    fixtures().join(concat!(env!("CARGO_PKG_VERSION"), ".tar.gz"))
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn data_of_every_release_is_served() {
    assert!(
        current_fixture().is_file(),
        "{} is missing: run BARNABAS_WRITE_FIXTURE=1 ./test upgrade data_of_this_build",
        current_fixture().display()
    );
    for archive in files_in(&fixtures()) {
        println!("Checking {}", archive.display());
        check::check(&FixtureNode::unpack(&archive));
    }
}

/// With `BARNABAS_WRITE_FIXTURE=1`, this test also stores the directory as the fixture of the current version.
#[test]
#[ignore = "needs kcat; run ./test full"]
fn data_of_this_build_is_served() {
    let mut written = FixtureNode::new(WRITTEN_AT);
    let archive = write::write(&mut written);
    check::check(&FixtureNode::unpack(&archive));
    if std::env::var_os("BARNABAS_WRITE_FIXTURE").is_some() {
        std::fs::create_dir_all(fixtures()).unwrap();
        std::fs::copy(archive, current_fixture()).unwrap();
    }
}
