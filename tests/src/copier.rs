//! Runs `tests/java/Copier.java`, which copies one topic to another exactly once with Kafka's Java client.

use std::process::Command;

use crate::environment::kafka_libs;
use crate::java::java;
use crate::process::Process;
use crate::tool::output_of;

fn copier(arguments: &[&str]) -> Command {
    let mut copier = java(&kafka_libs(), "Copier.java");
    copier.args(arguments);
    copier
}

/// Starts copying "in" to "out" with this group protocol, until `count` records are committed.
#[must_use]
pub fn copy(bootstrap: &str, count: usize, protocol: &str) -> Process {
    Process::start("copier", &mut copier(&["copy", bootstrap, &count.to_string(), protocol]))
}

/// Returns the committed records of "out".
///
/// # Panics
/// If they cannot be read.
#[must_use]
pub fn copied(bootstrap: &str) -> Vec<String> {
    let output = output_of(&mut copier(&["tell", bootstrap]), "").ok();
    output.lines().map(str::to_owned).collect()
}
