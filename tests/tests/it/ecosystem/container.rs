//! Builds and runs the container image and the Compose files with a real container engine.

use std::process::Command;
use tests::environment::{barnabas_binary, workspace};

/// Runs a script with a Docker engine and asserts that it succeeds. The script's path is relative to the workspace, and
/// `BARNABAS_BIN` names the binary under test.
pub(super) fn run_with_engine(script: &str, arguments: &[&str]) {
    let mut command = Command::new(workspace().join("tests/container/engine"));
    command.arg(workspace().join(script)).args(arguments).env("BARNABAS_BIN", barnabas_binary());
    let output = command.output().expect("bash is installed");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let log = text(&output.stdout) + &text(&output.stderr);
    assert!(output.status.success(), "{log}");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn compose_cluster_serves_clients_and_survives_node_loss() {
    run_with_engine("tests/container/scenario", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn compose_cluster_uploads_a_topic_that_a_new_node_restores() {
    run_with_engine("tests/container/tiered", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn compose_cluster_takes_over_a_topic_and_its_group() {
    run_with_engine("tests/container/mirror", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn image_builds_from_source() {
    run_with_engine("tests/container/from-source", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn image_runs_commands_and_restricted_users() {
    run_with_engine("tests/container/image", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn console_is_published_only_to_those_who_may_read() {
    run_with_engine("tests/container/console", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn health_checks_of_this_and_other_images_work() {
    run_with_engine("tests/container/health", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn compose_files_for_kafka_images_work() {
    run_with_engine("tests/container/compose", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn testcontainers_for_java_starts_the_image() {
    run_with_engine("tests/container/testcontainers/run", &["java"]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn testcontainers_for_python_starts_the_image() {
    run_with_engine("tests/container/testcontainers/run", &["python"]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn testcontainers_for_node_starts_the_image() {
    run_with_engine("tests/container/testcontainers/run", &["node"]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn start_scripts_of_testcontainers_for_go_rust_and_dotnet_work() {
    run_with_engine("tests/container/testcontainers/replay", &[]);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn documented_github_workflow_passes_actionlint() {
    let output = Command::new(workspace().join("tests/container/workflow")).output();
    let output = output.expect("bash is installed");
    assert!(output.status.success(), "{output:?}");
}
