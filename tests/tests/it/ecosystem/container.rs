//! Builds and runs the container image and the Compose file with a real container engine.

use std::process::Command;
use tests::environment::workspace;

/// The exit code of `tests/container/engine` if no engine is available.
const NO_ENGINE: i32 = 77;

#[test]
fn compose_cluster_serves_clients_and_survives_node_loss() {
    let mut command = Command::new(workspace().join("tests/container/engine"));
    command.arg(workspace().join("tests/container/scenario"));
    let output = command.output().expect("bash is installed");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let log = text(&output.stdout) + &text(&output.stderr);
    let must_run = std::env::var("CI").is_ok_and(|ci| ci == "true");
    if output.status.code() == Some(NO_ENGINE) && !must_run {
        println!("SKIPPED, the container was not tested: {log}");
        return;
    }
    assert!(output.status.success(), "{log}");
}
