//! Builds and runs the container image and the Compose file with a real container engine.

use std::process::Command;
use tests::environment::workspace;

/// The exit code of `tests/container/engine` if no engine is available.
const NO_ENGINE: i32 = 77;

#[test]
fn the_compose_file_serves_host_and_containers_without_any_one_node() {
    let mut command = Command::new(workspace().join("tests/container/engine"));
    command.arg(workspace().join("tests/container/scenario"));
    let output = command.output().expect("bash is installed");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let said = text(&output.stdout) + &text(&output.stderr);
    let must_run = std::env::var("CI").is_ok_and(|ci| ci == "true");
    if output.status.code() == Some(NO_ENGINE) && !must_run {
        println!("SKIPPED, the container was not tested: {said}");
        return;
    }
    assert!(output.status.success(), "{said}");
}
