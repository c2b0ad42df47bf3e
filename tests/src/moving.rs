//! Runs `tests/java/Moving.java`, which fills a broker with every kind of state that a migration must preserve, and
//! prints that state as clients see it.

use std::process::Command;

use crate::environment::{kafka_libs, workspace};
use crate::java::jvm;
use crate::tool::output_of;

/// Runs one of its commands against a broker and returns the output.
///
/// # Panics
/// If the command fails.
#[must_use]
pub fn moving(command: &str, bootstrap: &str) -> String {
    let mut java = Command::new("timeout");
    java.args(["180", "java"]).args(jvm(&kafka_libs()));
    java.arg(workspace().join("tests/java/Moving.java"));
    output_of(java.args([command, bootstrap]), "").ok()
}
