//! Installs the Helm chart on a real Kubernetes control plane and runs its pods. The scenarios are in
//! `tests/kubernetes/scenarios.py`.

use std::process::Command;
use tests::environment::{barnabas_binary, workspace};

fn run(scenario: &str) {
    let mut command = Command::new(workspace().join("tests/kubernetes/run"));
    let output = command.arg(barnabas_binary()).arg(scenario).output().expect("bash is installed");
    let log = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn invalid_values_are_rejected() {
    run("invalid_values");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn the_defaults_require_a_login_and_close_the_node_ports() {
    run("defaults");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn rolling_update_loses_no_write() {
    run("rolling_update");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn scales_from_three_to_five_to_three() {
    run("scaling");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn clients_connect_through_each_external_address() {
    run("external_access");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn tls_and_sasl_survive_upgrades() {
    run("security");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn single_node_uses_an_existing_secret() {
    run("single_node");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn enabling_tls_fails_no_write() {
    run("tls_migration");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn values_define_a_shared_cluster() {
    run("shared_cluster");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn kubectl_apply_cannot_change_the_quorum() {
    run("rendered_templates");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn production_values_pass_the_checklist() {
    run("production");
}
