//! Paths of the target directory, the broker binary and Kafka's jars.
//!
//! Jars are downloaded when a test first uses them. Any other missing prerequisite fails the test.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the workspace root.
#[must_use]
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests crate lies in the workspace")
}

/// Returns Cargo's target directory.
#[must_use]
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}

/// Returns the broker binary: `BARNABAS_BIN`, or the one built with the same profile as this test.
#[must_use]
pub fn barnabas_binary() -> PathBuf {
    let path = std::env::var_os("BARNABAS_BIN").map_or_else(beside_this_test, PathBuf::from);
    assert!(
        path.is_file(),
        "{} is missing: run ./test, or `cargo build -p broker` with the profile of this test",
        path.display()
    );
    path
}

fn beside_this_test() -> PathBuf {
    let exe = std::env::current_exe().expect("a running test has a path");
    let profile = exe.ancestors().find(|dir| dir.join(".cargo-lock").is_file());
    profile.expect("a test binary lies below its profile's directory").join("barnabas")
}

/// Returns the class path of the Kafka 4.4.0 broker, including its message and storage classes.
#[must_use]
pub fn kafka_libs() -> String {
    class_path("libs")
}

/// Returns the class path of Kafka's command line tools.
#[must_use]
pub fn kafka_tools() -> String {
    class_path("tools")
}

/// Returns the class path of Apache Flink with its Kafka connector.
#[must_use]
pub fn flink() -> String {
    class_path("flink")
}

/// Returns the class path of Bouncy Castle, which is downloaded on first use.
#[must_use]
pub fn bouncy_castle() -> String {
    class_path("bouncycastle")
}

/// Returns the class path of the Avro library.
#[must_use]
pub fn avro_jars() -> String {
    class_path("avro")
}

/// Returns the class path of the Kafka broker `2.8.2` or `3.9.1` with ZooKeeper, or of Kafka Connect `4.3.1`.
#[must_use]
pub fn old_kafka(version: &str) -> String {
    class_path(version)
}

/// Returns the class path of MirrorMaker 2 and Kafka Connect.
#[must_use]
pub fn mirror_maker() -> String {
    class_path("mirror-maker")
}

fn class_path(set: &str) -> String {
    format!("{}/*", jars(set).display())
}

/// Returns the directory with the files that `tests/java/SET.pom.xml` names.
///
/// # Panics
/// If they cannot be downloaded.
#[must_use]
pub fn jars(set: &str) -> PathBuf {
    let mut fetch = in_machine_network(&workspace().join("tests/java/fetch-jars"));
    let output = fetch.arg(set).output().expect("bash is installed");
    assert!(output.status.success(), "cannot download the jars: {output:?}");
    target().join(format!("kafka-{set}"))
}

/// Returns a command that reaches the internet even if this thread has entered a [virtual network](crate::network).
fn in_machine_network(program: &Path) -> Command {
    // The main thread never leaves the machine's namespace.
    let machine = format!("/proc/{}/ns/net", std::process::id());
    if std::fs::read_link(&machine).ok() == std::fs::read_link("/proc/thread-self/ns/net").ok() {
        return Command::new(program);
    }
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={machine}")).arg(program);
    command
}

/// Returns the number of test iterations: `long` if `BARNABAS_LONG` is set, and otherwise `short`.
#[must_use]
pub fn rounds(short: usize, long: usize) -> usize {
    if std::env::var_os("BARNABAS_LONG").is_some() { long } else { short }
}
