//! Builds the `.deb` and `.rpm` packages, checks them, and runs them in a container that boots systemd.

use std::process::Command;
use tests::environment::{barnabas_binary, workspace};

#[test]
#[ignore = "run ./test ecosystem"]
fn packages_run_under_systemd_and_keep_data_and_config() {
    let mut command = Command::new(workspace().join("tests/packages/scenario"));
    let output = command.arg(barnabas_binary()).output().expect("bash is installed");
    let log = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
}
