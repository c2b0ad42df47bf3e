//! Runs the `barnabas` binary.
//!
//! `cargo test` builds a binary only for a package with an integration test. This file therefore also makes
//! `cargo test --workspace` build the broker that the end-to-end tests start.

use std::process::Command;

#[test]
fn version_and_help_are_printed() {
    let [version, help] = ["--version", "--help"].map(|option| {
        let output = Command::new(env!("CARGO_BIN_EXE_barnabas")).arg(option).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    assert!(version.starts_with("barnabas "), "{version}");
    assert!(help.contains("server"), "{help}");
}
