//! Runs Java programs for the tests.

use std::path::Path;
use std::process::Command;

use crate::environment::{target, workspace};
use crate::tool::output_of;

/// Returns the JVM options for a short-lived program. The C1 compiler, a small heap and the serial collector halve its
/// cost, as does the class archive from `fetch-jars`. Only warnings are logged, to standard error.
#[must_use]
pub fn jvm(class_path: &str) -> Vec<String> {
    let log4j = workspace().join("tests/java/log4j2-tools.properties");
    let small = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m"].map(str::to_owned);
    let log4j = format!("-Dlog4j2.configurationFile={}", log4j.display());
    // An incompatible archive is ignored without printing to standard output.
    let classes = format!("-XX:SharedArchiveFile={}", target().join("kafka-tools.jsa").display());
    let rest =
        [classes, "-Xlog:disable".to_owned(), log4j, "-cp".to_owned(), class_path.to_owned()];
    small.into_iter().chain(rest).collect()
}

/// Returns the option that puts a program's temporary files in the test's directory, so that they are removed even if
/// it is killed. RocksDB and Flink unpack libraries of 15 and 21 MB.
#[must_use]
pub fn temporary_files_in(directory: &Path) -> String {
    format!("-Djava.io.tmpdir={}", directory.display())
}

/// Returns the command that runs a source file from `tests/java`.
#[must_use]
pub fn java(class_path: &str, program: &str) -> Command {
    let mut java = Command::new("java");
    java.args(jvm(class_path)).arg(workspace().join("tests/java").join(program));
    java
}

/// Like [`java`], but compiles the program into `directory` first. Use it for programs that start often or must be on
/// their own class path. The main class must be named `program`.
///
/// # Panics
/// If compilation fails.
#[must_use]
pub fn compiled(class_path: &str, program: &str, directory: &Path) -> Command {
    let source = workspace().join("tests/java").join(format!("{program}.java"));
    if !directory.join(format!("{program}.class")).exists() {
        let mut javac = Command::new("javac");
        javac.arg("-d").arg(directory).args(["-cp", class_path]);
        let _ = output_of(javac.arg(source), "").ok();
    }
    let mut java = Command::new("java");
    java.arg(temporary_files_in(directory));
    java.args(jvm(&format!("{class_path}:{}", directory.display()))).arg(program);
    java
}
