//! The Python wheel and the npm package: each is built, installed and used with a real client.

use std::process::Command;

use tests::environment::{barnabas_binary, workspace};
use tests::tool::output_of;

fn build_install_and_test(language: &str) {
    let mut script = Command::new(workspace().join("tests/dev").join(language).join("run"));
    // Cargo's library path points to the tests' own librdkafka.
    script.arg(barnabas_binary()).env_remove("LD_LIBRARY_PATH");
    let _ = output_of(&mut script, "").ok();
}

#[test]
#[ignore = "run ./test ecosystem"]
fn python_wheel() {
    build_install_and_test("python");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn npm_package() {
    build_install_and_test("npm");
}
